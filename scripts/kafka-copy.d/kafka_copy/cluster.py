"""Requests to one cluster. A request that fails raises an error; it never returns less."""

from __future__ import annotations

import sys
import time
import warnings
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from typing import Any, NamedTuple, TypeVar

import confluent_kafka as kafka
from confluent_kafka.admin import (  # type: ignore[attr-defined]
    AdminClient,
    ConfigResource,
    ConfigSource,
    OffsetSpec,
    ResourceType,
)

T = TypeVar("T")

PROGRESS_GROUP = "kafka-copy"
# What brokers without topic IDs return.
NO_TOPIC_ID = "AAAAAAAAAAAAAAAAAAAAAA"
COMMIT_PARTITIONS_MAX = 100
EARLIEST = OffsetSpec.earliest()  # type: ignore[no-untyped-call]
LATEST = OffsetSpec.latest()  # type: ignore[no-untyped-call]
RETRIABLE = (
    kafka.KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
    kafka.KafkaError.COORDINATOR_NOT_AVAILABLE,
    kafka.KafkaError.NOT_COORDINATOR,
    kafka.KafkaError.REQUEST_TIMED_OUT,
    # The coordinator may learn of a new partition later than the other brokers.
    kafka.KafkaError.UNKNOWN_TOPIC_OR_PART,
    kafka.KafkaError.LEADER_NOT_AVAILABLE,
    kafka.KafkaError.NOT_LEADER_FOR_PARTITION,
    kafka.KafkaError.FENCED_LEADER_EPOCH,
    kafka.KafkaError.OFFSET_NOT_AVAILABLE,
    kafka.KafkaError._NOENT,
    kafka.KafkaError._TRANSPORT,
)


class CopyError(Exception):
    """Something cannot be copied or verified. The message is for the user."""


ERRORS = (CopyError, kafka.KafkaException)


def explain(error: Exception) -> str:
    cause = error.args[0]
    return cause.str() if isinstance(cause, kafka.KafkaError) else str(error)


def log(message: str) -> None:
    printable = "".join(it if it.isprintable() else repr(it)[1:-1] for it in message)
    print(printable, file=sys.stderr, flush=True)


def only(futures: Mapping[Any, Future[Any]]) -> Any:
    """The result of an admin request about a single resource."""
    (future,) = futures.values()
    return future.result()


class Partition(NamedTuple):
    topic: str
    number: int

    def __str__(self) -> str:
        return f"{self.topic}/{self.number}"

    def at(self, offset: int, metadata: str | None = None) -> kafka.TopicPartition:
        if metadata:
            return kafka.TopicPartition(self.topic, self.number, offset, metadata)
        return kafka.TopicPartition(self.topic, self.number, offset)


class Commit(NamedTuple):
    offset: int
    metadata: str


class Watermarks(NamedTuple):
    start: int
    # The high watermark, which includes open transactions.
    end: int


class Event(NamedTuple):
    offset: int
    key: bytes | None
    value: bytes | None
    headers: Any
    timestamp_ms: int

    @staticmethod
    def of(message: kafka.Message) -> Event:
        offset = message.offset()
        assert offset is not None
        kind, timestamp_ms = message.timestamp()
        if kind == kafka.TIMESTAMP_NOT_AVAILABLE:
            timestamp_ms = 0
        return Event(offset, message.key(), message.value(), message.headers(), timestamp_ms)

    def matches(self, copy: Event) -> bool:
        # The producer gives an event without a timestamp the current time.
        return (self.key, self.value, self.headers) == (copy.key, copy.value, copy.headers) and (
            self.timestamp_ms <= 0 or self.timestamp_ms == copy.timestamp_ms
        )


@dataclass(frozen=True)
class Topic:
    name: str
    id: str
    # By partition; None while there is no leader.
    leaders: list[int | None]
    replicas: int
    settings: dict[str, str]
    # The settings that the topic or the broker sets explicitly.
    configured: frozenset[str]

    @property
    def partitions(self) -> list[Partition]:
        return [Partition(self.name, number) for number in range(len(self.leaders))]

    def has_policy(self, policy: str) -> bool:
        return policy in self.settings.get("cleanup.policy", "delete")


