"""Workers, which route a queue's jobs to handlers by event type."""

import asyncio
import contextvars
import inspect
import logging
import threading
from abc import ABC, abstractmethod
from annotationlib import Format
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, contextmanager, nullcontext, suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Concatenate, NoReturn, overload

from . import _middleware, _patching, _signals, _trace
from . import _proto as pb
from ._async_client import AsyncClient
from ._client import Client
from ._errors import MissedEventsError
from ._events import adapter, check_type_name, type_name
from ._health import WorkerHealth, to_health
from ._jobs import Job, Outcome, Postpone, Reject, Retry, unwrap_group
from ._requests import QueueRequests
from ._session import ACKNOWLEDGE, Session, log_fatal, logger
from ._threads import Pool, in_thread, submit
from ._time import Duration, to_seconds

_RELEASE_UNHANDLED = Outcome(pb.SETTLE_ACTION_RELEASE, delay_ms=5_000)
_REASON_BYTES_MAX = 1_024
# Keeps a renewal below the broker's limit of 10,000 receipts.
_JOBS_MAX = 4_000


@dataclass(frozen=True)
class _Handler:
    function: Callable[..., object]
    decode: Callable[[Job], object]
    takes_job: bool
    is_async: bool
    time_limit_s: float | None

    def __call__(self, job: Job) -> object:
        try:
            data = self.decode(job)
        except ValueError as error:
            raise Reject(f"the event is invalid: {error}") from error
        return self.function(data, job) if self.takes_job else self.function(data)


