"""Runs the clients under changing quotas, and prints usage as a share of the quota."""

import argparse
import os
import subprocess
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field

import clients
from clients import VALUE, Usage, User

PUBLISH, CONSUME, REQUESTS = "publish_bytes_per_s", "consume_bytes_per_s", "requests_per_s"
WINDOW_S, SETTLE_S, FACTOR, TOLERANCE = 20, 5, 4, 0.2
SINK, ASK = "/v1/topics/sink/events", f"/v1/services/{clients.SERVICE}/ask"


@dataclass
class Case:
    name: str
    limit: str
    clients: int
    client: Callable[[User], Usage]
    # Time and amount of everything that the clients have used.
    usage: list[tuple[float, int]] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)
    changed_at: list[float] = field(default_factory=list)
    is_over: bool = False

    def run_client(self, user: User) -> None:
        try:
            for amount in self.client(user):
                if self.is_over:
                    return
                if amount:
                    self.usage.append((time.monotonic(), amount))
        except Exception as error:  # noqa: BLE001 (each library has its own exception types)
            if not self.is_over:
                self.errors.append(" ".join(repr(error).split())[:200])

    def share(self, start: float, rate: int) -> float:
        used = sum(amount for at, amount in self.usage if start <= at < start + WINDOW_S)
        return used / (rate * WINDOW_S)

    def time_to_use(self, start: float, wanted: int) -> float:
        for at, amount in self.usage:
            wanted -= amount if at >= start else 0
            if wanted <= 0:
                return at - start
        return float("inf")


def all_cases() -> list[Case]:
    """Topic `small` has batches of about 16 KB, and `large` the Rust client's of up to 1 MiB."""
    return [
        Case("grpc-unary-1k", PUBLISH, 8, lambda user: clients.grpc_publish(user, 1000)),
        Case("grpc-unary-200k", PUBLISH, 20, lambda user: clients.grpc_publish(user, 200_000)),
        Case("grpc-stream", PUBLISH, 1, clients.stream_publish),
        Case("grpc-ask", PUBLISH, 4, lambda user: clients.grpc_ask(user, 20_000)),
        Case("librdkafka", PUBLISH, 1, clients.librdkafka_publish),
        Case("java", PUBLISH, 1, lambda user: clients.java(user, "publish", "sink")),
        Case("http-200k", PUBLISH, 20, lambda user: clients.http_post(user, SINK, 200_000)),
        Case("http-chunked", PUBLISH, 8, lambda user: clients.http_post(user, SINK, 50_000, True)),
        Case("grpc-unary", CONSUME, 20, lambda user: clients.grpc_fetch(user, "large")),
        Case("grpc-long-poll", CONSUME, 20, lambda user: clients.grpc_fetch(user, "live", 10_000)),
        Case("grpc-stream-small", CONSUME, 1, lambda user: clients.stream_consume(user, "small")),
        Case("grpc-stream-large", CONSUME, 1, lambda user: clients.stream_consume(user, "large")),
        Case("librdkafka-small", CONSUME, 4, lambda user: clients.librdkafka_consume(user, "small")),
        Case("librdkafka-large", CONSUME, 1, lambda user: clients.librdkafka_consume(user, "large")),
        Case("java-small", CONSUME, 1, lambda user: clients.java(user, "consume", "small")),
        Case("java-large", CONSUME, 1, lambda user: clients.java(user, "consume", "large")),
        Case("http-pages", CONSUME, 4, lambda user: clients.http_pages(user, "large")),
        Case("http-long-poll", CONSUME, 20, lambda user: clients.http_pages(user, "live", "end")),
        Case("http-sse", CONSUME, 4, lambda user: clients.http_events(user, "large")),
        Case("http-ask", CONSUME, 4, lambda user: clients.http_post(user, ASK, 20_000)),
        Case("console-search", CONSUME, 1, lambda user: clients.console_search(user, "large")),
        Case("grpc", REQUESTS, 20, clients.grpc_requests),
        Case("kafka", REQUESTS, 20, clients.kafka_requests),
        Case("java", REQUESTS, 1, lambda user: clients.java(user, "request", "small")),
        Case("http", REQUESTS, 20, clients.http_requests),
    ]


