"""A queue with default settings, whose worker is away for longer than its topic's retention."""

import time
from collections.abc import Callable, Iterable, Mapping

from .clients import Cluster, to_record
from .feature import UNFINISHED, Feature, Logs
from .ledger import Event, violation
from .monitoring import Metrics

HOLD_LEVEL = 10
RETENTION = "1s"
ABSENCE_S = 8


class Claims(Feature):
    name = "claims"
    permissions = (
        "publish topic claims",
        "consume topic claims",
        "consume queue claims",
    )

    def __init__(self, cluster: Cluster, seed: int):
        super().__init__(cluster, seed)
        self.exists = False
        self.received: set[Event] = set()
        self.returns_at = 0.0

    def on_resume(self) -> None:
        if self.feature_level() < HOLD_LEVEL:
            return
        if not self.exists:
            self.operator.run("topic", "create", "claims", "--if-not-exists")
            self.operator.run(
                "queue", "create", "claims", "--topic=claims", "--if-not-exists"
            )
            self.exists = True
        self.set_retention(RETENTION)

    def set_retention(self, retention: str) -> None:
        if self.exists:
            settings = (f"-cretention.ms={retention}", f"-csegment.ms={retention}")
            self.operator.run("topic", "alter", "claims", *settings)

    def operations(self) -> Mapping[str, Callable[..., None]]:
        return {"suspend_retention": lambda: self.set_retention("1d")}

    def claim(self) -> None:
        if self.exists:
            self.publish(self.client.publish_http, "claims", [self.new_event("claim")])

    def producers(self) -> Mapping[str, Callable[[], None]]:
        return {"HTTP": self.claim}

    def work(self) -> None:
        if not self.exists or time.monotonic() < self.returns_at:
            time.sleep(1)
            return
        path = "/v1/queues/claims/receive?max=100&decode=false"
        if messages := self.client.http("POST", path)["messages"]:
            self.received.update(to_record(it).event for it in messages)
            receipts = {"acknowledge": [it["receipt"] for it in messages]}
            self.client.http("POST", "/v1/queues/claims/acknowledge", receipts)
        else:
            self.returns_at = time.monotonic() + ABSENCE_S

    def workers(self) -> Mapping[str, Callable[[], None]]:
        return {"HTTP": self.work}

    def unfinished(self) -> Iterable[str]:
        self.returns_at = 0.0
        if self.exists:
            counts = self.queue_counts("claims")
            if any(counts[it] != 0 for it in UNFINISHED):
                yield f"the queue is not drained: {counts}"

    def verify(self, logs: Logs) -> Iterable[str]:
        return violation(
            "acknowledged events were not delivered",
            (
                it
                for it in self.ledger.writes.values()
                if it.is_acknowledged and it.event not in self.received
            ),
        )

    def figures(self, metrics: Metrics) -> Iterable[str]:
        return self.compare_queue(metrics, "claims") if self.exists else ()

    def on_restore(self, backup_started_at: float) -> None:
        super().on_restore(backup_started_at)
        self.exists = False
        self.on_resume()
