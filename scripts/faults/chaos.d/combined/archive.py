"""Tiers the other features' topics, so that their checks read most events from the object store."""

from collections.abc import Iterable, Mapping

from .clients import Client, Cluster
from .feature import Feature, Logs
from .ledger import violation

TIERING_LEVEL = 7
# These keep all their events. The retention of `clicks` also deletes remote ones.
KEPT_TOPICS = ("orders", "accounts", "shipments")
SETTINGS = ("remote.storage.enable=true", "local.retention.ms=3s")


def check_stored(client: Client, topic: str, ends: Mapping[int, int]) -> Iterable[str]:
    """The events before `ends` are only in the store, and none has been deleted."""
    partitions = client.partitions(topic)
    yield from violation(
        f"old events of {topic} have not moved to the store",
        (
            it
            for it in partitions
            if (it.get("local_start_offset") or 0) < ends.get(it["partition"], 0)
        ),
    )
    yield from violation(
        f"the log start of {topic} has moved or is unknown",
        (it for it in partitions if it["log_start_offset"] != 0),
    )


class Archive(Feature):
    name = "archive"
    permissions = ()

    def __init__(self, cluster: Cluster, seed: int):
        super().__init__(cluster, seed)
        self.is_enabled = False
        # As of the previous quiet point, so that the next one rarely has to wait.
        self.ends = {"orders": {0: 1}}

    def on_resume(self) -> None:
        if not self.is_enabled and self.feature_level() >= TIERING_LEVEL:
            for topic in (*KEPT_TOPICS, "clicks"):
                self.operator.run(
                    "topic", "alter", topic, *(f"-c{it}" for it in SETTINGS)
                )
            self.is_enabled = True

    def unfinished(self) -> Iterable[str]:
        for topic in KEPT_TOPICS if self.is_enabled else ():
            yield from check_stored(self.operator, topic, self.ends.get(topic, {}))

    def verify(self, logs: Logs) -> Iterable[str]:
        self.ends = {
            topic: {
                it.position.partition: it.position.offset + 1 for it in logs.read(topic)
            }
            for topic in KEPT_TOPICS
        }
        return ()

    def on_restore(self, backup_started_at: float) -> None:
        # A mirror does not copy these settings.
        self.is_enabled = False
        self.on_resume()
