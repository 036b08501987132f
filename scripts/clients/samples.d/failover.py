"""Runs the examples through a TCP balancer, nginx and HAProxy while nodes freeze and die.

Usage: failover.py BUILT_EXAMPLES WORK. HIGHWATER_SERVERS has the addresses of three nodes, and
WORK/nodeN.pid their process IDs. The programs' logs go to WORK. PYTHONPATH has the stubs.
"""

import asyncio
import contextlib
import itertools
import json
import os
import signal
import sys
import time
from asyncio import StreamReader, StreamWriter
from asyncio.subprocess import PIPE, Process
from collections.abc import Callable
from pathlib import Path

import proxies
import slow_handler

EXAMPLES, WORK = map(Path, sys.argv[1:])
ADDRESSES = dict(enumerate(os.environ["HIGHWATER_SERVERS"].split(","), 1))
LANGUAGES = ("go", "java", "python")
# The programs behind each balancer share a topic, which has the balancer's name.
BALANCERS = ("tcp", *proxies.NAMES)
EVENTS_PER_PHASE = 10
WAIT_S_MAX = 180


async def copy(source: StreamReader, target: StreamWriter) -> None:
    with contextlib.closing(target), contextlib.suppress(OSError):
        while data := await source.read(65536):
            target.write(data)
            await target.drain()


def command(language: str, role: str) -> list[str]:
    java = ["java", "--enable-native-access=ALL-UNNAMED", "-cp", f"{EXAMPLES}/java/target/*"]
    return {
        "go": [f"{EXAMPLES}/go/bin/{role}"],
        "java": [*java, f"example.{role.title()}"],
        "python": [sys.executable, f"{EXAMPLES}/python/{role}.py"],
    }[language]


class Program:
    """A publisher or subscriber, which reaches the cluster only through a balancer."""

    process: Process

    def __init__(self, balancer: str, language: str, role: str) -> None:
        self.topic, self.language, self.role = balancer, language, role
        # The publisher's key, and the subscription's name.
        self.key = f"{balancer}-{language}"
        self.name = f"{self.key}-{role}"
        # The nodes of its next connections over TCP. The last one gets all further connections.
        self.route = [1]

    async def relay(self, reader: StreamReader, writer: StreamWriter) -> None:
        node = self.route.pop(0) if len(self.route) > 1 else self.route[0]
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.CancelledError):
            host, port = ADDRESSES[node].split(":")
            from_node, to_node = await asyncio.open_connection(host, port)
            await asyncio.gather(copy(reader, to_node), copy(from_node, writer))

    async def start(self, address: str | None) -> None:
        """Starts the program behind the proxy at `address`, or else behind its own TCP balancer."""
        if not address:
            balancer = await asyncio.start_server(self.relay, "127.0.0.1", 0)
            address = f"127.0.0.1:{balancer.sockets[0].getsockname()[1]}"
        with self.file("out").open("w") as output, self.file("log").open("w") as log:
            arguments = [*command(self.language, self.role), address, self.topic, self.key]
            self.process = await asyncio.create_subprocess_exec(
                *arguments, stdin=PIPE, stdout=output, stderr=log
            )

    def file(self, extension: str) -> Path:
        return WORK / f"{self.name}.{extension}"

    def output(self) -> list[str]:
        return self.file("out").read_text().split("\n")[:-1]


async def cli(*arguments: str, check: bool = True) -> str:
    command = ["broker-cli", "--timeout", f"{WAIT_S_MAX}s", *arguments]
    process = await asyncio.create_subprocess_exec(*command, stdout=PIPE, stderr=PIPE)
    output, errors = await process.communicate()
    assert process.returncode == 0 or not check, f"{' '.join(command)} failed: {errors.decode()}"
    return output.decode()


def signal_node(node: int, number: signal.Signals) -> None:
    os.kill(int((WORK / f"node{node}.pid").read_text()), number)


