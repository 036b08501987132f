"""Receives, renews and settles the jobs of one queue.

Each of the three has its own thread and one request in flight, so requests batch under load, and a
handler that blocks delays none of them. A job is *held* from its receipt until the broker has
confirmed its outcome. In between, it is waiting, running, and then finished.

A fourth thread watches the handlers. One that exceeds its time limit keeps its slot until it
returns, although its job is finished.
"""

import logging
import math
import os
import socket
import threading
import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from queue import Empty, SimpleQueue

from . import _proto as pb
from . import _signals
from ._errors import HighwaterError, UnavailableError
from ._jobs import Job, Lock, Outcome
from ._time import backoffs, to_seconds
from ._transport import ATTEMPT_TIMEOUT_S, Method, Transport

_GET = Method("QueueService/Get", pb.QueueServiceGetResponse)
_RECEIVE = Method("QueueService/Receive", pb.QueueServiceReceiveResponse)
_SETTLE = Method("QueueService/Acknowledge", pb.QueueServiceAcknowledgeResponse, writes=True)
_RELEASE = Outcome(pb.SETTLE_ACTION_RELEASE)
_EXTEND = Outcome(pb.SETTLE_ACTION_EXTEND)
# Without a delay, the broker would return a suspect with the next response.
_RELEASE_SUSPECT = Outcome(pb.SETTLE_ACTION_RELEASE, delay_ms=5_000)

