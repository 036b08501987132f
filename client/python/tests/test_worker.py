import asyncio
import sys
import threading
import time
from datetime import UTC, datetime
from itertools import groupby, islice
from queue import Queue
from types import SimpleNamespace
from typing import TYPE_CHECKING
from uuid import UUID, uuid4

import pytest
from opentelemetry import trace
from pydantic import BaseModel, Field
from support import TIMEOUT_S, Order, cli, counts, process, proxy, until

import highwater_client as hw
from highwater_client import _patching, _requests, _session, _trace
from highwater_client import _proto as pb
from highwater_client.testing import running

if TYPE_CHECKING:
    from highwater_client import Job


@pytest.fixture(autouse=True)
def short_polls(monkeypatch):
    monkeypatch.setattr(_requests, "_RECEIVE_WAIT_MS", 50)


def take(client, queue, count):
    worker, jobs = hw.Worker(client, queue), Queue()
    worker.otherwise(jobs.put)
    with running(worker):
        taken = [jobs.get(timeout=TIMEOUT_S) for _ in range(count)]
    assert jobs.empty()
    return sorted(taken, key=lambda job: job.offset)


def logged(caplog, text):
    return sum(text in message for message in caplog.messages)


def dead_letter_reasons(client, queue, count):
    letters = islice(client.read(f"{queue}.dead-letter", follow=True), count)
    return {int(it.header("dead-letter-offset")): it.header("dead-letter-reason") for it in letters}


def test_filtered_queue(client, name):
    for _ in range(2):
        client.declare_queue(name, name, filter="type=order.placed.v1 key=ann")
    client.publish_many(name, [Order("bob"), Order("ann"), hw.Message("", key="ann"), Order("ann")])
    assert [it.offset for it in take(client, name, 2)] == [1, 3]
    assert [it.offset for it in client.read(name, filter="key=bob")] == [0]
    with pytest.raises(hw.AlreadyExistsError, match="filter"):
        client.declare_queue(name, name, filter="key=bob")
    with pytest.raises(hw.InvalidRequestError, match="position 7"):
        client.declare_queue("invalid", name, filter="key=a colour=red")


def test_cloud_events(client, name):
    @hw.event("paid", key="id")
    class Paid(BaseModel):
        id: UUID
        paid_at: datetime = Field(alias="paidAt")

    paid = Paid(id=uuid4(), paidAt=datetime.now(UTC))
    client.publish(name, paid)
    headers = {key: it.decode() for key, it in next(client.read(name)).headers.items()}
    assert len(bytes.fromhex(headers.pop("ce_id"))) == 16
    assert datetime.fromisoformat(headers.pop("ce_time")).tzinfo == UTC
    assert headers == {
        "ce_specversion": "1.0",
        "ce_source": "/my-shop",
        "ce_type": "paid.v1",
        "ce_partitionkey": str(paid.id),
        "content-type": "application/json",
    }

    structured = {"content-type": "Application/CloudEvents+JSON; charset=utf-8"}
    client.publish(name, {"type": "paid.v1", "data": paid}, headers=structured)
    client.publish(name, {"type": "note", "data_base64": "/w"}, headers=structured)
    client.publish(name, "text", type="note", key=b"\xff")
    client.declare_queue(name, name)
    worker, events = hw.Worker(client, name, concurrency=1), Queue()
    worker.on(Paid)(events.put)
    worker.on("note")(events.put)
    with running(worker):
        assert [events.get(timeout=TIMEOUT_S) for _ in range(4)] == [paid, paid, b"\xff", "text"]


