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
        error: The fatal error, or the last retried one while `starting` or `disconnected`.
    """

    state: State
    running: int
    error: Exception | None

    @property
    def is_alive(self) -> bool:
        """For a liveness probe. It stays true in an outage, which a restart would not fix."""
        return self.state not in ("stopped", "failed")

    @property
    def is_ready(self) -> bool:
        """For a readiness probe."""
        return self.state == "running"
