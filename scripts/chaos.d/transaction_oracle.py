"""Checks the history of a round's transactions against what committed readers received.

    transaction_oracle.py FOLDER

Exits with 1 on any violation. FOLDER holds the workers' `*.history` files and, for each TOPIC of
`input` and `output`:

    TOPIC.log       the final log, as the native reader received it
    TOPIC.kafka     what a Kafka reader received during the whole round
    TOPIC.*.native  what a native reader received at some time during the round
    TOPIC.ends      for each partition, its final stable offset and high watermark
"""

import sys
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

from transaction_history import (
    CLIENTS,
    Outcome,
    Record,
    Transfer,
    Worker,
    complete_lines,
    count_commits,
    parse_records,
    read_workers,
)

# For each client and round.
COMMITS_MIN = 20
EXAMPLES_MAX = 5
# How the two clients report that a successor or a timeout has fenced them.
FENCING_ERRORS = {
    "_FENCED",
    "FENCED_INSTANCE_ID",
    "FencedInstanceIdException",
    "InvalidProducerEpochException",
    "ProducerFencedException",
}


class Kind(Enum):
    TOTAL_CHANGED = "the total of the accounts has changed"
    TORN = "a transfer is visible only in part"
    LOST = "a committed transfer is not visible"
    ABORTED_READ = "a transfer that was not committed is visible"
    DUPLICATED = "a record is visible more than once"
    UNSENT = "a record is visible but was never sent"
    ZOMBIE = "a fenced producer committed"
    NOT_COPIED_ONCE = "an input does not have exactly one output"
    NO_INPUT = "an output has no committed input"
    PHANTOM_READ = "a reader received a record that the final log lacks"
    SKIPPED = "a reader skipped a record"
    HANGING = "the stable offset did not reach the high watermark"
    FATAL_ERROR = "a client failed although it was not fenced"
    NO_LOAD = "too few transactions committed"


@dataclass(frozen=True)
class Violation:
    kind: Kind
    detail: str


@dataclass
class Topic:
    name: str
    log: list[Record]
    kafka_read: list[Record]
    native_reads: list[list[Record]]
    # The stable offset and the high watermark of each partition.
    ends: list[tuple[int, int]]


def check(workers: Sequence[Worker], inputs: Topic, outputs: Topic) -> list[Violation]:
    return [
        *check_transfers(workers, inputs.log),
        *check_zombies(workers, inputs.log),
        *check_copies(inputs.log, outputs.log),
        *check_topic(inputs),
        *check_topic(outputs),
        *check_clients(workers),
    ]


def check_transfers(workers: Sequence[Worker], log: Sequence[Record]) -> Iterator[Violation]:
    transfers = {key: it for worker in workers for key, it in worker.transfers.items()}
    visible: defaultdict[str, set[int]] = defaultdict(set)
    total = 0
    for record in log:
        amount = transfers.get(record.key, Transfer({})).amounts.get(record.partition)
        if amount is None or record.value != str(amount):
            yield Violation(Kind.UNSENT, f"{record}: {record.value!r}")
            continue
        if record.partition in visible[record.key]:
            yield Violation(Kind.DUPLICATED, str(record))
        visible[record.key].add(record.partition)
        total += amount
    if total != 0:
        yield Violation(Kind.TOTAL_CHANGED, f"by {total}")
    for key, transfer in transfers.items():
        if not visible[key]:
            if transfer.outcome is Outcome.COMMITTED:
                yield Violation(Kind.LOST, key)
            continue
        if missing := transfer.amounts.keys() - visible[key]:
            yield Violation(Kind.TORN, f"{key} is missing from partitions {sorted(missing)}")
        if transfer.outcome is Outcome.ABORTED or transfer.commit_requested_ns is None:
            yield Violation(Kind.ABORTED_READ, key)


def check_zombies(workers: Sequence[Worker], log: Sequence[Record]) -> Iterator[Violation]:
    """A commit that is requested after a successor has initialized itself must fail."""
    visible = {record.key for record in log}
    initializations = [worker.initialization for worker in workers if worker.initialization]
    for worker in workers:
        if (own := worker.initialization) is None:
            continue
        fenced_ns = [
            other.finished_ns
            for other in initializations
            if other.transactional_id == own.transactional_id and other.started_ns > own.finished_ns
        ]
        for key, transfer in worker.transfers.items():
            requested_ns = transfer.commit_requested_ns or 0
            if key in visible and any(it < requested_ns for it in fenced_ns):
                yield Violation(Kind.ZOMBIE, key)


