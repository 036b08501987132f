"""Plants faults in correct histories, and expects the combined workload's ledger to name each one."""

import unittest

from combined.ledger import (
    Event,
    Finding,
    Ledger,
    Position,
    Record,
    Rejection,
    check_copies,
    check_filtered,
    check_findings,
    check_letter_times,
    check_offsets_topic,
    check_origins,
    check_outputs,
    check_queue,
    check_recovery,
    check_whole,
    violation,
)
from combined.monitoring import Metrics

A, B, C = (Event(it, "key", it.encode()) for it in "abc")


def log(*events):
    return [Record(it, Position(0, offset)) for offset, it in enumerate(events)]


class Case(unittest.TestCase):
    def assert_finds(self, violations, *expected):
        self.assertEqual(list(violations), list(expected))


class LedgerTest(Case):
    def setUp(self):
        """A is acknowledged at time 11 and B at 21. The outcome of C is unknown."""
        self.ledger = Ledger()
        for record, now in zip(log(A, B), (10, 20), strict=True):
            self.ledger.send(record.event, now)
            self.ledger.acknowledge(record.event, now + 1, record.position)
        self.ledger.send(C, 30)

    def test_unknown_outcome_may_be_present_or_absent(self):
        self.assert_finds(self.ledger.check_log(log(A, B)))
        self.assert_finds(self.ledger.check_log(log(A, B, C)))

    def test_lost_event_is_found(self):
        self.assert_finds(self.ledger.check_log(log(A)), "acknowledged events are lost (1): b@0:1")

    def test_moved_event_is_found(self):
        self.assert_finds(
            self.ledger.check_log(log(A, C, B)), "events are not at their acknowledged offsets (1): b@0:1"
        )

    def test_changed_event_is_found(self):
        self.assert_finds(self.ledger.check_log(log(A, B, C._replace(value=b"x"))), "events have changed (1): c@0:2")

    def test_duplicate_is_found(self):
        self.assert_finds(self.ledger.check_log(log(A, B, A)), "events are duplicated (2): a@0:0, a@0:2")

    def test_event_that_was_not_sent_is_found(self):
        self.assert_finds(self.ledger.check_log(log(A, B, C._replace(id="d"))), "events should not exist (1): d@0:2")

    def test_event_that_was_read_may_not_vanish(self):
        self.ledger.observe(log(A, B, C), 40)
        self.assert_finds(self.ledger.check_log(log(A, B)), "acknowledged events are lost (1): c@0:2")

    def test_restore_may_lose_only_what_was_acknowledged_after_the_backup_started(self):
        self.ledger.rewind(20.5)
        self.assert_finds(self.ledger.check_log(log(A)))
        self.assert_finds(self.ledger.check_log([]), "acknowledged events are lost (1): a@0:0")

    def test_key_may_have_its_last_acknowledged_or_an_unknown_value(self):
        self.assert_finds(self.ledger.check_latest({"key": b"b"}))
        self.assert_finds(self.ledger.check_latest({"key": b"c"}))

    def test_stale_lost_and_foreign_keys_are_found(self):
        for values, case in (
            ({"key": b"a"}, "key is b'a' instead of b'b'"),
            ({}, "key is None instead of b'b'"),
            ({"key": b"b", "other": b"b"}, "other is b'b' instead of None"),
        ):
            self.assert_finds(self.ledger.check_latest(values), f"keys lack their latest value (1): {case}")

    def test_deleted_key_may_not_return(self):
        self.ledger.reset([B._replace(value=None)], 40)
        self.assert_finds(self.ledger.check_latest({}))
        self.assert_finds(
            self.ledger.check_latest({"key": b"c"}), "keys lack their latest value (1): key is b'c' instead of None"
        )

    def test_retention_may_delete_only_old_events(self):
        self.assert_finds(self.ledger.expire({0: 1}, now=25, age_min=10))
        self.assert_finds(self.ledger.check_kept(log(A, B)[1:]))
        self.assert_finds(
            self.ledger.expire({0: 2}, now=25, age_min=10), "retention deleted fresh events (1): b@0:1 within 5.0 s"
        )


