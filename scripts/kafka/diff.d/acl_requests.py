"""The requests that each user sends: every API that both brokers serve, on existing and missing resources."""

import uuid
from collections.abc import Iterator

from acl_cluster import (
    AUTO_TOPIC,
    GROUPS,
    SCRATCH_GROUP,
    SCRATCH_TOPIC,
    TIMEOUT_MS,
    TOPICS,
    TRANSACTIONAL_IDS,
    Acl,
    Client,
    Cluster,
    Message,
    commit,
    new_topic,
)
from wire import batch

Responses = Iterator[tuple[str, Message]]

ALL_TOPICS = (*TOPICS, "orders.missing")
ALL_GROUPS = (*GROUPS, "billing.missing")
NO_ID = uuid.UUID(int=0)
TOPIC_CONFIG, BROKER_CONFIG = 2, 4
TOPIC_AUTHORIZATION_FAILED = 29
WRONG_PRODUCER_ID = 987_654_321


def metadata(client: Client, cluster: Cluster) -> Responses:
    def call(version: int, topics: list[Message] | None, **fields: object) -> Message:
        return client.call("Metadata", version, topics=topics, allow_auto_topic_creation=False, **fields)

    named: list[Message] = [{"name": name, "topic_id": NO_ID} for name in ALL_TOPICS]
    yield (
        "Metadata",
        call(10, named, include_cluster_authorized_operations=True, include_topic_authorized_operations=True),
    )
    yield "Metadata of all", call(12, None, include_topic_authorized_operations=True)
    for name in TOPICS:
        yield f"Metadata by the id of {name}", call(12, [{"name": None, "topic_id": cluster.topic_ids[name]}])
    yield (
        "DescribeCluster",
        client.call("DescribeCluster", 1, include_cluster_authorized_operations=True, endpoint_type=1),
    )


def records(client: Client, cluster: Cluster) -> Responses:
    yield "InitProducerId", client.call("InitProducerId", 4, transactional_id=None, producer_id=-1, producer_epoch=-1)
    data = [{"name": name, "partition_data": [{"index": 0, "records": batch({})}]} for name in ALL_TOPICS]
    yield "Produce", client.call("Produce", 9, transactional_id=None, acks=-1, timeout_ms=TIMEOUT_MS, topic_data=data)
    start = [{"partition": 0, "fetch_offset": 0, "partition_max_bytes": 1}]
    by_name = [{"topic": name, "partitions": start} for name in ALL_TOPICS]
    yield "Fetch", client.call("Fetch", 12, replica_id=-1, max_wait_ms=0, session_epoch=-1, topics=by_name)
    for name in TOPICS:
        by_id = [{"topic_id": cluster.topic_ids[name], "partitions": start}]
        yield f"Fetch by the id of {name}", client.call("Fetch", 16, max_wait_ms=0, session_epoch=-1, topics=by_id)
    ends = [{"name": name, "partitions": [{"partition_index": 0, "timestamp": -1}]} for name in ALL_TOPICS]
    yield "ListOffsets", client.call("ListOffsets", 6, replica_id=-1, topics=ends)
    epochs = [{"topic": name, "partitions": [{"partition": 0, "leader_epoch": 0}]} for name in ALL_TOPICS]
    yield "OffsetForLeaderEpoch", client.call("OffsetForLeaderEpoch", 4, replica_id=-1, topics=epochs)


