"""Generates a seeded sequence of share group requests, sends it to one broker, and records the responses.

Every choice depends only on the seed and on earlier responses. So two brokers get the same requests
for as long as they respond alike.
"""

import random
import struct
import time
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import cycle, groupby
from typing import Any

from acl_cluster import TIMEOUT_MS, Message, new_topic, until
from transaction_compare import Step
from transaction_sequence import RETRIED_CODES, error_codes
from wire import Connection, batch

STEPS = 40
ACCEPT, RELEASE, REJECT, RENEW = 1, 2, 3, 4
GROUP_RESOURCE = 32
CONFIG = {
    "share.auto.offset.reset": "earliest",
    "share.record.lock.duration.ms": "60000",
    # Only Highwater has this default.
    "share.isolation.level": "read_committed",
}
DELIVERY_LIMIT = 5
FETCH_WAIT_MS = 100
# No response shows that Kafka has noticed a closed connection.
DISCONNECT_WAIT_S = 0.5
VERSIONS = {
    "AlterShareGroupOffsets": 0,
    "CreateTopics": 7,
    "DeleteGroups": 2,
    "DeleteShareGroupOffsets": 0,
    "DescribeConfigs": 4,
    "DescribeGroups": 6,
    "DescribeShareGroupOffsets": 1,
    "FindCoordinator": 3,
    "IncrementalAlterConfigs": 1,
    "ListGroups": 5,
    "Produce": 9,
    "ShareAcknowledge": 2,
    "ShareFetch": 2,
    "ShareGroupDescribe": 1,
    "ShareGroupHeartbeat": 1,
}
# Fields that hold free text, or that a broker is free to choose.
IGNORED = {
    "error_message",
    "acknowledge_error_message",
    "throttle_time_ms",
    "current_leader",
    "leader_epoch",
    "group_epoch",
    "assignment_epoch",
}
# The field that names an item of a list, best first.
ITEM_NAMES = ("member_id", "group_id", "name", "topic_name", "topic_id", "partition_index")


@dataclass
class Member:
    member_id: str
    connection: Connection
    epoch: int = 0
    # The epoch of the session's next request; 0 while it has none.
    session_epoch: int = 0
    held: set[int] = field(default_factory=set)


def connect(address: str) -> Connection:
    """Starts with ApiVersions as clients do, because Highwater closes a connection that stays silent."""
    connection = Connection(address)
    connection.send("ApiVersions", 0, {})
    connection.receive()
    return connection


def acknowledgement(first: int, last: int, *types: int) -> Message:
    return {"first_offset": first, "last_offset": last, "acknowledge_types": list(types)}


def released_offsets(batches: list[Message]) -> Iterator[int]:
    for it in batches:
        offsets = range(it["first_offset"], it["last_offset"] + 1)
        yield from (offset for offset, kind in zip(offsets, cycle(it["acknowledge_types"])) if kind == RELEASE)


def acquired_offsets(partition: Message) -> dict[int, int]:
    """Returns the delivery count of each offset, however the broker has divided them into ranges."""
    ranges = partition["acquired_records"]
    return {at: it["delivery_count"] for it in ranges for at in range(it["first_offset"], it["last_offset"] + 1)}


def batches_with(offsets: dict[int, int], data: bytes) -> Iterator[str]:
    """Describes the batches that hold acquired records. Clients skip the others."""
    while len(data) >= 12 and len(data) >= (size := 12 + struct.unpack_from(">i", data, 8)[0]):
        first, last_delta = struct.unpack_from(">q15xi", data)
        if any(first <= offset <= first + last_delta for offset in offsets):
            yield f"offset {first}: {data[61:size].hex()}"
        data = data[size:]


