"""Events to and from records. Typed events follow the Kafka binding of CloudEvents 1.0."""

import base64
import dataclasses
import json
import re
import secrets
from collections.abc import Callable, Mapping
from dataclasses import KW_ONLY, dataclass
from datetime import UTC, datetime
from functools import cache
from operator import attrgetter
from typing import Any, NamedTuple

from pydantic import BaseModel, TypeAdapter
from pydantic_core import from_json, to_json, to_jsonable_python

from . import _json, _trace
from . import _proto as pb
from ._compare import difference
from ._time import from_unix_ms

type Key = str | bytes | None
type Headers = Mapping[str, str | bytes | None]

# An attribute cannot contain control characters, surrogates or noncharacters.
_PLANE_ENDS = "".join(chr(plane << 16 | low) for plane in range(17) for low in (0xFFFE, 0xFFFF))
_ATTRIBUTE = re.compile(f"[^\x00-\x1f\x7f-\x9f\ud800-\udfff\ufdd0-\ufdef{_PLANE_ENDS}]+")
# The schema registry's wire format starts with a zero byte and a 32-bit ID.
_SCHEMA_ID_BYTES = 5
_STRUCTURED = "application/cloudevents+json"
# The headers that describe one event, and that the library writes for each typed one.
_OWN_HEADERS = frozenset(
    (
        "ce_specversion",
        "ce_id",
        "ce_source",
        "ce_type",
        "ce_time",
        "ce_partitionkey",
        "content-type",
    )
)


class _EventType(NamedTuple):
    name: str
    key: Callable[[Any], object] | None


_event_types: dict[type, _EventType] = {}


def event[T](
    name: str, *, version: int = 1, key: str | None = None
) -> Callable[[type[T]], type[T]]:
    """Makes a dataclass or a pydantic model an event of the CloudEvents type `NAME.vVERSION`.

    `key` names the field or property that becomes the event's key.
    """
    if not isinstance(version, int) or version < 1:
        raise ValueError(f"version must be a positive integer, not {version!r}")
    name = f"{check_type_name(name)}.v{version}"

    def register(cls: type[T]) -> type[T]:
        if issubclass(cls, BaseModel):
            fields = list(cls.model_fields)
        elif dataclasses.is_dataclass(cls):
            fields = [field.name for field in dataclasses.fields(cls)]
        else:
            raise TypeError(f"{cls.__name__} must be a pydantic model, or have @dataclass below")
        if key is not None and key not in fields and not hasattr(cls, key):
            raise ValueError(f"key: {cls.__name__} has no field {key!r}")
        _event_types[cls] = _EventType(name, attrgetter(key) if key else None)
        return cls

    return register


def check_type_name(name: str) -> str:
    if not isinstance(name, str) or not _ATTRIBUTE.fullmatch(name) or name.isspace():
        raise ValueError(f"{name!r} is not a valid event type; use a name such as 'order.placed'")
    return name


def type_name(cls: type) -> str:
    if cls not in _event_types:
        raise TypeError(f"{cls!r} is not an event type; decorate the class with @event(NAME)")
    return _event_types[cls].name


adapter: Callable[[Any], TypeAdapter[Any]] = cache(TypeAdapter)


@dataclass(frozen=True, slots=True)
class Message:
    """A value to publish, with its key, headers and CloudEvents type.

    Bytes and text are published as they are, `None` as a tombstone, and anything else as JSON.
    An `@event` supplies its own type and key. An event with a type keeps its own attributes, such
    as its ID, if `headers` are those of another event.
    """

    value: object
    _: KW_ONLY
    key: Key = None
    headers: Headers | None = None
    type: str | None = None


class Encoded(NamedTuple):
    record: pb.Record
    generated: frozenset[str]
    """The headers that the library has given a new value for this call."""


def encode(
    value: object,
    source: str,
    key: Key = None,
    headers: Headers | None = None,
    name: str | None = None,
) -> Encoded:
    if isinstance(value, Message):
        headers = {**(value.headers or {}), **(headers or {})}
        key = value.key if key is None else key
        name = name or value.type
        value = value.value
    body: bytes | None
    content_type = "application/json"
    if declared := _event_types.get(type(value)):
        name = name or declared.name
        if key is None and declared.key:
            key = _field_to_key(declared.key(value))
        body = _dump_event(value)
    elif name is None and any(base in _event_types for base in type(value).__mro__):
        raise TypeError(f"{type(value).__name__} extends an event, and needs its own @event(NAME)")
    elif isinstance(value, str):
        body, content_type = value.encode(), "text/plain; charset=utf-8"
    elif value is None or isinstance(value, bytes | bytearray | memoryview):
        body, content_type = None if value is None else bytes(value), "application/octet-stream"
    else:
        body = to_json(value, by_alias=True, inf_nan_mode="null")

    record = pb.Record(key=_to_bytes("key", key), value=body)
    merged: dict[str, str | bytes | None] = {}
    headers, generated = headers or {}, frozenset[str]()
    if name is not None:
        headers = _without_foreign_attributes(headers, content_type)
        merged |= _attributes(name, source, content_type, record.key)
        generated = frozenset({"ce_id", "ce_time"} - headers.keys())
    elif "ce_type" in headers and not isinstance(value, bytes | bytearray | memoryview | None):
        raise ValueError(
            "the header ce_type would give this event the type and ID of another; pass type=, "
            "remove the ce_ headers, or publish the other event's bytes to copy it"
        )
    if "traceparent" not in headers:
        merged |= _trace.current_headers()
    merged.update(headers)
    for header, text in merged.items():
        record.headers.add(key=header, value=_to_bytes(header, text))
    return Encoded(record, generated)


