"""Load for `scripts/measure/neighbours --streams`: HTTP streams over highly compressible batches.

    streams.py fill KAFKA_PORT TOPIC RECORD_BYTES      a gzip batch of up to 30 MB for each partition
    streams.py follow HTTP_PORT TOPIC STREAMS          keeps the streams open; one in ten is read
    streams.py probe KAFKA_PORT HTTP_PORT TOPIC SECONDS    times an ordinary client
"""

import gzip
import json
import resource
import selectors
import socket
import statistics
import struct
import sys
import time
import urllib.request

PARTITIONS = 16
LARGE_BATCH_BYTES = 30_000_000
# Offset deltas hardly compress, and a Kafka batch may have 1 MiB.
LARGE_BATCH_RECORDS_MAX = 200_000
TIMEOUT_S = 30


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def varint(value: int) -> bytes:
    value, out = value << 1, b""
    while value > 127:
        value, out = value >> 7, out + bytes([value & 127 | 128])
    return out + bytes([value])


def gzip_batch(count: int, record_bytes: int) -> bytes:
    """A Kafka record batch of `count` identical records."""
    value = varint(record_bytes) + b"x" * record_bytes
    bodies = (b"\0\0" + varint(index) + b"\1" + value + b"\0" for index in range(count))
    records = gzip.compress(b"".join(varint(len(body)) + body for body in bodies), 6)
    now_ms = int(time.time() * 1000)
    checked = struct.pack(">hiqqqhii", 1, count - 1, now_ms, now_ms, -1, -1, -1, count) + records
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


def produce(link: socket.socket, topic: str, partition: int, batch: bytes) -> int:
    """Sends a Produce v3 request, and returns the batch's base offset."""
    name = struct.pack(">h", len(topic)) + topic.encode()
    head = struct.pack(">hhihhhii", 0, 3, 1, -1, -1, -1, TIMEOUT_S * 1000, 1)
    request = head + name + struct.pack(">iii", 1, partition, len(batch)) + batch
    link.sendall(struct.pack(">i", len(request)) + request)
    with link.makefile("rb") as responses:
        response = responses.read(struct.unpack(">i", responses.read(4))[0])
    error, base_offset = struct.unpack_from(">hq", response, 16 + len(name))
    if error:
        sys.exit(f"publishing to {topic}/{partition} failed with Kafka error {error}")
    return int(base_offset)


def connect(port: str) -> socket.socket:
    return socket.create_connection(("127.0.0.1", int(port)), TIMEOUT_S)


def fill(kafka_port: str, topic: str, record_bytes: str) -> None:
    count = min(LARGE_BATCH_BYTES // int(record_bytes), LARGE_BATCH_RECORDS_MAX)
    batch = gzip_batch(count, int(record_bytes))
    with connect(kafka_port) as link:
        for partition in range(PARTITIONS):
            produce(link, topic, partition, batch)


def follow(http_port: str, topic: str, streams: str) -> None:
    """Prints a line once all streams are open, and runs until it is killed."""
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    request = f"GET /v1/topics/{topic}/events?from=start HTTP/1.1\r\nhost: localhost\r\n\r\n"
    links = [connect(http_port) for _ in range(int(streams))]
    for link in links:
        link.sendall(request.encode())
    for link in links:
        status = link.recv(12, socket.MSG_WAITALL)
        if status != b"HTTP/1.1 200":
            sys.exit(f"a stream was rejected: {status!r}")
    print("open", flush=True)
    readers = selectors.DefaultSelector()
    for link in links[::10]:
        readers.register(link, selectors.EVENT_READ, link)
    while True:
        for key, _ in readers.select():
            if not key.data.recv(1 << 20):
                sys.exit("the broker closed a stream that was being read")


def probe(kafka_port: str, http_port: str, topic: str, seconds: str) -> None:
    """Publishes small gzip batches and reads each back. Prints the median and maximum in ms."""
    batch, times_ms = gzip_batch(100, 1000), []
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    deadline = time.monotonic() + float(seconds)
    with connect(kafka_port) as link:
        while (began := time.monotonic()) < deadline:
            offset = produce(link, topic, 0, batch)
            url = f"http://127.0.0.1:{http_port}/v1/topics/{topic}/events?from={offset}"
            request = urllib.request.Request(url, headers={"accept": "application/json"})
            with opener.open(request, timeout=TIMEOUT_S) as page:
                events = len(json.load(page)["events"])
            if events != 100:
                sys.exit(f"a page has {events} of 100 events")
            times_ms.append((time.monotonic() - began) * 1000)
            time.sleep(0.02)
    print(f"{statistics.median(times_ms):.0f} {max(times_ms):.0f}")


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["fill", port, topic, record_bytes]:
            fill(port, topic, record_bytes)
        case ["follow", port, topic, streams]:
            follow(port, topic, streams)
        case ["probe", kafka_port, http_port, topic, seconds]:
            probe(kafka_port, http_port, topic, seconds)
        case _:
            sys.exit(__doc__)
