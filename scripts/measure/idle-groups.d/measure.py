"""Forms the groups, keeps them alive, and reports what the nodes wrote and spent meanwhile."""

import argparse
import asyncio
import itertools
import os
import sys
import time
import urllib.request
from dataclasses import dataclass

from codec import Connection
from members import ClassicGroup, ConsumerGroup, Group, GroupError

PROTOCOLS: dict[str, type[Group]] = {"classic": ClassicGroup, "consumer": ConsumerGroup}
# A broker serves the requests of one connection in turn, so a single one would limit the rate.
CONNECTIONS_PER_NODE = 16
# Members that join at the same time. Each may need a connection, and 1,024 is a common file limit.
JOINING_MAX = 500
FORMING_TIMEOUT_S = 600
# Lets followers append the last records of the forming phase, and idle Raft groups fall asleep.
SETTLE_S = 10


@dataclass
class Sample:
    """The metrics of all nodes at one time."""

    time_s: float
    lines: list[str]

    @classmethod
    async def take(cls, addresses: list[str]) -> Sample:
        def scrape(address: str) -> str:
            with urllib.request.urlopen(f"http://{address}/metrics", timeout=60) as response:
                return str(response.read().decode())

        pages = await asyncio.gather(*(asyncio.to_thread(scrape, address) for address in addresses))
        return cls(time.monotonic(), "\n".join(pages).splitlines())

    def total(self, prefix: str) -> float:
        """Sums the series that start with `prefix`. A missing metric must not read as zero."""
        values = [float(line.rsplit(" ", 1)[1]) for line in self.lines if line.startswith(prefix)]
        if not values:
            raise LookupError(f"no node reports {prefix}")
        return sum(values)


class Load:
    """The groups, and the number of heartbeats that they have sent."""

    def __init__(self, groups: list[Group]) -> None:
        self.groups = groups
        self.joining = asyncio.Semaphore(max(1, JOINING_MAX // len(groups[0].members)))
        self.formed = 0
        self.all_formed = asyncio.Event()
        self.heartbeats = 0

    async def run(self) -> None:
        """Runs until a group fails."""
        await asyncio.gather(*map(self.keep_alive, self.groups))

    async def keep_alive(self, group: Group) -> None:
        async with self.joining:
            await asyncio.wait_for(group.form(), FORMING_TIMEOUT_S)
        self.formed += 1
        if self.formed == len(self.groups):
            self.all_formed.set()
        while True:
            await asyncio.sleep(group.heartbeat_interval_s)
            await asyncio.gather(*map(group.heartbeat, group.members))
            self.heartbeats += len(group.members)


async def measure(load: Load, args: argparse.Namespace) -> bool:
    """Prints the report, and returns whether the groups were stable and cost no writes."""
    nodes = args.metrics.split(",")
    begun_s = time.monotonic()
    await load.all_formed.wait()
    forming_s = time.monotonic() - begun_s
    await asyncio.sleep(SETTLE_S)

    before, heartbeats_before = await Sample.take(nodes), load.heartbeats
    await asyncio.sleep(args.seconds)
    after, heartbeats = await Sample.take(nodes), load.heartbeats - heartbeats_before

    def growth(prefix: str) -> float:
        return after.total(prefix) - before.total(prefix)

    seconds = after.time_s - before.time_s
    heartbeats_due = sum(len(group.members) / group.heartbeat_interval_s for group in load.groups)
    members = after.total("highwater_group_members ")
    rebalances = growth("highwater_group_rebalances_total ")
    records = growth('highwater_partition_log_end_offset{topic="__consumer_offsets"')
    appended_bytes = growth("highwater_append_bytes_total ")
    cpu_percent = 100 * growth("process_cpu_seconds_total ") / seconds / len(nodes)
    print(f"""{args.protocol}: {args.groups} groups of {args.members} members on {len(nodes)} nodes, for {seconds:.0f} s
formed in                                    {forming_s:.1f} s
members at the end                           {members:.0f}
heartbeats                                   {heartbeats / seconds:.0f} a second, of {heartbeats_due:.0f} due
rebalances                                   {rebalances:.0f}
growth of __consumer_offsets, all replicas   {records:.0f} records
appended to any log, all nodes               {appended_bytes:.0f} bytes
CPU, a node                                  {cpu_percent:.1f} % of a core
load average of the machine                  {os.getloadavg()[0]:.1f}""")
    return bool(members == args.groups * args.members and rebalances == records == appended_bytes == 0)


async def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kafka", required=True, help="the advertised Kafka addresses of all nodes")
    parser.add_argument("--metrics", required=True, help="the metrics addresses of all nodes")
    parser.add_argument("--topic", required=True, help="a topic with one partition for each member")
    parser.add_argument("--protocol", required=True, choices=PROTOCOLS)
    for name in ("--groups", "--members", "--seconds"):
        parser.add_argument(name, required=True, type=int)
    args = parser.parse_args()

    nodes = args.kafka.split(",")
    pools = itertools.cycle([{node: await Connection.open(node) for node in nodes} for _ in range(CONNECTIONS_PER_NODE)])
    kind = PROTOCOLS[args.protocol]
    load = Load([kind(f"idle-{number}", args.topic, args.members, next(pools)) for number in range(args.groups)])
    tasks = (asyncio.create_task(load.run()), asyncio.create_task(measure(load, args)))
    done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    return bool(done.pop().result())


if __name__ == "__main__":
    try:
        sys.exit(0 if asyncio.run(main()) else 1)
    except (GroupError, ConnectionError) as error:
        sys.exit(f"error: {error}")
