"""Publishes each line of its input as an event, and prints the event's position."""

import json
import sys
import time
import uuid

import grpc
import pubsub_pb2 as pb
from pubsub_pb2_grpc import PubSubServiceStub

RETRIES = {
    "name": [{"service": "highwater.pubsub.v1.PubSubService", "method": "Publish"}],
    "retryPolicy": {
        "maxAttempts": 5,
        "initialBackoff": "0.5s",
        "maxBackoff": "5s",
        "backoffMultiplier": 2,
        "retryableStatusCodes": ["UNAVAILABLE"],
    },
}
OPTIONS = [
    # The default is invalid for a list of nodes, such as ipv4:10.0.0.1:7420,10.0.0.2:7420.
    ("grpc.default_authority", "localhost"),
    # Pings detect a frozen node. The C core ignores grpc.keepalive_timeout_ms for this.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.http2.ping_timeout_ms", 5_000),
    ("grpc.service_config", json.dumps({"methodConfig": [RETRIES]})),
    # By default, gRPC retries no request above 256 KiB.
    ("grpc.per_rpc_retry_buffer_size", 25 << 20),
]


def publish(stub: PubSubServiceStub, topic: str, event: pb.Event) -> pb.Position:
    """Retries for two minutes. The idempotency key keeps a retry from storing the event twice."""
    request = pb.PublishRequest(topic=topic, events=[event], idempotency_key=str(uuid.uuid4()))
    deadline = time.monotonic() + 120
    while True:
        try:
            timeout = deadline - time.monotonic()
            return stub.Publish(request, timeout=timeout, wait_for_ready=True).positions[0]
        except grpc.RpcError as error:
            # An outage can outlast gRPC's five attempts, and a proxy can change the code.
            if error.code().name not in ("UNAVAILABLE", "CANCELLED", "INTERNAL", "UNKNOWN"):
                raise
            print(f"retrying: {error.code().name}: {error.details()}", file=sys.stderr)
            time.sleep(1)


if len(sys.argv) != 4:
    sys.exit("usage: publisher.py ADDRESS TOPIC KEY")
with grpc.insecure_channel(sys.argv[1], OPTIONS) as channel:
    stub = PubSubServiceStub(channel)
    for line in sys.stdin.buffer:
        event = pb.Event(key=sys.argv[3].encode(), value=line.rstrip(b"\r\n"))
        position = publish(stub, sys.argv[2], event)
        print(f"{position.partition}:{position.offset}", flush=True)
