"""Fills a cluster with every kind of state, and checks what is left of it after damage."""

import json
import re
import secrets
from dataclasses import dataclass, field
from typing import Any

from cluster import Cluster, Failure, wait_until

TOPICS = {
    "plain": "",
    "compacted": "-ccleanup.policy=compact -cmin.cleanable.dirty.ratio=0.01",
    "tiered": "-cremote.storage.enable=true -clocal.retention.bytes=1MiB",
    "transactions": "",
    "jobs": "",
}
ROUNDS = 2
JOBS = 10
JOBS_DONE = 3

# The key and value of each event, by offset.
Events = dict[int, tuple[str, str]]


def lines(count: int, size: int, first_key: int = 0) -> str:
    keys = range(first_key, first_key + count)
    return "".join(f"k{key}={secrets.token_hex(size // 2)}\n" for key in keys)


def create(cluster: Cluster) -> None:
    for topic, settings in TOPICS.items():
        cluster.run(f"topic create {topic} -p1 -csegment.bytes=1MiB {settings}")
    cluster.run("queue create work --topic jobs")


def add_round(cluster: Cluster, number: int) -> None:
    """Adds more than a segment to each large topic, and changes all other state."""
    for part in range(6):
        for topic in ("plain", "compacted", "tiered"):
            first_key = 40 * part + 100 * number
            cluster.run(f"produce {topic} --key-separator==", lines(50, 5000, first_key))
    in_transaction = "produce transactions --key-separator== --transaction writer"
    for _ in range(2):
        cluster.run(in_transaction, lines(5, 100))
        # The invalid line aborts the transaction.
        aborted = '{"value":"aborted"}\n' * 2000 + "invalid\n"
        cluster.attempt("produce transactions --input json --transaction writer", aborted)
    cluster.run("produce jobs --key-separator==", lines(JOBS, 100))
    cluster.run("consume plain --group readers -n 20")
    cluster.run(f"produce plain --delay 1d --id later{number}", "scheduled\n")
    cluster.run(f"topic create round{number} -p1")

    def is_uploaded() -> bool:
        status = cluster.query("remote status tiered")["partitions"][0]
        return bool(status["pending_start_offset"] == 300 * (number + 1))

    wait_until("the uploads", is_uploaded)
    wait_until("a compaction", lambda: len(read(cluster, "compacted")[0]) < 300 * (number + 1))


def read(cluster: Cluster, topic: str) -> tuple[Events, str]:
    """Returns a topic's events, and the reader's warnings."""
    result = cluster.attempt(f"consume {topic} -o json")
    if result.returncode != 0:
        raise Failure(f"cannot read '{topic}': {result.stderr.strip()}")
    events = map(json.loads, result.stdout.splitlines())
    return {it["offset"]: (it["key"], it["value"]) for it in events}, result.stderr


def committed_offset(cluster: Cluster) -> object:
    result = cluster.attempt("group lag readers -o json")
    return re.findall(r'"committed[a-z_]*": *(\d+)', result.stdout)


def schedule_ids(cluster: Cluster) -> set[str]:
    return set(re.findall(r"later\d", cluster.run("schedule list")))


@dataclass
class Reports:
    """What `cluster recover` has said that it gives up."""

    offsets: dict[str, set[int]] = field(default_factory=dict)
    # The offset from which a topic may have lost any number of events.
    tails: dict[str, int] = field(default_factory=dict)
    loses_metadata: bool = False

    def add(self, recoveries: list[dict[str, Any]], messages: str) -> None:
        self.loses_metadata |= "loses all changes" in messages
        for it in recoveries:
            ranges = it.get("lost_offsets", []) + it.get("withheld_offsets", [])
            lost = self.offsets.setdefault(it["topic"], set())
            lost.update(*(range(each["start"], each["end"]) for each in ranges))
            warnings = [it.get("warning", ""), *it.get("losses", [])]
            if re.search("loses any events from|may be lost", " ".join(warnings)):
                self.tails[it["topic"]] = it["end_offset"]

    def covers(self, topic: str, offset: int) -> bool:
        return offset in self.offsets.get(topic, ()) or offset >= self.tails.get(topic, offset + 1)

    def affects(self, topic: str) -> bool:
        return bool(self.offsets.get(topic)) or topic in self.tails

    def describe(self) -> str:
        parts = [f"{len(lost)} of {topic}" for topic, lost in self.offsets.items() if lost]
        parts += [f"the tail of {topic}" for topic in self.tails]
        parts += ["metadata changes"] if self.loses_metadata else []
        return f"reported as lost: {', '.join(parts)}" if parts else "nothing lost"


