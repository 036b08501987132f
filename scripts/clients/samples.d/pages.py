"""Extracts the fenced code blocks of a Markdown page, with the comments that control them."""

import re
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from output import Expected

# No directive runs a command or changes a sample: a reader must get the same result from the page.
FLAGS = {"background", "eventually", "fails", "interrupt", "unordered"}
WITH_ARGUMENT = {"file", "in", "skip", "varies"}
# For each directive that stands for an action of the reader, the word that must announce it.
ANNOUNCED = {"background": "terminal", "interrupt": "Ctrl-C"}
OWN_BROKERS = "<!-- samples: the page starts its own brokers -->"
FENCE = re.compile(r"\s*(```+|~~~+)(.*)")
COMMENT = re.compile(r"\s*<!-- sample: (\S+) ?(.*) -->")
DELEGATION = re.compile(r"^<!-- samples: run by (\S+) -->$", re.MULTILINE)


class SampleError(Exception):
    """A sample is malformed, cannot be run, or failed."""


@dataclass(frozen=True)
class Sample:
    """One fenced code block, and the output shown below it."""

    location: str
    language: str
    code: str
    directives: list[tuple[str, str]]
    output: str
    # The indexes of the lines after the sample that hold its output block.
    output_lines: range

    def expected(self) -> Expected:
        is_unordered = bool(self.values("unordered"))
        keeps_running = bool(self.values("background") or self.values("interrupt"))
        return Expected(self.output, self.values("varies"), is_unordered, keeps_running)

    def values(self, directive: str) -> list[str]:
        """Returns the arguments of every comment with this directive."""
        return [value for name, value in self.directives if name == directive]


def parse(page: str, text: str) -> list[Sample]:
    """Returns the page's samples in order.

    Blocks of `text` and `mermaid` are not samples. A `text` block that follows a sample, with no
    prose between them, is its output.
    """
    samples: list[Sample] = []
    directives: list[tuple[str, str]] = []
    prose = ""
    follows_sample = False
    lines = enumerate(text.splitlines(), 1)
    for number, line in lines:
        location = f"{page}:{number}"
        if comment := COMMENT.fullmatch(line):
            directives.append(_directive(location, comment[1], comment[2]))
        elif fence := FENCE.fullmatch(line):
            code, end = _block(location, fence[1], lines)
            is_sample = fence[2] not in ("text", "mermaid")
            if is_sample:
                samples.append(Sample(location, fence[2], code, directives, "", range(end, end)))
                _check_announced(samples[-1], prose)
            elif directives:
                raise SampleError(f"{location}: sample comments belong above the commands")
            elif fence[2] == "text" and follows_sample and not prose:
                start = samples[-1].output_lines.start
                samples[-1] = replace(samples[-1], output=code, output_lines=range(start, end))
            directives, prose, follows_sample = [], "", is_sample
        elif directives:
            raise SampleError(f"{location}: expected a code block after the sample comment")
        elif re.match(r"\s*<!--\s*sample:", line):
            raise SampleError(f"{location}: expected '<!-- sample: DIRECTIVE -->'")
        elif line.strip():
            prose += f" {line.strip()}"
    return samples


def _directive(location: str, name: str, value: str) -> tuple[str, str]:
    if name not in FLAGS | WITH_ARGUMENT:
        raise SampleError(f"{location}: unknown directive '{name}'")
    if bool(value) != (name in WITH_ARGUMENT):
        raise SampleError(f"{location}: '{name}' takes {'no' if value else 'an'} argument")
    if name == "varies":
        try:
            re.compile(value)
        except re.error as error:
            raise SampleError(f"{location}: invalid regular expression: {error}") from error
    return name, value


def _block(location: str, fence: str, lines: Iterator[tuple[int, str]]) -> tuple[str, int]:
    """Reads up to the closing fence, and returns the code and that fence's line number."""
    code = ""
    for number, line in lines:
        if line.strip() == fence:
            return textwrap.dedent(code), number
        code += line + "\n"
    raise SampleError(f"{location}: the code block is not closed")


def _check_announced(sample: Sample, prose: str) -> None:
    """Rejects a directive that does something which the page does not ask the reader to do."""
    words = sample.values("file") + [ANNOUNCED[name] for name in ANNOUNCED if sample.values(name)]
    for word in words:
        if word not in prose:
            raise SampleError(f"{sample.location}: the text above the block must mention '{word}'")


def with_outputs(text: str, outputs: list[tuple[Sample, str]]) -> str:
    """Returns the page with new output for these samples, which are in the page's order."""
    lines = text.splitlines()
    for sample, output in reversed(outputs):
        start, stop = sample.output_lines.start, sample.output_lines.stop
        indent = lines[start - 1].removesuffix(lines[start - 1].lstrip())
        block = ["", "```text", *output.strip("\n").splitlines(), "```"] if output.strip() else []
        lines[start:stop] = [(indent + line).rstrip() for line in block]
    return "\n".join(lines) + "\n"


def delegate(text: str) -> str | None:
    """Returns the script that runs this page's `sh` and `rust` blocks, if the page names one."""
    comment = DELEGATION.search(text)
    return comment[1] if comment else None


def contains(test: Path, sample: Sample) -> bool:
    """Returns whether the file has the sample's lines in order, ignoring indentation.

    The file may have other lines between them, such as setup and assertions.
    """
    remaining = (line.strip() for line in test.read_text().splitlines())
    return all(line.strip() in remaining for line in sample.code.splitlines() if line.strip())
