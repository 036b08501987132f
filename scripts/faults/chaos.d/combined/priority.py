"""A keyed queue whose filter takes the shipments of some customers, from among transactions."""

import time
from collections.abc import Callable, Iterable, Mapping

from .clients import Cluster, to_record
from .feature import UNFINISHED, Feature, Logs
from .ledger import Event, compare, violation
from .monitoring import Metrics

FILTERS_LEVEL = 7
# The same selection in two spellings. A change makes the leaders examine their backlogs again.
FILTERS = ("key~customer-1", "key>=customer-1 key<customer-2")


def is_wanted(event: Event) -> bool:
    return event.key.startswith("customer-1")


class Priority(Feature):
    name = "priority"
    permissions = ("consume queue priority", "consume topic shipments")

    def __init__(self, cluster: Cluster, seed: int):
        super().__init__(cluster, seed)
        self.exists = False
        self.received: set[Event] = set()
        self.filtered = 0
        # A restored queue does not count the events that it had passed over.
        self.is_restored = False

    def on_resume(self) -> None:
        setting = f"--filter={self.random.choice(FILTERS)}"
        if self.exists:
            self.operator.run("queue", "alter", "priority", setting)
        elif self.feature_level() >= FILTERS_LEVEL:
            queue = ("priority", "--topic=shipments", "--if-not-exists", "--order=key")
            failures = ("--lock=3s", "--max-deliveries=1000", "--on-failure=keep")
            self.operator.run("queue", "create", *queue, *failures, setting)
            self.exists = True

    def work(self) -> None:
        if not self.exists:
            time.sleep(1)
            return
        if messages := self.client.http(
            "POST", "/v1/queues/priority/receive?max=20&wait=1s&decode=false"
        )["messages"]:
            self.received.update(to_record(it).event for it in messages)
            receipts = {"acknowledge": [it["receipt"] for it in messages]}
            self.client.http("POST", "/v1/queues/priority/acknowledge", receipts)

    def workers(self) -> Mapping[str, Callable[[], None]]:
        return {"HTTP": self.work}

    def unfinished(self) -> Iterable[str]:
        if self.exists:
            counts = self.queue_counts("priority")
            if any(counts[it] != 0 for it in UNFINISHED):
                yield f"the queue is not drained: {counts}"

    def verify(self, logs: Logs) -> Iterable[str]:
        if not self.exists:
            return
        shipments = logs.read("shipments")
        jobs = [it for it in shipments if is_wanted(it.event)]
        self.filtered = len(shipments) - len(jobs)
        yield from violation(
            "matching events were not delivered",
            (it for it in jobs if it.event not in self.received),
        )
        yield from violation(
            "other events were delivered",
            (it.id for it in self.received if not is_wanted(it)),
        )

    def figures(self, metrics: Metrics) -> Iterable[str]:
        if not self.exists:
            return
        yield from self.compare_queue(metrics, "priority")
        filtered = self.queue_counts("priority")["filtered"]
        series = "highwater_queue_filtered_events"
        yield from compare(series, metrics.total(series, queue="priority"), filtered)
        if not self.is_restored:
            yield from compare("'filtered' of queue priority", filtered, self.filtered)

    def on_restore(self, backup_started_at: float) -> None:
        queues = self.operator.query("queue", "list")
        self.exists = self.is_restored = any(it["name"] == "priority" for it in queues)