def finish_jobs(cluster: Cluster) -> list[str]:
    """Returns the jobs that it has acknowledged. After a crash, the oldest may still be locked."""
    return cluster.run(f"consume --queue work -n {JOBS_DONE}").split()


class Ledger:
    """The acknowledged state of a cluster before any damage."""

    def __init__(self, cluster: Cluster, finished_jobs: list[str]) -> None:
        self.finished_jobs = finished_jobs
        self.events = {topic: read(cluster, topic)[0] for topic in TOPICS}
        self.committed_offset = committed_offset(cluster)
        self.schedules = schedule_ids(cluster)
        topics = [it["name"] for it in cluster.query("topic list --internal")]
        self.ids = {name: cluster.query(f"topic describe {name}")["id"] for name in topics}
        assert self.committed_offset and len(self.schedules) == ROUNDS
        assert len(self.events["transactions"]) == 10 * ROUNDS

    def check(self, cluster: Cluster, reports: Reports) -> None:
        """Fails unless everything that is missing was reported, and nothing has changed."""
        known = {it["name"] for it in cluster.query("topic list --internal")}
        if not reports.loses_metadata and known < self.ids.keys():
            raise Failure(f"topics have vanished: {self.ids.keys() - known}")
        for topic in TOPICS:
            if topic in known:
                self.check_events(topic, *read(cluster, topic), reports)
            else:
                printed = cluster.run(f"cluster lost-events {self.ids[topic]} -p0").splitlines()
                last_value = self.events[topic][max(self.events[topic])][1]
                if last_value not in printed[-1]:
                    raise Failure(f"the events of the forgotten topic '{topic}' are not kept")
        if known >= self.ids.keys() - {"round0", "round1"}:
            self.check_progress(cluster, reports)

    def check_events(self, topic: str, found: Events, warnings: str, reports: Reports) -> None:
        expected = self.events[topic]
        if topic == "compacted":
            # Compaction may have continued, or may have to be repeated.
            latest = {key: offset for offset, (key, _) in expected.items()}
            expected = {offset: expected[offset] for offset in latest.values()}
            found = {at: it for at, it in found.items() if at >= latest.get(it[0], 0)}
        if wrong := [at for at, event in found.items() if expected.get(at) != event]:
            raise Failure(f"'{topic}' has wrong events at offsets {wrong[:5]}")
        missing = expected.keys() - found.keys()
        if unreported := sorted(at for at in missing if not reports.covers(topic, at)):
            raise Failure(f"'{topic}' lacks {len(unreported)} events, from {unreported[0]} on")
        gaps = reports.offsets.get(topic, set())
        if gaps & found.keys():
            raise Failure(f"'{topic}' has events that were reported as lost")
        if gaps and found and min(gaps) < max(found) and "has lost" not in warnings:
            raise Failure(f"readers of '{topic}' are not told of its gap")

    def check_progress(self, cluster: Cluster, reports: Reports) -> None:
        if not reports.affects("__scheduled") and schedule_ids(cluster) != self.schedules:
            raise Failure("schedules have vanished")
        may_rewind = reports.affects("__consumer_offsets") or "plain" in reports.tails
        if not may_rewind and committed_offset(cluster) != self.committed_offset:
            raise Failure("the group's committed offset has changed")

    def check_writes(self, cluster: Cluster, reports: Reports) -> None:
        """Fails unless the cluster delivers the waiting jobs, and accepts every kind of write."""
        if "work" in cluster.run("queue list"):
            delivered = cluster.run("consume --queue work").split()
            for offset, (_, value) in self.events["jobs"].items():
                if value not in delivered + self.finished_jobs and not reports.covers("jobs", offset):
                    raise Failure(f"the job at offset {offset} is not delivered")
        cluster.run("topic create new -p1")
        cluster.run("produce new --delay 1d", "new\n")
        for topic in TOPICS.keys() & {it["name"] for it in cluster.query("topic list")}:
            cluster.run(f"produce {topic} --key new --transaction check", "new\n")
