"""Compares the observations of two runs of a scenario, apart from what a broker is free to choose."""

from collections.abc import Iterator
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any

from scenario_assignments import Assignment
from scenario_steps import (
    RETENTION_BYTES,
    AddPartitions,
    Assignor,
    AwaitExpiry,
    CreateTopics,
    DeleteTopic,
    Join,
    Leave,
    Observation,
    Read,
    Scenario,
    Step,
    Subscribe,
)

ABSENT = "(absent)"
# Steps after which partitions may have to move.
REBALANCING_STEPS = (Join, Leave, AwaitExpiry, Subscribe, CreateTopics, DeleteTopic, AddPartitions)


@dataclass(frozen=True)
class Field:
    """One value that both clusters reported."""

    step_index: int
    # The step's label, followed by the keys that lead to the value: `Join.group.listing.type`.
    path: str
    kafka: Any
    highwater: Any


@dataclass(frozen=True)
class KnownDifference:
    """Where Kafka reports `kafka` at a path that matches `pattern`, Highwater reports `highwater`."""

    pattern: str
    kafka: Any
    highwater: Any
    reason: str

    def applies_to(self, field: Field) -> bool:
        return fnmatchcase(field.path, self.pattern) and field.kafka == self.kafka

    def explains(self, field: Field) -> bool:
        return self.applies_to(field) and field.kafka != field.highwater == self.highwater


def fields(scenario: Scenario, kafka: list[Observation], highwater: list[Observation]) -> Iterator[Field]:
    """Returns every compared value, up to the step at which a run got stuck."""
    for index, (step, *both) in enumerate(zip(scenario.steps, kafka, highwater)):
        expected, actual = (normalize(scenario, index, observation) for observation in both)
        if "stuck" in actual:
            expected = {key: value for key, value in expected.items() if key in actual}
        for path, one, other in leaves(label(scenario, step), expected, actual):
            yield Field(index, path, one, other)


def label(scenario: Scenario, step: Step) -> str:
    """Returns the step's type, with its topic if it has one: `Produce(orders)`."""
    topic = getattr(step, "topic", "").removeprefix(f"{scenario.name}-")
    return type(step).__name__ + (topic and f"({topic})")


def leaves(path: str, one: Any, other: Any) -> Iterator[tuple[str, Any, Any]]:
    if isinstance(one, dict) and isinstance(other, dict):
        for key in one | other:
            yield from leaves(f"{path}.{key}", one.get(key, ABSENT), other.get(key, ABSENT))
    else:
        yield path, one, other


def unexplained(compared: list[Field], known: list[KnownDifference]) -> list[Field]:
    return [it for it in compared if it.kafka != it.highwater and not any(entry.explains(it) for entry in known)]


def obsolete(compared: list[Field], known: list[KnownDifference]) -> list[KnownDifference]:
    """Returns the known differences that had an occasion to occur, and never did."""
    return [entry for entry in known if any(map(entry.applies_to, compared)) and not any(map(entry.explains, compared))]


def normalize(scenario: Scenario, index: int, observation: Observation) -> Observation:
    step, normalized = scenario.steps[index], dict(observation)
    if "group" in observation:
        normalized["group"] = summarize_group(observation["group"], scenario.assignor)
        if not is_revocation_determined(scenario, index):
            del normalized["group"]["has_revoked"]
    if isinstance(step, Read) and step.when == "trimmed" and "partitions" in observation:
        normalized["partitions"] = {key: summarize_trimmed(it) for key, it in observation["partitions"].items()}
    return normalized


def is_revocation_determined(scenario: Scenario, index: int) -> bool:
    """Whether every correct broker agrees on whether some member gives up partitions in this step."""
    step, earlier = scenario.steps[index], scenario.steps[:index]
    if not isinstance(step, REBALANCING_STEPS):
        return True
    joins = {it.member: it for it in earlier if isinstance(it, Join)}
    if isinstance(step, Join | Leave) and step.member in joins and joins[step.member].is_static:
        return True  # A static member restarts without a rebalance.
    # `range` orders members by their random IDs. With `uniform` and equal subscriptions, a join
    # takes partitions from some member, and a leave from none.
    is_homogeneous = not any(isinstance(it, Subscribe) for it in earlier)
    return scenario.assignor == "uniform" and is_homogeneous and isinstance(step, Join | Leave | AwaitExpiry)


def summarize_group(group: Observation, assignor: Assignor) -> Observation:
    """Removes which member owns which partition."""
    members, described = group["members"], group["description"]["members"]
    assignment = Assignment(
        group["partition_counts"],
        {name: set(member["topics"]) for name, member in members.items()},
        {name: {(topic, index) for topic, index in member["owned"]} for name, member in members.items()},
    )
    records: dict[str, list[str]] = {}
    for member in members.values():
        for topic, index, offset, name in member["records"]:
            records.setdefault(f"{topic}/{index}", []).append(f"{offset}:{name}")
    # An absent static member keeps its partitions.
    reserved = {(topic, index) for name in group["absent"] for topic, index in described.get(name, {}).get("owned", ())}
    summary = {
        "unowned": [partition for partition in assignment.unowned() if partition not in reserved],
        "misowned": assignment.misowned(),
        "is_balanced": assignment.is_balanced(assignor),
        "has_revoked": any(member["has_revoked"] for member in members.values()),
        "lost_by": sorted(name for name, member in members.items() if member["has_lost"]),
        "errors": sorted({error for member in members.values() for error in member["errors"]}),
        "records": records,
        "committed": group["committed"],
        "listing": group["listing"],
        "description": group["description"]
        | {
            "members": {name: {"host": it["host"], "instance": it["instance"]} for name, it in described.items()},
            "matches_members": all(described.get(name, {}).get("owned") == it["owned"] for name, it in members.items()),
        },
    }
    if assignor == "range":
        summary["is_copartitioned"] = assignment.is_copartitioned()
    return summary


def summarize_trimmed(partition: Observation) -> Observation:
    """Removes how much was deleted, which depends on where segments end."""
    records = partition["records"]
    return {
        "end": partition["end"],
        "is_contiguous": list(records) == [str(offset) for offset in range(partition["start"], partition["end"])],
        "keeps_retention_bytes": sum(it["value"]["bytes"] for it in records.values()) >= RETENTION_BYTES * 0.99,
    }
