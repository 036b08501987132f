"""What a run of the model has observed."""

import math
from dataclasses import dataclass, field
from typing import Literal

from .scenario import Task

Outcome = Literal["succeeded", "failed", "rejected", "postponed"]
# Starts every reason that a handler gives.
SCRIPTED = "scripted"


@dataclass
class Attempt:
    """One call of a handler. Times are in seconds since the run began."""

    task: Task
    key: bytes | None
    position: tuple[int, int]
    worker: int
    delivery_count: int
    step: str
    started_at: float
    ended_at: float = math.inf
    outcome: Outcome | None = None
    # Whether the worker has reported a lost lock or the time limit.
    is_aborted: bool = False

    def __str__(self) -> str:
        return (
            f"{self.started_at:7.3f} to {self.ended_at:7.3f}  worker {self.worker}  "
            f"job {self.task.number:2}  delivery {self.delivery_count}  {self.step}: "
            f"{self.outcome}{', aborted' if self.is_aborted else ''}"
        )


@dataclass
class History:
    # Each task's partition and offset.
    positions: list[tuple[int, int]] = field(default_factory=list)
    # In the order of their starts.
    attempts: list[Attempt] = field(default_factory=list)
    # Each letter's task number and reason.
    dead_letters: list[tuple[int, str]] = field(default_factory=list)
    # Whether a worker has reported that its lock expired before the broker had the outcome.
    has_late_outcome: bool = False

    def attempts_of(self, number: int) -> list[Attempt]:
        return [it for it in self.attempts if it.task.number == number]

    def reasons_of(self, number: int) -> list[str]:
        return [reason for it, reason in self.dead_letters if it == number]

    def has_succeeded(self, number: int) -> bool:
        return any(it.outcome == "succeeded" for it in self.attempts_of(number))

    def __str__(self) -> str:
        return "\n".join([*map(str, self.attempts), f"dead letters: {self.dead_letters}"])
