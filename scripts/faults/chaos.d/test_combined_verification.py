"""Plants wrong reports of a mirror, and expects the combined workload's rules to name each one."""

from combined.ledger import Event
from combined.verification import (
    Contents,
    Letter,
    Schedule,
    Truth,
    check_false_alarms,
    check_omissions,
    check_unmixed,
    check_waiting,
)
from test_combined_ledger import A, B, C, Case, log

X = Event("x", "key", b"x")
LETTER = Letter("jobs", 0, 7)
SCHEDULE = Schedule("t", "later", 99)


def contents(*events):
    return Contents(ends={"t": len(events)}, logs={"t": log(*events)})


def truth(*copied, is_exact=True):
    """The source committed A, B and C to topic t at the times 10, 20 and 30."""
    committed_ms = dict(zip(log(A, B, C), (10, 20, 30), strict=True))
    return Truth(contents(A, B, C), contents(*copied), committed_ms, is_exact)


def finding(kind, count=None, name="t", severity="missing"):
    return {"kind": kind, "severity": severity, "name": name, "topics": [name], "count": count}


def report(*findings, point_ms=25, current=False, result="incomplete"):
    return {
        "result": result,
        "current": current,
        "compared_ms": 40,
        "recovery_point_ms": point_ms,
        "findings": findings,
    }


class OmissionTest(Case):
    def test_failover_may_lose_only_what_follows_the_recovery_point(self):
        failed_over = report(finding("failed_over", severity="unknown"))
        self.assert_finds(check_omissions(failed_over, truth(A, B)))
        self.assert_finds(
            check_omissions(failed_over, truth(A)),
            "events from before the recovery point are missing without a finding (1): t b@0:1",
        )

    def test_topic_that_was_never_copied_must_be_named(self):
        absent = truth()
        absent.copy = Contents()
        self.assert_finds(check_omissions(report(finding("topic_not_copied")), absent))
        for wrong in (
            finding("topic_not_copied", name="other"),
            finding("topic_not_copied", severity="note"),
            finding("offsets_behind", 3),
        ):
            self.assert_finds(
                check_omissions(report(wrong), absent),
                "events from before the recovery point are missing without a finding (2): t a@0:0, t b@0:1",
            )

    def test_current_comparison_must_name_every_difference(self):
        unnamed = "topics differ from the source without a finding (1): t"
        self.assert_finds(check_omissions(report(finding("offsets_behind", 1), current=True), truth(A, B)))
        self.assert_finds(check_omissions(report(current=True), truth(A, B)), unnamed)
        self.assert_finds(check_omissions(report(current=True), truth(A, B, C, X)), unnamed)

    def test_complete_must_be_true(self):
        complete = report(result="complete")
        self.assert_finds(check_omissions(complete, truth(A, B, C)))
        for copied in (A, B), (A, B, X):
            self.assert_finds(
                check_omissions(complete, truth(*copied)), "the result is 'complete', but topics differ (1): t"
            )
        self.assert_finds(
            check_omissions(report(finding("pending_schedules", 1), result="complete"), truth(A, B, C)),
            "the result is 'complete' despite findings (1): pending_schedules",
        )


class FalseAlarmTest(Case):
    def test_equal_topic_may_not_be_reported_as_different(self):
        failed = report(finding("topic_failed", severity="unknown"))
        self.assert_finds(check_false_alarms(failed, truth(A, B, X)))
        self.assert_finds(
            check_false_alarms(failed, truth(A, B, C)), "equal topics are reported as different (1): t"
        )

    def test_only_a_log_refutes_skipped_offsets(self):
        alarm = "equal topics are reported as different (1): t"
        equal, skipped = truth(A, B, C), report(finding("skipped_offsets", 8))
        self.assert_finds(check_false_alarms(skipped, equal), alarm)
        equal.source.logs.clear()
        equal.copy.logs.clear()
        self.assert_finds(check_false_alarms(skipped, equal))
        self.assert_finds(check_false_alarms(report(finding("topic_recreated")), equal), alarm)

    def test_count_is_exact_if_current_and_otherwise_a_lower_bound(self):
        def count(reported, current):
            return check_false_alarms(report(finding("unmirrored_offsets", reported), current=current), truth(A))

        self.assert_finds(count(2, current=True))
        self.assert_finds(count(1, current=False))
        self.assert_finds(count(1, current=True), "'unmirrored_offsets' of t is 1, but should be 2")
        self.assert_finds(count(3, current=False), "'unmirrored_offsets' of t is 3, but should be 2")


class WaitingTest(Case):
    def setUp(self):
        self.truth = truth(A, B, C)

    def test_waiting_letter_must_be_copied_or_reported(self):
        self.truth.source.letters = {LETTER}
        self.assert_finds(check_waiting(report(finding("dead_letters", 1, "jobs")), self.truth))
        self.assert_finds(
            check_waiting(report(), self.truth), f"waiting dead letters are missing without a finding (1): {LETTER}"
        )
        self.truth.copy.letters = {LETTER}
        self.assert_finds(check_waiting(report(), self.truth))

    def test_closed_letter_may_wait_again_only_if_the_source_was_busy(self):
        self.truth.copy.letters = {LETTER}
        self.assert_finds(check_waiting(report(), self.truth), f"closed dead letters wait again (1): {LETTER}")
        self.truth.is_exact = False
        self.assert_finds(check_waiting(report(), self.truth))

    def test_pending_schedules_must_be_counted(self):
        self.truth.source.schedules = {SCHEDULE}
        self.assert_finds(check_waiting(report(finding("pending_schedules", 1)), self.truth))
        self.assert_finds(check_waiting(report(), self.truth), "pending schedules are not reported (1): t")
        self.assert_finds(
            check_waiting(report(finding("pending_schedules", 2)), self.truth),
            "reported schedules are not pending (1): t",
        )


class RollbackTest(Case):
    def test_copy_may_follow_either_history_but_not_both(self):
        histories = log(A, X), log(A, B, C)
        for copied in (), (A,), (A, X), (A, B), (A, B, C):
            self.assert_finds(check_unmixed(log(*copied), *histories))
        self.assert_finds(
            check_unmixed(log(A, X, C), *histories), "partitions mix the source's histories (1): a@0:0 to c@0:2"
        )
