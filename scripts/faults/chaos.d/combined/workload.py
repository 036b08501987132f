"""Runs all features together, and checks them at quiet points."""

import json
import re
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from .archive import Archive, check_stored
from .billing import Billing
from .claims import Claims
from .clicks import Clicks
from .clients import Client, Cluster, Port, RequestFailed, request, to_finding
from .exports import Exports
from .feature import Feature, Logs
from .fees import Fees
from .labels import Labels
from .ledger import EXAMPLES_MAX, Finding, check_findings, compare, violation
from .mirrors import Mirrors
from .monitoring import Metrics, firing_alerts
from .notices import Notices
from .orders import Orders
from .parcels import PythonParcels, TypeScriptParcels
from .partner import Partner
from .priority import Priority
from .privacy import Privacy
from .profiles import Profiles
from .reports import Reports
from .returns import Returns
from .schedules import Reminders, Renewals, Ticks
from .shipping import Packing, Shipping
from .tasks import Process, Task
from .tracking import Tracking
from .vault import Vault

POLL_INTERVAL_S = 0.25
CLI_EXIT_UNHEALTHY = 10
# Depends on the machine's disk, not on the ledger.
IGNORED_ALERTS = {"HighwaterDiskFullSoon"}


def scrape(cluster: Cluster) -> Metrics:
    addresses = cluster.addresses(Port.METRICS)
    return Metrics(
        {
            node: request(it, "GET", "/metrics", None, {})
            for node, it in addresses.items()
        }
    )


