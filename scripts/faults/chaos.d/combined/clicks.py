"""A topic with short retention, which has to delete old events and keep fresh ones."""

import time
from collections.abc import Callable, Iterable, Mapping

from .clients import RequestFailed
from .feature import CLOCK_ERROR_S_MAX, Feature, Logs
from .ledger import violation

EVENTS_PER_BATCH = 6
RETENTION_S = 15
SEGMENT_S = 5


class Clicks(Feature):
    name = "clicks"
    permissions = ("publish topic clicks",)
    is_retention_suspended = False

    def create(self) -> None:
        self.create_topic(
            "clicks", f"retention.ms={RETENTION_S}s", f"segment.ms={SEGMENT_S}s"
        )

    def expire(self) -> None:
        partitions = self.client.http("GET", "/v1/topics/clicks")["partitions"]
        starts = {it["partition"]: it["log_start_offset"] for it in partitions}
        if None in starts.values():
            raise RequestFailed(f"a log start offset of clicks is unknown: {starts}")
        self.violations += self.ledger.expire(
            starts, time.monotonic(), RETENTION_S - CLOCK_ERROR_S_MAX
        )

    def click(self) -> None:
        # By the next quiet point, an event that was deleted early would be old enough to delete.
        self.expire()
        self.publish(
            self.client.publish_http,
            "clicks",
            [self.new_event("click") for _ in range(EVENTS_PER_BATCH)],
        )

    def producers(self) -> Mapping[str, Callable[[], None]]:
        return {"HTTP": self.click}

    def set_retention(self, retention: str) -> None:
        self.operator.run("topic", "alter", "clicks", f"-cretention.ms={retention}")

    def suspend_retention(self) -> None:
        """Lasts until the quiet point. On a busy machine, retention overtakes every backup."""
        self.is_retention_suspended = True
        self.set_retention("1d")

    def operations(self) -> Mapping[str, Callable[[], None]]:
        return {"suspend_retention": self.suspend_retention}

    def unfinished(self) -> Iterable[str]:
        if self.is_retention_suspended:
            self.set_retention(f"{RETENTION_S}s")
            self.is_retention_suspended = False
        self.expire()
        overdue_at = time.monotonic() - 2 * (RETENTION_S + SEGMENT_S)
        return violation(
            "retention keeps old events",
            (
                it
                for it in self.ledger.writes.values()
                if it.acknowledged_at < overdue_at
            ),
        )

    def verify(self, logs: Logs) -> Iterable[str]:
        log = logs.read("clicks")
        self.expire()
        return self.ledger.check_kept(log)

    def on_failover(self, recovery_point: float) -> None:
        super().on_failover(recovery_point)
        # A switch lifts a limit that would delete events at once.
        self.set_retention(f"{RETENTION_S}s")