@pytest.mark.parametrize("has_opentelemetry", [False, True])
def test_trace_context(broker, client, name, has_opentelemetry, monkeypatch):
    if not has_opentelemetry:
        monkeypatch.setattr(_trace, "_propagator", None)
    context = {"traceparent": f"00-{7:032x}-{9:016x}-01".encode(), "tracestate": b"a=b"}
    client.declare_queue(name, name)
    client.declare_topic(f"{name}.out")
    client.publish(name, "", headers=context)
    client.publish(name, "", headers={"traceparent": "invalid"})
    worker, traces = hw.AsyncWorker(client, name, concurrency=1), []

    @worker.otherwise
    async def handle(job):
        traces.append(trace.get_current_span().get_span_context().trace_id)
        async with hw.AsyncClient(broker.servers) as publisher:
            await publisher.publish(f"{name}.out", "")
        if job.offset == 1:
            worker.stop()

    asyncio.run(worker.run())
    assert [it.headers for it in client.read(f"{name}.out")] == [context, {}]
    assert traces == [7 if has_opentelemetry else 0, 0]


def test_concurrency_and_order(client, name):
    client.declare_queue(name, name, order="key")
    orders = [Order(str(it % 8), it) for it in range(200)]
    client.publish_many(name, orders)
    worker = hw.AsyncWorker(client, name, concurrency=4)
    active, sizes, handled, is_full = set(), set(), [], asyncio.Event()

    @worker.on(Order)
    async def handle(order):
        active.add(order.number)
        sizes.add(len(active))
        if len(active) == 4:
            is_full.set()
        await is_full.wait()
        await asyncio.sleep(order.number % 3 / 1000)
        active.remove(order.number)
        handled.append(order)
        if len(handled) == len(orders):
            worker.stop()

    asyncio.run(worker.run())
    assert max(sizes) == 4
    assert sorted(handled, key=lambda it: it.customer) == sorted(orders, key=lambda it: it.customer)


def test_retry_and_reject(client, name):
    client.declare_queue(name, name, max_deliveries=2, backoff="10ms")
    failures = [hw.Retry("busy", delay=0), hw.Reject("no\udc80"), KeyError("k"), SystemExit(1)]
    client.publish_many(name, [Order("ann", it) for it in range(4)])
    client.publish(name, {"number": 1}, type="order.placed.v1")
    worker, deliveries = hw.Worker(client, name), {}

    @worker.on(Order)
    def handle(order, job):
        deliveries[order.number] = job.delivery_count
        raise failures[order.number]

    with running(worker):
        reasons = dead_letter_reasons(client, name, 5)
    assert deliveries == {0: 2, 1: 1, 2: 2, 3: 2}
    for offset, text in enumerate(["busy", "no?", "KeyError: 'k'", "SystemExit", "customer"]):
        assert text in reasons[offset]


def test_unhandled_job(broker, client, name):
    client.declare_queue(name, name, max_deliveries=1)
    client.declare_queue("dropping", name, max_deliveries=1, on_failure="drop")
    client.publish_many(name, [Order("ann"), "untyped"])
    workers = hw.Worker(client, name), hw.Worker(client, "dropping")
    for worker in workers:
        worker.on("other")(lambda event: None)
    with running(workers[0]), running(workers[1]):
        reasons = dead_letter_reasons(client, name, 2)
        until(lambda: counts(broker, "dropping")["delayed"] == 2)
    assert "no handler for the type 'order.placed.v1'" in reasons[0]
    assert "without ce_type" in reasons[1]


def test_lock_renewal_while_a_thread_and_the_event_loop_block(broker, client, name):
    client.declare_queue(name, name, lock="2s", max_deliveries=1)
    client.publish_many(name, [hw.Message({}, type="thread"), hw.Message({}, type="loop")])
    worker, deliveries = hw.AsyncWorker(client, name), []

    @worker.on("thread")
    def block(event, job):
        worker.stop()
        time.sleep(4.5)
        deliveries.append((job.delivery_count, job.lock_lost))

    @worker.on("loop")
    async def block_loop(event, job):
        block(event, job)

    asyncio.run(worker.run())
    assert deliveries == [(1, False)] * 2
    assert counts(broker, name)["acknowledged"] == 2
    assert not list(client.read(f"{name}.dead-letter"))


