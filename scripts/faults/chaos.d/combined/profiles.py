"""A compacted topic, whose keys are overwritten and deleted."""

import time
from collections.abc import Callable, Iterable, Mapping

from .clients import Cluster
from .feature import Feature, Logs
from .ledger import Record, violation

EVENTS_PER_BATCH = 4
TOMBSTONE_PROBABILITY = 0.2


class Profiles(Feature):
    name = "profiles"
    permissions = ("publish topic profiles",)

    def __init__(self, cluster: Cluster, seed: int):
        super().__init__(cluster, seed)
        # As of the previous quiet point, so that the next one rarely has to wait for compaction.
        self.superseded: set[Record] = set()

    def create(self) -> None:
        self.create_topic(
            "profiles",
            "cleanup.policy=compact",
            "max.compaction.lag.ms=5s",
            "delete.retention.ms=60s",
        )

    def update(self) -> None:
        events = [self.new_event("profile") for _ in range(EVENTS_PER_BATCH)]
        events = [
            it._replace(value=None)
            if self.random.random() < TOMBSTONE_PROBABILITY
            else it
            for it in events
        ]
        self.publish(self.client.publish_kafka, "profiles", events)

    def producers(self) -> Mapping[str, Callable[[], None]]:
        return {"Kafka": self.update}

    def unfinished(self) -> Iterable[str]:
        return violation(
            "superseded records are not compacted",
            self.superseded & set(self.operator.read("profiles")),
        )

    def verify(self, logs: Logs) -> Iterable[str]:
        log = logs.read("profiles")
        latest = {it.event.key: it for it in log}
        yield from self.ledger.check_latest(
            {key: it.event.value for key, it in latest.items()}
        )
        self.ledger.reset((it.event for it in latest.values()), time.monotonic())
        self.superseded = set(log) - set(latest.values())
