"""Starts brokers on stored data, and prints what clients can read from it as JSON.

Usage: read.py BINARY_DIRECTORY UNPACKED_ARCHIVE FIRST_PORT

Only fields that every release has are printed, so that the output of all versions is comparable.
The hashes that the archive's file `expected` lists are computed too, and written to `hashes` beside it.
If the archive has a bucket, the AWS_ variables must name a store that holds its objects.
"""

import hashlib
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

NOT_ALLOWED = 4
FEATURE_LEVEL_MIN = 9
# The longest retention allowed. Releases up to 0.6.0 expire offsets after a week by default.
OFFSETS_RETENTION_MS = 3_153_600_000_000
# Brokers run on a fixed date, because stored schedules become due and dead letters expire.
DATE = "2026-12-31"
# For data that was stored after that date.
LATER_DATES = {"3631b1f": "2027-01-02", "b7808c6e": "2027-01-07"}
# The prefixes of the --listen flags, in the order of their ports.
LISTENERS = ("", "internal-", "http-", "kafka-", "web-", "schema-")
# The distance between the nodes' first ports. common.sh has found those of three nodes to be free.
PORTS_PER_NODE = 10
START_TIMEOUT_S = 120
# `consume --follow` would wait forever for a lost event.
COMMAND_TIMEOUT_S = 180
RECORD_FIELDS = ("offset", "timestamp_ms", "key", "value", "headers")

Record = dict[str, Any]
# What clients can read, and the lines of the file `hashes`.
Contents = tuple[dict[str, Any], list[str]]


def pick(item: dict[str, Any], *fields: str) -> dict[str, Any]:
    return {field: item[field] for field in fields}


class Cli:
    """Runs broker-cli against one broker, with fixed credentials."""

    def __init__(self, binaries: Path, port: int, *credentials: str) -> None:
        server = f"--server=127.0.0.1:{port}"
        self.command = [str(binaries / "broker-cli"), server, "--timeout=60s", *credentials]

    def run(self, *arguments: str) -> bytes:
        return subprocess.check_output([*self.command, *arguments], timeout=COMMAND_TIMEOUT_S)

    def json(self, *arguments: str) -> Any:
        return json.loads(self.run(*arguments, "-o", "json"))

    def consume(self, *arguments: str) -> list[Record]:
        lines = self.run("consume", *arguments, "-o", "json").splitlines()
        return [json.loads(line) for line in lines]

    def is_allowed(self, *arguments: str) -> bool:
        result = subprocess.run([*self.command, *arguments], capture_output=True, check=False)
        if result.returncode not in (0, NOT_ALLOWED):
            sys.exit(result.stderr.decode())
        return result.returncode == 0

    def publish(self, topic: str) -> str:
        """Publishes one event, and returns "accepted" or the exit code."""
        command = [*self.command, "produce", topic]
        result = subprocess.run(command, input=b"event\n", capture_output=True, check=False)
        return f"exit code {result.returncode}" if result.returncode else "accepted"


def is_ready(port: int) -> bool:
    try:
        with urlopen(f"http://127.0.0.1:{port + LISTENERS.index('http-')}/readyz", timeout=10):
            return True
    except OSError:
        return False


def start_broker(
    binaries: Path, data: Path, port: int, flags: list[str]
) -> subprocess.Popen[bytes]:
    command = [str(binaries / "broker"), f"--data-dir={data}", *flags]
    command.append(f"--set=groups.offsets_retention_ms={OFFSETS_RETENTION_MS}")
    # Earlier releases have fewer listeners.
    supported = subprocess.check_output([command[0], "--help"], text=True)
    listeners = [f"--{it}listen" for it in LISTENERS]
    command += [f"{it}=127.0.0.1:{port + n}" for n, it in enumerate(listeners) if it in supported]
    with data.with_name("broker.log").open("a") as log:
        return subprocess.Popen(command, stdout=log, stderr=log)


