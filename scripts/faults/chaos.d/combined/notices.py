"""A queue that loses events to trims. Each is delivered, or its worker gets a report."""

from collections.abc import Callable, Iterable, Mapping

from .clients import Cluster
from .feature import Feature, Logs
from .ledger import Finding

REPORT_LEVEL = 10


class Notices(Feature):
    """The worker runs only at quiet points, so that pending reports meet the round's other steps."""

    name = "notices"
    permissions = (
        "publish topic notices",
        "consume topic notices",
        "admin topic notices",
        "consume queue notices",
    )

    def __init__(self, cluster: Cluster, seed: int):
        super().__init__(cluster, seed)
        self.exists = False
        # The number of events that the worker has acknowledged, or has been told of.
        self.accounted = self.backed_up = 0
        # A copy of the cluster may repeat reports.
        self.is_copy = False

    def on_resume(self) -> None:
        if not self.exists and self.feature_level() >= REPORT_LEVEL:
            self.operator.run("topic", "create", "notices", "-p1", "--if-not-exists")
            self.operator.run(
                "queue", "create", "notices", "--topic=notices", "--if-not-exists"
            )
            self.exists = True

    def lose_events(self) -> None:
        if self.exists:
            events = [self.new_event("notice") for _ in range(3)]
            self.client.publish_http("notices", events)
            self.client.run("topic", "trim", "notices", "--to=end")

    def operations(self) -> Mapping[str, Callable[..., None]]:
        return {"erase": self.lose_events}

    def end_offset(self) -> int:
        (partition,) = self.operator.query("topic", "describe", "notices")["partitions"]
        return int(partition["high_watermark"])

    def catch_up(self) -> None:
        path = "/v1/queues/notices/receive?max=100&wait=5s&decode=false"
        while self.exists and self.accounted < self.end_offset():
            received = self.client.http("POST", path)
            items = [*received["messages"], *received.get("reset", [])]
            if not items:
                return
            receipts = {"acknowledge": [it["receipt"] for it in items]}
            self.client.http("POST", "/v1/queues/notices/acknowledge", receipts)
            self.accounted += sum(it.get("count", 1) for it in items)

    def verify(self, logs: Logs) -> Iterable[str]:
        end = self.end_offset() if self.exists else 0
        if self.accounted < end or (self.accounted > end and not self.is_copy):
            yield f"{self.accounted} of {end} events were delivered or reported"
        self.accounted = end

    def alerts(self) -> Mapping[str, bool]:
        return {"HighwaterQueueMessagesExpired": False} if self.accounted else {}

    def attention(self) -> Mapping[Finding, bool]:
        expired = self.queue_counts("notices")["expired"] if self.exists else 0
        return {Finding("messages_expired", "notices", expired): expired > 0}

    def on_backup(self) -> None:
        self.backed_up = self.accounted

    def on_restore(self, backup_started_at: float) -> None:
        self.accounted, self.exists, self.is_copy = self.backed_up, False, True
        self.on_resume()