class Workload:
    """Its public methods are the commands of `workload` in `combined-load.sh`."""

    def __init__(
        self, cluster: Cluster, promtool: Path, seed: int, rate: int, deadline_s: int
    ):
        self.cluster = cluster
        self.promtool = promtool
        self.deadline_s = deadline_s
        self.operator = Client(cluster, "operator")
        self.archive = Archive(cluster, seed)
        # A feature comes after those whose output it uses.
        self.features: list[Feature] = [
            Orders(cluster, seed, rate),
            Billing(cluster, seed),
            Fees(cluster, seed),
            Shipping(cluster, seed),
            Packing(cluster, seed),
            Labels(cluster, seed),
            Priority(cluster, seed),
            PythonParcels(cluster, seed),
            TypeScriptParcels(cluster, seed),
            Tracking(cluster, seed),
            Reminders(cluster, seed),
            Renewals(cluster, seed),
            Ticks(cluster, seed),
            Profiles(cluster, seed),
            Clicks(cluster, seed),
            Claims(cluster, seed),
            Reports(cluster, seed),
            Exports(cluster, seed),
            Partner(cluster, seed),
            Returns(cluster, seed),
            Vault(cluster, seed),
            Privacy(cluster, seed),
            Notices(cluster, seed),
            self.archive,
        ]
        self.mirrors = Mirrors(cluster, seed, self.features)
        self.features.append(self.mirrors)
        self.producers: list[Task] = []
        self.workers: list[Task] = []
        self.processes: list[Process] = []
        self.faulty_processes: list[Process] = []
        for it in self.features:
            self.producers += (
                Task(f"{it.name} ({name})", call, 1)
                for name, call in it.producers().items()
            )
            self.workers += (
                Task(f"{it.name} ({name})", call, 0)
                for name, call in it.workers().items()
            )
            processes = [
                Process(name, command, cluster.folder)
                for name, command in it.processes().items()
            ]
            self.processes += processes
            if it.has_process_faults:
                self.faulty_processes += processes
        self.tasks = [*self.producers, *self.workers, *self.processes]
        # The scrape from the start of the round, with which alerts compare.
        self.baseline = Metrics({})
        self.backup_started_at = 0.0
        self.expects_denials = False
        self.violation_count = 0

    def set_nodes(self, *nodes: str) -> None:
        """Takes each node as ID:HOST:PORT."""
        self.cluster.nodes = self.cluster.with_nodes(nodes).nodes

    def create(self) -> None:
        self._add_users()
        for it in self.features:
            it.create()
        self.baseline = scrape(self.cluster)

    def resume(self) -> None:
        for it in self.features:
            self._retry(it.name, it.on_resume)
        self.start()

    def start(self) -> None:
        for it in self.tasks:
            if not it.thread.is_alive():
                it.start()
        for process in self.faulty_processes:
            process.quiet.clear()
        self.expect_progress()

    def stop(self) -> None:
        self._stop(self.tasks)
        for it in self.features:
            it.on_stop()

    def drain(self) -> None:
        """Stops the clients once the workers have finished. Dead letters keep waiting."""
        self._stop(self.producers)
        for it in self.features:
            self._until(it.name, it.unfinished)
        self.stop()

    def operate(self, name: str, *arguments: str) -> None:
        operations = [
            it.operations()[name] for it in self.features if name in it.operations()
        ]
        assert operations, f"no feature has the operation {name}"
        for operation in operations:
            operation(*arguments)

    def expect(self, name: str, *arguments: str) -> None:
        """Waits for a feature's condition, and exits without it, because the step depends on it."""
        [feature] = (it for it in self.features if name in it.conditions())
        condition = partial(feature.conditions()[name], *arguments)
        if not self._until(feature.name, condition):
            self._report(feature.name, feature.violations[:EXAMPLES_MAX])
            sys.exit(1)

    def kill_workers(self) -> None:
        for it in self.processes:
            it.killing.set()

    def backup_started(self) -> None:
        self.backup_started_at = time.monotonic()

    def backup_finished(self) -> None:
        for it in self.features:
            it.on_backup()

    def restored(self) -> None:
        self._add_users()
        for it in self.features:
            self._retry(it.name, partial(it.on_restore, self.backup_started_at))
        self.baseline = scrape(self.cluster)
        self.start()

    def switched(self) -> None:
        age_s = time.time() - self.mirrors.recovery_point_ms / 1000
        recovery_point = time.monotonic() - age_s
        self._add_keys()
        for it in self.features:
            self._retry(it.name, partial(it.on_failover, recovery_point))
        self.baseline = scrape(self.cluster)
        self.start()

    def expect_tiering(self) -> None:
        """Waits until some events are only in the object store."""
        self._until(self.archive.name, self.archive.unfinished)

    def expect_uploads(self) -> None:
        """Waits until orders that are published from now on have moved to the object store."""
        self._retry(self.archive.name, self.archive.on_resume)
        self.expect_publishing()
        self._await_stored(self.operator, "orders")

    def expect_stored(self, topic: str, *nodes: str) -> None:
        """Waits until the cluster of `nodes` has moved all of `topic` to the object store."""
        self._await_stored(Client(self.cluster.with_nodes(nodes), "operator"), topic)

    def _await_stored(self, client: Client, topic: str) -> None:
        ends: dict[int, int] = {}
        self._retry(self.archive.name, lambda: ends.update(client.ends(topic)))
        self._until(self.archive.name, partial(check_stored, client, topic, ends))

    def expect_progress(self) -> None:
        """Waits until every client has succeeded again, so that no check passes for lack of load."""
        self._await_success(self.producers + self.workers)

    def expect_publishing(self) -> None:
        """Like `expect_progress` without the workers, whose jobs may be in an unreachable store."""
        self._await_success(self.producers)

    def _await_success(self, tasks: Sequence[Task]) -> None:
        now = time.monotonic()
        self._until(
            "clients",
            lambda: (
                f"{it.name} makes no progress; its last error: {it.last_error}"
                for it in tasks
                if it.succeeded_at < now
            ),
        )

    def excuse_denials(self) -> None:
        """Accepts denials in this round, because a step revokes a permission."""
        self.expects_denials = True

    def expect_problem(self, node: str, word: str, alert: str) -> None:
        """Waits until health names `node` in a problem with `word`, and `alert` fires for that node alone."""

        def differences() -> Iterable[str]:
            health = self._health()
            if not any(
                word in it and re.search(rf"\bnode {node}\b", it)
                for it in health["problems"]
            ):
                yield f"health does not report the {word} of node {node}: {json.dumps(health)}"
                return
            firing = [
                it
                for it in self._alerts(scrape(self.cluster))
                if it["alertname"] == alert
            ]
            yield from compare(
                f"the list of nodes with {alert}",
                [it.get("instance") for it in firing],
                [node],
            )

        self._until("monitoring", differences)

    def expect_finding(self, kind: str, alert: str, *nodes: str) -> None:
        """Waits until each of `nodes` reports a finding of `kind`, and their metrics raise `alert`."""
        cluster = self.cluster.with_nodes(nodes)
        client = Client(cluster, "operator")

        def differences() -> Iterable[str]:
            for node in cluster.nodes:
                findings = client.http("GET", "/v1/attention", node=node)["findings"]
                if all(it["kind"] != kind for it in findings):
                    yield f"node {node} does not report {kind}: {json.dumps(findings)}"
                    return
            if all(it["alertname"] != alert for it in self._alerts(scrape(cluster))):
                yield f"{alert} does not fire"

        self._until("monitoring", differences)

    def check(self) -> None:
        """Brings about a quiet point, and exits if it or the round before it had a violation."""
        self.expect_progress()
        started_at = time.monotonic()
        self._stop(self.producers)
        self._check_denials()
        for it in self.features:
            if self._until(it.name, it.unfinished):
                self._retry(it.name, it.catch_up)
                self._until(it.name, it.unfinished)
        logs = Logs(self.operator)
        for it in self.features:
            self._verify(it, logs)
        if not self.violation_count:
            self._until("monitoring", self._compare_monitoring)
        if self.violation_count:
            self._save_evidence(logs)
            sys.exit(1)
        orders, letters = (
            len(logs.read(it)) for it in ("orders", "shipping.dead-letter")
        )
        took_s = time.monotonic() - started_at
        print(
            f"  the ledger agrees: {orders} orders, {letters} dead letters (checked in {took_s:.0f} s)",
            file=sys.stderr,
        )

    def _check_denials(self) -> None:
        for it in self.tasks:
            if not self.expects_denials:
                self._report(
                    "clients", violation("permitted requests were denied", it.denials)
                )
            it.denials.clear()
        self.expects_denials = False

    def _verify(self, feature: Feature, logs: Logs) -> None:
        self._retry(
            feature.name, lambda: self._report(feature.name, feature.verify(logs))
        )
        self._report(feature.name, feature.violations[:EXAMPLES_MAX])

    def _save_evidence(self, logs: Logs) -> None:
        for it in self.features:
            (self.cluster.folder / f"{it.name}.ledger").write_text(
                "".join(f"{w!r}\n" for w in it.ledger.writes.values())
            )
        for topic, log in logs.topics.items():
            (self.cluster.folder / f"{topic}.records").write_text(
                "".join(f"{it} {it.event.key}\n" for it in log)
            )

    def _compare_monitoring(self) -> list[str]:
        metrics, nodes = scrape(self.cluster), len(self.cluster.nodes)
        health = self._health()
        found = list(violation("health reports problems", health["problems"]))
        found += self._compare_attention(health["attention"])
        for series in "highwater_nodes", "highwater_nodes_alive":
            found += compare(series, metrics.values(series), [nodes] * nodes)
        expected = dict.fromkeys(IGNORED_ALERTS, False)
        for feature in self.features:
            found += feature.figures(metrics)
            expected.update(feature.alerts())
        firing = self._alerts(metrics)
        names = {it["alertname"] for it in firing}
        found += violation(
            "alerts fire without cause",
            (it for it in firing if it["alertname"] not in expected),
        )
        found += violation(
            "alerts do not fire",
            (it for it, required in expected.items() if required and it not in names),
        )
        if not found:
            self.baseline = metrics
        return found

    def _compare_attention(self, from_cli: Any) -> Iterable[str]:
        """Compares the CLI's report, and each node's over HTTP, with what the features expect."""
        expected: dict[Finding, bool] = {}
        for feature in self.features:
            expected.update(feature.attention())
        reports = {"the CLI": from_cli} | {
            f"node {node}": self.operator.http("GET", "/v1/attention", node=node)
            for node in self.cluster.nodes
        }
        for source, report in reports.items():
            findings = map(to_finding, report["findings"] if report else ())
            yield from check_findings(f"attention from {source}", findings, expected)

    def _add_users(self) -> None:
        for it in self.features:
            self.operator.run(
                "user",
                "add",
                it.name,
                *(f"--may={permission}" for permission in it.permissions),
            )
        self._add_keys()

    def _add_keys(self) -> None:
        for it in self.features:
            it.client.key_file.write_text(
                self.operator.query("user", "key", "add", it.name)["key"]
            )

    def _stop(self, tasks: Sequence[Task]) -> None:
        # A worker that stayed paused would report its jobs after they have been checked.
        for process in self.faulty_processes:
            process.quiet.set()
        for it in tasks:
            it.stop()
        if not self._until(
            "clients",
            lambda: (f"{it.name} hangs" for it in tasks if it.thread.is_alive()),
        ):
            sys.exit(1)

    def _health(self) -> Any:
        return self.operator.query(
            "cluster", "health", exit_codes=(0, CLI_EXIT_UNHEALTHY)
        )

    def _alerts(self, metrics: Metrics) -> list[dict[str, str]]:
        return firing_alerts(self.promtool, self.cluster.folder, self.baseline, metrics)

    def _report(self, source: str, violations: Iterable[str]) -> None:
        """The round continues, so that its quiet point can show what a violation did to the data."""
        for it in violations:
            print(f"  VIOLATION {source}: {it}", file=sys.stderr)
            self.violation_count += 1

    def _retry(self, source: str, call: Callable[[], None]) -> None:
        def attempt() -> Iterable[str]:
            call()
            return ()

        self._until(source, attempt)

    def _until(self, source: str, differences: Callable[[], Iterable[str]]) -> bool:
        """Polls until there are no differences. Reports those left at the deadline, and returns false."""
        started_at = time.monotonic()
        while True:
            for it in self.tasks:
                if it.has_crashed:
                    sys.exit(f"the client {it.name} crashed")
            try:
                found = list(differences())
            except RequestFailed as error:
                found = [str(error)]
            waited_s = time.monotonic() - started_at
            if not found or waited_s > self.deadline_s:
                self._report(f"{source}, after {waited_s:.0f} s", found)
                return not found
            time.sleep(max(POLL_INTERVAL_S, waited_s / 10))
