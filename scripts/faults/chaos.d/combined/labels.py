"""A second queue of the shipments, whose HTTP worker holds each job through faults without extending its lock.

No event may be delivered again during its lock, and no receipt may become stale.
"""

import time
from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from .clients import Cluster, to_record
from .feature import UNFINISHED, Feature

LOCK_S = 15
HOLD_S = 10
STORED_LOCKS_LEVEL = 7


class Lock(NamedTuple):
    receipt: str
    requested_at: float
    is_stored: bool

    def is_certain(self) -> bool:
        return self.is_stored and time.monotonic() < self.requested_at + LOCK_S


class Labels(Feature):
    name = "labels"
    permissions = ("consume queue labels", "consume topic shipments")

    def __init__(self, cluster: Cluster, seed: int):
        super().__init__(cluster, seed)
        self.held: dict[str, Lock] = {}
        self.are_locks_stored = False
        self.is_draining = False

    def create(self) -> None:
        settings = (f"--lock={LOCK_S}s", "--max-deliveries=1000", "--on-failure=keep")
        self.operator.run("queue", "create", "labels", "--topic=shipments", *settings)

    def work(self) -> None:
        self.acknowledge()
        requested_at, is_stored = time.monotonic(), self.are_locks_stored
        for message in self.client.http(
            "POST", "/v1/queues/labels/receive?max=100&wait=1s&decode=false"
        )["messages"]:
            job = str(to_record(message))
            if job in self.held and self.held[job].is_certain():
                self.violations.append(f"{job} was delivered again during its lock")
            self.held[job] = Lock(message["receipt"], requested_at, is_stored)

    def acknowledge(self) -> None:
        due = {
            it.receipt: job
            for job, it in self.held.items()
            if self.is_draining or time.monotonic() > it.requested_at + HOLD_S
        }
        if not due:
            return
        for outcome in self.client.http(
            "POST", "/v1/queues/labels/acknowledge", {"acknowledge": [*due]}
        )["outcomes"]:
            job = due[outcome["receipt"]]
            is_stale = outcome.get("reason") == "STALE_RECEIPT"
            if is_stale and self.held[job].is_certain():
                self.violations.append(
                    f"the receipt of {job} became stale during its lock"
                )
            if is_stale or outcome["ok"]:
                del self.held[job]

    def workers(self) -> Mapping[str, Callable[[], None]]:
        return {"HTTP": self.work}

    def unfinished(self) -> Iterable[str]:
        self.is_draining = True
        counts = self.queue_counts("labels")
        if any(counts[it] != 0 for it in UNFINISHED):
            yield f"the queue is not drained: {counts}"

    def on_resume(self) -> None:
        self.is_draining = False
        self.are_locks_stored = self.feature_level() >= STORED_LOCKS_LEVEL

    def on_restore(self, backup_started_at: float) -> None:
        self.held.clear()
