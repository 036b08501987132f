"""Verifies and switches mirrors, and compares each report with both clusters' contents.

The mirror is either a standby's copy of the cluster, or the cluster's copy of a single node whose
topics are named `legacy.*`.
"""

import json
import logging
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from .clients import Client, Cluster, RequestFailed
from .feature import Feature
from .ledger import Record, violation
from .verification import (
    DIFFERENCES,
    Contents,
    Letter,
    Schedule,
    Truth,
    check_false_alarms,
    check_omissions,
    check_unmixed,
    check_waiting,
    named_topics,
)

# Retention and compaction delete their records at different times in the two clusters.
UNEQUAL_TOPICS = ("claims", "clicks", "profiles")
# The queues whose workers reject events.
LETTER_QUEUES = ("shipping", "packing", "tracking")
CLI_EXIT_FAILED = 1

logger = logging.getLogger(__name__)


def read_waiting(client: Client) -> Contents:
    queues = (it for it in client.query("queue", "list") if it["name"] in LETTER_QUEUES)
    return Contents(
        letters={
            Letter(queue["name"], it["partition"], it["offset"])
            for queue in queues
            for it in client.query("queue", "dead-letters", queue["name"])
        },
        schedules={
            Schedule(it["topic"], it["id"], it["at_ms"])
            for it in client.query("schedule", "list")
        },
    )


def read_topics(client: Client, prefix: str) -> Contents:
    names = (it["name"] for it in client.query("topic", "list"))
    topics = [it for it in names if it.startswith(prefix)]
    return Contents(
        ends={it: sum(client.ends(it).values()) for it in topics},
        logs={it: client.read(it) for it in topics if it not in UNEQUAL_TOPICS},
    )


