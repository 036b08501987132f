"""Runs `kafka-copy` from a real Kafka to three Highwater nodes, and compares the two afterwards.

    check.py KAFKA HIGHWATER WORK_FOLDER [CASE...]

Each case uses only the topics and groups whose names start with its own.
"""

import concurrent.futures
import contextlib
import os
import pathlib
import random
import signal
import subprocess
import sys
import time
import traceback

from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import (
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
)
from kafka_copy.cluster import Cluster, Commit, Partition, only
from kafka_copy.progress import Progress

COPY = pathlib.Path(__file__).parent.parent / "kafka-copy"
KAFKA, HIGHWATER, WORK = sys.argv[1], sys.argv[2], pathlib.Path(sys.argv[3])
COMPLETE = "nothing is missing"
START_MS = int(time.time() * 1000) - 3_600_000
# The cleaner starts only when a test lowers min.compaction.lag.ms.
COMPACTED = {
    "cleanup.policy": "compact",
    "min.cleanable.dirty.ratio": "0.001",
    "segment.ms": "1000",
    "min.compaction.lag.ms": "86400000",
}
CASES = {}


def case(function):
    CASES[function.__name__] = function


def until(condition, what):
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.2)


class Side(Cluster):
    def __init__(self, servers, topic):
        super().__init__(servers, servers, [], 60)
        self.topic = topic
        self.clock_ms = START_MS

    def create(self, partitions=1, config=None, topic=None, replicas=1):
        topic = topic or self.topic
        only(self.admin.create_topics([NewTopic(topic, partitions, replicas, config=config or {})]))
        self.await_topic(topic, partitions)

    def delete(self):
        only(self.admin.delete_topics([self.topic]))
        until(lambda: self.topic not in self.metadata().topics, "the topic is deleted")

    def alter(self, key, value):
        entry = ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
        only(self.admin.incremental_alter_configs([ConfigResource("topic", self.topic, incremental_configs=[entry])]))
        until(lambda: self.settings()[key] == value, f"{key} has changed")

    def settings(self):
        return self.describe([self.topic])[0][self.topic].settings

    def write(self, values, partition=0, key=None, topic=None, producer=None):
        writer = Producer({**self.config, "enable.idempotence": True}) if producer is None else producer
        errors = []
        for value in values:
            self.clock_ms += 1
            writer.produce(topic or self.topic, str(value), key and key(value), partition,
                           timestamp=self.clock_ms, on_delivery=lambda error, _: errors.append(error))  # fmt: skip
        assert writer.flush(60) == 0 and not any(errors), errors

    def transactional(self):
        producer = Producer({**self.config, "transactional.id": self.topic})
        producer.init_transactions(60)
        return producer

    def transact(self, count, size=3, key=None):
        """Every fourth transaction is aborted."""
        producer = self.transactional()
        for number in range(count):
            producer.begin_transaction()
            self.write(range(number * size, (number + 1) * size), key=key, producer=producer)
            producer.abort_transaction() if number % 4 == 0 else producer.commit_transaction()
        self.await_markers()

    def await_markers(self):
        """A transaction's marker is written after its commit returns."""
        reader = self.consumer()
        partition = Partition(self.topic, 0)
        until(lambda: reader.get_watermark_offsets(partition.at(0), 30)[1] == self.watermarks_of(partition).end, "it is stable")

    def trim(self, offset):
        only(self.admin.delete_records([TopicPartition(self.topic, 0, offset)]))

    def compact(self, is_done):
        def roll():
            # Kafka measures a segment's age from its first batch, which may be a marker with the current time.
            self.clock_ms = int(time.time() * 1000)
            self.write(["roll"], key=str)
            return is_done()

        self.alter("min.compaction.lag.ms", "0")
        until(roll, "the topic is compacted")

    def events(self, partition=0, start=0, topic=None):
        return list(self.scan(Partition(topic or self.topic, partition), start))

    def contents(self, *args, **named):
        return [event[1:] for event in self.events(*args, **named)]

    def seek(self, offset, group="", metadata="", partition=0):
        self.commit(self.topic + group, {Partition(self.topic, partition): Commit(offset, metadata)})

    def offset(self, group="", partition=0):
        return {at.number: it.offset for at, it in self.committed(self.topic + group).items()}.get(partition)


