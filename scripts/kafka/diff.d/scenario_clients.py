"""What the clients of all scenarios share: their settings, and which errors they retry."""

import time
from collections.abc import Callable
from typing import Any

from confluent_kafka import KafkaException
from scenario_cluster import WAIT_S_MAX, Cluster

OK = "OK"
# Whether a client meets one of these depends on timing, and every application retries them.
TRANSIENT_ERRORS = frozenset(
    {
        "_ALL_BROKERS_DOWN",
        "_DESTROY_BROKER",
        "_TIMED_OUT",
        "_TIMED_OUT_QUEUE",
        "_TRANSPORT",
        "_WAIT_COORD",
        "COORDINATOR_LOAD_IN_PROGRESS",
        "COORDINATOR_NOT_AVAILABLE",
        "LEADER_NOT_AVAILABLE",
        "NOT_CONTROLLER",
        "NOT_COORDINATOR",
        "NOT_LEADER_FOR_PARTITION",
        "REQUEST_TIMED_OUT",
    }
)


def client_settings(cluster: Cluster) -> dict[str, Any]:
    return {
        "bootstrap.servers": cluster.bootstrap,
        "log_level": 0,
        "allow.auto.create.topics": False,
        "topic.metadata.refresh.interval.ms": 1000,
        "reconnect.backoff.max.ms": 1000,
    }


def error_name(exception: KafkaException) -> str:
    return str(exception.args[0].name())


def retrying[T](call: Callable[[], T]) -> T:
    """Repeats `call` while it fails with a transient error."""
    deadline = time.monotonic() + WAIT_S_MAX
    while True:
        try:
            return call()
        except KafkaException as exception:
            if error_name(exception) not in TRANSIENT_ERRORS or time.monotonic() > deadline:
                raise
        time.sleep(0.2)


def outcome(call: Callable[[], object]) -> str:
    """Returns `OK`, or the name of the error that `call` ends with."""
    try:
        retrying(call)
    except KafkaException as exception:
        return error_name(exception)
    return OK


def result(futures: dict[Any, Any]) -> Any:
    """Waits for an admin request, and returns the result for its first item."""
    first, *_ = (future.result() for future in futures.values())
    return first
