"""A call with one request and many responses.

It has its own connection. A node serves 200 calls on each, so streams could block all other calls.
"""

import math
import threading
import time
import weakref
from collections.abc import Iterator
from typing import Any

import grpc
from google.protobuf.message import Message

from ._errors import UnavailableError, from_grpc
from ._transport import Transport

_WATCH_S = 0.25


class Stream[R: Message]:
    """Connects to the transport's current node. Closing the transport closes the stream."""

    def __init__(self, transport: Transport, path: str, request: Message, response: type[R]):
        self.responses = 0
        self._transport, self._path = transport, path
        self._request, self._response = request, response
        self._node = transport.connect()
        self.address = self._node.address
        self._call: Iterator[R] | None = None
        self._deadline = math.inf
        self._closed = threading.Event()
        watched = weakref.ref(self), self._closed, self._node.channel
        threading.Thread(target=_watch, args=watched, name="highwater-stream", daemon=True).start()

    def receive(self, timeout_s: float) -> R:
        """Returns the next response. The first call sends the request."""
        self._transport.check_usable()
        self._deadline = time.monotonic() + timeout_s
        try:
            self._call = self._call or self._start(timeout_s)
            response = next(self._call, None)
        except (grpc.RpcError, ValueError) as failure:
            if self._closed.is_set():
                why = f"{self.address}: no response within {timeout_s:.3g} s"
                raise UnavailableError("TIMEOUT", why) from None
            if isinstance(failure, ValueError):
                raise
            raise from_grpc(failure, self.address, writes=False) from None
        finally:
            self._deadline = math.inf
        if response is None:
            raise UnavailableError("UNREACHABLE", f"{self.address} has ended the stream")
        self.responses += 1
        return response

    def close(self) -> None:
        """Makes `receive` fail. Any thread may call it."""
        self._closed.set()

    def _start(self, timeout_s: float) -> Iterator[R]:
        self._transport.verify(self._node, timeout_s)
        stub: grpc.StreamStreamMultiCallable[bytes, R] = self._node.channel.stream_stream(
            self._path, None, self._response.FromString
        )
        requests = _send_and_stay_open(self._request.SerializeToString(), self._closed)
        return stub(requests, None, self._transport.settings.headers())


def _send_and_stay_open(request: bytes, closed: threading.Event) -> Iterator[bytes]:
    """Delays the half-close, at which a proxy such as Envoy starts its response timeout.

    A thread of gRPC runs this. It must not refer to the stream, which could then not be dropped.
    """
    yield request
    closed.wait()


def _watch(
    stream: weakref.ref[Stream[Any]], closed: threading.Event, channel: grpc.Channel
) -> None:
    """Closes the channel once its stream is closed, dropped or late: gRPC's reads never time out."""

    def is_live(it: Stream[Any] | None) -> bool:
        return it is not None and not it._transport.is_closed and time.monotonic() < it._deadline

    while not closed.wait(_WATCH_S) and is_live(stream()):
        pass
    closed.set()
    channel.close()
