"""Reads JSON with lone surrogates, which JavaScript leaves when it cuts a string inside an emoji.

Pydantic rejects them, so it parses a copy with placeholders, which are then replaced in its result.
"""

import copy
import dataclasses
import json
import re
from collections import deque
from collections.abc import Callable
from typing import Any

from pydantic import BaseModel

# An escaped backslash matches too, so that the text after it is not taken for an escape.
_ESCAPED_SURROGATES = re.compile(r"\\\\|((?:\\u[dD][89a-fA-F][0-9a-fA-F]{2})+)")
_SURROGATES = range(0xD800, 0xE000)
_PRIVATE_USE = range(0xF0000, 0x110000)


def load[T](parse: Callable[..., T], data: bytes, **options: object) -> T:
    """Returns `parse(data, **options)`, also if a string in the data has a lone surrogate."""
    try:
        return parse(data, **options)
    except ValueError:
        if not re.search(rb"\\u[dD]", data):
            raise
        text = _ESCAPED_SURROGATES.sub(_unescape, data.decode())
        used = set(map(ord, set(text)))
        unused = (it for it in _PRIVATE_USE if it not in used)
        if not (originals := dict(zip(unused, used.intersection(_SURROGATES), strict=False))):
            raise
    text = text.translate({original: it for it, original in originals.items()})
    value: T = _translate(parse(text, **options), originals)
    return value


def _unescape(match: re.Match[str]) -> str:
    return str(json.loads(f'"{match[1]}"')) if match[1] else match[0]


def _translate(value: Any, table: dict[int, int]) -> Any:
    if type(value) is str:
        return value.translate(table)
    if isinstance(value, list | tuple | set | frozenset | deque):
        return getattr(value, "_make", type(value))(_translate(it, table) for it in value)
    if isinstance(value, frozendict):
        return frozendict(_translate(dict(value), table))
    if isinstance(value, dict):
        translated = copy.copy(value)
        translated.clear()
        for key, it in value.items():
            translated[_translate(key, table)] = _translate(it, table)
        return translated
    if isinstance(value, BaseModel):
        fields = ["__dict__", "__pydantic_extra__"]
    elif dataclasses.is_dataclass(value):
        fields = [it.name for it in dataclasses.fields(value) if hasattr(value, it.name)]
    else:
        return value
    for field in fields:
        object.__setattr__(value, field, _translate(getattr(value, field), table))
    return value
