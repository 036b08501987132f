"""The history of a round's transactions, and the records that its readers received.

Each partition of the input topic is an account. A transfer is one transaction with a record for
each of its accounts: the key names the transfer, and the value is the amount. The amounts of a
transfer add up to zero. A copy of an input in the output topic has the key PARTITION:OFFSET, and
the input's key as its value.

Each worker process writes one file of tab-separated lines. Times are monotonic nanoseconds.

    init       NAME STARTED FINISHED       the producer has taken over this transactional ID
    begin      KEY PARTITION:AMOUNT...     before the transfer's first record is sent
    commit     KEY TIME                    before the commit is requested
    committed  KEY                         the commit was acknowledged
    aborted    KEY                         an abort was acknowledged
    fatal      ERROR                       a producer or consumer cannot continue
    stopped                                the worker starts no further transfer
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import Enum, auto
from pathlib import Path
from typing import NamedTuple

CLIENTS = ("librdkafka", "java")


class Outcome(Enum):
    UNKNOWN = auto()
    COMMITTED = auto()
    ABORTED = auto()


@dataclass
class Transfer:
    # By partition.
    amounts: dict[int, int]
    commit_requested_ns: int | None = None
    outcome: Outcome = Outcome.UNKNOWN


class Initialization(NamedTuple):
    transactional_id: str
    started_ns: int
    finished_ns: int


@dataclass
class Worker:
    """What one process did. Its name is CLIENT-NUMBER."""

    name: str
    initialization: Initialization | None = None
    transfers: dict[str, Transfer] = field(default_factory=dict)
    fatal_errors: list[str] = field(default_factory=list)
    has_stopped: bool = False


class Record(NamedTuple):
    partition: int
    offset: int
    key: str
    value: str

    def __str__(self) -> str:
        return f"{self.key!r} at partition {self.partition}, offset {self.offset}"


def count_commits(workers: Iterable[Worker], client: str) -> int:
    return sum(
        transfer.outcome is Outcome.COMMITTED
        for worker in workers
        if worker.name.startswith(client)
        for transfer in worker.transfers.values()
    )


def parse_worker(name: str, lines: Iterable[str]) -> Worker:
    """Raises ValueError for a malformed line: skipping it could hide a violation."""
    worker = Worker(name)
    transfers = worker.transfers
    for line in lines:
        match line.split("\t"):
            case ["init", transactional_id, started, finished]:
                worker.initialization = Initialization(transactional_id, int(started), int(finished))
            case ["begin", key, *amounts] if key not in transfers:
                pairs = (amount.split(":") for amount in amounts)
                transfers[key] = Transfer({int(partition): int(it) for partition, it in pairs})
            case ["commit", key, time] if key in transfers:
                transfers[key].commit_requested_ns = int(time)
            case ["committed", key] if key in transfers:
                transfers[key].outcome = Outcome.COMMITTED
            case ["aborted", key] if key in transfers:
                transfers[key].outcome = Outcome.ABORTED
            case ["fatal", error]:
                worker.fatal_errors.append(error)
            case ["stopped"]:
                worker.has_stopped = True
            case _:
                raise ValueError(f"invalid history line: {line!r}")
    return worker


def parse_records(lines: Iterable[str]) -> list[Record]:
    rows = (line.split("\t") for line in lines)
    return [Record(int(partition), int(offset), key, value) for partition, offset, key, value in rows]


def complete_lines(path: Path) -> list[str]:
    """Omits an unfinished last line, whose writer is still running or was killed."""
    return path.read_text(encoding="utf-8", errors="backslashreplace").split("\n")[:-1]


def read_workers(folder: Path) -> list[Worker]:
    return [parse_worker(path.stem, complete_lines(path)) for path in folder.glob("*.history")]
