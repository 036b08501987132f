"""Topics and their configuration, and what must not be done to them."""

import time
import uuid

from groups import find


def made(name, partitions=1, replicas=1, placed=(), **config):
    return {
        "name": name,
        "num_partitions": partitions,
        "replication_factor": replicas,
        "assignments": [{"partition_index": index, "broker_ids": nodes} for index, nodes in placed],
        "configs": [{"name": key.replace("_", "."), "value": value} for key, value in config.items()],
    }


def topics(side, create, id_of):
    """Making, growing and deleting topics, and what is said of them."""

    def make(step, *wanted, version=7, dry=False):
        side.ask(step, "CreateTopics", version, topics=list(wanted), timeout_ms=30_000, validate_only=dry)

    def grow(step, name, count, placed=None, dry=False):
        placed = placed and [{"broker_ids": nodes} for nodes in placed]
        wanted = [{"name": name, "count": count, "assignments": placed}]
        side.ask(step, "CreatePartitions", 1, topics=wanted, timeout_ms=30_000, validate_only=dry)

    def look(step, *names, version=9, may_create=False):
        wanted = [{"name": name, "topic_id": uuid.UUID(int=0)} for name in names]
        side.ask(step, "Metadata", version, topics=wanted, allow_auto_topic_creation=may_create)

    create(side, "one", partitions=2)
    make("one that is there", made("one"))
    make("the same twice", made("twice"), made("twice"))
    make("some good, some bad", made("good"), made("one"), made("bad name"))
    for name in ("", ".", "..", "a/b", "x" * 249, "x" * 250, "ü"):
        make(f"called '{name[:3]}{len(name)}'", made(name), dry=True)
    make("a name that differs in a dot", made("with.dot"))
    make("a name that differs in a dot only", made("with_dot"))
    for partitions, replicas in ((0, 1), (-2, 1), (-1, -1), (1, 0), (1, -2), (1, 3)):
        make(f"{partitions} partitions, {replicas} replicas", made("counts", partitions, replicas), dry=True)
    make("placed by hand", made("placed", -1, -1, placed=[(0, [1]), (1, [1])]))
    make("placed and counted", made("placed-too", 1, 1, placed=[(0, [1])]))
    make("placed with a gap", made("gap", -1, -1, placed=[(0, [1]), (2, [1])]))
    make("placed on nobody", made("nobody", -1, -1, placed=[(0, [77])]))
    make("placed on the same twice", made("same", -1, -1, placed=[(0, [1, 1])]))
    make("a key that nobody knows", made("odd-key", no_such_key="1"))
    make("a value that cannot be", made("odd-value", retention_ms="long"))
    make("a value that is null", made("null", retention_ms=None))
    make("a key that only Kafka has", made("kafkas", min_cleanable_dirty_ratio="0.1", flush_messages="5"))
    make("both ways to clean up", made("both", cleanup_policy="compact,delete"))
    make("append time", made("appended", message_timestamp_type="LogAppendTime"))
    make("only looked at", made("not-made"), dry=True)
    look("metadata", "one", "placed", "not-made")
    look("metadata of a name that cannot be", "not made")
    look("metadata of names that cannot be", "a b", "", "x" * 250, may_create=True)
    for version in range(14):
        look(f"metadata, {version}", "one", version=version)
    for version in (12, 13):
        wanted = [{"name": None, "topic_id": id_of(side, name)} for name in ("one", "unknown")]
        side.ask(f"metadata by id, {version}", "Metadata", version, topics=wanted, allow_auto_topic_creation=False)
    look("metadata of nothing", version=9)
    look("metadata of what is there from now on", "on demand", may_create=True)
    look("metadata of what is there from now on, well named", "on-demand", may_create=True)
    grow("fewer partitions", "one", 1)
    grow("as many partitions", "one", 2)
    grow("more partitions, only looked at", "one", 3, dry=True)
    grow("more partitions", "one", 4)
    grow("more partitions, placed", "one", 5, placed=[[1]])
    grow("more partitions, placed wrongly", "one", 7, placed=[[1]])
    grow("more partitions of nothing", "unknown", 4)
    grow("no partitions", "one", 0)
    side.ask("delete", "DeleteTopics", 5, topic_names=["one", "unknown", "a b"], timeout_ms=30_000)
    wanted = [{"name": None, "topic_id": id_of(side, name)} for name in ("placed", "unknown")]
    wanted.append({"name": "kafkas", "topic_id": uuid.UUID(int=0)})
    side.ask("delete by id", "DeleteTopics", 6, topics=wanted, timeout_ms=30_000)
    side.ask("delete the broker's own", "DeleteTopics", 5, topic_names=["__consumer_offsets"], timeout_ms=30_000)
    side.ask("delete the same twice", "DeleteTopics", 5, topic_names=["good", "good"], timeout_ms=30_000)


