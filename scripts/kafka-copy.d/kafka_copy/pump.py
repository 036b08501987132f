"""Moves events: reads a chunk, stores its source offsets, writes it, and checks where it landed."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import replace
from functools import partial

import confluent_kafka as kafka

from .cluster import (
    PROGRESS_GROUP,
    Cluster,
    Commit,
    CopyError,
    Event,
    Partition,
    explain,
)
from .partition import PartitionCopy
from .progress import METADATA_BYTES_MAX, OffsetMap

CHUNK_EVENTS_MAX = 50_000
CHUNK_BYTES_MAX = 32 << 20
CHUNK_LINGER_S = 0.05
# Lets the target, not the producer, decide whether an event is too large.
MESSAGE_BYTES_MAX = 100 << 20


class WriteError(Exception):
    """A write failed, so only a restart can find out what the target holds."""


class Pump:
    def __init__(self, source: Cluster, target: Cluster):
        self.target = target
        self.copies: dict[Partition, PartitionCopy] = {}
        # The last error of each partition that the reader has dropped.
        self.read_errors: dict[Partition, str] = {}
        self.copied = 0
        self._failure: str | None = None
        self._stored: dict[Partition, Commit] = {}
        self._reader = source.consumer()
        self._writer = producer(target)
        # The partitions that have acknowledged a batch of this producer.
        self._started: set[Partition] = set()

    def add(self, copies: list[PartitionCopy]) -> None:
        if not copies:
            return
        self.store(copies)
        # A producer caches partition counts and sequence numbers, which a new or re-created
        # partition invalidates. Nothing is in flight between two steps.
        self._writer = producer(self.target)
        self._started.clear()
        self.copies.update((copy.partition, copy) for copy in copies)
        self._reader.incremental_assign([it.partition.at(it.position.source) for it in copies])

    def remove(self, partition: Partition) -> None:
        self._stored.pop(partition, None)
        if self.copies.pop(partition, None) is not None:
            self._reader.incremental_unassign([kafka.TopicPartition(*partition)])

    def store(self, copies: Iterable[PartitionCopy]) -> None:
        self._commit(
            {it.partition: Commit(it.position.target, it.progress.encode()) for it in copies}
        )

    def renew(self) -> None:
        """Stores all progress again, so that it does not expire while the source is idle."""
        self._stored.clear()
        self.store(self.copies.values())

    def _commit(self, commits: dict[Partition, Commit]) -> None:
        changed = {key: it for key, it in commits.items() if self._stored.pop(key, None) != it}
        self.target.commit(PROGRESS_GROUP, changed)
        self._stored.update(commits)

    def step(self) -> bool:
        """Copies one chunk. Returns whether there was one."""
        pending, ends, errors = self._read()
        had_events = bool(pending)
        try:
            while pending:
                pending = self._write(pending)
        except (kafka.KafkaException, SystemError) as error:
            # The client wraps a fatal error in a SystemError if delivery reports are pending.
            cause = error.__cause__ if isinstance(error, SystemError) else error
            if not isinstance(cause, kafka.KafkaException):
                raise
            raise WriteError(f"cannot write to the target: {explain(cause)}") from error
        for partition, end in ends.items():
            # Transaction markers and aborted events can follow the last event.
            copy = self.copies[partition]
            if end > copy.position.source:
                copy.note_gap()
                copy.progress.offsets.skip_to(end)
        for partition, reason in errors.items():
            self.read_errors[partition] = reason
            self.store([self.copies[partition]])
            self.remove(partition)
        return had_events

    def _read(
        self,
    ) -> tuple[dict[Partition, list[Event]], dict[Partition, int], dict[Partition, str]]:
        events: defaultdict[Partition, list[Event]] = defaultdict(list)
        ends: dict[Partition, int] = {}
        errors: dict[Partition, str] = {}
        count = size = 0
        deadline = time.monotonic() + 1
        while count < CHUNK_EVENTS_MAX and size < CHUNK_BYTES_MAX and time.monotonic() < deadline:
            messages = self._reader.consume(1000, CHUNK_LINGER_S)
            for message in messages:
                error = message.error()
                if error is not None and error.fatal():
                    raise WriteError(f"cannot read from the source: {error.str()}")
                partition = Partition(message.topic() or "", message.partition() or 0)
                if partition not in self.copies or partition in errors:
                    continue
                if error is None:
                    events[partition].append(Event.of(message))
                    size += len(message)
                elif error.code() == kafka.KafkaError._PARTITION_EOF:
                    ends[partition] = message.offset() or 0
                else:
                    errors[partition] = error.str()
            count += len(messages)
            if len(messages) < 1000:
                break
        return events, ends, errors

    def _write(self, pending: dict[Partition, list[Event]]) -> dict[Partition, list[Event]]:
        """Writes as many events as the progress has room for, and returns the others."""
        # A producer's first event goes alone. A broker may accept any sequence from a producer that
        # it does not know, and would then write the second batch after rejecting the first.
        plans = {
            key: plan(self.copies[key], events if key in self._started else events[:1])
            for key, events in pending.items()
        }
        self._commit({key: commit for key, (_, _, commit) in plans.items()})
        for partition, (count, _, commit) in plans.items():
            for index, event in enumerate(pending[partition][:count]):
                self._produce(partition, event, commit.offset + index)
        while self._writer.flush(0.5) and self._failure is None:
            pass
        if self._failure is not None:
            raise WriteError(self._failure)
        self._started.update(plans)
        rest = {}
        for partition, (count, offsets, _) in plans.items():
            offsets.thin()
            self.copies[partition].progress.offsets = offsets
            self.copied += count
            if count < len(pending[partition]):
                rest[partition] = pending[partition][count:]
        return rest

    def _produce(self, partition: Partition, event: Event, expected: int) -> None:
        while True:
            try:
                self._writer.produce(
                    partition.topic,
                    event.value,
                    event.key,
                    partition.number,
                    on_delivery=partial(self._delivered, partition, event.offset, expected),
                    timestamp=max(event.timestamp_ms, 0),
                    headers=event.headers,
                )
                return
            except BufferError:
                self._writer.poll(0.1)

    def _delivered(
        self,
        partition: Partition,
        offset: int,
        expected: int,
        error: kafka.KafkaError | None,
        message: kafka.Message,
    ) -> None:
        # A retried batch may be acknowledged without an offset. The next check covers that case.
        written = message.offset()
        if self._failure is None and error is not None:
            self._failure = (
                f"cannot write to the target: {partition}, offset {offset}: {error.str()}"
            )
        elif self._failure is None and written is not None and 0 <= written != expected:
            self._failure = f"{partition}: another producer is writing to the target"


def producer(target: Cluster) -> kafka.Producer:
    return kafka.Producer(
        {
            "enable.idempotence": True,
            # No later batch may be written after one has failed.
            "enable.gapless.guarantee": True,
            # Omits the warning that the setting above is experimental.
            "log_level": 3,
            "compression.type": "zstd",
            "linger.ms": 20,
            "message.max.bytes": MESSAGE_BYTES_MAX,
            **target.config,
        }
    )


def plan(copy: PartitionCopy, events: list[Event]) -> tuple[int, OffsetMap, Commit]:
    """How many of the events to write next, the map that includes them, and its stored form."""
    count = len(events)
    if events[-1].offset - copy.position.source >= count:
        copy.note_gap()
    while count > 0:
        offsets = OffsetMap(copy.progress.offsets.anchors)
        for event in events[:count]:
            offsets.append(event.offset)
        metadata = replace(copy.progress, offsets=offsets).encode()
        if len(metadata) <= METADATA_BYTES_MAX:
            return count, offsets, Commit(copy.position.target, metadata)
        count = count * METADATA_BYTES_MAX * 3 // (len(metadata) * 4)
    raise CopyError(f"{copy.partition}: its progress exceeds {METADATA_BYTES_MAX} bytes")
