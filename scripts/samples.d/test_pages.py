"""No sample may pass without running."""

import subprocess
import tempfile
import unittest
from pathlib import Path

from pages import SampleError, contains, parse
from run import commands


def sample(text):
    (only,) = parse("page.md", text)
    return only


class Parsing(unittest.TestCase):
    def test_indented_block_keeps_its_directives(self):
        parsed = sample("1. Step\n\n   <!-- sample: prints a b -->\n   ```sh\n   echo a b\n   ```\n")
        self.assertEqual((parsed.location, parsed.code), ("page.md:4", "echo a b\n"))
        self.assertEqual(parsed.values("prints"), ["a b"])

    def test_output_and_diagrams_are_not_samples(self):
        self.assertEqual(parse("page.md", "```text\nok\n```\n```mermaid\nflowchart\n```\n"), [])

    def test_malformed_pages_are_rejected(self):
        for text in [
            "<!-- sample: skip -->\n```sh\n```\n",
            "<!-- sample: skipp why -->\n```sh\n```\n",
            "<!-- sample: skip why -->\nprose\n```sh\n```\n",
            "```sh\ntrue\n",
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

    def test_stale_replacement_is_rejected(self):
        with self.assertRaises(SampleError):
            commands(sample("<!-- sample: replace a b -->\n```sh\ntrue\n```"))

    def test_failure_in_the_middle_of_a_block_fails_it(self):
        script = commands(sample("```sh\nfalse\ntrue\n```"))
        self.assertNotEqual(subprocess.run(["bash", "-ec", script], check=False).returncode, 0)
