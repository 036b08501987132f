"""The parts of Kafka's wire format that group members need, and a pipelining connection."""

import asyncio
import struct
from collections import deque
from typing import NamedTuple

CLIENT_ID = "idle-groups"
NULL_STRING = b"\xff\xff"
COMPACT_NULL = b"\0"
NO_TAGS = b"\0"


class Api(NamedTuple):
    key: int
    version: int
    flexible: bool = False


API_VERSIONS = Api(18, 0)


def int16(value: int) -> bytes:
    return struct.pack(">h", value)


def int32(value: int) -> bytes:
    return struct.pack(">i", value)


def varint(value: int) -> bytes:
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + varint(value >> 7)


def string(text: str) -> bytes:
    return int16(len(text.encode())) + text.encode()


def blob(data: bytes) -> bytes:
    return int32(len(data)) + data


def array(items: list[bytes]) -> bytes:
    return int32(len(items)) + b"".join(items)


def compact_string(text: str) -> bytes:
    return varint(len(text.encode()) + 1) + text.encode()


def compact_array(items: list[bytes]) -> bytes:
    return varint(len(items) + 1) + b"".join(items)


class Reader:
    """Decodes the fields of a response in order."""

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.position = 0

    def take(self, length: int) -> bytes:
        """Returns the next bytes. A negative length stands for null, which reads as empty."""
        start = self.position
        self.position += max(length, 0)
        if self.position > len(self.data):
            raise ValueError("the response is too short")
        return self.data[start : self.position]

    def integer(self, length: int) -> int:
        return int.from_bytes(self.take(length), "big", signed=True)

    def varint(self) -> int:
        byte = self.take(1)[0]
        return byte if byte < 0x80 else byte & 0x7F | self.varint() << 7

    def string(self) -> str:
        return self.take(self.integer(2)).decode()

    def blob(self) -> bytes:
        return self.take(self.integer(4))

    def compact_length(self) -> int:
        return self.varint() - 1

    def compact_string(self) -> str:
        return self.take(self.compact_length()).decode()

    def skip_tags(self) -> None:
        for _ in range(self.varint()):
            _tag = self.varint()
            self.take(self.varint())


class Connection:
    """Sends requests without waiting for earlier responses, which arrive in order."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.writer = writer
        self.pending: deque[asyncio.Future[bytes]] = deque()
        self.receiver = asyncio.create_task(self.receive(reader))

    @classmethod
    async def open(cls, address: str) -> Connection:
        host, port = address.rsplit(":", 1)
        connection = cls(*await asyncio.open_connection(host, int(port)))
        # Every client begins with this request, and the broker closes a connection that stays silent.
        await connection.call(API_VERSIONS)
        return connection

    async def call(self, api: Api, *fields: bytes) -> Reader:
        if self.receiver.done() or self.writer.is_closing():
            raise ConnectionError("the broker closed the connection")
        correlation_id = 0
        header = int16(api.key) + int16(api.version) + int32(correlation_id) + string(CLIENT_ID)
        self.writer.write(blob(header + (NO_TAGS if api.flexible else b"") + b"".join(fields)))
        frame: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        self.pending.append(frame)
        response = Reader(await frame)
        _correlation_id = response.integer(4)
        if api.flexible:
            response.skip_tags()
        return response

    async def receive(self, reader: asyncio.StreamReader) -> None:
        try:
            while True:
                frame = await reader.readexactly(int.from_bytes(await reader.readexactly(4), "big"))
                if not (waiter := self.pending.popleft()).cancelled():
                    waiter.set_result(frame)
        except (asyncio.IncompleteReadError, ConnectionError):
            for waiter in self.pending:
                if not waiter.cancelled():
                    waiter.set_exception(ConnectionError("the broker closed the connection"))

    def close(self) -> None:
        self.receiver.cancel()
        self.writer.close()
