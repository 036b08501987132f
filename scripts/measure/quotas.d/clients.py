"""Clients that publish, consume or send requests as fast as the broker lets them."""

import http.client
import json
import os
import queue
import re
import socket
import struct
import subprocess
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from importlib import import_module
from typing import Any

# These have no type annotations, or are generated.
grpc: Any = import_module("grpc")
kafka: Any = import_module("confluent_kafka")

VALUE = b"x" * 1000
SERVICE = "echo"
processes: list[subprocess.Popen[bytes]] = []

# What a client has used since its previous item: bytes of values, or requests.
Usage = Iterator[int]


@dataclass(frozen=True)
class User:
    name: str
    key: str
    port: int
    cli: str

    def stub(self, file: str, service: str) -> tuple[Any, Any]:
        """Returns the messages of a .proto file, and a stub on a connection of its own."""
        options = [("grpc.use_local_subchannel_pool", 1)]
        channel = grpc.insecure_channel(f"127.0.0.1:{self.port}", options)
        stub = getattr(import_module(f"highwater.v1.{file}_pb2_grpc"), f"{service}Stub")
        return import_module(f"highwater.v1.{file}_pb2"), stub(channel)

    @property
    def metadata(self) -> list[tuple[str, str]]:
        return [("authorization", f"Bearer {self.key}")]

    @property
    def kafka_config(self) -> dict[str, str]:
        return {
            "bootstrap.servers": f"127.0.0.1:{self.port + 3}",
            "security.protocol": "sasl_plaintext",
            "sasl.mechanism": "PLAIN",
            "sasl.username": self.name,
            "sasl.password": self.key,
        }

    def http(self, path: str, body: Any = None, accept: str = "application/json") -> Any:
        connection = http.client.HTTPConnection("127.0.0.1", self.port + 4, timeout=30)
        headers = {"accept": accept, **dict(self.metadata)}
        connection.request("GET" if body is None else "POST", path, body, headers)
        response = connection.getresponse()
        if response.status >= 300:
            raise RuntimeError(f"{response.status}: {response.read()[:200]!r}")
        return response

    def run(self, command: list[str]) -> subprocess.Popen[bytes]:
        env = {**os.environ, "API_KEY": self.key, "HIGHWATER_API_KEY": self.key}
        pipe = subprocess.PIPE
        processes.append(subprocess.Popen(command, stdin=pipe, stdout=pipe, env=env))
        return processes[-1]

    def run_cli(self, *arguments: str) -> subprocess.Popen[bytes]:
        return self.run([self.cli, "--server", f"127.0.0.1:{self.port}", *arguments])


def kill_processes() -> None:
    while processes:
        processes.pop().kill()


def lines(process: subprocess.Popen[bytes]) -> Iterator[bytes]:
    assert process.stdout
    yield from process.stdout
    raise RuntimeError(f"the client exited with {process.wait()}")


def grpc_publish(user: User, size: int) -> Usage:
    messages, stub = user.stub("producer", "ProducerService")
    request = messages.ProduceRequest(topic="sink", records=[{"value": b"x" * size}])
    while True:
        stub.Produce(request, metadata=user.metadata, timeout=30)
        yield size


def grpc_fetch(user: User, topic: str, wait_ms: int = 0) -> Usage:
    messages, stub = user.stub("consumer", "ConsumerService")
    position: dict[str, Any] = {"end" if wait_ms else "start": {}}
    while True:
        request = messages.FetchRequest(topic=topic, position=position, wait_ms_max=wait_ms)
        response = stub.Fetch(request, metadata=user.metadata, timeout=30)
        position = {"offset": response.next_offset}
        yield sum(len(record.value) for record in response.records)


def grpc_requests(user: User) -> Usage:
    messages, stub = user.stub("consumer", "ConsumerService")
    request = messages.FetchRequest(topic="small", records_max=1)
    while True:
        stub.Fetch(request, metadata=user.metadata, timeout=30)
        yield 1


def grpc_ask(user: User, size: int) -> Usage:
    messages, stub = user.stub("ask", "AskService")
    request = messages.AskRequest(service=SERVICE, value=b"x" * size)
    while True:
        stub.Ask(request, metadata=user.metadata, timeout=5)
        yield size


def echo(user: User) -> None:
    """Answers each question with its own value."""
    messages, stub = user.stub("ask", "AskService")
    outbox: queue.Queue[Any] = queue.Queue()
    outbox.put(messages.ServeRequest(init={"instance": {"service": SERVICE, "id": "1"}}))
    for response in stub.Serve(iter(outbox.get, None), metadata=user.metadata):
        if response.HasField("question"):
            reply = {"reply": {"value": response.question.value}}
            answer = {"question_id": response.question.id, "answer": reply}
            outbox.put(messages.ServeRequest(answer=answer))


