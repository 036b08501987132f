"""A service that has only generated stubs of `PubSubService`, and the address of a TCP proxy.

- The publisher repeats each request with its idempotency key. Each acknowledged event must be
  stored once, in its key's order, and a repetition must return the same positions.
- Three instances share an ordered queue. Each event must be handled after its key's earlier ones,
  and never be delivered once it is finished. Each confirmed rejection has one dead letter.
- An unnamed stream must receive each event once and in order. After a restore or a failover, its
  old cursor must be rejected, or continue without an unreported gap.

Every error must be UNAVAILABLE or the client's own DEADLINE_EXCEEDED, except in a round with an
upgrade or a full disk.
"""

import logging
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any

from .clients import Cluster, Denied, Port, RequestFailed
from .deliveries import (
    FINISHING,
    RETRIABLE_CODES,
    Findings,
    Follower,
    Outcome,
    Subscription,
    check_key_order,
)
from .feature import UNFINISHED, Feature, Logs
from .ledger import Event, Position, violation
from .monitoring import Metrics
from .proxy import Proxy
from .shipping import QUEUE_SETTINGS
from .stubs import (
    POLL_INTERVAL_S,
    CallFailed,
    Connection,
    Stream,
    to_position,
    to_record,
)

# From this level on, every node has the service.
PUBSUB_LEVEL = 8
EVENTS_PER_REQUEST = 6
INSTANCES = 3
IN_FLIGHT_MAX = 4
OUTCOME_WEIGHTS = {
    Outcome.ACKNOWLEDGE: 7,
    Outcome.RETRY: 1,
    Outcome.POSTPONE: 1,
    Outcome.REJECT: 1,
}
POSTPONE_MS = 100
# The first instance has a deadline, and leaves some events to it. Only the deadline can return them.
ACK_DEADLINE_MS = 1_000
FORGETTING_SHARE = 0.05
# How often an acknowledged request is repeated, and how many of the latest ones are candidates.
REPEATING_SHARE = 0.5
REPEATABLE_REQUESTS = 10
# How often a stream moves to another node after a response with deliveries.
MOVING_SHARE = 0.1
PROGRESS_TIMEOUT_S = 2
DENIAL_CODES = ("UNAUTHENTICATED", "PERMISSION_DENIED")
# What an older node, or a newer one that needs it, responds.
UPGRADE_CODES = ("UNIMPLEMENTED", "FAILED_PRECONDITION")
FOREIGN_CURSOR_CODE = "FAILED_PRECONDITION"
FULL_DISK_CODE = "RESOURCE_EXHAUSTED"
# The key of the unnamed stream among the instances' numbers.
UNNAMED = -1

logger = logging.getLogger(__name__)


