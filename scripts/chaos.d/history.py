"""The history of a round: what the Kafka clients sent, had acknowledged and read.

Each client process writes one file of tab-separated lines:

    send    PARTITION KEY VALUE TIMESTAMP          before the event is passed to the producer
    ack     KEY OFFSET                             OFFSET is negative if the client reported none
    fail    KEY ERROR                              the event may or may not have been written
    start   SUBSCRIPTION CONSUMER PARTITION        the partition was assigned to the consumer
    read    SUBSCRIPTION CONSUMER PARTITION OFFSET KEY VALUE TIMESTAMP

A key is PRODUCER:SEQUENCE and identifies its event. A subscription is a set of consumers that
together must read every event: the members of a group, or successive users of `assign()`.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field


@dataclass(frozen=True)
class Event:
    partition: int
    key: str
    value: str
    timestamp_ms: int

    @property
    def producer(self) -> str:
        return self.key.rpartition(":")[0]

    @property
    def sequence(self) -> int:
        return int(self.key.rpartition(":")[2])


@dataclass(frozen=True)
class Record:
    """An event at an offset of its partition."""

    offset: int
    event: Event

    def __str__(self) -> str:
        return f"{self.event.key!r} at partition {self.event.partition}, offset {self.offset}"


@dataclass
class Assignment:
    """What one consumer read from one partition between two rebalances."""

    subscription: str
    consumer: str
    partition: int
    records: list[Record] = field(default_factory=list)


@dataclass
class History:
    sent: dict[str, Event] = field(default_factory=dict)
    acknowledged: dict[str, int | None] = field(default_factory=dict)
    failed: dict[str, str] = field(default_factory=dict)
    assignments: list[Assignment] = field(default_factory=list)


def parse_record(fields: list[str]) -> Record:
    """Parses PARTITION OFFSET KEY VALUE TIMESTAMP, which is also a line of the final log."""
    partition, offset, key, value, timestamp = fields
    return Record(int(offset), Event(int(partition), key, value, int(timestamp)))


def parse_log(lines: Iterable[str]) -> list[Record]:
    return [parse_record(line.rstrip("\n").split("\t")) for line in lines]


def parse_history(lines: Iterable[str]) -> History:
    """Raises ValueError for a malformed line: skipping it could hide a violation."""
    history = History()
    current: dict[tuple[str, int], Assignment] = {}
    for line in lines:
        match line.rstrip("\n").split("\t"):
            case ["send", partition, key, value, timestamp] if key not in history.sent:
                history.sent[key] = Event(int(partition), key, value, int(timestamp))
            case ["ack", key, offset] if key in history.sent:
                history.acknowledged[key] = int(offset) if int(offset) >= 0 else None
            case ["fail", key, error] if key in history.sent:
                history.failed[key] = error
            case ["start", subscription, consumer, partition]:
                assignment = Assignment(subscription, consumer, int(partition))
                current[consumer, assignment.partition] = assignment
                history.assignments.append(assignment)
            case ["read", _, consumer, *rest] if rest and (consumer, int(rest[0])) in current:
                current[consumer, int(rest[0])].records.append(parse_record(rest))
            case _:
                raise ValueError(f"invalid history line: {line!r}")
    return history