def stream_publish(user: User) -> Usage:
    """Publishes with the Rust client, and counts what reaches the log."""
    process = user.run_cli("produce", user.name, "-z", "none")

    def feed() -> None:
        assert process.stdin
        try:
            while True:
                process.stdin.write(VALUE + b"\n")
        except BrokenPipeError:
            pass

    threading.Thread(target=feed, daemon=True).start()
    messages, stub = user.stub("consumer", "ConsumerService")
    request, seen = messages.FetchRequest(topic=user.name, position={"end": {}}), 0
    while process.poll() is None:
        end = stub.Fetch(request, metadata=user.metadata).high_watermark
        yield (end - seen) * len(VALUE)
        seen = end
        time.sleep(0.1)
    raise RuntimeError(f"the client exited with {process.returncode}")


def stream_consume(user: User, topic: str) -> Usage:
    for line in lines(user.run_cli("consume", topic, "--follow", "-g", user.name, "-f", "%v\\n")):
        yield len(line) - 1


def librdkafka_publish(user: User) -> Usage:
    producer = kafka.Producer(user.kafka_config)
    reports: list[Any] = []
    while True:
        try:
            producer.produce("sink", VALUE, on_delivery=lambda error, _: reports.append(error))
        except BufferError:
            producer.poll(0.2)
        producer.poll(0)
        while reports:
            if error := reports.pop():
                raise RuntimeError(error)
            yield len(VALUE)


def librdkafka_consume(user: User, topic: str) -> Usage:
    config = {**user.kafka_config, "group.id": user.name, "auto.offset.reset": "earliest"}
    consumer = kafka.Consumer(config)
    lost: list[Any] = []
    consumer.subscribe([topic], on_lost=lambda _, partitions: lost.extend(partitions))
    while not lost:
        for message in consumer.consume(1000, 0.1):
            if message.error():
                raise RuntimeError(message.error())
            yield len(message.value())
    raise RuntimeError("the consumer lost its group membership")


def java(user: User, mode: str, topic: str) -> Usage:
    options = ["-Xmx128m", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
    command = ["java", *options, "Load", mode, f"127.0.0.1:{user.port + 3}", user.name, topic]
    return map(int, lines(user.run(command)))


def kafka_requests(user: User) -> Usage:
    """Sends Metadata requests, and ignores throttle_time_ms."""
    connection = socket.create_connection(("127.0.0.1", user.port + 3), timeout=30).makefile("rwb")

    def exchange(key: int, version: int, body: bytes) -> None:
        request = struct.pack(">hhih", key, version, 0, 0) + body
        connection.write(struct.pack(">i", len(request)) + request)
        connection.flush()
        connection.read(struct.unpack(">i", connection.read(4))[0])

    credentials = f"\0{user.name}\0{user.key}".encode()
    exchange(17, 1, b"\0\5PLAIN")
    exchange(36, 0, struct.pack(">i", len(credentials)) + credentials)
    while True:
        exchange(3, 3, struct.pack(">i", 0))
        yield 1


def http_post(user: User, path: str, size: int, is_chunked: bool = False) -> Usage:
    body = b"x" * size
    while True:
        user.http(path, iter([body]) if is_chunked else body).read()
        yield size


def http_pages(user: User, topic: str, start: str = "start") -> Usage:
    while True:
        page = json.load(user.http(f"/v1/topics/{topic}/events?wait=10s&from={start}"))
        start = page["next"]
        yield sum(len(event["value"]) for event in page["events"])


def http_events(user: User, topic: str) -> Usage:
    for line in user.http(f"/v1/topics/{topic}/events?from=start", accept="text/event-stream"):
        if line.startswith(b"data: "):
            yield len(json.loads(line[6:])["value"])
    raise RuntimeError("the stream ended")


def http_requests(user: User) -> Usage:
    while True:
        user.http("/v1/topics/small/events?partition=0&max=1").read()
        yield 1


def console_search(user: User, topic: str) -> Usage:
    """Searches for what is not there, and counts the events that each page moves past."""
    cursor, seen = "", 0
    while True:
        page = user.http(f"/topics/{topic}?view=oldest&search=absent&next={cursor}").read()
        cursor = re.findall(r'rel="next" href="[^"]*next=([^"]+)"', page.decode())[0]
        passed = sum(int(position.split("e")[0]) for position in cursor.split(".")[1:])
        yield (passed - seen) * len(VALUE)
        seen = passed