def check_copies(inputs: Sequence[Record], outputs: Sequence[Record]) -> Iterator[Violation]:
    copies = Counter((record.key, record.value) for record in outputs)
    for record in inputs:
        count = copies.pop((f"{record.partition}:{record.offset}", record.key), 0)
        if count != 1:
            yield Violation(Kind.NOT_COPIED_ONCE, f"{record} has {count}")
    for position, key in copies:
        yield Violation(Kind.NO_INPUT, f"{key!r} at {position}")


def check_topic(topic: Topic) -> Iterator[Violation]:
    for partition, (stable_offset, high_watermark) in enumerate(topic.ends):
        if stable_offset != high_watermark:
            detail = f"{topic.name}/{partition}: {stable_offset} and {high_watermark}"
            yield Violation(Kind.HANGING, detail)
    yield from check_read(f"Kafka, {topic.name}", topic.kafka_read, topic.log, is_complete=True)
    for read in topic.native_reads:
        yield from check_read(f"native, {topic.name}", read, topic.log, is_complete=False)


def check_read(
    reader: str, read: Sequence[Record], log: Sequence[Record], is_complete: bool
) -> Iterator[Violation]:
    """In each partition, a reader receives a prefix of the final log. It may receive a record again."""
    received = set(read)
    for record in sorted(received.difference(log)):
        yield Violation(Kind.PHANTOM_READ, f"{reader}: {record}")
    highest = {record.partition: record.offset for record in sorted(received)}
    for record in log:
        is_due = is_complete or record.offset < highest.get(record.partition, 0)
        if is_due and record not in received:
            yield Violation(Kind.SKIPPED, f"{reader}: {record}")


def check_clients(workers: Sequence[Worker]) -> Iterator[Violation]:
    for client in CLIENTS:
        if (commits := count_commits(workers, client)) < COMMITS_MIN:
            yield Violation(Kind.NO_LOAD, f"{client}: {commits} of at least {COMMITS_MIN}")
    for worker in workers:
        for error in worker.fatal_errors:
            if error not in FENCING_ERRORS:
                yield Violation(Kind.FATAL_ERROR, f"{worker.name}: {error}")


def report(workers: Sequence[Worker], outputs: Topic, violations: Sequence[Violation]) -> str:
    outcomes = Counter(it.outcome for worker in workers for it in worker.transfers.values())
    fenced = sum(bool(worker.fatal_errors) for worker in workers)
    lines = [
        (
            f"transactions: {outcomes[Outcome.COMMITTED]} transfers committed, "
            f"{outcomes[Outcome.ABORTED]} aborted, {outcomes[Outcome.UNKNOWN]} interrupted; "
            f"{len(outputs.log)} records copied; {fenced} of {len(workers)} workers fenced; "
            f"{len(violations)} violations"
        )
    ]
    for kind, count in Counter(violation.kind for violation in violations).items():
        lines.append(f"{kind.value}: {count}")
        examples = [violation.detail for violation in violations if violation.kind is kind]
        lines += [f"  {example}" for example in examples[:EXAMPLES_MAX]]
    return "\n".join(lines)


def read_topic(folder: Path, name: str) -> Topic:
    ends = (line.split("\t") for line in complete_lines(folder / f"{name}.ends"))
    return Topic(
        name,
        log=parse_records(complete_lines(folder / f"{name}.log")),
        kafka_read=parse_records(complete_lines(folder / f"{name}.kafka")),
        native_reads=[parse_records(complete_lines(it)) for it in folder.glob(f"{name}.*.native")],
        ends=[(int(stable_offset), int(high_watermark)) for stable_offset, high_watermark in ends],
    )


def main(folder: Path) -> int:
    workers = read_workers(folder)
    inputs, outputs = read_topic(folder, "input"), read_topic(folder, "output")
    violations = check(workers, inputs, outputs)
    print(report(workers, outputs, violations))
    return 1 if violations else 0


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
