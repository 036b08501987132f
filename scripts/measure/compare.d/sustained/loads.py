"""The loads, and the servers that run them."""

from dataclasses import dataclass, field
from typing import Literal

PROFILED_WORKERS = 8
SIDE_TITLES = {
    "highwater": "Highwater",
    "kafka": "Kafka",
    "baseline": "baseline",
    "floor": "floor",
    "nats-r3-always": "NATS, synced",
    "nats-r3": "NATS",
    "rust": "Rust client",
    "listener": "Kafka listener",
}


@dataclass(frozen=True)
class Load:
    """What is published. A rate of 0 is unlimited."""

    name: str
    title: str
    partitions: int
    rate: int = 0
    kind: Literal["node", "cluster", "single", "small", "serial", "soak"] = "node"
    producers: int = 2
    keyed: bool = True
    topic_settings: dict[str, int] = field(default_factory=dict)

    def servers(self, sides: list[str]) -> dict[str, str]:
        """Returns the server of each side. Ratios compare the first side with the others."""
        brokers = [side for side in ("highwater", "kafka", "baseline") if side in sides]
        if self.kind == "node":
            return {side: side for side in brokers}
        if self.kind == "cluster":
            return {side: f"{side}-3" for side in brokers}
        if self.kind == "single":
            # Neither has partitions.
            peers = ["floor", *(["nats-r3-always", "nats-r3"] if "nats" in sides else [])] if self.partitions == 1 else []
            return {side: f"{side}-3" for side in brokers if side != "kafka"} | {side: side for side in peers}
        if "highwater" not in sides:
            return {}
        return {
            "small": {"rust": "highwater", "listener": "highwater"},
            "serial": {"highwater": "profiled"},
            "soak": {"highwater": "capped"},
        }[self.kind]


LOADS = {
    load.name: load
    for load in [
        Load("three-nodes", "three nodes, 100 partitions, 2,000/s", 100, 2000, "cluster", producers=1),
        Load("three-unlimited", "three nodes, 12 partitions, unlimited", 12, kind="cluster"),
        Load("fixed-100", "one node, 100 partitions, 20,000/s", 100, 20_000),
        Load("fixed-400", "one node, 400 partitions, 12,000/s", 400, 12_000),
        Load("fixed-1000", "one node, 1,000 partitions, 10,000/s", 1000, 10_000),
        Load("unlimited-100", "one node, 100 partitions, unlimited", 100),
        Load("unkeyed-12", "one node, 12 partitions, no keys, unlimited", 12, producers=1, keyed=False),
        Load("small-events", "one node, 100 B in large batches, unlimited", 1, kind="small"),
        Load("single-1", "1 partition", 1, 2000, "single"),
        Load("single-100", "100 partitions", 100, 2000, "single"),
        Load("serial", "the share of serial work at 100 partitions and 20,000/s", 100, 20_000, "serial"),
        Load("soak", "100 partitions with retention, under a memory cap", 100, 20_000, "soak"),
    ]
}
