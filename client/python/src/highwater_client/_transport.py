"""Unary calls with failover. Any node forwards them, so a client uses one node until it fails."""

import os
import threading
import time
from dataclasses import dataclass

import grpc
from google.protobuf.message import Message

from . import _patching
from . import _proto as pb
from ._errors import HighwaterError, InvalidRequestError, UnavailableError, from_grpc
from ._settings import Settings
from ._time import backoffs

ATTEMPT_TIMEOUT_S = 5.0
# With less time, a retry would only replace the actual error with a timeout.
_RETRY_S_MIN = 0.1
_MESSAGE_BYTES_MAX = 24 << 20
_CHANNEL_OPTIONS = [
    ("grpc.enable_http_proxy", 0),
    ("grpc.max_receive_message_length", _MESSAGE_BYTES_MAX),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1_000),
    ("grpc.dns_min_time_between_resolutions_ms", 1_000),
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.use_local_subchannel_pool", 1),
]

Metadata = tuple[tuple[str, str], ...]


@dataclass(frozen=True)
class Method[R: Message]:
    name: str
    response: type[R]
    writes: bool = False


_GET_METADATA = Method("ClusterService/GetMetadata", pb.GetMetadataResponse)
_GET_CLUSTER = Method("ClusterService/GetCluster", pb.GetClusterResponse)


@dataclass
class Node:
    address: str
    channel: grpc.Channel
    has_responded: bool = False


class Transport:
    def __init__(self, settings: Settings):
        _patching.check_client()
        self.settings = settings
        # By queue, for the workers of this client.
        self.declared_filters: dict[str, str] = {}
        self._cluster_id = ""
        self._lock = threading.Lock()
        # The first one is in use.
        self._addresses = list(dict.fromkeys(settings.seeds))
        self._nodes: dict[str, Node] = {}
        self._connected_pid: int | None = None
        self.is_closed = False

    def deadline(self) -> float:
        return time.monotonic() + self.settings.timeout_s

    def call[R: Message](
        self, method: Method[R], request: Message, deadline: float | None = None, wait_s: float = 0
    ) -> R:
        """Retries until the deadline. `wait_s` is how long the broker may hold the request."""
        deadline = deadline or self.deadline()
        timeout_s = min(ATTEMPT_TIMEOUT_S, self.settings.timeout_s / 2)
        delays, may_have_been_written = backoffs(), False
        while True:
            try:
                left_s = deadline - time.monotonic()
                return self.attempt(method, request, min(timeout_s, left_s) + wait_s)[0]
            except HighwaterError as error:
                may_have_been_written |= error.may_have_been_written
                error.may_have_been_written = may_have_been_written
                left_s = deadline - time.monotonic()
                if not error.retriable or left_s < _RETRY_S_MIN:
                    raise
                if error.reason != "UNREACHABLE":
                    timeout_s *= 2
            time.sleep(min(next(delays), left_s / 2))

    def attempt[R: Message](
        self, method: Method[R], request: Message, timeout_s: float, metadata: Metadata = ()
    ) -> tuple[R, grpc.Call]:
        """Sends a request once. After a retriable error, the next one goes to another node."""
        node = self._current_node()
        try:
            # A write to a node that is down would have an unknown outcome, so read first.
            if not node.has_responded:
                self.verify(node, timeout_s)
            return self._send(node, method, request, timeout_s, metadata)
        except UnavailableError:
            node.has_responded = False
            self.fail_over(node.address)
            raise

    def verify(self, node: Node, timeout_s: float) -> None:
        """Fails unless the node responds and is in this cluster. Also discovers the others."""
        self._send(node, _GET_CLUSTER, pb.GetClusterRequest(), timeout_s)
        node.has_responded = True

    def connect(self) -> Node:
        """Returns a separate connection to the current node, which the caller must close."""
        with self._lock:
            self.check_usable()
            return self._connect(self._addresses[0])

    @property
    def addresses(self) -> list[str]:
        with self._lock:
            return list(self._addresses)

    @property
    def address(self) -> str:
        with self._lock:
            return self._addresses[0]

    def fail_over(self, failed: str) -> None:
        """Moves to the next node, unless another thread has already done so."""
        with self._lock:
            if self._addresses[0] == failed:
                self._addresses.append(self._addresses.pop(0))

    def find_topic(self, name: str, deadline: float) -> pb.TopicMetadata | None:
        response = self.call(_GET_METADATA, pb.GetMetadataRequest(topics=[name]), deadline)
        return next(iter(response.topics), None)

    def refresh(self) -> None:
        """Updates the nodes."""
        self.attempt(_GET_CLUSTER, pb.GetClusterRequest(), ATTEMPT_TIMEOUT_S)

    def check_usable(self) -> None:
        if self.is_closed:
            raise HighwaterError("CLOSED", "the client is closed")
        if self._connected_pid not in (None, os.getpid()):
            raise RuntimeError("the client was used before fork(); create one in each process")
        # A server that preloads its application patches after the client is created.
        _patching.check_client()

    def close(self) -> None:
        with self._lock:
            self.is_closed = True
        for node in self._nodes.values():
            node.channel.close()

    def _current_node(self) -> Node:
        with self._lock:
            self.check_usable()
            address = self._addresses[0]
            if address not in self._nodes:
                self._nodes[address] = self._connect(address)
            return self._nodes[address]

    def _connect(self, address: str) -> Node:
        self._connected_pid = os.getpid()
        if credentials := self.settings.credentials:
            return Node(address, grpc.secure_channel(address, credentials, _CHANNEL_OPTIONS))
        return Node(address, grpc.insecure_channel(address, _CHANNEL_OPTIONS))

    def _send[R: Message](
        self,
        node: Node,
        method: Method[R],
        request: Message,
        timeout_s: float,
        metadata: Metadata = (),
    ) -> tuple[R, grpc.Call]:
        body = request.SerializeToString()
        if len(body) > _MESSAGE_BYTES_MAX:
            why = f"the request has {len(body)} bytes, and the limit is {_MESSAGE_BYTES_MAX}"
            raise InvalidRequestError("TOO_LARGE", why)
        try:
            stub: grpc.UnaryUnaryMultiCallable[bytes, R] = node.channel.unary_unary(
                f"/highwater.v1.{method.name}", None, method.response.FromString
            )
            response, call = stub.with_call(body, timeout_s, self.settings.headers() + metadata)
        except grpc.RpcError as failure:
            raise from_grpc(failure, node.address, writes=method.writes) from None
        except ValueError:
            # This is how gRPC reports a channel that another thread has closed.
            self.check_usable()
            raise
        if isinstance(response, pb.GetClusterResponse | pb.GetMetadataResponse):
            self._discover(node, response)
        return response, call

    def _discover(
        self, node: Node, metadata: pb.GetClusterResponse | pb.GetMetadataResponse
    ) -> None:
        seeds, broker = self.settings.seeds, metadata.broker
        # Behind NAT, an advertised address can lead to a different cluster.
        if node.address not in seeds and broker.cluster_id != self._cluster_id:
            raise UnavailableError("UNREACHABLE", f"{node.address} belongs to another cluster")
        if not broker.cluster_id:
            raise UnavailableError("NOT_READY", f"{node.address} has not joined a cluster yet")
        with self._lock:
            self._cluster_id = broker.cluster_id
            advertised = [it.address for it in metadata.nodes if it.address]
            usable = [it for it in advertised if self.settings.may_connect(it)]
            known = seeds + usable if len(advertised) > 1 else seeds
            kept = [it for it in self._addresses if it in known]
            self._addresses = list(dict.fromkeys(kept + known))
