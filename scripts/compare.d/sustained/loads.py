"""The loads, and the servers that run them."""

from dataclasses import dataclass, field
from typing import Literal

PROFILED_WORKERS = 8
SIDE_TITLES = {"highwater": "Highwater", "kafka": "Kafka", "baseline": "baseline", "rust": "Rust client", "listener": "Kafka listener"}


@dataclass(frozen=True)
class Load:
    """What is published. A rate of 0 is unlimited."""

    name: str
    title: str
    partitions: int
    rate: int = 0
    kind: Literal["node", "cluster", "small", "serial", "soak"] = "node"
    producers: int = 2
    keyed: bool = True
    topic_settings: dict[str, int] = field(default_factory=dict)

    def servers(self, sides: list[str], has_baseline: bool) -> dict[str, str]:
        """Returns the server of each side. Ratios compare the first side with the others."""
        if self.kind == "node":
            return {side: side for side in SIDE_TITLES if side in sides}
        if "highwater" not in sides:
            return {}
        return {
            "cluster": {"highwater": "highwater-3"} | ({"baseline": "baseline-3"} if has_baseline else {}),
            "small": {"rust": "highwater", "listener": "highwater"},
            "serial": {"highwater": "profiled"},
            "soak": {"highwater": "capped"},
        }[self.kind]


LOADS = {
    load.name: load
    for load in [
        Load("fixed-100", "100 partitions, 20,000/s", 100, 20_000),
        Load("fixed-1000", "1,000 partitions, 10,000/s", 1000, 10_000),
        Load("three-nodes", "three nodes, 100 partitions, 2,000/s", 100, 2000, "cluster", producers=1),
        Load("unlimited-100", "100 partitions, unlimited", 100),
        Load("unkeyed-12", "12 partitions, no keys, unlimited", 12, producers=1, keyed=False),
        Load("small-events", "100 B in large batches, unlimited", 1, kind="small"),
        Load("serial", "the share of serial work at 100 partitions and 20,000/s", 100, 20_000, "serial"),
        Load("soak", "100 partitions with retention, under a memory cap", 100, 20_000, "soak"),
    ]
}