class _BaseWorker(ABC):
    def __init__(
        self,
        client: Client | AsyncClient,
        queue: str,
        *,
        concurrency: int = 10,
        prefetch: int = 100,
        shutdown_timeout: Duration = 25,
        time_limit: Duration | None = None,
        on_missed_events: Callable[[MissedEventsError], object] | None = None,
    ):
        """Creates a worker, which can run once.

        Args:
            concurrency: The most handlers that run at a time.
            prefetch: The most jobs to receive ahead, which happens only while handlers are fast.
            shutdown_timeout: How long a stopping worker waits for its handlers.
            time_limit: How long a handler may run before its job fails. An async handler is then
                cancelled. A thread cannot be, and keeps its slot until it returns.
            on_missed_events: A function that is called if the queue has lost unfinished events.
                Without one, `run` raises that error.
        """
        for name, count, least in ("concurrency", concurrency, 1), ("prefetch", prefetch, 0):
            if not isinstance(count, int) or not least <= count <= _JOBS_MAX:
                raise ValueError(f"{name} must be from {least} to {_JOBS_MAX}, not {count!r}")
        transport = (client.blocking if isinstance(client, AsyncClient) else client)._transport
        timeout_s = to_seconds("shutdown_timeout", shutdown_timeout)
        self._time_limit_s = _to_time_limit_s(time_limit)
        self._requests = QueueRequests(transport, queue)
        report = partial(self._report, on_missed_events) if on_missed_events else None
        self._session = Session(
            self._requests, concurrency, prefetch, timeout_s, self._start, report
        )
        self._pool = Pool("highwater-handler", concurrency)
        self._handlers: dict[str | None, _Handler] = {}
        self._unhandled = _Handler(
            self._fail_unhandled, lambda job: job, False, False, self._time_limit_s
        )
        self._chain: tuple[Callable[..., Any], ...] = ()
        self._has_run = False
        self._start_error: Exception | None = None

    @overload
    def on[E, **P, R](
        self, event: type[E], *, time_limit: Duration | None = None
    ) -> Callable[[Callable[Concatenate[E, P], R]], Callable[Concatenate[E, P], R]]: ...

    @overload
    def on[**P, R](
        self, event: str, *, time_limit: Duration | None = None
    ) -> Callable[[Callable[P, R]], Callable[P, R]]: ...

    def on(self, event: type | str, *, time_limit: Duration | None = None) -> Callable[[Any], Any]:
        """Registers the handler of an `@event` class, or of an exact CloudEvents type.

        The handler takes the event, and optionally its `Job`. Returning acknowledges the job,
        raising `Reject` gives it up, `Postpone` delays it, and any other exception retries it.
        `time_limit` replaces the worker's.
        """
        register = partial(self._register, _to_time_limit_s(time_limit))
        if isinstance(event, str):
            return partial(register, check_type_name(event), Job.data)
        name = type_name(event)
        # A class that cannot be validated fails here, instead of with every job.
        adapter(event)
        return partial(register, name, lambda job: job.parse(event))

    @overload
    def otherwise[R](
        self, handler: Callable[[Job], R], *, time_limit: Duration | None = None
    ) -> Callable[[Job], R]: ...

    @overload
    def otherwise[R](
        self, *, time_limit: Duration | None = None
    ) -> Callable[[Callable[[Job], R]], Callable[[Job], R]]: ...

    def otherwise[R](
        self, handler: Callable[[Job], R] | None = None, *, time_limit: Duration | None = None
    ) -> Callable[..., Any]:
        """Registers the handler of all other jobs, including those without a type."""
        register = partial(self._register, _to_time_limit_s(time_limit), None, lambda job: job)
        return register if handler is None else register(handler)

    def stop(self) -> None:
        """Makes `run` finish the running jobs and return. Any thread or handler may call it."""
        self._session.stop()

    def health(self) -> WorkerHealth:
        """Returns the worker's condition without blocking. Any thread may call it at any time."""
        if error := self._start_error:
            return to_health("failed", 0, error)
        return self._session.health()

    @abstractmethod
    def _start(self, job: Job) -> None: ...

    def _register[**P, R](
        self,
        time_limit_s: float | None,
        name: str | None,
        decode: Callable[[Job], object],
        function: Callable[P, R],
    ) -> Callable[P, R]:
        if name in self._handlers:
            raise ValueError(f"there is already a handler for {name or 'other jobs'}")
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError("a handler cannot be a generator")
        # An optional second parameter is the handler's own.
        takes_job = not _accepts(function, 1)
        if takes_job and (name is None or not _accepts(function, 2)):
            raise TypeError(f"the handler must take {'(event[, job])' if name else '(job)'}")
        is_async = inspect.iscoroutinefunction(function)
        time_limit_s = time_limit_s or self._time_limit_s
        self._handlers[name] = _Handler(function, decode, takes_job, is_async, time_limit_s)
        return function

    def _use(self, middleware: Callable[..., object], *, is_async: bool) -> None:
        if not _accepts(middleware, 2):
            raise TypeError("middleware must take (job, call_next)")
        _middleware.check_kind(middleware, is_async=is_async)
        self._chain += (middleware,)

    def _find(self, job: Job) -> _Handler:
        return self._handlers.get(job.type) or self._handlers.get(None) or self._unhandled

    def _fail_unhandled(self, job: Job) -> NoReturn:
        self._requests.refresh_filter()
        what = f"the type {job.type!r}" if job.type else "an event without ce_type"
        raise Retry(f"the worker has no handler for {what}")

    def _begin(self, job: Job) -> _Handler:
        """Returns the job's handler, and starts its time limit."""
        handler = self._find(job)
        if handler.time_limit_s:
            self._session.limit(job, handler.time_limit_s)
        return handler

    def _check_runnable(self) -> None:
        _patching.check_worker()
        if self._has_run:
            raise RuntimeError("a worker can run only once")
        if not self._handlers:
            raise RuntimeError("the worker has no handlers; register one with @worker.on(...)")

    @contextmanager
    def _running(self, handle_signals: bool) -> Iterator[None]:
        try:
            self._check_runnable()
        except Exception as error:
            log_fatal(self._requests.queue.name, error)
            if not self._has_run:
                self._start_error = error
            raise
        self._has_run, self._start_error = True, None
        self._context = contextvars.copy_context()
        with closing(self._pool), _signals.stopping(self.stop) if handle_signals else nullcontext():
            yield

    @contextmanager
    def _settling(self, job: Job) -> Iterator[None]:
        outcome = ACKNOWLEDGE
        try:
            with _trace.within(job.header("traceparent"), job.header("tracestate")):
                yield
        except BaseException as error:  # noqa: BLE001 - even sys.exit() only fails the job
            outcome = self._outcome_of(job, error)
        self._session.finish(job, outcome)

    def _outcome_of(self, job: Job, error: BaseException) -> Outcome:
        with suppress(Exception):
            error = unwrap_group(error)
            if isinstance(error, Postpone):
                return Outcome(pb.SETTLE_ACTION_RELEASE, delay_ms=error.delay_ms)
            if not self._session.has_timed_out(job):
                return self._failure(job, error)
        # The job has timed out, or the exception cannot be converted to text.
        return Outcome(pb.SETTLE_ACTION_RETRY, type(error).__name__)

    def _report(
        self, callback: Callable[[MissedEventsError], object], error: MissedEventsError
    ) -> None:
        if inspect.isawaitable(result := callback(error)):
            self._wait_for(result)
        _reject_generator(result)

    @abstractmethod
    def _wait_for(self, result: Awaitable[object]) -> None:
        """Blocks the session's thread until `on_missed_events` has finished."""

    def _failure(self, job: Job, error: BaseException) -> Outcome:
        is_deliberate = isinstance(error, Retry | Reject)
        reason = str(error) if is_deliberate else f"{type(error).__name__}: {error}"
        reason = reason.encode(errors="replace")[:_REASON_BYTES_MAX].decode(errors="ignore")
        logger.log(
            logging.WARNING if is_deliberate else logging.ERROR,
            "delivery %d of %r failed: %r",
            job.delivery_count,
            job,
            reason,
            exc_info=None if is_deliberate else error,
        )
        if isinstance(error, Reject):
            return Outcome(pb.SETTLE_ACTION_REJECT, reason)
        drops_failures = self._requests.queue.settings["on_failure"] == "drop"
        # Retries could run out before a newer worker takes the job.
        if self._find(job) is self._unhandled and (
            drops_failures or self._requests.is_filter_wider
        ):
            return _RELEASE_UNHANDLED
        delay_ms = error.delay_ms if isinstance(error, Retry) else None
        return Outcome(pb.SETTLE_ACTION_RETRY, reason, delay_ms)