class Scenario:
    """The publishers, the subscribers, and the events that were handed to the publishers."""

    def __init__(self) -> None:
        pairs = list(itertools.product(BALANCERS, LANGUAGES))
        self.publishers = [Program(*pair, "publisher") for pair in pairs]
        self.subscribers = [Program(*pair, "subscriber") for pair in pairs]
        self.programs = self.publishers + self.subscribers
        self.count = 0

    def route(self, *nodes: int) -> None:
        for program in self.programs:
            program.route = list(nodes)

    def publish(self) -> None:
        numbers = range(self.count, self.count + EVENTS_PER_PHASE)
        self.count = numbers.stop
        for publisher in self.publishers:
            assert publisher.process.stdin
            publisher.process.stdin.write("".join(f"{number}\n" for number in numbers).encode())

    def is_complete(self, topic: str, events: list[str]) -> bool:
        """Returns whether these are the topic's events, each once and in the order of its key."""
        keys = [publisher.key for publisher in self.publishers if publisher.topic == topic]
        expected = [f"{key} {number}" for key in keys for number in range(self.count)]
        return sorted(events, key=lambda event: event.split()[0]) == expected

    async def until(self, what: str, is_done: Callable[[], bool]) -> None:
        start = time.monotonic()
        while not is_done():
            for program in self.programs:
                assert program.process.returncode is None, f"{program.name} exited"
            assert time.monotonic() < start + WAIT_S_MAX, f"timed out: {what}"
            await asyncio.sleep(0.1)
        print(f"          {what}, after {time.monotonic() - start:.0f} s", flush=True)

    def is_delivered(self) -> bool:
        # A subscriber may get an event again, so only its first deliveries count.
        received = [
            self.is_complete(program.topic, list(dict.fromkeys(program.output())))
            for program in self.subscribers
        ]
        confirmed = [len(program.output()) == self.count for program in self.publishers]
        return all(confirmed) and all(received)

    async def await_acknowledgements(self, subscription: str) -> None:
        deadline = time.monotonic() + WAIT_S_MAX
        while True:
            # It can fail while a partition has no leader.
            queue = await cli("queue", "describe", subscription, "-o", "json", check=False)
            partitions = json.loads(queue or "{}").get("partitions", [])
            total = sum(partition.get("acknowledged") or 0 for partition in partitions)
            if total == self.count * len(LANGUAGES):
                return
            assert time.monotonic() < deadline, f"{subscription} acknowledged {total} events"
            await asyncio.sleep(0.5)

    async def run(self) -> None:
        self.publish()
        await self.until("delivered with all nodes running", self.is_delivered)

        # The kernel still accepts connections for a frozen node, so the TCP balancer sends it one
        # more from each program. The proxies have spread their calls over all nodes.
        self.route(1, 2)
        signal_node(1, signal.SIGSTOP)
        self.publish()
        # The programs mostly wait now, so this adds no time.
        slow = [slow_handler.check(command(it, "subscriber"), WAIT_S_MAX) for it in LANGUAGES]
        await asyncio.gather(self.until("delivered with node 1 frozen", self.is_delivered), *slow)
        # It now reads the publishers' first attempts, which must not be stored again.
        signal_node(1, signal.SIGCONT)
        await cli("cluster", "health", "--wait")

        self.route(2, 3)
        self.publish()
        await asyncio.sleep(0.02)  # Lets some of the requests start.
        signal_node(2, signal.SIGKILL)
        self.publish()
        await self.until("delivered with node 2 killed", self.is_delivered)

        for subscriber in self.subscribers:
            await self.await_acknowledgements(subscriber.key)
        for topic in BALANCERS:
            stored = (await cli("consume", topic, "-f", r"%k %v\n")).splitlines()
            assert self.is_complete(topic, stored), f"the topic {topic} holds {stored}"

        # An error that no retry can fix ends each program.
        for topic in BALANCERS:
            await cli("topic", "delete", topic, "--yes")
        self.publish()
        for program in self.programs:
            status = await asyncio.wait_for(program.process.wait(), WAIT_S_MAX)
            assert status == 1, f"{program.name} exited with {status} after its topic was deleted"


async def main() -> None:
    await cli("topic", "create", "large", "--partitions", "1")
    for topic in BALANCERS:
        await cli("topic", "create", topic, "--partitions", "3")
    scenario = Scenario()
    async with contextlib.AsyncExitStack() as cleanup:
        addresses = {}
        for name in proxies.NAMES:
            addresses[name] = cleanup.enter_context(proxies.running(name, ADDRESSES, WORK))
            proxies.check_large_requests(addresses[name], "large", f"large-{name}", WAIT_S_MAX)
            print(f"          {name} passed 2 MB of events and of settlements", flush=True)
        for program in scenario.programs:
            await program.start(addresses.get(program.topic))
            cleanup.push_async_callback(stop, program)
        await scenario.run()


async def stop(program: Program) -> None:
    """Kills the program and prints the end of its log, unless it has exited."""
    if program.process.returncode is None:
        program.process.kill()
        await program.process.wait()
        print(f"--- {program.name}\n{program.file('log').read_text()[-1000:]}", file=sys.stderr)


asyncio.run(main())
