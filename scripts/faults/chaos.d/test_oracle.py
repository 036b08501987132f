"""The oracle accepts a correct history and finds each violation that is planted in it."""

import contextlib
import io
import pathlib
import re
import tempfile
import unittest
from unittest import mock

import oracle

LOST = "acknowledged events are lost"
MOVED = "events are not at their acknowledged offsets"
UNSENT = "events should not exist"
DUPLICATED = "events are duplicated"
SKIPPED = "consumers skipped events"
UNREAD = "java-group never received records"

# Partition, offset, key, value, timestamp. Partition 0 has a gap in its offsets, which is legal.
LOG = ["0 0 a:0 v0 10", "0 1 b:0 v1 11", "0 3 a:1 v2 12", "0 4 a:3 v3 13", "1 0 a:2 v4 14"]


def produced(log):
    lines = []
    for partition, offset, key, value, timestamp in map(str.split, log):
        lines += [f"send {partition} {key} {value} {timestamp}", f"ack {key} {offset}"]
    return lines


def consumed(log, consumer="c1", subscription="java-group"):
    starts = [f"start {subscription} {consumer} {partition}" for partition in (0, 1)]
    return starts + [f"read {subscription} {consumer} {record}" for record in log]


def without(lines, part):
    return [line for line in lines if part not in line]


def replaced(lines, old, new):
    return [line.replace(old, new) for line in lines]


def run_oracle(files, client, unfinished=""):
    """Takes lines with spaces for tabs. Returns the violations without their numbers and examples."""
    with tempfile.TemporaryDirectory() as name, contextlib.redirect_stdout(io.StringIO()) as output:
        folder = pathlib.Path(name)
        for file, lines in files.items():
            (folder / file).write_text("".join(line.replace(" ", "\t") + "\n" for line in lines) + unfinished)
        status = oracle.main(folder, client)
    found = {re.split(r" \(| is -?\d", line)[0] for line in output.getvalue().splitlines()[1:]}
    assert status == (1 if found else 0)
    return found


@mock.patch("oracle.SUBSCRIPTION_KINDS", ["group"])
def violations(log=LOG, producers=None, consumers=None):
    """By default the producers sent LOG, and the consumers read `log`."""
    producers = produced(LOG) if producers is None else producers
    consumers = consumed(log) if consumers is None else consumers
    return run_oracle({"java.history": producers + consumers, "log": log}, "java")


class Producers(unittest.TestCase):
    def test_a_correct_history_passes(self):
        self.assertEqual(violations(), set())

    def test_an_acknowledgement_without_an_offset_passes(self):
        self.assertEqual(violations(producers=replaced(produced(LOG), "ack a:0 0", "ack a:0 -1")), set())

    def test_the_loss_of_any_event_is_found(self):
        for record in LOG:
            self.assertEqual(violations(without(LOG, record)), {LOST}, record)

    def test_a_lost_first_batch_that_was_acknowledged_without_an_offset_is_found(self):
        producers = replaced(produced(LOG), "ack a:0 0", "ack a:0 -1001")
        self.assertEqual(violations(LOG[1:], producers), {LOST})

    def test_a_duplicate_is_found(self):
        self.assertEqual(violations([*LOG, "1 1 a:2 v4 14"]), {DUPLICATED})

    def test_a_changed_value_timestamp_or_partition_is_found(self):
        for old, new in (("v2", "v9"), ("v2 12", "v2 99")):
            self.assertEqual(violations(replaced(LOG, old, new)), {"events have changed", MOVED}, new)
        self.assertEqual(violations(sorted(replaced(LOG, "0 1 b:0", "1 1 b:0"))), {LOST, UNSENT})

    def test_an_event_at_another_offset_is_found(self):
        self.assertEqual(violations(replaced(LOG, "0 3 a:1", "0 2 a:1")), {MOVED})

    def test_reordering_is_found_even_if_the_acknowledged_offsets_agree(self):
        producers = produced([*LOG[1:], LOG[0]])
        self.assertEqual(violations(producers=producers), {"events are stored out of their key's order"})

    def test_an_event_that_was_never_sent_is_found(self):
        self.assertEqual(violations([*LOG, "1 1 garbage v 15"]), {UNSENT})

    def test_a_failed_or_pending_event_is_reported_but_not_as_lost(self):
        for outcome in ([], ["fail a:4 TIMED_OUT"]):
            producers = [*produced(LOG), "send 1 a:4 v5 15", *outcome]
            self.assertEqual(violations(producers=producers), {"events were not acknowledged although the cluster recovered"})

    def test_an_empty_history_fails(self):
        self.assertEqual(violations([], [], []), {"nothing was acknowledged"})


class Consumers(unittest.TestCase):
    def test_reading_again_after_a_rebalance_passes(self):
        for successor in ("c1", "c2"):
            self.assertEqual(violations(consumers=consumed(LOG[:3]) + consumed(LOG[1:], successor)), set())

    def test_a_skip_is_found_even_if_another_member_reads_the_event(self):
        consumers = consumed(without(LOG, "b:0")) + consumed(LOG, "c2")
        self.assertEqual(violations(consumers=consumers), {SKIPPED})

    def test_two_events_that_are_read_in_the_wrong_order_are_found(self):
        consumers = consumed([LOG[0], LOG[2], LOG[1], *LOG[3:]])
        self.assertEqual(violations(consumers=consumers), {SKIPPED})

    def test_a_skip_between_two_consumers_is_found(self):
        self.assertEqual(violations(consumers=consumed(LOG[:1]) + consumed(LOG[2:], "c2")), {UNREAD})

    def test_a_skip_at_the_start_or_the_end_is_found(self):
        for key in ("a:0", "a:3", "a:2"):
            self.assertEqual(violations(consumers=consumed(without(LOG, key))), {UNREAD}, key)

    def test_another_subscription_does_not_stand_in_for_one_that_read_nothing(self):
        self.assertEqual(violations(consumers=consumed(LOG, subscription="t")), {UNREAD})

    def test_reading_again_without_a_rebalance_passes(self):
        self.assertEqual(violations(consumers=consumed(LOG[:2] + LOG[1:])), set())

    def test_a_read_that_the_final_log_does_not_hold_is_found(self):
        for record in ("1 1 a:4 v5 15", "0 3 a:1 v9 12", "0 2 a:1 v2 12"):
            consumers = consumed(LOG) + consumed([record], "c2")
            self.assertEqual(violations(consumers=consumers), {"java-group received records that the final log lacks"}, record)


class Files(unittest.TestCase):
    def test_a_malformed_history_is_rejected(self):
        for lines in (["ack a:0 0"], ["send 0 a:0 v"], ["read s c1 " + LOG[0]], produced(LOG) * 2):
            with self.assertRaises(ValueError, msg=lines):
                violations(producers=lines, consumers=[])
