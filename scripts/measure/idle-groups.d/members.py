"""Consumer groups whose members join, get one partition each, and then only send heartbeats."""

import asyncio
import uuid
from abc import ABC, abstractmethod
from dataclasses import dataclass, field

from codec import (
    COMPACT_NULL,
    NO_TAGS,
    NULL_STRING,
    Api,
    Connection,
    array,
    blob,
    compact_array,
    compact_string,
    int16,
    int32,
    string,
)

FIND_COORDINATOR = Api(10, 0)
JOIN_GROUP = Api(11, 5)
HEARTBEAT = Api(12, 3)
SYNC_GROUP = Api(14, 3)
CONSUMER_GROUP_HEARTBEAT = Api(68, 1, flexible=True)

# COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE and NOT_COORDINATOR.
COORDINATOR_ERRORS = (14, 15, 16)
REBALANCE_IN_PROGRESS = 27
MEMBER_ID_REQUIRED = 79

# The defaults of Java's consumer.
SESSION_TIMEOUT_MS = 45_000
REBALANCE_TIMEOUT_MS = 300_000
CLASSIC_HEARTBEAT_INTERVAL_S = 3.0

RETRY_BACKOFF_S = 0.5


class GroupError(Exception):
    """A response that the member of a healthy group does not get."""


class CoordinatorUnavailable(GroupError):
    """The coordinator is being elected or is loading, as it is on the first use of a group."""


def check(api: str, error_code: int) -> None:
    if error_code:
        kind = CoordinatorUnavailable if error_code in COORDINATOR_ERRORS else GroupError
        raise kind(f"{api} returned error code {error_code}")


@dataclass
class Member:
    id: str = ""
    # The generation, in the classic protocol.
    epoch: int = 0
    # Only in the consumer protocol: partitions by topic ID, and whether the coordinator has yet to
    # learn that the member owns them.
    assignment: dict[bytes, list[int]] = field(default_factory=dict)
    must_acknowledge: bool = True


class Group(ABC):
    """All members of one group. `connections` has one for each node, shared with other groups."""

    heartbeat_interval_s = CLASSIC_HEARTBEAT_INTERVAL_S

    def __init__(self, name: str, topic: str, size: int, connections: dict[str, Connection]) -> None:
        self.name = name
        self.topic = topic
        self.connections = connections
        self.coordinator = next(iter(connections))
        self.members = [Member() for _ in range(size)]

    async def form(self) -> None:
        """Returns when the group is stable."""
        while True:
            try:
                await self.find_coordinator()
                return await self.join_all()
            except CoordinatorUnavailable:
                await asyncio.sleep(RETRY_BACKOFF_S)

    async def find_coordinator(self) -> None:
        response = await self.connections[self.coordinator].call(FIND_COORDINATOR, string(self.name))
        check("FindCoordinator", response.integer(2))
        _node_id = response.integer(4)
        self.coordinator = f"{response.string()}:{response.integer(4)}"

    @abstractmethod
    async def join_all(self) -> None: ...

    @abstractmethod
    async def heartbeat(self, member: Member) -> None:
        """Sends one heartbeat, and raises GroupError if the group is no longer stable."""


