"""Runs the sides of `scripts/compare --jobs` in turns, and prints their figures.

A side is a program with two commands, each of which prints `{"jobs": N, "seconds": S}`:

    publish ADDRESS QUEUE CONCURRENCY SECONDS    each loop waits until its job is durable
    work ADDRESS QUEUE CONCURRENCY COUNT         timed from the first job to the last

Highwater's sides have a third, which adds `"resident_mib": [AFTER_A_FIFTH, AT_THE_END]`:

    fail ADDRESS QUEUE CONCURRENCY COUNT         5 % each of the calls raise, retry, postpone and reject
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from load import PAYLOAD

HERE = Path(__file__).parent
# Both readings of a worker's memory follow this many jobs.
MEMORY_JOBS = 20_000


class Side(NamedTuple):
    server: str
    command: Sequence[str | Path]
    peer: str | None = None


class Result(NamedTuple):
    jobs: int
    rate: float
    peak_mib: float
    resident_mib: Sequence[float]


SIDES = {
    "python": Side(
        "highwater", [sys.executable, HERE / "with_highwater.py", "threads"], "celery"
    ),
    "python-asyncio": Side(
        "highwater", [sys.executable, HERE / "with_highwater.py", "asyncio"], "celery"
    ),
    "celery": Side("rabbitmq", [sys.executable, HERE / "with_celery.py", "prefork"]),
    "typescript": Side("highwater", ["node", HERE / "node.mjs", "highwater"], "bullmq"),
    "bullmq": Side("redis", ["node", HERE / "node.mjs", "bullmq"]),
}


class Comparison:
    def __init__(self, options: argparse.Namespace):
        self.options = options
        self.sides: list[str] = options.sides.split(",")
        # peers.sh passes NAME=ADDRESS[,ADDRESS]@PID.
        self.servers = dict(
            it.split("@")[0].split(",")[0].split("=") for it in options.server
        )

    def cli(self, *arguments: str) -> list[str]:
        return [
            self.options.cli,
            f"--server={self.servers['highwater']}",
            "--yes",
            *arguments,
        ]

    @contextmanager
    def created(self, kind: str, name: str, *options: str) -> Iterator[None]:
        subprocess.run(
            self.cli(kind, "create", name, *options), check=True, capture_output=True
        )
        yield
        subprocess.run(self.cli(kind, "delete", name), check=True, capture_output=True)

    def run(self, name: str, command: str, queue: str, amount: int) -> Result:
        side = SIDES[name]
        arguments = [
            command,
            self.servers[side.server],
            queue,
            str(self.options.concurrency),
            str(amount),
        ]
        with subprocess.Popen(
            [*side.command, *arguments],
            stdout=subprocess.PIPE,
            # The worker logs every failure.
            stderr=subprocess.DEVNULL if command == "fail" else None,
        ) as process:
            assert process.stdout
            output = process.stdout.read()
            _, status, usage = os.wait4(process.pid, 0)
        if status:
            sys.exit(f"'{command}' failed for {name}")
        report = json.loads(output.splitlines()[0])
        return Result(
            report["jobs"],
            report["jobs"] / report["seconds"],
            usage.ru_maxrss / 1024,
            report.get("resident_mib", ()),
        )

    def rates(self) -> None:
        rates: dict[str, dict[str, list[float]]] = {
            command: {side: [] for side in self.sides}
            for command in ("publish", "work", "both")
        }
        for number in range(self.options.rounds):
            for side in reversed(self.sides) if number % 2 else self.sides:
                queue = f"{side}-{number}"
                with (
                    self.created("topic", queue),
                    self.created("queue", queue, f"--topic={queue}"),
                ):
                    published = self.run(side, "publish", queue, self.options.seconds)
                    worked = self.run(side, "work", queue, published.jobs)
                rates["publish"][side].append(published.rate)
                rates["work"][side].append(worked.rate)
                rates["both"][side].append(1 / (1 / published.rate + 1 / worked.rate))
                print(
                    f"round {number + 1}, {side}: {published.jobs:,} jobs",
                    file=sys.stderr,
                )
        for command, by_side in rates.items():
            print(
                f"\n{command}, jobs per second at a concurrency of {self.options.concurrency}"
            )
            for side, own in by_side.items():
                line = f"  {side:16}{summary(own, ',.0f'):28}"
                if (peer := SIDES[side].peer) and peer in by_side:
                    ratios = [a / b for a, b in zip(own, by_side[peer], strict=True)]
                    line += f"{summary(ratios, '.1f')} times {peer}"
                print(line.rstrip())

    def fill(self, topic: str, count: int) -> None:
        line = json.dumps({"payload": PAYLOAD}, separators=(",", ":")).encode() + b"\n"
        command = self.cli(
            "produce",
            topic,
            "--header=ce_type=job.v1",
            "--header=content-type=application/json",
        )
        with subprocess.Popen(command, stdin=subprocess.PIPE) as process:
            assert process.stdin
            process.stdin.writelines(line for _ in range(count))
        if process.returncode:
            sys.exit(f"cannot fill the topic {topic}")

    def memory(self) -> None:
        peaks: dict[str, list[float]] = {
            it: [] for it in self.sides if SIDES[it].server == "highwater"
        }
        with self.created("topic", "backlog"):
            for count in MEMORY_JOBS, self.options.backlog:
                self.fill("backlog", count)
                for side, own in peaks.items():
                    with self.created("queue", side, "--topic=backlog"):
                        own.append(self.run(side, "work", side, MEMORY_JOBS).peak_mib)
        print(
            f"\na worker's peak MiB, without and with {self.options.backlog:,} more jobs waiting"
        )
        for side, (small, large) in peaks.items():
            print(f"  {side:16}{small:<8.0f}{large:.0f}")

    def failures(self) -> None:
        count = self.options.failing
        print(
            f"\na worker's resident MiB after {count // 5:,} and {count:,} jobs, with failing handlers"
        )
        settings = "--topic=failing", "--backoff=10ms", "--max-deliveries=1000"
        with self.created("topic", "failing"):
            self.fill("failing", count)
            for side in (it for it in self.sides if SIDES[it].server == "highwater"):
                with self.created("queue", side, *settings):
                    warm, last = self.run(side, "fail", side, count).resident_mib
                print(f"  {side:16}{warm:<8.1f}{last:.1f}")


def summary(values: Sequence[float], spec: str) -> str:
    median = format(statistics.median(values), spec)
    return (
        f"{median} ({min(values):{spec}} to {max(values):{spec}})"
        if values[1:]
        else median
    )


def positive(text: str) -> int:
    if (number := int(text)) < 1:
        raise ValueError(text)
    return number


def main() -> None:
    parser = argparse.ArgumentParser("scripts/compare --jobs")
    parser.add_argument("--cli", required=True)
    parser.add_argument("--sides", required=True)
    parser.add_argument("--server", action="append")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=positive, default=30)
    parser.add_argument("--concurrency", type=positive, default=16)
    parser.add_argument("--backlog", type=int, default=1_000_000)
    parser.add_argument("--failing", type=int, default=100_000)
    comparison = Comparison(parser.parse_args())
    if comparison.options.rounds > 0:
        comparison.rates()
    if comparison.options.backlog > 0:
        comparison.memory()
    if comparison.options.failing > 0:
        comparison.failures()


if __name__ == "__main__":
    main()
