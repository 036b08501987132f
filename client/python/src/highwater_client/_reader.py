"""Reads a topic's partitions with unary fetches."""

import math
import struct
import time
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from typing import Self

from . import _proto as pb
from ._errors import InvalidRequestError, MissedEventsError, missed_events
from ._events import Record
from ._transport import Method, Transport

_FETCH = Method("ConsumerService/Fetch", pb.FetchResponse)
_FETCH_FILTERED = Method("FilteredConsumerService/Fetch", pb.FetchResponse)
_GET_TOPIC = Method("TopicService/Get", pb.TopicServiceGetResponse)
_FOLLOW_WAIT_MS = 5_000
# Several idle partitions are polled in turn, and share this wait.
_ROUND_WAIT_MS = 500
_WAIT_MS_MIN = 20
_METADATA_AGE_S_MAX = 5
# A batch's base offset, and the distance to its last offset.
_BATCH_OFFSETS = struct.Struct(">q15xi")

# A gap is an item, because a generator cannot continue after it has raised an error.
type Item = Record | MissedEventsError


@dataclass(slots=True)
class _Partition:
    number: int
    # None stands for the first retained event.
    offset: int | None
    end: float = math.inf


class Reader:
    """One call of `read`."""

    def __init__(self, transport: Transport, topic: str, filter: str | None):
        self._transport, self._topic, self._filter = transport, topic, filter
        self._topic_id = ""

    def pages(
        self, partition: int | None, offset: int | None, follow: bool
    ) -> Iterator[list[Item]]:
        # The first fetch also fixes the topic's ID, or fails if the topic is missing.
        first_end = self._end(partition or 0)
        numbers = range(self._partition_count()) if partition is None else [partition]
        if offset is not None and len(numbers) > 1:
            why = f"topic {self._topic!r} has {len(numbers)} partitions, so an offset needs one"
            raise InvalidRequestError("INVALID_ARGUMENT", why)
        partitions = [_Partition(number, offset) for number in numbers]
        if follow:
            yield from self._follow(partitions, may_grow=partition is None)
            return
        for it in partitions:
            it.end = first_end if it is partitions[0] else self._end(it.number)
        for it in partitions:
            yield self._page(it)
            while (it.offset or 0) < it.end:
                yield self._page(it)

    def _follow(self, partitions: list[_Partition], *, may_grow: bool) -> Iterator[list[Item]]:
        counted_at, wait_ms = time.monotonic(), 0
        while True:
            offsets = [it.offset for it in partitions]
            for it in partitions:
                yield self._page(it, wait_ms)
            is_idle = offsets == [it.offset for it in partitions]
            if may_grow and time.monotonic() >= counted_at + _METADATA_AGE_S_MAX:
                added = range(len(partitions), self._partition_count())
                partitions += [_Partition(number, 0) for number in added]
                counted_at = time.monotonic()
            if len(partitions) == 1:
                wait_ms = _FOLLOW_WAIT_MS
            else:
                wait_ms = max(_ROUND_WAIT_MS // len(partitions), _WAIT_MS_MIN) if is_idle else 0

    def _partition_count(self) -> int:
        deadline = self._transport.deadline()
        request = pb.TopicServiceGetRequest(name=self._topic)
        topic = self._transport.find_topic(self._topic, deadline)
        # This node may not know a new topic yet. Get waits for it, or returns the right error.
        return len((topic or self._transport.call(_GET_TOPIC, request, deadline).topic).partitions)

    def _end(self, partition: int) -> int:
        response = self._transport.call(_FETCH, self._request(partition, pb.Position(end={})))
        self._topic_id = response.topic_id
        return response.next_offset

    def _request(self, partition: int, position: pb.Position) -> pb.FetchRequest:
        return pb.FetchRequest(
            topic=self._topic, topic_id=self._topic_id, partition=partition, position=position
        )

    def _page(self, partition: _Partition, wait_ms: int = 0) -> list[Item]:
        """Returns a partition's next events and gaps, and moves its offset after them."""
        number, offset = partition.number, partition.offset
        position = pb.Position(start={}) if offset is None else pb.Position(offset=offset)
        request = self._request(number, position)
        request.wait_ms_max = wait_ms
        try:
            if self._filter:
                filtered = pb.FilteredFetchRequest(fetch=request, filter=self._filter)
                page = self._transport.call(_FETCH_FILTERED, filtered, wait_s=wait_ms / 1000)
            else:
                page = self._transport.call(_FETCH, request, wait_s=wait_ms / 1000)
        except InvalidRequestError as error:
            log_start = int(error.metadata.get("log_start_offset", 0))
            if error.reason != "OFFSET_OUT_OF_RANGE" or not 0 <= (offset or 0) < log_start:
                raise
            partition.offset = log_start
            return [missed_events(self._topic, {number: log_start})]
        partition.offset = page.next_offset
        items: dict[int, Item] = {it.offset: Record(self._topic, number, it) for it in page.records}
        # Beside records, a batch stands for events that were lost to damage.
        for base, delta in map(_BATCH_OFFSETS.unpack_from, page.batches):
            items[base] = missed_events(self._topic, {number: base + delta + 1})
        return [items[at] for at in sorted(items) if at < partition.end]


def to_record(item: Item) -> Record:
    if isinstance(item, MissedEventsError):
        raise item
    return item


class AsyncRecords:
    """Raises each gap of `items`, and can continue afterwards."""

    def __init__(self, items: AsyncIterator[Item]):
        self._items = items

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Record:
        return to_record(await anext(self._items))
