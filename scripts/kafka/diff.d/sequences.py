"""Runs seeded sequences of requests against a Kafka and a Highwater node, and reports where the responses differ."""

import json
import os
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from transaction_compare import Intended, Step, compare

# Sequences share nothing, and spend much of their time waiting.
CONCURRENT_SEQUENCES = 4
CONTEXT_STEPS = 6

# Sends the sequence of a seed to the broker at an address.
Runner = Callable[[str, int], list[Step]]


def run(runner: Runner, address: str, seeds: range) -> dict[str, list[Step]]:
    with ThreadPoolExecutor(CONCURRENT_SEQUENCES) as pool:
        return dict(zip(map(str, seeds), pool.map(lambda seed: runner(address, seed), seeds)))


def compare_sequences(
    kind: str, runner: Runner, intended: list[Intended], kafka: str, highwater: str, first_and_end: str
) -> int:
    """Returns the exit code. `kafka` is an address, whose responses are also saved in SAVED_ANSWERS, or such a file."""
    seeds = range(*map(int, first_and_end.split("..")))
    if Path(kafka).exists():
        saved = json.loads(Path(kafka).read_text())
        expected = {seed: [Step(*it) for it in steps] for seed, steps in saved.items()}
    else:
        expected = run(runner, kafka, seeds)
        Path(os.environ.get("SAVED_ANSWERS", os.devnull)).write_text(json.dumps(expected))
    used: Counter[Intended] = Counter()
    compared = failed = 0
    for seed, steps in run(runner, highwater, seeds).items():
        count, unintended = compare(expected[seed], steps, intended, used)
        compared += count
        failed += bool(unintended)
        if unintended:
            print(f"seed {seed}, after:", *(it.label for it in steps[: count - 1][-CONTEXT_STEPS:]), sep="\n    ")
        for field in unintended:
            print(f"  {field.path}\n    kafka      {field.kafka}\n    highwater  {field.highwater}")
    print(
        f"{len(seeds)} {kind} sequences, {compared} responses compared; {failed} sequences differ "
        f"unintentionally, and {len(used)} of {len(intended)} intended differences occurred"
    )
    return int(failed > 0 or compared == 0)
