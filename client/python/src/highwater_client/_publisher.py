"""Batched publishing without duplicates.

Each batch has an idempotency key, which its partition remembers. The client selects the partition,
so that a retry reaches the same one even after the topic has grown. A partition has one batch in
flight, and the calls that arrive meanwhile form the next.
"""

import copy
import secrets
import struct
import threading
import time
import weakref
from collections import deque
from collections.abc import Sequence
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import TypedDict
from uuid import UUID

from . import _proto as pb
from ._errors import HighwaterError, InvalidRequestError, UnavailableError, WrongOffsetError
from ._events import Encoded
from ._fingerprint import fingerprint
from ._threads import Pool
from ._time import backoffs
from ._transport import Method, Transport

_PRODUCE = Method("ConditionalProducerService/Produce", pb.ProduceResponse, writes=True)
_PROBE = Method(_PRODUCE.name, pb.ProduceResponse)
_BATCH_BYTES_MAX = 1 << 20
# Also limits the number of tiny records in a batch.
_RECORD_OVERHEAD_BYTES = 128
_BATCHES_IN_FLIGHT_MAX = 64
_METADATA_AGE_S_MAX = 30
_UNREACHABLE_OFFSET = 2**63 - 1


@dataclass(frozen=True, slots=True)
class Published:
    """The position of a durable event."""

    partition: int
    offset: int
    duplicate: bool = False
    """Whether the partition already had the caller's idempotency key."""


@dataclass(frozen=True, slots=True)
class Fence:
    """A writer's claim. Every event of an earlier holder is below `next_offset`."""

    topic: str
    partition: int
    name: str
    epoch: int
    next_offset: int


class PublishOptions(TypedDict, total=False):
    """Where to publish, and on which conditions."""

    partition: int | None
    """Default: selected by the key."""
    expected_offset: int | None
    """The offset that the first event must get; otherwise `WrongOffsetError`."""
    fence: Fence | None
    """A claim that must still be the newest; otherwise `FencedError`."""
    idempotency_key: str | UUID | None
    """A repeated call with this key writes nothing, and returns the original positions.

    If its events differ, it raises `AlreadyExistsError` with the reason `ID_REUSED`.
    """
    first_wins: bool
    """Makes a call with a used `idempotency_key` a duplicate even if its events differ."""


@dataclass(slots=True)
class Topic:
    name: str
    id: str
    partitions: int
    expires_at: float
    # Takes the events without a key until its next batch is sent.
    open_partition: int


