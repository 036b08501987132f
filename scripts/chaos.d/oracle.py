"""Checks the history of the Kafka clients against the final log of their topic.

    oracle.py FOLDER CLIENT...

FOLDER holds `log` and one `CLIENT.history` for each client. Exits with 1 on any violation.
"""

import sys
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

from history import History, Record, parse_history, parse_log

# Every client runs these, named CLIENT-KIND.
SUBSCRIPTION_KINDS = ("group", "assign-long", "assign-short")
EXAMPLES_MAX = 5


class Kind(Enum):
    LOST = "acknowledged but not in the log"
    DUPLICATED = "in the log more than once"
    CHANGED = "in the log with other content or in another partition"
    MOVED = "not at the acknowledged offset"
    REORDERED = "out of its producer's order"
    UNSENT = "in the log but never sent"
    UNACKNOWLEDGED = "not acknowledged although the cluster recovered"
    PHANTOM_READ = "read but not in the final log"
    SKIPPED = "skipped by a consumer"
    UNREAD = "never read by a subscription"
    NO_LOAD = "nothing was acknowledged"


@dataclass(frozen=True)
class Violation:
    kind: Kind
    detail: str


def check(history: History, log: Sequence[Record], subscriptions: Sequence[str]) -> list[Violation]:
    log = sorted(log, key=lambda record: (record.event.partition, record.offset))
    return [
        *check_outcomes(history, log),
        *check_log(history, log),
        *check_assignments(history, log),
        *check_coverage(history, log, subscriptions),
    ]


def check_outcomes(history: History, log: Sequence[Record]) -> Iterator[Violation]:
    if not history.acknowledged:
        yield Violation(Kind.NO_LOAD, f"{len(history.sent)} events were sent")
    stored = {record.event.key for record in log}
    for key, event in history.sent.items():
        if key not in history.acknowledged:
            # The producers' delivery timeout is longer than any fault.
            yield Violation(Kind.UNACKNOWLEDGED, f"{key!r}: {history.failed.get(key, 'pending')}")
        elif key not in stored:
            offset = history.acknowledged[key]
            where = "without an offset" if offset is None else f"at offset {offset}"
            yield Violation(Kind.LOST, f"{key!r}, partition {event.partition}, {where}")


def check_log(history: History, log: Sequence[Record]) -> Iterator[Violation]:
    seen: dict[str, Record] = {}
    latest: dict[tuple[str, int], Record] = {}
    for record in log:
        event = record.event
        if event.key not in history.sent:
            yield Violation(Kind.UNSENT, str(record))
            continue
        if event.key in seen:
            yield Violation(Kind.DUPLICATED, f"{record}, first at offset {seen[event.key].offset}")
            continue
        seen[event.key] = record
        if event != history.sent[event.key]:
            yield Violation(Kind.CHANGED, f"{event}, sent as {history.sent[event.key]}")
        if event.key not in history.acknowledged:
            continue
        offset = history.acknowledged[event.key]
        if offset is not None and offset != record.offset:
            yield Violation(Kind.MOVED, f"{record}, acknowledged at offset {offset}")
        previous = latest.get((event.producer, event.partition))
        if previous is not None and previous.event.sequence > event.sequence:
            yield Violation(Kind.REORDERED, f"{record} follows {previous}")
        latest[event.producer, event.partition] = record


def check_assignments(history: History, log: Sequence[Record]) -> Iterator[Violation]:
    """Reading an event again is not a violation: librdkafka does so even without a rebalance."""
    # Compare positions in the log, not offsets: a gap in the offsets is not a skipped event.
    positions = {record: position for position, record in enumerate(log)}
    for assignment in history.assignments:
        highest: int | None = None
        for record in assignment.records:
            position = positions.get(record)
            if position is None:
                yield Violation(Kind.PHANTOM_READ, f"{assignment.consumer}: {record}")
                continue
            if highest is not None and position > highest + 1:
                detail = f"{assignment.consumer}: {record} follows {log[highest]}"
                yield Violation(Kind.SKIPPED, detail)
            highest = max(position, highest or 0)


def check_coverage(
    history: History, log: Sequence[Record], subscriptions: Sequence[str]
) -> Iterator[Violation]:
    """Finds events that were skipped between two assignments, before the first or after the last."""
    read: defaultdict[str, set[Record]] = defaultdict(set)
    for assignment in history.assignments:
        read[assignment.subscription].update(assignment.records)
    for subscription in subscriptions:
        for record in log:
            if record.event.key in history.acknowledged and record not in read[subscription]:
                yield Violation(Kind.UNREAD, f"{subscription}: {record}")


def report(history: History, violations: Sequence[Violation]) -> str:
    producers = {history.sent[key].producer for key in history.acknowledged}
    consumers = {assignment.consumer for assignment in history.assignments if assignment.records}
    reads = sum(len(assignment.records) for assignment in history.assignments)
    lines = [
        (
            f"Kafka clients: {len(history.acknowledged)} events acknowledged to {len(producers)} "
            f"producers, {reads} read by {len(consumers)} consumers, {len(violations)} violations"
        )
    ]
    for kind, count in Counter(violation.kind for violation in violations).items():
        lines.append(f"{kind.value}: {count}")
        examples = [violation.detail for violation in violations if violation.kind is kind]
        lines += [f"  {example}" for example in examples[:EXAMPLES_MAX]]
    return "\n".join(lines)


def read_lines(path: Path) -> Iterator[str]:
    with path.open(encoding="utf-8", errors="backslashreplace") as file:
        yield from file


def main(folder: Path, clients: Sequence[str]) -> int:
    history = parse_history(
        line for client in clients for line in read_lines(folder / f"{client}.history")
    )
    subscriptions = [f"{client}-{kind}" for client in clients for kind in SUBSCRIPTION_KINDS]
    violations = check(history, parse_log(read_lines(folder / "log")), subscriptions)
    print(report(history, violations))
    return 1 if violations else 0


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]), sys.argv[2:]))
