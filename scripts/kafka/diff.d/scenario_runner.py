"""Runs one scenario against one cluster, and returns what the clients observed at each step."""

import json
from contextlib import closing
from typing import assert_never

from confluent_kafka import KafkaException
from scenario_clients import error_name
from scenario_cluster import Cluster, Stuck, until
from scenario_group import Group
from scenario_steps import (
    ClusterStep,
    DescribeReplicas,
    ElectPreferred,
    GroupStep,
    MoveCoordinator,
    Observation,
    Scenario,
    StartNode,
    StopNode,
    TopicStep,
)
from scenario_topics import Topics
from wire import Closed


def run(scenario: Scenario, cluster: Cluster) -> list[Observation]:
    """If a step cannot finish, its observation has the key `stuck`, and is the last one."""
    topics = Topics(cluster, scenario.name)
    observations: list[Observation] = []
    with closing(Group(cluster, topics, scenario)) as group:
        for step in scenario.steps:
            observation: Observation = {}
            try:
                if isinstance(step, TopicStep):
                    observation = topics.run(step)
                elif isinstance(step, GroupStep):
                    observation = group.run(step)
                else:
                    observation = run_cluster_step(step, cluster, group.id)
                if group.is_in_use:
                    has_settled = group.settle()
                    observation["group"] = group.observe()
                    if not has_settled:
                        raise Stuck("timed out waiting for the group to settle")
            except Stuck as exception:
                observation["stuck"] = str(exception)
            except KafkaException as exception:
                observation["stuck"] = error_name(exception)
            except (OSError, Closed):
                observation["stuck"] = "a node closed the connection, or does not respond"
            # The same types as in a recording.
            observations.append(json.loads(json.dumps(observation)))
            if "stuck" in observation:
                break
        cluster.start_stopped()
    # Idle topics would slow down the restarts of later scenarios.
    for topic in (*topics.partition_counts, topics.barrier_topic):
        topics.delete(topic)
    return observations


def run_cluster_step(step: ClusterStep, cluster: Cluster, group: str) -> Observation:
    match step:
        case StopNode("coordinator", _, signal):
            cluster.stop(cluster.coordinator(group), signal)
        case StopNode(role, topic, signal):
            partition = cluster.partitions(topic)[0]
            cluster.stop(partition["leader_id"] if role == "leader" else partition["replica_nodes"][0], signal)
        case StartNode():
            cluster.start_stopped()
        case MoveCoordinator():
            cluster.move_coordinator(group)
        case ElectPreferred(topic):
            return {"error_code": cluster.elect_preferred(topic, 0)}
        case DescribeReplicas(topic):
            return describe_replicas(cluster, topic)
        case _:
            assert_never(step)
    return {}


def describe_replicas(cluster: Cluster, topic: str) -> Observation:
    live = set(cluster.live_nodes())

    def is_current() -> bool:
        return all(
            it["leader_id"] in live and set(it["isr_nodes"]) == live.intersection(it["replica_nodes"])
            for it in cluster.partitions(topic)
        )

    until("every partition to have a leader, and its live replicas in sync", is_current)
    partitions = cluster.partitions(topic)
    return {
        "replicas": max(len(it["replica_nodes"]) for it in partitions),
        "reports_offline_replicas": all(set(it["offline_replicas"]) == set(it["replica_nodes"]) - live for it in partitions),
    }
