"""Requests of operators' tools: reassignments, paged descriptions, the quorum, features and quotas."""

import time
from collections.abc import Callable
from typing import Any, Protocol

METADATA_TOPIC = "__cluster_metadata"
EXACT, DEFAULT, ANY = 0, 1, 2


class Side(Protocol):
    """See `Side` in diff.py."""

    def ask(self, step: str, api: str, version: int, **fields: object) -> Any: ...


Create = Callable[..., None]


def reassignments(side: Side, create: Create, _: object) -> None:
    """Reassignments that change nothing or are invalid, which is all that one node allows."""
    create(side, "moved", partitions=2)

    def reassign(step: str, replicas: list[int] | None, topic: str = "moved", index: int = 0, version: int = 0) -> None:
        topics = [{"name": topic, "partitions": [{"partition_index": index, "replicas": replicas}]}]
        side.ask(step, "AlterPartitionReassignments", version, timeout_ms=10_000, topics=topics)

    for version in (0, 1):
        reassign(f"the same replicas, {version}", [1], version=version)
    reassign("an unknown node", [1, 77])
    reassign("a negative node", [-1])
    reassign("a node twice", [1, 1])
    reassign("no replicas", [])
    reassign("cancel nothing", None)
    reassign("an unknown topic", [1], topic="unknown")
    reassign("an unknown partition", [1], index=9)
    side.ask("list all", "ListPartitionReassignments", 0, timeout_ms=10_000, topics=None)
    topics = [{"name": name, "partition_indexes": [0, 9]} for name in ("moved", "unknown")]
    side.ask("list some", "ListPartitionReassignments", 0, timeout_ms=10_000, topics=topics)


def partition_pages(side: Side, create: Create, _: object) -> None:
    """DescribeTopicPartitions, with limits and cursors."""
    create(side, "paged-a", "paged-b", partitions=3)

    def describe(step: str, *names: str, limit: int = 2000, cursor: tuple[str, int] | None = None) -> None:
        side.ask(
            step,
            "DescribeTopicPartitions",
            0,
            topics=[{"name": name} for name in names],
            response_partition_limit=limit,
            cursor=cursor and {"topic_name": cursor[0], "partition_index": cursor[1]},
        )

    describe("two topics", "paged-b", "paged-a")
    describe("a topic twice", "paged-a", "paged-a")
    describe("unknown and invalid names", "paged-a", "unknown", "a b")
    for limit in (0, 2, 3, 4, 6):
        describe(f"at most {limit}", "paged-a", "paged-b", limit=limit)
    for cursor in (("paged-a", 2), ("paged-b", 0), ("paged-a", 9), ("paged-a", -1), ("other", 0)):
        describe(f"from {cursor[0]} {cursor[1]}", "paged-a", "paged-b", limit=2, cursor=cursor)


def quorum(side: Side, _: Create, __: object) -> None:
    """The metadata quorum and feature levels."""
    for version in range(3):
        topics = [{"topic_name": METADATA_TOPIC, "partitions": [{"partition_index": 0}]}]
        side.ask(f"version {version}", "DescribeQuorum", version, topics=topics)
    for step, name, index in (("another topic", "other", 0), ("another partition", METADATA_TOPIC, 1)):
        side.ask(step, "DescribeQuorum", 2, topics=[{"topic_name": name, "partitions": [{"partition_index": index}]}])
    for version in (1, 2):
        updates = [{"feature": "no.such", "max_version_level": 1, "upgrade_type": 1}]
        step = f"an unknown feature, {version}"
        side.ask(step, "UpdateFeatures", version, timeout_ms=10_000, feature_updates=updates, validate_only=True)


def client_quotas(side: Side, _: Create, __: object) -> None:
    """Quotas of client IDs, alone and together with a user."""

    def alter(step: str, entity: dict[str, str | None], value: float | None, key: str = "producer_byte_rate") -> None:
        names = [{"entity_type": kind, "entity_name": name} for kind, name in entity.items()]
        operations = [{"key": key, "value": value or 0.0, "remove": value is None}]
        side.ask(step, "AlterClientQuotas", 1, entries=[{"entity": names, "ops": operations}], validate_only=False)

    def describe(step: str, *filters: tuple[str, int, str | None], strict: bool = False) -> None:
        components = [{"entity_type": kind, "match_type": match, "match": name} for kind, match, name in filters]
        side.ask(step, "DescribeClientQuotas", 1, components=components, strict=strict)

    entities: list[dict[str, str | None]] = [
        {"client-id": "billing"},
        {"client-id": None},
        {"user": "ada", "client-id": "billing"},
        {"user": None, "client-id": "billing"},
    ]
    for number, entity in enumerate(entities):
        alter(f"set {number}", entity, 1e9 + number)
    alter("a negative rate", entities[0], -1.0)
    alter("a fraction", entities[0], 1e9 + 0.5)
    alter("an unknown key", entities[0], 1.0, key="no_such")
    alter("an unknown entity type", {"no-such": "billing"}, 1e9)
    alter("no entity", {}, 1e9)
    # Kafka responds before its broker has applied the changes.
    time.sleep(1)
    describe("all")
    for strict in (False, True):
        describe(f"one client, strict {strict}", ("client-id", EXACT, "billing"), strict=strict)
        describe(f"any client, strict {strict}", ("client-id", ANY, None), strict=strict)
    describe("the default client", ("client-id", DEFAULT, None))
    describe("a user and a client", ("user", EXACT, "ada"), ("client-id", EXACT, "billing"))
    describe("a type twice", ("client-id", ANY, None), ("client-id", ANY, None))
    describe("an unknown type", ("no-such", ANY, None))
    for number, entity in enumerate(entities):
        alter(f"remove {number}", entity, None)
