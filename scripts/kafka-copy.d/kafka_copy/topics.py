"""Creates topics at the target, and keeps their retention and size limit in step with the source."""

from __future__ import annotations

from collections.abc import Mapping

import confluent_kafka as kafka
from confluent_kafka.admin import (  # type: ignore[attr-defined]
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ResourceType,
)
from confluent_kafka.cimpl import NewPartitions, NewTopic

from .cluster import Cluster, CopyError, Topic, explain, log, only

# These decide which events are deleted, so the target's defaults must never replace them.
RETENTION = (
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "max.compaction.lag.ms",
)
# Kafka reports these as defaults even if the broker sets them in another unit, as with
# log.retention.hours and log.roll.hours.
ALWAYS_COPIED = (*RETENTION, "segment.ms")
SIZE_LIMIT = "max.message.bytes"
# The highest size limit that Highwater accepts.
SIZE_LIMIT_MAX = 20 << 20
# The copy keeps the source's timestamps, which these would overwrite or reject. The values are
# those that do neither.
TIMESTAMPS = {
    "message.timestamp.type": "CreateTime",
    "message.timestamp.before.max.ms": str(2**63 - 1),
    "message.timestamp.after.max.ms": str(2**63 - 1),
    "message.timestamp.difference.max.ms": str(2**63 - 1),
}


def effective_settings(source: Topic) -> dict[str, str]:
    return {
        key: value
        for key, value in source.settings.items()
        if key in ALWAYS_COPIED or (key in source.configured and key not in TIMESTAMPS)
    }


def postponed_settings(source: Topic) -> list[str]:
    """The source's timestamp settings, which the target may get only after the copy."""
    return [
        f"{key}={source.settings[key]}"
        for key, harmless in TIMESTAMPS.items()
        if key in source.configured and source.settings[key] != harmless
    ]


def create(target: Cluster, source: Topic) -> Topic:
    replicas = min(source.replicas, len(target.metadata().brokers))

    def rejection(settings: dict[str, str], validate_only: bool) -> str | None:
        new = NewTopic(source.name, len(source.leaders), replicas, config=settings)
        try:
            only(
                target.admin.create_topics(
                    [new], validate_only=validate_only, request_timeout=target.timeout_s
                )
            )
        except kafka.KafkaException as error:
            if error.args[0].code() != kafka.KafkaError.INVALID_CONFIG:
                raise
            return explain(error)
        return None

    settings = effective_settings(source)
    if postponed := postponed_settings(source):
        options = " ".join(f"-c {setting}" for setting in postponed)
        log(
            f"{source.name}: without its timestamp settings, to keep the timestamps; "
            f"after the copy, run: broker-cli topic alter {source.name} {options}"
        )
    if int(settings.get(SIZE_LIMIT, 0)) > SIZE_LIMIT_MAX:
        log(f"{source.name}: {SIZE_LIMIT}={SIZE_LIMIT_MAX} instead of {settings[SIZE_LIMIT]}")
        settings[SIZE_LIMIT] = str(SIZE_LIMIT_MAX)
    if rejection(settings, validate_only=False) is not None:
        for key in sorted(settings.keys() - set(RETENTION)):
            reason = rejection({key: settings[key]}, validate_only=True)
            if reason is not None:
                log(f"{source.name}: without {key}={settings.pop(key)}: {reason}")
        reason = rejection(settings, validate_only=False)
        if reason is not None:
            raise CopyError(f"the target rejects its settings: {reason}")
    return target.await_topic(source.name, len(source.leaders))


def add_partitions(target: Cluster, source: Topic) -> Topic:
    new = NewPartitions(source.name, len(source.leaders))
    only(target.admin.create_partitions([new], request_timeout=target.timeout_s))
    return target.await_topic(source.name, len(source.leaders))


def check_compatible(source: Topic, copy: Topic) -> None:
    if len(copy.leaders) > len(source.leaders):
        raise CopyError(
            f"it has {len(source.leaders)} partitions at the source and {len(copy.leaders)} at "
            "the target, so keys would change partitions; delete it at the target to copy it again"
        )
    if copy.has_policy("compact") and not source.has_policy("compact"):
        raise CopyError(
            "the target compacts it and the source does not; delete it at the target to copy it again"
        )
    if copy.settings.get("message.timestamp.type") == "LogAppendTime":
        raise CopyError(
            "the target would replace its timestamps; set message.timestamp.type=CreateTime there "
            "until the copy is done"
        )


def update_retention(
    target: Cluster, source: Topic, copy: Topic, last_seen: Mapping[str, str]
) -> dict[str, str]:
    """Applies the source's retention settings, and returns them for the next call.

    A value that was set at the target stays until the source's value changes.
    """
    wanted = {key: value for key, value in effective_settings(source).items() if key in RETENTION}
    changes = {}
    for key, value in wanted.items():
        if copy.settings.get(key) == value:
            continue
        if key not in copy.configured or last_seen.get(key, value) != value:
            changes[key] = value
        elif key not in last_seen:
            log(f"{source.name}: keeping {key}={copy.settings[key]}; the source has {value}")
    if changes:
        alter(target, source.name, changes)
    return wanted


def raise_size_limit(target: Cluster, source: Topic, copy: Topic) -> None:
    """Follows the source's limit upwards only, because the source may still hold larger events."""
    if SIZE_LIMIT not in source.configured:
        return
    wanted = min(int(source.settings[SIZE_LIMIT]), SIZE_LIMIT_MAX)
    if wanted <= int(copy.settings[SIZE_LIMIT]):
        return
    try:
        alter(target, source.name, {SIZE_LIMIT: str(wanted)})
    except kafka.KafkaException as error:
        # A target that is not fully upgraded keeps its limit. A larger event is reported later.
        if error.args[0].code() != kafka.KafkaError.INVALID_CONFIG:
            raise


def alter(target: Cluster, topic: str, changes: Mapping[str, str]) -> None:
    entries = [
        ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
        for key, value in changes.items()
    ]
    resource = ConfigResource(ResourceType.TOPIC, topic, incremental_configs=entries)
    only(target.admin.incremental_alter_configs([resource], request_timeout=target.timeout_s))
    for key, value in changes.items():
        log(f"{topic}: set {key}={value}")
