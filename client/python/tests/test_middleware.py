import asyncio
import threading
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import partial
from itertools import islice

import pytest
from support import TIMEOUT_S, Order, counts, until

import highwater_client as hw
from highwater_client import _requests
from highwater_client.testing import running

tenant = ContextVar("tenant")


@pytest.fixture(autouse=True)
def queue(client, name, monkeypatch):
    monkeypatch.setattr(_requests, "_RECEIVE_WAIT_MS", 50)
    client.declare_queue(name, name, max_deliveries=1)


def run_until(worker, condition):
    async def main():
        run = asyncio.create_task(worker.run())
        try:
            return await asyncio.to_thread(until, condition)
        finally:
            worker.stop()
            await run

    if isinstance(worker, hw.AsyncWorker):
        return asyncio.run(main())
    with running(worker):
        return until(condition)


def use_around(worker, around):
    """Registers the context manager `around(job)` as middleware of the worker's kind."""

    def blocking(job, call_next):
        with around(job):
            call_next()

    async def awaiting(job, call_next):
        with around(job):
            await call_next()

    middleware = blocking if isinstance(worker, hw.Worker) else awaiting
    assert worker.use(middleware) is middleware


def reasons(client, queue, count):
    letters = islice(client.read(f"{queue}.dead-letter", follow=True), count)
    return {int(it.header("dead-letter-offset")): it.header("dead-letter-reason") for it in letters}


@pytest.mark.parametrize("kind", [hw.Worker, hw.AsyncWorker])
def test_middleware_order_and_context(client, name, kind):
    client.publish(name, "")
    worker, log = kind(client, name), []
    for label in "outer", "inner":

        @contextmanager
        def around(job, label=label):
            log.append(label)
            tenant.set(label)
            yield
            log.append(f"/{label}")

        use_around(worker, around)
    worker.otherwise(lambda job: log.append(f"handler in {tenant.get()}"))
    run_until(worker, lambda: log)
    assert log == ["outer", "inner", "handler in inner", "/inner", "/outer"]


@pytest.mark.parametrize("kind", [hw.Worker, hw.AsyncWorker])
def test_middleware_sees_and_replaces_failures_but_cannot_hide_them(broker, client, name, kind):
    failures = [KeyError("k"), hw.Retry("busy"), hw.Reject("no"), hw.Postpone("1h"), OSError()]
    client.publish_many(name, [Order("ann", it) for it in range(5)])
    client.publish_many(name, [hw.Message({}, type="order.placed.v1"), "unhandled"])
    worker, seen = kind(client, name), {}

    @contextmanager
    def around(job):
        try:
            yield
        except Exception as error:
            seen[job.offset] = type(error)
            if isinstance(error, OSError):
                raise hw.Postpone("1h") from error

    @worker.on(Order)
    def handle(order):
        raise failures[order.number]

    use_around(worker, around)
    run_until(worker, lambda: len(seen) == 7)
    assert seen == dict(enumerate([*map(type, failures), hw.Reject, hw.Retry]))
    assert reasons(client, name, 5).keys() == {0, 1, 2, 5, 6}
    assert counts(broker, name)["delayed"] == 2


def test_middleware_can_skip_the_handler_but_not_repeat_it(broker, client, name):
    client.publish_many(name, ["duplicate", "twice"])
    worker, handled = hw.Worker(client, name, concurrency=1), []
    worker.otherwise(lambda job: handled.append(job.value))

    @worker.use
    def middleware(job, call_next):
        if job.value == b"twice":
            call_next()
            call_next()
        job.skip()

    with running(worker):
        assert "only once" in reasons(client, name, 1)[1]
    assert handled == [b"twice"]
    assert counts(broker, name)["acknowledged"] == 1


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
@pytest.mark.parametrize("mistake", ["dropped", "task_pending", "task_running", "task_failed"])
def test_middleware_that_does_not_await_acknowledges_no_failure(client, name, mistake):
    client.publish(name, "")
    worker, tasks, started, calls = hw.AsyncWorker(client, name), [], asyncio.Event(), []

    @worker.use
    async def forget(job, call_next):
        if mistake == "dropped":
            call_next()
            return
        tasks.append(asyncio.create_task(call_next()))
        if mistake == "task_running":
            await started.wait()
        elif mistake == "task_failed":
            await asyncio.wait(tasks)

    @worker.otherwise
    async def handle(job):
        calls.append(job)
        started.set()
        await asyncio.sleep(0.05)
        raise hw.Reject("late")

    assert "late" in run_until(worker, lambda: reasons(client, name, 1))[0]
    assert len(calls) == 1
    for task in tasks:
        with suppress(hw.Reject):
            task.result()


@pytest.mark.parametrize("kind", [hw.Worker, hw.AsyncWorker])
def test_explicit_skip_is_needed_to_return_without_the_handler(broker, client, name, kind):
    mistakes = [
        lambda call_next: None,
        lambda call_next: call_next,
        lambda call_next: lambda: call_next(),
        partial,
        lambda call_next: (call_next() for _ in range(1)),
    ]
    client.publish_many(name, range(len(mistakes)))
    worker = kind(client, name)
    worker.otherwise(lambda job: None)

    def blocking(job, call_next):
        return mistakes[job.offset](call_next)

    async def awaiting(job, call_next):
        return blocking(job, call_next)

    worker.use(blocking if kind is hw.Worker else awaiting)
    run_until(worker, lambda: counts(broker, name)["finished"] == 5)
    assert counts(broker, name)["acknowledged"] == 0
    assert all("job.skip()" in it for it in reasons(client, name, 5).values())


