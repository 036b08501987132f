"""Avro orders, published through every protocol to a topic that validates their schema."""

import json
import struct
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial

from .clients import Cluster, Publisher, to_json, to_position
from .feature import Feature, Logs
from .ledger import Event, Position, compare
from .monitoring import Metrics

# From this feature level on, every node can encode JSON.
ENCODING_LEVEL = 7


class Orders(Feature):
    name = "orders"
    permissions = ("publish topic orders", "consume subject orders-value")

    def __init__(self, cluster: Cluster, seed: int, rate: int):
        super().__init__(cluster, seed)
        self.batch_size = max(1, rate // len(self.client.publishers))
        self.schema_ids: list[int] = []
        self.counts: Counter[int] = Counter()
        self.can_encode = False

    def create(self) -> None:
        self.evolve_schema()
        self.create_topic("orders", "schema.validation=id", "segment.ms=60s")

    def evolve_schema(self) -> None:
        """Registers a version with one more field. A null takes no bytes, so the encoding stays."""
        added = [
            {"name": f"added{it}", "type": "null", "default": None}
            for it in range(len(self.schema_ids))
        ]
        schema = {
            "type": "record",
            "name": "Order",
            "fields": [{"name": "id", "type": "string"}, *added],
        }
        version = self.operator.query(
            "schema",
            "register",
            "orders-value",
            "-",
            "--type=avro",
            stdin=json.dumps(schema),
        )
        self.schema_ids.append(version["id"])

    def new_order(self) -> Event:
        event = self.new_event("order")
        # The registry's prefix, and the length of a short string in Avro's zigzag encoding.
        prefix = struct.pack(
            ">BIB", 0, self.random.choice(self.schema_ids), 2 * len(event.id)
        )
        return event._replace(value=prefix + event.id.encode())

    def place(self, publisher: Publisher) -> None:
        self.publish(
            publisher, "orders", [self.new_order() for _ in range(self.batch_size)]
        )

    def publish_json(self, topic: str, events: Sequence[Event]) -> list[Position]:
        """Lets the broker encode an order. The ledger expects the bytes of `new_order`."""
        if not self.can_encode:
            return self.client.publish_http(topic, events)
        [event] = events
        _, schema_id = struct.unpack_from(">BI", event.value or b"")
        path = f"/v1/topics/{topic}/batch?value_schema=id:{schema_id}"
        body = [to_json(event) | {"value": {"id": event.id}}]
        return [to_position(it) for it in self.client.http("POST", path, body)]

    def place_json(self) -> None:
        self.publish(self.publish_json, "orders", [self.new_order()])

    def on_resume(self) -> None:
        self.can_encode = self.feature_level() >= ENCODING_LEVEL

    def producers(self) -> Mapping[str, Callable[[], None]]:
        return {
            protocol: partial(self.place, it)
            for protocol, it in self.client.publishers.items()
        } | {"json": self.place_json}

    def read_all(self) -> None:
        """Checks the log between quiet points. The producers must be stopped."""
        self.violations += self.ledger.check_log(self.operator.read("orders"))

    def operations(self) -> Mapping[str, Callable[[], None]]:
        return {"evolve_schema": self.evolve_schema, "read_orders": self.read_all}

    def verify(self, logs: Logs) -> Iterable[str]:
        yield from self.verify_log(logs.read("orders"))
        self.counts = Counter(it.position.partition for it in logs.read("orders"))

    def figures(self, metrics: Metrics) -> Iterable[str]:
        ids = [it["id"] for it in self.operator.query("schema", "list", "orders-value")]
        yield from compare("the list of schema IDs", ids, self.schema_ids)
        yield from compare(
            "highwater_schemas",
            set(metrics.values("highwater_schemas")),
            {len(self.schema_ids)},
        )
        for partition, count in self.counts.items():
            ends = metrics.values(
                "highwater_partition_high_watermark",
                topic="orders",
                partition=str(partition),
            )
            yield from compare(
                f"the high watermark on the replicas of orders/{partition}",
                set(ends),
                {count},
            )
