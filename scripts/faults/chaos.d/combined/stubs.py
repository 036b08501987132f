"""A client of `PubSubService` that has only the generated stubs and one address."""

import queue
import threading
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import grpc
import pubsub_pb2 as messages
from pubsub_pb2_grpc import PubSubServiceStub

from .clients import RequestFailed
from .deliveries import Outcome
from .ledger import Event, Position, Record

# Ends a call to a frozen node. An idle stream gets a response every 2 s.
SILENCE_S_MAX = 10
POLL_INTERVAL_S = 0.2
# Channels would otherwise share a connection, and so a node.
CHANNEL_OPTIONS = (("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0))


class CallFailed(RequestFailed):
    """A call ended with the status `code`."""

    def __init__(self, method: str, code: str, details: str | None):
        super().__init__(f"{method}: {code}: {details}")
        self.code = code


def to_position(position: Any) -> Position:
    return Position(position.partition, position.offset)


def to_record(delivery: Any) -> Record:
    event = delivery.event
    headers = {it.name: it.value.decode() for it in event.headers}
    return Record(
        Event(headers.get("id", "(no ID)"), event.key.decode(), event.value),
        to_position(delivery.position),
    )


class Connection:
    """One connection, for which the proxy chooses a node."""

    def __init__(self, address: str, key_file: Path):
        self.channel = grpc.insecure_channel(address, CHANNEL_OPTIONS)
        self.stub = PubSubServiceStub(self.channel)
        self.metadata = (("authorization", f"Bearer {key_file.read_text().strip()}"),)

    def publish(self, topic: str, events: Sequence[Event]) -> list[Position]:
        """The first event's ID is the idempotency key."""
        request = messages.PublishRequest(topic=topic, idempotency_key=events[0].id)
        for it in events:
            header = messages.Header(name="id", value=it.id.encode())
            request.events.add(key=it.key.encode(), value=it.value, headers=[header])
        try:
            response = self.stub.Publish(
                request, timeout=SILENCE_S_MAX, metadata=self.metadata
            )
        except grpc.RpcError as error:
            raise CallFailed("Publish", error.code().name, error.details()) from error
        return list(map(to_position, response.positions))

    def close(self) -> None:
        self.channel.close()


class Stream:
    """A call of Subscribe, which owns its connection. Takes the fields of `Open`."""

    def __init__(self, connection: Connection, **fields: object):
        self.connection = connection
        # In both queues, None marks the end.
        self.requests: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self.responses: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self.requests.put(messages.SubscribeRequest(open=messages.Open(**fields)))
        self.call = connection.stub.Subscribe(
            iter(self.requests.get, None), metadata=connection.metadata
        )
        self.heard_at = time.monotonic()
        # As the node has confirmed it. An older node ignores the request for one.
        self.has_deadline = False
        self.is_confirmed = self.is_sending_closed = self.has_ended = False
        threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        try:
            for it in self.call:
                self.responses.put(it)
        except grpc.RpcError as error:
            code = error.code().name
            self.responses.put(CallFailed("Subscribe", code, error.details()))
        self.responses.put(None)

    def poll(self) -> Iterator[Any]:
        """Yields the next response if one comes soon. The first one is always waited for."""
        try:
            response = self.responses.get(
                timeout=POLL_INTERVAL_S if self.is_confirmed else SILENCE_S_MAX
            )
        except queue.Empty:
            if time.monotonic() - self.heard_at >= SILENCE_S_MAX:
                raise RequestFailed("Subscribe: the node is silent") from None
            return
        if isinstance(response, CallFailed):
            raise response
        if response is None:
            if not self.is_sending_closed:
                raise CallFailed("Subscribe", "OK", "the stream ended without cause")
            self.has_ended = True
            return
        self.heard_at, self.is_confirmed = time.monotonic(), True
        self.has_deadline |= response.open.ack_deadline_ms > 0
        yield response

    def settle(self, outcomes: Sequence[tuple[str, Outcome]], delay_ms: int) -> None:
        request = messages.SubscribeRequest()
        for receipt, outcome in outcomes:
            request.settlements.add(
                receipt=receipt,
                outcome=f"OUTCOME_{outcome.name}",
                delay_ms=delay_ms if outcome is Outcome.POSTPONE else 0,
            )
        self.requests.put(request)

    def extend(self, receipt: str) -> None:
        request = messages.SubscribeRequest()
        request.settlements.add(receipt=receipt, outcome="OUTCOME_EXTEND")
        self.requests.put(request)

    def close_sending(self) -> None:
        self.is_sending_closed = True
        self.requests.put(None)

    def close(self) -> None:
        self.call.cancel()
        self.close_sending()
        self.connection.close()
