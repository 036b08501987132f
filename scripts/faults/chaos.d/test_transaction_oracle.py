"""The transaction oracle accepts a correct history and finds each violation that is planted in it."""

import unittest

from oracle import COMMITS_MIN
from test_oracle import DUPLICATED, LOST, UNSENT, run_oracle

TORN = "transactions are partly visible"


class Round:
    """The files of a correct round, as lists of lines with spaces for tabs."""

    def __init__(self):
        self.histories = {"librdkafka-0": ["init a 1 2"], "java-0": ["init b 1 2"]}
        self.inputs = []
        self.ends = ["7 7", "9 9"]
        for worker in list(self.histories):
            for number in range(COMMITS_MIN):
                self.transfer(worker, f"{worker}-{number}", "commit 10", "committed")

    def transfer(self, worker, key, *events, visible=(0, 1)):
        history = self.histories.setdefault(worker, [])
        history.append(f"begin {key} 0:-5 1:5")
        for name, *rest in map(str.split, events):
            history.append(" ".join([name, key, *rest]))
        for partition in visible:
            # Offsets have gaps, as markers cause them.
            self.inputs.append(f"{partition} {2 * len(self.inputs)} {key} {(-5, 5)[partition]}")

    def files(self):
        outputs = [
            f"0 {number} {partition}:{offset} {key}"
            for number, (partition, offset, key, _) in enumerate(map(str.split, self.inputs))
        ]
        files = {f"{name}.history": lines for name, lines in self.histories.items()}
        for topic, log in (("input", self.inputs), ("output", outputs)):
            files |= {f"{topic}.log": log, f"{topic}.kafka": log, f"{topic}.0.native": log[:5]}
            files[f"{topic}.ends"] = self.ends
        return {name: list(lines) for name, lines in files.items()}


class TransactionOracleTest(unittest.TestCase):
    def setUp(self):
        self.round = Round()

    def assert_finds(self, *kinds, files=None, unfinished=""):
        self.assertEqual(run_oracle(files or self.round.files(), "transactions", unfinished), set(kinds))

    def test_correct_history_passes(self):
        self.round.transfer("java-0", "aborted", "aborted", visible=())
        self.round.transfer("java-0", "rejected", "commit 10", "aborted", visible=())
        self.round.transfer("java-0", "killed", visible=())
        self.round.histories["java-0"] += ["fatal ProducerFencedException", "stopped"]
        self.assert_finds(unfinished="commi")

    def test_commit_without_a_response_may_have_either_outcome(self):
        self.round.transfer("java-0", "present", "commit 10")
        self.round.transfer("java-0", "absent", "commit 10", visible=())
        self.assert_finds()

    def test_torn_transfer(self):
        self.round.transfer("java-0", "torn", "commit 10", visible=(1,))
        self.assert_finds(TORN, "the total of the accounts")

    def test_torn_transfers_that_cancel_out(self):
        self.round.transfer("java-0", "credit", "commit 10", "committed", visible=(1,))
        self.round.transfer("java-0", "debit", "commit 10", "committed", visible=(0,))
        self.assert_finds(TORN, LOST)

    def test_lost_commit(self):
        self.round.transfer("java-0", "lost", "commit 10", "committed", visible=())
        self.assert_finds(LOST)

    def test_visible_without_a_commit(self):
        for events in (["aborted"], ["commit 10", "aborted"], []):
            with self.subTest(events):
                self.round = Round()
                self.round.transfer("java-0", "visible", *events)
                self.assert_finds("transfers that were not committed are visible")

    def test_duplicated_transfer(self):
        self.round.transfer("java-0", "twice", "commit 10", "committed", visible=(0, 1, 0, 1))
        self.assert_finds(DUPLICATED)

    def test_unsent_record(self):
        for record in ("0 999 unknown 0", "2 999 java-0-0 5"):
            with self.subTest(record):
                self.round = Round()
                self.round.inputs.append(record)
                self.assert_finds(UNSENT)

    def test_changed_amount(self):
        self.round.inputs[0] = self.round.inputs[0].replace(" -5", " -6")
        self.assert_finds("events have changed", TORN, "the total of the accounts")

    def test_commit_after_a_successor_has_started(self):
        self.round.histories["java-1"] = ["init b 20 30"]
        self.round.transfer("java-0", "concurrent", "commit 25", "committed")
        self.round.transfer("java-0", "fenced", "commit 31", visible=())
        self.round.transfer("java-1", "successor", "commit 31", "committed")
        self.round.transfer("librdkafka-0", "unrelated", "commit 31", "committed")
        self.assert_finds()
        self.round.transfer("java-0", "zombie", "commit 31", "committed")
        self.assert_finds("fenced producers committed")

    def assert_finds_in_outputs(self, kind, change):
        files = self.round.files()
        files["output.log"] = files["output.kafka"] = change(files["output.log"])
        self.assert_finds(kind, files=files)

    def test_input_without_an_output(self):
        self.assert_finds_in_outputs("outputs are missing", lambda log: log[:-1])

    def test_input_with_two_outputs(self):
        self.assert_finds_in_outputs("outputs are duplicated", lambda log: [*log, "1 0 0:0 librdkafka-0-0"])

    def test_output_of_an_aborted_input(self):
        self.assert_finds_in_outputs("outputs match no input", lambda log: [*log, "1 0 0:1 aborted"])

    def test_reader_receives_an_aborted_record(self):
        for name in ("input.kafka", "input.0.native", "output.kafka"):
            with self.subTest(name):
                files = self.round.files()
                files[name].insert(1, "0 1 aborted -5")
                self.assert_finds(f"{name} received records that the final log lacks", files=files)

    def test_reader_skips_a_record(self):
        for name, index in (("input.kafka", 2), ("input.kafka", -1), ("output.0.native", 0)):
            with self.subTest(name=name, index=index):
                files = self.round.files()
                del files[name][index]
                self.assert_finds(f"{name} never received records", files=files)

    def test_hanging_transaction(self):
        self.round.ends[1] = "8 9"
        self.assert_finds("the stable offset of input/1", "the stable offset of output/1")

    def test_fatal_error_other_than_fencing(self):
        self.round.histories["java-0"].append("fatal InvalidTxnStateException")
        self.assert_finds("clients failed although they were not fenced")

    def test_too_few_commits_of_one_client(self):
        self.round.histories["java-0"].pop()
        self.assert_finds(f"clients committed fewer than {COMMITS_MIN} transfers")

    def test_malformed_history_is_rejected(self):
        self.round.histories["java-0"].append("committed unknown")
        with self.assertRaises(ValueError):
            self.assert_finds()
