"""Runs the guide's programs outside the checkout."""

import json
import os
import shutil
import subprocess
import sys
from contextlib import closing
from http.client import HTTPConnection
from importlib import import_module
from pathlib import Path

import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import StatusCode
from support import TIMEOUT_S, process, until

import highwater_client as hw
from highwater_client.testing import running

PYTHON = os.environ.get("EXAMPLES_PYTHON", sys.executable)


@pytest.fixture(autouse=True)
def examples(tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(Path(__file__).parents[1] / "examples", tmp_path / "app"))
    monkeypatch.syspath_prepend(tmp_path / "app")


def test_publisher_and_workers(highwater):
    output = subprocess.check_output([PYTHON, "publish.py"], text=True)
    assert "it ends at" in output
    assert "3 OrderPlaced(customer='eve', cents=50)" in output

    with process(PYTHON, "-u", "worker.py") as worker:
        # Threads may interleave their lines.
        output = "".join(worker.stdout.readline() for _ in range(3))
        assert all(f"billing {it}" in output for it in ("ann", "bob", "eve"))
        worker.terminate()
        assert worker.wait(TIMEOUT_S) == 0

    highwater.declare_topic("invoices")
    highwater.publish("orders", {"customer": "ann", "cents": 7}, type="order.placed.v1")
    with process(PYTHON, "async_worker.py"):
        assert next(highwater.read("invoices", follow=True)).data() == {"cents": 7}


def test_logging_middleware(highwater):
    highwater.declare_topic("orders")
    highwater.declare_queue("billing", "orders", order="key")
    orders = [hw.Message({"cents": it}, type="order.placed.v1", key="ann") for it in (7, 0)]
    highwater.publish_many("orders", orders)
    with process(PYTHON, "-u", "logging_middleware.py") as worker:
        entries = [json.loads(worker.stdout.readline()) for _ in orders]
    assert [(it["offset"], it["outcome"]) for it in entries] == [(0, "done"), (1, "Reject")]


def test_tracing_middleware(client, name, monkeypatch):
    exporter, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    monkeypatch.setattr("opentelemetry.trace.get_tracer", provider.get_tracer)
    client.declare_queue(name, name, max_deliveries=1)
    client.declare_topic(f"{name}.out")
    for parent in 1, 2, 3:
        client.publish(name, "", headers={"traceparent": f"00-{7:032x}-{parent:016x}-01"})
    worker = hw.Worker(client, name)
    worker.use(import_module("tracing_middleware").trace_job)

    @worker.otherwise
    def handle(job):
        if job.offset > 0:
            raise KeyError("k") if job.offset == 1 else hw.Postpone("1h")
        client.publish(f"{name}.out", "")

    with running(worker):
        until(lambda: len(exporter.get_finished_spans()) == 3)
    spans = sorted(exporter.get_finished_spans(), key=lambda it: it.parent.span_id)
    assert [(it.context.trace_id, it.parent.span_id) for it in spans] == [(7, 1), (7, 2), (7, 3)]
    assert [it.status.status_code is StatusCode.ERROR for it in spans] == [False, True, False]
    assert [len(it.events) for it in spans] == [0, 1, 0]
    child = next(client.read(f"{name}.out")).header("traceparent")
    assert child.startswith(f"00-{7:032x}-{spans[0].context.span_id:016x}-")


def test_health_probes(client):
    serve_probes = import_module("probes").serve_probes
    with serve_probes(hw.Worker(client, "queue"), ("127.0.0.1", 0)) as server:
        for path, status in ("/live", 200), ("/ready", 503):
            with closing(HTTPConnection(*server.server_address)) as connection:
                connection.request("GET", path)
                with connection.getresponse() as response:
                    assert (response.status, response.reason) == (status, "starting")
        server.shutdown()


def test_fixture():
    subprocess.run([PYTHON, "-m", "pytest", "-q", "test_billing.py"], check=True)


def test_subscriber(highwater):
    assert "customer='ann'" in subprocess.check_output([PYTHON, "subscribe.py"], text=True)
