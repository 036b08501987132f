import signal
import subprocess
import sys
from unittest.mock import Mock

from support import TIMEOUT_S

from highwater_client import _signals


def test_only_a_later_signal_reaches_the_previous_handler(monkeypatch):
    clock, stop, previous = Mock(), Mock(), Mock()
    monkeypatch.setattr(_signals, "time", clock)
    original = signal.signal(signal.SIGTERM, previous)
    try:
        with _signals.stopping(stop):
            for now, passed_on in (0, 0), (0.1, 0), (2, 1):
                clock.monotonic.return_value = now
                signal.raise_signal(signal.SIGTERM)
                assert (stop.call_count, previous.call_count) == (1, passed_on)
    finally:
        signal.signal(signal.SIGTERM, original)


FORKING_PROGRAM = """
import os, signal
from concurrent.futures import ThreadPoolExecutor

# This hook runs before the library's, so the signal arrives as early as it can.
os.register_at_fork(after_in_child=lambda: os.kill(os.getpid(), signal.SIGTERM))
from highwater_client import _signals

def fork():
    if not (child := os.fork()):
        os._exit(0)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == -signal.SIGTERM

stops = []
with _signals.stopping(lambda: stops.append(1)), ThreadPoolExecutor() as pool:
    fork()
    pool.submit(fork).result()
    signal.raise_signal(signal.SIGTERM)
    assert stops == [1]
"""


def test_forked_child_can_be_terminated():
    subprocess.run([sys.executable, "-c", FORKING_PROGRAM], check=True, timeout=TIMEOUT_S)
