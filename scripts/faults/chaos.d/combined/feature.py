"""The interface through which a feature joins the workload."""

import itertools
import random
import time
from collections.abc import Callable, Iterable, Mapping, Sequence

from .clients import Client, Cluster, Publisher, to_finding
from .ledger import Event, Finding, Ledger, Record, check_findings, compare
from .monitoring import Metrics

PARTITIONS = 3
KEYS = 30
# How far the cluster's time may be from the true time, even while one node's clock is wrong.
CLOCK_ERROR_S_MAX = 5
UNFINISHED = ("ready", "in_flight", "delayed", "dead_lettering", "stuck")


class Logs:
    """The topics' committed records at one quiet point. Reads each topic once."""

    def __init__(self, operator: Client):
        self.operator = operator
        self.topics: dict[str, list[Record]] = {}

    def read(self, topic: str) -> list[Record]:
        if topic not in self.topics:
            self.topics[topic] = self.operator.read(topic)
        return self.topics[topic]

    def of(self, topic: str, kind: str) -> list[Record]:
        """Returns one kind of event from a topic that features share."""
        return [it for it in self.read(topic) if it.event.id.startswith(f"{kind}-")]


class Feature:
    """A feature's clients and checks. Every hook is optional.

    At a quiet point, the workload pauses the `producers` and waits until nothing is `unfinished`. It
    then calls `catch_up`, waits again, calls `verify`, and compares `figures`, `alerts` and
    `attention`.
    """

    # The user as which the feature's clients run, and all that it may do.
    name: str
    permissions: Sequence[str]
    # Whether its processes are killed and paused at random while the producers run.
    has_process_faults = False

    def __init__(self, cluster: Cluster, seed: int):
        self.client = Client(cluster, self.name)
        self.operator = Client(cluster, "operator")
        self.random = random.Random(f"{seed} {self.name}")
        self.ledger = Ledger()
        self.numbers = itertools.count()
        # Found under load, and reported at the next quiet point.
        self.violations: list[str] = []

    def create(self) -> None:
        """Creates topics, queues and schemas. After a restore, they come from the backup instead."""

    def producers(self) -> Mapping[str, Callable[[], None]]:
        """Returns functions to call about once a second, each in its own thread."""
        return {}

    def workers(self) -> Mapping[str, Callable[[], None]]:
        """Returns functions to call continuously, also at quiet points."""
        return {}

    def processes(self) -> Mapping[str, Callable[[], list[str]]]:
        """Returns the commands of processes to keep running. NAME and NAME.N append to NAME.out."""
        return {}

    def operations(self) -> Mapping[str, Callable[..., None]]:
        """Returns what a step can call with `workload operate NAME`. Features may share a name."""
        return {}

    def conditions(self) -> Mapping[str, Callable[..., Iterable[str]]]:
        """Returns what a step can wait for with `workload expect NAME`. Each yields differences."""
        return {}

    def unfinished(self) -> Iterable[str]:
        """Yields the work that the cluster or the workers still have to do."""
        return ()

    def catch_up(self) -> None:
        """Does the work that is left for quiet points."""

    def verify(self, logs: Logs) -> Iterable[str]:
        """Yields the differences between the cluster's contents and the ledger."""
        return ()

    def figures(self, metrics: Metrics) -> Iterable[str]:
        """Yields the reported figures that disagree with the ledger. Polled, because they may lag."""
        return ()

    def alerts(self) -> Mapping[str, bool]:
        """Returns the alerts that may fire, and whether each has to."""
        return {}

    def attention(self) -> Mapping[Finding, bool]:
        """Returns what may be reported as needing attention, and whether each has to be."""
        return {}

    def on_resume(self) -> None:
        """Called at the start of each round, before the producers run."""

    def on_stop(self) -> None:
        """Called when all clients have stopped, which may continue on another cluster."""
        self.client.disconnect()

    def on_backup(self) -> None:
        """Called when a backup has finished, or a standby has received its last event."""

    def on_restore(self, backup_started_at: float) -> None:
        """Called when a new cluster holds the last backup, before any client runs."""
        self.ledger.rewind(backup_started_at)

    def on_failover(self, recovery_point: float) -> None:
        """Called when a standby has taken over, before any client runs."""
        self.on_restore(recovery_point)

    def create_topic(self, topic: str, *settings: str) -> None:
        self.operator.run(
            "topic",
            "create",
            topic,
            f"--partitions={PARTITIONS}",
            *(f"-c{it}" for it in settings),
        )

    def new_event(self, kind: str) -> Event:
        name = f"{kind}-{next(self.numbers)}"
        return Event(name, f"customer-{self.random.randrange(KEYS)}", name.encode())

    def publish(
        self, publisher: Publisher, topic: str, events: Sequence[Event]
    ) -> None:
        for it in events:
            self.ledger.send(it, time.monotonic())
        for it, position in zip(events, publisher(topic, events), strict=True):
            self.ledger.acknowledge(it, time.monotonic(), position)

    def verify_log(self, log: Sequence[Record]) -> Iterable[str]:
        yield from self.ledger.check_log(log)
        self.ledger.observe(log, time.monotonic())

    def feature_level(self) -> int:
        return int(self.operator.query("cluster", "info")["feature_level"])

    def queue_counts(self, queue: str) -> dict[str, int]:
        counts: dict[str, int] = next(
            it for it in self.operator.query("queue", "list") if it["name"] == queue
        )
        return counts

    def compare_queue(
        self, metrics: Metrics, queue: str, **expected: int
    ) -> Iterable[str]:
        """Compares the CLI's counts and the metrics with `expected`, in which 0 is the default."""
        counts = self.queue_counts(queue)
        for state in (*UNFINISHED, "dead_lettered", "dropped", "expired"):
            series = (
                "highwater_queue_messages"
                if state in UNFINISHED
                else "highwater_queue_unhandled_messages"
            )
            count = expected.get(state, 0)
            yield from compare(f"'{state}' of queue {queue}", counts[state], count)
            yield from compare(
                f"{series} ({queue}, {state})",
                metrics.total(series, queue=queue, state=state),
                count,
            )

    def compare_lag(self, metrics: Metrics, group: str, expected: int) -> Iterable[str]:
        series = "highwater_group_lag_records"
        yield from compare(
            f"the lag of group {group}",
            self.operator.query("group", "lag", group)["lag"],
            expected,
        )
        yield from compare(
            f"{series} ({group})", metrics.total(series, group=group), expected
        )

    def compare_losses(
        self, path: str, *expected: Finding, events: int | None = None
    ) -> Iterable[str]:
        """Compares the preview at `path` with `expected`. Consumers that lose nothing are ignored."""
        preview = self.operator.http("GET", path)
        losses = (to_finding(it) for it in preview["losses"] if it["count"] != 0)
        yield from check_findings(path, losses, dict.fromkeys(expected, True))
        if events is not None:
            yield from compare(f"'events' of {path}", preview["events"], events)
