"""Plants faults in the histories of subscriptions, and expects the rules to name each one."""

import unittest

from combined.deliveries import Follower, Outcome, Subscription, check_key_order
from combined.ledger import Event, Position, Record

A, B = (Event(it, "key", it.encode()) for it in "ab")
C = Event("c", "other", b"c")
LOG = [Record(it, Position(0, offset)) for offset, it in enumerate((A, B, C))]
RA, RB, RC = LOG


class Case(unittest.TestCase):
    def assert_finds(self, violations, *expected):
        self.assertEqual(list(violations), list(expected))


class KeyOrderTest(Case):
    def test_other_keys_may_be_stored_in_any_order(self):
        self.assert_finds(check_key_order([C, A, B], LOG))

    def test_swapped_events(self):
        self.assert_finds(
            check_key_order([B, A, C], LOG),
            "events are stored out of their key's order (1): a@0:0",
        )

    def test_key_in_two_partitions(self):
        self.assert_finds(
            check_key_order([A, B], [RA, Record(B, Position(1, 5))]),
            "events are stored out of their key's order (1): b@1:5",
        )


class SubscriptionTest(Case):
    def setUp(self):
        """Streams 0 and 1 are open. The clock advances by 1 with each delivery."""
        self.history, self.now = Subscription(), 0
        for it in A, B, C:
            self.history.publish(it)
        for stream in 0, 1:
            self.history.open(stream, self.now)

    def handle(self, record, wanted=Outcome.ACKNOWLEDGE, stream=0, report="settled"):
        self.now += 1
        receipt = f"receipt-{self.now}"
        self.history.deliver(stream, record, self.now)
        outcome = self.history.settle(stream, receipt, record, wanted, self.now)
        if report == "settled":
            self.history.confirm(stream, receipt, self.now)
        elif report == "lost":
            self.history.lose(stream, receipt)
        return outcome

    def handle_all(self, *records):
        for it in records:
            self.handle(it)

    def assert_history(self, *expected, letters=(), log=LOG):
        self.assert_finds(self.history.check(log, letters), *expected)

    def test_correct_history_with_every_outcome(self):
        self.handle(RC, Outcome.REJECT)
        self.handle(RA, Outcome.RETRY)
        self.handle(RA, Outcome.POSTPONE, stream=1)
        self.handle(RA, report="lost")
        self.handle_all(RA, RB)
        self.history.close(0, is_clean=True)
        self.assert_history(letters=["c"])

    def test_retried_event_that_never_returns(self):
        self.handle_all(RA, RB)
        self.handle(RC, Outcome.RETRY)
        self.assert_history("events were never handled (1): c@0:2")

    def test_event_that_overtakes_a_postponed_one(self):
        self.handle(RA, Outcome.POSTPONE)
        self.handle_all(RB, RA, RC)
        self.assert_history("events overtook an earlier one with their key (1): b@0:1")

    def test_event_that_returns_after_its_successor(self):
        self.handle(RA, report="lost")
        self.handle_all(RB, RA, RC)
        self.assert_history("finished events were delivered again (1): a@0:0")

    def test_settled_event_that_is_locked_again(self):
        self.handle_all(*LOG)
        self.assertIs(self.handle(RC, stream=1), Outcome.POSTPONE)
        self.assert_history("finished events were delivered again (1): c@0:2")

    def test_delayed_delivery_without_a_lock_is_correct(self):
        self.handle_all(*LOG)
        self.handle(RC, stream=1, report="lost")
        self.assert_history()

    def test_settled_event_on_a_later_stream(self):
        self.handle_all(*LOG)
        self.history.open(2, self.now + 0.5)
        self.handle(RC, stream=2, report="lost")
        self.assert_history("finished events were delivered again (1): c@0:2")

    def test_delivery_with_a_false_position(self):
        self.handle_all(RA, RB, Record(C, Position(0, 7)))
        self.assert_history("deliveries differ from the log (1): c@0:7")

    def test_only_a_clean_end_must_report_every_settlement(self):
        self.handle(RA)
        self.handle(RB, stream=0, report=None)
        self.handle(RC, stream=1, report=None)
        self.history.close(0, is_clean=False)
        self.history.close(1, is_clean=True)
        self.assert_history("settlements were never reported (1): c@0:2")

    def test_acknowledgement_that_crosses_the_loss_of_its_lock(self):
        self.handle(RA, report="lost")
        self.history.confirm(0, "receipt-1", self.now)
        self.handle_all(RB, RC)
        self.assert_history()

    def test_receipt_that_is_reported_twice(self):
        self.handle_all(*LOG)
        self.history.confirm(0, "receipt-1", self.now)
        self.assert_history("receipts were settled without a request (1): receipt-1")

    def test_dead_letters_must_match_the_rejections(self):
        self.handle_all(RA, RB)
        self.handle(RC, Outcome.REJECT)
        self.assert_history("confirmed rejections have no dead letter (1): c")
        for letters, extra in (["c", "c"], "c"), (["a", "c"], "a"):
            self.assert_history(
                f"dead letters exceed their rejections (1): {extra}", letters=letters
            )

    def test_no_event_is_rejected_twice(self):
        self.handle(RC, Outcome.REJECT, report="lost")
        self.assertIs(self.handle(RC, Outcome.REJECT), Outcome.ACKNOWLEDGE)

    def restore(self):
        """The backup began after A was finished, and ended before C was."""
        self.handle(RA)
        self.handle(RB, report=None)
        self.now += 1
        self.handle(RC)
        self.history.rewind(LOG, kept_until=1.5, lost_from=3)

    def test_restore_may_repeat_work_from_during_the_backup(self):
        self.restore()
        self.handle_all(RB, RC)
        self.assert_history()

    def test_restore_must_repeat_work_from_after_the_backup(self):
        self.restore()
        self.assert_history("events were never handled (1): c@0:2")

    def test_restore_must_keep_work_from_before_the_backup(self):
        self.restore()
        self.handle_all(RA, RC)
        self.assert_history("finished events were delivered again (1): a@0:0")

    def test_event_that_a_restore_lost_holds_up_nothing(self):
        self.handle(RA, Outcome.RETRY)
        self.history.rewind([], kept_until=0, lost_from=0)
        self.history.publish(B)
        self.handle(moved := Record(B, Position(0, 0)))
        self.assert_history(log=[moved])


