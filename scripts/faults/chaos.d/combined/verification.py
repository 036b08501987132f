"""The rules that compare a mirror's `verification` with what its source and its copy really hold.

Does no I/O. Checks yield their violations.
"""

import math
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from .ledger import Record, compare, violation

# The findings that exempt a topic from the recovery point.
EXEMPTIONS = {
    "copy_incomplete",
    "skipped_offsets",
    "start_missing",
    "topic_failed",
    "topic_not_copied",
    "topic_recreated",
    "topic_unreadable",
}
# The findings that count the offsets after a copy's end.
SHORTFALLS = {"offsets_behind", "unmirrored_offsets"}
# The findings that state a difference, and those that only cannot rule one out.
DIFFERENCES = (EXEMPTIONS | SHORTFALLS) - {"copy_incomplete", "topic_unreadable"}
DOUBTS = {"copy_interrupted", "leader_unavailable", "not_compared"}


class Letter(NamedTuple):
    queue: str
    partition: int
    offset: int


class Schedule(NamedTuple):
    topic: str
    id: str
    at_ms: int


@dataclass
class Contents:
    """What one cluster holds of the selected topics."""

    # The sum of each topic's end offsets.
    ends: dict[str, int] = field(default_factory=dict)
    # Omits the topics in which the two clusters delete records at different times.
    logs: dict[str, list[Record]] = field(default_factory=dict)
    letters: set[Letter] = field(default_factory=set)
    schedules: set[Schedule] = field(default_factory=set)


@dataclass
class Truth:
    source: Contents
    copy: Contents
    # The Unix time by which a record was committed, where it is known.
    committed_ms: Mapping[Record, float]
    # Whether the source was idle. Otherwise `source` has only the letters and schedules that have
    # waited since before the recovery point.
    is_exact: bool

    def lacking(self, topic: str, before_ms: float | None = None) -> list[Record]:
        copied = set(self.copy.logs.get(topic, ()))
        return [
            it
            for it in self.source.logs.get(topic, ())
            if it not in copied
            and (before_ms is None or self.committed_ms.get(it, math.inf) < before_ms)
        ]

    def foreign(self, topic: str) -> set[Record]:
        return set(self.copy.logs.get(topic, ())) - set(self.source.logs.get(topic, ()))

    def behind(self, topic: str) -> int:
        return max(0, self.source.ends.get(topic, 0) - self.copy.ends.get(topic, 0))

    def different_topics(self) -> set[str]:
        return {
            it
            for it in self.source.ends
            if self.lacking(it) or self.foreign(it) or self.behind(it)
        }


def findings_of(report: Any, kinds: Collection[str]) -> list[Any]:
    """A note does not count, because it does not change the result."""
    return [
        it
        for it in report["findings"]
        if it["kind"] in kinds and it["severity"] != "note"
    ]


def named_topics(report: Any, kinds: Collection[str]) -> set[str]:
    return {topic for it in findings_of(report, kinds) for topic in it["topics"]}


def check_omissions(report: Any, truth: Truth) -> Iterator[str]:
    """Nothing is missing without being reported. The copy may have grown since the report."""
    topics, point_ms = truth.source.logs.keys(), report["recovery_point_ms"] or 0
    yield from violation(
        "events from before the recovery point are missing without a finding",
        (
            f"{topic} {it}"
            for topic in sorted(topics - named_topics(report, EXEMPTIONS))
            for it in truth.lacking(topic, point_ms)
        ),
    )
    if report["current"]:
        named = named_topics(report, EXEMPTIONS | SHORTFALLS | DOUBTS)
        yield from violation(
            "topics differ from the source without a finding",
            (
                it
                for it in sorted(topics - named)
                if truth.lacking(it, report["compared_ms"]) or truth.foreign(it)
            ),
        )
    if report["result"] == "complete":
        yield from violation(
            "the result is 'complete', but topics differ",
            sorted(truth.different_topics()),
        )
        yield from violation(
            "the result is 'complete' despite findings",
            (it["kind"] for it in report["findings"] if it["severity"] != "note"),
        )


def check_waiting(report: Any, truth: Truth) -> Iterator[str]:
    """Waiting dead letters are copied or reported, and pending schedules are reported."""
    queues = {it["name"] for it in findings_of(report, {"dead_letters"})}
    yield from violation(
        "waiting dead letters are missing without a finding",
        sorted(
            it
            for it in truth.source.letters - truth.copy.letters
            if it.queue not in queues
        ),
    )
    pending = Counter(it.topic for it in truth.source.schedules)
    findings = findings_of(report, {"pending_schedules"})
    reported = Counter({it["name"]: it["count"] for it in findings})
    yield from violation("pending schedules are not reported", pending - reported)
    if truth.is_exact:
        yield from violation("reported schedules are not pending", reported - pending)
        yield from violation(
            "closed dead letters wait again",
            sorted(truth.copy.letters - truth.source.letters),
        )


def check_false_alarms(report: Any, truth: Truth) -> Iterator[str]:
    """Whatever is reported as missing is missing. The copy must not have grown since the report."""
    different = truth.different_topics()
    # Retention may overtake a mirror whose node was killed, and only a topic's log could refute that.
    skipped = named_topics(report, {"skipped_offsets"}) & truth.source.logs.keys()
    reported = named_topics(report, DIFFERENCES - {"skipped_offsets"}) | skipped
    yield from violation(
        "equal topics are reported as different", sorted(reported - different)
    )
    failed = named_topics(report, {"topic_failed"})
    for it in findings_of(report, SHORTFALLS):
        topic, behind = it["name"], truth.behind(it["name"])
        is_exact = report["current"] and truth.is_exact and topic not in failed
        if is_exact or it["count"] > behind:
            yield from compare(f"'{it['kind']}' of {topic}", it["count"], behind)


def check_unmixed(
    copy: Sequence[Record], *histories: Sequence[Record]
) -> Iterator[str]:
    """Each partition of `copy` is the start of that partition in one of the source's histories."""

    def by_partition(log: Sequence[Record]) -> dict[int, list[Record]]:
        partitions = defaultdict(list)
        for it in log:
            partitions[it.position.partition].append(it)
        return partitions

    candidates = [by_partition(it) for it in histories]
    yield from violation(
        "partitions mix the source's histories",
        (
            f"{log[0]} to {log[-1]}"
            for partition, log in by_partition(copy).items()
            if all(it[partition][: len(log)] != log for it in candidates)
        ),
    )