class Tracking(Feature):
    name = "tracking"
    permissions = (
        "publish topic tracking",
        "consume topic tracking",
        "consume queue tracking",
    )

    def __init__(self, cluster: Cluster, seed: int):
        super().__init__(cluster, seed)
        self.proxy = Proxy(lambda: list(cluster.addresses(Port.GRPC).values()))
        # Guards the three histories, and so puts the events of all streams into one order.
        self.lock = threading.Lock()
        self.subscription, self.follower = Subscription(), Follower()
        self.findings = Findings()
        # The request that is repeated until it succeeds, and some that have.
        self.unacknowledged: list[Event] = []
        self.acknowledged: deque[tuple[list[Event], list[Position]]] = deque(
            maxlen=REPEATABLE_REQUESTS
        )
        self.streams: dict[int, Stream] = {}
        self.cursor = "start"
        self.is_cursor_foreign = self.is_upgrading = self.is_disk_full = False
        self.verified_at = self.backed_up_at = 0.0
        self.letters = self.new_letters = 0
        # Letters that came from a copy, and that its queue does not count.
        self.uncounted_letters = 0

    def create(self) -> None:
        self.create_topic("tracking")
        self.operator.run(
            "queue", "create", "tracking", "--topic=tracking", *QUEUE_SETTINGS
        )

    def connect(self) -> Connection:
        return Connection(self.proxy.address, self.client.key_file)

    def checking_codes(self, call: Callable[[], None]) -> None:
        """Makes a violation of any status that a generic retry policy would not retry."""
        try:
            call()
        except CallFailed as error:
            if error.code in DENIAL_CODES:
                raise Denied(str(error)) from error
            if self.is_upgrading and error.code in UPGRADE_CODES:
                logger.info("tracking waits for the upgrade: %s", error)
                time.sleep(POLL_INTERVAL_S)
                return
            is_excused = self.is_disk_full and error.code == FULL_DISK_CODE
            if error.code not in RETRIABLE_CODES and not is_excused:
                with self.lock:
                    self.findings.add("errors are not retriable", error)
            raise

    # --- the publisher

    def send(self, events: list[Event]) -> list[Position]:
        """Uses a new connection, so that a repetition reaches another node."""
        connection = self.connect()
        try:
            return connection.publish("tracking", events)
        finally:
            connection.close()

    def complete_request(self) -> None:
        events = self.unacknowledged
        positions = self.send(events)
        for it, position in zip(events, positions, strict=True):
            self.ledger.acknowledge(it, time.monotonic(), position)
        self.acknowledged.append((events, positions))
        self.unacknowledged = []

    def produce(self) -> None:
        if not self.unacknowledged:
            events = [self.new_event("scan") for _ in range(EVENTS_PER_REQUEST)]
            with self.lock:
                for it in events:
                    self.ledger.send(it, time.monotonic())
                    self.subscription.publish(it)
            self.unacknowledged = events
        self.complete_request()
        if self.random.random() < REPEATING_SHARE:
            events, positions = self.random.choice(self.acknowledged)
            if (repeated := self.send(events)) != positions:
                case = f"{events[0].id} at {repeated} after {positions}"
                with self.lock:
                    self.findings.add("repeated requests got other positions", case)

    def producers(self) -> Mapping[str, Callable[[], None]]:
        return {"Publish": partial(self.checking_codes, self.produce)}

    # --- the named subscription

    def work(self, instance: int) -> None:
        if instance not in self.streams:
            with self.lock:
                self.subscription.open(instance, time.monotonic())
            self.streams[instance] = Stream(
                self.connect(),
                topic="tracking",
                subscription="tracking",
                ordered=True,
                in_flight_max=IN_FLIGHT_MAX,
                ack_deadline_ms=ACK_DEADLINE_MS if instance == 0 else 0,
            )
        stream = self.streams[instance]
        try:
            for response in stream.poll():
                self.handle(instance, response)
        except RequestFailed:
            self.close_stream(instance)
            raise
        if stream.has_ended:
            self.close_stream(instance)

    def handle(self, instance: int, response: Any) -> None:
        stream, history, outcomes = self.streams[instance], self.subscription, []
        with self.lock:
            now = time.monotonic()
            for receipt in response.settled:
                history.confirm(instance, receipt, now)
            for receipt in response.lost:
                history.lose(instance, receipt)
            for it in response.deliveries:
                record = to_record(it)
                history.deliver(instance, record, now)
                if stream.is_sending_closed:
                    continue
                if stream.has_deadline and self.random.random() < FORGETTING_SHARE:
                    stream.extend(it.receipt)
                else:
                    (wanted,) = self.random.choices(
                        list(OUTCOME_WEIGHTS), list(OUTCOME_WEIGHTS.values())
                    )
                    outcome = history.settle(instance, it.receipt, record, wanted, now)
                    outcomes.append((it.receipt, outcome))
        if outcomes:
            stream.settle(outcomes, POSTPONE_MS)
            if self.random.random() < MOVING_SHARE:
                stream.close_sending()

    def close_stream(self, key: int) -> None:
        stream = self.streams.pop(key)
        stream.close()
        if key != UNNAMED:
            with self.lock:
                self.subscription.close(key, is_clean=stream.has_ended)

    # --- the unnamed stream

    def follow(self) -> None:
        if UNNAMED not in self.streams:
            self.streams[UNNAMED] = Stream(
                self.connect(), topic="tracking", start=self.cursor
            )
        try:
            for response in self.streams[UNNAMED].poll():
                self.record(response)
                if response.deliveries and self.random.random() < MOVING_SHARE:
                    self.close_stream(UNNAMED)
        except RequestFailed as error:
            self.close_stream(UNNAMED)
            code = error.code if isinstance(error, CallFailed) else None
            if self.is_cursor_foreign and code == FOREIGN_CURSOR_CODE:
                with self.lock:
                    self.follower.restart()
                self.cursor, self.is_cursor_foreign = "start", False
                raise RequestFailed(f"reading from the start after {error}") from error
            raise

    def record(self, response: Any) -> None:
        with self.lock:
            for it in response.resets:
                self.follower.reset(to_position(it))
            for it in response.deliveries:
                self.follower.deliver(to_record(it))
            if not response.cursor:
                self.findings.add("responses have no cursor", response)
        self.cursor = response.cursor or self.cursor

    # --- progress and checks

    def acknowledged_ids(self) -> set[str]:
        return {it.event.id for it in self.ledger.writes.values() if it.is_acknowledged}

    def finished_count(self) -> int:
        return sum(self.subscription.confirmed[it] for it in FINISHING)

    def await_progress(self) -> None:
        """Succeeds only if events flow, which an open stream alone does not show."""
        with self.lock:
            wanted, finished = self.acknowledged_ids(), self.finished_count()
        deadline = time.monotonic() + PROGRESS_TIMEOUT_S
        while True:
            time.sleep(POLL_INTERVAL_S)
            with self.lock:
                unread = len(wanted - self.follower.ids())
                unhandled = len(wanted - self.subscription.handled_at.keys())
                is_working = not unhandled or self.finished_count() > finished
            if self.is_upgrading or (is_working and not unread):
                return
            if time.monotonic() > deadline:
                raise RequestFailed(
                    f"{unread} events are unread, {unhandled} unhandled"
                )

    def workers(self) -> Mapping[str, Callable[[], None]]:
        calls: dict[str, Callable[[], None]] = {
            f"instance {it}": partial(self.work, it) for it in range(INSTANCES)
        }
        calls |= {"unnamed": self.follow, "progress": self.await_progress}
        return {name: partial(self.checking_codes, it) for name, it in calls.items()}

    def expect_full_disk(self) -> None:
        self.is_disk_full = True

    def operations(self) -> Mapping[str, Callable[..., None]]:
        return {
            "reset_connections": self.proxy.reset,
            "expect_full_disk": self.expect_full_disk,
        }

    def unfinished(self) -> Iterable[str]:
        if self.is_upgrading:
            self.on_resume()
        if self.unacknowledged:
            self.checking_codes(self.complete_request)
        counts = self.queue_counts("tracking")
        if self.unacknowledged or any(counts[it] != 0 for it in UNFINISHED):
            yield f"the subscription is not drained: {counts}"
        with self.lock:
            unread = self.acknowledged_ids() - self.follower.ids()
        yield from violation("the unnamed stream lacks events", sorted(unread))

    def catch_up(self) -> None:
        self.operator.run("queue", "dismiss", "tracking")

    def verify(self, logs: Logs) -> Iterable[str]:
        log = logs.read("tracking")
        letters = [it.event.id for it in logs.read("tracking.dead-letter")]
        with self.lock:
            found = [
                *self.findings.take(),
                *check_key_order((it.event for it in self.ledger.writes.values()), log),
                *self.verify_log(log),
                *self.subscription.check(log, letters),
                *self.follower.check(log),
            ]
            confirmed = {it.name: n for it, n in self.subscription.confirmed.items()}
        logger.info("tracking: %d events; confirmed: %s", len(log), confirmed)
        self.new_letters, self.letters = len(letters) - self.letters, len(letters)
        self.verified_at = time.monotonic()
        self.is_disk_full = self.is_cursor_foreign = False
        return found

    def figures(self, metrics: Metrics) -> Iterable[str]:
        return self.compare_queue(
            metrics, "tracking", dead_lettered=self.letters - self.uncounted_letters
        )

    def alerts(self) -> Mapping[str, bool]:
        return {"HighwaterDeadLetters": True} if self.new_letters else {}

    def on_resume(self) -> None:
        self.is_upgrading = self.feature_level() < PUBSUB_LEVEL

    def on_stop(self) -> None:
        super().on_stop()
        for it in list(self.streams):
            self.close_stream(it)

    def on_backup(self) -> None:
        self.backed_up_at = time.monotonic()

    def on_restore(self, backup_started_at: float) -> None:
        self.continue_on_copy(backup_started_at, backup_started_at)

    def on_failover(self, recovery_point: float) -> None:
        # A mirror copies only the oldest unfinished offset, so later acknowledgements are lost.
        self.continue_on_copy(recovery_point, min(recovery_point, self.verified_at))

    def continue_on_copy(self, events_until: float, settlements_until: float) -> None:
        log = self.operator.read("tracking")
        self.letters = len(self.operator.read("tracking.dead-letter"))
        counted = self.queue_counts("tracking")["dead_lettered"]
        self.uncounted_letters = self.letters - counted
        self.ledger.rewind(events_until)
        self.violations += self.verify_log(log)
        self.subscription.rewind(log, settlements_until, self.backed_up_at)
        # A copy has no idempotency keys, so no earlier request may be repeated.
        self.unacknowledged = []
        self.acknowledged.clear()
        # The stream keeps its cursor, which the copy must reject, or continue without a silent gap.
        self.is_cursor_foreign = self.follower.may_reset = True
