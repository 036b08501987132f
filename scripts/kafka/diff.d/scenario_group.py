"""Runs the steps of a consumer group, and observes the group once it has settled."""

import re
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, assert_never

from confluent_kafka import (
    Consumer,
    ConsumerGroupState,
    ConsumerGroupTopicPartitions,
    KafkaError,
    KafkaException,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient
from scenario_assignments import Assignment, Partition
from scenario_clients import (
    OK,
    TRANSIENT_ERRORS,
    client_settings,
    error_name,
    outcome,
    result,
    retrying,
)
from scenario_cluster import WAIT_S_MAX, Cluster, Stuck, until
from scenario_steps import (
    AwaitExpiry,
    Commit,
    DeleteGroup,
    GroupStep,
    InvalidJoin,
    Join,
    Leave,
    Observation,
    Scenario,
    Subscribe,
)
from scenario_topics import Topics, record_id

# A group has settled when it looks finished and no member has had an event for this long.
QUIET_S = 2
# The default of both protocols. A session starts at the last heartbeat, up to 5 s before a close.
SESSION_S = 45
HEARTBEAT_S_MAX = 5
# A consumer reports a missing topic only if it happens to refresh its metadata at that time.
MISSING_TOPIC_ERRORS = frozenset({"UNKNOWN_TOPIC_OR_PART", "UNKNOWN_TOPIC_ID", "_UNKNOWN_TOPIC", "_UNKNOWN_PARTITION"})


@dataclass
class Events:
    """What a member has seen since the last observation."""

    has_revoked: bool = False
    has_lost: bool = False
    errors: set[str] = field(default_factory=set)
    records: list[tuple[str, int, int, str]] = field(default_factory=list)


class Member:
    """A consumer that commits what it has read, as soon as it has read it."""

    def __init__(self, settings: dict[str, Any], topics: tuple[str, ...]):
        self.consumer = Consumer(settings)
        self.is_static = "group.instance.id" in settings
        self.owned: set[Partition] = set()
        # The offset at which the member last reached the end of a partition.
        self.ends: dict[Partition, int] = {}
        self.events = Events()
        self.last_event_s = time.monotonic()
        self.subscribe(topics)

    def subscribe(self, topics: tuple[str, ...]) -> None:
        self.subscription = topics
        self.consumer.subscribe(list(topics), on_assign=self.on_assign, on_revoke=self.on_revoke, on_lost=self.on_lost)

    def on_assign(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        self.owned |= {(it.topic, it.partition) for it in partitions}
        self.last_event_s = time.monotonic()

    def on_revoke(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        self.events.has_revoked |= bool(partitions)
        self.release(partitions)

    def on_lost(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        self.events.has_lost |= bool(partitions)
        self.release(partitions)

    def release(self, partitions: list[TopicPartition]) -> None:
        for it in partitions:
            self.owned.discard((it.topic, it.partition))
            self.ends.pop((it.topic, it.partition), None)
        self.last_event_s = time.monotonic()

    def poll(self) -> None:
        positions: dict[Partition, int] = {}
        while (message := self.consumer.poll(0)) is not None:
            partition, offset = (message.topic() or "", message.partition() or 0), message.offset() or 0
            if not (error := message.error()):
                self.events.records.append((*partition, offset, record_id(message)))
                self.last_event_s = time.monotonic()
                positions[partition] = offset + 1
            elif error.code() == KafkaError._PARTITION_EOF:
                self.ends[partition] = offset
            elif error.name() not in TRANSIENT_ERRORS | MISSING_TOPIC_ERRORS:
                self.events.errors.add(error.name())
        if positions:
            failure = self.commit([TopicPartition(*partition, offset) for partition, offset in positions.items()])
            if failure != OK:
                self.events.errors.add(f"commit: {failure}")

    def commit(self, offsets: list[TopicPartition]) -> str:
        return outcome(lambda: raise_first_error(self.consumer.commit(offsets=offsets, asynchronous=False)))


def raise_first_error(partitions: list[TopicPartition]) -> None:
    for partition in partitions:
        if partition.error:
            raise KafkaException(partition.error)


class Group:
    def __init__(self, cluster: Cluster, topics: Topics, scenario: Scenario):
        self.cluster = cluster
        self.admin = AdminClient(client_settings(cluster))
        self.topics = topics
        self.id = scenario.name
        self.assignor = scenario.assignor
        self.classic_assignor = scenario.classic_assignor
        self.members: dict[str, Member] = {}
        # Static members that have closed but are still in the group, with the time of the close.
        self.absent: dict[str, float] = {}
        self.is_in_use = False

    def close(self) -> None:
        for member in self.members.values():
            member.consumer.close()

    def request(self, send: Callable[[AdminClient], Any]) -> Any:
        """Sends an admin request to the coordinator, and returns its result."""
        try:
            return result(send(self.admin))
        except KafkaException:
            # librdkafka keeps a former coordinator in its cache, even after NOT_COORDINATOR.
            self.admin = AdminClient(client_settings(self.cluster))
            raise

    def run(self, step: GroupStep) -> Observation:
        self.is_in_use = True
        match step:
            case Join(name, _, topics):
                self.absent.pop(name, None)
                self.members[name] = Member(self.member_settings(step), topics)
            case InvalidJoin():
                return {"error": self.join_invalidly(step)}
            case Subscribe(name, topics):
                self.members[name].subscribe(topics)
            case Leave(name):
                member = self.members.pop(name)
                if member.is_static:
                    self.absent[name] = time.monotonic()
                member.consumer.close()
            case AwaitExpiry(name):
                until("the session to expire", self.is_covered, SESSION_S + WAIT_S_MAX)
                return {"is_early": time.monotonic() - self.absent.pop(name) < SESSION_S - HEARTBEAT_S_MAX - 1}
            case Commit():
                return {"error": self.commit(step)}
            case DeleteGroup():
                return {"error": outcome(lambda: self.request(lambda admin: admin.delete_consumer_groups([self.id])))}
            case _:
                assert_never(step)
        return {}

    def member_settings(self, join: Join) -> dict[str, Any]:
        settings = client_settings(self.cluster) | {
            "group.id": self.id,
            "group.protocol": join.protocol,
            "client.id": join.member,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            # Members are not polled while a node starts.
            "max.poll.interval.ms": 900_000,
        }
        if join.is_static:
            settings["group.instance.id"] = join.member
        if join.protocol == "consumer":
            return settings | {"group.remote.assignor": self.assignor}
        return settings | {"partition.assignment.strategy": self.classic_assignor, "heartbeat.interval.ms": 500}

    def join_invalidly(self, step: InvalidJoin) -> str:
        """Returns the error as librdkafka words it, without the broker's message."""
        settings = self.member_settings(Join(step.instance or "invalid", "consumer", (), bool(step.instance)))
        consumer = Consumer(settings | {"group.remote.assignor": step.assignor or self.assignor})
        try:
            consumer.subscribe([step.topic])
            message = until("the join to be rejected", lambda: consumer.consume(1, 0))[0]
            error = message.error()
            return error.str() if error and error.code() != KafkaError._PARTITION_EOF else OK
        except KafkaException as exception:
            return error_name(exception)
        finally:
            consumer.close()

    def commit(self, step: Commit) -> str:
        offsets = [TopicPartition(step.topic, step.partition, step.offset, step.metadata)]
        if step.by == "admin":
            wanted = [ConsumerGroupTopicPartitions(self.id, offsets)]
            alter = partial(self.request, lambda admin: admin.alter_consumer_group_offsets(wanted))
            return outcome(lambda: raise_first_error(alter().topic_partitions))
        for member in self.members.values():
            if (step.topic, step.partition) in member.owned:
                return member.commit(offsets)
        raise Stuck("the partition has no owner")

    def poll(self) -> Assignment:
        for member in self.members.values():
            member.poll()
        counts = self.topics.partition_counts
        return Assignment(
            counts,
            {name: matching(member.subscription, counts) for name, member in self.members.items()},
            {name: member.owned for name, member in self.members.items()},
        )

    def is_covered(self) -> bool:
        return not self.poll().unowned()

    def looks_finished(self) -> bool:
        """Whether the members own what they should, and have read all of it."""
        assignment = self.poll()
        if (assignment.unowned() and not self.absent) or assignment.misowned():
            return False
        return assignment.is_balanced(self.assignor) and all(
            member.ends.get((topic, index)) == self.topics.ends[topic].get(index, 0)
            for member in self.members.values()
            for topic, index in member.owned
        )

    def settle(self) -> bool:
        """Polls the members until the group has settled. Returns false if it never does."""
        began_s = time.monotonic()

        def has_settled() -> bool:
            if not self.looks_finished():
                return False
            last_event_s = max([began_s, *(member.last_event_s for member in self.members.values())])
            if self.members and time.monotonic() - last_event_s < QUIET_S:
                return False
            description = self.describe()
            # Kafka reports a group as reconciling while a static member is absent.
            is_stable = description.state == ConsumerGroupState.STABLE or bool(self.absent) or not self.members
            return is_stable and len(description.members) == len(self.members) + len(self.absent)

        try:
            return until("the group to settle", has_settled)
        except Stuck:
            return False

    def describe(self) -> Any:
        return retrying(lambda: self.request(lambda admin: admin.describe_consumer_groups([self.id], request_timeout=10)))

    def observe(self) -> Observation:
        assignment, description = self.poll(), self.describe()
        members = {}
        for name, member in self.members.items():
            events, member.events = member.events, Events()
            members[name] = {
                "topics": sorted(assignment.topics[name]),
                "owned": sorted(member.owned),
                "has_revoked": events.has_revoked,
                "has_lost": events.has_lost,
                "errors": sorted(events.errors),
                "records": events.records,
            }
        return {
            "partition_counts": dict(assignment.partition_counts),
            "members": members,
            "absent": sorted(self.absent),
            "committed": self.committed(),
            "listing": self.listing(),
            "description": {
                "type": description.type.name,
                "state": description.state.name,
                "assignor": description.partition_assignor,
                "members": {
                    it.client_id: {
                        "host": it.host,
                        "instance": it.group_instance_id,
                        "owned": sorted((part.topic, part.partition) for part in it.assignment.topic_partitions),
                    }
                    for it in description.members
                },
            },
        }

    def committed(self) -> Observation:
        wanted = [ConsumerGroupTopicPartitions(self.id)]
        found = retrying(lambda: self.request(lambda admin: admin.list_consumer_group_offsets(wanted, request_timeout=10)))
        return {f"{it.topic}/{it.partition}": [it.offset, it.metadata or ""] for it in found.topic_partitions}

    def listing(self) -> Observation | None:
        def list_groups() -> Any:
            groups = self.admin.list_consumer_groups(request_timeout=10).result()
            for error in groups.errors:
                raise KafkaException(error)
            return groups.valid

        for it in retrying(list_groups):
            if it.group_id == self.id:
                return {"type": it.type.name, "state": it.state.name, "is_simple": it.is_simple_consumer_group}
        return None


def matching(subscription: tuple[str, ...], topics: dict[str, int]) -> set[str]:
    patterns = [name if name.startswith("^") else re.escape(name) for name in subscription]
    return {topic for topic in topics if any(re.fullmatch(pattern, topic) for pattern in patterns)}
