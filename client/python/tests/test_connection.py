import signal
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import datetime
from itertools import islice
from operator import attrgetter

import pytest
from support import Order, cli, until

import highwater_client as hw
from highwater_client.testing import Broker, running


def reserve_port(stack):
    """Keeps a port from being assigned, while a broker can still listen on it."""
    reserved = stack.enter_context(socket.socket())
    reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reserved.bind(("127.0.0.1", 0))
    return f"127.0.0.1:{reserved.getsockname()[1]}"


def start_cluster(stack):
    seeds = [reserve_port(stack) for _ in range(3)]

    def start(seed):
        return stack.enter_context(Broker(f"--internal-listen={seed}", "--seeds", ",".join(seeds)))

    with ThreadPoolExecutor(3) as pool:
        nodes = list(pool.map(start, seeds))
    cli(nodes[0].servers, "cluster", "health", "--wait")
    return nodes


def test_failover():
    with ExitStack() as stack:
        first, *_ = start_cluster(stack)
        client = stack.enter_context(hw.Client(first.servers))
        client.declare_topic("jobs", partitions=3)
        client.declare_queue("jobs", "jobs", lock="1s", backoff="10ms")
        worker, handled = hw.Worker(client, "jobs"), set()

        @worker.on(Order)
        def handle(order):
            handled.add(order.number)
            if order.number == 10:
                first.process.kill()

        with running(worker):
            for number in range(60):
                client.publish("jobs", Order(str(number), number))
                if number == 40:
                    first.process.wait()
            until(lambda: len(handled) == 60)
        records = [it for partition in range(3) for it in client.read("jobs", partition=partition)]
        assert sorted(it.parse(Order).number for it in records) == list(range(60))


def test_subscribe_leaves_a_frozen_and_a_killed_node(caplog, monkeypatch):
    monkeypatch.setattr("highwater_client._subscription._SILENCE_S", 3)
    with ExitStack() as stack:
        nodes = {it.servers: it for it in start_cluster(stack)}
        client = stack.enter_context(hw.Client(next(iter(nodes))))
        client.declare_topic("feed", partitions=3)
        subscription = client.subscribe("feed")
        for fault in signal.SIGSTOP, signal.SIGKILL:
            before = client.publish_many("feed", [Order(str(it)) for it in range(9)])
            received = [next(subscription)]
            serving = nodes[subscription._stream.address]
            serving.process.send_signal(fault)
            with hw.Client([it for it in nodes if it != serving.servers]) as other:
                after = other.publish_many("feed", [Order(str(it)) for it in range(9)])
            received += islice(subscription, 17)
            # The sort is stable, so this also checks the order in each partition.
            by_partition = attrgetter("partition")
            positions = [hw.Published(it.partition, it.offset) for it in received]
            assert sorted(positions, key=by_partition) == sorted(before + after, key=by_partition)
            serving.process.send_signal(signal.SIGCONT)
    assert "cannot receive events of topic 'feed'" in caplog.text


def test_typed_errors(client):
    def failure(kind, call):
        with pytest.raises(kind) as caught:
            call()
        return caught.value.reason, caught.value.retriable, caught.value.may_have_been_written

    worker = hw.Worker(client, "missing")
    worker.otherwise(lambda job: None)
    assert failure(hw.NotFoundError, worker.run) == ("UNKNOWN_QUEUE", False, False)
    for call in lambda: client.publish("missing", "a"), lambda: list(client.read("missing")):
        assert failure(hw.NotFoundError, call) == ("UNKNOWN_TOPIC", False, False)
    with ExitStack() as stack, hw.Client(reserve_port(stack), timeout=0.2) as offline:
        for call in lambda: offline.publish("t", "a"), lambda: offline.schedule("t", "a", delay=1):
            reason, *flags = failure(hw.UnavailableError, call)
            assert reason in ("UNREACHABLE", "TIMEOUT")
            assert flags == [True, False]


