"""Tests of the parts of the scenarios that need no broker."""

import copy
import unittest

from scenario_assignments import Assignment
from scenario_compare import (
    ABSENT,
    Field,
    KnownDifference,
    fields,
    obsolete,
    unexplained,
)
from scenario_kinds import KINDS, generate
from scenario_steps import (
    RETENTION_BYTES,
    AwaitExpiry,
    Join,
    Leave,
    MoveCoordinator,
    Produce,
    Read,
    Scenario,
    StartNode,
    StopNode,
    Subscribe,
)


def assignment(**owned):
    """Members that subscribe to `a` and `b`, with four partitions each. "a0 b1" owns two."""
    partitions = {name: {(it[0], int(it[1])) for it in text.split()} for name, text in owned.items()}
    return Assignment({"a": 4, "b": 4}, {name: {"a", "b"} for name in owned}, partitions)


def observation(**owned):
    """A settled group whose members subscribe to `a`, and own the given partitions."""
    partitions = {name: [["a", index] for index in indexes] for name, indexes in owned.items()}
    quiet = {"topics": ["a"], "has_revoked": False, "has_lost": False, "errors": []}
    described = {name: {"host": "/127.0.0.1", "instance": None, "owned": list(it)} for name, it in partitions.items()}
    return {
        "group": {
            "partition_counts": {"a": 4},
            "members": {
                name: {**quiet, "owned": it, "records": [[*partition, 0, "id"] for partition in it]}
                for name, it in partitions.items()
            },
            "absent": [],
            "committed": {"a/0": [1, ""]},
            "listing": {"type": "CONSUMER"},
            "description": {"state": "STABLE", "members": described},
        }
    }


def differing(steps, kafka, highwater, assignor="uniform"):
    """The paths at which the observations of the last step differ."""
    earlier = [{}] * (len(steps) - 1)
    compared = fields(Scenario("test", 0, assignor, tuple(steps)), [*earlier, kafka], [*earlier, highwater])
    return [it.path for it in unexplained(list(compared), [])]


class AssignmentTest(unittest.TestCase):
    def test_finds_partitions_without_an_owner(self):
        self.assertEqual(assignment(m0="a0 a1 a2 a3", m1="b0 b1 b3").unowned(), [("b", 2)])

    def test_finds_two_owners_and_an_owner_without_a_subscription(self):
        found = assignment(m0="a0 a1", m1="a1 b0")
        found.topics["m1"] = {"a"}
        self.assertEqual(found.misowned(), [("a", 1), ("b", 0)])

    def test_range_balances_each_topic_and_uniform_the_total(self):
        by_topic = assignment(m0="a0 a1 a2 a3", m1="b0 b1 b2 b3")
        self.assertTrue(by_topic.is_balanced("uniform"))
        self.assertFalse(by_topic.is_balanced("range"))
        ranges = assignment(m0="a0 a1 b0 b1", m1="a2 b2", m2="a3 b3")
        self.assertTrue(ranges.is_balanced("range"))
        self.assertFalse(ranges.is_balanced("uniform"))

    def test_a_member_is_not_underloaded_by_topics_that_it_does_not_read(self):
        found = assignment(m0="a0 a1 a2 a3", m1="")
        self.assertFalse(found.is_balanced("uniform"))
        found.topics["m1"] = set()
        self.assertTrue(found.is_balanced("uniform"))

    def test_copartitioning_needs_equal_indexes(self):
        self.assertTrue(assignment(m0="a0 a3 b0 b3", m1="a1 a2 b1 b2").is_copartitioned())
        self.assertFalse(assignment(m0="a0 a1 b2 b3", m1="a2 a3 b0 b1").is_copartitioned())


