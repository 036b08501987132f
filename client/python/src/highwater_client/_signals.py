"""Stops all workers of the main thread on SIGTERM or SIGINT."""

import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

_SIGNALS = signal.SIGTERM, signal.SIGINT
# One signal can arrive twice: through the process group, and from a launcher that forwards it.
_REPEATED_SIGNAL_S = 1
# Python runs handlers only while the main thread is awake. A signal does not wake it if another
# thread receives it, or if it arrives just before a wait, so the main thread's waits need a timeout.
WAIT_S_MAX = 0.25

_stops: list[Callable[[], None]] = []
_previous_handlers = ExitStack()
_forking = threading.local()


@contextmanager
def stopping(stop: Callable[[], None]) -> Iterator[None]:
    """Calls `stop` on the first signal. A later one has its usual effect."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    _stops.append(stop)
    if len(_stops) == 1:
        for number in _SIGNALS:
            previous = signal.getsignal(number) or signal.SIG_DFL
            _previous_handlers.callback(signal.signal, number, previous)
        for number in _SIGNALS:
            signal.signal(number, _stop_all)
    try:
        yield
    finally:
        # A forked child has already cleared the list.
        if stop in _stops:
            _stops.remove(stop)
        if not _stops:
            _previous_handlers.close()


def _stop_all(*_: object) -> None:
    if not _stops:
        # The last worker is restoring the handlers.
        return
    for number in _SIGNALS:
        signal.signal(number, partial(_pass_on, time.monotonic() + _REPEATED_SIGNAL_S))
    for stop in _stops:
        stop()


def _pass_on(not_before: float, number: int, _frame: object) -> None:
    if time.monotonic() >= not_before:
        _previous_handlers.close()
        signal.raise_signal(number)


def _block_before_fork() -> None:
    # Python discards a signal that reaches a child before its handlers are restored.
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS) if _stops else None


def _unblock_after_fork() -> None:
    if (mask := getattr(_forking, "mask", None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _restore_in_child() -> None:
    """Lets `terminate()` end a forked child, in which no worker runs."""
    _stops.clear()
    _previous_handlers.close()
    _unblock_after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_block_before_fork,
        after_in_parent=_unblock_after_fork,
        after_in_child=_restore_in_child,
    )
