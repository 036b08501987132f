"""Sends the same random transactional requests to a Kafka and a Highwater node, and compares the responses.

    transactions.py KAFKA HIGHWATER FIRST_SEED..END_SEED

KAFKA is an address, whose responses are also saved in the file SAVED_ANSWERS, or such a file.
"""

import json
import os
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from transaction_compare import Intended, Step, compare
from transaction_differences import INTENDED
from transaction_sequence import Sequence

# Sequences share nothing, and spend much of their time waiting.
CONCURRENT_SEQUENCES = 4
CONTEXT_STEPS = 6


def run(address: str, seeds: range) -> dict[str, list[Step]]:
    with ThreadPoolExecutor(CONCURRENT_SEQUENCES) as pool:
        return dict(zip(map(str, seeds), pool.map(lambda seed: Sequence(address, seed).run(), seeds)))


def main() -> None:
    kafka, highwater, first_and_end = sys.argv[1:]
    seeds = range(*map(int, first_and_end.split("..")))
    if Path(kafka).exists():
        saved = json.loads(Path(kafka).read_text())
        expected = {seed: [Step(*it) for it in steps] for seed, steps in saved.items()}
    else:
        expected = run(kafka, seeds)
        Path(os.environ.get("SAVED_ANSWERS", os.devnull)).write_text(json.dumps(expected))
    used: Counter[Intended] = Counter()
    compared = failed = 0
    for seed, steps in run(highwater, seeds).items():
        count, unintended = compare(expected[seed], steps, INTENDED, used)
        compared += count
        failed += bool(unintended)
        if unintended:
            print(f"seed {seed}, after:", *(it.label for it in steps[: count - 1][-CONTEXT_STEPS:]), sep="\n    ")
        for field in unintended:
            print(f"  {field.path}\n    kafka      {field.kafka}\n    highwater  {field.highwater}")
    print(
        f"{len(seeds)} transaction sequences, {compared} responses compared; {failed} sequences differ "
        f"unintentionally, and {len(used)} of {len(INTENDED)} intended differences occurred"
    )
    sys.exit(failed > 0 or compared == 0)


if __name__ == "__main__":
    main()