class Mirrors(Feature):
    name = "mirrors"
    permissions = ()

    def __init__(self, cluster: Cluster, seed: int, others: Sequence[Feature]):
        super().__init__(cluster, seed)
        self.ledgers = [self.ledger, *(it.ledger for it in others)]
        self.source = self.target = self.operator
        self.mirror = self.prefix = ""
        # What the source held when it was last read, and before it was rolled back.
        self.recorded, self.undone = Contents(), Contents()
        # What waited at the source before the recovery point, if its clients kept running.
        self.waiting: Contents | None = None
        self.recovery_point_ms = 0

    def connect(self, mirror: str, source: Client, target: Client, prefix: str) -> None:
        self.mirror, self.prefix = mirror, prefix
        self.source, self.target = source, target
        self.undone, self.waiting = Contents(), None

    def add_standby(self, *nodes: str) -> None:
        standby = Client(self.operator.cluster.with_nodes(nodes), "standby")
        self.connect("primary", self.operator, standby, "")

    def add_legacy(self, *nodes: str) -> None:
        source = Client(self.operator.cluster.with_nodes(nodes), "legacy")
        self.connect("legacy", source, self.operator, "legacy.")

    def publish_legacy(self, *batches: str) -> None:
        """Takes each batch as TOPIC=COUNT."""
        for topic, count in (it.split("=") for it in batches):
            self.source.run("topic", "create", topic, "--if-not-exists")
            events = [self.new_event("legacy") for _ in range(int(count))]
            self.publish(self.source.publish_rust, topic, events)
        self.record_source()

    def remember_history(self) -> None:
        self.undone = self.recorded

    def note_waiting(self) -> Iterable[str]:
        self.waiting = read_waiting(self.source)
        return ()

    def record_source(self) -> Iterable[str]:
        recorded, waiting = (
            read_topics(self.source, self.prefix),
            read_waiting(self.source),
        )
        earlier = self.waiting or waiting
        recorded.letters = waiting.letters & earlier.letters
        recorded.schedules = waiting.schedules & earlier.schedules
        self.recorded = recorded
        return ()

    def truth(self, topics: Sequence[str]) -> Truth:
        """Reads the copy. No `topics` means all."""
        copy = read_topics(self.target, self.prefix)
        source = self.recorded
        if source.letters:
            copy.letters = read_waiting(self.target).letters
        if topics:
            source = Contents(
                ends={it: source.ends[it] for it in topics},
                logs={it: source.logs[it] for it in topics},
                schedules={it for it in source.schedules if it.topic in topics},
            )
        epoch_s = time.time() - time.monotonic()
        committed_ms = {
            Record(it.event, it.position): (epoch_s + it.acknowledged_at) * 1000
            for ledger in self.ledgers
            # The producers may be adding writes.
            for it in ledger.writes.copy().values()
            if it.position
        }
        return Truth(source, copy, committed_ms, is_exact=self.waiting is None)

    def command(self, name: str, topics: Sequence[str], *exit_codes: int) -> Any:
        selection = (f"--topics={it}" for it in topics)
        result = self.target.query(
            "mirror", name, self.mirror, *selection, exit_codes=(0, *exit_codes)
        )
        logger.info("mirror %s %s: %s", name, topics, json.dumps(result))
        return result

    def check_safety(self, command: str, report: Any, truth: Truth) -> None:
        """Checks what must hold for every report, also while the mirror is catching up."""
        found = list(check_omissions(report, truth))
        for topic, log in self.undone.logs.items():
            found += check_unmixed(
                truth.copy.logs[topic], log, self.recorded.logs[topic]
            )
        self.violations += (f"mirror {command}: {it}" for it in found)

    def verified(self, *different: str) -> Iterable[str]:
        """Waits until exactly the topics `different` differ from an idle source, and are reported."""
        report = self.command("verify", (), CLI_EXIT_FAILED)
        truth = self.truth(())
        self.check_safety("verify", report, truth)
        yield from check_false_alarms(report, truth)
        yield from check_waiting(report, truth)
        yield from violation(
            "topics are not copied", truth.different_topics().difference(different)
        )
        yield from violation(
            "differences are not reported",
            set(different) - named_topics(report, DIFFERENCES - {"offsets_behind"}),
        )
        if not report["current"] or not (different or report["can_promote"]):
            yield f"the verification does not settle: {json.dumps(report)}"

    def switch(self, command: str, topics: Sequence[str]) -> Truth:
        report = self.command(command, topics)["verification"]
        if report is None:
            raise RequestFailed(f"mirror {command} printed no verification")
        truth = self.truth(topics)
        self.check_safety(command, report, truth)
        found = [*check_false_alarms(report, truth), *check_waiting(report, truth)]
        if report["recovery_point_ms"] is None:
            found.append("there is no recovery point")
        self.violations += (f"mirror {command}: {it}" for it in found)
        self.recovery_point_ms = report["recovery_point_ms"] or 0
        return truth

    def promoted(self, *topics: str) -> Iterable[str]:
        different = self.switch("promote", topics).different_topics()
        self.violations += violation(
            "promoted topics differ from the source", different
        )
        return ()

    def failed_over(self) -> Iterable[str]:
        self.switch("failover", ())
        return ()

    def promotion_refused(self, topic: str, pattern: str = "") -> Iterable[str]:
        """Waits for an error that names `topic`, and not for one that leaves the outcome open."""
        try:
            self.command("promote", (pattern or topic,))
        except RequestFailed as error:
            return () if f"topic '{topic}'" in str(error) else (str(error),)
        self.violations.append(f"{topic} was promoted, but differs from the source")
        return ()

    def operations(self) -> Mapping[str, Callable[..., None]]:
        return {
            "add_standby": self.add_standby,
            "add_legacy": self.add_legacy,
            "publish_legacy": self.publish_legacy,
            "remember_history": self.remember_history,
        }

    def conditions(self) -> Mapping[str, Callable[..., Iterable[str]]]:
        """All of these can be repeated after a failed request."""
        return {
            "waiting_noted": self.note_waiting,
            "source_recorded": self.record_source,
            "verified": self.verified,
            "promoted": self.promoted,
            "promotion_refused": self.promotion_refused,
            "failed_over": self.failed_over,
        }
