"""Every event of a topic, from a stream that is resumed at its cursor on any node.

The consumer drives it: only a consumer that waits reads a response, or reconnects. A slow one is
therefore held back by gRPC's flow control, and never looks like a silent node.
"""

import asyncio
import logging
import threading
import time
from collections import deque
from concurrent.futures import Future
from datetime import datetime
from typing import Self

from . import _proto as pb
from ._cursor import Cursor
from ._errors import HighwaterError, MissedEventsError, missed_events
from ._events import Record
from ._proto import pubsub_pb2 as pubsub
from ._stream import Stream
from ._time import backoffs, from_unix_ms, to_unix_ms
from ._transport import Transport

_SUBSCRIBE = "/highwater.pubsub.v1.PubSubService/Subscribe"
# A node sends a response every 2 s.
_SILENCE_S = 6.0
_SILENCE_S_MAX = 60.0
# After a cancellation, the stream stays open this long, because `wait_for` may be polling it.
_LINGER_S = 1.0

logger = logging.getLogger("highwater_client")


class _Outage:
    """The failures since a stream last made progress."""

    def __init__(self) -> None:
        self.failures = 0
        self.silence_s = _SILENCE_S
        self.cause: HighwaterError | None = None
        self._delays = backoffs()

    def add(self, error: HighwaterError) -> float:
        """Counts a failure, and returns the backoff."""
        self.failures += 1
        if error.reason == "TIMEOUT":
            # A large event on a slow link may need longer.
            self.silence_s = min(2 * self.silence_s, _SILENCE_S_MAX)
        # A broker's explanation is more useful than that the next node did not respond.
        if not self.cause or error.reason not in ("UNREACHABLE", "TIMEOUT"):
            self.cause = error
        return next(self._delays)


class Subscription:
    """An iterator of a topic's events, for one thread. `Client.subscribe` returns it.

    At a gap, it raises `MissedEventsError` once, and stays open.
    """

    def __init__(self, transport: Transport, topic: str, start: str | datetime, filter: str | None):
        if isinstance(start, datetime):
            start = from_unix_ms(to_unix_ms("start", start)).isoformat()
        if not isinstance(start, str) or not start:
            raise ValueError(f"start must be 'start', 'end', a datetime or a cursor, not {start!r}")
        self._transport = transport
        self._open = pubsub.Open(topic=topic, filter=filter)
        # This follows the last response, and `_cursor` the last one that was handled.
        self._received = Cursor.parse(start)
        self._cursor = ""
        # Replaces `_cursor` at the next read, which shows that the last event was handled.
        self._pending_cursor = ""
        self._open_deadline = transport.deadline()
        self._records = deque[Record | MissedEventsError]()
        self._stream: Stream[pubsub.SubscribeResponse] | None = None
        self._error: Exception | None = None
        self._closed = threading.Event()
        self._outage = _Outage()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Record:
        while not (record := self._take()):
            if self._has_ended():
                raise StopIteration
            self._advance()
        return record

    @property
    def cursor(self) -> str:
        """A `start` that skips no unhandled event. It may repeat the last few.

        An event or a gap counts as handled once the loop requests the next event.
        """
        return self._cursor

    def close(self) -> None:
        """Ends the iteration. Any thread may call it."""
        self._closed.set()
        self._disconnect()

    def _is_closed(self) -> bool:
        return self._closed.is_set() or self._transport.is_closed

    def _has_ended(self) -> bool:
        """Raises the error that has ended the subscription, if any."""
        if self._error:
            raise self._error
        return self._is_closed()

    def _is_opening(self) -> bool:
        self._transport.check_usable()
        return not self._has_ended() and not self._cursor

    def _take(self) -> Record | None:
        if self._pending_cursor:
            self._cursor, self._pending_cursor = self._pending_cursor, ""
        if not self._records or self._is_closed():
            return None
        if len(self._records) == 1:
            self._pending_cursor = str(self._received)
        item = self._records.popleft()
        if isinstance(item, MissedEventsError):
            assert item.cursor
            self._pending_cursor = item.cursor
            raise item
        return item

    def _advance(self) -> None:
        """Receives one response, or fails once and backs off. An error is kept for the consumer."""
        if self._records:
            return
        try:
            self._receive()
        except Exception as error:  # noqa: BLE001 - `_has_ended` raises it
            if not self._is_closed():
                self._error = error
            self._disconnect()
        except BaseException:
            # A gRPC call cannot continue after an interrupted read.
            self._disconnect()
            raise

    def _receive(self) -> None:
        timeout_s = self._outage.silence_s
        if not self._cursor:
            timeout_s = min(timeout_s, self._open_deadline - time.monotonic())
        if not (stream := self._stream):
            self._open.start = self._received.start
            request = pubsub.SubscribeRequest(open=self._open)
            stream = Stream(self._transport, _SUBSCRIBE, request, pubsub.SubscribeResponse)
            self._stream = stream
        if self._is_closed():
            self._disconnect()
            return
        try:
            response = stream.receive(timeout_s)
        except HighwaterError as error:
            if stream is self._stream and not self._is_closed():
                self._disconnect()
                self._recover(stream.address, error)
            return
        # The first response only confirms the request.
        if stream.responses > 1:
            self._outage = _Outage()
        topic, before = self._open.topic, self._received
        records = deque[Record | MissedEventsError]()
        if gaps := before.new_gaps(response):
            records.append(missed_events(topic, dict(gaps), str(before.after_gaps(response))))
        records.extend(_to_record(topic, it) for it in response.deliveries)
        self._received = before.after(response)
        if records:
            self._records = records
        else:
            self._cursor = str(self._received)

    def _recover(self, address: str, error: HighwaterError) -> None:
        """Prepares the next attempt, or raises the error if there is none."""
        if not error.retriable:
            raise error
        self._transport.fail_over(address)
        outage = self._outage
        delay_s = outage.add(error)
        if not self._cursor and time.monotonic() + delay_s >= self._open_deadline:
            raise outage.cause or error
        if self._cursor and outage.failures.bit_count() == 1:
            message = "cannot receive events of topic %r (attempt %d); retrying: %s"
            logger.warning(message, self._open.topic, outage.failures, error)
        self._closed.wait(delay_s)

    def _disconnect(self) -> None:
        stream, self._stream = self._stream, None
        if stream:
            stream.close()