def test_lost_lock(client, name, caplog):
    client.declare_queue(name, name, lock="500ms", lock_max="500ms", backoff="10ms")
    client.publish(name, "")
    worker, noticed = hw.Worker(client, name, concurrency=1), Queue()

    @worker.otherwise
    def handle(job):
        worker.stop()
        noticed.put(until(lambda: job.lock_lost and logged(caplog, "lost the lock")))

    with running(worker):
        assert noticed.get(timeout=TIMEOUT_S)
    assert logged(caplog, "lost the lock") == 1 + noticed.qsize()


def test_acknowledgement_is_repeated_after_a_lost_response(broker, client, name):
    client.declare_queue(name, name)
    client.publish(name, "")
    losses = [False, True, True]
    with (
        proxy(broker, lambda method: method.endswith("Acknowledge") and losses.pop()) as address,
        hw.Client(address) as lossy,
    ):
        take(lossy, name, 1)
    assert not losses


def declare_queue_with_suspect(broker, client, name, lock="30s"):
    """Leaves a job at offset 0 that has lost two workers."""
    client.declare_queue(name, name, lock="100ms", backoff="10ms")
    client.publish(name, "suspect")
    request = pb.QueueServiceReceiveRequest(queue=name, wait_ms_max=1000)
    for _ in range(2):
        until(lambda: client._transport.call(_requests._RECEIVE, request).messages)
    until(lambda: counts(broker, name)["ready"] == 1)
    cli(broker.servers, "queue", "alter", name, f"--lock={lock}")


def test_crashing_job(broker, client, name):
    declare_queue_with_suspect(broker, client, name)
    client.publish_many(name, ["other"] * 5)
    worker, log = hw.Worker(client, name), []

    @worker.otherwise
    def handle(job):
        log.append(job.offset)
        time.sleep(0.2)
        log.append(job.offset)

    with running(worker):
        until(lambda: len(log) == 12)
    before = log[: log.index(0)]
    assert all(before.count(it) == 2 for it in before)
    assert log[len(before) + 1] == 0


def test_hung_job_that_runs_alone_does_not_stop_the_others(broker, client, name):
    declare_queue_with_suspect(broker, client, name, lock="1s")
    worker, started, proceed = hw.Worker(client, name), Queue(), threading.Event()

    @worker.otherwise
    def handle(job):
        started.put(job.value)
        proceed.wait()

    with running(worker):
        assert started.get(timeout=TIMEOUT_S) == b"suspect"
        client.publish(name, "other")
        until(lambda: started.get(timeout=TIMEOUT_S) == b"other")
        proceed.set()


def test_worker_reports_whether_it_is_busy(broker, client, name):
    client.declare_queue(name, name)
    polls, proceed = [], threading.Event()

    def record(method, metadata):
        if method.endswith("Receive"):
            polls.append(metadata.get("highwater-busy"))

    with proxy(broker, lambda method: False, record) as address, hw.Client(address) as proxied:
        worker = hw.Worker(proxied, name)
        worker.otherwise(lambda job: proceed.wait(TIMEOUT_S))
        with running(worker):
            until(lambda: polls)
            client.publish(name, "")
            until(lambda: polls[-1])
            proceed.set()
            until(lambda: not polls[-1])
    assert [busy for busy, _ in groupby(polls)] == [None, "true", None]


def test_handler_can_be_annotated_with_a_name_for_type_checkers(client, name):
    client.declare_queue(name, name)
    client.publish(name, "")
    worker = hw.Worker(client, name)

    @worker.otherwise
    def stop(job: Job) -> None:
        worker.stop()

    worker.run()