class Call:
    """One call of `publish` or `publish_many`."""

    def __init__(
        self, topic: str, events: Sequence[Encoded], options: PublishOptions, deadline: float
    ):
        if unknown := options.keys() - PublishOptions.__optional_keys__:
            raise TypeError(f"unknown options: {', '.join(sorted(unknown))}")
        self.topic, self.events, self.deadline = topic, events, deadline
        self.records = [it.record for it in events]
        self.partition = options.get("partition")
        if self.partition is not None and not 0 <= self.partition < 2**31:
            raise ValueError(f"{self.partition} is not a valid partition")
        offset, key = options.get("expected_offset"), options.get("idempotency_key")
        if isinstance(key, UUID):
            key = str(key)
        elif not isinstance(key, str | bytes | None):
            raise TypeError(f"idempotency_key must be str or UUID, not {type(key).__name__}")
        self.first_wins = options.get("first_wins", False)
        if self.first_wins and key is None:
            raise ValueError("first_wins needs an idempotency_key")
        claim = None
        if fence := options.get("fence"):
            if fence.topic != topic or self.partition not in (None, fence.partition):
                raise ValueError(f"the fence is for partition {fence.partition} of {fence.topic!r}")
            claim = pb.FenceClaim(name=fence.name, epoch=fence.epoch)
        self.fence = fence
        self.needs_one_partition = offset is not None or fence is not None
        self.conditions = None
        if self.needs_one_partition or key is not None:
            self.conditions = pb.PublishConditions(
                expected_offset=offset, fence=claim, idempotency_key=key
            )
        self.results: dict[int, Published] = {}
        self.errors: list[Exception] = []
        self.unfinished_parts = 0
        self.future: Future[list[Published]] = Future()
        # A batch cannot be withdrawn, so the future cannot be cancelled.
        self.future.set_running_or_notify_cancel()

    def split(self, topic: Topic) -> list[_Part]:
        parts: list[_Part] = []
        latest: dict[int, _Part] = {}
        for index, partition in enumerate(self._partitions(topic)):
            size = self.records[index].ByteSize() + _RECORD_OVERHEAD_BYTES
            part = latest.get(partition)
            if not part or (part.size + size > _BATCH_BYTES_MAX and not self.conditions):
                part = latest[partition] = _Part(self, topic, partition)
                parts.append(part)
            part.indexes.append(index)
            part.size += size
        return parts

    def _partitions(self, topic: Topic) -> list[int]:
        if self.partition is not None:
            return [self.partition] * len(self.records)
        count, keyless = topic.partitions, topic.open_partition
        keyed = [
            partition_for(it.key, count) if it.HasField("key") else None for it in self.records
        ]
        if self.needs_one_partition:
            selected = {it for it in keyed if it is not None}
            if self.fence:
                selected.add(self.fence.partition)
            if len(selected) != 1 and count > 1:
                why = "an expected offset or a fence needs one partition; specify it, or one key"
                reason = "SEVERAL_PARTITIONS" if selected else "INVALID_ARGUMENT"
                raise InvalidRequestError(reason, why)
            keyless = max(selected, default=0)
        elif self.conditions:
            keyless = partition_for(self.conditions.idempotency_key.encode(), count)
        return [keyless if it is None else it for it in keyed]

    def complete(self) -> None:
        if not self.errors:
            self.future.set_result([self.results[it] for it in range(len(self.records))])
            return
        # The other calls in the batch got the same object.
        error = copy.copy(self.errors[0])
        if isinstance(error, HighwaterError):
            error.may_have_been_written = bool(self.results) or any(
                not isinstance(it, HighwaterError) or it.may_have_been_written for it in self.errors
            )
        self.future.set_exception(error)


@dataclass(slots=True)
class _Part:
    """Those records of a call that go into one batch."""

    call: Call
    topic: Topic
    partition: int
    indexes: list[int] = field(default_factory=list)
    size: int = 0


