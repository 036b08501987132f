"""The oracle accepts a correct history and finds each violation that is planted in it."""

import contextlib
import io
import pathlib
import tempfile
import unittest

import oracle
from history import parse_history, parse_log
from oracle import Kind

# Partition, offset, key, value, timestamp. Partition 0 has a gap in its offsets, which is legal.
LOG = ["0 0 a:0 v0 10", "0 1 b:0 v1 11", "0 3 a:1 v2 12", "0 4 a:3 v3 13", "1 0 a:2 v4 14"]


def produced(log):
    lines = []
    for partition, offset, key, value, timestamp in map(str.split, log):
        lines += [f"send {partition} {key} {value} {timestamp}", f"ack {key} {offset}"]
    return lines


def consumed(log, consumer="c1", subscription="s"):
    starts = [f"start {subscription} {consumer} {partition}" for partition in (0, 1)]
    return starts + [f"read {subscription} {consumer} {record}" for record in log]


def without(lines, part):
    return [line for line in lines if part not in line]


def replaced(lines, old, new):
    return [line.replace(old, new) for line in lines]


def tabs(lines):
    return [line.replace(" ", "\t") + "\n" for line in lines]


def violations(log=LOG, producers=None, consumers=None):
    """By default the producers sent LOG, and the consumers read `log`."""
    producers = produced(LOG) if producers is None else producers
    consumers = consumed(log) if consumers is None else consumers
    found = oracle.check(parse_history(tabs(producers + consumers)), parse_log(tabs(log)), ["s"])
    return {violation.kind for violation in found}


class Producers(unittest.TestCase):
    def test_a_correct_history_passes(self):
        self.assertEqual(violations(), set())

    def test_an_acknowledgement_without_an_offset_passes(self):
        self.assertEqual(violations(producers=replaced(produced(LOG), "ack a:0 0", "ack a:0 -1")), set())

    def test_the_loss_of_any_event_is_found(self):
        for record in LOG:
            self.assertEqual(violations(without(LOG, record)), {Kind.LOST}, record)

    def test_a_lost_first_batch_that_was_acknowledged_without_an_offset_is_found(self):
        producers = replaced(produced(LOG), "ack a:0 0", "ack a:0 -1001")
        self.assertEqual(violations(LOG[1:], producers), {Kind.LOST})

    def test_a_duplicate_is_found(self):
        self.assertEqual(violations([*LOG, "1 1 a:2 v4 14"]), {Kind.DUPLICATED})

    def test_a_changed_value_timestamp_or_partition_is_found(self):
        for old, new in (("v2", "v9"), ("v2 12", "v2 99"), ("0 1 b:0", "1 1 b:0")):
            self.assertEqual(violations(sorted(replaced(LOG, old, new))), {Kind.CHANGED}, new)

    def test_an_event_at_another_offset_is_found(self):
        self.assertEqual(violations(replaced(LOG, "0 3 a:1", "0 2 a:1")), {Kind.MOVED})

    def test_reordering_is_found_even_if_the_acknowledged_offsets_agree(self):
        log = replaced(LOG, "a:0", "a:9")
        self.assertEqual(violations(log, produced(log)), {Kind.REORDERED})

    def test_an_event_that_was_never_sent_is_found(self):
        self.assertEqual(violations([*LOG, "1 1 garbage v 15"]), {Kind.UNSENT})

    def test_a_failed_or_pending_event_is_reported_but_not_as_lost(self):
        for outcome in ([], ["fail a:4 TIMED_OUT"]):
            producers = [*produced(LOG), "send 1 a:4 v5 15", *outcome]
            self.assertEqual(violations(producers=producers), {Kind.UNACKNOWLEDGED})

    def test_an_empty_history_fails(self):
        self.assertEqual(violations([], [], []), {Kind.NO_LOAD})


class Consumers(unittest.TestCase):
    def test_reading_again_after_a_rebalance_passes(self):
        for successor in ("c1", "c2"):
            self.assertEqual(violations(consumers=consumed(LOG[:3]) + consumed(LOG[1:], successor)), set())

    def test_a_skip_is_found_even_if_another_member_reads_the_event(self):
        consumers = consumed(without(LOG, "b:0")) + consumed(LOG, "c2")
        self.assertEqual(violations(consumers=consumers), {Kind.SKIPPED})

    def test_two_events_that_are_read_in_the_wrong_order_are_found(self):
        consumers = consumed([LOG[0], LOG[2], LOG[1], *LOG[3:]])
        self.assertEqual(violations(consumers=consumers), {Kind.SKIPPED})

    def test_a_skip_between_two_consumers_is_found(self):
        self.assertEqual(violations(consumers=consumed(LOG[:1]) + consumed(LOG[2:], "c2")), {Kind.UNREAD})

    def test_a_skip_at_the_start_or_the_end_is_found(self):
        for key in ("a:0", "a:3", "a:2"):
            self.assertEqual(violations(consumers=consumed(without(LOG, key))), {Kind.UNREAD}, key)

    def test_another_subscription_does_not_stand_in_for_one_that_read_nothing(self):
        self.assertEqual(violations(consumers=consumed(LOG, subscription="t")), {Kind.UNREAD})

    def test_reading_again_without_a_rebalance_passes(self):
        self.assertEqual(violations(consumers=consumed(LOG[:2] + LOG[1:])), set())

    def test_a_read_that_the_final_log_does_not_hold_is_found(self):
        for record in ("1 1 a:4 v5 15", "0 3 a:1 v9 12", "0 2 a:1 v2 12"):
            consumers = consumed(LOG) + consumed([record], "c2")
            self.assertEqual(violations(consumers=consumers), {Kind.PHANTOM_READ}, record)


class Files(unittest.TestCase):
    def test_a_malformed_history_is_rejected(self):
        for lines in (["ack a:0 0"], ["send 0 a:0 v"], ["read s c1 " + LOG[0]], produced(LOG) * 2):
            with self.assertRaises(ValueError, msg=lines):
                parse_history(tabs(lines))

    def test_the_exit_code_follows_the_verdict(self):
        history = produced(LOG)
        for kind in oracle.SUBSCRIPTION_KINDS:
            history += consumed(LOG, kind, f"java-{kind}")
        for log, code, text in ((LOG, 0, " 0 violations"), (LOG[1:], 1, "'a:0', partition 0")):
            with tempfile.TemporaryDirectory() as name, contextlib.redirect_stdout(io.StringIO()) as output:
                folder = pathlib.Path(name)
                (folder / "java.history").write_text("".join(tabs(history)))
                (folder / "log").write_text("".join(tabs(log)))
                self.assertEqual(oracle.main(folder, ["java"]), code)
            self.assertIn(text, output.getvalue())
