"""What clients sent and had acknowledged, and the rules that compare it with the cluster's contents.

Does no I/O. Times are seconds on the clients' monotonic clock. Checks yield their violations.
"""

import math
import struct
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

EXAMPLES_MAX = 5


class Position(NamedTuple):
    partition: int
    offset: int


class Event(NamedTuple):
    id: str
    key: str
    value: bytes | None


class Record(NamedTuple):
    event: Event
    position: Position

    def __str__(self) -> str:
        return f"{self.event.id}@{self.position.partition}:{self.position.offset}"


def violation(what: str, cases: Iterable[object]) -> Iterator[str]:
    """Yields one line for all `cases`, or nothing if there are none."""
    if found := list(cases):
        examples = ", ".join(map(str, found[:EXAMPLES_MAX]))
        yield f"{what} ({len(found)}): {examples}{', ...' if len(found) > EXAMPLES_MAX else ''}"


def compare(what: str, reported: object, expected: object) -> Iterator[str]:
    if reported != expected:
        yield f"{what} is {reported}, but should be {expected}"


@dataclass(slots=True)
class Write:
    """One attempt to publish. Until it is acknowledged, it may or may not have taken effect."""

    event: Event
    sent_at: float
    acknowledged_at: float = math.inf
    position: Position | None = None
    copies_max: int = 1

    @property
    def is_acknowledged(self) -> bool:
        return self.acknowledged_at < math.inf

    def __str__(self) -> str:
        return (
            str(Record(self.event, self.position)) if self.position else self.event.id
        )


class Ledger:
    """The writes to one stream of events, in the order in which they were sent."""

    def __init__(self) -> None:
        self.writes: dict[str, Write] = {}

    def send(self, event: Event, now: float) -> None:
        self.writes[event.id] = Write(event, now)

    def acknowledge(
        self, event: Event, now: float, position: Position | None = None
    ) -> None:
        write = self.writes[event.id]
        write.acknowledged_at, write.position = (
            min(now, write.acknowledged_at),
            position,
        )

    def observe(self, log: Iterable[Record], now: float) -> None:
        """Treats records that were read as acknowledged, so that they may no longer vanish or move."""
        for it in log:
            self.writes.setdefault(it.event.id, Write(it.event, now))
            self.acknowledge(it.event, now, it.position)

    def rewind(self, backup_started_at: float) -> None:
        """Withdraws the acknowledgements that a restored backup does not have to honour."""
        for it in self.writes.values():
            if it.acknowledged_at >= backup_started_at:
                it.acknowledged_at, it.position = math.inf, None

    def check_kept(self, log: Sequence[Record]) -> Iterator[str]:
        """Every acknowledged event is in the log, at its position if that is known."""
        ids, records = {it.event.id for it in log}, set(log)
        required = [it for it in self.writes.values() if it.is_acknowledged]
        yield from violation(
            "acknowledged events are lost",
            (it for it in required if it.event.id not in ids),
        )
        yield from violation(
            "events are not at their acknowledged offsets",
            (
                it
                for it in required
                if it.event.id in ids
                and it.position
                and (it.event, it.position) not in records
            ),
        )

    def check_sent(self, log: Sequence[Record]) -> Iterator[str]:
        """The log holds only events that were sent, unchanged and once."""
        known = [it for it in log if it.event.id in self.writes]
        copies = Counter(it.event.id for it in known)
        yield from violation(
            "events should not exist",
            (it for it in log if it.event.id not in self.writes),
        )
        yield from violation(
            "events have changed",
            (it for it in known if it.event != self.writes[it.event.id].event),
        )
        yield from violation(
            "events are duplicated",
            (
                it
                for it in known
                if copies[it.event.id] > self.writes[it.event.id].copies_max
            ),
        )

    def check_log(self, log: Sequence[Record]) -> Iterator[str]:
        yield from self.check_kept(log)
        yield from self.check_sent(log)

    def check_latest(self, values: Mapping[str, bytes | None]) -> Iterator[str]:
        """Each key has the value of its last acknowledged write, or of one with an unknown outcome."""
        latest: dict[str, bytes | None] = dict.fromkeys(values)
        possible = set()
        for it in self.writes.values():
            if it.is_acknowledged:
                latest[it.event.key] = it.event.value
            else:
                possible.add((it.event.key, it.event.value))
        yield from violation(
            "keys lack their latest value",
            (
                f"{key} is {values.get(key)!r} instead of {value!r}"
                for key, value in latest.items()
                if values.get(key) != value and (key, values.get(key)) not in possible
            ),
        )

    def reset(self, events: Iterable[Event], now: float) -> None:
        """Replaces the history with its verified result, which resolves all unknown outcomes."""
        self.writes = {it.id: Write(it, now, now) for it in events}

    def expire(
        self, log_starts: Mapping[int, int], now: float, age_min: float
    ) -> list[str]:
        """Forgets the events that retention has deleted. Those younger than `age_min` are violations."""
        deleted = [
            it
            for it in self.writes.values()
            if it.position and it.position.offset < log_starts[it.position.partition]
        ]
        for it in deleted:
            del self.writes[it.event.id]
        fresh = (
            f"{it} within {now - it.sent_at:.1f} s"
            for it in deleted
            if now - it.sent_at < age_min
        )
        return list(violation("retention deleted fresh events", fresh))


