"""Where clients observe something else with Highwater than with Kafka, and why.

Each entry also belongs in docs/reference/kafka-compatibility.md.
"""

from unittest.mock import ANY

from scenario_compare import ABSENT, KnownDifference

KNOWN = [
    KnownDifference(
        "DescribeReplicas(pair).replicas",
        kafka=2,
        highwater=3,
        reason="two Raft replicas tolerate no failure, so a request for two gets three",
    ),
    KnownDifference(
        "CreateAfterRejection(*).is_auto_created",
        kafka=True,
        highwater=False,
        reason="a topic with default settings could delete the data that the rejected settings were meant to keep",
    ),
    KnownDifference(
        "RecreateTopic(*).is_epoch_higher",
        kafka=False,
        highwater=True,
        reason="librdkafka ignores the leader of a re-created topic while its epoch is below the old one",
    ),
    KnownDifference(
        "Produce(future).acknowledged",
        kafka=["INVALID_TIMESTAMP"],
        highwater=[0],
        reason="`message.timestamp.after.max.ms` has no limit by default, because the releases accepted any timestamp",
    ),
    KnownDifference(
        "*.group.committed.*",
        kafka=ABSENT,
        highwater=[0, ""],
        reason="a group reads a partition that appears under its subscription from the start, even with `latest`",
    ),
    KnownDifference(
        "Read(backdated).partitions.*",
        kafka=ANY,
        highwater=ANY,
        reason="`retention.ms` counts from the append, so a wrong or replayed timestamp does not delete an event",
    ),
    KnownDifference(
        "Leave.group.*.state",
        # librdkafka has no name for Kafka's `Reconciling`.
        kafka="UNKNOWN",
        highwater="STABLE",
        reason="no partition moves while a static member is absent, so the group is not reconciling",
    ),
    KnownDifference(
        "AlterSetting(lenient).*",
        kafka=ANY,
        highwater=ANY,
        reason="values in any case, and `compression.type=none`, stay valid because the releases accepted them",
    ),
    KnownDifference(
        "AlterSetting(huge).*",
        kafka=ANY,
        highwater=ANY,
        reason="`max.message.bytes` is at most 20 MiB, because every batch must fit the memory budgets",
    ),
]
