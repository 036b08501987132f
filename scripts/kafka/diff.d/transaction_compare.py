"""Compares two brokers' responses to one sequence of requests."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any, NamedTuple

from scenario_compare import Field, leaves

# The key of the coordinator's state after a step, beside the fields of the step's response.
STATE_KEY = "state_afterwards"


class Step(NamedTuple):
    # The request and its situation: `EndTxn v5 commit, previous epoch, CompleteAbort`.
    label: str
    response: dict[str, Any]


@dataclass(frozen=True, eq=False)
class Intended:
    """At a path that matches `pattern`, Kafka returns one of `kafka` and Highwater one of `highwater`.

    A path is a step's label followed by the keys that lead to a value. An empty tuple allows any value.
    """

    pattern: str
    kafka: tuple[object, ...]
    highwater: tuple[object, ...]
    reason: str
    # Whether only one of the brokers carried out the request.
    changes_state: bool = False

    def explains(self, field: Field) -> bool:
        values = ((field.kafka, self.kafka), (field.highwater, self.highwater))
        return fnmatchcase(field.path, self.pattern) and all(it in allowed or not allowed for it, allowed in values)


def compare(
    kafka: list[Step], highwater: list[Step], intended: Sequence[Intended], used: Counter[Intended]
) -> tuple[int, list[Field]]:
    """Returns the number of responses compared, and the unintended differences of the last one.

    Stops where the two brokers may be in different states, because the rest would differ too.
    """
    for index, (expected, actual) in enumerate(zip(kafka, highwater)):
        if expected.label != actual.label:
            return index + 1, [Field(index, "request", expected.label, actual.label)]
        fields = (Field(index, *it) for it in leaves(expected.label, expected.response, actual.response))
        differing = [field for field in fields if field.kafka != field.highwater]
        reasons = [it for it in intended if any(map(it.explains, differing))]
        used.update(reasons)
        if any(it.changes_state for it in reasons):
            return index + 1, []
        if any(it.pattern.endswith("error_code") for it in reasons):
            # The other fields of a response depend on its error code.
            differing = [field for field in differing if field.path.endswith(STATE_KEY)]
        if unintended := [field for field in differing if not any(it.explains(field) for it in reasons)]:
            return index + 1, unintended
    return len(kafka), []
