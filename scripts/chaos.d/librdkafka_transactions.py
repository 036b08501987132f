"""A worker of `transaction_load.py` that uses librdkafka, and so version 1 of the transaction protocol.

    librdkafka_transactions.py BOOTSTRAP TOPIC PARTITIONS FOLDER WORKER TRANSACTIONAL_ID

One thread makes transfers in TOPIC-input until FOLDER/stop exists. Another copies that topic to
TOPIC-output. The worker exits when both have ended. It writes FOLDER/WORKER.history (see
`transaction_history.py`). `JavaTransactions.java` is its twin.
"""

import itertools
import random
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition
from librdkafka_load import spawn
from transaction_history import Record

ABORT_PROBABILITY = 0.2
TRANSACTION_TIMEOUT_S = 10
REQUEST_TIMEOUT_S = 5
# Limits the load to about five transfers a second, and keeps a transaction open most of the time.
RECORD_INTERVAL_S = 0.06
COPY_INTERVAL_S = 0.3


def retry(call: Callable[[], object]) -> None:
    while True:
        try:
            call()
            return
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


class Worker:
    def __init__(self, bootstrap: str, topic: str, partitions: int, folder: Path, name: str):
        self.topic = topic
        self.partitions = partitions
        self.folder = folder
        self.name = name
        self.common = {
            "bootstrap.servers": bootstrap,
            "log_level": 3,
            "reconnect.backoff.max.ms": 1000,
            "socket.timeout.ms": REQUEST_TIMEOUT_S * 1000,
            "socket.connection.setup.timeout.ms": 3000,
        }
        self.history = (folder / f"{name}.history").open("wb", buffering=0)

    def record(self, *fields: object) -> None:
        self.history.write(("\t".join(map(str, fields)) + "\n").encode())

    def producer(self, transactional_id: str) -> Producer:
        producer = Producer(
            {
                **self.common,
                "transactional.id": transactional_id,
                "transaction.timeout.ms": TRANSACTION_TIMEOUT_S * 1000,
            }
        )
        retry(producer.init_transactions)
        return producer

    def transact(self, producer: Producer, write: Callable[[], bool]) -> bool:
        """Runs a transaction, in which `write` returns whether to commit. Returns whether it did."""
        producer.begin_transaction()
        try:
            if write():
                retry(producer.commit_transaction)
                return True
        except KafkaException as error:
            print(error, file=sys.stderr)
            if error.args[0].fatal():
                raise
        retry(producer.abort_transaction)
        return False

    def write_transfer(self, producer: Producer, key: str) -> bool:
        partitions = random.sample(range(self.partitions), random.randint(2, 3))
        credits = [random.randint(1, 1000) for _ in partitions[1:]]
        amounts = dict(zip(partitions, [-sum(credits), *credits], strict=True))
        self.record("begin", key, *(f"{partition}:{it}" for partition, it in amounts.items()))
        for partition, amount in amounts.items():
            producer.produce(f"{self.topic}-input", str(amount), key, partition)
            time.sleep(random.uniform(0, 2 * RECORD_INTERVAL_S))
        if random.random() < ABORT_PROBABILITY:
            return False
        self.record("commit", key, time.monotonic_ns())
        return True

    def transfer(self, transactional_id: str) -> None:
        started_ns = time.monotonic_ns()
        producer = self.producer(transactional_id)
        self.record("init", transactional_id, started_ns, time.monotonic_ns())
        for number in itertools.count():
            if (self.folder / "stop").exists():
                return
            key, started = f"{self.name}-{number}", time.monotonic()
            is_committed = self.transact(producer, partial(self.write_transfer, producer, key))
            self.record("committed" if is_committed else "aborted", key)
            if may_have_resent(started):
                return

    def write_copies(self, producer: Producer, consumer: Consumer, inputs: list[Record]) -> bool:
        for it in inputs:
            partition = random.randrange(self.partitions)
            producer.produce(f"{self.topic}-output", it.key, f"{it.partition}:{it.offset}", partition)
        ends = {it.partition: it.offset + 1 for it in inputs}
        offsets = [TopicPartition(f"{self.topic}-input", *end) for end in ends.items()]
        retry(partial(producer.send_offsets_to_transaction, offsets, consumer.consumer_group_metadata()))
        time.sleep(random.uniform(0, 2 * RECORD_INTERVAL_S))
        return random.random() >= ABORT_PROBABILITY

    def copy(self, transactional_id: str) -> None:
        producer = self.producer(transactional_id)
        consumer = Consumer(
            {
                **self.common,
                "group.id": self.topic,
                "group.instance.id": "librdkafka",
                "session.timeout.ms": 6000,
                "heartbeat.interval.ms": 1000,
                "isolation.level": "read_committed",
                "auto.offset.reset": "earliest",
                "enable.auto.commit": False,
            }
        )
        # Polled and not yet committed. After a rebalance, the committed offsets apply again.
        inputs: dict[tuple[int, int], Record] = {}
        consumer.subscribe([f"{self.topic}-input"], on_revoke=lambda *_: inputs.clear())
        while True:
            deadline = time.monotonic() + COPY_INTERVAL_S
            while (remaining_s := deadline - time.monotonic()) > 0:
                if record := poll(consumer, remaining_s):
                    inputs[record.partition, record.offset] = record
            if not inputs:
                continue
            started, batch = time.monotonic(), sorted(inputs.values())
            if self.transact(producer, partial(self.write_copies, producer, consumer, batch)):
                inputs.clear()
            if may_have_resent(started):
                return

    def until_fatal(self, task: Callable[[str], None], transactional_id: str) -> None:
        try:
            task(transactional_id)
        except KafkaException as error:
            print(error, file=sys.stderr)
            self.record("fatal", error.args[0].name())

    def run(self, transactional_id: str) -> None:
        copier = spawn(partial(self.until_fatal, self.copy, f"{transactional_id}-copy"))
        self.until_fatal(self.transfer, transactional_id)
        self.record("stopped")
        copier.join()


def may_have_resent(started: float) -> bool:
    """Returns whether a request may have timed out since `started`.

    The first copy of a resent EndTxn can still arrive, and in version 1 of the protocol it then
    ends the producer's next transaction (KAFKA-17754). Only a new producer is safe from that.
    """
    return time.monotonic() - started >= REQUEST_TIMEOUT_S


def poll(consumer: Consumer, timeout_s: float) -> Record | None:
    message = consumer.poll(timeout_s)
    if message is None:
        return None
    if error := message.error():
        if error.fatal() or error.name() == "_FATAL":
            raise KafkaException(error)
        print(error, file=sys.stderr)
        return None
    return to_record(message)


def to_record(message: Message) -> Record:
    partition, offset = message.partition(), message.offset()
    assert partition is not None and offset is not None
    key, value = ((it or b"").decode() for it in (message.key(), message.value()))
    return Record(partition, offset, key, value)


if __name__ == "__main__":
    bootstrap, topic, partitions, folder, name, transactional_id = sys.argv[1:]
    Worker(bootstrap, topic, int(partitions), Path(folder), name).run(transactional_id)
