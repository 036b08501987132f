"""Deleted events leave the nodes' files, and a client without credentials reads nothing."""

import stat
import subprocess
import time
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

from .clients import Cluster, Denied, Port, request
from .feature import Feature, Logs
from .ledger import compare, violation

# Begins the value of every event that is deleted, and of no other.
DELETED = "personal"


class Privacy(Feature):
    name = "privacy"
    permissions = ("publish topic visits*", "admin topic visits*")

    def __init__(self, cluster: Cluster, seed: int):
        super().__init__(cluster, seed)
        self.cluster = cluster
        self.has_deleted = False

    def create(self) -> None:
        self.operator.run("topic", "create", "visits", "--partitions=1")

    def erase(self) -> None:
        """Deletes a topic, a schedule, and the first event of a batch. Later steps meet the erasure."""
        self.has_deleted = True
        self.client.run("topic", "create", "visits.old", "--partitions=1")
        self.client.publish_http("visits.old", [self.new_event(DELETED)])
        self.client.run("topic", "delete", "visits.old")

        schedule = f"visit-{next(self.numbers)}"
        self.client.run(
            "produce", "visits", "--delay=1d", f"--id={schedule}", stdin=f"{DELETED}-schedule\n"
        )
        self.client.run("schedule", "cancel", schedule)

        kept = self.new_event("visit")
        _, position = self.client.publish_http("visits", [self.new_event(DELETED), kept])
        self.client.run("topic", "trim", "visits", f"--to={position.offset}")
        self.ledger.reset([kept], time.monotonic())

    def operations(self) -> Mapping[str, Callable[..., None]]:
        return {"erase": self.erase}

    def data_directories(self) -> list[Path]:
        return [self.cluster.folder.with_name(f"node{it}") for it in self.cluster.nodes]

    def unfinished(self) -> Iterable[str]:
        if not self.has_deleted:
            return ()
        search = ["grep", "-rlF", f"{DELETED}-", *map(str, self.data_directories())]
        found = subprocess.run(search, capture_output=True, text=True, check=False)
        return violation("files contain deleted events", found.stdout.splitlines())

    def verify(self, logs: Logs) -> Iterable[str]:
        self.has_deleted = False
        yield from self.verify_log(logs.read("visits"))
        for it in self.data_directories():
            yield from compare(f"the mode of {it}", oct(stat.S_IMODE(it.stat().st_mode)), "0o700")
        for node, address in self.cluster.addresses(Port.WEB).items():
            try:
                request(address, "GET", "/v1/topics", None, {})
            except Denied:
                continue
            yield f"node {node} serves a client without credentials"
