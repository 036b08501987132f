"""A keyed queue of shipments. A Rust worker competes with an HTTP worker that also retries and rejects.

Each shipment must be handled, in its key's order unless it was rejected. No redrive may repeat a
finished one, also after a restore.
"""

import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from .clients import Cluster, to_finding, to_record
from .feature import CLOCK_ERROR_S_MAX, UNFINISHED, Feature, Logs
from .ledger import (
    Event,
    Finding,
    Rejection,
    check_findings,
    check_letter_times,
    check_queue,
    compare,
    violation,
)
from .monitoring import Metrics

ACTION_WEIGHTS = {"acknowledge": 6, "retry": 1, "reject": 2}
# Only a rejection makes a dead letter, however often a job's workers are lost.
QUEUE_SETTINGS = (
    "--order=key",
    "--lock=5s",
    "--max-deliveries=1000",
    "--backoff=100ms",
    "--backoff-max=1s",
)
# From this level on, every node can select dead letters.
SELECTION_LEVEL = 7
FAILURE_TIME_LEVEL = 8


class Shipping(Feature):
    name = "shipping"
    permissions = ("consume queue shipping", "consume topic shipments")

    def __init__(self, cluster: Cluster, seed: int):
        super().__init__(cluster, seed)
        # Both workers append a job before they acknowledge it, so the file has the order of their work.
        self.history = cluster.folder / "shipping.out"
        self.verified_bytes = self.backed_up_bytes = 0
        self.rejected: dict[str, Rejection] = {}
        self.finished: set[str] = set()
        self.letters = self.new_letters = 0
        # Letters that came from a backup, and that the restored queue does not count.
        self.uncounted_letters = 0
        # Letters that a restore brought back without their jobs, which committed after its cut.
        self.orphans: set[Event] = set()
        self.can_select_letters = False
        self.has_failure_times = False
        self.dismissed: list[Mapping[str, int]] = []

    def create(self) -> None:
        self.operator.run(
            "queue", "create", "shipping", "--topic=shipments", *QUEUE_SETTINGS
        )

    def work(self) -> None:
        receipts = defaultdict(list)
        for message in self.client.http(
            "POST", "/v1/queues/shipping/receive?max=20&wait=1s&decode=false"
        )["messages"]:
            job = to_record(message).event.id
            (action,) = self.random.choices(
                list(ACTION_WEIGHTS), list(ACTION_WEIGHTS.values())
            )
            if job in self.rejected or action == "acknowledge":
                action = "acknowledge"
                with self.history.open("a") as file:
                    file.write(f"id={job}\n")
            elif action == "reject":
                self.rejected[job] = Rejection(
                    message["timestamp_ms"],
                    int(time.time() * 1000),
                    self.has_failure_times,
                )
            receipts[action].append(message["receipt"])
        if receipts:
            self.client.http("POST", "/v1/queues/shipping/acknowledge", receipts)

    def workers(self) -> Mapping[str, Callable[[], None]]:
        return {"HTTP": self.work}

    def processes(self) -> Mapping[str, Callable[[], list[str]]]:
        return {
            "shipping": lambda: self.client.command(
                "consume", "--queue=shipping", "--follow", "-f", r"%h\n"
            )
        }

    def unfinished(self) -> Iterable[str]:
        counts = self.queue_counts("shipping")
        if any(counts[it] != 0 for it in UNFINISHED):
            yield f"the queue is not drained: { {it: counts[it] for it in ('state', *UNFINISHED)} }"
        elif self.can_select_letters:
            yield from self.compare_waiting_letters()

    def compare_waiting_letters(self) -> Iterable[str]:
        """Runs before and after the redrive, which leaves no letters for `attention` to expect."""
        waiting = len(self.waiting_letters())
        findings = self.operator.http("GET", "/v1/attention")["findings"]
        yield from check_findings(
            "attention",
            (to_finding(it) for it in findings if it["name"] == "shipping"),
            {Finding("queue_dead_letters", "shipping", waiting): True},
        )
        yield from self.compare_losses(
            "/v1/topics/shipping.dead-letter/losses",
            Finding("waiting_dead_letters", "shipping", waiting),
        )

    def producers(self) -> Mapping[str, Callable[[], None]]:
        return {"redrive": self.redrive_one}

    def on_resume(self) -> None:
        level = self.feature_level()
        self.can_select_letters = level >= SELECTION_LEVEL
        self.has_failure_times = level >= FAILURE_TIME_LEVEL

    def waiting_letters(self) -> dict[str, Any]:
        return {
            f"{it['partition']}:{it['offset']}": it
            for it in self.operator.query("queue", "dead-letters", "shipping")
        }

    def redrive_one(self) -> None:
        """Redrives one of the oldest letters during the faults, and repeats that as after a lost response."""
        path = "/v1/queues/shipping/dead-letters"
        if (
            not self.can_select_letters
            or len(letters := self.operator.http("GET", f"{path}?max=5")["letters"]) < 5
        ):
            return
        request = {
            "action": "redrive",
            "letters": ["{partition}:{offset}".format(**self.random.choice(letters))],
        }
        if (
            sum(self.operator.http("POST", path, request)["reopened"] for _ in range(2))
            > 1
        ):
            self.violations.append(f"a letter was redriven twice: {request}")

    def retry(self, letter: Mapping[str, int]) -> None:
        position = (
            f"--partition={letter['original_partition']}",
            f"--offset={letter['original_offset']}",
        )
        self.operator.run("queue", "retry", "shipping", *position)

    def catch_up(self) -> None:
        """Dismisses one letter and retries another's job. A redrive must then return exactly the rest."""
        waiting = self.waiting_letters() if self.can_select_letters else {}
        if len(waiting) >= 2:
            first, second = self.random.sample(sorted(waiting), 2)
            self.dismissed.append(waiting.pop(first))
            self.operator.run("queue", "dismiss", "shipping", f"--letter={first}")
            self.retry(waiting.pop(second))
        result = self.operator.query("queue", "redrive", "shipping")
        if result["missing"] or result["lost"] or result.get("expired"):
            self.violations.append(f"dead letters cannot be redriven: {result}")
        if waiting:
            self.violations.extend(
                compare(
                    "the number of redriven letters", result["reopened"], len(waiting)
                )
            )
        # The ledger expects every shipment to be handled.
        while self.dismissed:
            self.retry(self.dismissed[-1])
            self.dismissed.pop()

    def verify(self, logs: Logs) -> Iterable[str]:
        jobs, letters = logs.read("shipments"), logs.read("shipping.dead-letter")
        yield from check_letter_times(
            self.operator.query_lines("consume", "shipping.dead-letter"),
            self.rejected,
            now_ms=int(time.time() * 1000),
            error_ms=CLOCK_ERROR_S_MAX * 1000,
        )
        history = self.history.read_text()
        handled = [
            it.removeprefix("id=") for it in history[self.verified_bytes :].split()
        ]
        yield from check_queue(
            jobs,
            handled,
            set(self.rejected),
            [it.event.id for it in letters],
            self.finished,
        )
        originals = {it.event for it in jobs}
        yield from violation(
            "dead letters match no job",
            {it.event for it in letters} - originals - self.orphans,
        )
        self.verified_bytes, self.finished = len(history), {it.id for it in originals}
        self.new_letters, self.letters = len(letters) - self.letters, len(letters)

    def figures(self, metrics: Metrics) -> Iterable[str]:
        return self.compare_queue(
            metrics, "shipping", dead_lettered=self.letters - self.uncounted_letters
        )

    def alerts(self) -> Mapping[str, bool]:
        return {"HighwaterDeadLetters": True} if self.new_letters else {}

    def on_backup(self) -> None:
        self.backed_up_bytes = self.history.read_bytes().rfind(b"\n") + 1

    def on_restore(self, backup_started_at: float) -> None:
        jobs, letters = (
            self.operator.read("shipments"),
            self.operator.read("shipping.dead-letter"),
        )
        self.letters = len(letters)
        self.uncounted_letters = (
            self.letters - self.queue_counts("shipping")["dead_lettered"]
        )
        self.orphans |= {it.event for it in letters} - {it.event for it in jobs}
        # Work has to be repeated if it came after the backup, or if its job did.
        restored = {f"id={it.event.id}" for it in jobs}
        lines = self.history.read_text()[
            self.verified_bytes : self.backed_up_bytes
        ].split()
        self.history.write_text("".join(f"{it}\n" for it in lines if it in restored))
        self.verified_bytes = 0
