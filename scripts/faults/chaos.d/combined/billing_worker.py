"""A worker process of `billing.py`. It exits after a fatal error, and the workload restarts it.

python -m combined.billing_worker NAME SETTINGS_JSON
"""

import faulthandler
import json
import random
import sys
import time
from collections.abc import Mapping
from functools import partial
from typing import Any

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition
from librdkafka_transactions import (
    ABORT_PROBABILITY,
    CLIENT_SETTINGS,
    TransactionalProducer,
    poll_message,
    retry,
)

from .clients import delivered_position
from .ledger import Event, Position

# The kind of event that each order causes, by topic.
OUTPUTS = {"accounts": "bill", "shipments": "shipment"}
BATCH_INTERVAL_S = 0.5
# librdkafka 2.16 hangs in send_offsets_to_transaction if the group's coordinator disappears from the
# metadata. The worker then logs its stack and exits, as it would under a liveness probe.
STALL_S_MAX = 20


def output_for(order: Event, kind: str) -> Event:
    return order._replace(id=f"{kind}-{order.id}")


def to_event(message: Message) -> Event:
    name = dict(message.headers() or ())["id"]
    assert isinstance(name, bytes)
    return Event(name.decode(), (message.key() or b"").decode(), message.value())


def write_outputs(
    consumer: Consumer, orders: Mapping[Position, Event], producer: Producer
) -> bool:
    for order in orders.values():
        for topic, kind in OUTPUTS.items():
            output = output_for(order, kind)
            producer.produce(topic, output.value, output.key, headers={"id": output.id})
    ends = {it.partition: it.offset + 1 for it in sorted(orders)}
    offsets = [TopicPartition("orders", *it) for it in ends.items()]
    retry(
        partial(
            producer.send_offsets_to_transaction,
            offsets,
            consumer.consumer_group_metadata(),
        )
    )
    # An abort discards what has not been sent, and readers would have nothing to skip.
    producer.flush()
    return random.random() >= ABORT_PROBABILITY


def assign(consumer: Consumer, partitions: list[TopicPartition]) -> None:
    """Starts new partitions at 0. With `auto.offset.reset`, librdkafka can rewind after a rebalance."""
    committed = consumer.committed(partitions) if partitions else []
    for it in committed:
        if it.error:
            raise KafkaException(it.error)
    consumer.assign(
        [TopicPartition(it.topic, it.partition, max(it.offset, 0)) for it in committed]
    )


def run(name: str, settings: Mapping[str, Any]) -> None:
    producer = TransactionalProducer(settings, name)
    consumer = Consumer(
        {
            **settings,
            "group.id": "billing",
            "group.instance.id": name,
            "session.timeout.ms": 10000,
            "heartbeat.interval.ms": 1000,
            "isolation.level": "read_committed",
            "auto.offset.reset": "error",
            "enable.auto.commit": False,
        }
    )
    # Polled and not yet committed. After a rebalance, the committed offsets apply again.
    orders: dict[Position, Event] = {}
    consumer.subscribe(
        ["orders"], on_assign=assign, on_revoke=lambda *_: orders.clear()
    )
    while True:
        faulthandler.dump_traceback_later(STALL_S_MAX, exit=True)
        deadline = time.monotonic() + BATCH_INTERVAL_S
        while (remaining_s := deadline - time.monotonic()) > 0:
            if (message := poll_message(consumer, remaining_s)) is not None:
                orders[delivered_position(message)] = to_event(message)
        if orders and producer.transact(partial(write_outputs, consumer, orders)):
            orders.clear()


if __name__ == "__main__":
    run(sys.argv[1], {**CLIENT_SETTINGS, **json.loads(sys.argv[2])})
