"""A queue whose filter changes while jobs wait. They are handled only at the next quiet point.

Each event that matched when it was published must be delivered, and none that has matched no filter
since.
"""

from collections.abc import Callable, Iterable, Mapping

from .clients import Cluster, to_record
from .feature import UNFINISHED, Feature, Logs
from .ledger import check_filtered
from .monitoring import Metrics

REGIONS = ("north", "south", "east", "west")
EVENTS_PER_REGION = 6
QUEUE_SETTINGS = ("--order=key", "--lock=3s", "--on-failure=keep")


class Returns(Feature):
    name = "returns"
    permissions = (
        "publish topic returns",
        "consume topic returns",
        "consume queue returns",
    )

    def __init__(self, cluster: Cluster, seed: int):
        super().__init__(cluster, seed)
        # The key prefix of each filter so far.
        self.filters: list[str] = []
        # For each event, the index of the filter under which it was published.
        self.published_under: dict[str, int] = {}
        self.handled: set[str] = set()

    def change_filter(self) -> None:
        """Also publishes to every region, and leaves some jobs in flight."""
        region = self.random.choice([it for it in REGIONS if [it] != self.filters[-1:]])
        setting = f"--filter=key~{region}"
        if self.filters:
            self.operator.run("queue", "alter", "returns", setting)
        else:
            self.create_topic("returns")
            queue = ("returns", "--topic=returns", "--max-deliveries=1000")
            self.operator.run("queue", "create", *queue, *QUEUE_SETTINGS, setting)
        self.filters.append(region)
        events = [
            self.new_event("return")._replace(key=f"{it}-{number}")
            for it in REGIONS
            for number in range(EVENTS_PER_REGION)
        ]
        self.published_under |= {it.id: len(self.filters) - 1 for it in events}
        self.publish(self.client.publish_rust, "returns", events)
        self.client.http("POST", "/v1/queues/returns/receive?max=2&wait=1s")

    def operations(self) -> Mapping[str, Callable[..., None]]:
        return {"change_filter": self.change_filter}

    def unfinished(self) -> Iterable[str]:
        if not self.filters:
            return
        while messages := self.client.http(
            "POST", "/v1/queues/returns/receive?max=100&decode=false"
        )["messages"]:
            self.handled.update(to_record(it).event.id for it in messages)
            receipts = {"acknowledge": [it["receipt"] for it in messages]}
            self.client.http("POST", "/v1/queues/returns/acknowledge", receipts)
        counts = self.queue_counts("returns")
        if any(counts[it] != 0 for it in UNFINISHED):
            yield f"the queue is not drained: {counts}"

    def verify(self, logs: Logs) -> Iterable[str]:
        if self.filters:
            log = logs.read("returns")
            yield from self.verify_log(log)
            yield from check_filtered(
                log, self.filters, self.published_under, self.handled
            )

    def figures(self, metrics: Metrics) -> Iterable[str]:
        return self.compare_queue(metrics, "returns") if self.filters else ()