def topic_administration(client: Client) -> Responses:
    created = [new_topic(name) for name in ALL_TOPICS]
    yield "CreateTopics", client.call("CreateTopics", 7, topics=created, timeout_ms=TIMEOUT_MS, validate_only=True)
    grown = [{"name": name, "count": 2, "assignments": None} for name in ALL_TOPICS]
    yield (
        "CreatePartitions",
        client.call("CreatePartitions", 3, topics=grown, timeout_ms=TIMEOUT_MS, validate_only=True),
    )
    trimmed = [{"name": name, "partitions": [{"partition_index": 0, "offset": 0}]} for name in ALL_TOPICS]
    yield "DeleteRecords", client.call("DeleteRecords", 2, topics=trimmed, timeout_ms=TIMEOUT_MS)
    resources: list[Message] = [{"resource_type": TOPIC_CONFIG, "resource_name": name} for name in ALL_TOPICS]
    resources.append({"resource_type": BROKER_CONFIG, "resource_name": "1"})
    described = [it | {"configuration_keys": ["retention.ms"]} for it in resources]
    yield "DescribeConfigs", client.call("DescribeConfigs", 4, resources=described)
    unchanged: list[Message] = [it | {"configs": []} for it in resources]
    yield "AlterConfigs", client.call("AlterConfigs", 2, resources=unchanged, validate_only=True)
    yield "IncrementalAlterConfigs", client.call("IncrementalAlterConfigs", 1, resources=unchanged, validate_only=True)


def cluster_administration(client: Client) -> Responses:
    partitions = [{"topic": name, "partitions": [0]} for name in TOPICS]
    yield "DescribeLogDirs", client.call("DescribeLogDirs", 4, topics=partitions)
    yield (
        "ElectLeaders",
        client.call("ElectLeaders", 2, election_type=0, topic_partitions=partitions, timeout_ms=TIMEOUT_MS),
    )
    unused = Acl(2, "unused", 3, "User:unused", "*", 3, 3)
    yield "DescribeAcls", client.call("DescribeAcls", 3, **unused._replace(resource_name="other").as_filter())
    yield "CreateAcls", client.call("CreateAcls", 3, creations=[unused._asdict()])
    yield "DeleteAcls", client.call("DeleteAcls", 3, filters=[unused._replace(resource_name="other").as_filter()])
    yield "DescribeClientQuotas", client.call("DescribeClientQuotas", 1, components=[], strict=False)
    entity = [{"entity_type": "user", "entity_name": "unused"}]
    quota = {"entity": entity, "ops": [{"key": "producer_byte_rate", "value": 1000.0, "remove": False}]}
    yield "AlterClientQuotas", client.call("AlterClientQuotas", 1, entries=[quota], validate_only=True)
    yield "DescribeUserScramCredentials", client.call("DescribeUserScramCredentials", 0, users=[{"name": "unused"}])
    deletions = [{"name": "unused", "mechanism": 1}]
    yield "AlterUserScramCredentials", client.call("AlterUserScramCredentials", 0, deletions=deletions, upsertions=[])


def groups(client: Client) -> Responses:
    yield "FindCoordinator", client.call("FindCoordinator", 4, key_type=0, coordinator_keys=list(ALL_GROUPS))
    yield "ListGroups", client.call("ListGroups", 4, states_filter=[])
    yield "DescribeGroups", client.call("DescribeGroups", 5, groups=list(GROUPS), include_authorized_operations=True)
    named = [{"name": name, "partition_indexes": [0]} for name in ALL_TOPICS]
    for group in ALL_GROUPS:
        yield f"OffsetFetch of {group}", client.call("OffsetFetch", 7, group_id=group, topics=named)
        yield (
            f"OffsetFetch of all of {group}",
            client.call("OffsetFetch", 8, groups=[{"group_id": group, "topics": None}]),
        )
    for group in GROUPS:
        # An unknown member is rejected after the authorization, so the group stays empty.
        member = {"group_id": group, "member_id": "unknown"}
        join = {"session_timeout_ms": TIMEOUT_MS, "rebalance_timeout_ms": TIMEOUT_MS, "protocol_type": "consumer"}
        protocols = [{"name": "range", "metadata": b""}]
        yield f"JoinGroup of {group}", client.call("JoinGroup", 5, protocols=protocols, **join, **member)
        yield f"SyncGroup of {group}", client.call("SyncGroup", 3, generation_id=1, assignments=[], **member)
        yield f"Heartbeat of {group}", client.call("Heartbeat", 3, generation_id=1, **member)
        yield f"LeaveGroup of {group}", client.call("LeaveGroup", 2, **member)
        yield f"OffsetCommit of {group}", commit(client, group, ALL_TOPICS)


