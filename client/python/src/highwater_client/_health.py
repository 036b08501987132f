"""What a worker reports to liveness and readiness probes."""

from dataclasses import dataclass
from typing import Literal

State = Literal["starting", "running", "disconnected", "stuck", "stopping", "stopped", "failed"]


@dataclass(frozen=True)
class WorkerHealth:
    """A worker's condition at one moment.

    Attributes:
        state: `starting` until the cluster first responds, `disconnected` while requests fail and
            are retried, and `stuck` while every slot holds a handler that is past its time limit
            or without its lock. After `stopping`, it is `failed` if `run` raises an error.
        running: The number of handlers that have not returned.
        error: The text of the fatal error, or of the last retried one while `starting` or
            `disconnected`.
        is_alive: For a liveness probe. It stays true in an outage, which a restart would not fix.
        is_ready: For a readiness probe.
    """

    state: State
    running: int
    error: str | None
    is_alive: bool
    is_ready: bool


def to_health(state: State, running: int, error: Exception | None) -> WorkerHealth:
    text = (str(error) or type(error).__name__) if error else None
    is_alive = state not in ("stopped", "failed")
    return WorkerHealth(state, running, text, is_alive, state == "running")
