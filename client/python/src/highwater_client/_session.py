"""A worker's flow control: how many jobs it takes, when they start, and how it shuts down.

Receiving, renewing and settling each have a thread and one request in flight, so requests batch
under load, and a handler that blocks delays none of them. A job is *held* from its receipt until
the broker has confirmed its outcome. In between, it is waiting, running, and then finished.

A fourth thread watches the handlers. One that exceeds its time limit keeps its slot until it
returns, although its job is finished.
"""

import logging
import math
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from queue import Empty, SimpleQueue

from . import _proto as pb
from . import _signals
from ._errors import HighwaterError, MissedEventsError, UnavailableError
from ._health import State, WorkerHealth, to_health
from ._jobs import Job, Lock, Outcome
from ._requests import Loss, QueueRequests, first_retriable
from ._time import backoffs

ACKNOWLEDGE = Outcome(pb.SETTLE_ACTION_ACKNOWLEDGE)
_RELEASE = Outcome(pb.SETTLE_ACTION_RELEASE)
_EXTEND = Outcome(pb.SETTLE_ACTION_EXTEND)

_FLUSH_TIMEOUT_S = 3
_PREFETCH_WINDOW_S = 0.1
_WAITING_S_MAX = 1
_UNCONFIRMED_MAX = 1_000
_RENEWAL_CHECK_S = 0.25
_WATCH_S = 0.1
# The longest that a suspect runs alone, or waits for other jobs. A shorter lock replaces it.
_SUSPECT_WINDOW_S_MAX = 30
# The worker fails once handlers without a lock have held every slot for this long while connected.
_STUCK_S_MAX = 30

logger = logging.getLogger("highwater_client")


@dataclass(slots=True)
class _Slot:
    """A handler that has not returned. Times are on the monotonic clock."""

    job: Job
    started_at: float
    time_limit_s: float = math.inf
    deadline: float = math.inf
    has_timed_out: bool = False


