"""No sample may pass without running."""

import subprocess
import tempfile
import unittest
from pathlib import Path

from output import Expected
from pages import SampleError, contains, parse, with_outputs
from run import commands, step


def sample(text):
    (only,) = parse("page.md", text)
    return only


class Parsing(unittest.TestCase):
    def test_indented_block_keeps_its_directives(self):
        parsed = sample("1. Step\n\n   <!-- sample: varies a b -->\n   ```sh\n   echo a b\n   ```\n")
        self.assertEqual((parsed.location, parsed.code), ("page.md:4", "echo a b\n"))
        self.assertEqual(parsed.values("varies"), ["a b"])

    def test_output_and_diagrams_are_not_samples(self):
        self.assertEqual(parse("page.md", "```text\nok\n```\n```mermaid\nflowchart\n```\n"), [])

    def test_malformed_pages_are_rejected(self):
        for text in [
            "<!-- sample: skip -->\n```sh\n```\n",
            "<!-- sample: skipp why -->\n```sh\n```\n",
            "<!-- sample: skip why -->\nprose\n```sh\n```\n",
            "```sh\ntrue\n",
            "<!-- sample: given true -->\n```sh\n```\n",
            "<!-- sample:fails-->\n```sh\n```\n",
            "<!-- sample: varies ( -->\n```sh\n```\n",
            "<!-- sample: background true -->\n```sh\n```\n",
            "Save this:\n<!-- sample: file a.yaml -->\n```yaml\n```\n",
            "Run this:\n<!-- sample: interrupt -->\n```sh\n```\n",
        ]:
            with self.subTest(text), self.assertRaises(SampleError):
                parse("page.md", text)

    def test_sample_that_differs_from_its_test_is_detected(self):
        with tempfile.NamedTemporaryFile("w") as test:
            print("fn test() {\n    a();\n    setup();\n    b();\n}", file=test, flush=True)
            self.assertTrue(contains(Path(test.name), sample("```rust\na();\nb();\n```")))
            self.assertFalse(contains(Path(test.name), sample("```rust\nb();\na();\n```")))


class Running(unittest.TestCase):
    def test_unmarked_block_without_a_runner_is_rejected(self):
        for language in ["", "rust", "yaml"]:
            with self.subTest(language), self.assertRaises(SampleError):
                commands(sample(f"```{language}\nx\n```"))

    def test_interrupted_sample_needs_output_to_wait_for(self):
        with self.assertRaises(SampleError):
            step(0, sample("Press Ctrl-C:\n<!-- sample: interrupt -->\n```sh\nfalse\n```"))

    def test_failure_in_the_middle_of_a_block_fails_it(self):
        script = commands(sample("```sh\nfalse\ntrue\n```"))
        self.assertNotEqual(subprocess.run(["bash", "-ec", script], check=False).returncode, 0)


class Output(unittest.TestCase):
    def test_only_the_block_directly_below_is_the_output(self):
        self.assertEqual(sample("```sh\na\n```\n\n```text\nb\n```\n```text\nc\n```").output, "b\n")
        self.assertEqual(sample("```sh\na\n```\nprose\n```text\nb\n```").output, "")

    def test_different_missing_and_additional_lines_are_detected(self):
        for shown, printed in [("a 1", "a 2"), ("a", ""), ("", "a"), ("a", "a\nb"), ("a\nb", "b\na")]:
            with self.subTest(shown=shown, printed=printed):
                self.assertFalse(Expected(shown, [], False).matches(printed))

    def test_ellipsis_within_a_line_does_not_span_lines(self):
        self.assertTrue(Expected("a\n...\nd ... f", [], False).matches("a\nb\nc\nd e f\n"))
        self.assertFalse(Expected("d ... f", [], False).matches("d e\ne f\n"))

    def test_running_sample_may_print_more_lines_afterwards(self):
        page = "In a terminal:\n<!-- sample: background -->\n```sh\na\n```\n"
        self.assertTrue(sample(page).expected().matches("a log line"))
        expected = sample(page + "```text\nb\n```").expected()
        self.assertTrue(expected.matches("b\nc"))
        for printed in ["", "bc", "c\nb"]:
            self.assertFalse(expected.matches(printed))

    def test_only_declared_text_may_vary(self):
        expected = Expected("2 events  in 5 ms\nat 2026-01-01T00:00:00Z", [r"\d+ ms"], True)
        self.assertTrue(expected.matches("at 2027-02-03T04:05:06.789Z\n2 events in 12 ms"))
        self.assertFalse(expected.matches("at 2027-02-03T04:05:06.789Z\n3 events in 12 ms"))

    def test_output_that_matches_anything_is_vacuous(self):
        self.assertTrue(Expected("...", [], False).is_vacuous())
        self.assertTrue(Expected("a", [".+"], False).is_vacuous())
        self.assertFalse(Expected("", [], False).is_vacuous())

    def test_update_adds_and_removes_blocks(self):
        page = "  ```sh\n  a\n  ```\nprose\n```sh\nb\n```\n\n```text\nold\n```\n"
        first, second = parse("page.md", page)
        self.assertEqual(
            with_outputs(page, [(first, "new\n"), (second, "")]),
            "  ```sh\n  a\n  ```\n\n  ```text\n  new\n  ```\nprose\n```sh\nb\n```\n",
        )
