"""A pool of daemon threads."""

import asyncio
import contextvars
import threading
from collections.abc import Callable
from concurrent.futures import Future
from queue import SimpleQueue


class Pool:
    """Runs functions in up to `size` threads.

    `ThreadPoolExecutor` would keep the process alive for a handler that hangs, and rejects work
    once the main thread has finished.
    """

    def __init__(self, name: str, size: int):
        self._name, self._size = name, size
        self._tasks: SimpleQueue[Callable[[], None] | None] = SimpleQueue()
        self._lock = threading.Lock()
        self._threads = self._unfinished = 0

    def start(self, task: Callable[[], None]) -> None:
        """Queues a function that raises no exception."""
        with self._lock:
            self._unfinished += 1
            if self._threads < min(self._unfinished, self._size):
                threading.Thread(target=self._run, name=self._name, daemon=True).start()
                self._threads += 1
            self._tasks.put(task)

    def close(self) -> None:
        """Lets the threads exit after the queued functions, without waiting for them."""
        with self._lock:
            for _ in range(self._threads):
                self._tasks.put(None)
            self._threads = 0

    def _run(self) -> None:
        while task := self._tasks.get():
            task()
            # An idle thread must not keep a job or a client alive.
            del task
            with self._lock:
                self._unfinished -= 1


def in_thread[T](pool: Pool, function: Callable[[], T]) -> asyncio.Future[T]:
    """Like `asyncio.to_thread`, in a thread of `pool`."""
    return asyncio.wrap_future(submit(pool, function))


def submit[T](pool: Pool, function: Callable[[], T]) -> Future[T]:
    """Runs a function in a thread of `pool`, with the caller's context variables."""
    context = contextvars.copy_context()
    future: Future[T] = Future()

    def run() -> None:
        if not future.set_running_or_notify_cancel():
            return
        try:
            future.set_result(context.run(function))
        except StopIteration:
            # An asyncio future rejects this exception, and would never complete.
            future.set_exception(RuntimeError("the function raised StopIteration"))
        except BaseException as error:  # noqa: BLE001 - the future raises it
            future.set_exception(error)

    pool.start(run)
    return future
