"""Calls a handler through middleware.

Once a middleware has called `call_next`, its job can neither end before the handler nor succeed
without it. A caught exception cannot be told from one that was never awaited, so both fail the job.

Returning without the call skips the job. That is a mistake if the result is work that has not run,
or if the call comes later, from a thread or task that the middleware did not wait for.
"""

import asyncio
import inspect
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from types import AsyncGeneratorType, GeneratorType
from typing import Any

from ._jobs import Job

Middleware = Callable[[Job, Callable[[], None]], object]
AsyncMiddleware = Callable[[Job, Callable[[], Coroutine[Any, Any, None]]], Awaitable[object]]

_LATE_CALL_WAIT_S = 1.0


class Chain:
    """A worker's middleware, with the outermost first.

    Until it comes, a late call looks like a deliberate skip. So the first skipped jobs wait for
    one, and after one, no skipped job is acknowledged. The wait is outside all middleware, which
    may have timeouts of its own.
    """

    def __init__(self) -> None:
        self.middleware: tuple[Callable[..., Any], ...] = ()
        self.has_late_call = False
        self._has_waited = False

    def call(self, job: Job, handler: Callable[[], None], time_limit_s: float | None) -> None:
        if not self.middleware:
            return handler()
        run = _Run(self, job)
        _call(self.middleware, run, handler)
        if run.is_skipped:
            if wait_s := self._wait_s(run, time_limit_s):
                time.sleep(wait_s)
                self._has_waited = True
            self._check_skip()

    async def call_async(
        self, job: Job, handler: Callable[[], Awaitable[None]], time_limit_s: float | None
    ) -> None:
        if not self.middleware:
            return await handler()
        run = _Run(self, job)
        await _call_async(self.middleware, run, handler)
        if run.is_skipped:
            if wait_s := self._wait_s(run, time_limit_s):
                await asyncio.sleep(wait_s)
                self._has_waited = True
            self._check_skip()

    def _wait_s(self, run: _Run, time_limit_s: float | None) -> float:
        if self._has_waited:
            return 0
        if time_limit_s is None:
            return _LATE_CALL_WAIT_S
        # The wait must not make the job exceed its time limit.
        left_s = run.started_at + time_limit_s / 2 - time.monotonic()
        return max(0, min(left_s, _LATE_CALL_WAIT_S))

    def _check_skip(self) -> None:
        if self.has_late_call:
            raise RuntimeError(
                "middleware has called call_next after returning, so this worker skips no job; "
                "wait for the thread or task that calls it"
            )


class _Run:
    """One job's way through the chain."""

    def __init__(self, chain: Chain, job: Job):
        self.chain, self.job = chain, job
        self.started_at = time.monotonic()
        self.is_skipped = False


class _Next:
    """The state of one middleware's `call_next`."""

    is_allowed = True
    is_skipped = False
    error: BaseException | None = None

    def __init__(self, run: _Run):
        self._run = run

    def claim(self) -> None:
        if self.is_skipped:
            self._run.chain.has_late_call = True
        if not self.is_allowed:
            raise RuntimeError("middleware can call call_next only once, before it returns")
        self.is_allowed = False

    def accept(self, result: object) -> None:
        """Takes the middleware's result, which skips the job unless `call_next` was called."""
        if not self.is_allowed:
            return
        if callable(result) or is_generator(result):
            raise TypeError(
                "the middleware returned a function or generator without calling call_next(); "
                "call it, or return None to skip the job"
            )
        self.is_allowed = False
        self.is_skipped = self._run.is_skipped = True

    @contextmanager
    def recording(self) -> Iterator[None]:
        try:
            yield
        except BaseException as error:
            self.error = error
            raise


def check_kind(middleware: Callable[..., object], *, is_async: bool) -> None:
    """Rejects middleware whose body would not run, because its jobs would be acknowledged."""
    functions = middleware, type(middleware).__call__
    for function in map(inspect.unwrap, functions):
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError("middleware cannot be a generator")
    if any(map(inspect.iscoroutinefunction, functions)) != is_async:
        raise TypeError(
            "the middleware of an AsyncWorker must be an `async def`"
            if is_async
            else "async middleware needs AsyncWorker"
        )


def is_generator(result: object) -> bool:
    return isinstance(result, GeneratorType | AsyncGeneratorType)


async def await_fully(awaitable: Awaitable[object]) -> object:
    """Also awaits what an `async def` has returned without `await`."""
    result = await awaitable
    # Not every awaitable: some, such as an ORM's rows, return themselves.
    while inspect.iscoroutine(result) or asyncio.isfuture(result):
        result = await result
    return result


def _call(chain: Sequence[Middleware], run: _Run, handler: Callable[[], None]) -> None:
    if not chain:
        return handler()
    # The middleware may pass `call_next` to another thread.
    state, running = _Next(run), threading.Lock()

    def call_next() -> None:
        with running:
            state.claim()
            with state.recording():
                _call(chain[1:], run, handler)

    try:
        result = chain[0](run.job, call_next)
        with running:
            state.accept(result)
    finally:
        with running:
            state.is_allowed = False
    if state.error is not None:
        raise state.error
    if inspect.isawaitable(result):
        raise TypeError("the middleware returned an awaitable, which needs AsyncWorker")


def _call_async(
    chain: Sequence[AsyncMiddleware], run: _Run, handler: Callable[[], Awaitable[None]]
) -> Awaitable[None]:
    if not chain:
        return handler()
    return _await_around(chain[0], run, partial(_call_async, chain[1:], run, handler))


async def _await_around(
    middleware: AsyncMiddleware, run: _Run, rest: Callable[[], Awaitable[None]]
) -> None:
    state, is_due = _Next(run), False
    # The task that is running `rest`. The middleware may have created it.
    runner: asyncio.Task[Any] | None = None

    async def run_if_due() -> None:
        nonlocal is_due, runner
        if not is_due:
            return
        is_due, runner = False, asyncio.current_task()
        try:
            with state.recording():
                await rest()
        finally:
            runner = None

    def call_next() -> Coroutine[Any, Any, None]:
        nonlocal is_due
        state.claim()
        is_due = True
        return run_if_due()

    try:
        state.accept(await await_fully(middleware(run.job, call_next)))
        # The middleware may not have awaited `call_next()`.
        await run_if_due()
    finally:
        state.is_allowed = is_due = False
        if runner:
            with suppress(Exception):
                await runner
    if state.error is not None:
        raise state.error
