"""Runs nginx and HAProxy with the gRPC configurations in deploy/, and checks their size limits."""

import contextlib
import re
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from queue import SimpleQueue

import grpc
import pubsub_pb2 as pb
from pubsub_pb2_grpc import PubSubServiceStub

DEPLOY = Path(__file__).resolve().parents[3] / "deploy"
FILES = {"nginx": "highwater-grpc.conf", "haproxy": "highwater-grpc.cfg"}
NAMES = tuple(FILES)
# The body timeout is shortened, so that an idle stream fails soon unless the example overrides it.
NGINX_MAIN = """
daemon off; master_process off; pid nginx.pid; events {}
http {
    access_log off; client_body_timeout 1s; include highwater-grpc.conf;
    client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp;
    uwsgi_temp_path temp; scgi_temp_path temp;
}
"""
# Forty events, or forty reasons, of this size have 2 MB.
LARGE = "x" * 50_000
LARGE_COUNT = 40


def configuration(name: str, nodes: dict[int, str], port: int) -> str:
    """Returns the shipped file, with only its addresses replaced."""

    def replace(server: re.Match[str]) -> str:
        address = nodes[int(server[1])]
        return f"{address} port {int(address.split(':')[1]) + 2}" if server[2] else address

    text = (DEPLOY / name / FILES[name]).read_text().replace(":8420", f":{port}")
    return re.sub(r"node(\d):7420( port 7422)?", replace, text)


@contextlib.contextmanager
def running(name: str, nodes: dict[int, str], work: Path) -> Iterator[str]:
    """Runs the proxy in front of the nodes, and yields its address once it listens."""
    # The ports after a node's six are unused, and belong to this script's range.
    port = int(nodes[1].split(":")[1]) + 7 + NAMES.index(name)
    directory = work / name
    directory.mkdir()
    (directory / FILES[name]).write_text(configuration(name, nodes, port))
    if name == "nginx":
        (directory / "nginx.conf").write_text(NGINX_MAIN)
        command = ["nginx", "-p", str(directory), "-c", "nginx.conf", "-e", "stderr"]
    else:
        command = ["haproxy", "-db", "-f", str(directory / FILES[name])]
    log = work / f"{name}.log"
    with log.open("w") as file, subprocess.Popen(command, stdout=file, stderr=file) as process:
        try:
            while not is_listening(port):
                assert process.poll() is None, f"{name} did not start: {log.read_text()}"
                time.sleep(0.05)
            yield f"127.0.0.1:{port}"
        finally:
            process.kill()


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def check_large_requests(address: str, topic: str, name: str, timeout_s: float) -> None:
    """Checks that one Publish and one stream's settlements can exceed nginx's default of 1 MB."""
    # A proxy's timeout can end a call on a busy machine, whereas a limit fails every attempt.
    for attempt in range(5):
        try:
            with grpc.insecure_channel(address) as channel:
                send_large(PubSubServiceStub(channel), topic, f"{name}-{attempt}", timeout_s)
            return
        except grpc.RpcError as error:
            print(f"{name}: {error.code().name}: {error.details()}", file=sys.stderr)
            time.sleep(2)
    raise AssertionError(f"{name}: large requests fail")


def send_large(stub: PubSubServiceStub, topic: str, subscription: str, timeout_s: float) -> None:
    requests: SimpleQueue[pb.SubscribeRequest | None] = SimpleQueue()
    settings = pb.Open(topic=topic, subscription=subscription, start="end")
    requests.put(pb.SubscribeRequest(open=settings))
    try:
        stream = stub.Subscribe(iter(requests.get, None), timeout=timeout_s)
        next(stream)
        next(stream)  # The stream has now been idle for two seconds.
        events = [pb.Event(value=LARGE.encode())] * LARGE_COUNT
        request = pb.PublishRequest(topic=topic, events=events, idempotency_key=subscription)
        stub.Publish(request, timeout=timeout_s)
        settled = 0
        while settled < LARGE_COUNT:
            response = next(stream)
            settled += len(response.settled)
            for delivery in response.deliveries:
                # The broker ignores the reason. It stands for a thousand further settlements.
                done = pb.Settlement(
                    receipt=delivery.receipt, outcome=pb.OUTCOME_ACKNOWLEDGE, reason=LARGE
                )
                requests.put(pb.SubscribeRequest(settlements=[done]))
    finally:
        requests.put(None)
