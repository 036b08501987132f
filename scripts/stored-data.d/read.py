"""Starts a broker on stored data, and prints what clients can read from it as JSON.

Usage: read.py BINARY_DIRECTORY UNPACKED_ARCHIVE FIRST_PORT

Only fields that every release has are printed, so that the output of all versions is comparable.
"""

import hashlib
import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

NOT_ALLOWED = 4
# The longest retention allowed. With the default, the stored offsets would expire after a week.
OFFSETS_RETENTION_MS = 3_153_600_000_000
RECORD_FIELDS = ("offset", "timestamp_ms", "key", "value", "headers")


def pick(item: dict[str, Any], *fields: str) -> dict[str, Any]:
    return {field: item[field] for field in fields}


class Cli:
    """Runs broker-cli against one broker, with fixed credentials."""

    def __init__(self, binaries: Path, port: int, *credentials: str) -> None:
        server = f"--server=127.0.0.1:{port}"
        self.command = [str(binaries / "broker-cli"), server, "--timeout=60s", *credentials]

    def run(self, *arguments: str) -> bytes:
        return subprocess.check_output([*self.command, *arguments])

    def json(self, *arguments: str) -> Any:
        return json.loads(self.run(*arguments, "-o", "json"))

    def is_allowed(self, *arguments: str) -> bool:
        result = subprocess.run([*self.command, *arguments], capture_output=True, check=False)
        if result.returncode not in (0, NOT_ALLOWED):
            sys.exit(result.stderr.decode())
        return result.returncode == 0


def read_records(cli: Cli, topic: str, partition: int, is_compacted: bool) -> str:
    lines = cli.run("consume", topic, "-p", str(partition), "-o", "json").splitlines()
    records = [pick(json.loads(line), *RECORD_FIELDS) for line in lines]
    if is_compacted:
        # Compaction may run at any time, so only the last value of each key is certain to remain.
        latest = {json.dumps(record["key"]): record for record in records}
        records = [latest[key] for key in sorted(latest) if latest[key]["value"] is not None]
    digest = hashlib.sha256(json.dumps(records, sort_keys=True).encode()).hexdigest()
    return f"{len(records)} records, sha256 {digest}"


def read_topic(cli: Cli, listed: dict[str, Any]) -> dict[str, Any]:
    is_compacted = "compact" in listed["config"].get("cleanup.policy", "")
    partitions = []
    for partition in cli.json("topic", "describe", listed["name"])["partitions"]:
        records = read_records(cli, listed["name"], partition["partition"], is_compacted)
        bounds = ("high_watermark",) if is_compacted else ("log_start_offset", "high_watermark")
        partitions.append({**pick(partition, *bounds), "records": records})
    return {**pick(listed, "id", "config"), "partitions": partitions}


def read_groups(cli: Cli) -> dict[str, Any]:
    groups = {}
    for name in (group["group"] for group in cli.json("group", "list")):
        partitions = cli.json("group", "describe", name)["partitions"]
        groups[name] = [pick(it, "topic", "partition", "committed_offset") for it in partitions]
    return groups


def read_access(admin: Cli, billing: Cli, anonymous: Cli) -> dict[str, Any]:
    limits = ("publish_bytes_per_s", "consume_bytes_per_s", "requests_per_s", "connections")
    users = {
        user["name"]: {
            **pick(user, "has_password", "rights"),
            "keys": [key["id"] for key in user["keys"]],
        }
        for user in admin.json("user", "list")
    }
    # A stored deny rule covers this name, within a prefix that the user may otherwise read.
    admin.run("topic", "create", "from-secret")
    return {
        "users": users,
        "quotas": [pick(quota, "user", *limits) for quota in admin.json("quota", "list")],
        "anonymous reads from-http": anonymous.is_allowed("consume", "from-http"),
        "billing reads from-http": billing.is_allowed("consume", "from-http"),
        "billing reads from-secret": billing.is_allowed("consume", "from-secret"),
    }


def read_backup(cli: Cli, backup: Path) -> dict[str, Any]:
    cli.run("backup", "restore", str(backup), "--as", "restored-{topic}")
    restored = [it for it in cli.json("topic", "list") if it["name"].startswith("restored-")]
    return {it["name"]: pick(read_topic(cli, it), "config", "partitions") for it in restored}


def read(binaries: Path, stored: Path, port: int) -> dict[str, Any]:
    has_users = (stored / "key").exists()
    cli = Cli(binaries, port, *([f"--api-key-file={stored / 'key'}"] if has_users else []))
    cli.run("cluster", "health", "--wait")
    found = {
        "topics": {it["name"]: read_topic(cli, it) for it in cli.json("topic", "list")},
        "groups": read_groups(cli),
    }
    if has_users:
        billing = Cli(binaries, port, "--user=billing", f"--password-file={stored / 'password'}")
        found["access"] = read_access(cli, billing, Cli(binaries, port))
    if (stored / "backup").exists():
        found["backup"] = read_backup(cli, stored / "backup")
    return found


def main() -> None:
    binaries, stored, port = Path(sys.argv[1]), Path(sys.argv[2]), int(sys.argv[3])
    for name in [name for name in os.environ if name.startswith("HIGHWATER_")]:
        del os.environ[name]
    command = [
        str(binaries / "broker"),
        f"--data-dir={stored / 'data'}",
        f"--set=groups.offsets_retention_ms={OFFSETS_RETENTION_MS}",
    ]
    # The first release has no Kafka or web listener.
    supported = subprocess.check_output([command[0], "--help"], text=True)
    flags = ("--listen", "--internal-listen", "--http-listen", "--kafka-listen", "--web-listen")
    command += [f"{it}=127.0.0.1:{port + n}" for n, it in enumerate(flags) if it in supported]
    with (stored / "broker.log").open("w") as log:
        broker = subprocess.Popen(command, stdout=log, stderr=log)
    try:
        print(json.dumps(read(binaries, stored, port), indent=1, sort_keys=True))
    finally:
        broker.kill()
        broker.wait()


if __name__ == "__main__":
    main()
