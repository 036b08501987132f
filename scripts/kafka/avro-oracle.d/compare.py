"""Sends random schemas to Avro's Java library and to Highwater, and compares the responses."""

import argparse
import json
import re
import struct
import subprocess
import sys
from collections import Counter
from pathlib import Path
from random import Random
from typing import Any

from model import Generator
from spelling import Speller, damaged, text

Message = dict[str, Any]

# Valid schemas that Java rejects, by its error. It validates a default before the types are complete,
# cannot copy a property that is an integer of more than 64 bits, and since 1.12.2 rejects {"type": NAME}.
JAVA_ONLY_ERRORS = re.compile(
    "Schema fields not set yet|Invalid default .*UnresolvedSchema|Can't set a property to null"
    '|because "datum" is null|MUST be a primitive type'
)
RULES = [
    "TYPE_MISMATCH",
    "NAME_MISMATCH",
    "FIXED_SIZE_MISMATCH",
    "MISSING_ENUM_SYMBOLS",
    "MISSING_UNION_BRANCH",
    "READER_FIELD_MISSING_DEFAULT_VALUE",
    "AMBIGUOUS_FIELD_ALIAS",
]
DIFFERENCES_SHOWN = 10


class Side:
    """A process that responds to each line of JSON with one line."""

    def __init__(self, command: list[str]) -> None:
        self.name = command[0]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8")

    def call(self, request: Message) -> Message:
        assert self.process.stdin and self.process.stdout
        print(json.dumps(request), file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        if not line:
            sys.exit(f"{self.name} exited on {json.dumps(request)}")
        response: Message = json.loads(line)
        return response


def request_for(seed: int, is_damaged: bool) -> Message:
    random = Random(seed)
    generator = Generator(random)
    roots = [generator.root, generator.variant()]
    if random.random() < 0.3:
        roots.reverse()
    writer, reader = (Speller(random).documents(root) for root in roots)
    if is_damaged:
        reader[-1] = damaged(random, reader[-1])
    return {"seed": seed, "reader": [text(random, d) for d in reader], "writer": [text(random, d) for d in writer]}


def is_same_value(java: Any, ours: Any) -> bool:
    if isinstance(java, dict) and "$float" in java:
        return isinstance(ours, float) and struct.pack("f", java["$float"]) == struct.pack("f", ours)
    if isinstance(java, dict) and isinstance(ours, dict):
        return list(java) == list(ours) and all(is_same_value(java[key], ours[key]) for key in java)
    if isinstance(java, list) and isinstance(ours, list):
        return len(java) == len(ours) and all(map(is_same_value, java, ours))
    return type(java) is type(ours) and bool(java == ours)


def lower_escapes(schema: str) -> str:
    """Java writes a control character as \\u001F, and Highwater as \\u001f."""
    return re.sub(r"\\u00[01][A-F]", lambda match: match[0].lower(), schema)


def compare(java: Message, ours: Message, counts: Counter[str]) -> list[str]:
    """Counts what is equal, and returns what is not."""
    differences = []

    def check(what: str, is_equal: bool, expected: Any, actual: Any) -> None:
        if is_equal:
            counts[what] += 1
        else:
            differences.append(f"{what}\n  Java:      {expected}\n  Highwater: {actual}")

    for role in ("reader", "writer"):
        expected, actual = java[role], ours[role]
        if "text" in expected and '"aliases":[".a"]' in actual.get("text", ""):
            counts["schemas with the alias .a, which Java prints without its dot"] += 1
        elif "text" in expected:
            check("schemas printed alike", lower_escapes(expected["text"]) == actual.get("text"), expected, actual)
        elif "text" in actual and JAVA_ONLY_ERRORS.search(expected["error"]):
            counts["schemas that only Java rejects, for a known reason"] += 1
        else:
            check("schemas rejected by both", "error" in actual, expected, actual)
    if "verdict" in java and "rules" in ours:
        verdict = "INCOMPATIBLE" if ours["rules"] else "COMPATIBLE"
        if java["verdict"] == "NONE":
            counts[f"other pairs: Java throws on ambiguous aliases, Highwater finds them {verdict.lower()}"] += 1
        elif java["verdict"] == "COMPATIBLE" and java["verdictReversed"] == verdict == "INCOMPATIBLE":
            # Java keeps results that assumed a recursive type to be compatible, even after it has failed.
            counts["other pairs: Java accepts them in only one order of union branches, Highwater rejects them"] += 1
        else:
            counts["pairs"] += 1
            check(f"pairs {verdict.lower()} for both", java["verdict"] == verdict, java["verdict"], ours["rules"])
        counts.update(f"pairs that break {rule}" for rule in set(ours["rules"]))
        if "payload" in java:
            is_equal = "value" in ours and is_same_value(java["value"], json.loads(ours["value"]))
            check("values decoded alike", is_equal, java["value"], ours.get("value", ours.get("error")))
    return differences


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/kafka/avro-oracle", description=__doc__)
    parser.add_argument("--pairs", type=int, default=10_000, help="the number of pairs of valid schemas")
    parser.add_argument("--first", type=int, default=0, help="the first seed; every third seed damages a schema")
    parser.add_argument("--classpath", required=True, help=argparse.SUPPRESS)
    parser.add_argument("--highwater", required=True, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.pairs < 1:
        parser.error("--pairs must be at least 1")

    source = str(Path(__file__).with_name("Oracle.java"))
    java = Side(["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx256m", "-cp", arguments.classpath, source])
    highwater = Side([arguments.highwater])
    counts: Counter[str] = Counter()
    seed, failures = arguments.first, 0
    while counts["pairs"] < arguments.pairs and failures < DIFFERENCES_SHOWN:
        request = request_for(seed, is_damaged=seed % 3 == 2)
        expected = java.call(request)
        for difference in compare(expected, highwater.call({**request, "payload": expected.get("payload")}), counts):
            print(f"seed {seed}: expected {difference}\n  reader: {request['reader']}\n  writer: {request['writer']}")
            failures += 1
        seed += 1
    for side in (java, highwater):
        side.process.communicate()

    for what, count in sorted(counts.items()):
        print(f"{count:7} {what}")
    if failures:
        sys.exit(f"{failures} differences; repeat one with: scripts/kafka/avro-oracle --first SEED --pairs 1")
    if arguments.pairs >= 1_000 and (unused := [rule for rule in RULES if not counts[f"pairs that break {rule}"]]):
        sys.exit(f"no pair breaks {', '.join(unused)}")
    print(f"no differences in seeds {arguments.first}..{seed}")


if __name__ == "__main__":
    main()
