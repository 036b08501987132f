"""Two queues of shipments, in which Rust workers compete with an HTTP worker that also retries and rejects.

The Rust workers are killed and paused throughout. Each shipment must be handled, and in `shipping`
in its key's order unless it was dead-lettered. No redrive may repeat a finished one, also after a
restore.
"""

import json
import subprocess
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from .clients import Cluster, RequestFailed, to_finding, to_record
from .feature import CLOCK_ERROR_S_MAX, UNFINISHED, Feature, Logs
from .ledger import (
    Finding,
    Position,
    Record,
    Rejection,
    check_findings,
    check_letter_times,
    check_origins,
    check_queue,
    compare,
)
from .monitoring import Metrics

ACTION_WEIGHTS = {"acknowledge": 6, "retry": 1, "reject": 2}
# Only a rejection makes a dead letter, however often a job's workers are lost.
LOCK_SETTINGS = (
    "--lock=5s",
    "--max-deliveries=1000",
    "--backoff=100ms",
    "--backoff-max=1s",
)
QUEUE_SETTINGS = ("--order=key", *LOCK_SETTINGS)
RUST_WORKERS = 2
# The exit codes of `timeout` after SIGTERM and after SIGKILL.
TIMEOUT_EXITS = (124, 137)
# From this level on, every node can select dead letters.
SELECTION_LEVEL = 7
FAILURE_TIME_LEVEL = 8


def to_original(letter: Mapping[str, Any]) -> Record:
    headers = {it["key"]: it["value"] for it in letter["headers"]}
    position = (int(headers[f"dead-letter-{it}"]) for it in ("partition", "offset"))
    return Record(to_record(letter).event, Position(*position))


