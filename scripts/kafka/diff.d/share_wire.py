"""Adds the messages of share groups to `wire`. kafka-python lacks them, so their schemas come from Kafka's jar."""

import sys
import tempfile
import zipfile
from pathlib import Path

from wire import MESSAGES, ApiMessage

APIS = (
    "ShareGroupHeartbeat",
    "ShareGroupDescribe",
    "ShareFetch",
    "ShareAcknowledge",
    "DescribeShareGroupOffsets",
    "AlterShareGroupOffsets",
    "DeleteShareGroupOffsets",
)
PACKAGE = "share_schemas"


def load_schemas(clients_jar: str) -> None:
    with tempfile.TemporaryDirectory() as folder, zipfile.ZipFile(clients_jar) as jar:
        package = Path(folder, PACKAGE)
        package.mkdir()
        (package / "__init__.py").touch()
        sys.path.append(folder)
        for name in (api + direction for api in APIS for direction in ("Request", "Response")):
            (package / f"{name}.json").write_bytes(jar.read(f"common/message/{name}.json"))
            MESSAGES[name] = type(ApiMessage)(name, (ApiMessage,), {}, load_json=PACKAGE)
        sys.path.remove(folder)
