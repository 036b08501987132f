"""Fills two registries and compares their lookups. scripts/schema-cost starts them."""

import argparse
import json
import random
import socket
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

SMALL = 100
CONNECTIONS = 16
LOOKUPS_PER_ROUND = 20_000
# The time that the broker's allocator gets to return the memory of finished requests.
SETTLE_SECONDS = 15


class Connection:
    """A minimal HTTP client: http.client takes longer than the lookup that it would measure."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.reader = self.socket.makefile("rb")

    def call(self, method: str, path: str, body: bytes = b"") -> bytes:
        head = f"{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: {len(body)}\r\n"
        self.socket.sendall(f"{head}Content-Type: application/json\r\n\r\n".encode() + body)
        status, length = self.reader.readline(), 0
        while line := self.reader.readline().strip():
            if line.lower().startswith(b"content-length:"):
                length = int(line.split(b":")[1])
        response = self.reader.read(length)
        if b" 200 " not in status:
            raise SystemExit(f"{method} {path} failed: {status!r} {response!r}")
        return response


def avro_schema(number: int, size: int) -> str:
    """Returns a record of at least `size` bytes, in the form that the registry prints."""
    text = f'{{"type":"record","name":"Event{number}","fields":[{{"name":"id","type":"long"}}'
    while len(text) + 2 < size:
        text += f',{{"name":"field_{len(text)}","type":["null","string"],"default":null}}'
    return text + "]}"


@dataclass
class Registry:
    port: int
    pid: int
    schemas: int = 0

    def fill(self, count: int, size: int) -> int:
        """Registers schemas up to `count`, each in its own subject. Returns their total size."""

        def register(numbers: range) -> int:
            connection, total = Connection(self.port), 0
            for number in numbers:
                schema = avro_schema(number, size)
                body = json.dumps({"schema": schema}).encode()
                connection.call("POST", f"/subjects/events-{number}-value/versions", body)
                total += len(schema)
            return total

        shares = [range(self.schemas + first, count, CONNECTIONS) for first in range(CONNECTIONS)]
        self.schemas = count
        with ThreadPoolExecutor(CONNECTIONS) as pool:
            return sum(pool.map(register, shares))

    def memory(self) -> dict[str, int]:
        """Returns the resident bytes, by their names in /proc."""
        time.sleep(SETTLE_SECONDS)
        lines = Path(f"/proc/{self.pid}/status").read_text().splitlines()
        fields = (line.split() for line in lines if line.startswith("Rss"))
        return {name.rstrip(":"): int(kib) * 1024 for name, kib, _ in fields}

    def cpu_seconds(self) -> float:
        threads = Path(f"/proc/{self.pid}/task").glob("*/schedstat")
        return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e9

    def look_up(self, generator: random.Random) -> tuple[float, float]:
        """Returns the round trip and the broker's CPU time of one lookup, in microseconds."""
        connection = Connection(self.port)
        ids = [generator.randint(1, self.schemas) for _ in range(LOOKUPS_PER_ROUND)]
        started, cpu = time.perf_counter(), self.cpu_seconds()
        for schema_id in ids:
            connection.call("GET", f"/schemas/ids/{schema_id}")
        scale = 1e6 / LOOKUPS_PER_ROUND
        return (time.perf_counter() - started) * scale, (self.cpu_seconds() - cpu) * scale


def spread(values: list[float]) -> str:
    return f"{statistics.median(values):.2f} ({min(values):.2f} to {max(values):.2f})"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("nodes", nargs=4, type=int, help="each node's port and process ID")
    parser.add_argument("--schemas", type=int, default=100_000)
    parser.add_argument("--schema-bytes", type=int, default=500)
    parser.add_argument("--rounds", type=int, default=7)
    args = parser.parse_args()
    small, large = Registry(*args.nodes[:2]), Registry(*args.nodes[2:])
    for registry in (small, large):
        registry.fill(SMALL, args.schema_bytes)

    before, started = large.memory(), time.perf_counter()
    total = large.fill(args.schemas, args.schema_bytes)
    rate = (args.schemas - SMALL) / (time.perf_counter() - started)
    print(f"{args.schemas} schemas, {total / 1e6:.1f} MB, registered at {rate:.0f}/s")
    after = large.memory()
    for name in ("RssAnon", "RssFile"):
        grown = after[name] - before[name]
        print(f"{name} grew by {grown / 1e6:.1f} MB, {grown / total:.2f} times the schemas' size")

    generator = random.Random(1)
    rounds = [(small.look_up(generator), large.look_up(generator)) for _ in range(args.rounds)]
    for index, what in enumerate(("round trip", "broker CPU time")):
        few, many = ([pair[side][index] for pair in rounds] for side in (0, 1))
        ratios = [b / a for a, b in zip(few, many, strict=True)]
        print(f"{what}: {spread(few)} µs with {SMALL}, {spread(many)} µs with {args.schemas}")
        print(f"  ratio {spread(ratios)}")


if __name__ == "__main__":
    main()
