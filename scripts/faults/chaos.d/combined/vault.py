"""A tiered topic that loses all its replicas, and has to continue from the object store."""

import time
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from .archive import SETTINGS, check_stored
from .clients import Cluster
from .feature import PARTITIONS, Feature, Logs
from .ledger import check_recovery, violation

EVENTS_PER_BATCH = 60
CLI_EXIT_FAILED = 1


class Vault(Feature):
    name = "vault"
    permissions = ("publish topic vault",)

    def __init__(self, cluster: Cluster, seed: int):
        super().__init__(cluster, seed)
        self.exists = False
        # The store has every event that was acknowledged before this time.
        self.stored_at = 0.0
        # What `cluster recover` has printed, by partition.
        self.recoveries: dict[int, Any] = {}

    def open(self) -> None:
        if not self.exists:
            self.create_topic("vault", *SETTINGS)
        self.exists = True
        self.recoveries.clear()

    def fill(self) -> None:
        events = [self.new_event("receipt") for _ in range(EVENTS_PER_BATCH)]
        self.publish(self.client.publish_rust, "vault", events)

    def operations(self) -> Mapping[str, Callable[..., None]]:
        return {"open_vault": self.open, "fill_vault": self.fill}

    def only_on(self, node: str) -> Iterable[str]:
        return violation(
            f"partitions are not on node {node} alone",
            (
                it
                for it in self.operator.partitions("vault")
                if it["replicas"] != [int(node)]
            ),
        )

    def stored(self) -> Iterable[str]:
        self.stored_at = time.monotonic()
        return check_stored(self.operator, "vault", self.operator.ends("vault"))

    def recovered(self) -> Iterable[str]:
        """Repeats the command, because the node has to rejoin before it can be used."""
        results = self.operator.query(
            "cluster", "recover", "vault", "--all", exit_codes=(0, CLI_EXIT_FAILED)
        )
        self.recoveries |= {it["partition"]: it for it in results if it["recovered"]}
        if len(self.recoveries) < PARTITIONS:
            yield f"partitions are not recovered: {results}"
            return
        log = self.operator.read("vault")
        self.ledger.rewind(self.stored_at)
        self.violations += self.verify_log(log)
        self.violations += check_recovery(self.recoveries.values(), log)

    def conditions(self) -> Mapping[str, Callable[..., Iterable[str]]]:
        return {
            "vault_only_on": self.only_on,
            "vault_stored": self.stored,
            "vault_recovered": self.recovered,
        }

    def unfinished(self) -> Iterable[str]:
        return self.stored() if self.exists else ()

    def verify(self, logs: Logs) -> Iterable[str]:
        return self.verify_log(logs.read("vault")) if self.exists else ()
