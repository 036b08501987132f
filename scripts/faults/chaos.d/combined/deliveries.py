"""The rules for what the streams of `PubSubService` deliver.

Does no I/O. Times are seconds on the clients' monotonic clock. Checks yield their violations.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum, auto

from .ledger import Event, Position, Record, violation

# The deadline is the client's own, and ends a call to a frozen node.
RETRIABLE_CODES = frozenset({"UNAVAILABLE", "DEADLINE_EXCEEDED"})


class Outcome(Enum):
    ACKNOWLEDGE = auto()
    RETRY = auto()
    REJECT = auto()
    POSTPONE = auto()


FINISHING = (Outcome.ACKNOWLEDGE, Outcome.REJECT)


class Findings:
    """Collects the cases of each violation until the next check."""

    def __init__(self) -> None:
        self.cases: dict[str, list[object]] = defaultdict(list)

    def add(self, what: str, case: object) -> None:
        self.cases[what].append(case)

    def take(self) -> list[str]:
        cases, self.cases = self.cases, defaultdict(list)
        return [line for what, it in cases.items() for line in violation(what, it)]


def check_key_order(sent: Iterable[Event], log: Sequence[Record]) -> Iterator[str]:
    """The events of a key are in one partition, in the order in which they were `sent`."""
    ranks = {it.id: rank for rank, it in enumerate(sent)}
    previous: dict[str, Position] = {}
    misplaced = []
    known = (it for it in log if it.event.id in ranks)
    for it in sorted(known, key=lambda record: ranks[record.event.id]):
        before = previous.get(it.event.key, it.position)
        if before.partition != it.position.partition or before > it.position:
            misplaced.append(it)
        previous[it.event.key] = it.position
    yield from violation("events are stored out of their key's order", misplaced)


@dataclass(slots=True)
class Settlement:
    record: Record
    outcome: Outcome
    # Whether the event was known to be finished when it was delivered.
    is_probe: bool
    # Whether its receipt was reported as lost. That may be about its lock, which ended first.
    is_lost: bool = False


class Subscription:
    """The history of an ordered subscription, whose events are published one request at a time.

    A delivery can be delayed in a frozen node until another stream has finished its event. Its
    arrival then proves nothing, so the instance postpones it as a probe. The broker confirms that
    only for a lock that exists, and a finished event has none.
    """

    def __init__(self) -> None:
        self.findings = Findings()
        # The ID of the event with the same key before each event, and of each key's last one.
        self.predecessors: dict[str, str | None] = {}
        self.latest: dict[str, str] = {}
        self.delivered: set[Record] = set()
        # When an acknowledgement or a rejection was first sent.
        self.handled_at: dict[str, float] = {}
        # When the broker first showed an event as finished: it confirmed the settlement, or
        # delivered the key's next event.
        self.finished_at: dict[str, float] = {}
        self.rejected: set[str] = set()
        self.confirmed_rejections: set[str] = set()
        # The settlements without a response, by stream and receipt.
        self.pending: dict[int, dict[str, Settlement]] = {}
        self.opened_at: dict[int, float] = {}
        self.confirmed: Counter[Outcome] = Counter()

    def publish(self, event: Event) -> None:
        self.predecessors[event.id] = self.latest.get(event.key)
        self.latest[event.key] = event.id

    def open(self, stream: int, now: float) -> None:
        self.pending[stream], self.opened_at[stream] = {}, now

    def close(self, stream: int, is_clean: bool) -> None:
        """A stream that ends cleanly has reported every settlement."""
        del self.opened_at[stream]
        for it in self.pending.pop(stream).values():
            if is_clean and not it.is_lost:
                self.findings.add("settlements were never reported", it.record)

    def deliver(self, stream: int, record: Record, now: float) -> None:
        event = record.event.id
        self.delivered.add(record)
        if self.finished_at.get(event, now) < self.opened_at[stream]:
            self.findings.add("finished events were delivered again", record)
        if (predecessor := self.predecessors.get(event)) is None:
            return
        if predecessor in self.handled_at:
            self.finished_at.setdefault(predecessor, now)
        else:
            self.findings.add("events overtook an earlier one with their key", record)

    def settle(
        self, stream: int, receipt: str, record: Record, wanted: Outcome, now: float
    ) -> Outcome:
        """Returns the outcome to send. No event is rejected twice, so none may have two letters."""
        event = record.event.id
        is_probe = event in self.finished_at
        if is_probe:
            outcome = Outcome.POSTPONE
        elif event in self.handled_at or event in self.rejected:
            outcome = Outcome.ACKNOWLEDGE
        else:
            outcome = wanted
        if outcome in FINISHING:
            self.handled_at.setdefault(event, now)
        if outcome is Outcome.REJECT:
            self.rejected.add(event)
        self.pending[stream][receipt] = Settlement(record, outcome, is_probe)
        return outcome

    def confirm(self, stream: int, receipt: str, now: float) -> None:
        if (settlement := self.pending[stream].pop(receipt, None)) is None:
            self.findings.add("receipts were settled without a request", receipt)
            return
        event = settlement.record.event.id
        self.confirmed[settlement.outcome] += 1
        if settlement.is_probe:
            self.findings.add("finished events were delivered again", settlement.record)
        if settlement.outcome in FINISHING:
            self.finished_at.setdefault(event, now)
        if settlement.outcome is Outcome.REJECT:
            self.confirmed_rejections.add(event)

    def lose(self, stream: int, receipt: str) -> None:
        if settlement := self.pending[stream].get(receipt):
            settlement.is_lost = True

    def rewind(
        self, log: Sequence[Record], kept_until: float, lost_from: float
    ) -> None:
        """Continues on a copy with this `log`.

        It has every acknowledgement from before `kept_until`, and none from `lost_from` on. A
        rejection may be undone, because its letter is stored later.
        """
        self.predecessors, self.latest = {}, {}
        for it in log:
            self.publish(it.event)
        self.delivered = {
            it for it in self.delivered if it.event.id in self.predecessors
        }
        self.handled_at = {
            event: at for event, at in self.handled_at.items() if at < lost_from
        }
        self.finished_at = {
            event: at
            for event, at in self.finished_at.items()
            if at < kept_until and event not in self.rejected
        }
        self.confirmed_rejections.clear()

    def check(self, log: Sequence[Record], letters: Sequence[str]) -> Iterator[str]:
        """Checks the drained subscription. `letters` holds the dead letters' event IDs."""
        yield from self.findings.take()
        yield from violation(
            "deliveries differ from the log", self.delivered.difference(log)
        )
        yield from violation(
            "events were never handled",
            (it for it in log if it.event.id not in self.handled_at),
        )
        yield from violation(
            "dead letters exceed their rejections",
            Counter(letters) - Counter(self.rejected),
        )
        yield from violation(
            "confirmed rejections have no dead letter",
            self.confirmed_rejections.difference(letters),
        )


