"""Generates the steps of a scenario from its kind and seed.

A scenario must have one right outcome. It never asks for something that depends on timing or on
which member owns a partition, such as the records that a group reads while a member is absent.
"""

import random
from collections.abc import Callable, Iterator
from dataclasses import replace

from scenario_steps import (
    RETENTION_BYTES,
    AddPartitions,
    AlterSetting,
    Assignor,
    AwaitExpiry,
    Commit,
    CreateAfterRejection,
    CreateTopics,
    DeleteGroup,
    DeleteRecords,
    DeleteTopic,
    DescribeReplicas,
    ElectPreferred,
    InvalidJoin,
    Join,
    Leave,
    MoveCoordinator,
    Produce,
    Protocol,
    Read,
    Record,
    RecreateTopic,
    Scenario,
    StartNode,
    Step,
    StopNode,
    Subscribe,
)

HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
MIB = 1 << 20
LONG_MAX = str(2**63 - 1)
PROTOCOLS: tuple[Protocol, Protocol] = ("classic", "consumer")
ASSIGNORS: tuple[Assignor, Assignor] = ("uniform", "range")

# Valid and invalid values around the ends of Kafka's ranges. None of them deletes a record.
BOUNDARY_VALUES = {
    "cleanup.policy": ("delete", "compact", "compact,delete", "delete,compact", "delete, compact", "none"),
    "compression.type": ("producer", "zstd", "uncompressed", "brotli"),
    "delete.retention.ms": ("-1", "0", LONG_MAX),
    "max.compaction.lag.ms": ("0", "1", str(DAY_MS), LONG_MAX),
    "max.message.bytes": ("-1", "0", "1048588", str(10 * MIB), str(2**31)),
    "message.timestamp.after.max.ms": ("-1", "0", LONG_MAX),
    "message.timestamp.before.max.ms": ("-1", "0", LONG_MAX),
    "message.timestamp.type": ("CreateTime", "LogAppendTime", "AppendTime"),
    "min.cleanable.dirty.ratio": ("-0.1", "0", "0.50", "1", "1.1"),
    "min.compaction.lag.ms": ("-1", "0", str(2 * DAY_MS)),
    "min.insync.replicas": ("0", "1", "2"),
    "retention.bytes": ("-2", "-1", "0", LONG_MAX),
    "retention.ms": ("-2", "-1", "0", " 1000 ", "1.5", LONG_MAX),
    "segment.bytes": (str(MIB - 1), str(MIB), str(2**31 - 1), str(2**31)),
    "segment.ms": ("0", "1", LONG_MAX),
}

# Values that Kafka rejects, and that the releases of Highwater accepted.
LENIENT_VALUES = (("cleanup.policy", "Delete"), ("compression.type", "none"), ("message.timestamp.type", "createtime"))


