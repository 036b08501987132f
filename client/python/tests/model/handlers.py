"""Handlers that follow a scenario's scripts, and record what they do."""

import asyncio
import logging
import multiprocessing
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from weakref import WeakSet

import highwater_client as hw

from .history import SCRIPTED, Attempt, History, Outcome
from .scenario import BLOCK, OVERRUN, SLOW, Scenario, Task

POLL_S = 0.05
_CHILD_LIFETIME_S = 600
_OUTCOMES: dict[type, Outcome] = {hw.Reject: "rejected", hw.Postpone: "postponed"}


class AbortLog(logging.Filter):
    """Collects the jobs whose lost lock or time limit the library has logged, and drops all lines."""

    def __init__(self) -> None:
        super().__init__()
        self.jobs = WeakSet[hw.Job]()
        # The line names no job, so this counts for all runs.
        self.late_outcomes = 0

    def filter(self, record: logging.LogRecord) -> bool:
        if any(it in record.getMessage() for it in ("lost the lock", "its time limit")):
            self.jobs.update(it for it in record.args or () if isinstance(it, hw.Job))
        self.late_outcomes += "jobs may be delivered again" in record.getMessage()
        return False


class Handlers:
    def __init__(self, scenario: Scenario, lock_s: float, history: History, log: AbortLog):
        self._scenario, self._lock_s, self._history, self._log = scenario, lock_s, history, log
        self._began_at, self._mutex = time.monotonic(), threading.Lock()
        self._jobs: list[tuple[Attempt, hw.Job]] = []
        self._earlier_late_outcomes = log.late_outcomes
        self.are_hangs_released = self.has_run_ended = False

    def in_thread(self, worker: int, task: Task, job: hw.Job) -> None:
        with self._recording(worker, task, job) as attempt:
            for seconds in self._perform(attempt, job):
                time.sleep(seconds)

    async def in_task(self, worker: int, task: Task, job: hw.Job) -> None:
        with self._recording(worker, task, job) as attempt:
            for seconds in self._perform(attempt, job):
                with suppress(asyncio.CancelledError):
                    await asyncio.sleep(seconds)

    def read_log(self) -> None:
        self._history.has_late_outcome = self._log.late_outcomes > self._earlier_late_outcomes
        for attempt, job in self._jobs:
            attempt.is_aborted |= job in self._log.jobs

    def _now(self) -> float:
        return time.monotonic() - self._began_at

    @contextmanager
    def _recording(self, worker: int, task: Task, job: hw.Job) -> Iterator[Attempt]:
        script, position = self._scenario.scripts[task.number], (job.partition, job.offset)
        with self._mutex:
            step = script[min(len(self._history.attempts_of(task.number)), len(script) - 1)]
            attempt = Attempt(
                task, job.key, position, worker, job.delivery_count, step, self._now()
            )
            self._history.attempts.append(attempt)
            self._jobs.append((attempt, job))
        try:
            yield attempt
            # The worker must ignore that an overrunning handler returns.
            attempt.outcome = "failed" if step == "overrun" else "succeeded"
        except BaseException as error:
            attempt.outcome = _OUTCOMES.get(type(error), "failed")
            raise
        finally:
            attempt.is_aborted |= job.lock_lost
            attempt.ended_at = self._now()

    def _perform(self, attempt: Attempt, job: hw.Job) -> Iterator[float]:
        """Performs a step for both kinds of handler, which sleep for the seconds that it yields."""
        match attempt.step:
            case "succeed":
                yield attempt.task.number % 3 * 0.005
            case "raise":
                raise RuntimeError(SCRIPTED)
            case "retry":
                raise hw.Retry(SCRIPTED, delay=0.02)
            case "reject":
                raise hw.Reject(SCRIPTED)
            case "postpone":
                raise hw.Postpone(delay=0.02)
            case "slow":
                yield SLOW * self._lock_s
            case "block":
                yield POLL_S
                time.sleep(BLOCK * self._lock_s)
            case "overrun":
                while self._now() < attempt.started_at + OVERRUN * self._lock_s:
                    yield POLL_S
            case "hang":
                while not self.are_hangs_released:
                    yield POLL_S
                if job.lock_lost or job in self._log.jobs:
                    attempt.is_aborted = True
                    raise RuntimeError(SCRIPTED)
            case "fork":
                yield from self._fork()

    def _fork(self) -> Iterator[float]:
        context = multiprocessing.get_context("fork")
        child = context.Process(target=time.sleep, args=[_CHILD_LIFETIME_S], daemon=True)
        child.start()
        child.terminate()
        while child.is_alive():
            if self.has_run_ended:
                child.kill()
            yield POLL_S
