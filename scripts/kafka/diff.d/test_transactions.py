"""The comparison of transactions reports every difference that is not listed."""

import unittest
from collections import Counter

from transaction_compare import Intended, Step, compare

KAFKA = [
    Step("EndTxn v4 commit", {"error_code": 90, "producer": "none", "state_afterwards": "Empty"}),
    Step("Fetch v12", {"offset": 3}),
]


def differences(highwater, *intended):
    count, fields = compare(KAFKA, highwater, intended, Counter())
    return count, [field.path for field in fields]


def changed(**fields):
    return [Step(KAFKA[0].label, KAFKA[0].response | fields), Step("Fetch v12", {"offset": 4})]


class CompareTest(unittest.TestCase):
    def test_equal_sequences_are_compared_to_their_end(self):
        self.assertEqual(differences(KAFKA), (2, []))

    def test_first_difference_ends_the_comparison(self):
        self.assertEqual(differences(changed(error_code=0)), (1, ["EndTxn v4 commit.error_code"]))
        self.assertEqual(differences([KAFKA[0], Step("Produce v9", {})]), (2, ["request"]))

    def test_intended_difference_needs_both_values(self):
        intended = Intended("EndTxn *.error_code", (90,), (0,), "reason")
        self.assertEqual(differences(changed(error_code=0), intended), (2, ["Fetch v12.offset"]))
        self.assertEqual(differences(changed(error_code=48), intended), (1, ["EndTxn v4 commit.error_code"]))

    def test_intended_error_code_explains_its_response_but_not_the_state(self):
        intended = Intended("EndTxn *.error_code", (90,), (0,), "reason")
        self.assertEqual(differences(changed(error_code=0, producer="a"), intended)[0], 2)
        found = differences(changed(error_code=0, state_afterwards="Ongoing"), intended)
        self.assertEqual(found, (1, ["EndTxn v4 commit.state_afterwards"]))

    def test_intended_change_of_state_ends_the_comparison(self):
        intended = Intended("EndTxn *.error_code", (90,), (0,), "reason", changes_state=True)
        self.assertEqual(differences(changed(error_code=0), intended), (1, []))