def test_tls_and_api_key(tmp_path, monkeypatch):
    def certificate(name, options=""):
        command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        command += f" -subj /CN={name} -keyout {name}.key -out {name}.pem {options}"
        subprocess.run(command.split(), check=True, capture_output=True)

    monkeypatch.chdir(tmp_path)
    certificate("ca")
    signed = "-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE"
    certificate("leaf", f"{signed} -addext subjectAltName=IP:127.0.0.1")
    tls = "cert_file=leaf.pem", "key_file=leaf.key", "client_ca_file=ca.pem"
    with Broker("--set=auth.initial=on", *(f"--set=tls.{it}" for it in tls)) as broker:
        admin = f"unix:{broker.data_dir}/admin.sock"
        cli(admin, "topic", "create", "orders")
        cli(admin, "user", "add", "shop", "--may=publish topic orders")
        (tmp_path / "secret").write_text(cli(admin, "user", "key", "add", "shop"))
        monkeypatch.setenv("HIGHWATER_SERVERS", f"https://{broker.servers}")
        files = {"CA": "ca.pem", "CERT": "leaf.pem", "KEY": "leaf.key", "API_KEY": "secret"}
        for variable, file in files.items():
            monkeypatch.setenv(f"HIGHWATER_{variable}_FILE", file)

        with hw.Client() as client:
            assert client.publish("orders", "a").offset == 0
            with pytest.raises(hw.PermissionDeniedError):
                client.publish("payments", "a")
            (tmp_path / "secret").write_text("replaced")
            with pytest.raises(hw.AuthenticationError):
                client.publish("orders", "b")
        certificate("other")
        with (
            hw.Client(ca_file="other.pem", timeout=0.3) as client,
            pytest.raises(hw.UnavailableError),
        ):
            client.publish("orders", "c")


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda it: hw.Client(""), "not a valid address"),
        (lambda it: hw.Client("a:70000"), "not a valid address"),
        (lambda it: hw.Client("amqp://a"), "not a valid address"),
        (lambda it: hw.Client("ann:secret@a"), "user name or password"),
        (lambda it: hw.Client("http://a,https://b"), "same scheme"),
        (lambda it: hw.Client("http://a", ca_file="ca.pem"), "disables TLS"),
        (lambda it: hw.Client(cert_file="a.pem"), "or neither"),
        (lambda it: hw.Client(api_key="a\nb"), "visible ASCII"),
        (lambda it: hw.Client(apikey="a"), "unknown options: apikey"),
        (lambda it: it.publish("t", "a", delay=1), "unknown options: delay"),
        (lambda it: it.publish("t", "a", key=1), "key must be str or bytes"),
        (lambda it: it.publish("t", "a", partition=-1), "not a valid partition"),
        (lambda it: it.publish("t", Order("ann", "one")), "int"),
        (lambda it: it.publish_many("t", "abc"), "list of events"),
        (lambda it: it.schedule("t", "a"), "either at or delay"),
        (lambda it: it.schedule("t", "a", delay="1M"), "not a valid duration"),
        (lambda it: it.schedule("t", "a", delay=-1), "not a valid duration"),
        (lambda it: it.schedule("t", "a", at=datetime.fromisoformat("2030-01-01")), "time zone"),
        (lambda it: it.schedule_recurring("t", "a", id="i"), "either every or cron"),
        (lambda it: hw.Worker(it, "q", concurrency=0), "concurrency"),
        (lambda it: hw.Worker(it, "q").on(dict), "not an event type"),
        (lambda it: hw.Worker(it, "q").on(Order)(lambda: None), "must take"),
        (lambda it: hw.Retry(delay="1d"), "12 hours"),
        (lambda it: hw.event("a", key="missing")(Order), "no field"),
    ],
)
def test_invalid_options(client, call, message):
    # A request would now fail with another error.
    client.close()
    with pytest.raises((TypeError, ValueError), match=message):
        call(client)


@pytest.mark.parametrize("remote", ["broker.invalid", "127.0.0.1,192.0.2.1", "localhost.invalid"])
def test_key_leaves_the_machine_only_over_tls(monkeypatch, remote):
    with pytest.raises(ValueError, match="without TLS"):
        hw.Client(remote, api_key="key")
    for servers in ("localhost", "127.8.0.1", "[::1]:7420", "https://broker.invalid"):
        hw.Client(servers, api_key="key").close()
    hw.Client(remote).close()
    monkeypatch.setenv("HIGHWATER_PLAIN_SECRETS", "accepted")
    hw.Client(remote, api_key="key").close()
