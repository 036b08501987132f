"""Exactly-once Kafka workers, which turn each order into a bill and a shipment in one transaction."""

import json
import sys
import time
from collections.abc import Callable, Iterable, Mapping
from functools import partial

from .billing_worker import OUTPUTS, output_for
from .clients import Cluster
from .feature import Feature, Logs
from .ledger import Record, check_outputs, compare, violation
from .monitoring import Metrics


class Billing(Feature):
    name = "billing"
    permissions = (
        "consume topic orders",
        "consume group billing",
        "publish transaction billing-*",
        *(f"publish topic {it}" for it in OUTPUTS),
    )

    def __init__(self, cluster: Cluster, seed: int):
        super().__init__(cluster, seed)
        # Outputs that reached a standby without their offsets. Their orders are repeated or lost.
        self.surplus: set[Record] = set()

    def create(self) -> None:
        for topic in OUTPUTS:
            self.create_topic(topic, "segment.ms=60s")

    def command(self, worker: str) -> list[str]:
        return [
            sys.executable,
            "-B",
            "-m",
            "combined.billing_worker",
            worker,
            json.dumps(self.client.kafka_settings()),
        ]

    def processes(self) -> Mapping[str, Callable[[], list[str]]]:
        return {it: partial(self.command, it) for it in ("billing-1", "billing-2")}

    def unfinished(self) -> Iterable[str]:
        partitions = self.operator.query("group", "lag", "billing")["partitions"]
        yield from violation(
            "the group is behind (see billing-*.log)",
            (it for it in partitions if it["lag"] != 0),
        )
        yield from compare(
            "the list of open transactions",
            self.operator.query("transaction", "list", "--open"),
            [],
        )

    def outputs(self, logs: Logs) -> list[Record]:
        found = (it for topic, kind in OUTPUTS.items() for it in logs.of(topic, kind))
        return [it for it in found if it not in self.surplus]

    def verify(self, logs: Logs) -> Iterable[str]:
        outputs = self.outputs(logs)
        expected = (
            output_for(it.event, kind)
            for it in logs.read("orders")
            for kind in OUTPUTS.values()
        )
        yield from check_outputs(expected, outputs)
        yield from self.ledger.check_kept(outputs)
        self.ledger.observe(outputs, time.monotonic())

    def figures(self, metrics: Metrics) -> Iterable[str]:
        yield from self.compare_lag(metrics, "billing", 0)
        yield from compare(
            "highwater_transactions_open",
            metrics.total("highwater_transactions_open"),
            0,
        )

    def on_failover(self, recovery_point: float) -> None:
        """`verify` still fails if an offset has passed its outputs, or fallen behind a quiet point."""
        logs = Logs(self.operator)
        partitions = self.operator.query("group", "lag", "billing")["partitions"]
        offsets = {it["partition"]: it["committed_offset"] or 0 for it in partitions}
        settled = {
            output_for(it.event, kind)
            for it in logs.read("orders")
            if it.position.offset < offsets.get(it.position.partition, 0)
            for kind in OUTPUTS.values()
        }
        self.surplus |= {it for it in self.outputs(logs) if it.event not in settled}
