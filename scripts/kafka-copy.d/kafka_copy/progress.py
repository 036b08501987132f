"""What the copy stores about a partition, and how source offsets map to target offsets. No I/O.

Progress is the committed offset of the group `kafka-copy` at the target. The offset is the end of
the acknowledged events, and the metadata holds the rest. Before it writes events, the copy stores
their source offsets. After a crash, the target's end offset therefore identifies exactly where to
resume, whatever either cluster has deleted since.
"""

from __future__ import annotations

import base64
import json
import zlib
from bisect import bisect_right
from dataclasses import dataclass, field, fields
from typing import NamedTuple

# The default of Kafka's offset.metadata.max.bytes, and Highwater's limit.
METADATA_BYTES_MAX = 4096
# These two leave most of the metadata for the events that are about to be written.
ANCHORS_MAX = 64
GROUPS_MAX = 64
PREFIX = "v2:"


class Anchor(NamedTuple):
    """Exactly `target` of the copied events had a source offset below `source`."""

    source: int
    target: int


class OffsetMap:
    """Anchors in ascending order, starting at (0, 0).

    The span between two anchors is dense (every offset was copied), a gap (none was), or mixed.
    Only `thin` and progress of the first release create mixed spans.
    """

    def __init__(self, anchors: list[Anchor] | None = None):
        self.anchors = list(anchors or [Anchor(0, 0)])

    @property
    def end(self) -> Anchor:
        return self.anchors[-1]

    def skip_to(self, source: int) -> None:
        """Records that there is no event to copy between the end and `source`."""
        end = self.end
        if source <= end.source:
            return
        if len(self.anchors) > 1 and self.anchors[-2].target == end.target:
            self.anchors.pop()
        self.anchors.append(Anchor(source, end.target))

    def append(self, source: int) -> None:
        """Records that the event at `source` is the next one at the target."""
        assert source >= self.end.source
        self.skip_to(source)
        end = self.end
        if len(self.anchors) > 1 and is_dense(self.anchors[-2], end):
            self.anchors.pop()
        self.anchors.append(Anchor(source + 1, end.target + 1))

    def truncate(self, target: int) -> None:
        """Forgets the events from offset `target` on, which must not be within a mixed span."""
        while self.end.target > target:
            end = self.anchors.pop()
            if self.end.target < target:
                assert is_dense(self.end, end)
                self.anchors.append(Anchor(end.source - (end.target - target), target))

    def thin(self) -> None:
        """Merges spans that are short for their age, so that recent offsets stay exact."""
        anchors, newest = self.anchors, self.end.source

        def weight(index: int) -> float:
            before, after = anchors[index - 1].source, anchors[index + 1].source
            return (after - before) / (newest - before)

        # The last two spans are kept: they identify the last event that was copied.
        while len(anchors) > 2 * ANCHORS_MAX:
            del anchors[1:-ANCHORS_MAX:2]
        while len(anchors) > ANCHORS_MAX:
            del anchors[min(range(1, len(anchors) - 3), key=weight)]

    def span(self, source: int) -> tuple[Anchor, Anchor]:
        """The anchors around a source offset."""
        index = bisect_right([anchor.source for anchor in self.anchors], source)
        return self.anchors[index - 1], self.anchors[min(index, len(self.anchors) - 1)]

    def bounds(self, source: int) -> tuple[int, int]:
        """The lowest and highest target offset that a source offset can correspond to."""
        before, after = self.span(source)
        source = min(source, after.source)
        return (
            max(before.target, after.target - (after.source - source)),
            min(after.target, before.target + (source - before.source)),
        )

    def sources(self, target: int) -> dict[int, int]:
        """The target offsets from `target` on, by source offset. Leaves out mixed spans."""
        return {
            before.source + offset - before.target: offset
            for before, after in zip(self.anchors, self.anchors[1:])
            if is_dense(before, after)
            for offset in range(max(before.target, target), after.target)
        }


def is_dense(before: Anchor, after: Anchor) -> bool:
    return after.source - before.source == after.target - before.target


@dataclass
class Progress:
    offsets: OffsetMap = field(default_factory=OffsetMap)
    # Topic IDs; empty if unknown.
    source_id: str = ""
    target_id: str = ""
    # Source offsets that were deleted before they were copied.
    lost_offsets: int = 0
    # Keys whose tombstones expired before they were copied, and whether to look for more.
    stale_keys: int = 0
    may_have_stale_keys: bool = False
    # A time at which the copy had everything that the source had.
    caught_up_at_s: int = 0
    # By `group_key`, the source offset that was translated last, and its translation.
    groups: dict[str, list[int]] = field(default_factory=dict)
    # The source's retention settings as they were last seen. Only in partition 0.
    settings: dict[str, str] = field(default_factory=dict)

    def encode(self) -> str:
        anchors = self.offsets.anchors
        document = {item.name: getattr(self, item.name) for item in fields(self)}
        document["offsets"] = [
            [after.source - before.source, after.target - before.target]
            for before, after in zip(anchors, anchors[1:])
        ]
        text = json.dumps(document, separators=(",", ":"))
        return PREFIX + base64.b64encode(zlib.compress(text.encode())).decode()

    @staticmethod
    def decode(offset: int, metadata: str) -> Progress:
        """Raises ValueError unless some version of kafka-copy wrote this."""
        if is_first_release(metadata):
            anchors = sorted({Anchor(0, 0), Anchor(int(metadata), offset)})
            return Progress(OffsetMap(anchors))
        if not metadata.startswith(PREFIX):
            raise ValueError("unknown format")
        try:
            document = json.loads(zlib.decompress(base64.b64decode(metadata[len(PREFIX) :])))
            offsets = OffsetMap()
            for sources, targets in document.pop("offsets"):
                end = offsets.end
                offsets.anchors.append(Anchor(end.source + sources, end.target + targets))
            return Progress(offsets, **document)
        except (zlib.error, KeyError, TypeError) as error:
            raise ValueError(str(error)) from error


def is_first_release(metadata: str) -> bool:
    """The first release stored only the next source offset, and only after writing events."""
    return metadata.isdecimal()


def group_key(group: str) -> str:
    return f"{zlib.crc32(group.encode()):x}"
