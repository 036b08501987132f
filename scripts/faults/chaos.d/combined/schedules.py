"""Scheduled events: reminders due within seconds, renewals that are never due, and recurring ticks.

A reminder must be published once. No renewal may be published, and exactly the latest ones must be
pending. No occurrence of a tick may be skipped, repeated or lost.
"""

import json
import math
import time
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime
from functools import partial
from itertools import pairwise

from .clients import Cluster, to_json, to_lines
from .feature import CLOCK_ERROR_S_MAX, Feature, Logs
from .ledger import Event, Finding, compare, violation
from .monitoring import Metrics

REMINDER_DELAY_S = 2
# Longer than any run, and shorter than the error of a clock that is ahead.
RENEWAL_DELAY_S = 10 * 86400
CANCEL_PROBABILITY = 0.25
CLI_EXIT_NOT_FOUND = 3
RECURRING_LEVEL = 7


class Reminders(Feature):
    name = "reminders"
    permissions = ("publish topic accounts",)

    def schedule_rust(self, event: Event) -> int:
        options = "--input=json", f"--delay={REMINDER_DELAY_S}s", f"--id={event.id}"
        return int(
            self.client.query("produce", "accounts", *options, stdin=to_lines([event]))[
                "at_ms"
            ]
        )

    def schedule_http(self, event: Event) -> int:
        path = f"/v1/topics/accounts/batch?delay={REMINDER_DELAY_S}s&id={event.id}"
        return int(self.client.http("POST", path, [to_json(event)])[0]["at_ms"])

    def remind(self, schedule: Callable[[Event], int]) -> None:
        event, sent = self.new_event("reminder"), time.time()
        self.ledger.send(event, time.monotonic())
        due = schedule(event) / 1000
        self.ledger.acknowledge(event, time.monotonic())
        if (
            not sent - CLOCK_ERROR_S_MAX
            <= due - REMINDER_DELAY_S
            <= time.time() + CLOCK_ERROR_S_MAX
        ):
            self.violations.append(
                f"{event.id} is due after {due - sent:.0f} s instead of {REMINDER_DELAY_S} s"
            )

    def producers(self) -> Mapping[str, Callable[[], None]]:
        return {
            "Rust": partial(self.remind, self.schedule_rust),
            "HTTP": partial(self.remind, self.schedule_http),
        }

    def unfinished(self) -> Iterable[str]:
        return violation(
            "schedules are not published",
            self.operator.query("schedule", "list", "--prefix=reminder-"),
        )

    def verify(self, logs: Logs) -> Iterable[str]:
        return self.verify_log(logs.of("accounts", "reminder"))

    def on_restore(self, backup_started_at: float) -> None:
        super().on_restore(backup_started_at)
        # A schedule that is published during a backup can be saved both as a schedule and as a record.
        for it in self.ledger.writes.values():
            if it.position is None:
                it.copies_max += 1

    def on_failover(self, recovery_point: float) -> None:
        # Pending schedules are not mirrored, so only those that were seen as records must remain.
        for it in self.ledger.writes.values():
            if it.position is None:
                it.acknowledged_at = math.inf


class Renewals(Feature):
    """Each customer has at most one schedule, which is replaced and cancelled. Its value is its time."""

    name = "renewals"
    permissions = ("publish topic accounts",)

    def change(self) -> None:
        event = self.new_event("renewal")
        if self.random.random() < CANCEL_PROBABILITY:
            self.ledger.send(event._replace(value=None), time.monotonic())
            self.client.run(
                "schedule", "cancel", event.key, exit_codes=(0, CLI_EXIT_NOT_FOUND)
            )
        else:
            at_ms = round((time.time() + RENEWAL_DELAY_S) * 1000)
            self.ledger.send(event._replace(value=b"%d" % at_ms), time.monotonic())
            self.client.http(
                "POST",
                f"/v1/topics/accounts/batch?at={at_ms}&id={event.key}",
                [to_json(event)],
            )
        self.ledger.acknowledge(event, time.monotonic())

    def producers(self) -> Mapping[str, Callable[[], None]]:
        return {"HTTP and Rust": self.change}

    def verify(self, logs: Logs) -> Iterable[str]:
        yield from violation(
            "schedules were published days early", logs.of("accounts", "renewal")
        )
        pending = {
            it["id"]: b"%d" % it["at_ms"]
            for it in self.operator.query("schedule", "list", "--prefix=customer-")
        }
        yield from self.ledger.check_latest(pending)
        self.ledger.reset(
            (Event(key, key, at_ms) for key, at_ms in pending.items()), time.monotonic()
        )

    def figures(self, metrics: Metrics) -> Iterable[str]:
        series = "highwater_schedules_pending"
        pending = len(self.ledger.writes)
        yield from compare(series, metrics.total(series), pending)
        yield from self.compare_losses(
            "/v1/topics/accounts/losses",
            Finding("pending_schedules", "accounts", pending),
        )

    def on_failover(self, recovery_point: float) -> None:
        self.ledger.reset((), recovery_point)