@pytest.mark.parametrize("wrap", [lambda it: it, asyncio.ensure_future], ids=["coroutine", "task"])
def test_middleware_and_handler_results_are_awaited(broker, client, name, wrap):
    client.publish(name, "")
    worker = hw.AsyncWorker(client, name)

    async def later(function):
        await asyncio.sleep(0.01)
        await function()

    async def fail():
        raise hw.Reject("it ran")

    @worker.use
    async def middleware(job, call_next):
        return wrap(later(call_next))

    @worker.otherwise
    async def handle(job):
        return wrap(later(fail))

    run_until(worker, lambda: counts(broker, name)["finished"])
    assert counts(broker, name)["acknowledged"] == 0
    assert "it ran" in reasons(client, name, 1)[0]


@pytest.mark.parametrize("kind", [hw.Worker, hw.AsyncWorker])
def test_handler_that_returns_a_generator_fails(broker, client, name, kind):
    def blocking():
        yield

    async def awaiting():
        yield

    client.publish_many(name, range(2))
    worker = kind(client, name)
    worker.otherwise(lambda job: awaiting() if job.offset else blocking())
    run_until(worker, lambda: counts(broker, name)["finished"] == 2)
    assert counts(broker, name)["acknowledged"] == 0


@pytest.mark.parametrize("kind", [hw.Worker, hw.AsyncWorker])
def test_middleware_that_calls_late_acknowledges_nothing(broker, client, name, kind):
    client.publish_many(name, range(3))
    worker, handled = kind(client, name, concurrency=1), []
    worker.otherwise(handled.append)

    late = []

    def blocking(job, call_next):
        late.append(call_next)

    async def awaiting(job, call_next):
        late.append(call_next)

    worker.use(blocking if kind is hw.Worker else awaiting)
    run_until(worker, lambda: counts(broker, name)["finished"] == 3)
    for call_next in late:
        with pytest.raises(RuntimeError, match="before it returns"):
            call_next()
    assert (handled, counts(broker, name)["acknowledged"]) == ([], 0)
    assert all("without running the handler" in it for it in reasons(client, name, 3).values())


@pytest.mark.parametrize("kind", [hw.Worker, hw.AsyncWorker])
def test_explicit_skip_acknowledges_unless_the_handler_fails(broker, client, name, kind):
    client.publish_many(name, ["skipped", "fails"])
    worker = kind(client, name)
    worker.otherwise(lambda job: 1 / 0)
    use_around(worker, lambda job: suppress(ZeroDivisionError))

    def blocking(job, call_next):
        job.skip()
        return call_next() if job.offset else None

    async def awaiting(job, call_next):
        return blocking(job, call_next)

    worker.use(blocking if kind is hw.Worker else awaiting)
    run_until(worker, lambda: counts(broker, name)["finished"] == 2)
    assert counts(broker, name)["acknowledged"] == 1
    assert "ZeroDivisionError" in reasons(client, name, 1)[1]


def test_middleware_runs_inside_the_time_limit(client, name):
    client.publish_many(name, [Order("ann"), "unhandled"])
    worker = hw.AsyncWorker(client, name, time_limit="50ms")
    worker.on(Order)(lambda order: None)

    @worker.use
    async def hang(job, call_next):
        await asyncio.Event().wait()

    letters = run_until(worker, lambda: reasons(client, name, 2))
    assert all("time limit" in it for it in letters.values())
    assert worker.health().running == 0


def test_middleware_that_cancels_a_thread_does_not_free_its_slot(client, name):
    client.publish(name, "")
    worker, log = hw.AsyncWorker(client, name), []
    started, cancelled = threading.Event(), threading.Event()

    @worker.use
    async def cancel(job, call_next):
        task = asyncio.create_task(call_next())
        await asyncio.to_thread(started.wait)
        task.cancel()
        await asyncio.wait([task], timeout=0.05)
        log.append(task.done())
        cancelled.set()

    @worker.otherwise
    def handle(job):
        started.set()
        cancelled.wait(TIMEOUT_S)

    assert "CancelledError" in run_until(worker, lambda: reasons(client, name, 1))[0]
    assert log == [False]


def test_middleware_of_the_wrong_kind(client, name):
    class Awaiting:
        async def __call__(self, job, call_next): ...

    @contextmanager
    def generator(job, call_next):
        yield

    hw.AsyncWorker(client, name).use(Awaiting())
    for kind, middleware, message in [
        (hw.Worker, Awaiting(), "needs AsyncWorker"),
        (hw.AsyncWorker, lambda job, call_next: None, "async def"),
        (hw.Worker, generator, "generator"),
        (hw.Worker, lambda job: None, "must take"),
        (hw.Worker, None, "must take"),
    ]:
        with pytest.raises(TypeError, match=message):
            kind(client, name).use(middleware)
