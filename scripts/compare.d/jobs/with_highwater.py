"""The Python library's side, with threads or asyncio."""

import asyncio
import itertools
import resource
import time
from dataclasses import dataclass
from pathlib import Path

import highwater_client as hw
from load import PAYLOAD, Arguments, parse_arguments, publish_in_threads, report


@hw.event("job")
@dataclass
class Task:
    payload: str


async def publish_in_tasks(arguments: Arguments) -> None:
    client = hw.AsyncClient(arguments.address)
    await client.publish(arguments.queue, Task(PAYLOAD))
    started_at = time.monotonic()

    async def loop() -> int:
        count = 0
        while time.monotonic() < started_at + arguments.amount:
            await client.publish(arguments.queue, Task(PAYLOAD))
            count += 1
        return count

    counts = await asyncio.gather(*(loop() for _ in range(arguments.concurrency)))
    report(sum(counts), started_at)


def resident_mib() -> float:
    pages = int(Path("/proc/self/statm").read_text().split()[1])
    return pages * resource.getpagesize() / 2**20


def work(arguments: Arguments) -> None:
    kind = hw.AsyncWorker if arguments.variant == "asyncio" else hw.Worker
    worker = kind(
        hw.Client(arguments.address), arguments.queue, concurrency=arguments.concurrency
    )
    numbers, started_at = itertools.count(1), 0.0

    def handle(task: Task) -> None:
        nonlocal started_at
        started_at = started_at or time.monotonic()
        if next(numbers) == arguments.amount:
            report(arguments.amount, started_at)
            worker.stop()

    calls, warm_mib = itertools.count(), 0.0

    def handle_or_fail(task: Task) -> None:
        nonlocal started_at, warm_mib
        started_at = started_at or time.monotonic()
        turn = next(calls) % 20
        if turn == 0:
            raise RuntimeError("failed")
        if turn == 1:
            raise hw.Retry("failed", delay=0.01)
        if turn == 2:
            raise hw.Postpone(delay=0.01)
        number = next(numbers)
        if number == arguments.amount // 5:
            warm_mib = resident_mib()
        if number == arguments.amount:
            report(number, started_at, resident_mib=[warm_mib, resident_mib()])
            worker.stop()
        if turn == 3:
            raise hw.Reject("failed")

    handler = handle_or_fail if arguments.command == "fail" else handle

    async def handle_async(task: Task) -> None:
        handler(task)

    if isinstance(worker, hw.AsyncWorker):
        worker.on(Task)(handle_async)
        asyncio.run(worker.run())
    else:
        worker.on(Task)(handler)
        worker.run()


def main() -> None:
    arguments = parse_arguments()
    if arguments.command in ("work", "fail"):
        work(arguments)
    elif arguments.variant == "asyncio":
        asyncio.run(publish_in_tasks(arguments))
    else:
        client = hw.Client(arguments.address)
        publish_in_threads(
            arguments, lambda: client.publish(arguments.queue, Task(PAYLOAD))
        )


if __name__ == "__main__":
    main()