def configurations(side, create, id_of):
    """Configurations of topics, by Kafka's two ways to change them."""
    create(side, "set", partitions=1, retention_ms="100000")

    def show(step, kind, name, *keys, version=4, **more):
        wanted = [{"resource_type": kind, "resource_name": name, "configuration_keys": list(keys) or None}]
        asked = {"include_synonyms": False, "include_documentation": False, **more}
        side.ask(step, "DescribeConfigs", version, resources=wanted, **asked)

    def change(step, *changes, name="set", kind=2, dry=False):
        configs = [{"name": key, "config_operation": operation, "value": value} for key, operation, value in changes]
        wanted = [{"resource_type": kind, "resource_name": name, "configs": configs}]
        side.ask(step, "IncrementalAlterConfigs", 1, resources=wanted, validate_only=dry)

    def replace(step, name="set", **config):
        configs = [{"name": key.replace("_", "."), "value": value} for key, value in config.items()]
        wanted = [{"resource_type": 2, "resource_name": name, "configs": configs}]
        side.ask(step, "AlterConfigs", 1, resources=wanted, validate_only=False)

    show("all", 2, "set")
    show("with synonyms", 2, "set", "retention.ms", "cleanup.policy", include_synonyms=True)
    for version in range(1, 5):
        show(f"version {version}", 2, "set", "retention.ms", "cleanup.policy", "no.such", version=version)
    wanted = [{"resource_type": 2, "resource_name": "set", "configuration_keys": []}]
    side.ask("an empty list of keys", "DescribeConfigs", 2, resources=wanted, include_synonyms=False)
    show("an unknown topic", 2, "unknown")
    show("a topic that cannot be", 2, "a b")
    show("the broker", 4, "1", "message.max.bytes", "log.cleanup.policy")
    show("another broker", 4, "77", "message.max.bytes")
    show("the brokers' defaults", 4, "", "message.max.bytes")
    show("no broker", 4, "x", "message.max.bytes")
    show("an unknown kind", 9, "x")
    change("one key", ("retention.ms", 0, "200000"))
    change("only looked at", ("retention.ms", 0, "300000"), dry=True)
    change("a wrong value", ("retention.ms", 0, "long"))
    change("an unknown key", ("no.such", 0, "1"))
    change("the same key twice", ("retention.ms", 0, "1"), ("retention.ms", 1, None))
    change("null", ("retention.ms", 0, None))
    change("add to a number", ("retention.ms", 2, "1"))
    change("a key that only Kafka has", ("min.cleanable.dirty.ratio", 0, "0.2"))
    show("what was set", 2, "set", "retention.ms", "min.cleanable.dirty.ratio", "segment.ms")
    change("add to a list", ("cleanup.policy", 2, "delete"))
    change("take a key back", ("retention.ms", 1, None))
    change("take a key back that is not set", ("segment.ms", 1, None))
    change("change an unknown topic", ("retention.ms", 0, "1"), name="unknown")
    change("change an unknown kind", ("retention.ms", 0, "1"), kind=9)
    show("what is left of it", 2, "set", "retention.ms", "min.cleanable.dirty.ratio", "segment.ms", "cleanup.policy")
    replace("all of it", segment_ms="50000")
    show("what is left", 2, "set", "retention.ms", "min.cleanable.dirty.ratio", "segment.ms")
    replace("all of an unknown topic", "unknown", segment_ms="50000")
    replace("all of it with a wrong value", segment_ms="soon")


def clusters(side, create, id_of):
    """What tools ask about the cluster."""
    create(side, "here")
    find(side, "some")
    for _ in range(300):
        side.send("look", "InitProducerId", 1, transactional_id=None, transaction_timeout_ms=1000)
        if side.connections["look"].receive()["error_code"] == 0:
            break
    # Kafka creates the topic of its transaction coordinators after the first request.
    for _ in range(300):
        side.send("look", "FindCoordinator", 4, key_type=1, coordinator_keys=["some", ""])
        if all(it["error_code"] != 15 for it in side.connections["look"].receive()["coordinators"]):
            break
        time.sleep(0.1)
    for version in (0, 1, 2):
        asked = {"include_cluster_authorized_operations": False, "include_fenced_brokers": version == 2}
        side.ask(f"the cluster, {version}", "DescribeCluster", version, **asked)
    wanted = [{"topic": "here", "partitions": [0, 9]}, {"topic": "unknown", "partitions": [0]}]
    for kind in (0, 1):
        side.ask(f"elect {kind}", "ElectLeaders", 2, election_type=kind, topic_partitions=wanted, timeout_ms=10_000)
    wanted = [{"topic": "here", "partitions": [0]}]
    for version in range(1, 5):
        side.ask(f"folders, {version}", "DescribeLogDirs", version, topics=wanted)
    side.ask("rights", "DescribeAcls", 1, resource_type_filter=2, resource_name_filter=None, pattern_type_filter=3,
             principal_filter=None, host_filter=None, operation=1, permission_type=1)  # fmt: skip
    for kind in (0, 1, 2, 9):
        side.ask(f"coordinator of {kind}", "FindCoordinator", 4, key_type=kind, coordinator_keys=["some", ""])
    for transactional_id in (None, ""):
        request = {"transactional_id": transactional_id, "transaction_timeout_ms": 1000, "producer_id": -1, "producer_epoch": -1}
        side.ask(f"a producer id for '{transactional_id}'", "InitProducerId", 4, **request)
    request.update(transactional_id=None, producer_id=5, producer_epoch=3)
    side.ask("a producer id that is known", "InitProducerId", 4, **request)