class Follower:
    """What an unnamed stream has received, over all its connections, from a topic that keeps every event."""

    def __init__(self) -> None:
        self.findings = Findings()
        self.received: dict[int, list[Record]] = defaultdict(list)
        # Only a cluster that continues from a copy has a reason for a reset.
        self.may_reset = False

    def ids(self) -> set[str]:
        return {it.event.id for records in self.received.values() for it in records}

    def deliver(self, record: Record) -> None:
        records = self.received[record.position.partition]
        if records and records[-1].position >= record.position:
            self.findings.add("the stream repeated or reordered events", record)
        else:
            records.append(record)

    def reset(self, position: Position) -> None:
        if not self.may_reset:
            self.findings.add("the stream was reset without cause", position)
        self.received[position.partition] = [
            it for it in self.received[position.partition] if it.position < position
        ]

    def restart(self) -> None:
        """Called when the broker has rejected the cursor, and the stream begins again."""
        self.received.clear()

    def check(self, log: Sequence[Record]) -> Iterator[str]:
        received = {it for records in self.received.values() for it in records}
        yield from self.findings.take()
        yield from violation(
            "the stream skipped events", (it for it in log if it not in received)
        )
        yield from violation(
            "the stream has events that the log lacks", received.difference(log)
        )
        self.may_reset = False
