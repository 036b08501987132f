"""Calls a handler through middleware.

A job succeeds only if its handler has returned, or a middleware has called `Job.skip` instead. Once
a middleware has called `call_next`, its job cannot end before the handler. A caught exception
cannot be told from one that was never awaited, so both fail the job.
"""

import asyncio
import inspect
import threading
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from types import AsyncGeneratorType, GeneratorType
from typing import Any

from ._jobs import Job

Middleware = Callable[[Job, Callable[[], None]], object]
AsyncMiddleware = Callable[[Job, Callable[[], Coroutine[Any, Any, None]]], Awaitable[object]]


class _Next:
    """The state of one middleware's `call_next`."""

    is_allowed = True
    has_started = has_returned = False
    error: BaseException | None = None

    def claim(self) -> None:
        if not self.is_allowed:
            raise RuntimeError("middleware can call call_next only once, before it returns")
        self.is_allowed = False

    @contextmanager
    def recording(self) -> Iterator[None]:
        self.has_started = True
        try:
            yield
        except BaseException as error:
            self.error = error
            raise
        self.has_returned = True

    def check_success(self, job: Job) -> None:
        """Raises unless the job may be acknowledged, now that the middleware has returned."""
        if self.error is not None:
            raise self.error
        if not (self.has_returned if self.has_started else job._is_skipped):
            raise RuntimeError(
                "the middleware returned without running the handler; call call_next() and wait "
                "for it, or call job.skip() to acknowledge the event without it"
            )


def check_kind(middleware: Callable[..., object], *, is_async: bool) -> None:
    """Rejects middleware whose body would not run, instead of failing every job."""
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


def call(chain: Sequence[Middleware], job: Job, handler: Callable[[], None]) -> None:
    """Runs `handler` inside `chain`, whose first middleware is the outermost."""
    if not chain:
        return handler()
    # The middleware may pass `call_next` to another thread.
    state, running = _Next(), threading.Lock()

    def call_next() -> None:
        with running:
            state.claim()
            with state.recording():
                call(chain[1:], job, handler)

    try:
        result = chain[0](job, call_next)
    finally:
        with running:
            state.is_allowed = False
    if state.error is None and inspect.isawaitable(result):
        raise TypeError("the middleware returned an awaitable, which needs AsyncWorker")
    state.check_success(job)


def call_async(
    chain: Sequence[AsyncMiddleware], job: Job, handler: Callable[[], Awaitable[None]]
) -> Awaitable[None]:
    if not chain:
        return handler()
    return _await_around(chain[0], job, partial(call_async, chain[1:], job, handler))


async def _await_around(
    middleware: AsyncMiddleware, job: Job, rest: Callable[[], Awaitable[None]]
) -> None:
    state, is_due = _Next(), False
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
        await await_fully(middleware(job, call_next))
        # The middleware may not have awaited `call_next()`.
        await run_if_due()
    finally:
        state.is_allowed = is_due = False
        if runner:
            with suppress(Exception):
                await runner
    state.check_success(job)