def test_time_limit_cancels_an_async_handler(client, name, caplog):
    client.declare_queue(name, name, max_deliveries=1)
    client.publish_many(name, ["raises", "returns", Order("ann")])
    worker, cancelled = (
        hw.AsyncWorker(client, name, concurrency=1, prefetch=0, time_limit="50ms"),
        [],
    )

    @worker.otherwise
    async def hang(job):
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            cancelled.append(job.lock_lost)
            if job.value == b"raises":
                raise

    @worker.on(Order, time_limit="1h")
    async def outlast_the_default(order):
        await asyncio.sleep(0.1)
        worker.stop()
        raise hw.Reject("finished")

    asyncio.run(worker.run())
    assert cancelled == [True, True]
    reasons = dead_letter_reasons(client, name, 3)
    for offset, text in enumerate(["exceeded its time limit of 0.05 s"] * 2 + ["finished"]):
        assert text in reasons[offset]
    assert logged(caplog, "failed") == 3


@pytest.mark.parametrize("kind", [hw.Worker, hw.AsyncWorker])
def test_time_limit_fails_a_worker_whose_slots_are_stuck(
    broker, client, name, kind, monkeypatch, caplog
):
    monkeypatch.setattr(_session, "_STUCK_S_MAX", 0.1)
    monkeypatch.setattr(_session, "_FLUSH_TIMEOUT_S", TIMEOUT_S)
    client.declare_queue(name, name, max_deliveries=1)
    client.publish_many(name, range(3))
    worker, proceed = kind(client, name, concurrency=2, shutdown_timeout=0), threading.Event()

    @worker.otherwise(time_limit=0.05)
    def hang(job):
        proceed.wait()

    with pytest.raises(hw.HighwaterError, match="WORKER_STUCK"):
        worker.run() if kind is hw.Worker else asyncio.run(worker.run())
    proceed.set()
    assert all("time limit" in it for it in dead_letter_reasons(client, name, 2).values())
    assert counts(broker, name)["ready"] == 1
    assert logged(caplog, "WORKER_STUCK") == 1


def test_time_limit_ignores_the_outcome_of_a_thread(client, name):
    client.declare_queue(name, name, backoff="10ms")
    client.publish(name, "")
    worker, deliveries = hw.Worker(client, name, concurrency=1, time_limit=0.05), Queue()

    @worker.otherwise
    def handle(job):
        until(lambda: job.lock_lost)
        deliveries.put(job.delivery_count)

    with running(worker):
        assert [deliveries.get(timeout=TIMEOUT_S) for _ in range(2)] == [1, 2]


def test_postpone(broker, client, name):
    client.declare_queue(name, name, max_deliveries=1)
    client.publish(name, "")
    worker, deliveries = hw.Worker(client, name), []

    @worker.otherwise
    def handle(job):
        deliveries.append(job.delivery_count)
        if len(deliveries) < 3:
            raise hw.Postpone(delay="10ms")
        worker.stop()
        raise hw.Postpone(delay="1h")

    worker.run()
    assert deliveries == [1, 1, 1]
    assert counts(broker, name)["delayed"] == 1


def test_outcomes_in_a_task_group(broker, client, name):
    later = hw.Postpone("1h")
    groups = [
        [later],
        [hw.Postpone(0), ExceptionGroup("nested", [later])],
        [hw.Retry(delay=0), hw.Retry(delay="1h")],
        [hw.Reject("no"), hw.Reject("no")],
        [later, OSError()],
        [later, hw.Reject("no")],
    ]
    client.declare_queue(name, name, max_deliveries=2, backoff="10ms")
    client.publish_many(name, range(len(groups)))
    worker, deliveries = hw.AsyncWorker(client, name), []

    async def fail(error):
        raise error

    @worker.otherwise
    async def handle(job):
        deliveries.append(job.offset)
        async with asyncio.TaskGroup() as tasks:
            for error in groups[job.offset]:
                tasks.create_task(fail(error))

    async def main():
        run = asyncio.create_task(worker.run())
        try:
            return await asyncio.to_thread(dead_letter_reasons, client, name, 3)
        finally:
            worker.stop()
            await run

    reasons = asyncio.run(main())
    assert sorted(deliveries) == [0, 1, 2, 3, 4, 4, 5, 5]
    assert ["ExceptionGroup" in reasons[it] for it in (3, 4, 5)] == [False, True, True]
    assert counts(broker, name)["delayed"] == 3