class Move:
    def __init__(self, name):
        self.name = name
        self.source, self.target = Side(KAFKA, name), Side(HIGHWATER, name)
        self.log = WORK / f"{name}.log"
        self.flags = ["--accept-new-offsets"]

    def command(self, *flags):
        servers = (side.config["bootstrap.servers"] for side in (self.source, self.target))
        return [sys.executable, COPY, *servers, "--topics", f"{self.name}.*", "--groups", f"{self.name}.*", *self.flags, *flags]

    def run(self, *flags):
        return subprocess.run(self.command(*flags), capture_output=True, text=True, timeout=300, check=False)

    def succeeds(self):
        done = self.run()
        assert done.returncode == 0 and COMPLETE in done.stderr.splitlines()[-1], done.stderr

    def fails(self, reason, *flags):
        done = self.run(*flags)
        assert done.returncode == 1 and reason in done.stderr and COMPLETE not in done.stderr, done.stderr

    @contextlib.contextmanager
    def following(self):
        with self.log.open("w") as log:
            process = subprocess.Popen(self.command("--follow"), stderr=log)
        try:
            yield process
        finally:
            process.kill()
            process.wait()

    def await_report(self, text):
        """Waits for two reports, so that the second one began after this call."""
        seen = self.log.read_text().count(text)
        until(lambda: self.log.read_text().count(text) >= seen + 2, f"{self.log} has '{text}'")

    def assert_same(self, *args, **named):
        expected = self.source.contents(*args, **named)
        assert expected and self.target.contents(*args, **named) == expected

    def store_progress(self, offset, metadata):
        self.target.commit("kafka-copy", {Partition(self.name, 0): Commit(offset, metadata)})


@case
def kills(move):
    source, target = move.source, move.target
    source.create(3)
    writer = Producer({**source.config, "enable.idempotence": True})
    with move.following() as process:
        until(lambda: move.name in target.metadata().topics, "the topic is created")
    for _ in range(5):
        for number in range(12_000):
            headers = [("number", str(number).encode()), ("number", None)] if number % 3 else None
            value = None if number % 50 == 0 else f"v{number}" * (number % 10)
            writer.produce(move.name, value, f"k{number % 100}", headers=headers, timestamp=START_MS + number)
        assert writer.flush(60) == 0
        first = Partition(move.name, 0)
        before = target.committed("kafka-copy").get(first)
        with move.following() as process:
            # A change of the progress announces a write.
            while target.committed("kafka-copy").get(first) == before:
                assert process.poll() is None, move.log.read_text()
                time.sleep(0.02)
            time.sleep(random.uniform(0, 0.5))
    source.seek(1234, metadata="checkpoint 7")
    move.succeeds()
    move.succeeds()
    for partition in range(3):
        move.assert_same(partition)
    assert target.committed(move.name) == {first: Commit(1234, "checkpoint 7")}


@case
def settings(move):
    move.source.create(config={"min.insync.replicas": "3", "compression.type": "lz4"})
    move.succeeds()
    found = move.target.settings()
    assert (found["retention.ms"], found["retention.bytes"]) == ("3600000000", "5000000000"), found
    assert found["compression.type"] == "lz4"
    move.target.alter("retention.bytes", "-1")
    move.source.alter("retention.ms", "-1")
    move.succeeds()
    found = move.target.settings()
    assert (found["retention.ms"], found["retention.bytes"]) == ("-1", "-1"), found


@case
def timestamp_settings(move):
    """They would reject or overwrite the old timestamps, so they are left for after the copy."""
    source = move.source
    source.create()
    source.write(range(10))
    source.alter("message.timestamp.before.max.ms", "1")
    source.alter("message.timestamp.type", "LogAppendTime")
    source.write(range(10, 20))
    assert "-c message.timestamp.type=LogAppendTime -c message.timestamp.before.max.ms=1" in move.run().stderr
    move.succeeds()
    move.assert_same(0)
    move.target.alter("message.timestamp.type", "LogAppendTime")
    move.fails("would replace its timestamps")


@case
def compaction_turned_on(move):
    move.source.create()
    move.source.write(range(10), key=str)
    move.succeeds()
    move.source.alter("cleanup.policy", "compact")
    move.source.alter("max.compaction.lag.ms", "86400000")
    move.succeeds()
    found = move.target.settings()
    assert (found["cleanup.policy"], found["max.compaction.lag.ms"]) == ("compact", "86400000"), found


@case
def additions(move):
    source = move.source
    source.create()
    source.write(range(100))
    with move.following() as process:
        move.await_report(COMPLETE)
        only(source.admin.create_partitions([NewPartitions(move.name, 2)]))
        source.await_topic(move.name, 2)
        source.write(range(100), partition=1)
        source.create(topic="additions-new")
        source.write(range(100), topic="additions-new")
        source.seek(40, partition=1)
        move.await_report(COMPLETE)
        move.assert_same(1)
        move.assert_same(topic="additions-new")
        assert move.target.offset(partition=1) == 40
        source.write(range(100, 200))
        process.send_signal(signal.SIGINT)
        assert process.wait(120) == 0, move.log.read_text()
    move.assert_same()


