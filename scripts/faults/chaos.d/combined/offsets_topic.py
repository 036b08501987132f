"""Reads `__consumer_offsets` in Kafka's format, as a lag monitor does (ADR 123)."""

import time
from collections.abc import Iterator
from contextlib import closing

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition

from .clients import TIMEOUT_S, Client, RequestFailed
from .feature import PARTITIONS

TOPIC = "__consumer_offsets"
SETTINGS = {
    # librdkafka requires a group, which this consumer never joins.
    "group.id": "lag-monitor",
    "enable.auto.commit": False,
    "enable.partition.eof": True,
    "auto.offset.reset": "earliest",
    # The topic also holds the offsets of aborted transactions.
    "isolation.level": "read_committed",
    "check.crcs": True,
    "fetch.wait.max.ms": 50,
    "log_level": 0,
}


def read_offsets_topic(client: Client) -> Iterator[tuple[bytes, bytes | None]]:
    """Yields the key and the value of each committed record."""
    unread = set(range(PARTITIONS))
    deadline = time.monotonic() + TIMEOUT_S
    with closing(Consumer(client.kafka_settings() | SETTINGS)) as consumer:
        consumer.assign([TopicPartition(TOPIC, it, OFFSET_BEGINNING) for it in unread])
        while unread:
            message = consumer.poll(max(0, deadline - time.monotonic()))
            if message is None:
                raise RequestFailed(f"Fetch from {TOPIC} {unread} timed out")
            if (error := message.error()) is None:
                yield message.key() or b"", message.value()
            elif error.code() == KafkaError._PARTITION_EOF:
                unread -= {message.partition()}
            else:
                raise RequestFailed(f"Fetch from {TOPIC}: {error}")
