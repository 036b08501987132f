"""A broker under comparison: logged-in connections, and the state that each round starts from."""

import struct
import time
import uuid
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from wire import Connection

Message = dict[str, Any]

PASSWORD = "acl-password"
TOPICS = ("orders", "orders.eu", "bills", "__debezium-heartbeat.shop")
GROUPS = ("billing", "billing.eu", "__tool")
TRANSACTIONAL_IDS = ("billing.1", "orders.1")
# Requests may delete or create these; they are put back after each user's turn.
SCRATCH_TOPIC, SCRATCH_GROUP, AUTO_TOPIC = "orders.scratch", "billing.scratch", "orders.auto"
TIMEOUT_MS = 30_000
ANY = 1


class Acl(NamedTuple):
    """One rule, with the fields of CreateAcls."""

    resource_type: int
    resource_name: str
    resource_pattern_type: int
    principal: str
    host: str
    operation: int
    permission_type: int

    def as_filter(self) -> Message:
        names = ("resource_type", "resource_name", "pattern_type", "principal", "host")
        fields: Message = {f"{name}_filter": value for name, value in zip(names, self)}
        return fields | {"operation": self.operation, "permission_type": self.permission_type}


class Client:
    """A connection that has logged in with SASL PLAIN."""

    def __init__(self, address: str, user: str, source: str | None = None) -> None:
        self.connection = Connection(address, source)
        self.call("SaslHandshake", 1, mechanism="PLAIN")
        response = self.call("SaslAuthenticate", 1, auth_bytes=f"\0{user}\0{PASSWORD}".encode())
        if response["error_code"]:
            raise RuntimeError(f"{user} cannot log in at {address}: {response['error_message']}")

    def call(self, api: str, version: int, **fields: object) -> Message:
        self.connection.send(api, version, fields)
        response: Message = self.connection.receive()
        return response

    def consumer_group_heartbeat(self, group: str, epoch: int, topics: list[str]) -> Message:
        """Sends version 1 by hand, because kafka-python lacks this API."""

        def compact(text: str) -> bytes:
            return bytes([len(text) + 1]) + text.encode()

        header = struct.pack(">hhih", 68, 1, 0, -1) + b"\0"
        body = compact(group) + compact("member") + struct.pack(">ibbi", epoch, 0, 0, TIMEOUT_MS)
        # No regex, no assignor, no owned partitions, no tagged fields.
        body += bytes([len(topics) + 1]) + b"".join(map(compact, topics)) + b"\0\0\1\0"
        self.connection.socket.sendall(struct.pack(">i", len(header + body)) + header + body)
        (length,) = struct.unpack(">i", self.connection.exactly(4))
        return {"error_code": struct.unpack_from(">h", self.connection.exactly(length), 9)[0]}

    def close(self) -> None:
        self.connection.socket.close()


def until(what: str, condition: Callable[[], bool], timeout_s: float = 60) -> None:
    """Kafka's broker learns of a change after its controller has confirmed it."""
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting until {what}")
        time.sleep(0.02)


def new_topic(name: str) -> Message:
    return {"name": name, "num_partitions": 1, "replication_factor": 1, "assignments": [], "configs": []}


def commit(client: Client, group: str, topics: Iterable[str]) -> Message:
    partitions = [{"partition_index": 0, "committed_offset": 0, "committed_metadata": ""}]
    offsets = [{"name": name, "partitions": partitions} for name in topics]
    return client.call(
        "OffsetCommit", 8, group_id=group, generation_id_or_member_epoch=-1, member_id="", topics=offsets
    )


class Cluster:
    """Kafka or Highwater, as the user `admin` sees it."""

    def __init__(self, addresses: list[str]) -> None:
        self.addresses = addresses
        # From an address that no rule names.
        self.admin = Client(addresses[0], "admin", "127.0.0.2")
        self.topic_ids: dict[str, uuid.UUID] = {}
        self.own_acls = self.acls()
        self.admin.call("FindCoordinator", 3, key=GROUPS[0], key_type=0)
        until("the transactional IDs exist", lambda: all(map(self.has_initialized, TRANSACTIONAL_IDS)))

    def has_initialized(self, name: str) -> bool:
        self.admin.call("FindCoordinator", 3, key=name, key_type=1)
        response = self.admin.call("InitProducerId", 2, transactional_id=name, transaction_timeout_ms=TIMEOUT_MS)
        return not response["error_code"]

    def acls(self) -> set[Acl]:
        everything = Acl(ANY, "", ANY, "", "", ANY, ANY).as_filter()
        everything |= {"resource_name_filter": None, "principal_filter": None, "host_filter": None}
        return {
            Acl(it["resource_type"], it["resource_name"], it["pattern_type"], **acl)
            for it in self.admin.call("DescribeAcls", 3, **everything)["resources"]
            for acl in it["acls"]
        }

    def replace_acls(self, acls: set[Acl]) -> None:
        wanted, present = acls | self.own_acls, self.acls()
        if present - wanted:
            self.admin.call("DeleteAcls", 3, filters=[acl.as_filter() for acl in present - wanted])
        if wanted - present:
            self.admin.call("CreateAcls", 3, creations=[acl._asdict() for acl in wanted - present])
        until("the ACLs have changed", lambda: self.acls() == wanted)

    def list_topics(self) -> set[str]:
        """Returns the names of the users' topics, and remembers their ids."""
        topics = self.admin.call("Metadata", 12, topics=None, allow_auto_topic_creation=False)["topics"]
        self.topic_ids = {it["name"]: it["topic_id"] for it in topics if not it["is_internal"]}
        return set(self.topic_ids)

    def has_topic_soon(self, name: str) -> bool:
        """Kafka auto-creates a topic after it has responded."""
        try:
            until(f"{name} exists", lambda: name in self.list_topics(), timeout_s=10)
        except TimeoutError:
            return False
        return True

    def is_serving(self) -> bool:
        wanted = [{"name": name, "partitions": [{"partition_index": 0, "timestamp": -1}]} for name in self.topic_ids]
        topics = self.admin.call("ListOffsets", 6, replica_id=-1, topics=wanted)["topics"]
        return not any(it["partitions"][0]["error_code"] for it in topics)

    def has_committed(self, group: str) -> bool:
        topics = commit(self.admin, group, TOPICS)["topics"]
        return not any(it["partitions"][0]["error_code"] for it in topics)

    def restore(self) -> None:
        """Undoes what a user's requests may have changed."""

        def has_restored_topics() -> bool:
            self.admin.call("DeleteTopics", 5, topic_names=[AUTO_TOPIC], timeout_ms=TIMEOUT_MS)
            topics = [new_topic(name) for name in (*TOPICS, SCRATCH_TOPIC)]
            self.admin.call("CreateTopics", 7, topics=topics, timeout_ms=TIMEOUT_MS)
            return self.list_topics() == {*TOPICS, SCRATCH_TOPIC} and self.is_serving()

        until("the topics are restored", has_restored_topics)
        until("offsets are committed", lambda: all(map(self.has_committed, (*GROUPS, SCRATCH_GROUP))))