class Ticks(Feature):
    """Each round has a schedule that recurs every second, and is declared again and again."""

    name = "ticks"
    permissions = ("publish topic ticks",)

    def __init__(self, cluster: Cluster, seed: int):
        super().__init__(cluster, seed)
        self.schedule: str | None = None
        # The occurrences that the broker has reported as published: schedule and second.
        self.reported: set[tuple[str, int]] = set()
        self.declared: set[str] = set()
        # A restore repeats the occurrences that were published during its backup.
        self.may_repeat: set[str] = set()

    def create(self) -> None:
        self.create_topic("ticks")

    def on_resume(self) -> None:
        if self.feature_level() >= RECURRING_LEVEL:
            self.schedule = f"tick-{next(self.numbers)}"
            self.declared.add(self.schedule)

    def declare(self) -> None:
        if schedule := self.schedule:
            path = f"/v1/topics/ticks/events?every=1s&catch_up=1d&id={schedule}"
            status = self.client.http("POST", path, "tick")["recurring"]
            if status["last_at_ms"]:
                self.reported.add((schedule, status["last_at_ms"] // 1000))

    def producers(self) -> Mapping[str, Callable[[], None]]:
        return {"HTTP": self.declare}

    def pending(self) -> dict[str, float]:
        listed = self.operator.query("schedule", "list", "--recurring", "--topic=ticks")
        return {it["id"]: it["at_ms"] / 1000 for it in listed}

    def unfinished(self) -> Iterable[str]:
        times = self.pending().items()
        wrong = (it for it, at in times if abs(at - time.time()) > CLOCK_ERROR_S_MAX)
        return violation("recurring schedules are not at the current time", wrong)

    def catch_up(self) -> None:
        for it in self.pending():
            self.client.run("schedule", "cancel", it)

    def operations(self) -> Mapping[str, Callable[[], None]]:
        return {"cancel_ticks": self.catch_up}

    def verify(self, logs: Logs) -> Iterable[str]:
        published: dict[str, list[int]] = {}
        for line in self.operator.run("consume", "ticks", "-o", "json").splitlines():
            headers = {it["key"]: it["value"] for it in json.loads(line)["headers"]}
            second = int(datetime.fromisoformat(headers["schedule-time"]).timestamp())
            published.setdefault(headers["schedule-id"], []).append(second)
        steps = [(it, a, b) for it in published for a, b in pairwise(published[it])]
        yield from violation(
            "occurrences were skipped",
            (f"{it} after {a}" for it, a, b in steps if b > a + 1),
        )
        yield from violation(
            "occurrences were repeated",
            (
                f"{it} at {b}"
                for it, a, b in steps
                if b <= a and it not in self.may_repeat
            ),
        )
        stored = {(it, second) for it in published for second in published[it]}
        yield from violation("occurrences were lost", self.reported - stored)

    def on_restore(self, backup_started_at: float) -> None:
        self.reported.clear()
        self.may_repeat |= self.declared

    def on_failover(self, recovery_point: float) -> None:
        """Starts another schedule, because the round's is lost with its latest occurrences."""
        self.reported = {it for it in self.reported if it[0] != self.schedule}
        self.on_resume()