class Sequence:
    """Three members of one share group, on a topic with one partition."""

    def __init__(self, address: str, seed: int) -> None:
        self.address = address
        self.admin = connect(address)
        self.random = random.Random(seed)
        self.topic = self.group = f"shares-{seed}"
        self.members = [Member(name, connect(address)) for name in ("ann", "bob", "cat")]
        self.topic_id = uuid.UUID(int=0)
        self.end_offset = 0
        # The last delivery count of every offset, and the offsets that wait for another delivery.
        self.counts: dict[int, int] = {}
        self.released: set[int] = set()
        self.steps: list[Step] = []

    def call(self, api: str, connection: Connection | None = None, **fields: object) -> Message:
        """Returns the first response that a client would not retry."""
        connection, response = connection or self.admin, {}

        def is_final() -> bool:
            nonlocal response
            connection.send(api, VERSIONS[api], fields)
            response = connection.receive()
            return RETRIED_CODES.isdisjoint(error_codes(response))

        until(f"{api} gets a final response", is_final)
        return response

    def step(self, api: str, situation: str, connection: Connection | None = None, **fields: object) -> Message:
        response = self.call(api, connection, **fields)
        self.record(api, situation, response)
        return response

    def record(self, api: str, situation: str, response: Message) -> None:
        self.steps.append(Step(f"{api} {situation}", self.normalize(response)))

    def normalize(self, value: Any) -> Any:
        if isinstance(value, uuid.UUID):
            return "topic" if value == self.topic_id else "other"
        if isinstance(value, list):
            items = sorted(map(self.normalize, value), key=repr)
            key = next((it for it in ITEM_NAMES if items and isinstance(items[0], dict) and it in items[0]), None)
            return {str(item[key]): item for item in items} if key else items
        if not isinstance(value, dict):
            return value
        result = {name: self.normalize(item) for name, item in value.items() if name not in IGNORED}
        if "member_epoch" in value:
            result["member_epoch"] = min(value["member_epoch"], 1)
        if "acquired_records" in value:
            offsets = acquired_offsets(value)
            result["acquired_records"] = [f"{offset} x{count}" for offset, count in offsets.items()]
            result["records"] = list(batches_with(offsets, bytes(value["records"] or b"")))
        return result

    def produce(self) -> None:
        count = self.random.choice((1, 2, 5))
        values = [{"value": b"%d" % (self.end_offset + it)} for it in range(count)]
        topics = [{"name": self.topic, "partition_data": [{"index": 0, "records": batch(*values)}]}]

        def is_written() -> bool:
            return not any(error_codes(self.call("Produce", acks=-1, timeout_ms=TIMEOUT_MS, topic_data=topics)))

        until("the partition has a leader", is_written)
        self.end_offset += count

    def configure(self, situation: str, settings: dict[str, str]) -> None:
        configs = [{"name": name, "config_operation": 0, "value": value} for name, value in settings.items()]
        resource = {"resource_type": GROUP_RESOURCE, "resource_name": self.group, "configs": configs}
        self.step("IncrementalAlterConfigs", situation, resources=[resource], validate_only=False)

    def set_up(self) -> None:
        created = self.call("CreateTopics", topics=[new_topic(self.topic)], timeout_ms=TIMEOUT_MS)
        self.topic_id = created["topics"][0]["topic_id"]
        self.produce()
        self.call("FindCoordinator", key=self.group, key_type=0)
        self.describe()
        self.configure("unknown key", {"share.unknown": "1"})
        self.configure("invalid value", {"share.auto.offset.reset": "none"})
        self.configure("before the group exists", CONFIG)
        keys = [*CONFIG, "share.heartbeat.interval.ms", "share.session.timeout.ms"]
        resources = [{"resource_type": GROUP_RESOURCE, "resource_name": self.group, "configuration_keys": keys}]

        def is_applied() -> bool:
            configs = self.call("DescribeConfigs", resources=resources)["results"][0]["configs"]
            return CONFIG.items() <= {(it["name"], it["value"]) for it in configs}

        until("the configuration is applied", is_applied)
        self.step("DescribeConfigs", "of the group", resources=resources)

    def heartbeat(self, member: Member, epoch: int, topics: list[str] | None = None) -> Message:
        fields = {"member_id": member.member_id, "member_epoch": epoch, "subscribed_topic_names": topics}
        return self.call("ShareGroupHeartbeat", group_id=self.group, **fields)

    def join(self, member: Member) -> None:
        """Kafka assigns a topic only after it has initialized the group's state for it."""
        response: Message = {}

        def is_assigned() -> bool:
            nonlocal response
            response = self.heartbeat(member, member.epoch, [self.topic])
            member.epoch = response["member_epoch"]
            return bool(response["error_code"] or response["assignment"]["topic_partitions"])

        until("the member has partitions", is_assigned)
        self.record("ShareGroupHeartbeat", "join", response)

    def leave(self, member: Member) -> None:
        if member.session_epoch:
            self.close(member)
        self.record("ShareGroupHeartbeat", "leave", self.heartbeat(member, -1))
        member.epoch = 0
        # Kafka keeps a partition's old state in memory until the members' connections have closed.
        member.connection.close()
        member.connection = connect(self.address)

    def send_heartbeat(self, member: Member) -> None:
        situation, sender, epoch = self.random.choice(
            (
                ("current epoch", member, member.epoch),
                ("future epoch", member, member.epoch + 100),
                ("invalid epoch", member, -2),
                ("join without topics", member, 0),
                ("unknown member", Member("stranger", self.admin), 1),
            )
        )
        response = self.heartbeat(sender, epoch, [self.topic] if epoch > 0 else None)
        member.epoch = response["member_epoch"] or member.epoch
        self.record("ShareGroupHeartbeat", situation, response)

    def in_session(self, api: str, member: Member, epoch: int, batches: list[Message], **fields: object) -> Message:
        topics = [{"topic_id": self.topic_id, "partitions": [{"partition_index": 0, "acknowledgement_batches": batches}]}]
        fields |= {"group_id": self.group, "member_id": member.member_id, "share_session_epoch": epoch}
        response = self.call(api, member.connection, topics=topics, **fields)
        if response["error_code"] == 0:
            member.session_epoch = epoch + 1
            self.released.update(at for at in released_offsets(batches) if self.counts[at] < DELIVERY_LIMIT)
        # A broker may omit a partition about which it has nothing to report.
        for topic in response["responses"]:
            for partition in topic["partitions"]:
                if partition.get("acquired_records"):
                    acquired = acquired_offsets(partition)
                    member.held.update(acquired)
                    self.counts.update(acquired)
                    self.released.difference_update(acquired)
                elif not batches and not partition["error_code"]:
                    response["responses"] = []
        return response

    def send_fetch(self, member: Member, epoch: int, batches: list[Message], records_max: int, mode: int = 0) -> Message:
        limits = {"max_wait_ms": FETCH_WAIT_MS, "min_bytes": 1, "max_records": records_max, "batch_size": records_max}
        return self.in_session("ShareFetch", member, epoch, batches, share_acquire_mode=mode, **limits)

    def first_fetch(self, member: Member) -> None:
        """Kafka loads the group's state while it handles the first fetches."""
        response: Message = {}

        def has_records() -> bool:
            nonlocal response
            response = self.send_fetch(member, member.session_epoch, [], 1)
            return bool(member.held)

        until("the first records arrive", has_records)
        self.record("ShareFetch", "first", response)

    def choose_held(self, member: Member, types: tuple[int, ...]) -> list[Message]:
        """Gives up some of the member's records, and returns their acknowledgements."""
        chosen = sorted(offset for offset in sorted(member.held) if self.random.random() < 0.7)
        member.held.difference_update(chosen)
        batches = []
        for _, pairs in groupby(enumerate(chosen), lambda pair: pair[1] - pair[0]):
            run = [offset for _, offset in pairs]
            count = self.random.choice((1, len(run)))
            batches.append(acknowledgement(run[0], run[-1], *self.random.choices(types, k=count)))
        return batches

    def fetch(self, member: Member) -> None:
        # A released record might or might not be ready in time for the same response.
        batches = self.choose_held(member, (ACCEPT, REJECT)) if self.random.random() < 0.3 else []
        records_max, mode = self.random.choice((1, 3, 500)), self.random.randrange(2)
        deliveries = max((self.counts[offset] for offset in self.released), default=0)
        situation = f"of {'exactly' if mode else 'about'} {records_max}, after {deliveries} deliveries"
        if any(self.counts[offset] == DELIVERY_LIMIT for offset in member.held):
            situation = f"during a last delivery, {situation}"
        self.record("ShareFetch", situation, self.send_fetch(member, member.session_epoch, batches, records_max, mode))

    def send_acknowledge(self, member: Member, situation: str, batches: list[Message], **fields: object) -> None:
        situation = situation if member.session_epoch else "without a session"
        response = self.in_session("ShareAcknowledge", member, member.session_epoch, batches, **fields)
        self.record("ShareAcknowledge", situation, response)

    def acknowledge(self, member: Member) -> None:
        if batches := self.choose_held(member, (ACCEPT, RELEASE, RELEASE, RELEASE, REJECT)):
            self.send_acknowledge(member, "held records", batches)

    def renew(self, member: Member) -> None:
        if member.held:
            batches = [acknowledgement(offset, offset, RENEW) for offset in sorted(member.held)]
            self.send_acknowledge(member, "renewal", batches, is_renew_ack=True)

    def acknowledge_wrongly(self, member: Member) -> None:
        own = min(member.held, default=0)
        cases = [
            ("reversed range", [acknowledgement(own + 1, own, ACCEPT)]),
            ("no type", [acknowledgement(own, own)]),
            ("unknown type", [acknowledgement(own, own, 9)]),
            ("renewal without its flag", [acknowledgement(own, own, RENEW)]),
            ("too few types", [acknowledgement(own, own + 2, ACCEPT, ACCEPT)]),
            ("descending batches", [acknowledgement(own + 1, own + 1, ACCEPT), acknowledgement(own, own, ACCEPT)]),
        ]
        if others := [max(it.held) for it in self.members if it is not member and it.held]:
            cases += 3 * [("another member's record", [acknowledgement(others[0], others[0], ACCEPT)])]
            both = [acknowledgement(offset, offset, ACCEPT) for offset in sorted((own, others[0]))]
            cases += 3 * [("own and another member's record", both)] if member.held else []
        self.send_acknowledge(member, *self.random.choice(cases))

    def break_session_rules(self, member: Member) -> None:
        if self.random.random() < 0.5:
            situation = "wrong epoch" if member.session_epoch else "without a session"
            self.record("ShareFetch", situation, self.send_fetch(member, member.session_epoch + 1, [], 1))
        else:
            response = self.send_fetch(member, 0, [acknowledgement(0, 0, ACCEPT)], 1)
            self.record("ShareFetch", "acknowledgements at epoch 0", response)

    def close(self, member: Member) -> None:
        """Closes the session with an acknowledgement for every record that it holds."""
        batches = [acknowledgement(it, it, self.random.choice((ACCEPT, RELEASE))) for it in sorted(member.held)]
        situation = "close" if member.session_epoch else "close without a session"
        self.record("ShareAcknowledge", situation, self.in_session("ShareAcknowledge", member, -1, batches))
        member.held.clear()

    def describe(self, _member: Member | None = None) -> None:
        situation = f"{sum(it.epoch > 0 for it in self.members)} members"
        self.step("ShareGroupDescribe", situation, group_ids=[self.group], include_authorized_operations=False)
        listed = self.call("ListGroups", states_filter=[], types_filter=["share"])
        listed["groups"] = [it for it in listed["groups"] if it["group_id"] == self.group]
        self.record("ListGroups", situation, listed)
        self.step("DescribeGroups", situation, groups=[self.group])

    def describe_offsets(self, situation: str) -> None:
        named = [{"topic_name": name, "partitions": [0]} for name in (self.topic, "missing")]
        for which, topics in (("all", None), ("named", named)):
            groups = [{"group_id": self.group, "topics": topics}]
            self.step("DescribeShareGroupOffsets", f"{which}, {situation}", groups=groups)

    def alter_offsets(self, situation: str, offset: int) -> None:
        partitions = [{"partition_index": it, "start_offset": offset} for it in (0, 7)]
        topics = [{"topic_name": name, "partitions": partitions} for name in (self.topic, "missing")]
        self.step("AlterShareGroupOffsets", situation, group_id=self.group, topics=topics)

    def delete_offsets(self, situation: str) -> None:
        topics = [{"topic_name": name} for name in (self.topic, "missing")]
        self.step("DeleteShareGroupOffsets", situation, group_id=self.group, topics=topics)

    def administer(self) -> None:
        self.alter_offsets("with members", 0)
        self.delete_offsets("with members")
        self.step("DeleteGroups", "with members", groups_names=[self.group])
        for member in self.members:
            self.leave(member)
        self.describe()
        time.sleep(DISCONNECT_WAIT_S)
        self.alter_offsets("empty", self.random.randrange(self.end_offset))
        self.describe_offsets("altered")
        self.join(self.members[0])
        self.first_fetch(self.members[0])
        self.leave(self.members[0])
        if self.random.random() < 0.5:
            self.delete_offsets("empty")
            self.delete_offsets("again")
            self.describe_offsets("deleted")
        self.step("DeleteGroups", "empty", groups_names=[self.group])
        self.describe()
        self.delete_offsets("unknown group")

    def run(self) -> list[Step]:
        self.set_up()
        for member in self.members:
            self.join(member)
        self.first_fetch(self.members[0])
        actions: dict[Callable[[Member], None], int] = {
            lambda _: self.produce(): 5,
            self.fetch: 12,
            self.acknowledge: 10,
            self.renew: 1,
            self.acknowledge_wrongly: 2,
            self.break_session_rules: 1,
            self.close: 1,
            self.send_heartbeat: 1,
            self.describe: 1,
        }
        for action in self.random.choices(list(actions), list(actions.values()), k=STEPS):
            action(self.random.choice(self.members))
        self.administer()
        for connection in (self.admin, *(member.connection for member in self.members)):
            connection.close()
        return self.steps
