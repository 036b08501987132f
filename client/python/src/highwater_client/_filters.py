"""Compares queue filters by their syntax.

A narrowing that is taken for a widening would discard jobs. So this parses only what it reads
exactly as the broker does, and does not compare the rest, such as pasted JSON.
"""

import re

_SPACE = " \t\r\n"
_ESCAPE = r'\\["\\/bfnrtu]'
# The broker also ends a string at a typographic quote.
_QUOTED = rf""""(?:[^"“”„\\]|{_ESCAPE})*"|'(?:[^'‘’\\]|{_ESCAPE})*'"""
_NAME = r"""(?!["“”„'‘’])[^\s\\=!<>~]+"""
_WORD = r"""(?!["“”„'‘’=!<>~{\[])[^\s\\]+"""
_TERM = re.compile(
    rf"(?:key|(?P<type>type)|header\.(?P<header>{_QUOTED}|{_NAME}))"
    rf"[{_SPACE}]*(?P<operator>!?~|[!=<>]?=|[<>])[{_SPACE}]*(?P<value>{_QUOTED}|{_WORD})"
    rf"(?:[{_SPACE}]+(?:(?P<or>[Oo][Rr]|\|\|)|[Aa][Nn][Dd]|&&)[{_SPACE}]+|[{_SPACE}]+|\Z)"
)


def covers(wide: str, narrow: str) -> bool:
    """Returns whether `wide` is certain to match every event that `narrow` matches."""
    wide, narrow = wide.strip(_SPACE), narrow.strip(_SPACE)
    if wide in ("", narrow):
        return True
    if not (wide_clauses := _parse(wide)) or not (narrow_clauses := _parse(narrow)):
        return False
    return all(any(it <= clause for it in wide_clauses) for clause in narrow_clauses)


def _parse(text: str) -> list[set[object]] | None:
    """Returns the terms of each clause, unless the text is not understood."""
    clauses: list[set[object]] = [set()]
    while text:
        if not (term := _TERM.match(text)):
            return None
        header = "ce_type" if term["type"] else term["header"] and _unquote(term["header"])
        operator, value = term["operator"].replace("==", "="), term["value"]
        # `<5` compares numbers, and `<"5"` compares bytes.
        clauses[-1].add((header, operator, value if operator[0] in "<>" else _unquote(value)))
        if term["or"]:
            clauses.append(set())
        text = text[term.end() :]
    return clauses


def _unquote(text: str) -> str:
    return text[1:-1] if text[0] in "\"'" else text
