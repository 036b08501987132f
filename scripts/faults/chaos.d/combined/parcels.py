"""Keyed jobs for a worker of the Python or the TypeScript library.

The worker is `tools/chaos.* QUEUE TOPIC` in the library's folder. It retries the first delivery of a
job that has `fail` set. Otherwise it publishes one event to TOPIC, whose ID is the job's with a random
suffix, prints that event's ID, key and position as a line of JSON, and acknowledges the job. An ID
that appears twice in TOPIC was therefore duplicated by the library.
"""

import json
import os
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path

from .clients import Cluster, Port, to_json, to_position
from .feature import UNFINISHED, Feature, Logs
from .ledger import Event, Ledger, Position, check_queue
from .monitoring import Metrics
from .shipping import QUEUE_SETTINGS

LIBRARIES = Path(__file__).parents[4] / "client"
JOBS_PER_CALL = 5
FAILING_SHARE = 0.2


class Parcels(Feature, ABC):
    def __init__(self, cluster: Cluster, seed: int):
        super().__init__(cluster, seed)
        self.output_topic = f"{self.name}.done"
        self.permissions = (
            f"publish topic {self.name}",
            f"consume topic {self.name}",
            f"consume queue {self.name}",
            f"publish topic {self.output_topic}",
        )
        self.reports = cluster.folder / f"{self.name}.out"
        self.read_lines = 0
        self.outputs = Ledger()
        self.handled: list[str] = []
        self.finished: set[str] = set()

    @abstractmethod
    def program(self) -> list[str]: ...

    def create(self) -> None:
        self.create_topic(self.name)
        self.create_topic(self.output_topic)
        self.operator.run(
            "queue", "create", self.name, f"--topic={self.name}", *QUEUE_SETTINGS
        )

    def new_job(self) -> Event:
        event = self.new_event("parcel")
        data = {"id": event.id, "fail": self.random.random() < FAILING_SHARE}
        return event._replace(value=json.dumps(data).encode())

    def publish_typed(self, topic: str, events: Sequence[Event]) -> list[Position]:
        kind = {"key": "ce_type", "value": "parcel"}
        body = [
            to_json(it) | {"headers": [{"key": "id", "value": it.id}, kind]}
            for it in events
        ]
        positions = self.client.http("POST", f"/v1/topics/{topic}/batch", body)
        return list(map(to_position, positions))

    def produce(self) -> None:
        jobs = [self.new_job() for _ in range(JOBS_PER_CALL)]
        self.publish(self.publish_typed, self.name, jobs)

    def producers(self) -> Mapping[str, Callable[[], None]]:
        return {"HTTP": self.produce}

    def command(self) -> list[str]:
        servers = ",".join(self.client.cluster.addresses(Port.GRPC).values())
        return [
            "env",
            f"HIGHWATER_SERVERS={servers}",
            f"HIGHWATER_API_KEY_FILE={self.client.key_file}",
            *self.program(),
            self.name,
            self.output_topic,
        ]

    def processes(self) -> Mapping[str, Callable[[], list[str]]]:
        return {self.name: self.command}

    def add_partition(self) -> None:
        topic = self.operator.query("topic", "describe", self.output_topic)
        count = len(topic["partitions"]) + 1
        self.operator.run("topic", "alter", self.output_topic, f"--partitions={count}")

    def operations(self) -> Mapping[str, Callable[[], None]]:
        return {"add_partitions": self.add_partition}

    def unfinished(self) -> Iterable[str]:
        counts = self.queue_counts(self.name)
        if any(counts[it] != 0 for it in UNFINISHED):
            yield f"the queue is not drained: {counts}"

    def read_reports(self) -> None:
        *lines, _incomplete = self.reports.read_text().split("\n")
        now = time.monotonic()
        for report in map(json.loads, lines[self.read_lines :]):
            event = Event(report["id"], report["key"], report["id"].encode())
            self.outputs.send(event, now)
            self.outputs.acknowledge(event, now, to_position(report))
            self.handled.append(event.id.partition(".")[0])
        self.read_lines = len(lines)

    def verify(self, logs: Logs) -> Iterable[str]:
        self.read_reports()
        jobs, outputs = logs.read(self.name), logs.read(self.output_topic)
        yield from self.verify_log(jobs)
        yield from check_queue(jobs, self.handled, (), (), self.finished)
        self.handled, self.finished = [], {it.event.id for it in jobs}
        # A worker may be killed before it reports an output.
        for it in outputs:
            if it.event.id not in self.outputs.writes:
                self.outputs.send(it.event, time.monotonic())
        yield from self.outputs.check_log(outputs)

    def figures(self, metrics: Metrics) -> Iterable[str]:
        return self.compare_queue(metrics, self.name)

    def on_restore(self, backup_started_at: float) -> None:
        super().on_restore(backup_started_at)
        self.read_reports()
        self.outputs.rewind(backup_started_at)


class PythonParcels(Parcels):
    name = "parcels-python"

    def program(self) -> list[str]:
        return [os.environ["LIBRARY_PYTHON"], str(LIBRARIES / "python/tools/chaos.py")]


class TypeScriptParcels(Parcels):
    name = "parcels-typescript"

    def program(self) -> list[str]:
        return ["node", str(LIBRARIES / "typescript/tools/chaos.mjs")]
