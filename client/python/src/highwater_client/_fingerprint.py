"""Hashes a batch, so that the broker can distinguish a repeat from another use of its key.

Fingerprints are stored, and every client computes the same one, so the input must never change.
"""

import hashlib
from collections.abc import Iterable

from ._events import Encoded

_TRACE_HEADERS = frozenset(
    ("traceparent", "tracestate", "baggage", "ce_traceparent", "ce_tracestate")
)
_ABSENT = b"\xff" * 8


def fingerprint(events: Iterable[Encoded]) -> int:
    """Returns a number from 1 to 2^30. It omits what differs between the attempts of a call."""
    digest = hashlib.sha256()

    def add(data: bytes | None) -> None:
        digest.update(_ABSENT if data is None else len(data).to_bytes(8))
        digest.update(data or b"")

    for record, generated in events:
        add(record.key if record.HasField("key") else None)
        add(record.value if record.HasField("value") else None)
        for header in sorted(record.headers, key=lambda it: it.key.encode()):
            if header.key not in _TRACE_HEADERS and header.key not in generated:
                add(header.key.encode())
                add(header.value if header.HasField("value") else None)
        # The end of the headers, and the timestamp, which the broker assigns.
        add(None)
        add(None)
    return (int.from_bytes(digest.digest()[:4]) >> 2) + 1
