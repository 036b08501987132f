"""Generates a seeded sequence of transactional requests, sends it to one broker, and records the responses.

Every choice depends only on the seed and on earlier responses. So two brokers get the same requests
for as long as they respond alike.
"""

import random
import struct
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from acl_cluster import TIMEOUT_MS, Message, new_topic, until
from transaction_compare import STATE_KEY, Step
from wire import Connection, batch

STEPS = 50
PARTITIONS = (0, 1)
TRANSACTIONAL, CONTROL = 0x10, 0x20
LONG_TIMEOUT_MS, SHORT_TIMEOUT_MS = 600_000, 1500
# The coordinator is loading, is unavailable, has moved, or is writing markers.
RETRIED_CODES = {14, 15, 16, 51}
STATES = ("Empty", "Ongoing", "PrepareCommit", "CompleteCommit", "CompleteAbort", "Unheard")
# Fields that hold free text or a time, or that a broker is free to choose.
IGNORED = {"error_message", "record_errors", "throttle_time_ms", "log_append_time_ms", "current_leader"}
ONLY_SIGN = {"transaction_start_time_ms", "last_timestamp", "coordinator_epoch", "leader_epoch"}
# The field that names an item of a list, best first.
ITEM_NAMES = ("transactional_id", "name", "topic", "partition_index", "index")


class Identity(NamedTuple):
    producer_id: int
    epoch: int


@dataclass
class Producer:
    name: str
    is_tv2: bool
    # Every identity that the coordinator has returned, oldest first.
    identities: list[Identity] = field(default_factory=list)
    # The next sequence number, by identity and partition.
    sequences: dict[tuple[Identity, int], int] = field(default_factory=dict)
    state: str = "Unknown"
    # The identity whose epoch EndTxn has just bumped, until another transaction or producer starts.
    just_ended: Identity | None = None

    def situation(self, identity: Identity) -> str:
        current = self.identities[-1]
        if identity == current:
            kind = "current epoch"
        elif identity == self.just_ended:
            kind = "just ended epoch"
        elif identity in self.identities:
            kind = "previous epoch" if identity == self.identities[-2] else "older epoch"
        else:
            kind = "future epoch" if identity.producer_id == current.producer_id else "wrong producer"
        return f"{kind}, {self.state}"


def error_codes(value: object) -> Iterator[int]:
    if isinstance(value, dict):
        for name, item in value.items():
            yield from [item] if name.endswith("error_code") else error_codes(item)
    elif isinstance(value, list):
        for item in value:
            yield from error_codes(item)


