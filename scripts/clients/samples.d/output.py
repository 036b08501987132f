"""Compares what a sample printed with the output that its page shows.

As a program, `output.py EXPECTED.json LOG` exits with 0 if they match, and with 1 otherwise.
"""

import json
import re
import sys
from dataclasses import dataclass
from pathlib import Path

ELLIPSIS = "..."
MASK = "\N{OBJECT REPLACEMENT CHARACTER}"

# Text that differs in every run: UUIDs, dates with a time, and Unix times in milliseconds.
ALWAYS_VARIES = [
    r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}",
    r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?Z?",
    r"\b\d{13}\b",
]


@dataclass(frozen=True)
class Expected:
    """The output that a page shows, and how the real output may differ from it."""

    text: str
    varies: list[str]
    is_unordered: bool
    # The sample keeps running, so more lines may follow.
    is_prefix: bool = False

    def matches(self, printed: str) -> bool:
        shown, actual = self._lines(self.text), self._lines(printed)
        if self.is_unordered:
            return sorted(shown) == sorted(actual[: len(shown)] if self.is_prefix else actual)
        pattern = "".join(map(_line_pattern, shown))
        match = re.match if self.is_prefix else re.fullmatch
        return match(pattern, "".join(f"{line}\n" for line in actual)) is not None

    def is_vacuous(self) -> bool:
        """Returns whether the page shows output of which no word is compared."""
        lines = self._lines(self.text)
        return bool(lines) and not any(re.search(r"\w", line) for line in lines)

    def _lines(self, text: str) -> list[str]:
        # The width of a table's columns depends on the values that vary.
        lines = [" ".join(line.split()) for line in text.splitlines() if line.strip()]
        for pattern in self.varies + ALWAYS_VARIES:
            lines = [re.sub(pattern, MASK, line) for line in lines]
        return lines


def _line_pattern(line: str) -> str:
    if line == ELLIPSIS:
        return r"(?:.*\n)*?"
    return ".*".join(map(re.escape, line.split(ELLIPSIS))) + r"\n"


if __name__ == "__main__":
    expected = Expected(**json.loads(Path(sys.argv[1]).read_text()))
    sys.exit(not expected.matches(Path(sys.argv[2]).read_text(errors="replace")))