def _without_foreign_attributes(headers: Headers, content_type: str) -> Headers:
    """Drops what describes the event that `headers` were copied from, if there is one."""
    # Other readers would take the event for a redriven copy, and skip it.
    headers = {name: it for name, it in headers.items() if not name.startswith("dead-letter-")}
    given = _to_bytes("content-type", headers.get("content-type")) or b""
    media_type = _media_type(given.decode(errors="replace"))
    if "ce_type" in headers or "ce_specversion" in headers or media_type == _STRUCTURED:
        return {name: it for name, it in headers.items() if name not in _OWN_HEADERS}
    if _is_json(content_type) and not _is_json(media_type):
        return {name: it for name, it in headers.items() if name != "content-type"}
    return headers


def _dump_event(value: object) -> bytes:
    """Serializes an event, unless a worker would reject it or read other values."""
    codec = adapter(type(value))
    body = codec.dump_json(value, by_alias=True, round_trip=True, warnings="error")
    if found := difference(value, codec.validate_json(body, by_name=True)):
        raise ValueError(
            f"{type(value).__name__}{found}; declare each field's exact type, tag the classes of "
            "a union with a Literal field, and check secrets, aliases, validators and __post_init__"
        )
    return body


def _attributes(name: str, source: str, content_type: str, key: bytes) -> dict[str, str]:
    attributes = {
        "ce_specversion": "1.0",
        "ce_id": secrets.token_hex(16),
        "ce_source": source,
        "ce_type": check_type_name(name),
        "content-type": content_type,
        "ce_time": datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z"),
    }
    if _ATTRIBUTE.fullmatch(text := key.decode(errors="surrogateescape")):
        attributes["ce_partitionkey"] = text
    return attributes


def _field_to_key(field: object) -> Key:
    if field is None or isinstance(field, str | bytes):
        return field
    return str(to_jsonable_python(field))


def _to_bytes(name: str, value: str | bytes | None) -> bytes | None:
    if isinstance(value, str):
        return value.encode()
    if value is None or isinstance(value, bytes):
        return value
    raise TypeError(f"{name} must be str or bytes, not {type(value).__name__}")


def _media_type(content_type: object) -> str:
    return str(content_type or "application/json").partition(";")[0].strip().lower()


def _is_json(media_type: str) -> bool:
    return media_type.endswith(("/json", "+json"))


def _without_schema_id(data: bytes) -> bytes:
    return data[_SCHEMA_ID_BYTES:] if data.startswith(b"\0") else data


class Record:
    """An event that was read from a topic. Of a repeated header, `headers` has the first value."""

    def __init__(self, topic: str, partition: int, record: pb.FetchedRecord):
        self.topic = topic
        self.partition = partition
        self.offset: int = record.offset
        self.key: bytes | None = record.key if record.HasField("key") else None
        self.value: bytes | None = record.value if record.HasField("value") else None
        self.headers: dict[str, bytes | None] = {}
        for it in record.headers:
            self.headers.setdefault(it.key, it.value or (b"" if it.HasField("value") else None))
        self._timestamp_ms = record.timestamp_ms
        self._media_type = _media_type(self.header("content-type"))

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.topic}/{self.partition}@{self.offset}>"

    def header(self, name: str) -> str | None:
        """Returns a header as text."""
        value = self.headers.get(name)
        return None if value is None else value.decode(errors="replace")

    def attribute(self, name: str) -> str | None:
        """Returns a CloudEvents attribute, such as `id`, in binary or structured mode."""
        if self._media_type != _STRUCTURED:
            return self.header(f"ce_{name}")
        try:
            value = self._envelope().get(name)
        except ValueError:
            return None
        return value if isinstance(value, str) else None

    def data(self) -> Any:
        """Decodes the data by its content type: as JSON (the default), text or bytes."""
        media_type, data = self._payload()
        if data is None:
            return None
        if _is_json(media_type):
            return _json.load(from_json, _without_schema_id(data))
        return data.decode() if media_type.startswith("text/") else data

    def parse[T](self, cls: type[T]) -> T:
        """Validates the JSON data as `cls`. Raises `ValueError` if it does not match."""
        data = _without_schema_id(self._payload()[1] or b"null")
        value: T = _json.load(adapter(cls).validate_json, data, by_name=True)
        return value

    @property
    def timestamp(self) -> datetime:
        return from_unix_ms(self._timestamp_ms)

    @property
    def type(self) -> str | None:
        """The CloudEvents type."""
        return self.attribute("type")

    def _envelope(self) -> dict[str, Any]:
        if isinstance(
            envelope := _json.load(from_json, _without_schema_id(self.value or b"")), dict
        ):
            return envelope
        raise ValueError("the CloudEvents envelope is not a JSON object")

    def _payload(self) -> tuple[str, bytes | None]:
        if self._media_type != _STRUCTURED:
            return self._media_type, self.value
        envelope = self._envelope()
        content_type, data = envelope.get("datacontenttype"), envelope.get("data")
        if (encoded := envelope.get("data_base64")) is not None:
            media_type = _media_type(content_type or "application/octet-stream")
            return media_type, base64.b64decode(f"{encoded}==")
        media_type = _media_type(content_type)
        if isinstance(data, str) and not _is_json(media_type):
            return media_type, data.encode()
        try:
            return media_type, None if data is None else to_json(data)
        except ValueError:
            # Only this serializer escapes a lone surrogate.
            return media_type, json.dumps(data).encode()