class Publisher:
    def __init__(self, transport: Transport):
        self._transport = transport
        self._topics: dict[str, Topic] = {}
        self._lock = threading.Lock()
        # By topic ID and partition. An entry exists while a task of the pool is responsible for it.
        self._queued: dict[tuple[str, int], deque[_Part]] = {}
        self._pool = Pool("highwater-publish", _BATCHES_IN_FLIGHT_MAX)
        self.close = weakref.finalize(self, self._pool.close)

    def cached_topic(self, name: str) -> Topic | None:
        topic = self._topics.get(name)
        return topic if topic and time.monotonic() < topic.expires_at else None

    def forget_topic(self, name: str) -> None:
        self._topics.pop(name, None)

    def fetch_topic(self, call: Call) -> Topic:
        delays = backoffs()
        while not (found := self._transport.find_topic(call.topic, call.deadline)):
            # The topic is missing, or new to this node. A write that cannot succeed
            # returns the right error, or triggers `topics.auto_create`.
            probe = pb.ConditionalProduceRequest(
                request=pb.ProduceRequest(topic=call.topic, partition=0, records=call.records[:1]),
                conditions=pb.PublishConditions(expected_offset=_UNREACHABLE_OFFSET),
            )
            with suppress(WrongOffsetError):
                self._transport.call(_PROBE, probe, call.deadline)
            time.sleep(next(delays))
        count, expires_at = len(found.partitions), time.monotonic() + _METADATA_AGE_S_MAX
        topic = Topic(call.topic, found.id, count, expires_at, secrets.randbelow(count))
        self._topics[call.topic] = topic
        return topic

    def submit(self, topic: Topic, call: Call) -> Future[list[Published]]:
        """Queues a call's records, without blocking."""
        self._transport.check_usable()
        parts = call.split(topic)
        call.unfinished_parts = len(parts)
        with self._lock:
            for part in parts:
                key = topic.id, part.partition
                if key not in self._queued:
                    self._pool.start(partial(self._send_next, key))
                    self._queued[key] = deque()
                self._queued[key].append(part)
        return call.future

    def _send_next(self, key: tuple[str, int]) -> None:
        with self._lock:
            queued = self._queued[key]
            first = queued.popleft()
            batch, size = [first], first.size
            while queued and not first.call.conditions and not queued[0].call.conditions:
                if (size := size + queued[0].size) > _BATCH_BYTES_MAX:
                    break
                batch.append(queued.popleft())
            if first.topic.open_partition == first.partition:
                first.topic.open_partition = (first.partition + 1) % first.topic.partitions
        self._send(batch)
        with self._lock:
            for part in batch:
                part.call.unfinished_parts -= 1
                if not part.call.unfinished_parts:
                    part.call.complete()
            if queued:
                self._pool.start(partial(self._send_next, key))
            else:
                del self._queued[key]

    def _send(self, batch: list[_Part]) -> None:
        now = time.monotonic()
        for part in batch:
            if part.call.deadline <= now:
                why = "earlier events for the partition were not acknowledged in time"
                part.call.errors.append(UnavailableError("TIMEOUT", why))
        # Sending the rest of a failed call would leave a gap in its events.
        if not (batch := [part for part in batch if not part.call.errors]):
            return
        try:
            self._produce(batch)
        except Exception as error:  # noqa: BLE001 - the callers raise it
            if not isinstance(error, InvalidRequestError | WrongOffsetError):
                self.forget_topic(batch[0].topic.name)
            elif len(batch) > 1 and not error.may_have_been_written:
                # Bisect, so that an invalid event fails only its own call.
                self._send(batch[: len(batch) // 2])
                self._send(batch[len(batch) // 2 :])
                return
            for part in batch:
                part.call.errors.append(error)

    def _produce(self, batch: list[_Part]) -> None:
        topic, partition, conditions = batch[0].topic, batch[0].partition, batch[0].call.conditions
        entries = [(part.call, index) for part in batch for index in part.indexes]
        message = pb.ConditionalProduceRequest(topic_id=topic.id, conditions=conditions)
        message.request.topic, message.request.partition = topic.name, partition
        message.request.records.extend(call.records[index] for call, index in entries)
        if not (has_callers_key := message.conditions.HasField("idempotency_key")):
            message.conditions.idempotency_key = secrets.token_hex(16)
        elif not batch[0].call.first_wins:
            message.conditions.fingerprint = fingerprint(call.events[it] for call, it in entries)
        (ack,) = self._transport.call(_PRODUCE, message, batch[-1].call.deadline).acks
        for offset, (call, index) in enumerate(entries, ack.base_offset):
            call.results[index] = Published(partition, offset, has_callers_key and ack.duplicate)


def partition_for(key: bytes, partitions: int) -> int:
    """Selects a partition with murmur2, like the broker and Kafka's Java client."""
    if partitions == 1:
        return 0
    multiplier, mask = 0x5BD1E995, 0xFFFFFFFF
    state, words = 0x9747B28C ^ len(key), len(key) // 4
    for word in struct.unpack_from(f"<{words}I", key):
        mixed = word * multiplier & mask
        state = (state * multiplier ^ (mixed ^ mixed >> 24) * multiplier) & mask
    if tail := key[4 * words :]:
        state = (state ^ int.from_bytes(tail, "little")) * multiplier & mask
    state = (state ^ state >> 13) * multiplier & mask
    return ((state ^ state >> 15) & 0x7FFFFFFF) % partitions