class Worker(_BaseWorker):
    """Runs a queue's jobs in threads."""

    def use[M: _middleware.Middleware](self, middleware: M) -> M:
        """Wraps every job in `middleware(job, call_next)`. The first one registered is outermost.

        `call_next()` decodes the event, runs the handler, and raises their exceptions. Returning
        without calling it fails the job, unless the middleware has called `job.skip()`. An
        exception can be replaced, but not suppressed.
        """
        self._use(middleware, is_async=False)
        return middleware

    def run(self, *, handle_signals: bool = True) -> None:
        """Works until `stop`, or in the main thread until SIGTERM or SIGINT.

        It waits out any outage, and raises only a `HighwaterError` that is not retriable.
        """
        with self._running(handle_signals):
            self._session.run()

    def _check_runnable(self) -> None:
        if any(handler.is_async for handler in self._handlers.values()):
            raise TypeError("an async handler needs AsyncWorker")
        super()._check_runnable()

    def _start(self, job: Job) -> None:
        self._pool.start(partial(self._context.copy().run, self._handle, job))

    def _wait_for(self, result: Awaitable[object]) -> None:
        raise TypeError("on_missed_events returned an awaitable, which needs AsyncWorker")

    def _handle(self, job: Job) -> None:
        with self._settling(job):
            handler = self._begin(job)
            _middleware.call(self._chain, job, partial(self._call, handler, job))

    def _call(self, handler: _Handler, job: Job) -> None:
        result = handler(job)
        if inspect.isawaitable(result):
            raise TypeError("the handler returned an awaitable, which needs AsyncWorker")
        _reject_generator(result)


