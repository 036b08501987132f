"""Copies of a few events at each quiet point, made from exported JSON and from CSV.

Each copy must keep its key, value, headers and timestamp, also in later rounds.
"""

import json
from collections.abc import Iterable, Mapping
from typing import Any

from .clients import Cluster, to_position, to_record
from .feature import Feature, Logs
from .ledger import Position, check_copies

# Orders have a schema, and profiles have tombstones.
SOURCES = ("orders", "profiles")
CSV = 'id;note;total\r\n007;"tea; ""green""";4.50\r\n008;;\r\n'
CSV_EVENTS = (
    {"key": "007", "value": rb'{"id":"007","note":"tea; \"green\"","total":4.50}'},
    {"key": "008", "value": b'{"id":"008","note":"","total":null}'},
)


def contents(fields: Mapping[str, Any]) -> dict[str, object]:
    kept = {name: fields[name] for name in ("key", "headers", "timestamp_ms")}
    return kept | {"value": to_record(fields).event.value}


class Exports(Feature):
    name = "exports"
    permissions = (
        "publish topic exports",
        "consume subject orders-value",
        *(f"consume topic {it}" for it in SOURCES),
    )

    def __init__(self, cluster: Cluster, seed: int):
        super().__init__(cluster, seed)
        # Acknowledged before the next round's backup or recovery point, so none may ever be lost.
        self.copies: list[tuple[Position, Mapping[str, object]]] = []

    def create(self) -> None:
        self.operator.run("topic", "create", "exports", "--partitions=1")

    def produce(self, text: str, *options: str) -> list[Any]:
        return self.client.query_lines("produce", "exports", *options, stdin=text)

    def expect(self, acks: Any, events: Iterable[Mapping[str, object]]) -> None:
        self.copies += zip(map(to_position, acks), events, strict=True)

    def copy(self, export: object, events: list[Any]) -> None:
        """Publishes `export`, which holds `events`, through the CLI and through HTTP."""
        if not events:
            return
        acks = self.produce(json.dumps(export), "--input=json")
        self.expect(acks, map(contents, events))
        acks = self.client.http("POST", "/v1/topics/exports/batch", export)
        self.expect(acks, map(contents, events))

    def catch_up(self) -> None:
        for topic in SOURCES:
            events = self.client.query_lines("consume", topic, "--offset=-2")
            self.copy(events, events)
            page = self.client.http("GET", f"/v1/topics/{topic}/page?from=start&max=5")
            self.copy(page, page["events"])
        options = "--input=csv", "--key-column=id", "--column-type=total=number"
        self.expect(self.produce(CSV, *options), CSV_EVENTS)

    def verify(self, logs: Logs) -> Iterable[str]:
        log = self.operator.query_lines("consume", "exports")
        return check_copies(self.copies, {to_position(it): contents(it) for it in log})
