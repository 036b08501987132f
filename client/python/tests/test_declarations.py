from queue import Queue

import pytest
from support import cli, until

import highwater_client as hw
from highwater_client import _requests, _worker
from highwater_client._declare import _find_queue
from highwater_client._filters import covers
from highwater_client._spelling import is_same
from highwater_client.testing import Broker, running

OLD, NEW = "type=a.v1", "type=a.v1 OR type=a.v2"


def filter_of(client, queue):
    return _find_queue(client._transport, queue, client._transport.deadline()).settings["filter"]


def test_widened_filter(client, name, caplog):
    caplog.set_level("INFO")
    for filter in OLD, NEW, OLD, "type = 'a.v2' or type=a.v1":
        client.declare_queue(name, name, filter=filter)
    assert [it.levelname for it in caplog.records] == ["INFO", "WARNING"]
    with pytest.raises(hw.AlreadyExistsError, match=f"declare: {NEW} OR type=b"):
        client.declare_queue(name, name, filter="type=b")
    with pytest.raises(hw.AlreadyExistsError, match="with lock='30s';"):
        client.declare_queue(name, name, filter=f"{NEW} OR type=b", lock="5s")
    for invalid in f"{OLD} type=b", f"{NEW} OR type=b.*":
        with pytest.raises(hw.InvalidRequestError, match="position"):
            client.declare_queue(name, name, filter=invalid)
    assert filter_of(client, name) == NEW
    client.declare_queue(name, name, filter="")
    assert filter_of(client, name) == ""


def test_widened_filter_costs_an_unhandled_job_no_delivery(broker, client, name, monkeypatch):
    monkeypatch.setattr(_requests, "_SETTINGS_AGE_S_MAX", 3_600)
    release = _worker._RELEASE_UNHANDLED._replace(delay_ms=10)
    monkeypatch.setattr(_worker, "_RELEASE_UNHANDLED", release)
    client.declare_queue(name, name, filter=OLD, max_deliveries=1)
    worker, seen = hw.Worker(client, name, concurrency=1), []
    worker.on("other")(print)
    worker.use(lambda job, call_next: seen.append(job.type) or call_next())
    with running(worker), hw.Client(broker.servers) as newer:
        client.publish(name, "", type="a.v1")
        until(lambda: seen and not worker.health().running)
        newer.declare_queue(name, name, filter=NEW)
        client.publish(name, "", type="a.v2")
        until(lambda: len(seen) >= 3)
    assert seen[:3] == ["a.v1", "a.v2", "a.v2"]


def test_widened_filter_keeps_the_jobs_of_an_earlier_filter(broker, client, name):
    client.declare_queue(name, name, filter="type=earlier")
    client.publish(name, "kept", type="earlier")
    cli(broker.servers, "queue", "alter", name, f"--filter={OLD}")
    client.declare_queue(name, name, filter=NEW)
    client.publish(name, "new", type="a.v2")
    worker, handled = hw.Worker(client, name, concurrency=1), Queue()
    worker.otherwise(lambda job: handled.put(job.data()))
    with running(worker):
        assert handled.get(timeout=60) == "kept"
        assert handled.get(timeout=60) == "new"


@pytest.mark.parametrize(
    ("wide", "narrow", "expected"),
    [
        (" ", "key=a", True),
        ("key=a", "", False),
        ("key=a", "type=t && key == 'a'", True),
        ("key=a type=t", "key=a", False),
        ("key=b || type=t", 'header."ce_type"=t AND key=a or key=b', True),
        ("key=a", "key=a OR key=b", False),
        ("key=a", "key=A", False),
        ("key=a", 'header.""=a', False),
        ("key!=a", "key=a", False),
        ('header.n>"5"', "header.n>5", False),
        ('key="x OR key=a OR key=y"', "key=a", False),
        ('key="x\\" OR key=a OR key=\\"y"', "key=a", False),
        ("key=“x OR key=a OR key=y”", "key=a", False),
        ('key=["x OR key=a OR key=y"', "key=a", False),
        ("header.x= OR key=a", "key=a", False),
        ('key="\\n"', "key=\\n", False),
        ("key=a", 'key=a header.x="x” OR type=“y"', False),
        ("key=a", "key=a header.x=x\x85OR\x85type=y", False),
    ],
)
def test_widened_filter_is_recognized(wide, narrow, expected):
    assert covers(wide, narrow) == expected


@pytest.mark.parametrize(
    ("key", "declared", "actual", "expected"),
    [
        ("lock", "1m 30s", "90s", True),
        ("lock", "PT1.5M", "90s", True),
        ("lock", "1m", "90s", False),
        ("lock", "1M", "1m", None),
        ("lock", "90000", "90s", None),
        ("retention.ms", "7 days", "604800000", True),
        ("retention.ms", "9223372036854775806", "9223372036854775807", False),
        ("segment.bytes", "16MB", "16777216", False),
        ("unacked_max", "1_000", "1000", True),
        ("cleanup.policy", "Compact, delete", "compact,delete", True),
        ("dead_letter_topic", "Dead", "dead", False),
        ("colour", "red", None, None),
    ],
)
def test_spellings(key, declared, actual, expected):
    assert is_same(key, declared, actual) is expected


def test_declarations_need_no_admin():
    with Broker("--set=auth.initial=on") as broker:
        admin = f"unix:{broker.data_dir}/admin.sock"
        cli(admin, "topic", "create", "t")
        cli(admin, "queue", "create", "q", "--topic=t", f"--filter={NEW}")
        cli(admin, "user", "add", "shop", "--may=consume topic t", "--may=consume queue q")
        key = cli(admin, "user", "key", "add", "shop").strip()
        with hw.Client(broker.servers, api_key=key) as client:
            client.declare_topic("t", config={"retention.ms": "7d", "segment.bytes": "64MiB"})
            client.declare_queue("q", "t", filter=OLD, lock=30, backoff_max="600s")
            client.declare_queue("q", "t", filter=NEW, start="end")
            with pytest.raises(hw.AlreadyExistsError, match="retention.ms"):
                client.declare_topic("t", config={"retention.ms": "1d"})
            with pytest.raises(hw.AlreadyExistsError, match="topic='t'"):
                client.declare_queue("q", "other")
            for kind, options in [
                (hw.AlreadyExistsError, {"lock": "5s"}),
                (hw.AlreadyExistsError, {"filter": "type=b"}),
                (hw.InvalidRequestError, {"filter": f"{OLD} type=b"}),
                (hw.PermissionDeniedError, {"filter": f"{NEW} OR type=b"}),
            ]:
                with pytest.raises(kind):
                    client.declare_queue("q", "t", **options)


def test_queue_of_another_topic_is_a_conflict(client, name):
    client.declare_queue(name, name)
    client.declare_topic("another")
    with pytest.raises(hw.AlreadyExistsError, match="topic"):
        client.declare_queue(name, "another")