class AsyncWorker(_BaseWorker):
    """Runs a queue's jobs as tasks of the current event loop, and plain functions in threads."""

    def use[M: _middleware.AsyncMiddleware](self, middleware: M) -> M:
        """Like `Worker.use`, for an `async def` that awaits `call_next()`."""
        self._use(middleware, is_async=True)
        return middleware

    async def run(self, *, handle_signals: bool = True) -> None:
        """Like `Worker.run`. Cancelling it also stops the worker gracefully.

        Handlers that outlast the shutdown timeout are cancelled.
        """
        with self._running(handle_signals), closing(Pool("highwater-worker", 1)) as pool:
            self._loop, self._loop_thread = asyncio.get_running_loop(), threading.get_ident()
            self._tasks: set[asyncio.Task[None]] = set()
            self._has_ended = False
            session = in_thread(pool, self._session.run)
            try:
                while not session.done():
                    await asyncio.wait([session], timeout=_signals.WAIT_S_MAX)
            finally:
                self.stop()
                try:
                    await session
                finally:
                    self._has_ended = True
                    for task in self._tasks:
                        task.cancel()

    def _start(self, job: Job) -> None:
        # Waking the loop takes a system call.
        is_awake = threading.get_ident() == self._loop_thread
        call_soon = self._loop.call_soon if is_awake else self._loop.call_soon_threadsafe
        call_soon(self._create_task, job, context=self._context)

    def _wait_for(self, result: Awaitable[object]) -> None:
        asyncio.run_coroutine_threadsafe(_middleware.await_fully(result), self._loop).result()

    def _create_task(self, job: Job) -> None:
        task = self._loop.create_task(self._handle(job))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _handle(self, job: Job) -> None:
        with self._settling(job):
            handler, timer = self._begin(job), None
            if limit_s := handler.time_limit_s:
                timer = self._loop.call_later(limit_s, self._cancel, job, asyncio.current_task())
            try:
                await _middleware.call_async(self._chain, job, partial(self._call, handler, job))
            finally:
                if timer:
                    timer.cancel()

    async def _call(self, handler: _Handler, job: Job) -> None:
        result = handler(job) if handler.is_async else await self._call_in_thread(handler, job)
        if inspect.isawaitable(result):
            result = await _middleware.await_fully(result)
        _reject_generator(result)

    async def _call_in_thread(self, handler: _Handler, job: Job) -> object:
        thread = submit(self._pool, partial(handler, job))
        try:
            return await asyncio.wrap_future(thread)
        except asyncio.CancelledError:
            # A thread cannot be cancelled, so returning now would free a slot that is still in use.
            while not thread.done() and not self._has_ended:
                with suppress(Exception, asyncio.CancelledError):
                    await asyncio.wrap_future(thread)
            raise

    def _cancel(self, job: Job, task: asyncio.Task[Any] | None) -> None:
        assert task
        self._session.time_out(job)
        task.cancel()


def _reject_generator(result: object) -> None:
    """Fails the job of a generator function that a decorator or a lambda has hidden."""
    if _middleware.is_generator(result):
        raise TypeError("the handler returned a generator, whose body does not run")


def _to_time_limit_s(time_limit: Duration | None) -> float | None:
    seconds = None if time_limit is None else to_seconds("time_limit", time_limit)
    if seconds == 0:
        raise ValueError("time_limit must be positive")
    return seconds


def _accepts(function: Callable[..., object], count: int) -> bool:
    try:
        # An annotation may name a class that is imported only for type checking.
        inspect.signature(function, annotation_format=Format.FORWARDREF).bind(*range(count))
    except TypeError:
        return False
    return True
