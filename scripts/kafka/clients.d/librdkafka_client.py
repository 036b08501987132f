"""Publishes numbered events and reads them in a group of two, of which one goes without a word."""

import sys
import time

from confluent_kafka import Consumer, Producer

bootstrap, topic, count = sys.argv[1], sys.argv[2], int(sys.argv[3])
failures: list[str] = []


def consumer() -> Consumer:
    member = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": f"{topic}-readers",
            "auto.offset.reset": "earliest",
            "session.timeout.ms": 6000,
            "partition.assignment.strategy": "cooperative-sticky",
            # Only this refresh ends the wait of a member whose first Metadata request died with its node.
            "topic.metadata.refresh.interval.ms": 5000,
            # A failed run keeps its output, and only this log explains a member that stopped reading.
            "debug": "cgrp,consumer",
        }
    )
    member.subscribe([topic])
    return member


def read(member: Consumer, seen: set[int]) -> None:
    message = member.poll(0.01)
    if message is not None and message.error() is None:
        seen.add(int(message.value()))


producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "compression.type": "zstd"})
members = [consumer(), consumer()]
seen: set[int] = set()
started = time.monotonic()
for number in range(count):
    producer.produce(
        topic, key=str(number % 100), value=str(number), on_delivery=lambda error, _: error and failures.append(str(error))
    )
    producer.poll(0)
    if number % 20 == 0:
        for member in members:
            read(member, seen)
    if number == count // 2:
        members.pop().close()
    time.sleep(max(0.0, started + 6 * number / count - time.monotonic()))
if producer.flush(60) or failures:
    sys.exit(f"not published: {failures[:3]}")
patience = time.monotonic() + 60
while len(seen) < count and time.monotonic() < patience:
    read(members[0], seen)
members[0].close()
if len(seen) != count:
    sys.exit(f"{len(seen)} of {count} events read")
print(f"{len(seen)} of {count} events read")