def check_outputs(expected: Iterable[Event], log: Sequence[Record]) -> Iterator[str]:
    """An exactly-once worker wrote each expected output once, and nothing else."""
    wanted = dict.fromkeys(expected)
    copies = Counter(it.event for it in log)
    yield from violation(
        "outputs are missing", (it.id for it in wanted if not copies[it])
    )
    yield from violation(
        "outputs are duplicated", (it for it in log if copies[it.event] > 1)
    )
    yield from violation(
        "outputs match no input", (it for it in log if it.event not in wanted)
    )


def check_whole(
    transactions: Iterable[Sequence[Event]], log: Sequence[Record]
) -> Iterator[str]:
    present = {it.event for it in log}
    torn = (it for it in transactions if 0 < len(present.intersection(it)) < len(it))
    yield from violation(
        "transactions are partly visible", (f"{it[0].id} to {it[-1].id}" for it in torn)
    )


def check_queue(
    jobs: Sequence[Record],
    handled: Sequence[str],
    rejected: Collection[str],
    letters: Collection[str],
    finished: Collection[str],
    is_ordered: bool = True,
    is_restored: bool = False,
) -> Iterator[str]:
    """Checks a drained queue, whose dead letters have been redriven.

    All but `jobs` hold event IDs. `finished` are the jobs of earlier checks, and `handled` is the
    work since then, in order.
    """
    first = {job: rank for rank, job in reversed(list(enumerate(handled)))}
    new = [it for it in jobs if it.event.id not in finished]
    yield from violation(
        "jobs were never handled", (it for it in new if it.event.id not in first)
    )
    yield from violation(
        "acknowledged jobs were delivered again", (it for it in first if it in finished)
    )
    yield from violation(
        "dead letters exceed their rejections", Counter(letters) - Counter(rejected)
    )
    if not is_ordered:
        return
    # A dead letter releases its key, even if a restore then loses the letter.
    released = set(rejected if is_restored else letters)
    previous: dict[tuple[int, str], int] = defaultdict(int)
    overtaking = []
    # A failover can repeat a job, and `handled` does not tell its copies apart.
    copies = Counter(it.event.id for it in new)
    for it in (it for it in new if copies[it.event.id] == 1):
        if it.event.id in first and it.event.id not in released:
            key = it.position.partition, it.event.key
            if first[it.event.id] < previous[key]:
                overtaking.append(it)
            previous[key] = first[it.event.id]
    yield from violation("jobs overtook an earlier one with their key", overtaking)


def check_origins(
    jobs: Sequence[Record], delivered: Iterable[Record], originals: Iterable[Record]
) -> Iterator[str]:
    """Each delivery, and the original that each dead letter names, is a job at its position."""
    yield from violation("deliveries differ from the log", set(delivered) - set(jobs))
    yield from violation("dead letters match no job", set(originals) - set(jobs))


