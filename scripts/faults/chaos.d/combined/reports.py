"""A group and a queue that stay behind the orders, so that lag and counts are checked above zero.

The group reads over HTTP, where the broker decodes each order with its schema.
"""

import time
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from .clients import Cluster, to_record
from .feature import Feature, Logs
from .ledger import Finding, check_offsets_topic, violation
from .monitoring import Metrics
from .offsets_topic import read_offsets_topic

# The age of a backlog from which each alert may fire. Only a long round gets there.
BACKLOG_ALERTS_S = {"HighwaterGroupFallsBehind": 300, "HighwaterQueueBehind": 900}
# The age of a backlog from which its group counts as stopped.
STOPPED_S = 35
PURGE_LEVEL = 7


class Reports(Feature):
    name = "reports"
    permissions = (
        "consume topic orders",
        "consume group reports",
        "consume subject orders-value",
    )

    def __init__(self, cluster: Cluster, seed: int):
        super().__init__(cluster, seed)
        # The offsets of both the group and the queue, by partition.
        self.offsets: Counter[int] = Counter()
        self.ends: Counter[int] = Counter()
        self.backlog = 0
        self.resumed_at = 0.0
        self.rounds = 0

    def create(self) -> None:
        self.operator.run(
            "queue", "create", "reports", "--topic=orders", "--on-failure=keep"
        )

    def read_backlog(self) -> Iterator[Any]:
        start = "group=reports"
        while True:
            page = self.client.http("GET", f"/v1/topics/orders/events?max=1000&{start}")
            yield from page["events"]
            if page["caught_up"] or "held_by" in page:
                return
            start = f"from={page['next']}"

    def verify(self, logs: Logs) -> Iterable[str]:
        expected = {
            it
            for it in logs.read("orders")
            if it.position.offset >= self.offsets[it.position.partition]
        }
        decoded = {to_record(it): it.get("decoded", {}) for it in self.read_backlog()}
        yield from violation("the group skips orders", expected - decoded.keys())
        yield from violation(
            "the group repeats committed orders", decoded.keys() - expected
        )
        yield from violation(
            "orders are decoded wrongly",
            (
                f"{it} as {json}"
                for it, json in decoded.items()
                if json.get("value", {}).get("id") != it.event.id
            ),
        )
        self.backlog = len(expected)
        self.ends = Counter(it.position.partition for it in logs.read("orders"))

    def advance(self, is_purged: bool = False) -> None:
        """Moves to where the orders ended at the last quiet point. Without an offset, lag is unknown."""
        for it in self.operator.query("topic", "describe", "orders")["partitions"]:
            partition = it["partition"]
            if self.offsets.get(partition) != self.ends[partition]:
                target = f"--partition={partition}", f"--to={self.ends[partition]}"
                self.operator.run(
                    "group",
                    "reset-offsets",
                    "reports",
                    "--topic=orders",
                    *target,
                    "--execute",
                )
                if not is_purged:
                    self.operator.run("queue", "seek", "reports", *target)
                self.offsets[partition] = self.ends[partition]

    def on_resume(self) -> None:
        self.resumed_at = time.monotonic()
        purges = self.rounds % 2 == 1 and self.feature_level() >= PURGE_LEVEL
        if purges:
            self.operator.run("queue", "purge", "reports", "--yes")
        self.advance(is_purged=purges)
        self.rounds += 1

    def catch_up(self) -> None:
        # Affects only added partitions: the other offsets have to survive the round on their own.
        self.advance()

    def compare_offsets_topic(self) -> Iterable[str]:
        """Includes `billing`, which commits and aborts its offsets in transactions."""
        committed = {
            (group, it["topic"], it["partition"]): it["committed_offset"]
            for group in ("reports", "billing")
            for it in self.operator.query("group", "lag", group)["partitions"]
        }
        return check_offsets_topic(read_offsets_topic(self.operator), committed)

    def figures(self, metrics: Metrics) -> Iterable[str]:
        yield from self.compare_offsets_topic()
        yield from self.compare_lag(metrics, "reports", self.backlog)
        yield from self.compare_queue(metrics, "reports", ready=self.backlog)
        jobs = Finding("unfinished_messages", "reports", self.backlog)
        unread = Finding("unconsumed_events", "reports", self.backlog)
        offsets = Finding("committed_offsets", "orders", self.backlog)
        yield from self.compare_losses("/v1/queues/reports/losses", jobs)
        yield from self.compare_losses("/v1/groups/reports/losses", offsets)
        path = "/v1/topics/orders/losses"
        yield from self.compare_losses(path, jobs, unread, events=self.ends.total())
        # A trim that keeps the newer half of partition 0's backlog.
        lost = (self.ends[0] - self.offsets[0]) // 2
        cut = self.offsets[0] + lost
        yield from self.compare_losses(
            f"{path}?before=0:{cut}",
            jobs._replace(amount=lost),
            unread._replace(amount=lost),
            events=cut,
        )

    def attention(self) -> Mapping[Finding, bool]:
        age_s = time.monotonic() - self.resumed_at
        return {
            Finding("queue_without_workers", "reports", self.backlog): True,
            Finding("group_stopped", "reports", self.backlog): age_s > STOPPED_S,
        }

    def alerts(self) -> Mapping[str, bool]:
        age_s = time.monotonic() - self.resumed_at
        return {
            name: False
            for name, threshold_s in BACKLOG_ALERTS_S.items()
            if age_s > threshold_s
        }