class TransactionTest(Case):
    def test_outputs_may_be_in_any_order(self):
        self.assert_finds(check_outputs([A, B], log(B, A)))

    def test_skipped_input_is_found(self):
        self.assert_finds(check_outputs([A, B], log(A)), "outputs are missing (1): b")

    def test_repeated_output_is_found(self):
        self.assert_finds(check_outputs([A], log(A, A)), "outputs are duplicated (2): a@0:0, a@0:1")

    def test_output_without_input_is_found(self):
        self.assert_finds(check_outputs([A], log(A, B)), "outputs match no input (1): b@0:1")

    def test_transaction_is_whole_or_absent(self):
        self.assert_finds(check_whole([[A, B], [C]], log(A, B)))
        self.assert_finds(check_whole([[A, B], [C]], log(B, C)), "transactions are partly visible (1): a to b")


def queue(handled, rejected="", letters="", finished="", jobs=(A, B, C), **options):
    return check_queue(log(*jobs), list(handled), set(rejected), list(letters), set(finished), **options)


class QueueTest(Case):
    def test_job_may_repeat_until_a_quiet_point(self):
        self.assert_finds(queue("abac"))
        self.assert_finds(queue("bac", finished="a"), "acknowledged jobs were delivered again (1): a")

    def test_lost_job_is_found(self):
        self.assert_finds(queue("ac"), "jobs were never handled (1): b@0:1")

    def test_order_applies_within_a_key(self):
        self.assert_finds(queue("acb"), "jobs overtook an earlier one with their key (1): c@0:2")
        self.assert_finds(queue("acb", jobs=(A, B, C._replace(key="other"))))

    def test_dead_letter_is_handled_out_of_order_after_its_redrive(self):
        self.assert_finds(queue("bca", rejected="a", letters="a"))
        self.assert_finds(queue("bc", rejected="a", letters="a"), "jobs were never handled (1): a@0:0")

    def test_unordered_queue_may_reorder_but_not_lose(self):
        self.assert_finds(queue("cba", is_ordered=False))
        self.assert_finds(queue("ca", is_ordered=False), "jobs were never handled (1): b@0:1")

    def test_rejection_without_a_letter_releases_its_key_only_after_a_restore(self):
        self.assert_finds(queue("bca", rejected="a"), "jobs overtook an earlier one with their key (1): b@0:1")
        self.assert_finds(queue("bca", rejected="a", is_restored=True))

    def test_paused_worker_may_repeat_a_job_after_its_successor(self):
        self.assert_finds(queue("abca"))

    def test_deliveries_and_dead_letters_must_equal_their_jobs(self):
        jobs = log(A, B)
        self.assert_finds(check_origins(jobs, jobs * 2, jobs[:1]))
        for event in B, C, A._replace(key="other"), A._replace(value=b"other"):
            wrong = log(event)
            self.assert_finds(check_origins(jobs, wrong, []), f"deliveries differ from the log (1): {wrong[0]}")
            self.assert_finds(check_origins(jobs, [], wrong), f"dead letters match no job (1): {wrong[0]}")

    def test_redrive_of_a_finished_job_is_found(self):
        found = queue("bca", rejected="a", letters="a", finished="a")
        self.assert_finds(found, "acknowledged jobs were delivered again (1): a")

    def test_dead_letter_needs_a_rejection_of_its_own(self):
        self.assert_finds(queue("abc", letters="a"), "dead letters exceed their rejections (1): a")
        self.assert_finds(queue("abc", rejected="a", letters="aa"), "dead letters exceed their rejections (1): a")


def filtered(handled):
    """The filter takes north and then south. A and B are published under the first, and C under the second."""
    events = log(A._replace(key="north-1"), B._replace(key="south-1"), C._replace(key="north-2"))
    return check_filtered(events, ["north", "south"], {"a": 0, "b": 0, "c": 1}, set(handled))