class FollowerTest(Case):
    def setUp(self):
        self.follower = Follower()

    def deliver(self, *records):
        for it in records:
            self.follower.deliver(it)

    def test_partitions_may_interleave(self):
        other = Record(C, Position(1, 0))
        self.deliver(RA, other, RB)
        self.assert_finds(self.follower.check([RA, RB, other]))

    def test_skipped_event(self):
        self.deliver(RA, RC)
        self.assert_finds(
            self.follower.check(LOG), "the stream skipped events (1): b@0:1"
        )

    def test_repeated_event(self):
        self.deliver(RA, RB, RB, RC)
        self.assert_finds(
            self.follower.check(LOG),
            "the stream repeated or reordered events (1): b@0:1",
        )

    def test_reset_without_cause(self):
        self.deliver(RA, RB)
        self.follower.reset(RB.position)
        self.deliver(RB, RC)
        self.assert_finds(
            self.follower.check(LOG),
            "the stream was reset without cause (1): Position(partition=0, offset=1)",
        )

    def test_copy_must_report_its_shorter_log(self):
        replacement = Record(C, RB.position)
        self.deliver(RA, RB)
        self.assert_finds(
            self.follower.check([RA, replacement]),
            "the stream skipped events (1): c@0:1",
            "the stream has events that the log lacks (1): b@0:1",
        )
        self.follower.may_reset = True
        self.follower.reset(RB.position)
        self.deliver(replacement)
        self.assert_finds(self.follower.check([RA, replacement]))

    def test_reset_excuses_no_event_that_exists(self):
        self.follower.may_reset = True
        self.follower.reset(RB.position)
        self.deliver(RB, RC)
        self.assert_finds(
            self.follower.check(LOG), "the stream skipped events (1): a@0:0"
        )

    def test_rejected_cursor_begins_again(self):
        self.deliver(RA, RB)
        self.follower.restart()
        self.deliver(*LOG)
        self.assert_finds(self.follower.check(LOG))