# A cancelled receive could leave jobs locked, so a shutdown waits for it.
_RECEIVE_WAIT_MS = 1_000
_FLUSH_TIMEOUT_S = 3
_SETTINGS_AGE_S_MAX = 5
_PREFETCH_WINDOW_S = 0.1
_WAITING_S_MAX = 1
_UNCONFIRMED_MAX = 1_000
_RENEWAL_CHECK_S = 0.25
_WATCH_S = 0.1
# The worker fails once handlers without a lock have held every slot for this long.
_STUCK_S_MAX = 30
# Below this feature level, a new leader keeps only the locks that are renewed within 2 s.
_STORED_LOCKS_LEVEL = 7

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
        transport: Transport,
        queue: str,
        concurrency: int,
        prefetch: int,
        shutdown_timeout_s: float,
        start: Callable[[Job], None],
    ):
        """`start` must not block, and must lead to one call of `finish`."""
        self._transport, self._concurrency, self._start = transport, concurrency, start
        self._name = f"{transport.settings.client_id}@{socket.gethostname()}:{os.getpid()}"
        self.queue = pb.Queue(name=queue)
        self._shutdown_timeout_s = shutdown_timeout_s
        self._lock_s = 1.0
        self._refresh_at = 0.0

        self._mutex = threading.Lock()
        self._has_room = threading.Condition(self._mutex)
        self._has_outcomes = threading.Condition(self._mutex)
        self._has_drained = threading.Condition(self._mutex)
        self._held: set[Lock] = set()
        self._waiting: deque[Job] = deque()
        self._running: dict[Lock, _Slot] = {}
        # The start times of the jobs that finished last.
        self._recent_starts: deque[float] = deque(maxlen=prefetch)
        self._finished: dict[Lock, Outcome] = {}
        # A job that may crash the process runs alone, so that it costs no other job a delivery.
        self._suspect: Lock | None = None
        # The jobs that the last suspect waited for in vain. No other suspect waits for them.
        self._blockers: set[Lock] = set()
        self._stuck_since: float | None = None

        self._stop_requests: SimpleQueue[None] = SimpleQueue()
        self._stopping, self._closed = threading.Event(), threading.Event()
        self._error: Exception | None = None

    def run(self) -> None:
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
        if self._error:
            raise self._error

    def stop(self) -> None:
        # Unlike locks and events, SimpleQueue is safe in a signal handler.
        self._stop_requests.put(None)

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
        if not self.has_timed_out(job) and job.lock_lost:
            self._log_lost_lock(job)
        with self._mutex:
            slot = self._running.pop(job._lock)
            self._recent_starts.append(slot.started_at)
            self._stuck_since = None
            if not slot.has_timed_out:
                self._record(job, outcome)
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
                        logger.warning(message, name, self.queue.name, failures, error)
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
        log_fatal(self.queue.name, error)
        self.stop()

    def _record(self, job: Job, outcome: Outcome) -> None:
        self._finished[job._lock] = outcome
        self._has_outcomes.notify()

    def _advance(self) -> None:
        """Starts or releases waiting jobs. Call it with the mutex after every change."""
        now = time.monotonic()
        while self._waiting:
            job = self._waiting[0]
            if self._stopping.is_set() or job.lock_lost:
                self._record(job, _RELEASE)
            elif job._lock is self._suspect and (blockers := self._blockers_of(job)):
                has_waited = now - job._lock.received_at > _WAITING_S_MAX
                if has_waited:
                    self._blockers = blockers
                elif blockers.isdisjoint(self._blockers):
                    break
                self._record(job, _RELEASE_SUSPECT)
            elif len(self._running) < self._concurrency:
                self._start(job)
                self._running[job._lock] = _Slot(job, now)
            elif now - job._lock.received_at > _WAITING_S_MAX:
                self._record(job, _RELEASE)
            else:
                break
            self._waiting.popleft()
        self._has_room.notify()

    def _blockers_of(self, suspect: Job) -> set[Lock]:
        """Returns the other jobs that a crash would cost a delivery."""
        return {it for it in self._held if it is not suspect._lock and not it.is_lost}

    def _watch(self) -> None:
        if self._closed.wait(_WATCH_S):
            return
        now = time.monotonic()
        with self._mutex:
            slots = list(self._running.values())
            # A suspect that hangs must not keep the other slots empty.
            alone = self._running.get(self._suspect) if self._suspect else None
            if alone and now - alone.started_at > self._lock_s:
                self._suspect = None
            if sum(it.is_lost for it in self._running) < self._concurrency:
                self._stuck_since = None
            elif self._stuck_since is None:
                self._stuck_since = now
            is_stuck = self._stuck_since is not None and now - self._stuck_since > _STUCK_S_MAX
            self._advance()
        for slot in slots:
            if now >= slot.deadline:
                self.time_out(slot.job)
            elif slot.job.lock_lost:
                self._log_lost_lock(slot.job)
        if is_stuck and not self._stopping.is_set():
            # Waiting any longer for these handlers would only delay the restart.
            self._shutdown_timeout_s = 0
            raise HighwaterError(
                "WORKER_STUCK",
                f"every slot has been held for {_STUCK_S_MAX:g} s by a handler that exceeded its "
                "time limit or lost its lock; restart the process",
            )

    def _log_lost_lock(self, job: Job) -> None:
        lock = job._lock
        with self._mutex:
            if lock.is_loss_logged or lock not in self._running or self._closed.is_set():
                return
            lock.is_loss_logged = True
        logger.warning("lost the lock of %r while its handler runs; it may be delivered again", job)

    def _room(self) -> int:
        if self._suspect in self._held or len(self._finished) >= _UNCONFIRMED_MAX:
            return 0
        since = time.monotonic() - _PREFETCH_WINDOW_S
        prefetch = sum(started_at > since for started_at in self._recent_starts)
        # Waiting for half of the prefetched jobs to start keeps the requests large.
        if len(self._waiting) > prefetch // 2:
            return 0
        return self._concurrency + prefetch - len(self._running) - len(self._waiting)

    def _refresh(self) -> None:
        self._transport.refresh()
        request = pb.QueueServiceGetRequest(name=self.queue.name, definition_only=True)
        queue = self._transport.attempt(_GET, request, ATTEMPT_TIMEOUT_S)[0].queue
        # With the first ID, the broker rejects this worker's receipts if the queue is re-created.
        queue.id = self.queue.id or queue.id
        self.queue, self._lock_s = queue, to_seconds("lock", queue.settings["lock"])

    def _receive(self) -> None:
        if not self.queue.id or time.monotonic() >= self._refresh_at:
            try:
                self._refresh()
            finally:
                self._refresh_at = time.monotonic() + _SETTINGS_AGE_S_MAX
        with self._mutex:
            if self._stopping.is_set():
                return
            if (count := self._room()) <= 0:
                self._has_room.wait(_WAITING_S_MAX / 2)
                self._advance()
                return
        request = pb.QueueServiceReceiveRequest(
            queue=self.queue.name,
            queue_id=self.queue.id,
            count_max=count,
            wait_ms_max=_RECEIVE_WAIT_MS,
            worker=self._name,
        )
        timeout_s = _RECEIVE_WAIT_MS / 1000 + ATTEMPT_TIMEOUT_S
        response, call = self._transport.attempt(_RECEIVE, request, timeout_s)
        now, topic, lock_s = time.monotonic(), response.topic, response.lock_ms / 1000
        jobs = [Job(topic, it, Lock(it.receipt, now, lock_s)) for it in response.messages]
        with self._mutex:
            if jobs and ("highwater-must-drain", "true") in call.initial_metadata():
                self._suspect = jobs[0]._lock
            self._held.update(job._lock for job in jobs)
            self._waiting.extend(jobs)
            self._advance()

    def _settle(self) -> None:
        with self._mutex:
            self._has_outcomes.wait_for(lambda: self._finished or self._closed.is_set())
            if self._closed.is_set():
                return
            outcomes = dict(islice(self._finished.items(), _UNCONFIRMED_MAX))
        try:
            failures = self._send(outcomes, ATTEMPT_TIMEOUT_S)
        except HighwaterError as error:
            if not error.retriable:
                self._forget(outcomes)
            raise
        self._forget(it for it in outcomes if it not in failures or not failures[it].retriable)
        lost = [it for lock, it in failures.items() if not (it.retriable or lock.is_loss_logged)]
        if lost:
            logger.warning("%d jobs may be delivered again: %s", len(lost), lost[0].message)
        _raise_retriable(failures)

    def _forget(self, locks: Iterable[Lock]) -> None:
        with self._mutex:
            for lock in locks:
                del self._finished[lock]
                self._held.remove(lock)
            self._advance()
            self._has_drained.notify()

    def _renew(self) -> None:
        if self._closed.wait(min(self._lock_s / 10, _RENEWAL_CHECK_S)):
            return
        now, lock_s = time.monotonic(), self._lock_s
        share = 1 / 3 if self._transport.feature_level >= _STORED_LOCKS_LEVEL else 0
        with self._mutex:
            live = [it for it in self._held if not it.is_lost]
        if not (
            due := [it for it in live if now - it.renewed_at > share * min(it.duration_s, lock_s)]
        ):
            return
        # This leaves time for another node if the current one hangs.
        timeout_s = min(max(lock_s / 4, _RENEWAL_CHECK_S), ATTEMPT_TIMEOUT_S)
        failures = self._send(dict.fromkeys(due, _EXTEND), timeout_s)
        for lock in due:
            if lock not in failures:
                lock.renewed_at, lock.duration_s = now, lock_s
            elif not failures[lock].retriable:
                lock.is_lost = True
        _raise_retriable(failures)

    def _send(
        self, outcomes: Mapping[Lock, Outcome], timeout_s: float
    ) -> dict[Lock, pb.ErrorDetail]:
        receipts = defaultdict(list)
        for lock, outcome in outcomes.items():
            receipts[outcome].append(pb.QueueReceipt.FromString(lock.receipt))
        request = pb.QueueServiceAcknowledgeRequest(queue=self.queue.name, queue_id=self.queue.id)
        for outcome, same in receipts.items():
            request.settlements.add(receipts=same, **outcome._asdict())
        address = self._transport.address
        response, _ = self._transport.attempt(_SETTLE, request, timeout_s)
        if any(failure.error.retriable for failure in response.failures):
            # The node may be cut off from the leaders.
            self._transport.fail_over(address)
        errors = {
            receipt.SerializeToString(): failure.error
            for failure in response.failures
            for receipt in failure.receipts
        }
        return {lock: errors[lock.receipt] for lock in outcomes if lock.receipt in errors}


def log_fatal(queue: str, error: Exception) -> None:
    """Logs why `run` fails, because a task's exception stays unseen until the task is awaited."""
    traceback = None if isinstance(error, HighwaterError) else error
    logger.error("the worker of queue %r is stopping: %s", queue, error, exc_info=traceback)


def _raise_retriable(failures: Mapping[Lock, pb.ErrorDetail]) -> None:
    for error in failures.values():
        if error.retriable:
            raise UnavailableError(error.reason, error.message, error.metadata)