def test_invalid_time_limit_or_delay(client):
    with pytest.raises(ValueError, match="time_limit"):
        hw.Worker(client, "queue", time_limit=0)
    with pytest.raises(ValueError, match="time_limit"):
        hw.Worker(client, "queue").on(Order, time_limit="soon")
    with pytest.raises(ValueError, match="12 hours"):
        hw.Postpone(delay="13h")


def test_bounded_prefetch(broker, client, name):
    client.declare_queue(name, name)
    client.publish_many(name, range(1_000))
    worker, proceed = hw.Worker(client, name, concurrency=2), threading.Event()
    worker.otherwise(lambda job: job.offset < 300 or proceed.wait(TIMEOUT_S))
    with running(worker):
        until(lambda: counts(broker, name)["acknowledged"] == 300)
        assert counts(broker, name)["in_flight"] <= 102
        until(lambda: counts(broker, name)["in_flight"] == 2)
        assert {it.delivery_count for it in take(client, name, 698)} == {1}
        proceed.set()


def test_single_delivery_is_not_prefetched(broker, client, name):
    client.declare_queue(name, name, max_deliveries=1)
    client.publish_many(name, range(300))
    worker, requested = hw.Worker(client, name, concurrency=2), []
    receive = worker._requests.receive
    worker._requests.receive = lambda count, **it: requested.append(count) or receive(count, **it)
    worker.otherwise(lambda job: None)
    with running(worker):
        until(lambda: counts(broker, name)["acknowledged"] == 300)
    assert max(requested) == 2


PROGRAM = """
import asyncio, signal, sys, threading
import highwater_client as hw

servers, queue, kind, timeout = sys.argv[1:]
worker = getattr(hw, kind)(hw.Client(servers), queue, concurrency=1, shutdown_timeout=timeout)

@worker.otherwise
def handle(job):
    print("started", flush=True)
    if job.value == b"signals":
        signal.pthread_kill(threading.get_ident(), signal.SIGTERM)
    worker._session._stopping.wait()
    if job.value == b"hangs":
        threading.Event().wait()

asyncio.run(worker.run()) if kind == "AsyncWorker" else worker.run()
"""


def terminate_during_a_job(broker, queue, kind, timeout):
    with process(sys.executable, "-c", PROGRAM, broker.servers, queue, kind, timeout) as child:
        assert child.stdout.readline() == "started\n"
        child.terminate()
        assert child.wait(TIMEOUT_S) == 0


@pytest.mark.parametrize("kind", ["Worker", "AsyncWorker"])
def test_graceful_shutdown(broker, client, name, kind):
    client.declare_queue(name, name)
    client.publish_many(name, ["a", "b", "c"])
    terminate_during_a_job(broker, name, kind, "1m")
    assert counts(broker, name).items() >= {"acknowledged": 1, "ready": 2}.items()


@pytest.mark.parametrize("kind", ["Worker", "AsyncWorker"])
def test_signal_to_another_thread_stops_the_worker(broker, client, name, kind):
    client.declare_queue(name, name)
    client.publish(name, "signals")
    with process(sys.executable, "-c", PROGRAM, broker.servers, name, kind, "1m") as child:
        assert child.wait(TIMEOUT_S) == 0


@pytest.mark.parametrize("kind", ["Worker", "AsyncWorker"])
def test_shutdown_timeout(broker, client, name, kind):
    client.declare_queue(name, name, lock="500ms", backoff="10ms")
    client.publish(name, "hangs")
    terminate_during_a_job(broker, name, kind, "0s")
    assert take(client, name, 1)[0].delivery_count > 1


def test_cancelled_worker_finishes_its_jobs(broker, client, name):
    client.declare_queue(name, name)
    client.publish(name, "")

    async def main():
        worker = hw.AsyncWorker(client, name)

        @worker.otherwise
        async def handle(job):
            run.cancel()
            await asyncio.sleep(0.1)

        run = asyncio.create_task(worker.run())
        with pytest.raises(asyncio.CancelledError):
            await run

    asyncio.run(main())
    assert counts(broker, name)["acknowledged"] == 1


