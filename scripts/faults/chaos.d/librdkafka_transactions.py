"""A worker of `transaction_load.py` that uses librdkafka, and so version 1 of the transaction protocol.

    librdkafka_transactions.py BOOTSTRAP TOPIC PARTITIONS FOLDER WORKER TRANSACTIONAL_ID

One thread makes transfers in TOPIC-input until FOLDER/stop exists. Another copies that topic to
TOPIC-output. The worker exits when both have ended. It writes FOLDER/WORKER.history (see
`history.py`). `JavaTransactions.java` is its twin.
"""

import itertools
import random
import sys
import time
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)
from librdkafka_load import spawn

ABORT_PROBABILITY = 0.2
TRANSACTION_TIMEOUT_S = 10
REQUEST_TIMEOUT_S = 5
# Limits the load to about five transfers a second, and keeps a transaction open most of the time.
RECORD_INTERVAL_S = 0.06
COPY_INTERVAL_S = 0.3
CLIENT_SETTINGS = {
    "log_level": 3,
    "reconnect.backoff.max.ms": 1000,
    "socket.timeout.ms": REQUEST_TIMEOUT_S * 1000,
    "socket.connection.setup.timeout.ms": 3000,
    # After a rebootstrap, send_offsets_to_transaction waits forever for the closed handle
    # of the group's coordinator, which librdkafka 2.16 keeps in its cache.
    "metadata.recovery.strategy": "none",
}


class Record(NamedTuple):
    partition: int
    offset: int
    key: str
    value: str


class NeedsNewClient(Exception):
    """The client has met a weakness of librdkafka or of version 1 of the protocol, as on Kafka."""


def retry(call: Callable[[], object]) -> None:
    while True:
        try:
            call()
            return
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


class TransactionalProducer:
    def __init__(self, settings: Mapping[str, object], transactional_id: str):
        timeout_ms = TRANSACTION_TIMEOUT_S * 1000
        self.client = Producer({**settings, "transactional.id": transactional_id, "transaction.timeout.ms": timeout_ms})
        self.reason_to_replace = ""
        retry(self.client.init_transactions)

    def transact(self, write: Callable[[Producer], bool]) -> bool:
        """Runs a transaction, in which `write` returns whether to commit. Returns whether it did."""
        if self.reason_to_replace:
            raise NeedsNewClient(self.reason_to_replace)
        started, wants_commit = time.monotonic(), False
        self.client.begin_transaction()
        try:
            if wants_commit := write(self.client):
                retry(self.client.commit_transaction)
            else:
                self.abort()
        except KafkaException as error:
            print(error, file=sys.stderr)
            if error.args[0].fatal():
                raise
            wants_commit = False
            self.abort()
        if time.monotonic() - started >= REQUEST_TIMEOUT_S:
            self.reason_to_replace = "a late EndTxn could end the next transaction (KAFKA-17754)"
        return wants_commit

    def abort(self) -> None:
        try:
            retry(self.client.abort_transaction)
        except KafkaException as error:
            # librdkafka sends EndTxn once it has tried to add a partition, even without success.
            # The transfer counts as aborted, so the oracle still checks that it did not commit.
            if error.args[0].code() != KafkaError.INVALID_TXN_STATE:
                raise
            self.reason_to_replace = "the abort overtook the start of its transaction"


class Worker:
    def __init__(self, bootstrap: str, topic: str, partitions: int, folder: Path, name: str):
        self.topic = topic
        self.partitions = partitions
        self.folder = folder
        self.name = name
        self.common = {"bootstrap.servers": bootstrap, **CLIENT_SETTINGS}
        self.history = (folder / f"{name}.history").open("wb", buffering=0)

    def record(self, *fields: object) -> None:
        self.history.write(("\t".join(map(str, fields)) + "\n").encode())

    def write_transfer(self, key: str, producer: Producer) -> bool:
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
        producer = TransactionalProducer(self.common, transactional_id)
        self.record("init", transactional_id, started_ns, time.monotonic_ns())
        for number in itertools.count():
            if (self.folder / "stop").exists():
                return
            key = f"{self.name}-{number}"
            is_committed = producer.transact(partial(self.write_transfer, key))
            self.record("committed" if is_committed else "aborted", key)

    def write_copies(self, consumer: Consumer, inputs: list[Record], producer: Producer) -> bool:
        for it in inputs:
            partition = random.randrange(self.partitions)
            producer.produce(f"{self.topic}-output", it.key, f"{it.partition}:{it.offset}", partition)
        ends = {it.partition: it.offset + 1 for it in inputs}
        offsets = [TopicPartition(f"{self.topic}-input", *end) for end in ends.items()]
        retry(partial(producer.send_offsets_to_transaction, offsets, consumer.consumer_group_metadata()))
        time.sleep(random.uniform(0, 2 * RECORD_INTERVAL_S))
        return random.random() >= ABORT_PROBABILITY

    def copy(self, transactional_id: str) -> None:
        producer = TransactionalProducer(self.common, transactional_id)
        consumer = Consumer(
            {
                **self.common,
                "group.id": self.topic,
                # Only this refresh ends the wait of a member whose first Metadata request died with its node.
                "topic.metadata.refresh.interval.ms": 5000,
                "group.instance.id": "librdkafka",
                "session.timeout.ms": 6000,
                "heartbeat.interval.ms": 1000,
                "isolation.level": "read_committed",
                "auto.offset.reset": "error",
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
            if inputs and producer.transact(partial(self.write_copies, consumer, sorted(inputs.values()))):
                inputs.clear()

    def until_fatal(self, task: Callable[[str], None], transactional_id: str) -> None:
        try:
            task(transactional_id)
        except NeedsNewClient as reason:
            print(reason, file=sys.stderr)
        except KafkaException as error:
            print(error, file=sys.stderr)
            self.record("fatal", error.args[0].name())

    def run(self, transactional_id: str) -> None:
        copier = spawn(partial(self.until_fatal, self.copy, f"{transactional_id}-copy"))
        self.until_fatal(self.transfer, transactional_id)
        self.record("stopped")
        copier.join()


def poll(consumer: Consumer, timeout_s: float) -> Record | None:
    message = poll_message(consumer, timeout_s)
    return None if message is None else to_record(message)


def poll_message(consumer: Consumer, timeout_s: float) -> Message | None:
    message = consumer.poll(timeout_s)
    if message is None:
        return None
    if error := message.error():
        if error.code() == KafkaError._FATAL:
            # The cause is available only as text.
            is_fenced = "Static consumer fenced" in error.str()
            raise KafkaException(KafkaError(KafkaError.FENCED_INSTANCE_ID) if is_fenced else error)
        if error.code() == KafkaError._AUTO_OFFSET_RESET:
            raise RuntimeError(f"the consumer lost its position: {error.str()}")
        if error.code() < 0 and error.str().startswith("Failed to fetch committed offsets"):
            # After a local error librdkafka does not ask again, so the partitions would never start.
            raise NeedsNewClient(error.str())
        print(error, file=sys.stderr)
        return None
    return message


def to_record(message: Message) -> Record:
    partition, offset = message.partition(), message.offset()
    assert partition is not None and offset is not None
    key, value = ((it or b"").decode() for it in (message.key(), message.value()))
    return Record(partition, offset, key, value)


if __name__ == "__main__":
    bootstrap, topic, partitions, folder, name, transactional_id = sys.argv[1:]
    Worker(bootstrap, topic, int(partitions), Path(folder), name).run(transactional_id)
