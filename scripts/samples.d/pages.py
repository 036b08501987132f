"""Extracts the fenced code blocks of a Markdown page, with the comments that control them."""

import re
import textwrap
from dataclasses import dataclass
from pathlib import Path

DIRECTIVES = {"background", "file", "given", "in", "prints", "replace", "skip", "then"}
FENCE = re.compile(r"\s*(```+|~~~+)(.*)")
COMMENT = re.compile(r"\s*<!-- sample: (\S+) ?(.*) -->")
DELEGATION = re.compile(r"^<!-- samples: run by (\S+) -->$", re.MULTILINE)


class SampleError(Exception):
    """A sample is malformed, cannot be run, or failed."""


@dataclass(frozen=True)
class Sample:
    """One fenced code block."""

    location: str
    language: str
    code: str
    directives: list[tuple[str, str]]

    def values(self, directive: str) -> list[str]:
        """Returns the arguments of every comment with this directive."""
        return [value for name, value in self.directives if name == directive]


def parse(page: str, text: str) -> list[Sample]:
    """Returns the page's samples in order. Blocks of `text` and `mermaid` are not samples."""
    samples = []
    directives: list[tuple[str, str]] = []
    lines = enumerate(text.splitlines(), 1)
    for number, line in lines:
        location = f"{page}:{number}"
        if comment := COMMENT.fullmatch(line):
            name, value = comment.groups()
            if name not in DIRECTIVES:
                raise SampleError(f"{location}: unknown directive '{name}'")
            if not value and name != "background":
                raise SampleError(f"{location}: '{name}' needs an argument")
            directives.append((name, value))
        elif fence := FENCE.fullmatch(line):
            code = ""
            for _, inner in lines:
                if inner.strip() == fence[1]:
                    break
                code += inner + "\n"
            else:
                raise SampleError(f"{location}: the code block is not closed")
            if fence[2] not in ("text", "mermaid"):
                samples.append(Sample(location, fence[2], textwrap.dedent(code), directives))
            directives = []
        elif directives:
            raise SampleError(f"{location}: expected a code block after the sample comment")
    return samples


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