def check_filtered(
    log: Sequence[Record],
    prefixes: Sequence[str],
    published_under: Mapping[str, int],
    handled: Collection[str],
) -> Iterator[str]:
    """Checks a drained queue whose filter has taken each of the key `prefixes` in turn.

    An event is a job if it matched the filter under which it was published. It may become one if it
    matches a later filter.
    """
    since = {it: tuple(prefixes[published_under[it.event.id] :]) for it in log}
    yield from violation(
        "waiting jobs were lost",
        (
            it
            for it in log
            if it.event.key.startswith(since[it][0]) and it.event.id not in handled
        ),
    )
    yield from violation(
        "events were delivered without matching a filter",
        (
            it
            for it in log
            if it.event.id in handled and not it.event.key.startswith(since[it])
        ),
    )


def check_recovery(
    results: Iterable[Mapping[str, Any]], log: Sequence[Record]
) -> Iterator[str]:
    """Compares what `cluster recover` printed for partitions without a replica with their `log`."""
    ends = {it.position.partition: it.position.offset + 1 for it in log}
    for it in results:
        partition, end = it["partition"], ends.get(it["partition"], 0)
        what = f"of recovered partition {partition}"
        yield from compare(f"'end_offset' {what}", it["end_offset"], end)
        yield from compare(
            f"'continues_uploads' {what}", it.get("continues_uploads", False), end > 0
        )


def check_copies(
    expected: Iterable[tuple[Position, Mapping[str, object]]],
    log: Mapping[Position, Mapping[str, object]],
) -> Iterator[str]:
    """Each acknowledged position holds an event with the expected fields."""
    yield from violation(
        "copies differ from their input",
        (
            f"offset {position.offset} is {log.get(position)} instead of {fields}"
            for position, fields in expected
            if not fields.items() <= log.get(position, {}).items()
        ),
    )


def check_offsets_topic(
    records: Iterable[tuple[bytes, bytes | None]],
    committed: Mapping[tuple[str, str, int], int | None],
) -> Iterator[str]:
    """Compares Kafka's `__consumer_offsets` with offsets by group, topic and partition."""
    latest = dict(records)
    for (group, topic, partition), offset in committed.items():
        # `OffsetCommitKey` 1, and the version and offset that start `OffsetCommitValue` 3.
        names = (struct.pack(">h", len(it)) + it.encode() for it in (group, topic))
        value = latest.get(b"\0\1" + b"".join(names) + struct.pack(">i", partition))
        yield from compare(
            f"(version, offset) of {group} for {topic}/{partition} in __consumer_offsets",
            value and struct.unpack_from(">hq", value),
            None if offset is None else (3, offset),
        )


class Rejection(NamedTuple):
    """A worker's rejection of a job. Its times are Unix milliseconds."""

    original_ms: int
    sent_ms: int
    # Whether the feature level was already known to give letters their failure time.
    needs_failure_time: bool


def check_letter_times(
    letters: Iterable[Mapping[str, Any]],
    rejections: Mapping[str, Rejection],
    now_ms: int,
    error_ms: int,
) -> Iterator[str]:
    """A dead letter has the time of its failure, and its original's in a header (ADR 124)."""
    wrong = []
    for letter in letters:
        headers = {it["key"]: it["value"] for it in letter["headers"]}
        # `check_queue` reports letters without a rejection.
        if (rejection := rejections.get(headers.get("id", ""))) is None:
            continue
        at_ms, saved = letter["timestamp_ms"], headers.get("dead-letter-timestamp")
        if saved is None:
            is_valid = at_ms == rejection.original_ms and not rejection.needs_failure_time
        else:
            is_valid = (
                saved == str(rejection.original_ms)
                # Most jobs are younger than `error_ms` when they fail.
                and at_ms != rejection.original_ms
                and rejection.sent_ms - error_ms <= at_ms <= now_ms + error_ms
            )
        if not is_valid:
            wrong.append(f"{headers['id']} at {at_ms} with header {saved}, {rejection}")
    yield from violation("dead letters have wrong times", wrong)


class Finding(NamedTuple):
    """An entry of what needs attention, or of what a change would destroy."""

    kind: str
    name: str
    amount: int | None


def check_findings(
    what: str, reported: Iterable[Finding], expected: Mapping[Finding, bool]
) -> Iterator[str]:
    """`expected` has the findings that may appear, and whether each has to. A count of 0 never has to."""
    found = set(reported)
    required = {it for it, must in expected.items() if must and it.amount != 0}
    yield from violation(f"{what} omits findings", required - found)
    yield from violation(f"{what} has findings without cause", found - expected.keys())
