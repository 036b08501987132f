"""The blocking client."""

import secrets
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import chain
from typing import Literal, Self, Unpack
from zoneinfo import ZoneInfo

from pydantic import BaseModel

from . import _declare
from . import _proto as pb
from ._declare import Setting
from ._events import Encoded, Headers, Key, Record, encode
from ._publisher import Call, Fence, Published, Publisher, PublishOptions
from ._reader import Reader, to_record
from ._settings import ClientOptions, Settings
from ._subscription import Subscription
from ._time import Duration, from_unix_ms, to_ms, to_unix_ms
from ._transport import Method, Transport

_CLAIM_FENCE = Method("ConditionalProducerService/ClaimFence", pb.ClaimFenceResponse, writes=True)
_SCHEDULE = Method("ScheduleService/Create", pb.ScheduleServiceCreateResponse, writes=True)
_RECUR = Method("RecurringScheduleService/Declare", pb.DeclareScheduleResponse, writes=True)
_CANCEL = Method("ScheduleService/Cancel", pb.ScheduleServiceCancelResponse, writes=True)


@dataclass(frozen=True, slots=True)
class Schedule:
    """A stored schedule, and when it is next due."""

    id: str
    at: datetime


class Client:
    """A thread-safe, blocking client, which connects on first use.

    `servers` is `"host:port,host:port"`, with `https://` for TLS. It defaults to
    `HIGHWATER_SERVERS`, and then to `127.0.0.1:7420`. The client discovers the other nodes.
    """

    def __init__(
        self, servers: str | Sequence[str] | None = None, **options: Unpack[ClientOptions]
    ):
        settings = Settings(servers, options)
        self._source = settings.source
        self._transport = Transport(settings)
        self._publisher = Publisher(self._transport)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the connections and subscriptions. Calls that are still in progress fail."""
        self._transport.close()
        self._publisher.close()

    def publish(
        self,
        topic: str,
        value: object,
        *,
        key: Key = None,
        headers: Headers | None = None,
        type: str | None = None,
        **options: Unpack[PublishOptions],
    ) -> Published:
        """Publishes one event, and returns once it is durable. See `Message` for the encoding."""
        return self._publish(topic, [encode(value, self._source, key, headers, type)], options)[0]

    def publish_many(
        self, topic: str, values: Iterable[object], **options: Unpack[PublishOptions]
    ) -> list[Published]:
        """Publishes values or `Message`s, and returns their positions in the same order.

        With a condition, each partition's events are written atomically.
        """
        return self._publish(topic, self._encode_all(values), options)

    def claim_fence(self, topic: str, name: str, *, partition: int = 0) -> Fence:
        """Takes over a fence, so that publishing with any earlier claim of it fails."""
        request = pb.ClaimFenceRequest(topic=topic, name=name, partition=partition)
        claim = self._transport.call(_CLAIM_FENCE, request)
        return Fence(topic, partition, name, claim.epoch, claim.next_offset)

    def schedule(
        self,
        topic: str,
        value: object,
        *,
        at: datetime | None = None,
        delay: Duration | None = None,
        id: str | None = None,
        key: Key = None,
        headers: Headers | None = None,
        type: str | None = None,
        partition: int | None = None,
    ) -> Schedule:
        """Publishes an event at a time or after a delay. Replaces a pending schedule with `id`."""
        if (at is None) == (delay is None):
            raise ValueError("set either at or delay")
        schedule = pb.NewSchedule(
            id=id or secrets.token_hex(16),
            at_ms=None if at is None else to_unix_ms("at", at),
            delay_ms=None if delay is None else to_ms("delay", delay),
            partition=partition,
            record=encode(value, self._source, key, headers, type).record,
        )
        request = pb.ScheduleServiceCreateRequest(
            topic=topic, schedules=[schedule], request_id=_request_id()
        )
        (stored,) = self._transport.call(_SCHEDULE, request).schedules
        return Schedule(stored.id, from_unix_ms(stored.at_ms))

    def schedule_recurring(
        self,
        topic: str,
        value: object,
        *,
        id: str,
        every: Duration | None = None,
        cron: str | None = None,
        time_zone: str | ZoneInfo | None = None,
        catch_up: Duration | None = None,
        key: Key = None,
        headers: Headers | None = None,
        type: str | None = None,
        partition: int | None = None,
    ) -> Schedule:
        """Publishes an event at an interval, or by a cron expression in an IANA time zone.

        Repeating the call changes nothing, so every instance of a service can make it at startup.
        An occurrence that is more than `catch_up` late is skipped if the next one is due too.
        """
        if (every is None) == (cron is None):
            raise ValueError("set either every or cron")
        request = pb.DeclareScheduleRequest(
            topic=topic,
            id=id,
            recurrence=pb.Recurrence(
                every_ms=None if every is None else to_ms("every", every),
                cron=cron,
                time_zone=_zone_name(time_zone),
                catch_up_ms=None if catch_up is None else to_ms("catch_up", catch_up),
            ),
            partition=partition,
            record=encode(value, self._source, key, headers, type).record,
            request_id=_request_id(),
        )
        stored = self._transport.call(_RECUR, request).schedule
        return Schedule(stored.id, from_unix_ms(stored.at_ms))

    def cancel_schedule(self, id: str, *, topic: str = "") -> None:
        """Cancels a schedule. Fails with `TOO_LATE` if its only event is already being published.

        Give the `topic` if several topics have a schedule with this ID.
        """
        request = pb.ScheduleServiceCancelRequest(id=id, topic=topic, request_id=_request_id())
        self._transport.call(_CANCEL, request)

    def read(
        self,
        topic: str,
        *,
        partition: int | None = None,
        offset: int | None = None,
        follow: bool = False,
        filter: str | None = None,
    ) -> Iterator[Record]:
        """Reads all partitions, or only `partition`. Each partition's events are in order.

        It starts at the first retained event, or at an `offset` of a single partition. It stops at
        the current end, unless `follow` is true. With a `filter`, such as `type=order.placed.v1`,
        the broker sends only matching events. At a gap, it raises `MissedEventsError` once.
        """
        pages = Reader(self._transport, topic, filter).pages(partition, offset, follow)
        return map(to_record, chain.from_iterable(pages))

    def subscribe(
        self, topic: str, *, start: str | datetime = "end", filter: str | None = None
    ) -> Subscription:
        """Receives the events of all partitions, and resumes by itself after any outage.

        `start` is `"end"`, `"start"`, a time or a subscription's `cursor`. This returns once the
        stream is open, so every event that is published afterwards is received, or reported by a
        `MissedEventsError`.
        """
        subscription = Subscription(self._transport, topic, start, filter)
        while subscription._is_opening():
            subscription._advance()
        return subscription

    def declare_topic(
        self,
        name: str,
        *,
        partitions: int | None = None,
        replication_factor: int | None = None,
        config: Mapping[str, Setting] | None = None,
    ) -> None:
        """Creates a topic. If it exists and a given value differs, raises `AlreadyExistsError`."""
        if any(it is not None and it < 1 for it in (partitions, replication_factor)):
            raise ValueError("partitions and replication_factor must be at least 1")
        request = pb.TopicServiceCreateRequest(
            name=name,
            partitions=partitions,
            replication_factor=replication_factor,
            config=_declare.to_text(config or {}),
        )
        _declare.declare_topic(self._transport, request)
        self._publisher.forget_topic(name)

    def declare_queue(
        self,
        /,
        name: str,
        topic: str,
        *,
        filter: str | None = None,
        order: Literal["none", "key", "partition"] | None = None,
        start: Literal["start", "end"] = "start",
        **settings: Setting,
    ) -> None:
        """Creates a queue. If it exists and a given setting differs, raises `AlreadyExistsError`.

        A `filter` may differ: a wider one replaces the queue's, and a narrower one leaves it.
        `settings` are the broker's, such as `lock="5m"` or `max_deliveries=3`. With `start="end"`,
        a new queue ignores the events that the topic already has.
        """
        if start not in ("start", "end"):
            raise ValueError(f"start must be 'start' or 'end', not {start!r}")
        request = pb.QueueServiceCreateRequest(
            name=name,
            topic=topic,
            settings=_declare.to_text({"filter": filter, "order": order, **settings}),
            start=pb.Position(end={}) if start == "end" else None,
            if_not_exists=True,
        )
        _declare.declare_queue(self._transport, request)
        if filter is not None:
            self._transport.declared_filters[name] = filter

    def _encode_all(self, values: Iterable[object]) -> list[Encoded]:
        if isinstance(values, str | bytes | Mapping | BaseModel):
            raise TypeError("publish_many takes a list of events; use publish for one")
        return [encode(value, self._source) for value in values]

    def _publish(
        self, topic: str, records: list[Encoded], options: PublishOptions
    ) -> list[Published]:
        call = Call(topic, records, options, self._transport.deadline())
        if not records:
            return []
        found = self._publisher.cached_topic(topic) or self._publisher.fetch_topic(call)
        return self._publisher.submit(found, call).result()


def _zone_name(zone: str | ZoneInfo | None) -> str | None:
    if zone is None or isinstance(zone, str):
        return zone
    if isinstance(zone, ZoneInfo) and zone.key:
        return zone.key
    raise TypeError(f"time_zone must be an IANA name, or a ZoneInfo that has one, not {zone!r}")


def _request_id() -> int:
    return secrets.randbits(63) + 1