class ClassicGroup(Group):
    async def join_all(self) -> None:
        # JoinGroup blocks its connection until the rebalance ends, so each member needs its own.
        connections = [await Connection.open(self.coordinator) for _ in self.members]
        joins = [asyncio.create_task(self.join(*pair)) for pair in zip(self.members, connections)]
        try:
            await asyncio.gather(*joins)
        finally:
            for join, connection in zip(joins, connections):
                join.cancel()
                connection.close()

    async def join(self, member: Member, connection: Connection) -> None:
        """Joins until a generation has all members. The leader assigns partitions only then."""
        version, user_data, instance_id = int16(0), blob(b""), NULL_STRING
        subscription = version + array([string(self.topic)]) + user_data
        while True:
            response = await connection.call(
                JOIN_GROUP,
                string(self.name),
                int32(SESSION_TIMEOUT_MS),
                int32(REBALANCE_TIMEOUT_MS),
                string(member.id),
                instance_id,
                string("consumer"),
                array([string("range") + blob(subscription)]),
            )
            _throttle_ms, error_code, member.epoch = response.integer(4), response.integer(2), response.integer(4)
            if error_code in (0, MEMBER_ID_REQUIRED):
                _protocol, leader, member.id = response.string(), response.string(), response.string()
            if error_code in (MEMBER_ID_REQUIRED, REBALANCE_IN_PROGRESS):
                continue
            check("JoinGroup", error_code)

            assignments = []
            for partition in range(response.integer(4)):
                member_id, _instance_id, _subscription = response.string(), response.string(), response.blob()
                assignment = version + array([string(self.topic) + array([int32(partition)])]) + user_data
                assignments.append(string(member_id) + blob(assignment))
            if member.id == leader and len(assignments) < len(self.members):
                await asyncio.sleep(RETRY_BACKOFF_S)
                continue

            response = await connection.call(
                SYNC_GROUP, string(self.name), int32(member.epoch), string(member.id), instance_id, array(assignments)
            )
            _throttle_ms, error_code = response.integer(4), response.integer(2)
            if error_code != REBALANCE_IN_PROGRESS:
                return check("SyncGroup", error_code)

    async def heartbeat(self, member: Member) -> None:
        instance_id = NULL_STRING
        response = await self.connections[self.coordinator].call(
            HEARTBEAT, string(self.name), int32(member.epoch), string(member.id), instance_id
        )
        _throttle_ms = response.integer(4)
        check("Heartbeat", response.integer(2))


class ConsumerGroup(Group):
    """A group of KIP-848, in which the coordinator assigns the partitions."""

    async def join_all(self) -> None:
        for member in self.members:
            member.id = member.id or str(uuid.uuid4())
        while True:
            changes = await asyncio.gather(*map(self.exchange, self.members))
            shares = [sum(map(len, member.assignment.values())) for member in self.members]
            if not any(changes) and set(shares) == {1}:
                return
            await asyncio.sleep(RETRY_BACKOFF_S)

    async def heartbeat(self, member: Member) -> None:
        if await self.exchange(member):
            raise GroupError("a member got a new epoch or assignment")

    async def exchange(self, member: Member) -> bool:
        """Sends a heartbeat with only the changed fields, and returns whether the member changed."""
        is_joining = member.epoch == 0
        instance_id = rack_id = topic_regex = assignor = COMPACT_NULL
        owned = [
            topic_id + compact_array([int32(partition) for partition in partitions]) + NO_TAGS
            for topic_id, partitions in member.assignment.items()
        ]
        response = await self.connections[self.coordinator].call(
            CONSUMER_GROUP_HEARTBEAT,
            compact_string(self.name),
            compact_string(member.id),
            int32(member.epoch),
            instance_id,
            rack_id,
            int32(REBALANCE_TIMEOUT_MS if is_joining else -1),
            compact_array([compact_string(self.topic)]) if is_joining else COMPACT_NULL,
            topic_regex,
            assignor,
            compact_array(owned) if member.must_acknowledge else COMPACT_NULL,
            NO_TAGS,
        )
        _throttle_ms = response.integer(4)
        check("ConsumerGroupHeartbeat", response.integer(2))
        _error_message, _member_id = response.compact_string(), response.compact_string()
        before = (member.epoch, member.assignment)
        member.epoch = response.integer(4)
        self.heartbeat_interval_s = response.integer(4) / 1000
        has_assignment = response.integer(1) >= 0
        if has_assignment:
            member.assignment = {}
            for _ in range(response.compact_length()):
                topic_id = response.take(16)
                member.assignment[topic_id] = sorted(response.integer(4) for _ in range(response.compact_length()))
                response.skip_tags()
        member.must_acknowledge = before != (member.epoch, member.assignment)
        return member.must_acknowledge
