"""Generates the protobuf messages when the package is built from the repository."""

import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

FILES = (
    "cluster",
    "common",
    "conditional",
    "consumer",
    "filter",
    "group",
    "inspection",
    "loss",
    "producer",
    "queue",
    "schedule",
    "schedule_recurrence",
    "topic",
)
PACKAGE = "highwater_client/_proto"


class GenerateMessages(BuildHookInterface[Any]):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        root = Path(self.root)
        # A source distribution already contains the messages.
        if (root / "PKG-INFO").exists():
            return
        package = root / "src" / PACKAGE
        shutil.rmtree(package, ignore_errors=True)
        protos = root / "../../proto/protos/highwater"
        sources = [protos / f"v1/{it}.proto" for it in FILES] + [protos / "pubsub/v1/pubsub.proto"]
        with TemporaryDirectory() as copies:
            Path(copies, PACKAGE).mkdir(parents=True)
            for source in sources:
                # The original names stay free for stubs that users generate, of any version.
                text = source.read_text().replace("package highwater.", "package highwater_client.")
                text = text.replace('import "highwater/v1', f'import "{PACKAGE}')
                Path(copies, PACKAGE, source.name).write_text(text)
            protoc = [sys.executable, "-m", "grpc_tools.protoc", "-I."]
            outputs = [f"--{kind}_out={root.resolve() / 'src'}" for kind in ("python", "pyi")]
            inputs = [f"{PACKAGE}/{it.name}" for it in sources]
            subprocess.run(protoc + outputs + inputs, cwd=copies, check=True)
        # pubsub.proto is left out, because it repeats names of the other files.
        (package / "__init__.py").write_text("".join(f"from .{it}_pb2 import *\n" for it in FILES))