class Generator:
    """One method for each kind of scenario."""

    def __init__(self, kind: str, seed: int):
        self.random = random.Random(f"{kind} {seed}")
        self.prefix = f"{kind}-{seed}-"
        self.topic = self.prefix + "orders"
        # Any four consecutive seeds cover both protocols with both assignors.
        self.protocol = PROTOCOLS[seed % 2]
        self.other_protocol = PROTOCOLS[1 - seed % 2]
        self.assignor = ASSIGNORS[(seed + 1) // 2 % 2]

    def fill(self, topic: str, partitions: int, least: int = 1, most: int = 4) -> Produce:
        """Writes to every partition, so that every owner has something to commit."""
        counts = [self.random.randint(least, most) for _ in range(partitions)]
        return Produce(topic, tuple(Record(index) for index, count in enumerate(counts) for _ in range(count)))

    def members(self) -> Iterator[Step]:
        """Members of one protocol join and leave, on two topics with equally many partitions."""
        yield from self.churn((self.protocol,))

    def mixed(self) -> Iterator[Step]:
        """The same with members of both protocols."""
        yield from self.churn((self.protocol, self.other_protocol))

    def churn(self, protocols: tuple[Protocol, ...]) -> Iterator[Step]:
        topics, partitions = (self.topic, self.prefix + "payments"), self.random.randint(4, 7)
        yield CreateTopics(topics, partitions)
        live: list[str] = []
        for number in range(7):
            if len(live) < 2 or (len(live) < 4 and self.random.random() < 0.5):
                live.append(f"m{number}")
                yield Join(live[-1], protocols[number % len(protocols)], topics)
            else:
                yield Leave(live.pop(self.random.randrange(len(live))))
            if self.random.random() < 0.4:
                yield self.fill(self.random.choice(topics), partitions)
        yield DeleteGroup()
        yield from map(Leave, live)
        yield DeleteGroup()

    def subscriptions(self) -> Iterator[Step]:
        """Patterns, many topics, missing topics, and topics that appear or grow."""
        inputs = [f"{self.prefix}in-{number}" for number in range(2)]
        many = tuple(f"{self.prefix}wide-{number}" for number in range(40))
        pattern, late = f"^{self.prefix}in-[0-9]+", self.prefix + "late"
        yield CreateTopics((*inputs, self.topic, self.prefix + "in-0-retry"), 4)
        yield Join("m0", self.protocol, (self.topic,))
        yield Join("m1", self.protocol, (self.topic,))
        # A classic librdkafka member stops sending heartbeats if none of its topics exists.
        missing = (late,) if self.protocol == "consumer" else (late, self.topic)
        episodes: list[list[Step]] = [
            [
                Subscribe("m0", (pattern + "$", self.topic)),
                self.fill(inputs[0], 4),
                CreateTopics((f"{self.prefix}in-2",), 3),
            ],
            [Subscribe("m1", missing), CreateTopics((late,), 2), self.fill(late, 2), Subscribe("m1", (self.topic,))],
            [CreateTopics(many, 1), Subscribe("m1", (*many, self.topic)), Subscribe("m1", (self.topic,))],
            [AddPartitions(self.topic, 6), self.fill(self.topic, 6), AddPartitions(self.topic, 5)],
        ]
        if self.protocol == "consumer":
            episodes.append([InvalidJoin(self.topic, assignor="unknown")])
        self.random.shuffle(episodes)
        for episode in episodes:
            yield from episode

    def static(self) -> Iterator[Step]:
        """Static members restart without a rebalance, and one does not return."""
        partitions, names = self.random.randint(3, 8), ["m0", "m1", "m2"]
        yield CreateTopics((self.topic,), partitions)
        for name in names:
            yield Join(name, self.protocol, (self.topic,), is_static=True)
        for name in self.random.choices(names, k=2):
            yield self.fill(self.topic, partitions)
            yield Leave(name)
            yield Join(name, self.protocol, (self.topic,), is_static=True)
        if self.protocol == "consumer":
            yield InvalidJoin(self.topic, instance=self.random.choice(names))
        name = self.random.choice(names)
        yield Leave(name)
        yield AwaitExpiry(name)
        yield self.fill(self.topic, partitions)

    def commits(self) -> Iterator[Step]:
        """Commits to arbitrary offsets, by the owner and by a tool, and where the group resumes."""
        yield CreateTopics((self.topic,), 2)
        yield self.fill(self.topic, 2, least=10, most=20)
        for number in range(3):
            yield Join(f"m{number}", self.protocol, (self.topic,))
            # The first commit goes backwards. 1000 is beyond the end.
            offset = self.random.choice((0, self.random.randrange(10), 1000) if number else range(10))
            yield Commit("owner", self.topic, self.random.randrange(2), offset, self.random.choice(("", "note")))
            yield self.random.choice((Commit("admin", self.topic, 0, 3), MoveCoordinator(), DeleteGroup()))
            yield Leave(f"m{number}")
            if self.random.random() < 0.5:
                yield self.random.choice((Commit("admin", self.topic, 1, self.random.randrange(10)), DeleteGroup()))
        yield Join("last", self.other_protocol, (self.topic,))

    def restarts(self) -> Iterator[Step]:
        """A group keeps working while its coordinator moves, stops or is killed."""
        partitions = self.random.randint(4, 7)
        yield CreateTopics((self.topic,), partitions)
        third = self.random.choice(PROTOCOLS)
        for number, protocol in enumerate((self.protocol, self.protocol, third)):
            yield Join(f"m{number}", protocol, (self.topic,), is_static=self.random.random() < 0.3)
        yield self.fill(self.topic, partitions)
        faults: list[Step] = [
            MoveCoordinator(),
            StopNode("coordinator", self.topic, "TERM"),
            StopNode(self.random.choice(("coordinator", "coordinator", "leader")), self.topic, "KILL"),
        ]
        self.random.shuffle(faults)
        for fault in faults:
            yield fault
            yield DeleteGroup()
            yield self.fill(self.topic, partitions)
            if isinstance(fault, StopNode):
                yield StartNode()
        yield Join("m3", self.protocol, (self.topic,))
        yield Read(self.topic)

    def replicas(self) -> Iterator[Step]:
        """Topics with two and three replicas lose a node."""
        pair = self.prefix + "pair"
        yield CreateTopics((self.topic,), 3)
        yield CreateTopics((pair,), 6, replicas=2)
        yield CreateTopics((self.prefix + "four",), 1, replicas=4)
        yield self.fill(pair, 6)
        yield StopNode("preferred", self.topic, self.random.choice(("TERM", "KILL")))
        yield ElectPreferred(self.topic)
        for topic, partitions in ((self.topic, 3), (pair, 6)):
            yield DescribeReplicas(topic)
            yield self.fill(topic, partitions)
        yield StartNode()
        yield DescribeReplicas(self.topic)
        yield Read(pair)

    def ranges(self) -> Iterator[Step]:
        """Which values a setting accepts, and how they read back."""
        pairs = [(key, value) for key, values in BOUNDARY_VALUES.items() for value in values]
        yield CreateTopics((self.topic,), 1)
        for number, (key, value) in enumerate(self.random.sample(pairs, 30)):
            if number % 5 == 0:
                yield CreateTopics((f"{self.prefix}{number}",), 1, {key: value})
            else:
                yield AlterSetting(self.topic, key, value)
        lenient, huge = self.prefix + "lenient", self.prefix + "huge"
        yield CreateTopics((lenient, huge), 1)
        yield AlterSetting(lenient, *self.random.choice(LENIENT_VALUES))
        yield AlterSetting(huge, "max.message.bytes", str(100 * MIB))
        yield CreateAfterRejection(self.prefix + "rejected")

    def settings(self) -> Iterator[Step]:
        """Which records a topic accepts and how it stores them, while its settings change."""
        large = 2 * MIB + self.random.randrange(7 * MIB)
        # Each setting, with records on both sides of it.
        probes = [
            ("message.timestamp.type", "LogAppendTime", [Record(age_ms=DAY_MS), Record(age_ms=-DAY_MS)]),
            ("message.timestamp.before.max.ms", str(HOUR_MS), [Record(age_ms=2 * HOUR_MS), Record(age_ms=HOUR_MS // 2)]),
            ("message.timestamp.after.max.ms", str(HOUR_MS // 4), [Record(age_ms=-HOUR_MS // 2), Record(age_ms=-60_000)]),
            ("max.message.bytes", str(10 * MIB), [Record(value_bytes=large), Record(value_bytes=11 * MIB)]),
            (
                "max.message.bytes",
                "10000",
                [Record(value_bytes=9_000), Record(value_bytes=11_000), Record(value_bytes=100_000, is_compressible=True)],
            ),
            ("cleanup.policy", self.random.choice(("compact", "compact,delete")), [Record(key=None)]),
        ]
        self.random.shuffle(probes)
        yield CreateTopics((self.topic,), 1)
        for number, (key, value, records) in enumerate(probes):
            yield AlterSetting(self.topic, key, value)
            for index, record in enumerate(records):
                # Unique keys leave nothing to compact.
                unique = replace(record, key=record.key and f"{number}.{index}")
                codec = self.random.choice(("gzip", "lz4", "snappy", "zstd")) if record.is_compressible else "none"
                yield Produce(self.topic, (unique,), codec)
            if key == "cleanup.policy" or self.random.random() < 0.5:
                yield Read(self.topic)
                yield AlterSetting(self.topic, key, None, "DELETE")
        yield Read(self.topic)
        future = self.prefix + "future"
        yield CreateTopics((future,), 1)
        yield Produce(future, (Record(age_ms=-2 * HOUR_MS),))

    def recreation(self) -> Iterator[Step]:
        """A topic is deleted and created again under a producer and a group that keep running."""
        partitions = self.random.randint(2, 4)
        yield CreateTopics((self.topic,), partitions, {"retention.ms": str(DAY_MS)})
        for _ in range(2):
            yield self.fill(self.topic, partitions)
            partitions = self.random.randint(2, 4)
            yield RecreateTopic(self.topic, partitions)
            yield self.fill(self.topic, partitions)
            yield Read(self.topic)
        other = self.prefix + "payments"
        yield CreateTopics((other,), 2)
        yield Join("m0", self.protocol, (self.topic, other))
        yield DeleteTopic(self.topic)
        yield CreateTopics((self.topic,), partitions)
        yield self.fill(self.topic, partitions)

    def retention(self) -> Iterator[Step]:
        """Deletion by request, by age and by size."""
        yield CreateTopics((self.topic,), 1, {"retention.ms": "-1", "segment.bytes": str(MIB)})
        first = self.fill(self.topic, 1, least=10, most=30)
        yield first
        for offset in (self.random.randrange(1, 10), 0, len(first.records) + 1):
            yield DeleteRecords(self.topic, offset)
        yield Read(self.topic, "idle")
        yield AlterSetting(self.topic, "retention.ms", str(self.random.choice((0, 1, 1000))))
        yield Read(self.topic, "expired")
        yield AlterSetting(self.topic, "retention.ms", str(DAY_MS))
        for _ in range(8):
            yield Produce(self.topic, (Record(value_bytes=self.random.randint(550_000, 900_000)),))
        yield Read(self.topic, "idle")
        yield AlterSetting(self.topic, "retention.bytes", str(RETENTION_BYTES))
        yield Read(self.topic, "trimmed")
        backdated = self.prefix + "backdated"
        yield CreateTopics((backdated,), 1, {"retention.ms": str(DAY_MS)})
        yield Produce(backdated, (Record(age_ms=2 * DAY_MS),))
        yield Read(backdated, "idle")

    def compaction(self) -> Iterator[Step]:
        """Compaction and tombstones, on a topic whose cleanup policy changes."""

        def updates(topic: str) -> Produce:
            keys = self.random.choices("abcdef", k=self.random.randint(15, 30))
            sizes = [None if self.random.random() < 0.25 else 20 for _ in keys]
            return Produce(topic, tuple(Record(0, key, size) for key, size in zip(keys, sizes)))

        # Either setting makes the newest records eligible.
        trigger = self.random.choice(({"segment.ms": "500"}, {"max.compaction.lag.ms": "500"}))
        yield CreateTopics((self.topic,), 1, {"min.cleanable.dirty.ratio": "0.01", **trigger})
        yield updates(self.topic)
        yield Read(self.topic, "idle")
        yield self.random.choice(
            (
                AlterSetting(self.topic, "cleanup.policy", "compact"),
                AlterSetting(self.topic, "cleanup.policy", "compact", "APPEND"),
            )
        )
        yield Read(self.topic, "compacted")
        yield updates(self.topic)
        yield Read(self.topic, "compacted")
        yield AlterSetting(self.topic, "cleanup.policy", "delete")
        yield updates(self.topic)
        yield Read(self.topic, "idle")
        purged, young = self.prefix + "purged", self.prefix + "young"
        settings = {"cleanup.policy": "compact", "delete.retention.ms": "500", "min.cleanable.dirty.ratio": "0.01"}
        yield CreateTopics((purged,), 1, {**settings, **trigger})
        yield updates(purged)
        yield Read(purged, "purged")
        yield DeleteRecords(purged, 1)
        yield CreateTopics((young,), 1, {**settings, "segment.ms": "500", "min.compaction.lag.ms": str(DAY_MS)})
        for _ in range(2):
            yield updates(young)
            yield Read(young, "idle")


KINDS: dict[str, Callable[[Generator], Iterator[Step]]] = {
    method.__name__: method
    for method in (
        Generator.members,
        Generator.mixed,
        Generator.subscriptions,
        Generator.static,
        Generator.commits,
        Generator.restarts,
        Generator.replicas,
        Generator.ranges,
        Generator.settings,
        Generator.recreation,
        Generator.retention,
        Generator.compaction,
    )
}


def generate(kind: str, seed: int) -> Scenario:
    generator = Generator(kind, seed)
    return Scenario(kind, seed, generator.assignor, tuple(KINDS[kind](generator)))