@case
def recreated_source(move):
    move.source.create()
    move.source.write(range(100))
    with move.following() as process:
        until(lambda: COMPLETE in move.log.read_text(), "the topic is copied")
        move.source.delete()
        move.source.create()
        move.source.write(range(100, 200))
        move.await_report("created again")
        process.send_signal(signal.SIGTERM)
        assert process.wait(120) == 1
    move.fails("created again")
    move.target.delete()
    move.succeeds()
    move.assert_same()


@case
def deleted_target(move):
    move.source.create()
    move.source.write(range(100))
    with move.following():
        until(lambda: COMPLETE in move.log.read_text(), "the topic is copied")
        only(move.target.admin.delete_topics([move.name]))
        move.await_report(COMPLETE)
    move.assert_same()


@case
def large_events(move):
    move.source.create(config={"max.message.bytes": "5000000"})
    writer = Producer({**move.source.config, "message.max.bytes": 50_000_000})
    move.source.write(["before", random.randbytes(2_000_000).hex(), "after"], producer=writer)
    move.succeeds()
    move.source.alter("max.message.bytes", "50000000")
    move.source.write([random.randbytes(9 << 20).hex() for _ in range(3)], producer=writer)
    move.succeeds()
    move.assert_same()
    assert move.target.settings()["max.message.bytes"] == "20971520"


@case
def oversized_event(move):
    move.source.create(config={"max.message.bytes": "50000000"})
    writer = Producer({**move.source.config, "message.max.bytes": 50_000_000})
    move.source.write(["before", random.randbytes(11 << 20).hex(), "after"], producer=writer)
    for _ in range(5):
        move.fails("cannot write")
    assert b"after" not in [event.value for event in move.target.events()]


@case
def source_retention(move):
    source = move.source
    source.create()
    source.write(range(100))
    move.succeeds()
    source.seek(30)
    source.write(range(100, 200))
    source.trim(150)
    for _ in range(2):
        move.fails("50 offsets were deleted at the source")
    assert move.target.contents(start=100) == source.contents()
    assert move.target.offset() == 30
    done = move.run("--accept-loss")
    assert done.returncode == 0 and COMPLETE not in done.stderr, done.stderr


@case
def interrupted_write(move):
    """The state after a kill in the middle of a chunk, with retention at both clusters since."""
    source, target = move.source, move.target
    source.create()
    source.transact(12)
    events = source.events()
    progress = Progress()
    for event in events:
        progress.offsets.append(event.offset)
    target.create()
    for event in events[:14]:
        target.clock_ms = event.timestamp_ms - 1
        target.write([event.value.decode()])
    move.store_progress(0, progress.encode())
    source.trim(events[9].offset)
    target.trim(5)
    move.succeeds()
    assert target.contents() == [event[1:] for event in events[5:]]


@case
def target_retention(move):
    move.source.create()
    move.source.write(range(100))
    move.succeeds()
    move.target.trim(60)
    move.fails("60 events were deleted at the target")


@case
def other_writer(move):
    move.source.create()
    move.source.write(range(10))
    move.succeeds()
    move.target.write(["foreign"])
    move.source.write(range(10, 20))
    move.fails("did not write")
    # The same event where an interrupted write was expected.
    progress = Progress()
    for offset in range(20):
        progress.offsets.append(offset)
    move.store_progress(10, progress.encode())
    move.fails("differs")


@case
def transactions(move):
    source, target = move.source, move.target
    source.create()
    # More gaps than the progress has anchors.
    source.transact(70)
    events = source.events()
    offsets = random.sample(range(events[-1].offset + 2), 8)
    move.succeeds()
    for offset in offsets:
        source.seek(offset, f"-{offset}")
    move.succeeds()
    move.assert_same()
    for offset in offsets:
        assert target.offset(f"-{offset}") == sum(event.offset < offset for event in events), offset
    producer = source.transactional()
    producer.begin_transaction()
    source.write(["open"], producer=producer)
    source.write(["committed, after an open transaction"])
    move.fails("open transaction", "--timeout", "5")
    producer.abort_transaction()
    source.await_markers()
    move.succeeds()
    move.assert_same()


