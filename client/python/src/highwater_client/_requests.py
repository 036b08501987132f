"""A worker's requests to its queue. Each is sent once, and the caller retries it."""

import os
import socket
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import NamedTuple

from . import _proto as pb
from ._errors import HighwaterError, MissedEventsError, UnavailableError, missed_events
from ._filters import covers
from ._jobs import Job, Lock, Outcome
from ._time import to_seconds
from ._transport import ATTEMPT_TIMEOUT_S, Method, Transport

_GET = Method("QueueService/Get", pb.QueueServiceGetResponse)
_RECEIVE = Method("QueueService/Receive", pb.QueueServiceReceiveResponse)
_SETTLE = Method("QueueService/Acknowledge", pb.QueueServiceAcknowledgeResponse, writes=True)

# A cancelled receive could leave jobs locked, so a shutdown waits for it. The wait also
# bounds how long the broker takes a worker that has become idle for busy.
_RECEIVE_WAIT_MS = 1_000
_BUSY = (("highwater-busy", "true"),)
_SETTINGS_AGE_S_MAX = 5


class Loss(NamedTuple):
    """A report of lost jobs. The queue repeats it until its locks are acknowledged."""

    error: MissedEventsError
    locks: list[Lock]


class QueueRequests:
    """Sends the requests, and keeps what their responses show about the queue and the cluster.

    Attributes:
        queue: The queue's definition. It has no ID before the first response.
        lock_s: The duration of a renewed lock.
        outage: The retriable error of the latest request, unless that succeeded.
    """

    def __init__(self, transport: Transport, queue: str):
        self.queue = pb.Queue(name=queue)
        self.lock_s = 1.0
        self.outage: UnavailableError | None = None
        self._transport = transport
        self._worker = f"{transport.settings.client_id}@{socket.gethostname()}:{os.getpid()}"
        self._refresh_at = 0.0
        self._filter: str | None = None

    @property
    def delivers_once(self) -> bool:
        return self.queue.settings.get("max_deliveries") == "1"

    @property
    def is_filter_wider(self) -> bool:
        """Whether the queue's filter is wider than the one that this client has declared."""
        declared, current = self._transport.declared_filters.get(self.queue.name), self._filter
        if declared is None or current is None:
            return False
        return covers(current, declared) and not covers(declared, current)

    def refresh_filter(self) -> None:
        """Notices a widening before the next refresh would."""
        if self._transport.declared_filters.get(self.queue.name) and not self.is_filter_wider:
            # The other requests report an error that persists.
            with suppress(HighwaterError):
                self._filter = self._get().settings.get("filter", "")

    def refresh_if_due(self) -> None:
        """Reads the queue's settings, and discovers the nodes."""
        if self.queue.id and time.monotonic() < self._refresh_at:
            return
        try:
            with self._noting_outage():
                self._transport.refresh()
                queue = self._get()
        finally:
            self._refresh_at = time.monotonic() + _SETTINGS_AGE_S_MAX
        self.outage = None
        # With the first ID, the broker rejects this worker's receipts if the queue is re-created.
        queue.id = self.queue.id or queue.id
        self.queue, self.lock_s = queue, to_seconds("lock", queue.settings["lock"])
        self._filter = queue.settings.get("filter", "")

    def receive(self, count: int, *, is_busy: bool) -> tuple[list[Job], bool, Loss | None]:
        """Returns up to `count` jobs, whether the only one must run alone, and any loss."""
        request = pb.QueueServiceReceiveRequest(
            queue=self.queue.name,
            queue_id=self.queue.id,
            count_max=count,
            wait_ms_max=_RECEIVE_WAIT_MS,
            worker=self._worker,
        )
        timeout_s = _RECEIVE_WAIT_MS / 1000 + ATTEMPT_TIMEOUT_S
        metadata = _BUSY if is_busy else ()
        with self._noting_outage():
            response, call = self._transport.attempt(_RECEIVE, request, timeout_s, metadata)
        self.outage = None
        now, topic, lock_s = time.monotonic(), response.topic, response.lock_ms / 1000
        jobs = [Job(topic, it, Lock(it.receipt, now, lock_s)) for it in response.messages]
        must_run_alone = bool(jobs) and ("highwater-must-drain", "true") in call.initial_metadata()
        if not response.resets:
            return jobs, must_run_alone, None
        error = missed_events(topic, {it.partition: it.next_offset for it in response.resets})
        locks = [Lock(it.receipt, now, lock_s) for it in response.resets]
        return jobs, must_run_alone, Loss(error, locks)

    def settle(
        self, outcomes: Mapping[Lock, Outcome], timeout_s: float = ATTEMPT_TIMEOUT_S
    ) -> dict[Lock, pb.ErrorDetail]:
        """Returns the error of each lock whose action failed."""
        receipts = defaultdict(list)
        for lock, outcome in outcomes.items():
            receipts[outcome].append(pb.QueueReceipt.FromString(lock.receipt))
        request = pb.QueueServiceAcknowledgeRequest(queue=self.queue.name, queue_id=self.queue.id)
        for outcome, same in receipts.items():
            request.settlements.add(receipts=same, **outcome._asdict())
        address = self._transport.address
        with self._noting_outage():
            response, _ = self._transport.attempt(
                _SETTLE, request, min(timeout_s, ATTEMPT_TIMEOUT_S)
            )
        self.outage = outage = first_retriable(it.error for it in response.failures)
        if outage:
            # The node may be cut off from the leaders.
            self._transport.fail_over(address)
        errors = {
            receipt.SerializeToString(): failure.error
            for failure in response.failures
            for receipt in failure.receipts
        }
        return {lock: errors[lock.receipt] for lock in outcomes if lock.receipt in errors}

    def _get(self) -> pb.Queue:
        request = pb.QueueServiceGetRequest(name=self.queue.name, definition_only=True)
        return self._transport.attempt(_GET, request, ATTEMPT_TIMEOUT_S)[0].queue

    @contextmanager
    def _noting_outage(self) -> Iterator[None]:
        try:
            yield
        except UnavailableError as error:
            self.outage = error
            raise


def first_retriable(errors: Iterable[pb.ErrorDetail]) -> UnavailableError | None:
    for error in errors:
        if error.retriable:
            return UnavailableError(error.reason, error.message, error.metadata)
    return None
