"""The list of bugs still fits the product code."""

import unittest

from planted_bugs import BUGS, SWITCH, planted_sources


class PlantedBugs(unittest.TestCase):
    def test_every_bug_can_be_planted(self):
        switches = sum(source.count(SWITCH) for source in planted_sources().values())
        self.assertEqual(switches, len(BUGS))

    def test_every_invariant_has_a_bug(self):
        invariants = {f"C{number}" for number in range(1, 10)} | {"A1", "A2", "A3"}
        self.assertEqual({bug.invariant for bug in BUGS}, invariants)
