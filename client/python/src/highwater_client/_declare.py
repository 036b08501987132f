"""Creates topics and queues, or verifies those that exist.

What exists as declared is verified without `admin`. Values that may still differ are compared in
the form that a dry run of the change returns.
"""

import logging
from collections.abc import Iterable, Mapping
from contextlib import suppress
from datetime import timedelta

from . import _proto as pb
from ._errors import AlreadyExistsError, InvalidRequestError, NotFoundError, PermissionDeniedError
from ._filters import covers
from ._spelling import QUEUE_DURATIONS, is_same
from ._time import to_ms
from ._transport import Method, Transport

type Setting = str | int | float | bool | timedelta

_GET_TOPIC = Method("TopicService/Get", pb.TopicServiceGetResponse)
_CREATE_TOPIC = Method("TopicService/Create", pb.TopicServiceCreateResponse, writes=True)
_PLAN_TOPIC = Method("TopicService/Plan", pb.TopicServicePlanResponse)
_GET_QUEUE = Method("QueueService/Get", pb.QueueServiceGetResponse)
_CREATE_QUEUE = Method("QueueService/Create", pb.QueueServiceCreateResponse, writes=True)
_PLAN_QUEUE = Method("QueueService/Update", pb.QueueServiceUpdateResponse)
_UPDATE_FILTER = Method("QueueFilterService/Update", pb.QueueServiceUpdateResponse, writes=True)
_FETCH_FILTERED = Method("FilteredConsumerService/Fetch", pb.FetchResponse)

logger = logging.getLogger("highwater_client")


def to_text(settings: Mapping[str, Setting | None]) -> dict[str, str]:
    def text(name: str, value: Setting) -> str:
        if isinstance(value, str):
            return value
        if isinstance(value, timedelta) or name in QUEUE_DURATIONS:
            return f"{to_ms(name, value)}ms"
        return str(value).lower()

    return {name: text(name, value) for name, value in settings.items() if value is not None}


def declare_topic(transport: Transport, wanted: pb.TopicServiceCreateRequest) -> None:
    deadline, get = transport.deadline(), pb.TopicServiceGetRequest(name=wanted.name)
    if not transport.find_topic(wanted.name, deadline):
        with suppress(AlreadyExistsError):
            transport.call(_CREATE_TOPIC, wanted, deadline)
            return
    topic = transport.call(_GET_TOPIC, get, deadline).topic
    found = {}
    if wanted.partitions not in (0, len(topic.partitions)):
        found["partitions"] = str(len(topic.partitions))
    if wanted.replication_factor not in (0, topic.replication_factor):
        found["replication_factor"] = str(topic.replication_factor)
    if differing := _differing(wanted.config, topic.config):

        def plan(config: Mapping[str, str]) -> Mapping[str, str]:
            update = pb.TopicServiceUpdateRequest(name=topic.name, set=config)
            request = pb.TopicServicePlanRequest(update=update)
            return transport.call(_PLAN_TOPIC, request, deadline).topic.config

        try:
            after = plan(differing)
            before = plan({key: topic.config[key] for key in differing if key in topic.config})
            found |= _changed(differing, before, after)
        except PermissionDeniedError:
            found |= _conflicting(differing, topic.config)
            if not found:
                raise
    if found:
        raise _conflict("topic", topic.name, found)


def declare_queue(transport: Transport, wanted: pb.QueueServiceCreateRequest) -> None:
    deadline, settings = transport.deadline(), dict(wanted.settings)
    filter = settings.pop("filter", None)
    queue = _find_queue(transport, wanted.name, deadline)
    is_declared = False
    if queue and queue.topic == wanted.topic and not queue.is_topic_deleted:
        if filter and filter != _filter_of(queue):
            _validate_filter(transport, queue.topic, filter, deadline)
        is_covered = filter is None or covers(_filter_of(queue), filter)
        is_declared = is_covered and not _differing(settings, queue.settings)

    # Create also waits until a queue that another instance has just created has fixed its start.
    if not queue or not is_declared or wanted.HasField("start"):
        try:
            created = transport.call(_CREATE_QUEUE, wanted, deadline)
        except PermissionDeniedError:
            if queue:
                _check_queue(queue, wanted, _conflicting(settings, queue.settings))
            if not queue or not is_declared:
                raise
        else:
            if created.is_new:
                return
            # Unlike the response of Get, this one includes every earlier change.
            queue = created.queue
            _check_queue(queue, wanted, _plan_queue(transport, queue, settings, deadline))
    if filter is not None:
        _reconcile_filter(transport, queue, filter, deadline)