class Cluster:
    def __init__(self, role: str, servers: str, config: Sequence[tuple[str, str]], timeout_s: int):
        self.role = role
        self.timeout_s = timeout_s
        self.config: dict[str, Any] = {
            "bootstrap.servers": servers,
            "allow.auto.create.topics": False,
            **dict(config),
        }
        self.admin = AdminClient(self.config)
        self._scanner: kafka.Consumer | None = None

    def consumer(self) -> kafka.Consumer:
        return kafka.Consumer(
            {
                "group.id": PROGRESS_GROUP,
                "enable.auto.commit": False,
                "enable.partition.eof": True,
                # Any other value would skip deleted events silently.
                "auto.offset.reset": "error",
                "isolation.level": "read_committed",
                "fetch.wait.max.ms": 100,
                "fetch.queue.backoff.ms": 20,
                **self.config,
            }
        )

    def metadata(self) -> Any:
        # Serves the client's log and error events, which would otherwise accumulate.
        self.admin.poll(0)
        return self.admin.list_topics(timeout=self.timeout_s)

    def describe(self, names: Sequence[str]) -> tuple[dict[str, Topic], dict[str, str]]:
        """The topics other than internal ones, and an error for each that cannot be described."""
        if not names:
            return {}, {}
        resources = [ConfigResource(ResourceType.TOPIC, name) for name in names]
        timeout = self.timeout_s
        configs = self.admin.describe_configs(resources, request_timeout=timeout)
        found = self.admin.describe_topics(
            kafka.TopicCollection(list(names)), request_timeout=timeout
        )
        topics, errors = {}, {}
        for resource in resources:
            name = resource.name
            try:
                description = found[name].result()
                if not description.is_internal:
                    topics[name] = topic_of(description, configs[resource].result())
            except ERRORS as error:
                errors[name] = f"cannot describe it at the {self.role}: {explain(error)}"
        return topics, errors

    def watermarks(
        self, topics: Sequence[Topic]
    ) -> tuple[dict[Partition, Watermarks], dict[Partition, str]]:
        """The watermarks of all partitions, and an error for each that did not respond."""
        by_leader: defaultdict[int | None, list[Partition]] = defaultdict(list)
        for topic in topics:
            for partition in topic.partitions:
                by_leader[topic.leaders[partition.number]].append(partition)
        errors = dict.fromkeys(by_leader.pop(None, []), f"it has no leader at the {self.role}")
        # One request per leader, so that an unreachable broker fails only its own partitions.
        starts, ends = {}, {}
        for partitions in by_leader.values():
            starts.update(self._list_offsets(partitions, EARLIEST))
            ends.update(self._list_offsets(partitions, LATEST))
        found = {}
        for partition, start in starts.items():
            try:
                marks = Watermarks(start.result().offset, ends[partition].result().offset)
                if min(marks) < 0:
                    raise CopyError("the broker returned no offset")
                found[partition] = marks
            except ERRORS as error:
                errors[partition] = f"cannot get its offsets at the {self.role}: {explain(error)}"
        return found, errors

    def watermarks_of(self, partition: Partition) -> Watermarks:
        return Watermarks(self._offset(partition, EARLIEST), self._offset(partition, LATEST))

    def first_offset_since(self, partition: Partition, timestamp_ms: int) -> int | None:
        offset = self._offset(partition, OffsetSpec.for_timestamp(timestamp_ms))
        return offset if offset >= 0 else None

    def _offset(self, partition: Partition, spec: OffsetSpec) -> int:
        return self._retry(lambda: int(only(self._list_offsets([partition], spec)).offset))

    def _list_offsets(
        self, partitions: Sequence[Partition], spec: OffsetSpec
    ) -> dict[Partition, Future[Any]]:
        futures = self.admin.list_offsets(
            {kafka.TopicPartition(*partition): spec for partition in partitions},
            isolation_level=kafka.IsolationLevel.READ_UNCOMMITTED,
            request_timeout=self.timeout_s,
        )
        return {Partition(it.topic, it.partition): future for it, future in futures.items()}

    def groups(self) -> tuple[set[str], set[str]]:
        """The consumer groups, and the Streams and share groups, which librdkafka cannot tell apart."""
        listing = self.admin.list_consumer_groups(request_timeout=self.timeout_s).result()
        if listing.errors:
            raise CopyError(f"a broker did not list its groups: {listing.errors[0]}")
        consumers = {group.group_id for group in listing.valid}
        with warnings.catch_warnings():
            # Only this deprecated call lists groups of every type.
            warnings.simplefilter("ignore", DeprecationWarning)
            described: list[Any] = self.admin.list_groups(timeout=self.timeout_s)
        protocols = {group.id: group.protocol_type for group in described}
        if consumers - protocols.keys():
            raise CopyError("a broker did not respond, or a group was just deleted")
        # Groups with other protocols, such as Connect's workers, have no offsets.
        others = {name for name, it in protocols.items() if it in ("", "consumer", "streams", "share")}
        return consumers, others - consumers

    def committed(self, group: str) -> dict[Partition, Commit]:
        request = kafka.ConsumerGroupTopicPartitions(group)
        return {
            Partition(it.topic, it.partition): Commit(it.offset, it.metadata or "")
            for it in self._ask_coordinator(AdminClient.list_consumer_group_offsets, request)
            if it.offset >= 0
        }

    def commit(self, group: str, commits: Mapping[Partition, Commit]) -> None:
        offsets = [partition.at(*commit) for partition, commit in commits.items()]
        for first in range(0, len(offsets), COMMIT_PARTITIONS_MAX):
            batch = offsets[first : first + COMMIT_PARTITIONS_MAX]
            request = kafka.ConsumerGroupTopicPartitions(group, batch)
            self._ask_coordinator(AdminClient.alter_consumer_group_offsets, request)

    def _ask_coordinator(
        self,
        call: Callable[..., Mapping[str, Future[Any]]],
        request: kafka.ConsumerGroupTopicPartitions,
    ) -> list[kafka.TopicPartition]:
        def ask() -> list[kafka.TopicPartition]:
            self._confirm_coordinator(request.group_id)
            found = only(call(self.admin, [request], request_timeout=self.timeout_s))
            return checked(found.topic_partitions)

        return self._retry(ask)

    def _confirm_coordinator(self, group: str) -> None:
        """librdkafka caches a former coordinator, and crashes if it asks that for offsets."""
        try:
            only(self.admin.describe_consumer_groups([group], request_timeout=self.timeout_s))
        except kafka.KafkaException as error:
            # Other errors may apply only to describing, for example for a Streams group.
            if error.args[0].code() in RETRIABLE:
                self.admin = AdminClient(self.config)
                raise

    def _retry(self, request: Callable[[], T]) -> T:
        """The admin client does not retry when a leader or coordinator moves, so this does."""
        deadline = time.monotonic() + self.timeout_s
        while True:
            try:
                return request()
            except kafka.KafkaException as error:
                if error.args[0].code() not in RETRIABLE or time.monotonic() > deadline:
                    raise
            time.sleep(0.2)
            # Refreshes the client's cache of leaders.
            self.metadata()

    def scan(self, partition: Partition, start: int, stop: int | None = None) -> Iterator[Event]:
        """The events that remain in [start, stop). One scan at a time per cluster."""
        marks = self.watermarks_of(partition)
        start = max(start, marks.start)
        if start >= (marks.end if stop is None else min(stop, marks.end)):
            return
        if self._scanner is None:
            self._scanner = self.consumer()
        self._scanner.assign([partition.at(start)])
        try:
            while True:
                message = self._scanner.poll(self.timeout_s)
                if message is None:
                    raise CopyError(f"reading from the {self.role} timed out")
                error = message.error()
                if error is not None and error.code() == kafka.KafkaError._PARTITION_EOF:
                    return
                if error is not None:
                    raise kafka.KafkaException(error)
                event = Event.of(message)
                if stop is not None and event.offset >= stop:
                    return
                yield event
                if event.offset + 1 == stop:
                    return
        finally:
            self._scanner.unassign()

    def event_at(self, partition: Partition, offset: int) -> Event | None:
        events = list(self.scan(partition, offset, offset + 1))
        return events[0] if events else None

    def await_topic(self, name: str, partitions: int) -> Topic:
        """Waits until a topic that was just created or extended has leaders."""
        deadline = time.monotonic() + self.timeout_s
        while time.monotonic() < deadline:
            topic = self.describe([name])[0].get(name) if name in self.metadata().topics else None
            if topic and len(topic.leaders) >= partitions and not self.watermarks([topic])[1]:
                return topic
            time.sleep(0.1)
        raise CopyError(f"it did not become available at the {self.role}")


def checked(partitions: list[kafka.TopicPartition]) -> list[kafka.TopicPartition]:
    for partition in partitions:
        if partition.error is not None:
            raise kafka.KafkaException(partition.error)
    return partitions


def topic_of(description: Any, config: Mapping[str, Any]) -> Topic:
    partitions = sorted(description.partitions, key=lambda partition: partition.id)
    if not partitions:
        raise CopyError("the broker returned no partitions")
    topic_id = str(description.topic_id)
    default = ConfigSource.DEFAULT_CONFIG.value
    return Topic(
        name=description.name,
        id="" if topic_id == NO_TOPIC_ID else topic_id,
        leaders=[it.leader.id if it.leader and it.leader.id >= 0 else None for it in partitions],
        replicas=len(partitions[0].replicas),
        settings={key: entry.value for key, entry in config.items() if entry.value is not None},
        configured=frozenset(key for key, entry in config.items() if entry.source != default),
    )