@case
def compaction(move):
    """The source compacts events after they were copied, and before a group's offset is."""
    source, target = move.source, move.target
    source.create(config=COMPACTED)
    source.transact(70, key=lambda number: str(number) if number % 5 == 0 else "hot")
    events = source.events()
    move.succeeds()
    source.compact(lambda: len(source.events()) < len(events) and source.events()[1].key != b"hot")
    survivors = source.events()
    offsets = [event.offset + 1 for event in random.sample(survivors[:25], 6)]
    for offset in offsets:
        source.seek(offset, f"-{offset}")
    move.succeeds()
    assert target.settings()["cleanup.policy"] == "compact"
    for offset in offsets:
        assert target.offset(f"-{offset}") == sum(event.offset < offset for event in events), offset
    # The target compacts too, and may be ahead of the source.
    expected, copied = ({event.key: event[1:] for event in side.events()} for side in (source, target))
    assert copied == expected


@case
def expired_tombstone(move):
    source = move.source
    source.create(config={**COMPACTED, "delete.retention.ms": "1"})
    source.write(["kept", "deleted"], key=str)
    move.succeeds()
    writer = Producer(source.config)
    writer.produce(move.name, None, "deleted", timestamp=source.clock_ms)
    assert writer.flush(60) == 0
    source.compact(lambda: all(event.key != b"deleted" for event in source.events()))
    move.fails("1 keys are still at the target")


@case
def group_offsets(move):
    source, target = move.source, move.target
    source.create()
    source.write(range(100))
    source.trim(20)
    for offset in (70, 50):
        source.seek(offset)
        move.succeeds()
        assert target.offset() == offset - 20
    # The group has switched, and moves at the target in either direction.
    for offset in (75, 5):
        target.seek(offset)
        move.succeeds()
        assert target.offset() == offset


@case
def new_offsets(move):
    move.flags = []
    move.source.create()
    move.source.write(range(10))
    move.succeeds()
    move.source.transact(2)
    move.fails("new_offsets: offsets differ")
    move.assert_same()


@case
def group_types(move):
    move.source.create()
    move.source.write(range(10))
    program = pathlib.Path(__file__).with_name("GroupTypes.java")
    subprocess.run(["java", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", program, KAFKA, move.name], timeout=300, check=True)
    move.source.seek(10, "-streams")
    move.fails("group group_types-share: not copied")
    assert move.target.offset("-streams") == 10
    move.flags = ["--groups", "group_types-streams"]
    move.succeeds()


@case
def first_release(move):
    """Progress as 6229031 left it when it was killed, with our default retention at the target."""
    source, target = move.source, move.target
    source.create()
    source.transact(12)
    events = source.events()
    target.create()
    for event in events[:20]:
        target.clock_ms = event.timestamp_ms - 1
        target.write([event.value.decode()])
    move.store_progress(4, str(events[3].offset + 1))
    source.trim(events[10].offset)
    source.seek(events[15].offset)
    move.succeeds()
    assert target.contents() == [event[1:] for event in events]
    assert target.offset() == 15
    assert target.settings()["retention.ms"] == "3600000000"


def moved_coordinator(move):
    """Moves the coordinators of all groups, so it runs alone."""
    target = move.target
    target.create()
    target.write(range(2))
    target.seek(1)
    for number, partition in target.metadata().topics["__consumer_offsets"].partitions.items():
        transfer = f"cluster transfer-leader __consumer_offsets -p {number} --to {partition.leader % 3 + 1}"
        subprocess.run(["broker-cli", "--timeout", "60s", *transfer.split()], capture_output=True, check=True)
    assert target.offset() == 1
    target.seek(2)
    assert target.offset() == 2


def unreachable(move):
    """Kills a Highwater node, so it runs last. It copies the other way: Kafka has one broker."""
    move.source, move.target = move.target, move.source
    move.source.create(3)
    for partition in range(3):
        move.source.write(range(10), partition)
    move.succeeds()
    move.source.write(range(10, 20))
    leader = move.source.metadata().topics[move.name].partitions[0].leader
    os.kill(int((WORK / f"node{leader}.pid").read_text()), signal.SIGKILL)
    move.fails("unreachable/0", "--timeout", "3")


def passes(function):
    try:
        function(Move(function.__name__))
    except Exception:  # noqa: BLE001
        print(f"{function.__name__}: FAILED\n{traceback.format_exc()}", flush=True)
        return False
    print(f"{function.__name__}: ok", flush=True)
    return True


def main():
    exclusive = {it.__name__: it for it in (moved_coordinator, unreachable)}
    names = sys.argv[4:] or [*CASES, *exclusive]
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        results = list(pool.map(passes, [CASES[name] for name in names if name not in exclusive]))
    results += [passes(function) for name, function in exclusive.items() if name in names]
    print(f"{sum(results)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
