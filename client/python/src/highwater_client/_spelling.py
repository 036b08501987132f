"""Compares the values of settings in their usual spellings, such as `90s` and `1m30s`."""

import re
from fractions import Fraction

QUEUE_DURATIONS = ("lock", "lock_max", "backoff", "backoff_max")

_DURATION_UNITS = {
    "ms|msecs?|millis(econds?)?": 1,
    "s|secs?|seconds?": 1_000,
    "m|mins?|minutes?": 60_000,
    "h|hrs?|hours?": 3_600_000,
    "d|days?": 86_400_000,
    "w|weeks?": 604_800_000,
}
_SIZE_UNITS = {
    "b": 1,
    **{f"{prefix}b": 1_000**power for power, prefix in enumerate("kmgt", 1)},
    **{f"{prefix}ib": 1_024**power for power, prefix in enumerate("kmgt", 1)},
}
_TERM = r"([0-9]+(?:\.[0-9]+)?) *([a-z]+) *"


def is_same(key: str, declared: str, actual: str | None) -> bool | None:
    """Returns whether two values of a setting are equal, or `None` if only the broker can tell."""
    if declared == actual:
        return True
    if actual is None:
        return None
    values = _read(key, declared.strip()), _read(key, actual)
    return None if None in values else values[0] == values[1]


def _read(key: str, text: str) -> Fraction | int | str | None:
    if re.fullmatch("-?[0-9][0-9_]*", text) and key != "dead_letter_topic":
        return None if key in QUEUE_DURATIONS and text != "0" else int(text.replace("_", ""))
    if key in QUEUE_DURATIONS or key.endswith(".ms"):
        if iso := re.fullmatch("P([0-9]+D)?(?:T(.+))?", text):
            text = "".join(iso.groups("")).lower()
        return _add_up(text, _DURATION_UNITS)
    if key.endswith(".bytes"):
        return _add_up(text.lower(), _SIZE_UNITS)
    # Only the settings of topics have a dot, and their words can be in any case.
    if "." in key:
        text = text.lower().replace(" ", "").replace("uncompressed", "none")
    return text if re.fullmatch(r"[\w.,-]*", text) else None


def _add_up(text: str, units: dict[str, int]) -> Fraction | None:
    text, total = text.replace("_", ""), Fraction()
    if not re.fullmatch(f"(?:{_TERM})+", text):
        return None
    for count, unit in re.findall(_TERM, text):
        if not (factors := [it for names, it in units.items() if re.fullmatch(names, unit)]):
            return None
        total += Fraction(count) * factors[0]
    # The broker rounds a fraction of a millisecond.
    return total if total.denominator == 1 else None
