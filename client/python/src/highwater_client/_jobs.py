"""Jobs, and the ways in which a handler can end one."""

import time
from collections.abc import Iterator
from typing import NamedTuple

from . import _proto as pb
from ._events import Record
from ._time import Duration, to_ms

_DELAY_MS_MAX = 12 * 3_600_000


class Retry(Exception):
    """Raise this to fail a delivery without logging a traceback.

    `delay` replaces the queue's backoff, and is at most 12 hours.
    """

    def __init__(self, reason: str = "", *, delay: Duration | None = None):
        super().__init__(reason)
        self.delay_ms = None if delay is None else _to_delay_ms(delay)


class Postpone(Exception):
    """Raise this to get the job again after `delay`, at most 12 hours. It counts no failure."""

    def __init__(self, delay: Duration):
        super().__init__(delay)
        self.delay_ms = _to_delay_ms(delay)


class Reject(Exception):
    """Raise this for a job that can never succeed. By default, it becomes a dead letter."""


class Outcome(NamedTuple):
    action: pb.SettleAction
    reason: str = ""
    delay_ms: int | None = None


class Lock:
    """A worker's claim of one delivery. Times are on the monotonic clock."""

    def __init__(self, receipt: pb.QueueReceipt, now: float, duration_s: float):
        # A reference to the receipt would keep its whole response in memory.
        self.receipt = receipt.SerializeToString()
        self.received_at = self.renewed_at = now
        self.duration_s = duration_s
        self.is_lost = self.is_loss_logged = False

    @property
    def is_live(self) -> bool:
        return not self.is_lost and time.monotonic() <= self.renewed_at + self.duration_s


class Job(Record):
    """One delivery of an event to a worker.

    Attributes:
        delivery_count: 1 for the first delivery, plus 1 for each failed one.
    """

    def __init__(self, topic: str, message: pb.QueueMessage, lock: Lock):
        super().__init__(topic, message.receipt.partition, message.record)
        self.delivery_count: int = message.delivery_count
        self._lock = lock
        self._is_skipped = False

    def skip(self) -> None:
        """Lets middleware acknowledge the event by returning without calling `call_next`.

        If the handler does run, its outcome applies.
        """
        self._is_skipped = True

    @property
    def lock_lost(self) -> bool:
        """Whether another worker may have the job, as it may after the time limit.

        A long handler should check this and raise.
        """
        return not self._lock.is_live


def unwrap_group(error: BaseException) -> BaseException:
    """Returns the outcome that all exceptions of a group agree on, or else `error` itself.

    A `TaskGroup` wraps whatever its tasks or its body raise. The longest delay suits all of them.
    """
    leaves = list(_leaves(error))
    if all(isinstance(it, Reject) for it in leaves):
        return leaves[0]
    for kind in Postpone, Retry:
        if all(isinstance(it, kind) for it in leaves):
            return max(leaves, key=lambda leaf: getattr(leaf, "delay_ms", None) or 0)
    return error


def _leaves(error: BaseException) -> Iterator[BaseException]:
    if isinstance(error, BaseExceptionGroup):
        for inner in error.exceptions:
            yield from _leaves(inner)
    else:
        yield error


def _to_delay_ms(delay: Duration) -> int:
    if (delay_ms := to_ms("delay", delay)) > _DELAY_MS_MAX:
        raise ValueError(f"delay must be at most 12 hours, not {delay!r}")
    return delay_ms
