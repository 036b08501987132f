"""The offset map against a plain list of the copied offsets."""

import random
import unittest
from bisect import bisect_left

from kafka_copy.progress import (
    ANCHORS_MAX,
    GROUPS_MAX,
    METADATA_BYTES_MAX,
    Anchor,
    OffsetMap,
    Progress,
    group_key,
)


def offsets_with_gaps(rng, start, count, gap_max=5):
    for _ in range(count):
        start += rng.choice([0, 0, rng.randint(1, gap_max)])
        yield start
        start += 1


class Offsets(unittest.TestCase):
    def test_a_restart_resumes_after_the_last_written_event_and_bounds_hold(self):
        for seed in range(30):
            rng, progress, copied = random.Random(seed), Progress(), []
            for _ in range(20):
                planned = list(offsets_with_gaps(rng, progress.offsets.end.source, rng.randint(1, 150)))
                for offset in planned:
                    progress.offsets.append(offset)
                progress = Progress.decode(len(copied), progress.encode())
                first, written = len(copied), rng.randint(0, len(planned))
                copied += planned[:written]
                progress.offsets.truncate(len(copied))
                end = progress.offsets.end
                self.assertEqual(end.target, len(copied), seed)
                self.assertEqual(bisect_left(copied[:first] + planned, end.source), len(copied), seed)
                self.assertEqual(list(progress.offsets.sources(first)), planned[:written], seed)
                progress.offsets.thin()
                self.assertLessEqual(len(progress.offsets.anchors), ANCHORS_MAX)
            for offset in range(progress.offsets.end.source + 2):
                low, high = progress.offsets.bounds(offset)
                self.assertTrue(low <= bisect_left(copied, offset) <= high, (seed, offset))

    def test_a_partition_without_gaps_translates_exactly(self):
        offsets = OffsetMap()
        for offset in range(500, 5000):
            offsets.append(offset)
        self.assertEqual(offsets.anchors, [(0, 0), (500, 0), (5000, 4500)])
        self.assertEqual([offsets.bounds(it) for it in (7, 600, 9999)], [(0, 0), (100, 100), (4500, 4500)])

    def test_the_largest_history_leaves_room_for_new_events(self):
        rng, progress = random.Random(1), Progress(source_id="s" * 22, target_id="t" * 22)
        for _ in range(ANCHORS_MAX):
            end = progress.offsets.end
            progress.offsets.anchors.append(Anchor(end.source + rng.getrandbits(42), end.target + rng.getrandbits(40)))
        progress.groups = {group_key(str(it)): [rng.getrandbits(48), rng.getrandbits(46)] for it in range(GROUPS_MAX)}
        self.assertLess(len(progress.encode()), METADATA_BYTES_MAX - 500)

    def test_progress_of_the_first_release_is_read(self):
        self.assertEqual(Progress.decode(40, "100").offsets.end, (100, 40))
        self.assertEqual(Progress.decode(0, "0").offsets.anchors, [(0, 0)])

    def test_other_metadata_is_rejected(self):
        for metadata in ("", "checkpoint", "v2:", "v2:AAAA", "v3:AAAA"):
            with self.assertRaises(ValueError, msg=metadata):
                Progress.decode(1, metadata)
