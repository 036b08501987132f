"""What the Python sides share. `run.py` describes their commands."""

import json
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

# 1 KiB as {"payload":"..."}.
PAYLOAD = "x" * 1010


class Arguments(NamedTuple):
    variant: str
    command: str
    address: str
    queue: str
    concurrency: int
    # The seconds to publish for, or the jobs to handle.
    amount: int


def parse_arguments() -> Arguments:
    variant, command, address, queue, concurrency, amount = sys.argv[1:]
    return Arguments(variant, command, address, queue, int(concurrency), int(amount))


def report(jobs: int, started_at: float, **more: object) -> None:
    print(
        json.dumps({"jobs": jobs, "seconds": time.monotonic() - started_at, **more}),
        flush=True,
    )


def publish_in_threads(arguments: Arguments, publish: Callable[[], object]) -> None:
    # Connects before the clock starts.
    publish()
    started_at = time.monotonic()

    def loop(_: int) -> int:
        count = 0
        while time.monotonic() < started_at + arguments.amount:
            publish()
            count += 1
        return count

    with ThreadPoolExecutor(arguments.concurrency) as pool:
        report(sum(pool.map(loop, range(arguments.concurrency))), started_at)
