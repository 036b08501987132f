"""Runs a scenario against a broker, and checks that it makes progress."""

import asyncio
import json
import threading
import time
import urllib.request
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from typing import NamedTuple

from support import TIMEOUT_S

import highwater_client as hw
from highwater_client.testing import Broker

from .checker import Disturbance, Violation, lane_of
from .handlers import POLL_S, AbortLog, Handlers
from .history import History
from .scenario import LOCK_MAX, SHUTDOWN_TIMEOUT, TIME_LIMIT, Scenario, Task

_HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class _Instance(NamedTuple):
    worker: hw.Worker | hw.AsyncWorker
    # The error of `run`, or `None` if it has returned.
    result: Future[Exception | None]


class Driver:
    """One run, with its own topic and queue called `name`."""

    def __init__(self, broker: Broker, log: AbortLog, name: str, scenario: Scenario, lock_s: float):
        self.history = History()
        self._broker, self._name, self._scenario, self._lock_s = broker, name, scenario, lock_s
        self._client = hw.Client(broker.servers)
        self._handlers = Handlers(scenario, lock_s, self.history, log)
        self._instances: list[_Instance] = []

    def run(self) -> None:
        try:
            self._publish()
            self._start_worker()
            self._replace_workers()
            self._wait_during_hangs()
            self._handlers.are_hangs_released = True
            self._until("the queue is drained", self._is_drained)
            self._instances[-1].worker.stop()
            self._until("every worker and handler has returned", self._has_ended)
            self._read_dead_letters()
            errors = [it.result.result() for it in self._instances[self._scenario.is_stuck :]]
            if any(errors):
                raise Violation(f"a worker has failed: {errors}")
        finally:
            self._handlers.are_hangs_released = self._handlers.has_run_ended = True
            for instance in self._instances:
                instance.worker.stop()
            self._client.close()

    def _publish(self) -> None:
        scenario, name = self._scenario, self._name
        self._client.declare_topic(name, partitions=scenario.partitions)
        self._client.declare_queue(
            name,
            name,
            order=scenario.order,
            lock=self._lock_s,
            lock_max=LOCK_MAX * self._lock_s if scenario.has_lock_max else "12h",
            max_deliveries=scenario.max_deliveries,
            backoff="10ms",
            backoff_max="40ms",
        )
        published = self._client.publish_many(name, scenario.tasks)
        self.history.positions = [(it.partition, it.offset) for it in published]

    def _start_worker(self) -> None:
        scenario, handlers = self._scenario, self._handlers
        worker = (hw.Worker if scenario.handlers == "Worker" else hw.AsyncWorker)(
            self._client,
            self._name,
            concurrency=scenario.concurrency,
            prefetch=scenario.prefetch,
            shutdown_timeout=SHUTDOWN_TIMEOUT * self._lock_s,
            time_limit=TIME_LIMIT * self._lock_s if scenario.has_time_limit else None,
        )
        handler = handlers.in_task if scenario.handlers == "AsyncWorker" else handlers.in_thread
        worker.on(Task)(partial(handler, len(self._instances)))
        instance = _Instance(worker, Future())
        self._instances.append(instance)
        # With an event loop of its own, a blocking handler delays no other worker.
        threading.Thread(target=lambda: asyncio.run(_work(instance)), daemon=True).start()

    def _replace_workers(self) -> None:
        if self._scenario.is_stuck:
            result = self._instances[0].result
            self._until("the stuck worker fails", result.done)
            if getattr(result.result(), "reason", None) != "WORKER_STUCK":
                raise Violation(f"the stuck worker has ended with {result.result()!r}")
            self._start_worker()
        for count in self._scenario.restarts:
            self._wait_during_hangs(count)
            worker, result = self._instances[-1]
            worker.stop()
            if not self._scenario.is_rolling:
                self._until("the stopped worker returns", result.done)
            self._start_worker()

    def _wait_during_hangs(self, attempts: int | None = None) -> None:
        """Waits until the jobs that no hang holds up have ended, or `attempts` have started."""
        scenario, history = self._scenario, self.history
        free, held_lanes = [], set()
        for number, script in enumerate(scenario.scripts):
            lane = lane_of(scenario, history, number)
            if "hang" in script and not scenario.limits_hangs:
                held_lanes.add(lane)
            if lane not in held_lanes:
                free.append(number)

        def have_ended() -> bool:
            if attempts and len(history.attempts) >= attempts:
                return True
            self._read_dead_letters()
            return all(history.has_succeeded(it) or history.reasons_of(it) for it in free)

        def are_hangs_reported() -> bool:
            current = (it for it in history.attempts if it.worker == len(self._instances) - 1)
            return all(it.is_aborted for it in current if it.step == "hang")

        # A job that has lost its lock by accident may have to run alone, which a hang prevents.
        problem = Disturbance if held_lanes else Violation
        self._until("the jobs that no hang holds up have ended", have_ended, problem)
        if scenario.limits_hangs and not attempts:
            self._until("every hang is logged", are_hangs_reported)

    def _is_drained(self) -> bool:
        with _HTTP.open(f"{self._broker.url}/v1/queues/{self._name}", timeout=TIMEOUT_S) as reply:
            return json.load(reply)["totals"]["finished"] == len(self._scenario.tasks)

    def _has_ended(self) -> bool:
        have_returned = all(it.ended_at < float("inf") for it in self.history.attempts)
        return have_returned and all(it.result.done() for it in self._instances)

    def _read_dead_letters(self) -> None:
        self.history.dead_letters = [
            (it.parse(Task).number, it.header("dead-letter-reason") or "")
            for it in self._client.read(f"{self._name}.dead-letter")
        ]

    def _until(
        self, what: str, condition: Callable[[], bool], problem: type[Exception] = Violation
    ) -> None:
        """Polls for as long as handlers keep starting, up to a number that no script reaches."""
        attempts, deadline = -1, 0.0
        while not condition():
            if attempts < len(self.history.attempts) < 20 * len(self._scenario.tasks):
                attempts = len(self.history.attempts)
                deadline = time.monotonic() + TIMEOUT_S + LOCK_MAX * self._lock_s
            if time.monotonic() > deadline:
                results = [it.result.result() for it in self._instances if it.result.done()]
                raise problem(f"no progress until {what}; workers have ended with {results}")
            time.sleep(2 * POLL_S)
            self._handlers.read_log()
        self._handlers.read_log()


async def _work(instance: _Instance) -> None:
    worker, result = instance
    try:
        if isinstance(worker, hw.AsyncWorker):
            await worker.run()
        else:
            worker.run()
        result.set_result(None)
    except Exception as error:  # noqa: BLE001 - the driver checks it
        result.set_result(error)