def test_worker_fails_when_its_queue_is_deleted(broker, client, name, caplog):
    client.declare_queue(name, name)
    client.publish(name, "")
    worker = hw.Worker(client, name)
    worker.otherwise(lambda job: cli(broker.servers, "queue", "delete", name))
    with pytest.raises(hw.NotFoundError):
        worker.run()
    assert logged(caplog, "is stopping: UNKNOWN_QUEUE") == 1


def test_worker_is_told_once_of_deleted_jobs(broker, client, name):
    def lose_job():
        client.publish(name, "deleted")
        cli(broker.servers, "topic", "trim", name, "--to", "end", "--yes")

    client.declare_queue(name, name)
    lose_job()
    worker = hw.Worker(client, name)
    worker.otherwise(lambda job: None)
    with pytest.raises(hw.MissedEventsError) as missed:
        worker.run()
    assert missed.value.next_offsets == {0: 1}

    lose_job()
    reports = []
    worker = hw.Worker(
        client, name, on_missed_events=lambda it: (reports.append(it), worker.stop())
    )
    worker.otherwise(lambda job: None)
    worker.run()
    assert [it.next_offsets for it in reports] == [{0: 2}]

    async def accept(error):
        await asyncio.sleep(0)
        reports.append(error)
        async_worker.stop()

    lose_job()
    worker = hw.Worker(client, name, on_missed_events=lambda it: 1 / 0)
    worker.otherwise(lambda job: None)
    with pytest.raises(ZeroDivisionError):
        worker.run()
    async_worker = hw.AsyncWorker(client, name, on_missed_events=accept)
    async_worker.otherwise(lambda job: None)
    asyncio.run(async_worker.run())
    assert [it.next_offsets for it in reports] == [{0: 2}, {0: 3}]


def test_report_of_lost_jobs_stays_pending_until_run_raises_it(broker, client, name):
    client.declare_queue(name, name, lock=1)
    client.publish(name, "deleted")
    client.publish(name, "slow")
    cli(broker.servers, "topic", "trim", name, "--to", "1", "--yes")
    reports = []
    other = hw.Worker(client, name, on_missed_events=lambda it: (reports.append(it), other.stop()))
    other.otherwise(lambda job: None)
    worker = hw.Worker(client, name)
    # The other worker gets the report while this one is still draining.
    worker.otherwise(lambda job: other.run())
    with pytest.raises(hw.MissedEventsError):
        worker.run()
    assert len(reports) == 1


def test_worker_that_cannot_start_logs_why(client, caplog):
    with pytest.raises(RuntimeError):
        asyncio.run(hw.AsyncWorker(client, "queue").run())
    assert logged(caplog, "has no handlers") == 1


@pytest.mark.parametrize(
    "module, check",
    [("gevent.monkey", "is_module_patched"), ("eventlet.patcher", "is_monkey_patched")],
)
def test_monkey_patching_that_would_stall_is_refused(
    broker, client, name, module, check, monkeypatch
):
    library, patcher = module.partition(".")[0], SimpleNamespace(**{check: lambda name: False})
    monkeypatch.setitem(sys.modules, module, patcher)

    def assert_client_is_refused():
        for call in lambda: hw.Client(broker.servers), lambda: client.publish(name, ""):
            with pytest.raises(RuntimeError, match=library):
                call()

    # Only queues were patched.
    monkeypatch.setattr(_patching, "_QUEUE_PATCHER", library)
    assert_client_is_refused()

    # Both were patched before the import.
    setattr(patcher, check, lambda name: True)
    client.publish(name, "")
    worker = hw.Worker(client, name)
    worker.otherwise(lambda job: None)
    with pytest.raises(RuntimeError, match=library):
        worker.run()

    # Both were patched after it.
    monkeypatch.setattr(_patching, "_QUEUE_PATCHER", None)
    assert_client_is_refused()