class AsyncSubscription:
    """`Subscription` for asyncio. Cancelling the wait for an event loses none."""

    def __init__(self, blocking: Subscription):
        self._blocking = blocking
        self._step: Future[None] | None = None
        self._linger: threading.Timer | None = None

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Record:
        self._stop_lingering()
        while not (record := self._blocking._take()):
            if self._blocking._has_ended():
                raise StopAsyncIteration
            await self._advance()
        return record

    @property
    def cursor(self) -> str:
        """Like `Subscription.cursor`."""
        return self._blocking.cursor

    async def close(self) -> None:
        """Ends the iteration. Any task may call it."""
        self._stop_lingering()
        self._blocking.close()

    async def _advance(self) -> None:
        """Advances in a thread, or waits for the one that a cancelled call has left running."""
        if not (step := self._step) or step.done():
            step = Future()
            # A running future cannot be cancelled.
            step.set_running_or_notify_cancel()
            threading.Thread(
                target=self._run, args=[step], name="highwater-subscribe", daemon=True
            ).start()
            self._step = step
        try:
            await asyncio.wrap_future(step)
        except asyncio.CancelledError:
            # The task may never return or close this. If it does return, the stream is resumed.
            self._linger = threading.Timer(_LINGER_S, self._blocking._disconnect)
            self._linger.daemon = True
            self._linger.start()
            raise

    def _run(self, step: Future[None]) -> None:
        self._blocking._advance()
        step.set_result(None)

    def _stop_lingering(self) -> None:
        if self._linger:
            self._linger.cancel()
            self._linger = None


def _to_record(topic: str, delivery: pubsub.Delivery) -> Record:
    event, position = delivery.event, delivery.position
    record = pb.FetchedRecord(
        offset=position.offset,
        timestamp_ms=delivery.timestamp_ms,
        key=event.key if event.HasField("key") else None,
        value=event.value if event.HasField("value") else None,
    )
    for it in event.headers:
        record.headers.add(key=it.name, value=None if it.null_value else it.value)
    # The broker omits this header if the event was published through PubSubService.
    if event.type and not any(it.key == "ce_type" for it in record.headers):
        record.headers.add(key="ce_type", value=event.type.encode())
    return Record(topic, position.partition, record)