class Measurement:
    def __init__(self, arguments: argparse.Namespace) -> None:
        self.arguments = arguments
        self.latencies: list[float] = []

    def admin(self, *arguments: str, stdin: bytes = b"") -> str:
        command = [self.arguments.cli, "--server", f"unix:{self.arguments.admin_socket}", "-y"]
        done = subprocess.run([*command, *arguments], input=stdin, capture_output=True, check=False)
        if done.returncode:
            raise RuntimeError(done.stderr.decode())
        return done.stdout.decode().strip()

    def add_user(self, name: str, *rights: str) -> User:
        self.admin("user", "add", name, *(f"--may={right}" for right in rights))
        key = self.admin("user", "key", "add", name)
        return User(name, key, self.arguments.port, self.arguments.cli)

    def rate(self, case: Case) -> int:
        return int(self.arguments.requests if case.limit == REQUESTS else self.arguments.bytes)

    def fill_topics(self, operator: User) -> None:
        for topic, partitions in {"sink": 6, "live": 1, "small": 24, "large": 4}.items():
            self.admin("topic", "create", topic, "--partitions", str(partitions))
        # More than any case reads.
        events = 250 * self.arguments.bytes // len(VALUE)
        text = b"".join(b"%d:%s\n" % (key, VALUE) for key in range(events))
        self.admin("produce", "large", "--key-separator", ":", "-z", "none", stdin=text)
        producer = clients.kafka.Producer(
            {**operator.kafka_config, "batch.size": 16_384, "queue.buffering.max.messages": 0}
        )
        for key in range(events):
            producer.produce("small", VALUE, partition=key % 24)
        producer.flush()

    def be_a_neighbor(self, operator: User) -> None:
        """Publishes without a quota, and thereby feeds the long polls."""
        size = min(1_000_000, self.arguments.bytes // 2)
        while True:
            began = time.monotonic()
            operator.http("/v1/topics/live/events", b"x" * size).read()
            self.latencies.append(time.monotonic() - began)
            time.sleep(0.5)

    def run_case(self, case: Case, user: User) -> None:
        for _ in range(case.clients):
            threading.Thread(target=case.run_client, args=[user], daemon=True).start()
        while not case.usage and not case.errors:
            time.sleep(0.05)
        time.sleep(WINDOW_S)
        for factor in FACTOR, 1:
            self.admin("quota", "set", user.name, f"{case.limit}={factor * self.rate(case)}")
            case.changed_at.append(time.monotonic())
            time.sleep(SETTLE_S + WINDOW_S)
        case.is_over = True

    def report(self, case: Case) -> bool:
        rate, (raised_at, lowered_at) = self.rate(case), case.changed_at
        shares = [
            case.share(case.usage[0][0] if case.usage else 0, rate),
            case.share(raised_at + SETTLE_S, FACTOR * rate),
            case.share(lowered_at + SETTLE_S, rate),
        ]
        # The old quota would need eight seconds for this amount, and the new one two.
        reaction_s = case.time_to_use(raised_at, 2 * FACTOR * rate)
        holds = all(abs(share - 1) <= TOLERANCE for share in shares) and not case.errors
        figures = "".join(f"{share:9.0%}" for share in shares)
        verdict = "" if holds else f"  FAILED {' '.join(case.errors[:1])}"
        print(f"{case.limit:20}{case.name:18}{case.clients:7}{figures}{reaction_s:9.1f} s{verdict}")
        return holds

    def run(self) -> bool:
        words = self.arguments.words or [""]
        cases = [it for it in all_cases() if any(w in f"{it.limit} {it.name}" for w in words)]
        if not cases:
            raise SystemExit(f"no case matches {' '.join(words)}")
        operator = self.add_user("operator", "admin cluster")
        self.admin("auth", "on")
        self.fill_topics(operator)
        threads = []
        for case in cases:
            name = f"{case.limit.split('_')[0]}-{case.name}"
            user = self.add_user(name, "publish topic *", "consume topic *", "consume group *")
            self.admin("quota", "set", name, f"{case.limit}={self.rate(case)}")
            if case.client is clients.stream_publish:
                self.admin("topic", "create", name, "--partitions", "1")
            threads.append(threading.Thread(target=self.run_case, args=[case, user], daemon=True))
        for background in clients.echo, self.be_a_neighbor:
            threading.Thread(target=background, args=[operator], daemon=True).start()
        time.sleep(1)
        for first in range(0, len(threads), self.arguments.together):
            for thread in threads[first : first + self.arguments.together]:
                thread.start()
            for thread in threads[first : first + self.arguments.together]:
                thread.join()
            clients.kill_processes()
        print(f"{'limit':20}{'case':18}clients    start   raised  lowered  2 s worth")
        verdicts = [self.report(case) for case in cases]
        times = sorted(self.latencies)
        median_ms, max_ms = 1000 * times[len(times) // 2], 1000 * times[-1]
        print(f"a user without a quota: median {median_ms:.0f} ms, at most {max_ms:.0f} ms")
        return all(verdicts)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--cli", required=True)
    parser.add_argument("--admin-socket", required=True)
    parser.add_argument("--port", type=int, required=True)
    parser.add_argument("--bytes", type=int, default=200_000)
    parser.add_argument("--requests", type=int, default=20)
    parser.add_argument("--together", type=int, default=7)
    parser.add_argument("words", nargs="*")
    try:
        holds = Measurement(parser.parse_args()).run()
    finally:
        clients.kill_processes()
    print(end="", flush=True)
    # The client libraries would otherwise wait for their backlogs.
    os._exit(0 if holds else 1)


if __name__ == "__main__":
    main()