@contextmanager
def running_cluster(binaries: Path, nodes: list[Path], port: int, *settings: str) -> Iterator[None]:
    """Starts a broker on each directory, waits until all are ready, and kills them on exit.

    In a cluster, each directory's name ends with its node's ID.
    """
    ports = [port + index * PORTS_PER_NODE for index in range(len(nodes))]
    seeds = ",".join(f"127.0.0.1:{it + LISTENERS.index('internal-')}" for it in ports)
    brokers: list[subprocess.Popen[bytes]] = []
    try:
        for data, first_port in zip(nodes, ports, strict=True):
            flags = [f"--set={it}" for it in settings]
            if len(nodes) > 1:
                node = data.name[-1]
                flags += [f"--node-id={node}", f"--rack=rack-{node}", f"--seeds={seeds}"]
            brokers.append(start_broker(binaries, data, first_port, flags))
        deadline = time.monotonic() + START_TIMEOUT_S
        while not all(map(is_ready, ports)):
            if any(it.poll() is not None for it in brokers) or time.monotonic() > deadline:
                sys.exit(f"a broker did not become ready: see {nodes[0].with_name('broker.log')}")
            time.sleep(0.05)
        yield
    finally:
        for broker in brokers:
            broker.kill()
            broker.wait()


def sha256(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def latest_by_key(records: list[Record]) -> list[Record]:
    """Returns the records that are certain to remain, because compaction may run at any time."""
    latest = {json.dumps(record["key"]): record for record in records}
    return [latest[key] for key in sorted(latest) if latest[key]["value"] is not None]


def read_records(cli: Cli, topic: str, partition: int, is_compacted: bool) -> str:
    records = [pick(it, *RECORD_FIELDS) for it in cli.consume(topic, "-p", str(partition))]
    if is_compacted:
        records = latest_by_key(records)
    return f"{len(records)} records, sha256 {sha256(json.dumps(records, sort_keys=True))}"


def read_topic(cli: Cli, listed: dict[str, Any]) -> dict[str, Any]:
    is_compacted = "compact" in listed["config"].get("cleanup.policy", "")
    bounds = ("high_watermark",) if is_compacted else ("log_start_offset", "high_watermark")
    # A read waits for the partition's leader, without which a description has no offsets.
    records = [read_records(cli, listed["name"], it, is_compacted) for it in range(listed["partitions"])]
    described = cli.json("topic", "describe", listed["name"])["partitions"]
    partitions = [{**pick(it, *bounds), "records": records[it["partition"]]} for it in described]
    return {**pick(listed, "id", "config"), "partitions": partitions}


def read_topics(cli: Cli) -> dict[str, Any]:
    return {it["name"]: read_topic(cli, it) for it in cli.json("topic", "list")}


def check_restart(cli: Cli, stored: Path, topics: dict[str, Any]) -> None:
    """Checks that the second start has the migrated level, and what the first one read."""
    is_recording = Path(cli.command[0]).parent.name == stored.name
    if not is_recording and cli.json("cluster", "info")["feature_level"] < FEATURE_LEVEL_MIN:
        sys.exit("the data was not migrated")
    if read_topics(cli) != topics:
        sys.exit("the topics read differently after a restart")


def read_groups(cli: Cli) -> dict[str, Any]:
    groups = {}
    for name in (group["group"] for group in cli.json("group", "list")):
        partitions = cli.json("group", "describe", name)["partitions"]
        partitions = [it for it in partitions if it["committed_offset"] is not None]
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


def as_array(record: Record, *fields: str) -> str:
    return json.dumps([record[field] for field in fields])


def hashes_of_6109f82(cli: Cli) -> Iterator[str]:
    for topic in (listed["name"] for listed in cli.json("topic", "list")):
        for partition in cli.json("topic", "describe", topic)["partitions"]:
            records = cli.consume(topic, "-p", str(partition["partition"]))
            if topic == "compacted":
                keys = [(it["key"], [it["offset"], it["value"]]) for it in latest_by_key(records)]
                yield f"keys {len(keys)} {sha256(json.dumps(sorted(keys)))}"
            else:
                text = "".join(as_array(it, *RECORD_FIELDS) for it in records)
                yield f"partition records {len(records)} {sha256(text)}"


def hashes_of_6229031(cli: Cli) -> Iterator[str]:
    for topic in ("from-kafka", "from-http"):
        for label, name in ((topic, topic), (f"restored {topic}", f"restored-{topic}")):
            lines = sorted(as_array(it, "partition", *RECORD_FIELDS) for it in cli.consume(name))
            digest = sha256("\n".join(lines))
            yield f"{label} {len(lines)} {digest}"
    table = sorted(f"{it['key']} {it['value']}\n" for it in latest_by_key(cli.consume("table")))
    # This line was written by sha256sum.
    yield f"{sha256(''.join(table))}  -"


def short_hash(label: str, output: bytes) -> str:
    return f"{label} {sha256(output.decode())[:32]} {len(output.splitlines())}"


def sorted_hash(cli: Cli, label: str, *consume_arguments: str) -> str:
    """Hashes the events of several partitions, which arrive in any order."""
    lines = cli.run("consume", *consume_arguments).splitlines(keepends=True)
    return short_hash(label, b"".join(sorted(lines)))


def drain_queue(cli: Cli, queue: str, count: int) -> bytes:
    """Finishes `count` jobs, and returns their values in numeric order, one on each line."""
    jobs = cli.run("consume", "--queue", queue, "-n", str(count), "--follow", "-f", "%v\n")
    return b"".join(sorted(jobs.splitlines(keepends=True), key=int))


def hashes_of_889f87c(cli: Cli) -> Iterator[str]:
    uncommitted = cli.run("consume", "ledger", "--uncommitted", "-f", "%o %v\n")
    yield short_hash("data uncommitted", uncommitted)
    for source, prefix, queue in (("data", "", "work"), ("backup", "restored-", "restored-jobs.work")):
        for topic in ("ledger", "jobs", "jobs.failed", "accounts"):
            yield short_hash(f"{source} {topic}", cli.run("consume", prefix + topic, "-f", "%o %k %v\n"))
        decoded = cli.run("consume", f"{prefix}typed", "--decode", "-f", "%v\n")
        yield short_hash(f"{source} decoded", decoded.replace(b" ", b""))
        yield short_hash(f"{source} unfinished jobs", drain_queue(cli, queue, 55))


def read_schemas_and_schedules(port: int) -> dict[str, Any]:
    def get(listener: str, path: str) -> Any:
        with urlopen(f"http://127.0.0.1:{port + LISTENERS.index(listener)}{path}") as response:
            return json.load(response)

    schedules = get("web-", "/v1/schedules")["schedules"]
    return {
        "schemas": get("schema-", "/schemas"),
        "compatibility": get("schema-", "/config/gate")["compatibilityLevel"],
        "schedules": sorted(as_array(it, "topic", "id", "at_ms", "state") for it in schedules),
    }


def hashes_of_3b6e29c(cli: Cli, source: str) -> Iterator[str]:
    for topic in ("archive", "promoted", "following", "jobs"):
        yield short_hash(f"{source} {topic}", cli.run("consume", topic, "-f", "%o %k %v\n"))
    yield short_hash(f"{source} unfinished refunds", drain_queue(cli, "refunds", 30))


def read_mirrors(cli: Cli) -> dict[str, Any]:
    mirrors = {}
    for mirror in cli.json("mirror", "list"):
        topics = [pick(it, "name", "state", "copied_offsets") for it in mirror["topics"]]
        fields = pick(mirror, "patterns", "source_cluster_id", "recovery_point_ms")
        mirrors[mirror["name"]] = {**fields, "topics": topics}
    return mirrors


def read_work(cli: Cli) -> dict[str, Any]:
    """Returns the filtered queue, the recurring schedule, and the offset that a group gets next."""
    (queue,) = cli.json("queue", "list")
    (schedule,) = cli.json("schedule", "list")
    (billed,) = cli.consume("promoted", "-g", "billing", "-n", "1", "--follow")
    return {
        "queue": pick(queue, "name", "topic")
        | pick(queue["config"], "filter", "dead_letter_topic"),
        "schedule": pick(schedule, "id", "topic", "at_ms", "state")
        | pick(schedule["recurring"], "cron", "time_zone", "catch_up_ms", "next_at_ms"),
        "billing continues at": billed["offset"],
    }


def store_settings() -> tuple[str, ...]:
    return (
        f"remote.endpoint={os.environ['AWS_ENDPOINT_URL']}",
        f"remote.access_key_id={os.environ['AWS_ACCESS_KEY_ID']}",
        f"remote.secret_access_key={os.environ['AWS_SECRET_ACCESS_KEY']}",
    )


def read_3b6e29c(binaries: Path, stored: Path, port: int) -> Contents:
    """Reads the data directory, then restores the bucket's backup and tiers to a new cluster."""
    cli = Cli(binaries, port)
    store = store_settings()
    # Nothing listens at the mirror's source, so this cluster does not become healthy.
    source = f"mirrors.sources.old.servers=127.0.0.1:{port + PORTS_PER_NODE}"
    settings = (*store, "remote.url=s3://events/tiers", source)
    with running_cluster(binaries, [stored / "data"], port, *settings):
        found = {"topics": read_topics(cli), "groups": read_groups(cli)}
    # The second start reads what the first one wrote while it recovered.
    with running_cluster(binaries, [stored / "data"], port, *settings):
        check_restart(cli, stored, found["topics"])
        hashes = [sorted_hash(cli, "data small", "small", "-f", "%p %o %k %v\n")]
        hashes += hashes_of_3b6e29c(cli, "data")
        found |= read_work(cli) | {"mirrors": read_mirrors(cli)}
        found["publishing"] = {topic: cli.publish(topic) for topic in ("following", "promoted")}
    with running_cluster(binaries, [stored / "restored"], port, *store, "remote.url=s3://events/new"):
        cli.run("cluster", "health", "--wait")
        cli.run("backup", "restore", "s3://events/backup")
        topics = {name: pick(it, "config", "partitions") for name, it in read_topics(cli).items()}
        found["backup"] = {"topics": topics, **read_work(cli)}
        hashes += hashes_of_3b6e29c(cli, "backup")
        cli.run("topic", "restore", "archive", "--from=s3://events/tiers", "--as=from-tiers")
        tiers = cli.run("consume", "from-tiers", "-n", "20000", "-f", "%o %k %v\n")
        hashes.append(short_hash("tiers archive", tiers))
    return found, hashes


def hashes_with_planes(cli: Cli, source: str, *topics: str) -> Iterator[str]:
    for topic in topics:
        yield short_hash(f"{source} {topic}", cli.run("consume", topic, "-f", "%o %k %v\n"))
    planes = sorted(f"{it['key']} {it['value']}\n" for it in latest_by_key(cli.consume("planes")))
    yield short_hash(f"{source} newest planes", "".join(planes).encode())


def read_refunds(cli: Cli) -> list[int]:
    """Returns the waiting jobs of a queue that has kept some from its earlier filter."""
    return [int(job) for job in drain_queue(cli, "refunds", 16).split()]


def repeat_publish(port: int) -> Any:
    """Repeats a request whose idempotency key is stored, and returns the response."""
    url = f"http://127.0.0.1:{port + LISTENERS.index('web-')}/v1/topics/once/events"
    headers = {"idempotency-key": "first", "content-type": "application/json"}
    with urlopen(Request(url, b'{"n": 1}', headers)) as response:
        return pick(json.load(response), "partition", "offset")


def read_3631b1f(binaries: Path, stored: Path, port: int) -> Contents:
    """Reads a cluster of three nodes, then restores its backup to a new one."""
    cli = Cli(binaries, port)
    nodes = [stored / f"n{node}" for node in (1, 2, 3)]
    settings = (*store_settings(), "remote.url=s3://events/tiers")
    topics = ("archive", "jobs", "failed", "once")
    with running_cluster(binaries, nodes, port, *settings):
        cli.run("cluster", "health", "--wait")
        found: dict[str, Any] = {"topics": read_topics(cli)}
    # The second start reads what the first one wrote while it recovered.
    with running_cluster(binaries, nodes, port, *settings):
        cli.run("cluster", "health", "--wait")
        check_restart(cli, stored, found["topics"])
        found["repeated publish"] = repeat_publish(port)
        found["rules"] = cli.json("acl", "list")
        found["balancing"] = cli.json("cluster", "balance")["mode"]
        hashes = [sorted_hash(cli, "data small", "small", "-f", "%p %o %k %v\n")]
        hashes += hashes_with_planes(cli, "data", *topics)
        found["refunds"] = read_refunds(cli)
    nodes = [stored / f"restored-{node}" for node in (1, 2, 3)]
    with running_cluster(binaries, nodes, port, *store_settings(), "remote.url=s3://events/new"):
        cli.run("cluster", "health", "--wait")
        cli.run("backup", "restore", str(stored / "backup"))
        hashes += hashes_with_planes(cli, "backup", *topics)
        found["backup"] = {"refunds": read_refunds(cli)}
    return found, hashes


def hashes_of_b7808c6e(cli: Cli, source: str) -> Iterator[str]:
    yield sorted_hash(cli, f"{source} flights", "flights", "-f", "%p %o %k %v\n")
    yield from hashes_with_planes(cli, source, "jobs", "failed", "single")
    unread = ("flights", "--group=reports", "--until=end", "-f", "%p %o\n")
    yield sorted_hash(cli, f"{source} unread by reports", *unread)


def read_billing(cli: Cli) -> list[int]:
    return [int(job) for job in drain_queue(cli, "billing", 25).split()]


def read_b7808c6e(binaries: Path, stored: Path, port: int) -> Contents:
    """Reads a cluster with a replaced node, set-aside replicas and a salvaged gap, and its backup."""
    cli = Cli(binaries, port)
    nodes = [stored / f"n{node}" for node in (2, 3, 4)]
    with running_cluster(binaries, nodes, port):
        cli.run("cluster", "health", "--wait")
        found: dict[str, Any] = {"topics": read_topics(cli), "groups": read_groups(cli)}
    # The second start reads what the first one wrote while it recovered.
    with running_cluster(binaries, nodes, port):
        cli.run("cluster", "health", "--wait")
        check_restart(cli, stored, found["topics"])
        partitions = cli.json("topic", "describe", "flights")["partitions"]
        found["replicas"] = sorted({node for it in partitions for node in it["replicas"]})
        found["set aside"] = sorted(it.name for it in (stored / "n3/set-aside").iterdir())
        hashes = [sorted_hash(cli, "data small", "small", "-f", "%p %o %k %v\n")]
        hashes += hashes_of_b7808c6e(cli, "data")
        found["billing"] = read_billing(cli)
    with running_cluster(binaries, [stored / f"restored-{node}" for node in (1, 2, 3)], port):
        cli.run("cluster", "health", "--wait")
        cli.run("backup", "restore", str(stored / "backup"))
        hashes += hashes_of_b7808c6e(cli, "backup")
        found["backup"] = {"billing": read_billing(cli)}
    return found, hashes


# Each release's `expected` hashes its records in another form.
HASHES = {"6109f82": hashes_of_6109f82, "6229031": hashes_of_6229031, "889f87c": hashes_of_889f87c}


def read_without_bucket(binaries: Path, stored: Path, port: int) -> Contents:
    has_users = (stored / "key").exists()
    cli = Cli(binaries, port, *([f"--api-key-file={stored / 'key'}"] if has_users else []))
    with running_cluster(binaries, [stored / "data"], port):
        cli.run("cluster", "health", "--wait")
        found = {"topics": read_topics(cli), "groups": read_groups(cli)}
    with running_cluster(binaries, [stored / "data"], port):
        cli.run("cluster", "health", "--wait")
        check_restart(cli, stored, found["topics"])
        if has_users:
            password = f"--password-file={stored / 'password'}"
            billing = Cli(binaries, port, "--user=billing", password)
            found["access"] = read_access(cli, billing, Cli(binaries, port))
        if (stored / "backup").exists():
            found["backup"] = read_backup(cli, stored / "backup")
        if stored.name == "889f87c":
            found |= read_schemas_and_schedules(port)
        return found, list(HASHES[stored.name](cli))


def set_date_of_subprocesses(date: str) -> None:
    """Leaves this process on the real clock, because time.sleep fails under libfaketime."""
    faketime = str(Path(__file__).parents[2] / "lib" / "faketime")
    printenv = [faketime, "-m", date, "printenv", "LD_PRELOAD", "FAKETIME"]
    library, offset = subprocess.check_output(printenv, text=True).splitlines()
    os.environ.update(LD_PRELOAD=library, FAKETIME=offset, FAKETIME_DONT_FAKE_MONOTONIC="1")


def main() -> None:
    binaries, stored, port = Path(sys.argv[1]), Path(sys.argv[2]), int(sys.argv[3])
    for name in [name for name in os.environ if name.startswith("HIGHWATER_")]:
        del os.environ[name]
    set_date_of_subprocesses(LATER_DATES.get(stored.name, DATE))
    readers = {"3b6e29c": read_3b6e29c, "3631b1f": read_3631b1f, "b7808c6e": read_b7808c6e}
    found, hashes = readers.get(stored.name, read_without_bucket)(binaries, stored, port)
    (stored / "hashes").write_text("".join(f"{line}\n" for line in hashes))
    print(json.dumps(found, indent=1, sort_keys=True))


if __name__ == "__main__":
    main()
