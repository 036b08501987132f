"""What is asked: each script gets one side, and goes the same way on both."""

import time
import uuid

import administration
import groups
import operations
from wire import TIME_MS, batch

SCRIPTS = {}


def script(function):
    SCRIPTS[function.__name__] = function
    return function


NOBODYS = uuid.UUID(int=7)


def id_of(side, name):
    """The id of a topic, by which newer versions name it; one that no topic has if it is not there."""
    if name not in side.ids:
        wanted = [{"name": name, "topic_id": uuid.UUID(int=0)}]
        side.send("look", "Metadata", 12, topics=wanted, allow_auto_topic_creation=False)
        found = side.connections["look"].receive()["topics"][0]
        if found["error_code"]:
            return NOBODYS
        side.ids[name] = found["topic_id"]
    return side.ids[name]


def create(side, *names, partitions=1, **config):
    topics = [
        {
            "name": name,
            "num_partitions": partitions,
            "replication_factor": 1,
            "assignments": [],
            "configs": [{"name": key.replace("_", "."), "value": value} for key, value in config.items()],
        }
        for name in names
    ]
    side.ask(f"create {' '.join(names)}", "CreateTopics", 4, topics=topics, timeout_ms=30_000, validate_only=False)
    # Kafka answers before its own brokers know, and its metadata know before those serve.
    places = [{"partition_index": index, "current_leader_epoch": -1, "timestamp": -1} for index in range(partitions)]
    wanted = [{"name": name, "partitions": places} for name in names]
    for _ in range(300):
        side.send("look", "ListOffsets", 5, replica_id=-1, isolation_level=0, topics=wanted)
        found = side.connections["look"].receive()
        if all(place["error_code"] == 0 for topic in found["topics"] for place in topic["partitions"]):
            return
        time.sleep(0.02)


def produce(side, step, topic, records, version=9, acks=-1, partition=0, transactional_id=None, **more):
    named = {"name": topic, "topic_id": id_of(side, topic)}
    data = [{**named, "partition_data": [{"index": partition, "records": records}]}]
    request = {"transactional_id": transactional_id, "acks": acks, "timeout_ms": 10_000, "topic_data": data}
    return side.ask(step, "Produce", version, **request, **more)


def fetch(side, step, topic, *places, version=11, wait=0, least=0, most=1 << 20, **more):
    """Reads partitions given as (index, offset, most bytes)."""
    partitions = [
        {
            "partition": index,
            "current_leader_epoch": -1,
            "fetch_offset": offset,
            "log_start_offset": -1,
            "partition_max_bytes": bytes_max,
            **more,
        }
        for index, offset, bytes_max in places
    ]
    side.ask(
        step, "Fetch", version, replica_id=-1, max_wait_ms=wait, min_bytes=least, max_bytes=most, isolation_level=0,
        session_id=0, session_epoch=-1, topics=[{"topic": topic, "topic_id": id_of(side, topic), "partitions": partitions}],
        forgotten_topics_data=[], rack_id="",
    )  # fmt: skip


