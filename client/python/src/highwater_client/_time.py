"""Durations, times and backoff."""

import math
import random
import re
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta

Duration = timedelta | float | str
"""A `timedelta`, a number of seconds, or text such as `"500ms"` or `"1h30m"`."""

_UNITS_S = {"ms": 0.001, "s": 1, "m": 60, "h": 3_600, "d": 86_400, "w": 604_800}
_TERM = r"(\d+(?:\.\d+)?)(ms|[smhdw]) ?"
_DURATION_S_MAX = 100 * 365 * 86_400
_EPOCH = datetime.fromtimestamp(0, UTC)


def to_seconds(name: str, duration: Duration) -> float:
    seconds = math.nan
    if isinstance(duration, timedelta):
        seconds = duration.total_seconds()
    elif isinstance(duration, int | float):
        seconds = duration
    elif re.fullmatch(f"({_TERM})+", duration):
        seconds = sum(float(count) * _UNITS_S[unit] for count, unit in re.findall(_TERM, duration))
    if not 0 <= seconds <= _DURATION_S_MAX:
        raise ValueError(
            f"{name}: {duration!r} is not a valid duration; "
            "use a timedelta, a number of seconds, or text such as '1h30m'"
        )
    return seconds


def to_ms(name: str, duration: Duration) -> int:
    return round(to_seconds(name, duration) * 1000)


def to_unix_ms(name: str, time: datetime) -> int:
    if not isinstance(time, datetime) or time.utcoffset() is None:
        raise ValueError(f"{name}: {time!r} is not a datetime with a time zone")
    return math.ceil((time - _EPOCH) / timedelta(milliseconds=1))


def from_unix_ms(ms: int) -> datetime:
    return _EPOCH + timedelta(milliseconds=ms)


def backoffs() -> Iterator[float]:
    """Yields the seconds to wait after each consecutive failure."""
    limit = 0.05
    while True:
        yield random.uniform(limit / 2, limit)
        limit = min(2 * limit, 1)