class FilterTest(Case):
    def test_later_filter_may_take_an_event_from_the_backlog(self):
        self.assert_finds(filtered("a"))
        self.assert_finds(filtered("ab"))

    def test_job_that_a_new_filter_discarded_is_found(self):
        self.assert_finds(filtered("b"), "waiting jobs were lost (1): a@0:0")

    def test_earlier_filter_may_not_take_a_new_event(self):
        self.assert_finds(filtered("ac"), "events were delivered without matching a filter (1): c@0:2")


class RecoveryTest(Case):
    def test_printed_result_must_match_the_log(self):
        result = {"partition": 0, "end_offset": 2, "continues_uploads": True}
        self.assert_finds(check_recovery([result, {"partition": 1, "end_offset": 0}], log(A, B)))
        self.assert_finds(
            check_recovery([result], log(A)), "'end_offset' of recovered partition 0 is 2, but should be 1"
        )
        self.assert_finds(
            check_recovery([{"partition": 0, "end_offset": 2}], log(A, B)),
            "'continues_uploads' of recovered partition 0 is False, but should be True",
        )


class FindingsTest(Case):
    def test_missing_and_miscounted_findings_are_named(self):
        stuck = Finding("queue_stuck", "jobs", 2)
        self.assert_finds(check_findings("it", [stuck], {stuck: True}))
        self.assert_finds(check_findings("it", [], {stuck: False}))
        self.assert_finds(
            check_findings("it", [stuck._replace(amount=None)], {stuck: True}),
            f"it omits findings (1): {stuck}",
            f"it has findings without cause (1): {stuck._replace(amount=None)}",
        )


class FormatTest(Case):
    def test_copy_must_have_every_expected_field(self):
        at, fields = Position(0, 0), {"value": None, "headers": []}
        self.assert_finds(check_copies([(at, fields)], {at: fields | {"key": "a"}}))
        for stored in {}, {at: fields | {"value": b""}}:
            self.assertTrue(list(check_copies([(at, fields)], stored)))

    def test_last_record_of_the_offsets_topic_must_have_the_committed_offset(self):
        key = b"\0\x01\0\x07billing\0\x06orders\0\0\0\x01"
        old, new = ((key, b"\0\3" + it.to_bytes(8, "big") + bytes(14)) for it in (0, 5))
        committed = {("billing", "orders", 1): 5, ("billing", "orders", 2): None}
        self.assert_finds(check_offsets_topic([old, new, (b"\0\2\0\0", None)], committed))
        for records in [], [new, old], [new, (key, None)]:
            self.assertTrue(list(check_offsets_topic(records, committed)))

    def test_letter_must_have_its_failure_time_once_the_level_allows_it(self):
        for at_ms, saved, is_needed, violations in (
            (103, "100", True, 0),
            (103, "100", False, 0),
            (100, None, False, 0),
            (100, None, True, 1),
            (103, None, False, 1),
            (100, "100", True, 1),
            (103, "103", True, 1),
            (96, "100", True, 1),
            (206, "100", True, 1),
        ):
            headers = [{"key": "id", "value": "a"}, {"key": "dead-letter-timestamp", "value": saved}]
            letter = {"timestamp_ms": at_ms, "headers": headers}
            found = check_letter_times([letter], {"a": Rejection(100, 102, is_needed)}, 200, 5)
            self.assertEqual(len(list(found)), violations, letter)


class ReportTest(Case):
    def test_violation_counts_all_cases_and_lists_a_few(self):
        self.assert_finds(violation("lost", range(1000)), "lost (1000): 0, 1, 2, 3, 4, ...")

    def test_metrics_are_summed_over_nodes_and_a_missing_series_is_not_zero(self):
        metrics = Metrics(
            {1: '# TYPE lag gauge\nlag{group="a",topic="t"} 2\nlag{group="b"} 7\n', 2: 'lag{group="a"} 3'}
        )
        self.assertEqual(metrics.total("lag", group="a"), 5)
        self.assertIsNone(metrics.total("lag", group="c"))
