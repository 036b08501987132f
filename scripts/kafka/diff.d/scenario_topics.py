"""Runs the steps that administer, write and read topics."""

import random
import time
import zlib
from collections import defaultdict
from contextlib import closing
from functools import partial
from typing import Any, assert_never

from confluent_kafka import (
    OFFSET_BEGINNING,
    TIMESTAMP_LOG_APPEND_TIME,
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import (  # type: ignore[attr-defined]
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ConfigSource,
    ResourceType,
)
from confluent_kafka.cimpl import NewPartitions, NewTopic
from scenario_clients import OK, client_settings, error_name, outcome, result, retrying
from scenario_cluster import WAIT_S_MAX, Cluster, Stuck, until
from scenario_steps import (
    AddPartitions,
    AlterSetting,
    CreateAfterRejection,
    CreateTopics,
    DeleteRecords,
    DeleteTopic,
    Observation,
    Produce,
    Read,
    Record,
    RecreateTopic,
    TopicStep,
)

# Both brokers check retention and compaction every 500 ms (see scenarios.sh).
IDLE_S = 4
# Kafka rolls a segment only when a record arrives, and compacts only rolled segments. A reader that
# waits for compaction therefore writes records with this key, which observations leave out.
FILLER_KEY = "filler"


def now_ms() -> int:
    return time.time_ns() // 1_000_000


class Topics:
    """The topics of one scenario, with producers that live as long as the scenario."""

    def __init__(self, cluster: Cluster, scenario_name: str):
        self.cluster = cluster
        self.admin = AdminClient(client_settings(cluster))
        self.partition_counts: dict[str, int] = {}
        # By topic and partition: the offset after the last acknowledged record.
        self.ends: dict[str, dict[int, int]] = defaultdict(dict)
        self.filler_offsets: dict[str, list[int]] = defaultdict(list)
        # By topic: the start offset of partition 0 at the last `Read`.
        self.last_starts: dict[str, int] = {}
        self.producers: dict[str, Producer] = {}
        # By record ID: its timestamp, and the wall clock when it was sent and when it was acknowledged.
        self.times_ms: dict[str, tuple[int, int, int]] = {}
        self.records_sent = 0
        self.barrier_topic = f"{scenario_name}-barrier"
        self.barriers = 0

    def run(self, step: TopicStep) -> Observation:
        match step:
            case CreateTopics():
                return self.create(step)
            case CreateAfterRejection(topic):
                rejection = self.create(CreateTopics((topic,), 1, {"retention.ms": "forever"}))
                self.cluster.request("Metadata", 9, topics=[{"name": topic}], allow_auto_topic_creation=True)
                self.await_metadata()
                return {**rejection, "is_auto_created": bool(self.cluster.partitions(topic))}
            case DeleteTopic(topic):
                error = self.delete(topic)
                self.await_metadata()
                return {"error": error}
            case RecreateTopic(topic, partitions):
                old_epoch = self.cluster.partitions(topic)[0]["leader_epoch"]
                created = {"deletion": self.delete(topic), **self.create(CreateTopics((topic,), partitions))}
                new = until("a leader", lambda: [it for it in self.cluster.partitions(topic)[:1] if it["leader_id"] > 0])
                return {**created, "is_epoch_higher": new[0]["leader_epoch"] > old_epoch}
            case AddPartitions(topic, total):
                error = outcome(lambda: result(self.admin.create_partitions([NewPartitions(topic, total)])))
                self.await_metadata()
                self.partition_counts[topic] = len(self.cluster.partitions(topic))
                return {"error": error, "partitions": self.partition_counts[topic]}
            case AlterSetting():
                error = self.alter(step)
                self.await_metadata()
                return {"error": error, "settings": self.overrides(step.topic, step.key)}
            case Produce():
                return {"acknowledged": self.produce(step)}
            case DeleteRecords(topic, offset):
                error = outcome(lambda: result(self.admin.delete_records([TopicPartition(topic, 0, offset)])))
                return {"error": error}
            case Read():
                return self.read_when(step)
            case _:
                assert_never(step)

    def await_metadata(self) -> None:
        """Waits until every node has applied all earlier metadata changes.

        Nodes apply changes in order, so it is enough to make one more change and wait for that.
        Kafka shows a change before its logs use it, hence the second round.
        """
        if not self.barriers:
            retrying(lambda: result(self.admin.create_topics([NewTopic(self.barrier_topic, 1, 3)])))
        for _ in range(2):
            self.barriers += 1
            marker = AlterSetting(self.barrier_topic, "retention.ms", str(1000 + self.barriers))
            until("a metadata change to be accepted", partial(self.is_accepted, marker))
            until("a metadata change to reach every node", partial(self.is_applied, marker))

    def is_accepted(self, change: AlterSetting) -> bool:
        return self.alter(change) == OK

    def is_applied(self, change: AlterSetting) -> bool:
        nodes = self.cluster.live_nodes()
        return all(self.cluster.setting(node, change.topic, change.key) == change.value for node in nodes)

    def create(self, step: CreateTopics) -> Observation:
        topics = [NewTopic(name, step.partitions, step.replicas, config=step.settings) for name in step.topics]
        # A retry after a timeout would find that the topics exist.
        error = outcome(lambda: result(self.admin.create_topics(topics, request_timeout=300, operation_timeout=300)))
        if error != OK:
            return {"error": error}
        self.await_metadata()
        self.partition_counts.update(dict.fromkeys(step.topics, step.partitions))
        return {"error": error, "settings": self.overrides(step.topics[0], *step.settings)}

    def delete(self, topic: str) -> str:
        self.partition_counts.pop(topic, None)
        self.ends.pop(topic, None)
        return outcome(lambda: result(self.admin.delete_topics([topic])))

    def alter(self, step: AlterSetting) -> str:
        entry = ConfigEntry(step.key, step.value, incremental_operation=AlterConfigOpType[step.operation])
        resource = ConfigResource(ResourceType.TOPIC, step.topic, incremental_configs=[entry])
        return outcome(lambda: result(self.admin.incremental_alter_configs([resource])))

    def overrides(self, topic: str, *keys: str) -> dict[str, str]:
        """Returns those of `keys` that the topic sets, or all that it sets if there are no keys."""
        entries = retrying(lambda: result(self.admin.describe_configs([ConfigResource(ResourceType.TOPIC, topic)])))
        return {
            key: entry.value
            for key, entry in entries.items()
            if entry.source == ConfigSource.DYNAMIC_TOPIC_CONFIG.value and (key in keys or not keys)
        }

    def producer(self, compression: str) -> Producer:
        if compression not in self.producers:
            settings = {
                "enable.idempotence": True,
                "compression.type": compression,
                "message.max.bytes": 32 << 20,
                "message.timeout.ms": WAIT_S_MAX * 1000,
            }
            self.producers[compression] = Producer({**client_settings(self.cluster), **settings})
        return self.producers[compression]

    def produce(self, step: Produce) -> list[int | str]:
        """Returns each record's offset or error."""
        producer = self.producer(step.compression)
        # A producer rejects records for partitions that it does not know yet.
        retrying(lambda: producer.list_topics(step.topic, 10))
        results: dict[int, int | str] = {}

        def on_delivery(index: int, name: str, timestamp_ms: int, error: KafkaError | None, message: Message) -> None:
            if error:
                results[index] = error.name()
                return
            record, offset = step.records[index], message.offset() or 0
            self.times_ms[name] = (timestamp_ms, timestamp_ms + record.age_ms, now_ms())
            self.ends[step.topic][record.partition] = offset + 1
            if record.key == FILLER_KEY:
                self.filler_offsets[step.topic].append(offset)
            results[index] = self.without_fillers(step.topic, offset)

        for index, record in enumerate(step.records):
            self.records_sent += record.key != FILLER_KEY
            name = FILLER_KEY if record.key == FILLER_KEY else str(self.records_sent)
            timestamp_ms = now_ms() - record.age_ms
            try:
                producer.produce(
                    step.topic,
                    key=record.key,
                    value=value_of(record, name),
                    partition=record.partition,
                    timestamp=timestamp_ms,
                    headers={"id": name},
                    on_delivery=partial(on_delivery, index, name, timestamp_ms),
                )
            except KafkaException as exception:
                results[index] = error_name(exception)
        try:
            producer.flush()
        except SystemError as exception:
            # confluent-kafka wraps a fatal error like this if a delivery callback runs after it.
            raise exception.__cause__ or exception from None
        if "_MSG_TIMED_OUT" in results.values():
            raise Stuck("timed out waiting for records to be acknowledged")
        return [results[index] for index in range(len(step.records))]

    def without_fillers(self, topic: str, offset: int) -> int:
        return offset - sum(filler < offset for filler in self.filler_offsets[topic])

    def read_when(self, step: Read) -> Observation:
        topic = step.topic
        match step.when:
            case "idle":
                time.sleep(IDLE_S)
            case "expired":
                until("all records to expire", lambda: self.read(topic)["0"]["start"] == self.ends[topic][0])
            case "trimmed":
                until("the first segment to be deleted", lambda: self.read(topic)["0"]["start"] > self.last_starts[topic])
            case "compacted" | "purged":
                until(f"the topic to be {step.when}", partial(self.is_compacted, step))
        partitions = self.read(topic)
        self.last_starts[topic] = partitions.get("0", {}).get("start", 0)
        return {"partitions": partitions}

    def is_compacted(self, step: Read) -> bool:
        time.sleep(1)
        self.produce(Produce(step.topic, (Record(key=FILLER_KEY, value_bytes=200),)))
        records = self.read(step.topic)["0"]["records"].values()
        has_tombstones = any(record["value"] is None for record in records)
        is_unique = len({record["key"] for record in records}) == len(records)
        return is_unique and not (step.when == "purged" and has_tombstones)

    def read(self, topic: str) -> Observation:
        """Returns the start, the end and the records of each partition."""
        indexes = range(self.partition_counts.get(topic, 0))
        settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True}
        settings |= {"auto.offset.reset": "earliest", "check.crcs": True, "fetch.wait.max.ms": 50}
        partitions: Observation = {str(index): {"records": {}} for index in indexes}
        with closing(Consumer({**client_settings(self.cluster), **settings})) as consumer:
            consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in indexes])
            while not all("end" in partition for partition in partitions.values()):
                message = consumer.poll(WAIT_S_MAX)
                if message is None:
                    raise Stuck("timed out waiting for the end of the topic")
                index, position, error = message.partition() or 0, message.offset() or 0, message.error()
                if error and error.code() != KafkaError._PARTITION_EOF:
                    raise KafkaException(error)
                partition, offset = partitions[str(index)], self.without_fillers(topic, position)
                if error:
                    # A new leader's high watermark may briefly be behind, in Kafka too.
                    if position >= self.ends[topic].get(index, 0):
                        partition["end"] = offset
                elif message.key() != FILLER_KEY.encode():
                    partition["records"][str(offset)] = self.describe_record(message)
            for index in indexes:
                start, _ = retrying(partial(consumer.get_watermark_offsets, TopicPartition(topic, index), 10))
                partitions[str(index)]["start"] = self.without_fillers(topic, start)
        return partitions

    def describe_record(self, message: Message) -> dict[str, Any]:
        name, key, value = record_id(message), message.key(), message.value()
        kind, timestamp_ms = message.timestamp()
        created_ms, sent_ms, acknowledged_ms = self.times_ms.get(name, (0, 0, 0))
        if kind == TIMESTAMP_LOG_APPEND_TIME:
            timestamp = "append time" if sent_ms <= timestamp_ms <= acknowledged_ms else "wrong append time"
        else:
            timestamp = "create time" if timestamp_ms == created_ms else "wrong create time"
        return {
            "id": name,
            "key": key and key.decode(),
            "value": None if value is None else {"bytes": len(value), "crc": zlib.crc32(value)},
            "timestamp": timestamp,
        }


def value_of(record: Record, name: str) -> bytes | None:
    if record.value_bytes is None:
        return None
    return bytes(record.value_bytes) if record.is_compressible else random.Random(name).randbytes(record.value_bytes)


def record_id(message: Message) -> str:
    headers: dict[str, Any] = dict(message.headers() or ())
    return str(headers.get("id", b"none").decode())