@script
def offsets(side):
    """Offsets at the start, at the end, by time and outside."""
    create(side, "times", "empty", partitions=2)

    def look(step, *times, topic="times", partition=0, version=6, epoch=-1):
        partitions = [{"partition_index": partition, "current_leader_epoch": epoch, "timestamp": time} for time in times]
        topics = [{"name": topic, "partitions": partitions}]
        side.ask(step, "ListOffsets", version, replica_id=-1, isolation_level=0, topics=topics)

    def cut(step, offset, topic="times", partition=0):
        topics = [{"name": topic, "partitions": [{"partition_index": partition, "offset": offset}]}]
        side.ask(step, "DeleteRecords", 1, topics=topics, timeout_ms=10_000)

    for moment in (-1, -2, -3, TIME_MS):
        look(f"nothing there at {moment}", moment, topic="empty", version=7)
    produce(side, "write", "times", batch({"time": 0}, {"time": 10}, {"time": 20}))
    produce(side, "write earlier ones", "times", batch({"time": 5}, {"time": 30}, time=TIME_MS))
    produce(side, "write without a time", "times", batch({}, time=-1))
    for moment in (-1, -2, -3, 0, TIME_MS, TIME_MS + 1, TIME_MS + 10, TIME_MS + 15, TIME_MS + 25, TIME_MS + 30, TIME_MS + 31):
        look(f"at {moment}", moment, version=7)
    look("the same partition twice", -1, -2)
    look("an unknown topic", -1, topic="unknown")
    look("an unknown partition", -1, partition=9)
    look("an epoch of the future", -1, epoch=1000)
    for moment in (-3, -4, -5, -100):
        for version in (6, 7, 8, 9, 10):
            look(f"the place {moment} in version {version}", moment, version=version)
    for offset in (2, 1, 7, -1, -2):
        cut(f"delete up to {offset}", offset)
    cut("delete in an unknown topic", 0, topic="unknown")
    cut("delete in an unknown partition", 0, partition=9)
    look("the start after that", -2)
    look("by time after that", TIME_MS)
    create(side, "keys", cleanup_policy="compact")
    cut("delete in a compacted topic", 0, topic="keys")


@script
def errors_of_produce(side):
    """What a producer must not send, and what it may send twice."""
    create(side, "written", partitions=2)
    create(side, "odd")
    groups.find(side, "any")
    create(side, "keyed", cleanup_policy="compact")
    create(side, "small", max_message_bytes="1000")
    good = batch({})
    produce(side, "a good one", "written", good)
    for acks in (1, 2, -2):
        produce(side, f"acks {acks}", "written", good, acks=acks)
    produce(side, "a bad checksum", "written", batch({}, damage=1))
    produce(side, "two batches", "written", good + good)
    produce(side, "nothing", "written", b"")
    produce(side, "a wrong count", "written", batch({}, {}, count=3, last_offset=2))
    produce(side, "a wrong last offset", "odd", batch({}, {}, last_offset=5))
    produce(side, "no records", "written", batch())
    produce(side, "a wrong latest time", "written", batch({}, latest=-1))
    produce(side, "offsets that begin elsewhere", "odd", batch({"offset": 3}, {"offset": 4}))
    produce(side, "a control batch", "odd", batch({}, attributes=0x20, producer=(5, 0, -1)))
    produce(side, "a transactional batch", "written", batch({}, attributes=0x10, producer=(5, 0, 0)))
    produce(side, "append time, which is the broker's", "written", batch({}, attributes=8))
    produce(side, "an unknown codec", "written", batch({}, attributes=7))
    produce(side, "compressed", "written", batch({}, {}, attributes=1))
    produce(side, "a length that is too large", "written", batch({}, length=5000))
    produce(side, "an old format", "written", batch({}, magic=1))
    produce(side, "a header key that is no text", "written", batch({"headers": [(b"\xff\xfe", b"1")]}))
    produce(side, "an unknown topic", "unknown", good)
    produce(side, "an unknown partition", "written", good, partition=9)
    produce(side, "a negative partition", "written", good, partition=-1)
    produce(side, "one without a key", "keyed", batch({"key": None}))
    produce(side, "a tombstone", "keyed", batch({"value": None}))
    produce(side, "too large", "small", batch({"value": b"x" * 1000}))
    produce(side, "just small enough", "small", batch({"value": b"x" * 900}))
    produce(side, "larger than any", "written", batch({"value": b"x" * (2 << 20)}))
    produce(side, "to the broker's own", "__consumer_offsets", good)
    produce(side, "to a name that cannot be", "a b", good)
    numbered = lambda sequence, epoch=0, **more: batch({}, producer=(4711, epoch, sequence), **more)
    for step, records in {
        "the first of a producer": numbered(0),
        "the second": numbered(1),
        "the second again": numbered(1),
        "the first again": numbered(0),
        "one is missing": numbered(3),
        "the third": numbered(2),
        "the next epoch, from the middle": numbered(5, epoch=1),
        "the next epoch": numbered(0, epoch=1),
        "the epoch before": numbered(3),
        "an epoch without a sequence": numbered(-1, epoch=1),
    }.items():
        produce(side, step, "written", records, partition=1)
    produce(side, "a producer from the middle", "written", batch({}, producer=(4712, 0, 7)), partition=1)
    for version in range(3, 14):
        produce(side, f"version {version}", "written", good, version=version)
    produce(side, "an unknown id", "unknown", good, version=13)
    fetch(side, "what was written", "written", (0, 0, 1 << 20), (1, 0, 1 << 20))


