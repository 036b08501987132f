"""Commits, aborts and commits a transaction, and prints the events that a committed reader receives."""

import sys
from importlib import import_module
from typing import Any

kafka: Any = import_module("confluent_kafka")
bootstrap, topic = sys.argv[1:]

producer = kafka.Producer({"bootstrap.servers": bootstrap, "transactional.id": topic})
producer.init_transactions()
for value in ("first", "aborted", "last"):
    producer.begin_transaction()
    producer.produce(topic, value)
    # An abort would discard an event that has not been sent yet.
    producer.flush()
    if value == "aborted":
        producer.abort_transaction()
    else:
        producer.commit_transaction()

consumer = kafka.Consumer({"bootstrap.servers": bootstrap, "group.id": topic, "isolation.level": "read_committed"})
consumer.assign([kafka.TopicPartition(topic, 0, kafka.OFFSET_BEGINNING)])
received = ""
while received != "last":
    event = consumer.poll()
    if event.error() is None:
        received = event.value().decode()
        print(received)
consumer.close()
