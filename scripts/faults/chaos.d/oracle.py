"""Checks the history of a round against the final logs, with the rules of the combined workload's ledger.

    oracle.py FOLDER CLIENT...      the producers and consumers of these Kafka clients
    oracle.py FOLDER transactions

Exits with 1 on any violation. FOLDER holds the `*.history` files, and either the final `log` or, for
each TOPIC of the transactions' `input` and `output`:

    TOPIC.log       the final log, as the native reader received it
    TOPIC.kafka     what a Kafka reader received during the whole round
    TOPIC.*.native  what a native reader received at some time during the round
    TOPIC.ends      for each partition, its final stable offset and high watermark
"""

import sys
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from combined.deliveries import check_key_order
from combined.ledger import (
    Event,
    Record,
    check_outputs,
    check_whole,
    compare,
    violation,
)
from history import CLIENTS, History, read_history, read_lines, read_records

# Every client runs these, named CLIENT-KIND.
SUBSCRIPTION_KINDS = ("group", "assign-long", "assign-short")
# For each client and round.
COMMITS_MIN = 20
# How the two clients report that a successor or a timeout has fenced them.
FENCING_ERRORS = {
    "_FENCED",
    "FENCED_INSTANCE_ID",
    "FencedInstanceIdException",
    "InvalidProducerEpochException",
    "ProducerFencedException",
}


def check_read(reader: str, read: Iterable[Record], log: Sequence[Record], is_complete: bool = True) -> Iterator[str]:
    """In each partition, a reader receives a prefix of the final log. It may receive a record again."""
    received = set(read)
    yield from violation(f"{reader} received records that the final log lacks", received.difference(log))
    highest = dict(sorted(it.position for it in received))
    due = (it for it in log if is_complete or it.position.offset < highest.get(it.position.partition, 0))
    yield from violation(f"{reader} never received records", (it for it in due if it not in received))


def check_producers(history: History, log: Sequence[Record]) -> Iterator[str]:
    writes = history.ledger.writes.values()
    if not any(it.is_acknowledged for it in writes):
        yield "nothing was acknowledged"
    # The producers' delivery timeout is longer than any fault.
    yield from violation(
        "events were not acknowledged although the cluster recovered",
        (f"{it} ({history.failed.get(it.event.key, 'pending')})" for it in writes if not it.is_acknowledged),
    )
    yield from history.ledger.check_log(log)
    # What has an order is a producer's events in one partition.
    by_producer = [
        Record(event._replace(key=f"{event.key.rpartition(':')[0]}/{position.partition}"), position)
        for event, position in log
    ]
    yield from check_key_order((it.event for it in writes), by_producer)


def check_consumers(history: History, log: Sequence[Record], subscriptions: Sequence[str]) -> Iterator[str]:
    """Reading an event again is not a violation: librdkafka does so even without a rebalance."""
    # Compare ranks in the log, not offsets: a gap in the offsets is not a skipped event.
    ranks = {it: rank for rank, it in enumerate(sorted(log, key=lambda record: record.position))}
    read = defaultdict[str, list[Record]](list, {it: [] for it in subscriptions})
    skips = []
    for subscription, consumer, records in history.assignments:
        read[subscription] += records
        highest: int | None = None
        for record in (it for it in records if it in ranks):
            if highest is not None and ranks[record] > highest + 1:
                skips.append(f"{consumer} before {record}")
            highest = max(ranks[record], highest or 0)
    yield from violation("consumers skipped events", skips)
    for subscription, records in read.items():
        yield from check_read(subscription, records, log)


def check_transfers(history: History, log: Sequence[Record]) -> Iterator[str]:
    yield from history.ledger.check_log(log)
    yield from check_whole((it.events for it in history.transfers.values()), log)
    sent = {it.event for it in history.ledger.writes.values()}
    total = sum(int(it.event.value or 0) for it in log if it.event in sent)
    yield from compare("the total of the accounts", total, 0)
    keys = {it.event.key for it in log}
    uncommitted, zombies = [], []
    for key, transfer in history.transfers.items():
        if key not in keys:
            continue
        if transfer.outcome == "aborted" or transfer.commit_requested_ns is None:
            uncommitted.append(key)
        elif is_fenced(history, transfer.worker, transfer.commit_requested_ns):
            zombies.append(key)
    yield from violation("transfers that were not committed are visible", uncommitted)
    yield from violation("fenced producers committed", zombies)


def is_fenced(history: History, worker: str, at_ns: int) -> bool:
    """Returns whether a successor of `worker` had initialized itself by that time."""
    own = history.initializations[worker]
    return any(
        it.transactional_id == own.transactional_id and own.finished_ns < it.started_ns and it.finished_ns < at_ns
        for it in history.initializations.values()
    )


def check_transactions(history: History, folder: Path) -> Iterator[str]:
    logs = {it: read_records(folder / f"{it}.log") for it in ("input", "output")}
    yield from check_transfers(history, logs["input"])
    # A copy may be in any partition, so only its key identifies it.
    yield from check_outputs(
        (Event("{}:{}".format(*position), "", event.key.encode()) for event, position in logs["input"]),
        [Record(Event(event.key, "", event.value), position) for event, position in logs["output"]],
    )
    for topic, log in logs.items():
        for partition, (stable_offset, high_watermark) in enumerate(read_lines(folder / f"{topic}.ends")):
            yield from compare(f"the stable offset of {topic}/{partition}", stable_offset, high_watermark)
        for path in folder / f"{topic}.kafka", *folder.glob(f"{topic}.*.native"):
            yield from check_read(path.name, read_records(path), log, is_complete=path.suffix == ".kafka")
    yield from violation(
        f"clients committed fewer than {COMMITS_MIN} transfers",
        (it for it in CLIENTS if history.commits(it) < COMMITS_MIN),
    )
    yield from violation(
        "clients failed although they were not fenced",
        (f"{worker}: {error}" for worker, error in history.fatal_errors if error not in FENCING_ERRORS),
    )


def main(folder: Path, *clients: str) -> int:
    history = read_history(folder)
    if clients == ("transactions",):
        found = list(check_transactions(history, folder))
        outcomes = Counter(it.outcome for it in history.transfers.values())
        summary = f"transfers: {dict(outcomes)}, {len(history.fatal_errors)} fatal errors"
    else:
        log = read_records(folder / "log")
        subscriptions = [f"{client}-{kind}" for client in clients for kind in SUBSCRIPTION_KINDS]
        found = [*check_producers(history, log), *check_consumers(history, log, subscriptions)]
        reads = sum(len(it.records) for it in history.assignments)
        summary = f"Kafka clients: {len(history.ledger.writes)} events sent, {reads} read"
    print(f"{summary}, {len(found)} violations", *found, sep="\n")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]), *sys.argv[2:]))
