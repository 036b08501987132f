"""The history of a round: what the Kafka clients sent, had acknowledged and read.

Each client process writes one file NAME.history of tab-separated lines:

    send       PARTITION KEY VALUE TIMESTAMP     before the event is passed to the producer
    ack        KEY OFFSET                        OFFSET is negative if the client reported none
    fail       KEY ERROR                         the event may or may not have been written
    start      SUBSCRIPTION CONSUMER PARTITION   the partition was assigned to the consumer
    read       SUBSCRIPTION CONSUMER PARTITION OFFSET KEY VALUE TIMESTAMP
    init       ID STARTED FINISHED               the producer has taken over this transactional ID
    begin      KEY PARTITION:AMOUNT...           before the transfer's first record is sent
    commit     KEY TIME                          before the commit is requested
    committed  KEY                               the commit was acknowledged
    aborted    KEY                               an abort was acknowledged
    fatal      ERROR                             a producer or consumer cannot continue
    stopped                                      the worker starts no further transfer

A sent event's key is PRODUCER:SEQUENCE. A subscription is a set of consumers that together must read
every event: the members of a group, or successive users of `assign()`.

Each partition of the input topic is an account. A transfer is one transaction with a record for
each of its accounts: the key names the transfer, and the value is the amount. The amounts of a
transfer add up to zero. A copy of an input in the output topic has the key PARTITION:OFFSET, and
the input's key as its value. The times of transactions are monotonic nanoseconds.
"""

from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from combined.ledger import Event, Ledger, Position, Record

CLIENTS = ("librdkafka", "java")


class Assignment(NamedTuple):
    """What one consumer read from one partition between two rebalances."""

    subscription: str
    consumer: str
    records: list[Record]


class Initialization(NamedTuple):
    transactional_id: str
    started_ns: int
    finished_ns: int


@dataclass
class Transfer:
    # The process, named CLIENT-NUMBER.
    worker: str
    events: list[Event]
    commit_requested_ns: int | None = None
    outcome: str = "unknown"


@dataclass
class History:
    # The events of both producers and transfers. No rule here uses the ledger's times.
    ledger: Ledger = field(default_factory=Ledger)
    failed: dict[str, str] = field(default_factory=dict)
    assignments: list[Assignment] = field(default_factory=list)
    transfers: dict[str, Transfer] = field(default_factory=dict)
    # By worker.
    initializations: dict[str, Initialization] = field(default_factory=dict)
    fatal_errors: list[tuple[str, str]] = field(default_factory=list)

    def add(self, worker: str, lines: list[list[str]]) -> None:
        """Raises ValueError for a malformed line: skipping it could hide a violation."""
        sent: dict[str, tuple[Event, int]] = {}
        reads: dict[tuple[str, str], list[Record]] = {}
        for line in lines:
            match line:
                case ["send", partition, key, value, timestamp] if key not in sent:
                    sent[key] = to_event(partition, key, value, timestamp), int(partition)
                    self.ledger.send(sent[key][0], 0)
                case ["ack", key, offset] if key in sent:
                    event, number = sent[key]
                    self.ledger.acknowledge(event, 0, Position(number, int(offset)) if int(offset) >= 0 else None)
                case ["fail", key, error] if key in sent:
                    self.failed[key] = error
                case ["start", subscription, consumer, partition]:
                    reads[consumer, partition] = []
                    self.assignments.append(Assignment(subscription, consumer, reads[consumer, partition]))
                case ["read", _, consumer, partition, *rest] if (consumer, partition) in reads:
                    reads[consumer, partition].append(to_record([partition, *rest]))
                case ["init", transactional_id, started, finished]:
                    self.initializations[worker] = Initialization(transactional_id, int(started), int(finished))
                case ["begin", key, *amounts] if key not in self.transfers:
                    pairs = (it.split(":") for it in amounts)
                    self.transfers[key] = Transfer(worker, [to_event(account, key, it) for account, it in pairs])
                    for event in self.transfers[key].events:
                        self.ledger.send(event, 0)
                case ["commit", key, time] if key in self.transfers:
                    self.transfers[key].commit_requested_ns = int(time)
                case ["committed" | "aborted" as outcome, key] if key in self.transfers:
                    self.transfers[key].outcome = outcome
                    if outcome == "committed":
                        for event in self.transfers[key].events:
                            self.ledger.acknowledge(event, 0)
                case ["fatal", error]:
                    self.fatal_errors.append((worker, error))
                case ["stopped"]:
                    pass
                case _:
                    raise ValueError(f"invalid history line of {worker}: {line}")

    def commits(self, client: str) -> int:
        return sum(it.outcome == "committed" and it.worker.startswith(client) for it in self.transfers.values())


def to_event(partition: str, key: str, *content: str) -> Event:
    """The ID includes the partition, because the records of a transfer share their key."""
    return Event(f"{key}/{partition}", key, "\t".join(content).encode())


def to_record(fields: list[str]) -> Record:
    """Parses PARTITION OFFSET KEY VALUE [TIMESTAMP], which is also a line of a final log."""
    partition, offset, key, *content = fields
    return Record(to_event(partition, key, *content), Position(int(partition), int(offset)))


def read_lines(path: Path) -> list[list[str]]:
    """Omits an unfinished last line, whose writer is still running or was killed."""
    text = path.read_text(encoding="utf-8", errors="backslashreplace")
    return [line.split("\t") for line in text.split("\n")[:-1]]


def read_records(path: Path) -> list[Record]:
    return [to_record(it) for it in read_lines(path)]


def read_history(folder: Path) -> History:
    history = History()
    for path in folder.glob("*.history"):
        history.add(path.stem, read_lines(path))
    return history
