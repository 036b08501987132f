"""The librdkafka producers and consumers of a chaos round. `JavaLoad.java` is its twin.

    librdkafka_load.py BOOTSTRAP TOPIC PARTITIONS GROUP_PROTOCOL FOLDER

Writes FOLDER/librdkafka.history (see `history.py`) and is controlled through files in FOLDER:

    librdkafka.ready     written once every subscription has read an event
    stop                 makes the producers flush and exit
    librdkafka.flushed   written once they have
    ends                 one end offset per partition; the consumers read that far and exit
"""

import itertools
import os
import random
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)

CLIENT = "librdkafka"
# The load stops by itself if the script that controls it has died.
LIFETIME_S_MAX = 1800
DELIVERY_TIMEOUT_S = 300
SHORT_LIVED_PRODUCERS = 4
# As many as an idempotent producer keeps in flight.
BATCHES_PER_PARTITION = 5


class Load:
    def __init__(self, bootstrap: str, topic: str, partitions: int, protocol: str, folder: Path):
        self.topic = topic
        self.partitions = partitions
        self.protocol = protocol
        self.folder = folder
        self.common = {
            "bootstrap.servers": bootstrap,
            "log_level": 2,
            "reconnect.backoff.max.ms": 1000,
            # Notice a node that is cut off or stopped well before the fault ends.
            "socket.timeout.ms": 10_000,
            "socket.connection.setup.timeout.ms": 3000,
        }
        self.history = (folder / f"{CLIENT}.history").open("w", buffering=1)
        self.lock = threading.Lock()
        self.ids = itertools.count(1)
        # By subscription and partition, the offset after the highest one that was read.
        self.reached = {kind: [0] * partitions for kind in ("group", "assign-long", "assign-short")}

    def record(self, *fields: object) -> None:
        with self.lock:
            self.history.write("\t".join(map(str, fields)) + "\n")

    def is_producing(self) -> bool:
        return not (self.folder / "stop").exists()

    def is_drained(self, kind: str) -> bool:
        path = self.folder / "ends"
        return path.exists() and all(
            reached >= int(end)
            for reached, end in zip(self.reached[kind], path.read_text().split(), strict=True)
        )

    def keys(self, lifetime: str) -> Iterator[str]:
        producer = f"{CLIENT}-{lifetime}-{next(self.ids)}"
        return (f"{producer}:{sequence}" for sequence in itertools.count())

    def producer(self, settings: dict[str, object]) -> Producer:
        return Producer(
            {
                **self.common,
                "enable.idempotence": True,
                "delivery.timeout.ms": DELIVERY_TIMEOUT_S * 1000,
                "compression.type": random.choice(["none", "gzip", "snappy", "lz4", "zstd"]),
                **settings,
            }
        )

    def send(self, producer: Producer, key: str, partition: int) -> None:
        def delivered(error: KafkaError | None, message: Message) -> None:
            offset = message.offset()
            if error is None:
                self.record("ack", key, -1 if offset is None else offset)
            else:
                self.record("fail", key, error.name())

        value = random.randbytes(4).hex() * random.randint(1, 12)
        timestamp_ms = time.time_ns() // 1_000_000
        self.record("send", partition, key, value, timestamp_ms)
        producer.produce(
            self.topic, value, key, partition, on_delivery=delivered, timestamp=timestamp_ms
        )

    def produce_long_lived(self) -> None:
        producer, keys = self.producer({"linger.ms": 5}), self.keys("long")
        while self.is_producing():
            partition = random.randrange(self.partitions)
            for _ in range(5):
                self.send(producer, next(keys), partition)
            time.sleep(0.2)
            producer.poll(0)
        producer.flush()

    def produce_short_lived(self) -> None:
        """Pipelines a new producer's first batches, whose sequence no leader has seen yet."""
        while self.is_producing():
            producer = self.producer({"linger.ms": 0, "batch.num.messages": 1})
            keys = self.keys("short")
            try:
                producer.list_topics(self.topic, timeout=5)
            except KafkaException:
                continue
            # Let the producer obtain its ID, and its metadata go stale.
            time.sleep(random.uniform(0.6, 1))
            interval_s = random.uniform(0, 0.08)
            for _ in range(BATCHES_PER_PARTITION):
                for partition in range(self.partitions):
                    self.send(producer, next(keys), partition)
                time.sleep(interval_s)
            producer.flush()

    def consume(self, kind: str, lifetime_s: float) -> None:
        """Runs one consumer, which starts at the committed offsets of its subscription."""
        subscription = f"{CLIENT}-{kind}"
        name = f"{subscription}-{next(self.ids)}"
        settings: dict[str, object] = {
            **self.common,
            # A member of the previous round may linger, and it uses the other group protocol.
            "group.id": f"{subscription}-{self.topic}",
            # Only this refresh ends the wait of a member whose first Metadata request died with its node.
            "topic.metadata.refresh.interval.ms": 5000,
            "auto.offset.reset": "earliest",
            "auto.commit.interval.ms": 1000,
            "check.crcs": True,
        }
        if kind == "group" and self.protocol == "consumer":
            settings["group.protocol"] = "consumer"
        else:
            settings |= {"session.timeout.ms": 10_000, "heartbeat.interval.ms": 1000}
        consumer = Consumer(settings)

        def assigned(_: Consumer, partitions: list[TopicPartition]) -> None:
            for partition in partitions:
                self.record("start", subscription, name, partition.partition)

        if kind == "group":
            consumer.subscribe([self.topic], on_assign=assigned)
        else:
            partitions = [TopicPartition(self.topic, number) for number in range(self.partitions)]
            assigned(consumer, partitions)
            consumer.assign(partitions)
        deadline = time.monotonic() + lifetime_s
        while time.monotonic() < deadline and not self.is_drained(kind):
            # Not `consume()`: a rebalance within its batch would be recorded before the batch.
            message = consumer.poll(0.2)
            if message is not None:
                self.receive(kind, name, message)
        consumer.close()

    def receive(self, kind: str, name: str, message: Message) -> None:
        error, partition, offset = message.error(), message.partition(), message.offset()
        if error is not None:
            if error.fatal():
                raise KafkaException(error)
            print(f"{name}: {error}", file=sys.stderr)
            return
        assert partition is not None and offset is not None
        key, value = ((it or b"").decode() for it in (message.key(), message.value()))
        timestamp_ms = message.timestamp()[1]
        self.record("read", f"{CLIENT}-{kind}", name, partition, offset, key, value, timestamp_ms)
        with self.lock:
            self.reached[kind][partition] = max(self.reached[kind][partition], offset + 1)

    def consume_short_lived(self, kind: str) -> None:
        while not self.is_drained(kind):
            self.consume(kind, random.uniform(2, 6))
            time.sleep(random.uniform(0, 2))

    def run(self) -> None:
        producers = [spawn(self.produce_long_lived)]
        producers += [spawn(self.produce_short_lived) for _ in range(SHORT_LIVED_PRODUCERS)]
        consumers = [
            spawn(partial(self.consume, "group", LIFETIME_S_MAX)),
            spawn(partial(self.consume_short_lived, "group")),
            spawn(partial(self.consume, "assign-long", LIFETIME_S_MAX)),
            spawn(partial(self.consume_short_lived, "assign-short")),
        ]
        while not all(any(reached) for reached in self.reached.values()):
            time.sleep(0.1)
        (self.folder / f"{CLIENT}.ready").touch()
        for thread in producers:
            thread.join()
        (self.folder / f"{CLIENT}.flushed").touch()
        for thread in consumers:
            thread.join()


def spawn(task: Callable[[], None]) -> threading.Thread:
    """Runs a task in a thread. Its failure terminates the process, which fails the round."""

    def run() -> None:
        try:
            task()
        except Exception:  # noqa: BLE001
            traceback.print_exc()
            os._exit(1)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    return thread


def main() -> None:
    bootstrap, topic, partitions, protocol, folder = sys.argv[1:]
    load = spawn(Load(bootstrap, topic, int(partitions), protocol, Path(folder)).run)
    load.join(LIFETIME_S_MAX)
    if load.is_alive():
        sys.exit(f"the round did not finish within {LIFETIME_S_MAX} s")


if __name__ == "__main__":
    main()