@script
def fetching(side):
    """Empty, short and large limits, and places that are not there."""
    create(side, "read", partitions=3)
    for value in (b"a", b"b", b"c"):
        produce(side, f"write {value}", "read", batch({"value": value * 100}, {"value": value * 100}))
    produce(side, "write elsewhere", "read", batch({"value": b"d" * 500}), partition=1)
    large = 1 << 20
    fetch(side, "all", "read", (0, 0, large), (1, 0, large), (2, 0, large), wait=100, least=1)
    fetch(side, "from the middle of a batch", "read", (0, 3, large))
    fetch(side, "at the end", "read", (0, 6, large), wait=50, least=1)
    fetch(side, "one batch of the partition", "read", (0, 0, 1))
    fetch(side, "one byte of all", "read", (0, 0, large), (1, 0, large), most=1)
    fetch(side, "no byte of all", "read", (0, 0, large), (1, 0, large), most=0)
    fetch(side, "less than the second batch", "read", (0, 0, 400), (1, 0, 400))
    fetch(side, "a full answer", "read", (0, 0, large), (1, 0, large), most=900)
    fetch(side, "beyond the end", "read", (0, 7, large), (1, 0, large), wait=5000, least=large)
    fetch(side, "beyond the end, beside data", "read", (1, 0, large), (0, 7, large))
    fetch(side, "beyond the end, in a full answer", "read", (1, 0, large), (0, 7, large), most=1)
    fetch(side, "a backlog above the least", "read", (0, 0, 400), wait=5000, least=400)
    fetch(side, "before the start", "read", (0, -1, large))
    fetch(side, "an unknown topic", "unknown", (0, 0, large), wait=5000, least=large)
    fetch(side, "an unknown partition", "read", (9, 0, large), wait=5000, least=large)
    fetch(side, "the same partition twice", "read", (0, 0, large), (0, 2, large))
    fetch(side, "an epoch of the future", "read", (0, 0, large), current_leader_epoch=1000)
    for version in range(2, 5):
        for name, topic, epoch in (("a later epoch", "read", 1000), ("no epoch", "read", -1), ("an unknown topic", "unknown", 0)):
            partitions = [{"partition": 0, "current_leader_epoch": -1, "leader_epoch": epoch}]
            topics = [{"topic": topic, "partitions": partitions}]
            side.ask(f"the end of {name}, {version}", "OffsetForLeaderEpoch", version, replica_id=-1, topics=topics)
    fetch(side, "last fetched in a later epoch", "read", (0, 2, large), version=12, last_fetched_epoch=1000)
    for version in range(4, 17):
        fetch(side, f"version {version}", "read", (0, 0, large), version=version)
    fetch(side, "an unknown id", "unknown", (0, 0, large), version=13)
    nothing = {
        "replica_id": -1, "max_wait_ms": 0, "min_bytes": 0, "max_bytes": large, "isolation_level": 1, "topics": [],
        "forgotten_topics_data": [], "rack_id": "",
    }  # fmt: skip
    side.ask("a session that is not there", "Fetch", 11, session_id=77, session_epoch=1, **nothing)
    side.ask("no session, as kafka-go writes it", "Fetch", 11, session_id=-1, session_epoch=-1, **nothing)
    side.ask("nothing at all", "Fetch", 11, session_id=0, session_epoch=-1, **nothing)


for function in (
    groups.two_members,
    groups.who_is_let_in,
    groups.dead_members,
    administration.topics,
    administration.configurations,
    administration.clusters,
    operations.reassignments,
    operations.partition_pages,
    operations.quorum,
    operations.client_quotas,
):
    SCRIPTS[function.__name__] = lambda side, function=function: function(side, create, id_of)
