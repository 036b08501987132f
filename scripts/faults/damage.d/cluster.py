"""Broker processes on loopback, and their bucket."""

import json
import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

SETTINGS = [
    "groups.offsets_partitions=1",
    "schedules.partitions=1",
    "transactions.partitions=1",
    "topics.retention_check_ms=200",
    "remote.upload_ms_max=200",
    "storage.scrub_bytes_per_s=256MiB",
]


class Failure(Exception):
    """The product has not done what a case requires."""


def wait_until(what: str, holds: Callable[[], object], seconds: float = 60) -> None:
    deadline = time.monotonic() + seconds
    while not holds():
        if time.monotonic() > deadline:
            raise Failure(f"timed out waiting for {what}")
        time.sleep(0.1)


def copy_directory(source: Path, target: Path) -> None:
    shutil.rmtree(target, ignore_errors=True)
    subprocess.run(["cp", "-a", source, target], check=True)


class Cluster:
    """Nodes 1 to `size`, whose directories and logs are in `work`."""

    def __init__(self, binaries: Path, work: Path, port: int, size: int) -> None:
        self.binaries, self.work, self.port = binaries, work, port
        self.nodes = range(1, size + 1)
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def directory(self, node: int) -> Path:
        return self.work / f"node{node}"

    def log(self, node: int) -> Path:
        return self.work / f"node{node}.log"

    def address(self, node: int, listener: int) -> str:
        return f"127.0.0.1:{self.port + 10 * (node - 1) + listener}"

    def start(self, node: int) -> None:
        command = [str(self.binaries / "broker"), "--node-id", str(node)]
        command += ["--data-dir", str(self.directory(node))]
        for listener, flag in enumerate(["--listen", "--internal-listen", "--http-listen"]):
            command += [flag, self.address(node, listener)]
        command += [f"--{name}-listen=off" for name in ("kafka", "web", "schema")]
        command += [f"--set={setting}" for setting in SETTINGS]
        if len(self.nodes) > 1:
            command += ["--seeds", ",".join(self.address(seed, 1) for seed in self.nodes)]
        with self.log(node).open("wb") as log:
            self.processes[node] = subprocess.Popen(command, stdout=log, stderr=log)

    def start_all(self) -> None:
        for node in self.nodes:
            self.start(node)

    def stop_all(self, how: signal.Signals) -> None:
        for process in self.processes.values():
            process.send_signal(how)
        while self.processes:
            self.processes.popitem()[1].wait()

    def exit_message(self, node: int) -> str | None:
        """Returns the end of a node's log, if it has exited."""
        if self.processes[node].poll() is None:
            return None
        return " ".join(self.log(node).read_text().splitlines()[-2:])

    def attempt(self, line: str, text: str = "") -> subprocess.CompletedProcess[str]:
        """Runs broker-cli with the words of `line`, and with `text` as its input."""
        servers = ",".join(self.address(node, 0) for node in self.nodes)
        command = [str(self.binaries / "broker-cli"), "--yes", *line.split()]
        command += [] if "--timeout" in line else ["--timeout=10s"]
        environment = {**os.environ, "HIGHWATER_CLI_CONFIG": str(self.work / "cli.toml")}
        command += [] if "--server" in line else ["--server", servers]
        return subprocess.run(
            command, input=text, env=environment, capture_output=True, text=True, check=False
        )

    def run(self, line: str, text: str = "") -> str:
        result = self.attempt(line, text)
        if result.returncode != 0:
            raise Failure(f"'{line}' exited with {result.returncode}: {result.stderr.strip()}")
        return result.stdout

    def query(self, line: str) -> Any:
        return json.loads(self.run(f"{line} -o json"))


def s3(path: str, *options: str, body: bytes = b"") -> bytes:
    user = f"{os.environ['AWS_ACCESS_KEY_ID']}:{os.environ['AWS_SECRET_ACCESS_KEY']}"
    command = ["curl", "--silent", "--fail", "--noproxy", "*", "--user", user, *options]
    command += ["--aws-sigv4", "aws:amz:us-east-1:s3"]
    command += ["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    url = f"{os.environ['AWS_ENDPOINT_URL']}/events{path}"
    return subprocess.run([*command, url], input=body, capture_output=True, check=True).stdout


def bucket_keys() -> set[str]:
    return set(re.findall(r"<Key>(.*?)</Key>", s3("?list-type=2").decode()))


def save_bucket() -> dict[str, bytes]:
    return {key: s3(f"/{key}") for key in bucket_keys()}


def restore_bucket(objects: dict[str, bytes]) -> None:
    keys = bucket_keys()
    for key in keys - objects.keys():
        s3(f"/{key}", "--request", "DELETE")
    for key in objects.keys() - keys:
        s3(f"/{key}", "--request", "PUT", "--data-binary", "@-", body=objects[key])
