"""A subscription's position, which also records the gaps that its program has been told of.

One response can report a gap and deliver the events after it. The broker then has no cursor between
the two, so the library appends the gap to the cursor before it, and does not report that gap again.
"""

import re
from dataclasses import dataclass
from typing import NamedTuple, Self

from ._proto import pubsub_pb2 as pubsub

_GAP = re.compile(r"~(\d+)\.(\d+)")


class Gap(NamedTuple):
    partition: int
    next_offset: int


@dataclass(frozen=True, slots=True)
class Cursor:
    """A `start` for the broker, and the reported gaps that lie after it."""

    start: str
    reported: tuple[Gap, ...] = ()

    @classmethod
    def parse(cls, text: str) -> Self:
        gaps = (Gap(int(partition), int(offset)) for partition, offset in _GAP.findall(text))
        return cls(_GAP.sub("", text), tuple(gaps))

    def __str__(self) -> str:
        return self.start + "".join(f"~{it.partition}.{it.next_offset}" for it in self.reported)

    def new_gaps(self, response: pubsub.SubscribeResponse) -> list[Gap]:
        return [gap for gap in _gaps(response) if gap not in self.reported]

    def after_gaps(self, response: pubsub.SubscribeResponse) -> Cursor:
        """Returns the position between a response's gaps and its events."""
        if not response.deliveries:
            return self.after(response)
        return Cursor(self.start, (*self.reported, *self.new_gaps(response)))

    def after(self, response: pubsub.SubscribeResponse) -> Cursor:
        if not self.reported:
            return Cursor(response.cursor)
        gaps = _gaps(response)
        # These partitions have passed their reported gaps, even if one has since grown.
        passed = {it.position.partition for it in response.deliveries}
        passed |= {gap.partition for gap in self.new_gaps(response)}
        ahead = (it for it in self.reported if it not in gaps and it.partition not in passed)
        return Cursor(response.cursor, tuple(ahead))


def _gaps(response: pubsub.SubscribeResponse) -> list[Gap]:
    return [Gap(it.partition, it.offset) for it in response.resets]
