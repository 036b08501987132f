"""Publish events, schedule jobs and run queue workers on Highwater."""

from ._async_client import AsyncClient
from ._client import Client, Schedule
from ._errors import (
    AlreadyExistsError,
    AuthenticationError,
    FencedError,
    HighwaterError,
    InvalidRequestError,
    MissedEventsError,
    NotFoundError,
    PermissionDeniedError,
    UnavailableError,
    WrongOffsetError,
)
from ._events import Message, Record, event
from ._health import WorkerHealth
from ._jobs import Job, Postpone, Reject, Retry
from ._publisher import Fence, Published, PublishOptions
from ._settings import ClientOptions
from ._subscription import AsyncSubscription, Subscription
from ._time import Duration
from ._worker import AsyncWorker, Worker

__all__ = [
    "AlreadyExistsError",
    "AsyncClient",
    "AsyncSubscription",
    "AsyncWorker",
    "AuthenticationError",
    "Client",
    "ClientOptions",
    "Duration",
    "Fence",
    "FencedError",
    "HighwaterError",
    "InvalidRequestError",
    "Job",
    "Message",
    "MissedEventsError",
    "NotFoundError",
    "PermissionDeniedError",
    "Postpone",
    "PublishOptions",
    "Published",
    "Record",
    "Reject",
    "Retry",
    "Schedule",
    "Subscription",
    "UnavailableError",
    "Worker",
    "WorkerHealth",
    "WrongOffsetError",
    "event",
]