class Session:
    def __init__(
        self,
        requests: QueueRequests,
        concurrency: int,
        prefetch: int,
        shutdown_timeout_s: float,
        start: Callable[[Job], None],
        on_missed_events: Callable[[MissedEventsError], object] | None,
    ):
        """`start` must not block, and must lead to one call of `finish`."""
        self._requests, self._concurrency, self._start = requests, concurrency, start
        self._shutdown_timeout_s, self._on_missed_events = shutdown_timeout_s, on_missed_events

        self._mutex = threading.Lock()
        self._has_room = threading.Condition(self._mutex)
        self._has_outcomes = threading.Condition(self._mutex)
        self._has_drained = threading.Condition(self._mutex)
        # An ordered set, with the oldest first.
        self._held: dict[Lock, None] = {}
        self._waiting: deque[Job] = deque()
        self._running: dict[Lock, _Slot] = {}
        # The start times of the jobs that finished last.
        self._recent_starts: deque[float] = deque(maxlen=prefetch)
        self._finished: dict[Lock, Outcome] = {}
        # A job that may crash the process runs alone, so that it costs no other job a delivery.
        self._suspect: Lock | None = None
        self._stuck_since: float | None = None

        self._stop_requests: SimpleQueue[None] = SimpleQueue()
        self._stopping, self._closed = threading.Event(), threading.Event()
        self._has_started = self._is_stop_requested = False
        self._error: Exception | None = None
        self._fatal_losses: list[Loss] = []

    def run(self) -> None:
        self._has_started = True
        receiver = self._spawn("receive", self._receive, self._stopping)
        self._spawn("settle", self._settle, self._closed)
        self._spawn("renew", self._renew, self._closed)
        self._spawn("watch", self._watch, self._closed)
        try:
            self._wait_for_stop()
            self._drain(receiver, self._shutdown_timeout_s)
        finally:
            with self._mutex:
                self._stopping.set()
                self._closed.set()
                self._has_outcomes.notify()
                self._waiting.clear()
                # Releasing them would be wrong while their handlers may still be running.
                for lock in self._held:
                    lock.is_lost = True
        if self._held:
            logger.warning("abandoned %d jobs; their locks will expire", len(self._held))
        self._settle_fatal_losses()
        if self._error:
            raise self._error

    def stop(self) -> None:
        self._is_stop_requested = True
        # Unlike locks and events, SimpleQueue is safe in a signal handler.
        self._stop_requests.put(None)

    def health(self) -> WorkerHealth:
        """Takes no mutex, so that it is safe in a signal handler too."""
        state: State
        error: Exception | None = self._requests.outage
        if self._closed.is_set() or (self._is_stop_requested and not self._has_started):
            state, error = "failed" if self._error else "stopped", self._error
        elif self._is_stop_requested:
            state, error = "stopping", self._error
        elif not self._requests.queue.id:
            state = "starting"
        elif error:
            state = "disconnected"
        else:
            state = "running" if self._stuck_since is None else "stuck"
        return to_health(state, len(self._running), error)

    def limit(self, job: Job, time_limit_s: float) -> None:
        """Starts the time limit of a running job."""
        with self._mutex:
            slot = self._running[job._lock]
            slot.time_limit_s, slot.deadline = time_limit_s, time.monotonic() + time_limit_s

    def time_out(self, job: Job) -> None:
        """Fails a job at its time limit, unless it has already finished or timed out."""
        with self._mutex:
            slot = self._running.get(job._lock)
            if not slot or slot.has_timed_out or self._closed.is_set():
                return
            slot.has_timed_out = job._lock.is_lost = job._lock.is_loss_logged = True
            reason = f"the handler exceeded its time limit of {slot.time_limit_s:g} s"
            self._record(job, Outcome(pb.SETTLE_ACTION_RETRY, reason))
        logger.error("delivery %d of %r failed: %r", job.delivery_count, job, reason)

    def has_timed_out(self, job: Job) -> bool:
        """Whether the outcome of a running job will be ignored."""
        with self._mutex:
            slot = self._running[job._lock]
        if time.monotonic() >= slot.deadline:
            self.time_out(job)
        return slot.has_timed_out

    def finish(self, job: Job, outcome: Outcome) -> None:
        """Frees the slot of a handler that has returned."""
        with self._mutex:
            slot = self._running[job._lock]
            if time.monotonic() < slot.deadline and not job.lock_lost:
                return self._free(slot, outcome)
        # This logs, which must not happen under the mutex.
        self._check(slot)
        with self._mutex:
            self._free(slot, outcome)

    def _free(self, slot: _Slot, outcome: Outcome) -> None:
        del self._running[slot.job._lock]
        self._recent_starts.append(slot.started_at)
        self._stuck_since = None
        if not slot.has_timed_out:
            self._record(slot.job, outcome)
        self._advance()

    def _wait_for_stop(self) -> None:
        while True:
            with suppress(Empty):
                return self._stop_requests.get(timeout=_signals.WAIT_S_MAX)

    def _drain(self, receiver: threading.Thread, timeout_s: float) -> None:
        deadline = time.monotonic() + timeout_s
        with self._mutex:
            self._stopping.set()
            self._advance()
        receiver.join(_FLUSH_TIMEOUT_S)
        with self._mutex:
            self._has_drained.wait_for(lambda: not self._held, deadline - time.monotonic())
            self._has_drained.wait_for(lambda: not self._finished, _FLUSH_TIMEOUT_S)

    def _spawn(
        self, name: str, step: Callable[[], None], done: threading.Event
    ) -> threading.Thread:
        def repeat() -> None:
            delays, failures = backoffs(), 0
            while not done.is_set():
                try:
                    step()
                    delays, failures = backoffs(), 0
                    continue
                except UnavailableError as error:
                    if (failures := failures + 1).bit_count() == 1:
                        message = "cannot %s jobs of queue %r (attempt %d); retrying: %s"
                        logger.warning(message, name, self._requests.queue.name, failures, error)
                except Exception as error:  # noqa: BLE001 - `run` raises it
                    self._fail(error)
                done.wait(next(delays))

        thread = threading.Thread(target=repeat, name=f"highwater-{name}", daemon=True)
        thread.start()
        return thread

    def _fail(self, error: Exception) -> None:
        with self._mutex:
            if self._error:
                return
            self._error = error
        log_fatal(self._requests.queue.name, error)
        self.stop()

    def _record(self, job: Job, outcome: Outcome) -> None:
        self._finished[job._lock] = outcome
        self._has_outcomes.notify()

    def _advance(self) -> None:
        """Starts or releases waiting jobs. Call it with the mutex after every change."""
        now = time.monotonic()
        if self._suspect:
            self._bound_isolation(self._suspect, now)
        while self._waiting:
            job = self._waiting[0]
            if self._stopping.is_set() or job.lock_lost:
                self._record(job, _RELEASE)
            elif len(self._running) < self._concurrency:
                self._start(job)
                self._running[job._lock] = _Slot(job, now)
            elif now - job._lock.received_at > _WAITING_S_MAX:
                self._record(job, _RELEASE)
            else:
                break
            self._waiting.popleft()
        self._has_room.notify()

    def _bound_isolation(self, suspect: Lock, now: float) -> None:
        """Resumes receiving once a suspect is done, or once it seems to hang."""
        window_s = min(self._requests.lock_s, _SUSPECT_WINDOW_S_MAX)
        slot = self._running.get(suspect)
        is_hung = slot is not None and now - slot.started_at > window_s
        if suspect not in self._held or not suspect.is_live or is_hung:
            self._suspect = None

    def _watch(self) -> None:
        if self._closed.wait(_WATCH_S):
            return
        now = time.monotonic()
        with self._mutex:
            slots = list(self._running.values())
            # An outage costs healthy handlers their locks, and a restart would not end it.
            if self._requests.outage or sum(it.is_lost for it in self._running) < self._concurrency:
                self._stuck_since = None
            elif self._stuck_since is None:
                self._stuck_since = now
            is_stuck = self._stuck_since is not None and now - self._stuck_since > _STUCK_S_MAX
            self._advance()
        for slot in slots:
            self._check(slot)
        if is_stuck and not self._stopping.is_set():
            # Waiting any longer for these handlers would only delay the restart.
            self._shutdown_timeout_s = 0
            raise HighwaterError(
                "WORKER_STUCK",
                f"every slot has been held for {_STUCK_S_MAX:g} s by a handler that exceeded its "
                "time limit or lost its lock; restart the process",
            )

    def _check(self, slot: _Slot) -> None:
        if time.monotonic() >= slot.deadline:
            self.time_out(slot.job)
        elif slot.job.lock_lost:
            self._log_lost_lock(slot.job)

    def _log_lost_lock(self, job: Job) -> None:
        lock = job._lock
        with self._mutex:
            if lock.is_loss_logged or lock not in self._running or self._closed.is_set():
                return
            lock.is_loss_logged = True
        logger.warning("lost the lock of %r while its handler runs; it may be delivered again", job)

    def _room(self) -> int:
        if self._suspect or len(self._finished) >= _UNCONFIRMED_MAX:
            return 0
        since = time.monotonic() - _PREFETCH_WINDOW_S
        prefetch = sum(started_at > since for started_at in self._recent_starts)
        if self._requests.delivers_once:
            # A crash would use up the only delivery of jobs that have not started.
            prefetch = 0
        # Waiting for half of the prefetched jobs to start keeps the requests large.
        if len(self._waiting) > prefetch // 2:
            return 0
        return self._concurrency + prefetch - len(self._running) - len(self._waiting)

    def _receive(self) -> None:
        self._requests.refresh_if_due()
        with self._mutex:
            if self._stopping.is_set():
                return
            if (count := self._room()) <= 0:
                self._has_room.wait(_WAITING_S_MAX / 2)
                self._advance()
                return
            is_busy = any(it.is_live for it in self._held)
        jobs, must_run_alone, loss = self._requests.receive(count, is_busy=is_busy)
        with self._mutex:
            if must_run_alone:
                self._suspect = jobs[-1]._lock
            self._held.update((job._lock, None) for job in jobs)
            self._waiting.extend(jobs)
            self._advance()
        if loss:
            self._report(loss)

    def _report(self, loss: Loss) -> None:
        if not self._on_missed_events:
            self._fatal_losses.append(loss)
            return self._fail(loss.error)
        with self._mutex:
            self._held.update(dict.fromkeys(loss.locks))
        outcome = _RELEASE
        try:
            self._on_missed_events(loss.error)
            outcome = ACKNOWLEDGE
        finally:
            with self._mutex:
                self._finished.update(dict.fromkeys(loss.locks, outcome))
                self._has_outcomes.notify()

    def _settle_fatal_losses(self) -> None:
        """Acknowledges the report that `run` is about to raise, and releases the others."""
        outcomes = {
            lock: ACKNOWLEDGE if loss.error is self._error else _RELEASE
            for loss in self._fatal_losses
            for lock in loss.locks
        }
        if outcomes:
            # If this fails, the queue repeats the report.
            with suppress(HighwaterError):
                self._requests.settle(outcomes, _FLUSH_TIMEOUT_S)

    def _settle(self) -> None:
        with self._mutex:
            self._has_outcomes.wait_for(lambda: self._finished or self._closed.is_set())
            if self._closed.is_set():
                return
            outcomes = dict(islice(self._finished.items(), _UNCONFIRMED_MAX))
        try:
            failures = self._requests.settle(outcomes)
        except HighwaterError as error:
            if not error.retriable:
                self._forget(outcomes)
            raise
        self._forget(it for it in outcomes if it not in failures or not failures[it].retriable)
        lost = [it for lock, it in failures.items() if not (it.retriable or lock.is_loss_logged)]
        if lost:
            logger.warning("%d jobs may be delivered again: %s", len(lost), lost[0].message)
        if retriable := first_retriable(failures.values()):
            raise retriable

    def _forget(self, locks: Iterable[Lock]) -> None:
        with self._mutex:
            for lock in locks:
                del self._finished[lock]
                del self._held[lock]
            self._advance()
            self._has_drained.notify()

    def _renew(self) -> None:
        if self._closed.wait(min(self._requests.lock_s / 10, _RENEWAL_CHECK_S)):
            return
        now, lock_s = time.monotonic(), self._requests.lock_s
        with self._mutex:
            live = [it for it in self._held if not it.is_lost]
        if not (due := [it for it in live if now - it.renewed_at > min(it.duration_s, lock_s) / 3]):
            return
        # This leaves time for another node if the current one hangs.
        timeout_s = max(lock_s / 4, _RENEWAL_CHECK_S)
        failures = self._requests.settle(dict.fromkeys(due, _EXTEND), timeout_s)
        for lock in due:
            if lock not in failures:
                lock.renewed_at, lock.duration_s = now, lock_s
            elif not failures[lock].retriable:
                lock.is_lost = True
        if retriable := first_retriable(failures.values()):
            raise retriable


def log_fatal(queue: str, error: Exception) -> None:
    """Logs why `run` fails, because a task's exception stays unseen until the task is awaited."""
    traceback = None if isinstance(error, HighwaterError) else error
    logger.error("the worker of queue %r is stopping: %s", queue, error, exc_info=traceback)
