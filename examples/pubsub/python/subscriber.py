"""Prints and acknowledges the events of a named subscription."""

import contextlib
import os
import sys
import time
from queue import SimpleQueue
from threading import Event, Thread
from typing import cast

import grpc
import pubsub_pb2 as pb
from pubsub_pb2_grpc import PubSubServiceStub

OPTIONS = [
    ("grpc.default_authority", "localhost"),  # The default is invalid for a list of nodes.
    ("grpc.max_receive_message_length", 24 << 20),
    ("grpc.use_local_subchannel_pool", 1),  # Otherwise channels share their connections.
]
# The outcome for each receipt, until the broker reports it as settled or lost.
held: dict[str, pb.Outcome] = {}


def subscribe(channel: grpc.Channel, settings: pb.Open) -> grpc.Call:
    """Handles events until the stream ends, and returns the finished call."""
    requests: SimpleQueue[pb.SubscribeRequest | None] = SimpleQueue()
    deliveries: SimpleQueue[pb.Delivery | None] = SimpleQueue()
    left = [pb.Settlement(receipt=receipt, outcome=held[receipt]) for receipt in held]
    requests.put(pb.SubscribeRequest(open=settings, settlements=left))
    stream = PubSubServiceStub(channel).Subscribe(iter(requests.get, None))
    responded = Event()

    def watch() -> None:
        while responded.wait(10):  # A live node responds every 2 s.
            responded.clear()
        stream.cancel()

    def read() -> None:
        with contextlib.suppress(grpc.RpcError):
            for response in stream:
                responded.set()
                for receipt in [*response.settled, *response.lost]:
                    held.pop(receipt, None)
                for delivery in response.deliveries:
                    held[delivery.receipt] = pb.OUTCOME_POSTPONE
                    deliveries.put(delivery)
        deliveries.put(None)

    Thread(target=watch, daemon=True).start()
    Thread(target=read, daemon=True).start()  # Keeps reading while a handler runs.
    while delivery := deliveries.get():
        if delivery.receipt in held and stream.is_active():
            line = delivery.event.key + b" " + delivery.event.value
            print(line.decode(errors="replace"), flush=True)
            held[delivery.receipt] = pb.OUTCOME_ACKNOWLEDGE
            done = pb.Settlement(receipt=delivery.receipt, outcome=pb.OUTCOME_ACKNOWLEDGE)
            requests.put(pb.SubscribeRequest(settlements=[done]))
    requests.put(None)
    return cast(grpc.Call, stream)


if len(sys.argv) != 4:
    sys.exit("usage: subscriber.py ADDRESS TOPIC SUBSCRIPTION")
settings = pb.Open(
    topic=sys.argv[2],
    subscription=sys.argv[3],
    ordered=True,
    in_flight_max=10,
    ack_deadline_ms=30_000,
    client_name=f"python-{os.getpid()}",
)
while True:
    # A new connection may reach another node.
    with grpc.insecure_channel(sys.argv[1], OPTIONS) as channel:
        call = subscribe(channel, settings)
    if call.code().name not in ("UNAVAILABLE", "CANCELLED", "INTERNAL", "UNKNOWN"):
        sys.exit(f"{call.code().name}: {call.details()}")
    print(f"reconnecting: {call.code().name}: {call.details()}", file=sys.stderr)
    time.sleep(1)
