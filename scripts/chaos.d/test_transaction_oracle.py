"""The transaction oracle accepts a correct history and finds each violation that is planted in it."""

import contextlib
import io
import pathlib
import tempfile
import unittest

import transaction_oracle as oracle
from transaction_oracle import COMMITS_MIN, Kind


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
        with tempfile.TemporaryDirectory() as name, contextlib.redirect_stdout(io.StringIO()) as out:
            folder = pathlib.Path(name)
            for file, lines in (files or self.round.files()).items():
                text = "".join(line.replace(" ", "\t") + "\n" for line in lines)
                (folder / file).write_text(text + unfinished)
            status = oracle.main(folder)
        self.assertEqual({kind for kind in Kind if f"\n{kind.value}: " in out.getvalue()}, set(kinds))
        self.assertEqual(status, 1 if kinds else 0)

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
        self.assert_finds(Kind.TORN, Kind.TOTAL_CHANGED)

    def test_torn_transfers_that_cancel_out(self):
        self.round.transfer("java-0", "credit", "commit 10", "committed", visible=(1,))
        self.round.transfer("java-0", "debit", "commit 10", "committed", visible=(0,))
        self.assert_finds(Kind.TORN)

    def test_lost_commit(self):
        self.round.transfer("java-0", "lost", "commit 10", "committed", visible=())
        self.assert_finds(Kind.LOST)

    def test_visible_without_a_commit(self):
        for events in (["aborted"], ["commit 10", "aborted"], []):
            with self.subTest(events):
                self.round = Round()
                self.round.transfer("java-0", "visible", *events)
                self.assert_finds(Kind.ABORTED_READ)

    def test_duplicated_transfer(self):
        self.round.transfer("java-0", "twice", "commit 10", "committed", visible=(0, 1, 0, 1))
        self.assert_finds(Kind.DUPLICATED)

    def test_unsent_record(self):
        for record in ("0 999 unknown 0", "0 999 java-0-0 -6", "2 999 java-0-0 5"):
            with self.subTest(record):
                self.round = Round()
                self.round.inputs.append(record)
                self.assert_finds(Kind.UNSENT)

    def test_commit_after_a_successor_has_started(self):
        self.round.histories["java-1"] = ["init b 20 30"]
        self.round.transfer("java-0", "concurrent", "commit 25", "committed")
        self.round.transfer("java-0", "fenced", "commit 31", visible=())
        self.round.transfer("java-1", "successor", "commit 31", "committed")
        self.round.transfer("librdkafka-0", "unrelated", "commit 31", "committed")
        self.assert_finds()
        self.round.transfer("java-0", "zombie", "commit 31", "committed")
        self.assert_finds(Kind.ZOMBIE)

    def assert_finds_in_outputs(self, kind, change):
        files = self.round.files()
        files["output.log"] = files["output.kafka"] = change(files["output.log"])
        self.assert_finds(kind, files=files)

    def test_input_without_an_output(self):
        self.assert_finds_in_outputs(Kind.NOT_COPIED_ONCE, lambda log: log[:-1])

    def test_input_with_two_outputs(self):
        self.assert_finds_in_outputs(Kind.NOT_COPIED_ONCE, lambda log: [*log, "1 0 0:0 librdkafka-0-0"])

    def test_output_of_an_aborted_input(self):
        self.assert_finds_in_outputs(Kind.NO_INPUT, lambda log: [*log, "1 0 0:1 aborted"])

    def test_reader_receives_an_aborted_record(self):
        for name in ("input.kafka", "input.0.native", "output.kafka"):
            with self.subTest(name):
                files = self.round.files()
                files[name].insert(1, "0 1 aborted -5")
                self.assert_finds(Kind.PHANTOM_READ, files=files)

    def test_reader_skips_a_record(self):
        for name, index in (("input.kafka", 2), ("input.kafka", -1), ("output.0.native", 0)):
            with self.subTest(name=name, index=index):
                files = self.round.files()
                del files[name][index]
                self.assert_finds(Kind.SKIPPED, files=files)

    def test_hanging_transaction(self):
        self.round.ends[1] = "8 9"
        self.assert_finds(Kind.HANGING)

    def test_fatal_error_other_than_fencing(self):
        self.round.histories["java-0"].append("fatal InvalidTxnStateException")
        self.assert_finds(Kind.FATAL_ERROR)

    def test_too_few_commits_of_one_client(self):
        self.round.histories["java-0"].pop()
        self.assert_finds(Kind.NO_LOAD)

    def test_malformed_history_is_rejected(self):
        self.round.histories["java-0"].append("committed unknown")
        with self.assertRaises(ValueError):
            self.assert_finds()