class ComparisonTest(unittest.TestCase):
    def setUp(self):
        self.kafka = observation(m0=[0, 1], m1=[2, 3])
        self.highwater = copy.deepcopy(self.kafka)
        self.member = self.highwater["group"]["members"]["m0"]

    def test_which_member_owns_a_partition_is_free(self):
        self.assertEqual(differing([MoveCoordinator()], self.kafka, observation(m0=[1, 3], m1=[0, 2])), [])

    def test_balance_is_compared(self):
        found = differing([MoveCoordinator()], self.kafka, observation(m0=[0], m1=[1, 2, 3]))
        self.assertEqual(found, ["MoveCoordinator.group.is_balanced"])

    def test_a_repeated_record_is_a_difference(self):
        self.member["records"].append(["a", 3, 0, "id"])
        found = differing([MoveCoordinator()], self.kafka, self.highwater)
        self.assertEqual(found, ["MoveCoordinator.group.records.a/3"])

    def test_a_description_must_match_the_members(self):
        self.highwater["group"]["description"]["members"]["m0"]["owned"] = []
        found = differing([MoveCoordinator()], self.kafka, self.highwater)
        self.assertEqual(found, ["MoveCoordinator.group.description.matches_members"])

    def test_a_revocation_is_compared_unless_the_assignor_may_choose(self):
        self.member["has_revoked"] = True
        dynamic, static = Join("m2", "consumer", ("a",)), Join("m2", "consumer", ("a",), is_static=True)
        for steps, assignor, is_compared in [
            ([MoveCoordinator()], "range", True),
            ([dynamic, Leave("m2")], "uniform", True),
            ([dynamic, Leave("m2")], "range", False),
            ([dynamic, Subscribe("m2", ("b",)), Leave("m2")], "uniform", False),
            ([static], "range", False),
            ([static, Leave("m2"), static], "range", True),
        ]:
            with self.subTest(steps=steps, assignor=assignor):
                self.assertEqual(bool(differing(steps, self.kafka, self.highwater, assignor)), is_compared)

    def test_a_loss_is_always_compared(self):
        self.member["has_lost"] = True
        self.assertEqual(differing([Leave("m2")], self.kafka, self.highwater, "range"), ["Leave.group.lost_by"])

    def test_a_stuck_step_is_one_difference(self):
        self.assertEqual(differing([MoveCoordinator()], self.kafka, {"stuck": "why"}), ["MoveCoordinator.stuck"])

    def test_trimming_may_keep_more_than_the_limit_but_not_less(self):
        def trimmed(*offsets):
            records = {str(offset): {"value": {"bytes": RETENTION_BYTES // 2}} for offset in offsets}
            return {"partitions": {"0": {"start": offsets[0], "end": 8, "records": records}}}

        steps, prefix = [Read("a", "trimmed")], "Read(a).partitions.0."
        self.assertEqual(differing(steps, trimmed(6, 7), trimmed(5, 6, 7)), [])
        self.assertEqual(differing(steps, trimmed(6, 7), trimmed(7)), [prefix + "keeps_retention_bytes"])
        self.assertEqual(differing(steps, trimmed(6, 7), trimmed(5, 7)), [prefix + "is_contiguous"])


class KnownDifferenceTest(unittest.TestCase):
    known = (KnownDifference("*.replicas", kafka=2, highwater=3, reason="test"),)

    def test_explains_only_its_own_path_and_values(self):
        others = [Field(0, "Step.replicas", 2, 1), Field(0, "Step.replicas", ABSENT, 3), Field(0, "Step.leader", 2, 3)]
        self.assertEqual(unexplained([Field(0, "Step.replicas", 2, 3), *others], self.known), others)

    def test_is_obsolete_only_if_it_could_have_occurred(self):
        same, different = Field(0, "Step.replicas", 2, 2), Field(1, "Step.replicas", 2, 3)
        self.assertEqual(obsolete([same], self.known), list(self.known))
        self.assertEqual(obsolete([same, different], self.known), [])
        self.assertEqual(obsolete([Field(0, "Step.replicas", 3, 3)], self.known), [])


class GeneratorTest(unittest.TestCase):
    def test_the_seed_determines_the_steps(self):
        for kind in KINDS:
            self.assertEqual(generate(kind, 7), generate(kind, 7))

    def test_four_seeds_cover_both_protocols_with_both_assignors(self):
        for first in range(4):
            scenarios = [generate("members", seed) for seed in range(first, first + 4)]
            self.assertEqual(len({(it.assignor, it.steps[1].protocol) for it in scenarios}), 4)

    def test_steps_are_possible_and_have_one_outcome(self):
        for scenario in (generate(kind, seed) for kind in KINDS for seed in range(100)):
            members, absent, is_node_stopped = {}, set(), False
            for step in scenario.steps:
                match step:
                    case Join(name):
                        self.assertNotIn(name, members, scenario.name)
                        members[name] = step
                        absent.discard(name)
                    case Leave(name):
                        absent |= {name} if members.pop(name).is_static else set()
                    case AwaitExpiry(name):
                        absent.remove(name)
                    case Produce():
                        self.assertFalse(absent, scenario.name)
                    case StopNode() | StartNode():
                        self.assertEqual(is_node_stopped, isinstance(step, StartNode), scenario.name)
                        is_node_stopped = not is_node_stopped
            self.assertFalse(is_node_stopped, scenario.name)