class Shipping(Feature):
    name = "shipping"
    order = "key"
    has_process_faults = True

    def __init__(self, cluster: Cluster, seed: int):
        super().__init__(cluster, seed)
        self.permissions = (f"consume queue {self.name}", "consume topic shipments")
        self.letter_topic = f"{self.name}.dead-letter"
        # All workers append a job before they acknowledge it, so the file has the order of their work.
        self.history = cluster.folder / f"{self.name}.out"
        self.verified_bytes = self.backed_up_bytes = 0
        # The deliveries that were retried or rejected.
        self.failed: list[Record] = []
        self.rejected: dict[str, Rejection] = {}
        self.finished: set[str] = set()
        self.letters = self.new_letters = 0
        # Letters that came from a backup, and that the restored queue does not count.
        self.uncounted_letters = 0
        # Letters that a restore brought back without their jobs, which committed after its cut.
        self.orphans: set[Record] = set()
        self.is_restored = False
        self.can_select_letters = False
        self.has_failure_times = False
        self.dismissed: list[Mapping[str, int]] = []

    def create(self) -> None:
        settings = ("--topic=shipments", f"--order={self.order}", *LOCK_SETTINGS)
        self.operator.run("queue", "create", self.name, *settings)

    def note_failure(self, message: Any, is_rejection: bool, sent_at: float) -> None:
        self.failed.append(job := to_record(message))
        if is_rejection:
            times = message["timestamp_ms"], int(sent_at * 1000)
            rejection = Rejection(*times, self.has_failure_times)
            self.rejected.setdefault(job.event.id, rejection)

    def work(self) -> None:
        receipts = defaultdict(list)
        for message in self.client.http(
            "POST", f"/v1/queues/{self.name}/receive?max=20&wait=1s&decode=false"
        )["messages"]:
            job = to_record(message).event.id
            (action,) = self.random.choices(
                list(ACTION_WEIGHTS), list(ACTION_WEIGHTS.values())
            )
            if job in self.rejected or action == "acknowledge":
                action = "acknowledge"
                with self.history.open("a") as file:
                    file.write(f"{json.dumps(message)}\n")
            else:
                self.note_failure(message, action == "reject", time.time())
            receipts[action].append(message["receipt"])
        if receipts:
            self.client.http("POST", f"/v1/queues/{self.name}/acknowledge", receipts)

    def workers(self) -> Mapping[str, Callable[[], None]]:
        return {"HTTP": self.work}

    def command(self) -> list[str]:
        queue = f"--queue={self.name}"
        return self.client.command("consume", queue, "--follow", "-o", "json")

    def processes(self) -> Mapping[str, Callable[[], list[str]]]:
        return {f"{self.name}.{it}": self.command for it in range(RUST_WORKERS)}

    def unfinished(self) -> Iterable[str]:
        counts = self.queue_counts(self.name)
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
            (to_finding(it) for it in findings if it["name"] == self.name),
            {Finding("queue_dead_letters", self.name, waiting): True},
        )
        yield from self.compare_losses(
            f"/v1/topics/{self.letter_topic}/losses",
            Finding("waiting_dead_letters", self.name, waiting),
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
            for it in self.operator.query("queue", "dead-letters", self.name)
        }

    def redrive_one(self) -> None:
        """Redrives one of the oldest letters during the faults, and repeats that as after a lost response."""
        path = f"/v1/queues/{self.name}/dead-letters"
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
        self.operator.run("queue", "retry", self.name, *position)

    def catch_up(self) -> None:
        """Dismisses one letter and retries another's job. A redrive must then return exactly the rest."""
        waiting = self.waiting_letters() if self.can_select_letters else {}
        if len(waiting) >= 2:
            first, second = self.random.sample(sorted(waiting), 2)
            self.dismissed.append(waiting.pop(first))
            self.operator.run("queue", "dismiss", self.name, f"--letter={first}")
            self.retry(waiting.pop(second))
        result = self.operator.query("queue", "redrive", self.name)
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
        jobs, letters = logs.read("shipments"), logs.read(self.letter_topic)
        details = self.operator.query_lines("consume", self.letter_topic)
        yield from check_letter_times(
            details,
            self.rejected,
            now_ms=int(time.time() * 1000),
            error_ms=CLOCK_ERROR_S_MAX * 1000,
        )
        history = self.history.read_bytes()
        lines = history[self.verified_bytes :].splitlines()
        handled = [to_record(json.loads(it)) for it in lines]
        yield from check_queue(
            jobs,
            [it.event.id for it in handled],
            set(self.rejected),
            [it.event.id for it in letters],
            self.finished,
            is_ordered=self.order == "key",
            is_restored=self.is_restored,
        )
        originals = set(map(to_original, details)) - self.orphans
        yield from check_origins(jobs, handled + self.failed, originals)
        self.verified_bytes, self.finished = len(history), {it.event.id for it in jobs}
        self.new_letters, self.letters = len(letters) - self.letters, len(letters)

    def figures(self, metrics: Metrics) -> Iterable[str]:
        yield from self.compare_queue(
            metrics, self.name, dead_lettered=self.letters - self.uncounted_letters
        )
        # A restored queue counts only from where it continues.
        if not self.is_restored:
            yield from compare(
                f"'finished' of queue {self.name}",
                self.queue_counts(self.name)["finished"],
                # The count includes transaction markers and aborted events.
                sum(self.operator.ends("shipments").values()),
            )

    def alerts(self) -> Mapping[str, bool]:
        return {"HighwaterDeadLetters": True} if self.new_letters else {}

    def on_backup(self) -> None:
        self.backed_up_bytes = self.history.read_bytes().rfind(b"\n") + 1

    def on_restore(self, backup_started_at: float) -> None:
        jobs = set(self.operator.read("shipments"))
        letters = self.operator.query_lines("consume", self.letter_topic)
        self.letters = len(letters)
        self.uncounted_letters = (
            self.letters - self.queue_counts(self.name)["dead_lettered"]
        )
        self.orphans |= set(map(to_original, letters)) - jobs
        # A failover can leave such letters waiting, and a redrive could not reopen their jobs.
        orphans = {
            "{partition}:{offset}".format(**it)
            for it in letters
            if to_original(it) not in jobs
        }
        waiting = self.waiting_letters() if self.can_select_letters else {}
        for letter in orphans & waiting.keys():
            self.operator.run("queue", "dismiss", self.name, f"--letter={letter}")
        # Work has to be repeated if it came after the backup, or if its job did.
        work = self.history.read_bytes()[self.verified_bytes : self.backed_up_bytes]
        lines = work.splitlines(keepends=True)
        self.history.write_bytes(
            b"".join(it for it in lines if to_record(json.loads(it)) in jobs)
        )
        self.verified_bytes, self.failed, self.is_restored = 0, [], True


class Packing(Shipping):
    """An unordered queue, in which the Rust client retries and rejects too.

    That client cannot spare a job that already has a dead letter. So letters are redriven only at
    quiet points, and it rejects nothing after a restore.
    """

    name = "packing"
    order = "none"

    def producers(self) -> Mapping[str, Callable[[], None]]:
        return {"Rust": self.fail_jobs}

    def fail_jobs(self) -> None:
        is_rejection = not self.is_restored and self.random.random() < 0.5
        option = "--reject" if is_rejection else "--retry-after=200ms"
        timeout = ("timeout", "--foreground", "--kill-after=1", "2")
        command, started_at = [*timeout, *self.command(), option, "-n3"], time.time()
        result = subprocess.run(command, capture_output=True, check=False)
        for line in result.stdout.splitlines():
            self.note_failure(json.loads(line), is_rejection, started_at)
        if result.returncode not in (0, *TIMEOUT_EXITS):
            raise RequestFailed(f"consume {option}: {result.stderr.decode().strip()}")