def new_batch(number: int, **header: object) -> bytes:
    """With an old timestamp, every marker would start a new segment in Kafka, and so end a fetch."""
    records: bytes = batch({"value": b"%d" % number}, time=time.time_ns() // 1_000_000, **header)
    return records


class Sequence:
    """Two transactional producers that share a topic and a consumer group."""

    def __init__(self, address: str, seed: int) -> None:
        self.connection = Connection(address)
        self.random = random.Random(seed)
        self.topic = self.group = f"transactions-{seed}"
        self.producers = [Producer(f"{self.topic}-{it}", self.random.random() < 0.5) for it in "ab"]
        self.steps: list[Step] = []

    def call(self, api: str, version: int, **fields: object) -> Message:
        """Returns the first response that a client would not retry."""
        response: Message = {}

        def is_final() -> bool:
            nonlocal response
            self.connection.send(api, version, fields)
            response = self.connection.receive()
            return RETRIED_CODES.isdisjoint(error_codes(response))

        until(f"{api} gets a final response", is_final)
        return response

    def record(self, api: str, version: int, situation: str, response: Message) -> None:
        self.steps.append(Step(f"{api} v{version} {situation}", self.normalize(response)))

    def step(self, api: str, version: int, situation: str, **fields: object) -> Message:
        response = self.call(api, version, **fields)
        self.record(api, version, situation, response)
        return response

    def name_identity(self, producer_id: int, epoch: int | None) -> str:
        """Brokers choose their own producer IDs, and may skip epochs."""
        for producer in self.producers:
            if any(it.producer_id == producer_id for it in producer.identities):
                if epoch is None:
                    return producer.name
                older = sum(it.epoch < epoch for it in producer.identities)
                is_known = Identity(producer_id, epoch) in producer.identities
                return f"{producer.name}, {'' if is_known else 'before '}epoch {older}"
        return "none" if producer_id == -1 else "unknown"

    def normalize(self, value: Any) -> Any:
        if isinstance(value, list):
            items = sorted(map(self.normalize, value), key=repr)
            key = next((it for it in ITEM_NAMES if items and isinstance(items[0], dict) and it in items[0]), None)
            return {str(item[key]): item for item in items} if key else items
        if not isinstance(value, dict):
            return value
        result = {name: item for name, item in value.items() if name not in IGNORED}
        if "producer_id" in result:
            result["producer"] = self.name_identity(result.pop("producer_id"), result.pop("producer_epoch", None))
        for name, item in result.items():
            if name in ONLY_SIGN:
                result[name] = "set" if item >= 0 else item
            elif name == "records":
                result[name] = list(self.describe_batches(bytes(item or b"")))
            else:
                result[name] = self.normalize(item)
        return result

    def describe_batches(self, data: bytes) -> Iterator[str]:
        """Omits a last batch that is cut off, as clients do."""
        while len(data) >= 12 and len(data) >= (size := 12 + struct.unpack_from(">i", data, 8)[0]):
            offset, attributes, producer_id, epoch, sequence = struct.unpack_from(">q13xh20xqhi", data)
            # A marker ends with the coordinator's epoch and an empty list of headers.
            body = data[61 : size - 5 if attributes & CONTROL else size].hex()
            producer = self.name_identity(producer_id, epoch)
            yield f"offset {offset}, attributes {attributes:#x}, {producer}, sequence {sequence}: {body}"
            data = data[size:]

    def choose_identity(self, producer: Producer) -> tuple[Identity, str]:
        """Returns the identity for a request, mostly the right one, and describes the situation."""
        current, known = producer.identities[-1], producer.identities
        weighted = (
            (40, current),
            (5, known[-2:][0]),
            (2, known[-3:][0]),
            (1, current._replace(epoch=current.epoch + 100)),
            (1, current._replace(producer_id=current.producer_id + 1_000_000)),
        )
        (identity,) = self.random.choices([it for _, it in weighted], [weight for weight, _ in weighted])
        return identity, producer.situation(identity)

    def adopt(self, producer: Producer, response: Message) -> None:
        identity = Identity(response.get("producer_id", -1), response.get("producer_epoch", -1))
        if response["error_code"] == 0 and identity.producer_id >= 0 and identity not in producer.identities:
            producer.identities.append(identity)

    def settle(self, producer: Producer, *transient: str) -> None:
        """Waits for the markers, so that later responses do not depend on timing."""

        def is_settled() -> bool:
            response = self.call("DescribeTransactions", 0, transactional_ids=[producer.name])
            producer.state = response["transaction_states"][0]["transaction_state"]
            return not producer.state.startswith(("Prepare", *transient))

        until(f"{producer.name} is settled", is_settled)
        if not producer.state.startswith("Complete"):
            producer.just_ended = None
        self.steps[-1].response[STATE_KEY] = producer.state

    def send_init(self, producer: Producer, version: int, identity: Identity, timeout_ms: int, situation: str) -> None:
        fields = {"producer_id": identity.producer_id, "producer_epoch": identity.epoch} if version >= 3 else {}
        response = self.call(
            "InitProducerId", version, transactional_id=producer.name, transaction_timeout_ms=timeout_ms, **fields
        )
        self.adopt(producer, response)
        self.record("InitProducerId", version, situation, response)

    def take_over(self, producer: Producer, timeout_ms: int = LONG_TIMEOUT_MS) -> None:
        """Starts a new producer, which may use the other protocol."""
        producer.is_tv2 ^= self.random.random() < 0.3
        self.send_init(producer, self.random.randint(0, 5), Identity(-1, -1), timeout_ms, f"new, {producer.state}")

    def bump_epoch(self, producer: Producer) -> None:
        identity, situation = self.choose_identity(producer)
        is_valid = self.random.random() < 0.85
        timeout_ms = LONG_TIMEOUT_MS if is_valid else self.random.choice((-1, 0, 3_600_001))
        situation = f"{'bump' if is_valid else 'invalid timeout'}, {situation}"
        self.send_init(producer, self.random.randint(3, 5), identity, timeout_ms, situation)

    def add_partitions(self, producer: Producer, partitions: list[int], identity: Identity, situation: str) -> None:
        self.step(
            "AddPartitionsToTxn",
            self.random.randint(0, 3),
            situation,
            v3_and_below_transactional_id=producer.name,
            v3_and_below_producer_id=identity.producer_id,
            v3_and_below_producer_epoch=identity.epoch,
            v3_and_below_topics=[{"name": self.topic, "partitions": partitions}],
        )

    def add(self, producer: Producer) -> None:
        partitions = self.random.choice(([0], [1], [0, 1], [0, 9]))
        identity, situation = self.choose_identity(producer)
        self.add_partitions(producer, partitions, identity, f"{'unknown' if 9 in partitions else 'known'}, {situation}")

    def send_batch(self, version: int, situation: str, name: str | None, partition: int, records: bytes) -> bool:
        data = [{"name": self.topic, "partition_data": [{"index": partition, "records": records}]}]
        response = self.step(
            "Produce", version, situation, transactional_id=name, acks=-1, timeout_ms=TIMEOUT_MS, topic_data=data
        )
        return not any(error_codes(response))

    def write(self, producer: Producer, partition: int, kind: str, identity: Identity, situation: str) -> None:
        if not producer.is_tv2 and kind != "without adding":
            self.add_partitions(producer, [partition], identity, f"known, {situation}")
        expected = producer.sequences.get((identity, partition), 0)
        kind = "next" if kind == "retry" and expected == 0 else kind
        sequence = expected + {"retry": -1, "gap": 1}.get(kind, 0)
        records = new_batch(sequence, producer=(*identity, sequence), attributes=TRANSACTIONAL)
        version = 12 if producer.is_tv2 else self.random.choice((3, 7, 9, 10, 11))
        kind = f"first {kind}" if expected == 0 else kind
        if self.send_batch(version, f"{kind}, {situation}", producer.name, partition, records):
            producer.sequences[identity, partition] = max(expected, sequence + 1)

    def produce(self, producer: Producer) -> None:
        (kind,) = self.random.choices(("next", "retry", "gap", "without adding"), (20, 3, 1, 3 * (not producer.is_tv2)))
        self.write(producer, self.random.choice(PARTITIONS), kind, *self.choose_identity(producer))

    def produce_plain(self, _: Producer) -> None:
        self.send_batch(9, "plain", None, self.random.choice(PARTITIONS), new_batch(0))

    def offsets(self) -> list[Message]:
        offset = {"partition_index": self.random.choice(PARTITIONS), "committed_offset": len(self.steps)}
        return [{"name": self.topic, "partitions": [offset | {"committed_metadata": "m"}]}]

    def commit_offsets(self, producer: Producer) -> None:
        identity, situation = self.choose_identity(producer)
        fields = {
            "transactional_id": producer.name,
            "producer_id": identity.producer_id,
            "producer_epoch": identity.epoch,
            "group_id": self.group,
        }
        is_added = producer.is_tv2 or self.random.random() < 0.85
        if is_added and not producer.is_tv2:
            self.step("AddOffsetsToTxn", self.random.randint(0, 4), situation, **fields)
        version = 5 if producer.is_tv2 else self.random.randint(0, 4)
        situation = f"{'added' if is_added else 'without adding'}, {situation}"
        self.step("TxnOffsetCommit", version, situation, topics=self.offsets(), **fields)

    def commit_plain_offsets(self, _: Producer) -> None:
        member = {"generation_id_or_member_epoch": -1, "member_id": ""}
        self.step("OffsetCommit", 8, "plain", group_id=self.group, topics=self.offsets(), **member)

    def send_end(self, producer: Producer, is_commit: bool, identity: Identity, situation: str) -> None:
        version = 5 if producer.is_tv2 and self.random.random() < 0.9 else self.random.randint(0, 4)
        response = self.call(
            "EndTxn",
            version,
            transactional_id=producer.name,
            producer_id=identity.producer_id,
            producer_epoch=identity.epoch,
            committed=is_commit,
        )
        if version == 5 and response["error_code"] == 0:
            producer.just_ended = identity
        self.adopt(producer, response)
        self.record("EndTxn", version, f"{'commit' if is_commit else 'abort'}, {situation}", response)

    def end(self, producer: Producer) -> None:
        is_commit, (identity, situation) = self.random.random() < 0.6, self.choose_identity(producer)
        self.send_end(producer, is_commit, identity, situation)
        if self.random.random() < 0.3:
            self.settle(producer)
            is_retry = self.random.random() < 0.7
            self.send_end(producer, is_commit == is_retry, identity, producer.situation(identity))

    def time_out(self, producer: Producer) -> None:
        """Lets a transaction time out, and sends one more request before a new producer takes over."""
        self.take_over(producer, SHORT_TIMEOUT_MS)
        identity = producer.identities[-1]
        self.write(producer, 0, "next", identity, producer.situation(identity))
        time.sleep(SHORT_TIMEOUT_MS / 1000)
        self.settle(producer, "Ongoing")
        situation = "timed out"
        self.random.choice(
            (
                lambda: self.send_end(producer, True, identity, situation),
                lambda: self.send_end(producer, False, identity, situation),
                lambda: self.write(producer, 0, "next", identity, situation),
                lambda: self.send_init(producer, 5, identity, LONG_TIMEOUT_MS, f"bump, {situation}"),
            )
        )()
        self.settle(producer)
        self.take_over(producer)

    def list_offsets(self, isolation: int) -> Message:
        partitions = [{"partition_index": it, "timestamp": -1} for it in PARTITIONS]
        topics = [{"name": self.topic, "partitions": partitions}]
        return self.call("ListOffsets", 6, replica_id=-1, isolation_level=isolation, topics=topics)

    def fetch(self, _: Producer) -> None:
        isolation = self.random.choice((0, 1, 1))
        situation = ("read_uncommitted", "read_committed")[isolation]
        self.record("ListOffsets", 6, situation, self.list_offsets(isolation))
        partitions = [
            {
                "partition": it["partition_index"],
                "fetch_offset": self.random.choice((0, self.random.randint(0, it["offset"]))),
                "partition_max_bytes": 1 << 20,
            }
            for it in sorted(self.list_offsets(0)["topics"][0]["partitions"], key=lambda it: it["partition_index"])
        ]
        topics = [{"topic": self.topic, "partitions": partitions}]
        version = self.random.choice((4, 7, 11, 12))
        limits = {"max_wait_ms": 0, "max_bytes": 1 << 20, "session_epoch": -1}
        response = self.call("Fetch", version, replica_id=-1, isolation_level=isolation, topics=topics, **limits)
        for partition in response["responses"][0]["partitions"]:
            # Kafka also lists transactions that begin after the records, which clients never reach.
            if aborted := partition["aborted_transactions"]:
                end = partition["last_stable_offset"] if partition["records"] else 0
                partition["aborted_transactions"] = [it for it in aborted if it["first_offset"] < end]
        self.record("Fetch", version, situation, response)

    def fetch_offsets(self, _: Producer) -> None:
        is_stable = self.random.random() < 0.6
        topics = self.random.choice((None, [{"name": self.topic, "partition_indexes": list(PARTITIONS)}]))
        situation = f"{'stable' if is_stable else 'any'}, {'named' if topics else 'all'}"
        self.step("OffsetFetch", 7, situation, group_id=self.group, topics=topics, require_stable=is_stable)

    def describe(self, producer: Producer) -> None:
        response = self.call("DescribeTransactions", 0, transactional_ids=[producer.name])
        for topic in response["transaction_states"][0]["topics"]:
            if topic["topic"] != self.topic:
                # The brokers hash groups to partitions differently.
                topic["partitions"] = len(topic["partitions"])
        self.record("DescribeTransactions", 0, producer.state, response)

    def describe_producers(self, _: Producer) -> None:
        self.step("DescribeProducers", 0, "all", topics=[{"name": self.topic, "partition_indexes": list(PARTITIONS)}])

    def list_transactions(self, producer: Producer) -> None:
        filters: Message = {"state_filters": self.random.sample(STATES, self.random.randint(0, 2))}
        version = self.random.randint(0, 2)
        if version == 2:
            filters["transactional_id_pattern"] = self.topic + self.random.choice(("-.*", "-[b-z]", ""))
        else:
            filters["producer_id_filters"] = [producer.identities[-1].producer_id]
        self.step("ListTransactions", version, "filtered", **filters)

    def run(self) -> list[Step]:
        topic = new_topic(self.topic) | {"num_partitions": len(PARTITIONS)}
        self.call("CreateTopics", 7, topics=[topic], timeout_ms=TIMEOUT_MS)
        until("the topic has leaders", lambda: not any(error_codes(self.list_offsets(0))))
        for key_type in (0, 1):
            self.call("FindCoordinator", 3, key=self.group, key_type=key_type)
        for producer in self.producers:
            self.take_over(producer)
            self.settle(producer)
        weights: dict[Callable[[Producer], None], float] = {
            self.produce: 30,
            self.end: 16,
            self.commit_offsets: 10,
            self.fetch: 10,
            self.fetch_offsets: 7,
            self.add: 3,
            self.take_over: 3,
            self.bump_epoch: 3,
            self.produce_plain: 3,
            self.commit_plain_offsets: 2,
            self.describe: 4,
            self.describe_producers: 3,
            self.list_transactions: 3,
            self.time_out: 0.4,
        }
        for action in self.random.choices(list(weights), list(weights.values()), k=STEPS):
            producer = self.random.choice(self.producers)
            action(producer)
            self.settle(producer)
        self.connection.close()
        return self.steps
