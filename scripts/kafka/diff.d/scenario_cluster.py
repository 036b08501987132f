"""Controls the three nodes of one cluster, and finds out which node has which role.

Roles are read with single requests, because a client library would answer from its cache.
"""

import time
from collections.abc import Callable
from contextlib import closing
from typing import Any, Self, TextIO

from wire import Closed, Connection

OFFSETS_TOPIC = "__consumer_offsets"
TOPIC_RESOURCE = 2
PREFERRED_ELECTION = 0
WAIT_S_MAX = 90
START_S_MAX = 300


class Stuck(Exception):
    """The cluster did not reach a state that the scenario needs in order to continue."""


def until[T](what: str, attempt: Callable[[], T | None], timeout_s: float = WAIT_S_MAX) -> T:
    """Returns the first result of `attempt` that is true."""
    deadline = time.monotonic() + timeout_s
    while True:
        try:
            if result := attempt():
                return result
        except (OSError, Closed):
            pass  # The node is starting or stopping.
        if time.monotonic() > deadline:
            raise Stuck(f"timed out waiting for {what}")
        time.sleep(0.2)


class Supervisor:
    """The shell script that owns the processes. See `serve_requests` in scenarios.sh."""

    def __init__(self, requests: TextIO, replies: TextIO):
        self.requests = requests
        self.replies = replies

    def call(self, *words: object) -> None:
        print(*words, file=self.requests, flush=True)
        if not self.replies.readline():
            raise SystemExit("the supervising script has exited")


class Cluster:
    def __init__(self, name: str, bootstrap: str, supervisor: Supervisor):
        self.name = name
        self.bootstrap = bootstrap
        self.supervisor = supervisor
        self.addresses = dict(enumerate(bootstrap.split(","), start=1))
        self.stopped: int | None = None

    def __enter__(self) -> Self:
        self.supervisor.call(self.name, "start", *self.addresses)
        self.await_in_sync()
        # Both brokers create the offsets topic on first use.
        self.coordinator("any")
        self.await_in_sync()
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.live_nodes():
            self.supervisor.call(self.name, "stop", node, "KILL")

    def live_nodes(self) -> list[int]:
        return [node for node in self.addresses if node != self.stopped]

    def request(self, api: str, version: int, node: int | None = None, **fields: object) -> Any:
        with closing(Connection(self.addresses[node or self.live_nodes()[0]])) as connection:
            connection.send(api, version, fields)
            return connection.receive()

    def metadata(self, topic: str | None, node: int | None = None) -> Any:
        topics = topic and [{"name": topic}]
        return self.request("Metadata", 9, node, topics=topics, allow_auto_topic_creation=False)

    def partitions(self, topic: str, node: int | None = None) -> list[Any]:
        found = self.metadata(topic, node)["topics"][0]["partitions"]
        return sorted(found, key=lambda partition: partition["partition_index"])

    def setting(self, node: int, topic: str, key: str) -> str | None:
        resource = {"resource_type": TOPIC_RESOURCE, "resource_name": topic, "configuration_keys": [key]}
        response = self.request("DescribeConfigs", 1, node, resources=[resource], include_synonyms=False)
        return next((config["value"] for config in response["results"][0]["configs"]), None)

    def coordinator(self, group: str) -> int:
        def find() -> int | None:
            node = self.request("FindCoordinator", 1, key=group, key_type=0)["node_id"]
            return node if node in self.live_nodes() else None

        return until("a coordinator", find)

    def await_in_sync(self) -> None:
        """Waits until every node reports all nodes, and all replicas as in sync."""

        def is_in_sync(node: int) -> bool:
            metadata = self.metadata(None, node)
            return len(metadata["brokers"]) == len(self.addresses) and all(
                partition["leader_id"] > 0 and len(partition["isr_nodes"]) == len(partition["replica_nodes"])
                for topic in metadata["topics"]
                for partition in topic["partitions"]
            )

        until("all replicas to be in sync", lambda: all(map(is_in_sync, self.addresses)), START_S_MAX)

    def stop(self, node: int, signal: str) -> None:
        """Stops a node, and waits until the others no longer list it."""
        self.supervisor.call(self.name, "stop", node, signal)
        self.stopped = node

        def is_listed(by: int) -> bool:
            return any(broker["node_id"] == node for broker in self.metadata(OFFSETS_TOPIC, by)["brokers"])

        until("the node to leave the metadata", lambda: not any(map(is_listed, self.live_nodes())))

    def start_stopped(self) -> None:
        if self.stopped:
            self.supervisor.call(self.name, "start", self.stopped)
            self.stopped = None
            self.await_in_sync()

    def elect_preferred(self, topic: str, index: int) -> int:
        """Returns the partition's error code."""
        wanted = [{"topic": topic, "partitions": [index]}]
        response = self.request(
            "ElectLeaders", 2, election_type=PREFERRED_ELECTION, topic_partitions=wanted, timeout_ms=10_000
        )
        results = response["replica_election_results"]
        return int(response["error_code"] or results[0]["partition_result"][0]["error_code"])

    def move_coordinator(self, group: str) -> None:
        """Moves the leadership of every offsets partition off the group's coordinator."""
        coordinator = self.coordinator(group)
        for partition in self.partitions(OFFSETS_TOPIC):
            if partition["leader_id"] == coordinator:
                replicas = sorted(partition["replica_nodes"], key=lambda node: node == coordinator)
                self.move_leader(OFFSETS_TOPIC, partition["partition_index"], replicas)

    def move_leader(self, topic: str, index: int, replicas: list[int]) -> None:
        def attempt() -> bool:
            if self.name == "kafka":
                topics = [{"name": topic, "partitions": [{"partition_index": index, "replicas": replicas}]}]
                self.request("AlterPartitionReassignments", 0, timeout_ms=10_000, topics=topics)
                self.elect_preferred(topic, index)
            else:
                # Unlike a reassignment, this also works with the released versions.
                self.supervisor.call(self.name, "transfer", topic, index, replicas[0])
            return all(self.partitions(topic, node)[index]["leader_id"] == replicas[0] for node in self.live_nodes())

        until("the leader to move", attempt)
