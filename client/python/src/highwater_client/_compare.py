"""Compares an event with what a handler would receive.

`==` is not enough. It accepts another enum with the same value, and rejects a NaN, a class without
`__eq__`, and a model with private state. Comparing dumps is not either: they have no classes.
"""

import dataclasses
from annotationlib import Format
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from datetime import datetime, time
from functools import cache
from typing import Any, get_args, get_type_hints

from pydantic import BaseModel
from pydantic.fields import FieldInfo

_SCALARS = frozenset({str, int, float, bool, bytes, type(None)})
_SEQUENCES = (list, tuple, deque)
_IDENTITY: object = object.__eq__
_CHANGED = " would arrive with another value"


def difference(sent: Any, received: Any) -> str | None:
    """Describes the first difference, as in `.items[0] would arrive as str instead of Decimal`.

    It includes no values, because they may be secret.
    """
    cls: type = type(sent)
    other: type = type(received)
    if (names := _field_names(cls)) is not None:
        if cls is not other and _origin(cls) is not _origin(other):
            return _other_class(cls, other)
        for name in names:
            mine, theirs = getattr(sent, name, None), getattr(received, name, None)
            # Most fields are scalars, and a call for each would double the time.
            if type(mine) in _SCALARS and type(mine) is type(theirs) and mine == theirs:
                continue
            if found := difference(mine, theirs):
                return f".{name}{found}"
        return None
    if cls is not other and not _is_substitute(sent, received):
        return _other_class(cls, other)
    if isinstance(sent, _SEQUENCES):
        if len(sent) != len(received):
            return _CHANGED
        if _are_scalars(sent, received) and sent == received:
            return None
        for index, mine in enumerate(sent):
            if found := difference(mine, received[index]):
                return f"[{index}]{found}"
        return None
    if isinstance(sent, Mapping):
        if _are_scalars(sent, received, sent.values(), received.values()) and sent == received:
            return None
        if not _have_same_members(sent.keys(), received.keys()):
            return " would arrive with other keys"
        for (key, mine), theirs in zip(sent.items(), received.values(), strict=True):
            # A key such as a NaN cannot be looked up, but keeps its position.
            if found := difference(mine, received.get(key, theirs)):
                return f"[{key!r}]{found}"
        return None
    if isinstance(sent, AbstractSet):
        return None if _have_same_members(sent, received) else _CHANGED
    return None if _is_same_value(sent, received) else _CHANGED


@cache
def _field_names(cls: type) -> tuple[str, ...] | None:
    """The fields of a model or dataclass, without those that it declares as local state."""
    if issubclass(cls, BaseModel):
        names = [name for name, field in cls.model_fields.items() if not field.exclude]
        return (*names, "model_extra") if cls.model_config.get("extra") == "allow" else (*names,)
    if not dataclasses.is_dataclass(cls):
        return None
    hints = get_type_hints(cls, include_extras=True, format=Format.FORWARDREF)

    def is_local(field: dataclasses.Field[Any]) -> bool:
        if not field.init and (not field.compare or field.name.startswith("_")):
            return True
        marks = field.default, *get_args(hints[field.name])
        return any(isinstance(mark, FieldInfo) and mark.exclude for mark in marks)

    return tuple(field.name for field in dataclasses.fields(cls) if not is_local(field))


def _origin(cls: type) -> type:
    """Maps the generic model `Page[int]` to `Page`."""
    return getattr(cls, "__pydantic_generic_metadata__", {}).get("origin") or cls


def _other_class(cls: type, other: type) -> str:
    return f" would arrive as {other.__name__} instead of {cls.__name__}"


def _is_substitute(sent: object, received: object) -> bool:
    """Whether a value of another class can count as the same, such as 1.0 for 1."""
    cls, other = type(sent), type(received)
    if cls in _SEQUENCES and other in _SEQUENCES:
        # JSON has one kind of sequence.
        return True
    if isinstance(sent, Iterator):
        return isinstance(received, Iterator)
    if isinstance(sent, tuple) or isinstance(received, tuple):
        # A named tuple would lose its fields.
        return False
    for kind in _SEQUENCES, Mapping, AbstractSet:
        if isinstance(sent, kind) != isinstance(received, kind):
            return False
    is_related = issubclass(cls, other) or issubclass(other, cls)
    if isinstance(sent, (*_SEQUENCES, Mapping, AbstractSet)):
        return is_related or "builtins" in (cls.__module__, other.__module__)
    return is_related or ("builtins" in (cls.__module__, other.__module__) and sent == received)


def _are_scalars(*collections: Iterable[object]) -> bool:
    return all(_SCALARS.issuperset(map(type, items)) for items in collections)


def _have_same_members(sent: AbstractSet[Any], received: AbstractSet[Any]) -> bool:
    if _are_scalars(sent, received) and sent == received:
        return True
    unmatched = {member: member for member in received}
    for member in sent:
        candidates = [unmatched[member]] if member in unmatched else unmatched
        for candidate in candidates:
            if not difference(member, candidate):
                del unmatched[candidate]
                break
        else:
            return False
    return not unmatched


def _is_same_value(sent: Any, received: Any) -> bool:
    if sent == received:
        return True
    if isinstance(sent, Iterator):
        # Dumping has exhausted it, so there is nothing to compare.
        return True
    if isinstance(sent, datetime | time):
        # A time in the hour that a zone repeats is unequal to every time in another zone.
        return type(received) in (datetime, time) and sent.isoformat() == received.isoformat()
    if type(sent).__eq__ is _IDENTITY:
        return not difference(sent.__getstate__(), received.__getstate__())
    return bool(sent != sent and received != received)  # noqa: PLR0124 - both are NaN