def _find_queue(transport: Transport, name: str, deadline: float) -> pb.Queue | None:
    # An ACL can allow creating a queue, but not describing it.
    with suppress(NotFoundError, PermissionDeniedError):
        request = pb.QueueServiceGetRequest(name=name, definition_only=True)
        return transport.call(_GET_QUEUE, request, deadline).queue
    return None


def _filter_of(queue: pb.Queue) -> str:
    return queue.settings.get("filter", "")


def _validate_filter(transport: Transport, topic: str, filter: str, deadline: float) -> None:
    """Lets the broker parse a filter, with a call that needs only `consume`."""
    fetch = pb.FetchRequest(topic=topic, position=pb.Position(end={}))
    transport.call(_FETCH_FILTERED, pb.FilteredFetchRequest(fetch=fetch, filter=filter), deadline)


def _plan_queue(
    transport: Transport, queue: pb.Queue, settings: Mapping[str, str], deadline: float
) -> dict[str, str]:
    """Returns the queue's values that `settings` would change."""
    if not (differing := _differing(settings, queue.settings)):
        return {}
    plan = pb.QueueServiceUpdateRequest(name=queue.name, set=differing, validate_only=True)
    after: Mapping[str, str] = differing
    # Create has validated the values, so this error means that a fixed setting differs.
    with suppress(InvalidRequestError):
        after = transport.call(_PLAN_QUEUE, plan, deadline).queue.settings
    return _changed(differing, queue.settings, after)


def _check_queue(
    queue: pb.Queue, wanted: pb.QueueServiceCreateRequest, found: dict[str, str]
) -> None:
    """Fails if the topic or the filter conflicts, or other conflicts were `found`."""
    if queue.topic != wanted.topic or queue.is_topic_deleted:
        found["topic"] = f"{queue.topic} (deleted)" if queue.is_topic_deleted else queue.topic
    current, advice = _filter_of(queue), ""
    declared = wanted.settings.get("filter", current)
    if not covers(current, declared) and not covers(declared, current):
        found["filter"] = current
        advice = f"; to widen the filter, declare: {current} OR {declared.strip()}"
    if found:
        raise _conflict("queue", queue.name, found, advice) from None


def _reconcile_filter(
    transport: Transport, queue: pb.Queue, declared: str, deadline: float
) -> None:
    """Leaves the queue with the wider of two filters, of which one covers the other."""
    current = _filter_of(queue)
    if not covers(current, declared):
        update = pb.QueueServiceUpdateRequest(name=queue.name, set={"filter": declared})
        transport.call(_UPDATE_FILTER, pb.QueueFilterServiceUpdateRequest(update=update), deadline)
        logger.info("widened the filter of queue %r from %r to %r", queue.name, current, declared)
    elif not covers(declared, current):
        message = "queue %r keeps its filter %r, which is wider than the declared %r"
        logger.warning(message, queue.name, current, declared)


def _differing(declared: Mapping[str, str], actual: Mapping[str, str]) -> dict[str, str]:
    """Returns the declared values that may differ."""
    return {key: it for key, it in declared.items() if not is_same(key, it, actual.get(key))}


def _conflicting(declared: Mapping[str, str], actual: Mapping[str, str]) -> dict[str, str]:
    """Returns the actual values that are certain to differ."""
    keys = [key for key, it in declared.items() if is_same(key, it, actual.get(key)) is False]
    return {key: actual[key] for key in keys}


def _changed(
    keys: Iterable[str], before: Mapping[str, str], after: Mapping[str, str]
) -> dict[str, str]:
    return {key: before.get(key, "") for key in keys if before.get(key) != after.get(key)}


def _conflict(
    kind: str, name: str, found: Mapping[str, str], advice: str = ""
) -> AlreadyExistsError:
    values = ", ".join(f"{key}={value!r}" for key, value in sorted(found.items()))
    why = f"{kind} {name!r} exists with {values}; change the declaration, or the {kind}{advice}"
    return AlreadyExistsError(f"{kind.upper()}_EXISTS", why, found)
