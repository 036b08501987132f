"""Runs transactional processors through an outage, and counts those that do not commit after it.

    outage.py SERVERS TOPIC

Prints a line once all have committed. After SIGUSR1, it waits for the cluster to recover, and
prints the number that hang and a summary.
"""

import os
import signal
import sys
import threading
import time
from collections.abc import Callable

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic  # type: ignore[attr-defined]

SERVERS, TOPIC = sys.argv[1:]
CONFIG: dict[str, str | int | float | bool] = {"bootstrap.servers": SERVERS, "log_level": 0}
VARIANTS = {"defaults": {}, "metadata.recovery.strategy=none": {"metadata.recovery.strategy": "none"}}
PROCESSORS_PER_VARIANT = 12
PARTITIONS = 3
START_TIMEOUT_S = 300
# Longer than the transaction timeout, after which a processor that can still fail has done so.
RECOVERY_TIMEOUT_S = 80


class Processor(threading.Thread):
    """Commits events and an offset in a loop, and replaces its producer after any error."""

    def __init__(self, name: str, variant: str):
        super().__init__(name=name, daemon=True)
        self.variant = variant
        # When the last transaction that committed began.
        self.succeeded_at = 0.0

    def run(self) -> None:
        consumer = Consumer({**CONFIG, "group.id": self.name})
        group = consumer.consumer_group_metadata()
        consumer.close()
        while True:
            try:
                self.transact(group)
            except KafkaException:
                time.sleep(1)

    def transact(self, group: object) -> None:
        producer = Producer({**CONFIG, **VARIANTS[self.variant], "transactional.id": f"tx-{self.name}"})
        producer.init_transactions()
        while True:
            began_at = time.monotonic()
            producer.begin_transaction()
            for partition in range(PARTITIONS):
                producer.produce(TOPIC, b"event", partition=partition)
            producer.send_offsets_to_transaction([TopicPartition(TOPIC, 0, 1)], group)
            producer.commit_transaction()
            self.succeeded_at = began_at
            time.sleep(0.2)


def within(seconds: int, condition: Callable[[], bool]) -> bool:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(1)
    return True


def is_replicated() -> bool:
    """Whether all replicas accept connections and are in sync. Creates the topic if necessary."""
    try:
        for server in SERVERS.split(","):
            admin = AdminClient({**CONFIG, "bootstrap.servers": server})
            topic = admin.list_topics(timeout=5).topics.get(TOPIC)
            if topic is None:
                admin.create_topics([NewTopic(TOPIC, PARTITIONS, 3)])[TOPIC].result()
            if topic is None or any(len(it.isrs) < 3 for it in topic.partitions.values()):
                return False
    except KafkaException:
        return False
    return True


def main() -> int:
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    if not within(START_TIMEOUT_S, is_replicated):
        return 1
    variants = list(VARIANTS) * PROCESSORS_PER_VARIANT
    processors = [Processor(f"{TOPIC}-{number}", it) for number, it in enumerate(sorted(variants))]
    for processor in processors:
        processor.start()
    if not within(START_TIMEOUT_S, lambda: all(it.succeeded_at for it in processors)):
        return 1
    print("running", flush=True)
    signal.sigwait([signal.SIGUSR1])
    if not within(START_TIMEOUT_S, is_replicated):
        return 1
    recovered_at = time.monotonic()
    within(RECOVERY_TIMEOUT_S, lambda: all(it.succeeded_at > recovered_at for it in processors))
    hung = [it.variant for it in processors if it.succeeded_at <= recovered_at]
    counts = (f"{hung.count(it)} of {PROCESSORS_PER_VARIANT} hang with {it}" for it in VARIANTS)
    print(len(hung), ", ".join(counts), flush=True)
    return 0


if __name__ == "__main__":
    # A hung producer would block the interpreter's shutdown.
    os._exit(main())
