"""Helpers of the tests."""

import json
import os
import shutil
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import grpc

import highwater_client as hw

TIMEOUT_S = 60


@hw.event("order.placed", key="customer")
@dataclass
class Order:
    customer: str
    number: int = 0


def until(condition):
    deadline = time.monotonic() + TIMEOUT_S
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition was never met"
        time.sleep(0.02)
    return result


def cli(servers, *arguments, stdin=""):
    broker = Path(shutil.which(os.environ.get("HIGHWATER_BROKER", "broker")))
    command = [broker.with_name("broker-cli"), f"--server={servers}", "--timeout=60s", "--yes"]
    return subprocess.check_output([*command, *arguments], input=stdin, text=True)


def counts(broker, queue):
    return json.loads(cli(broker.servers, "queue", "describe", queue, "-o", "json"))["partitions"][
        0
    ]


@contextmanager
def process(*command, **options):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(command, **pipes, **options) as child:
        try:
            yield child
        finally:
            child.kill()


@contextmanager
def proxy(broker, loses, on_request=lambda method, metadata: None):
    """Forwards calls to the broker, and drops a response whenever `loses(method)` is true."""

    class Forwarder(grpc.GenericRpcHandler):
        def service(self, details):
            def forward(request, context):
                on_request(details.method, dict(details.invocation_metadata))
                response = channel.unary_unary(details.method)(request)
                if loses(details.method):
                    context.abort(grpc.StatusCode.UNAVAILABLE, "the response was lost")
                return response

            return grpc.unary_unary_rpc_method_handler(forward)

    channel = grpc.insecure_channel(broker.servers, [("grpc.enable_http_proxy", 0)])
    with channel, ThreadPoolExecutor(4) as pool:
        server = grpc.server(pool, [Forwarder()])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        try:
            yield f"127.0.0.1:{port}"
        finally:
            server.stop(None).wait()
