"""Kafka's protocol for tests: requests as plain dictionaries, and record batches that may be wrong in any way."""

import gzip
import socket
import struct

import kafka.protocol.admin
import kafka.protocol.consumer
import kafka.protocol.metadata
import kafka.protocol.producer
import kafka.protocol.sasl
from kafka.protocol.api_message import ApiMessage
from kafka.record.util import calc_crc32c

MODULES = (kafka.protocol.admin, kafka.protocol.consumer, kafka.protocol.metadata, kafka.protocol.producer, kafka.protocol.sasl)
MESSAGES = {
    name: found
    for module in MODULES
    for name, found in vars(module).items()
    if isinstance(found, type) and issubclass(found, ApiMessage)
}
# Times of records; far enough back to be nobody's future.
TIME_MS = 1_700_000_000_000


def build(kind, version, fields):
    """The message of this class; structures are given as dictionaries."""
    values = {}
    for name, value in fields.items():
        field = kind._struct.fields[name]
        if field.is_struct_array() and value is not None:
            value = [build(field.data_class, version, item) for item in value]
        elif isinstance(value, dict):
            value = build(field.data_class, version, value)
        values[name] = value
    return kind(version=version, **values)


class Closed(Exception):
    """The broker ended the connection instead of answering."""


class Connection:
    """Requests out, answers in, in order."""

    def __init__(self, address, source=None):
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout=15, source_address=source and (source, 0))
        self.under_way = []
        self.sent = 0

    def send(self, api, version, fields):
        request = build(MESSAGES[api + "Request"], version, fields)
        self.sent += 1
        request.with_header(self.sent, "diff")
        self.socket.sendall(request.encode(header=True, framed=True))
        self.under_way.append((api, version))

    def receive(self):
        api, version = self.under_way.pop(0)
        (length,) = struct.unpack(">i", self.exactly(4))
        frame = self.exactly(length)
        return MESSAGES[api + "Response"].decode(frame, version=version, header=True).to_dict(json=False)

    def close(self):
        self.socket.close()

    def exactly(self, length):
        parts = []
        while length:
            try:
                part = self.socket.recv(length)
            except ConnectionError:
                part = b""
            if not part:
                raise Closed
            parts.append(part)
            length -= len(part)
        return b"".join(parts)


def varint(value):
    value = (value << 1) ^ (value >> 63)
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


def sized(data):
    return varint(-1) if data is None else varint(len(data)) + data


def record(delta, key=b"k", value=b"v", headers=(), time=0, offset=None):
    body = b"\0" + varint(time) + varint(delta if offset is None else offset) + sized(key) + sized(value)
    body += varint(len(headers)) + b"".join(sized(name) + sized(value) for name, value in headers)
    return varint(len(body)) + body


def batch(*records, producer=(-1, -1, -1), attributes=0, time=TIME_MS, **wrong):
    """One batch of records, each given as arguments for `record`. What is named in `wrong` replaces the right value."""
    data = b"".join(record(delta, **it) for delta, it in enumerate(records))
    latest = time + max((it.get("time", 0) for it in records), default=0)
    if attributes & 7 == 1:
        data = gzip.compress(data, mtime=0)
    count = wrong.get("count", len(records))
    body = struct.pack(
        ">hiqqqhii",
        attributes,
        wrong.get("last_offset", count - 1),
        time,
        wrong.get("latest", latest),
        *producer,
        count,
    )
    checksum = calc_crc32c(body + data) ^ wrong.get("damage", 0)
    length = wrong.get("length", len(body + data) + 9)
    return struct.pack(">qiibI", 0, length, -1, wrong.get("magic", 2), checksum) + body + data


def batches(data):
    """What a fetch brought: for each batch its place, and its bytes but for what brokers stamp."""
    found = []
    while len(data) >= 61:
        base, length = struct.unpack(">qi", data[:12])
        found.append({"base_offset": base, "bytes": data[21 : 12 + length].hex()})
        data = data[12 + length :]
    return found + [{"cut": len(data)}] if data else found
