"""The errors of requests, and their conversion from gRPC."""

from collections.abc import Mapping

import grpc
from google.rpc import error_details_pb2, status_pb2
from grpc import StatusCode


class HighwaterError(Exception):
    """A request failed.

    Attributes:
        reason: The cause, such as `UNKNOWN_TOPIC`. Branch on this, never on the message.
        metadata: Details that depend on the reason.
        retriable: Whether the same call may succeed later.
        may_have_been_written: Whether the call may have taken effect, wholly or in part.
    """

    retriable = False
    may_have_been_written = False

    def __init__(self, reason: str, message: str, metadata: Mapping[str, str] | None = None):
        super().__init__(reason, message)
        self.reason = reason
        self.message = message
        self.metadata = dict(metadata or {})

    def __str__(self) -> str:
        return f"{self.reason}: {self.message}"


class UnavailableError(HighwaterError):
    """The cluster was unreachable, overloaded or without a leader until the timeout."""

    retriable = True


class NotFoundError(HighwaterError):
    """The topic, partition, queue or schedule does not exist."""


class AlreadyExistsError(HighwaterError):
    """A name or an idempotency key is in use for something different."""


class InvalidRequestError(HighwaterError):
    """The broker rejects an event or an argument."""


class AuthenticationError(HighwaterError):
    """The credentials are missing or invalid."""


class PermissionDeniedError(HighwaterError):
    """The user lacks a permission."""


class FencedError(HighwaterError):
    """This writer no longer holds the fence."""


class WrongOffsetError(HighwaterError):
    """The partition does not end at the expected offset."""

    @property
    def next_offset(self) -> int:
        """The offset at which it does end."""
        return int(self.metadata["next_offset"])


class MissedEventsError(HighwaterError):
    """Events that a reader had not read are gone. Iterating further continues after the gap.

    Attributes:
        next_offsets: The offset at which reading continues, for each partition with a gap.
        cursor: A `start` for `subscribe` that continues after the gap. `read` has none.
    """

    next_offsets: dict[int, int]
    cursor: str | None


def missed_events(
    topic: str, next_offsets: dict[int, int], cursor: str | None = None
) -> MissedEventsError:
    gaps = ", ".join(f"partition {it} continues at offset {at}" for it, at in next_offsets.items())
    error = MissedEventsError("EVENTS_MISSED", f"unread events of topic {topic!r} are gone; {gaps}")
    error.next_offsets, error.cursor = next_offsets, cursor
    return error


_CLASSES: dict[str | StatusCode, type[HighwaterError]] = {
    "WRONG_OFFSET": WrongOffsetError,
    "WRITER_FENCED": FencedError,
    "UNKNOWN_FENCE": FencedError,
    StatusCode.NOT_FOUND: NotFoundError,
    StatusCode.ALREADY_EXISTS: AlreadyExistsError,
    StatusCode.INVALID_ARGUMENT: InvalidRequestError,
    StatusCode.OUT_OF_RANGE: InvalidRequestError,
    StatusCode.UNAUTHENTICATED: AuthenticationError,
    StatusCode.PERMISSION_DENIED: PermissionDeniedError,
}


def from_grpc(failure: grpc.RpcError, address: str, *, writes: bool) -> HighwaterError:
    code, message = failure.code(), failure.details() or ""
    if info := _error_info(failure):
        metadata = dict(info.metadata)
        kind = _CLASSES.get(info.reason) or _CLASSES.get(code, HighwaterError)
        if metadata.pop("retriable", None) == "true":
            kind = UnavailableError
        is_uncertain = metadata.pop("may_have_been_written", None) == "true"
        error = kind(info.reason, message, metadata)
    elif code is StatusCode.UNIMPLEMENTED:
        return HighwaterError(code.name, f"{address} does not support this call; upgrade it")
    elif code in _CLASSES:
        return _CLASSES[code](code.name, f"{address}: {message}")
    else:
        # Either side may notice the deadline first, and a server then cancels the call.
        is_late = code in (StatusCode.DEADLINE_EXCEEDED, StatusCode.CANCELLED)
        error = UnavailableError("TIMEOUT" if is_late else "UNREACHABLE", f"{address}: {message}")
        is_uncertain = True
    error.may_have_been_written = writes and is_uncertain
    return error


def _error_info(failure: grpc.RpcError) -> error_details_pb2.ErrorInfo | None:
    info = error_details_pb2.ErrorInfo()
    for entry in failure.trailing_metadata() or ():
        if entry.key == "grpc-status-details-bin":
            details = status_pb2.Status.FromString(entry.value).details
            return info if any(detail.Unpack(info) for detail in details) else None
    return None
