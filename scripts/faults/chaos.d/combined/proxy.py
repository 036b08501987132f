"""A TCP load balancer without health checks, which gives each connection to the next node."""

import itertools
import socket
import struct
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress

CONNECT_TIMEOUT_S = 2
CHUNK_BYTES = 65536
# With this value of SO_LINGER, closing a socket resets its connection.
LINGER_NONE = struct.pack("ii", 1, 0)


class Proxy:
    def __init__(self, targets: Callable[[], Sequence[str]]):
        self.targets = targets
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = "{}:{}".format(*self.listener.getsockname())
        self.lock = threading.Lock()
        self.sockets: set[socket.socket] = set()
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        for turn in itertools.count():
            client, _ = self.listener.accept()
            targets = self.targets()
            arguments = client, targets[turn % len(targets)]
            threading.Thread(target=self.serve, args=arguments, daemon=True).start()

    def serve(self, client: socket.socket, target: str) -> None:
        host, port = target.split(":")
        with (
            suppress(OSError),
            client,
            socket.create_connection((host, int(port)), CONNECT_TIMEOUT_S) as node,
        ):
            node.settimeout(None)
            for it in client, node:
                it.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with self.lock:
                self.sockets |= {client, node}
            responses = threading.Thread(target=copy, args=(node, client), daemon=True)
            responses.start()
            copy(client, node)
            responses.join()
            with self.lock:
                self.sockets -= {client, node}

    def reset(self) -> None:
        """Resets every connection at both ends, and discards what is in flight."""
        with self.lock:
            for it in self.sockets:
                it.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, LINGER_NONE)
                stop_reading(it)


def copy(source: socket.socket, target: socket.socket) -> None:
    """When one direction ends, so does the other."""
    with suppress(OSError):
        while data := source.recv(CHUNK_BYTES):
            target.sendall(data)
    stop_reading(target)


def stop_reading(connection: socket.socket) -> None:
    """Wakes the thread that reads, and sends nothing to the peer."""
    with suppress(OSError):
        connection.shutdown(socket.SHUT_RD)