def transactions(client: Client) -> Responses:
    """A wrong producer ID or timeout is rejected after the authorization, so no transaction begins."""
    names = [*TRANSACTIONAL_IDS, "billing.missing"]
    yield "FindCoordinator of transactions", client.call("FindCoordinator", 4, key_type=1, coordinator_keys=names)
    yield "DescribeTransactions", client.call("DescribeTransactions", 0, transactional_ids=names)
    yield "ListTransactions", client.call("ListTransactions", 0)
    partitions = [{"name": name, "partition_indexes": [0]} for name in ALL_TOPICS]
    yield "DescribeProducers", client.call("DescribeProducers", 0, topics=partitions)
    added = [{"name": name, "partitions": [0]} for name in ALL_TOPICS]
    offsets = [{"name": name, "partitions": [{"partition_index": 0, "committed_offset": 0}]} for name in ALL_TOPICS]
    records = batch({}, attributes=0x10, producer=(WRONG_PRODUCER_ID, 0, 0))
    data = [{"name": name, "partition_data": [{"index": 0, "records": records}]} for name in ALL_TOPICS]
    for name, group in zip(TRANSACTIONAL_IDS, GROUPS):
        producer = {"transactional_id": name, "producer_id": WRONG_PRODUCER_ID, "producer_epoch": 0}
        addition = {f"v3_and_below_{field}": value for field, value in (producer | {"topics": added}).items()}
        yield f"InitProducerId of {name}", client.call("InitProducerId", 4, transaction_timeout_ms=-1, **producer)
        yield f"AddPartitionsToTxn of {name}", client.call("AddPartitionsToTxn", 3, **addition)
        yield f"AddOffsetsToTxn of {name}", client.call("AddOffsetsToTxn", 3, group_id=group, **producer)
        yield f"TxnOffsetCommit of {name}", client.call("TxnOffsetCommit", 3, group_id=group, topics=offsets, **producer)
        yield f"EndTxn of {name}", client.call("EndTxn", 3, committed=False, **producer)
        yield (
            f"Produce of {name}",
            client.call("Produce", 9, transactional_id=name, acks=-1, timeout_ms=TIMEOUT_MS, topic_data=data),
        )


def changes(client: Client, cluster: Cluster) -> Responses:
    """Requests whose effect later responses would show. They come last."""
    offsets = [{"name": name, "partitions": [{"partition_index": 0}]} for name in ALL_TOPICS]
    yield "OffsetDelete", client.call("OffsetDelete", 0, group_id=SCRATCH_GROUP, topics=offsets)
    yield "DeleteGroups", client.call("DeleteGroups", 2, groups_names=[SCRATCH_GROUP, "billing.missing"])
    for topic in ("orders", "bills"):
        yield f"ConsumerGroupHeartbeat for {topic}", client.consumer_group_heartbeat(SCRATCH_GROUP, 0, [topic])
        cluster.admin.consumer_group_heartbeat(SCRATCH_GROUP, -1, [])
    yield "DeleteTopics by name", client.call("DeleteTopics", 5, topic_names=["orders.missing"], timeout_ms=TIMEOUT_MS)
    by_id = [{"name": None, "topic_id": cluster.topic_ids[SCRATCH_TOPIC]}]
    yield "DeleteTopics by id", client.call("DeleteTopics", 6, topics=by_id, timeout_ms=TIMEOUT_MS)
    response = client.call("Metadata", 9, topics=[{"name": AUTO_TOPIC}], allow_auto_topic_creation=True)
    code = response["topics"][0]["error_code"]
    is_created = code != TOPIC_AUTHORIZATION_FAILED and cluster.has_topic_soon(AUTO_TOPIC)
    yield "Metadata that creates a topic", {"error_code": code, "is_created": is_created}


def send_all(client: Client, cluster: Cluster) -> Responses:
    yield from metadata(client, cluster)
    yield from records(client, cluster)
    yield from topic_administration(client)
    yield from cluster_administration(client)
    yield from groups(client)
    yield from transactions(client)
    yield from changes(client, cluster)
