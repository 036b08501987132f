"""Rejects the kinds of monkey patching under which the library would stall."""

import sys


def _patcher_of(module: str) -> str | None:
    gevent, eventlet = sys.modules.get("gevent.monkey"), sys.modules.get("eventlet.patcher")
    if gevent and gevent.is_module_patched(module):
        return "gevent"
    return "eventlet" if eventlet and eventlet.is_monkey_patched("thread") else None


# The library keeps the queue class that it has imported.
_QUEUE_PATCHER = _patcher_of("queue")


def check_client() -> None:
    """A green queue does not wake a native thread, and a native one blocks all greenlets."""
    if (patcher := _patcher_of("threading")) != _QUEUE_PATCHER:
        raise RuntimeError(
            f"{patcher or _QUEUE_PATCHER} must monkey-patch both threads and queues before "
            "highwater_client is imported, or neither"
        )


def check_worker() -> None:
    """The wait for jobs would block all greenlets, including the one that renews locks."""
    if patcher := _patcher_of("threading") or _QUEUE_PATCHER:
        raise RuntimeError(
            f"a worker cannot run under {patcher}'s monkey patching; "
            "run it in a process with native threads or asyncio"
        )
