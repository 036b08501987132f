"""The threads and processes that run the features' clients."""

import logging
import random
import signal
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path

from .clients import Denied, RequestFailed

RETRY_INTERVAL_S = 0.5
# For each poll of a process, which makes one fault in about eight seconds.
FAULT_PROBABILITY = 0.06
FAULTS = (signal.SIGKILL, signal.SIGKILL, signal.SIGTERM, signal.SIGSTOP)
# A pause may outlast the worker's locks.
PAUSE_S_MAX = 9

logger = logging.getLogger(__name__)


class Task:
    """Calls a function repeatedly in a thread. Failed requests are expected, and are only logged."""

    def __init__(self, name: str, call: Callable[[], None], interval_s: float):
        self.name = name
        self.call = call
        self.interval_s = interval_s
        self.stopping = threading.Event()
        self.thread = threading.Thread()
        # When the last successful call began.
        self.succeeded_at = 0.0
        self.last_error = "none"
        self.denials: list[str] = []
        self.has_crashed = False

    def start(self) -> None:
        self.stopping.clear()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def stop(self) -> None:
        """Lets the current call finish, without waiting for it."""
        self.stopping.set()

    def run(self) -> None:
        while not self.stopping.is_set():
            started_at = time.monotonic()
            try:
                self.call()
                self.succeeded_at = started_at
            except RequestFailed as error:
                self.last_error = str(error)
                if isinstance(error, Denied):
                    self.denials.append(f"{self.name}: {error}")
                logger.warning("%s: %s", self.name, error)
                self.stopping.wait(RETRY_INTERVAL_S)
            except Exception:
                self.has_crashed = True
                raise
            self.stopping.wait(started_at + self.interval_s - time.monotonic())


class Process(Task):
    """Restarts a process whenever it exits. Kills and pauses it at random unless `quiet` is set."""

    def __init__(self, name: str, command: Callable[[], list[str]], folder: Path):
        super().__init__(name, self.supervise, RETRY_INTERVAL_S)
        self.command = command
        self.path = folder / name
        self.killing = threading.Event()
        self.quiet = threading.Event()
        self.quiet.set()

    def supervise(self) -> None:
        self.killing.clear()
        with (
            self.path.with_suffix(".out").open("a") as out,
            self.path.with_suffix(".log").open("a") as log,
        ):
            process = subprocess.Popen(
                self.command(), stdin=subprocess.DEVNULL, stdout=out, stderr=log
            )
        while process.poll() is None:
            if self.stopping.wait(RETRY_INTERVAL_S) or self.killing.is_set():
                process.kill()
                process.wait()
            elif not self.quiet.is_set() and random.random() < FAULT_PROBABILITY:
                self.inject_fault(process)
        logger.info("%s exited with %d", self.name, process.returncode)

    def inject_fault(self, process: subprocess.Popen[bytes]) -> None:
        fault = random.choice(FAULTS)
        logger.info("%s gets %s", self.name, fault.name)
        process.send_signal(fault)
        if fault == signal.SIGSTOP:
            self.quiet.wait(random.uniform(1, PAUSE_S_MAX))
            process.send_signal(signal.SIGCONT)
