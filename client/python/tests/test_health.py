import dataclasses
import json
import threading
import time

import pytest
from support import TIMEOUT_S, proxy, until

import highwater_client as hw
from highwater_client import _requests, _session
from highwater_client.testing import running


@pytest.fixture(autouse=True)
def short_polls(monkeypatch):
    monkeypatch.setattr(_requests, "_RECEIVE_WAIT_MS", 50)


def reach(worker, state):
    return until(lambda: (health := worker.health()).state == state and health)


def test_health_from_start_to_stop(client, name):
    client.declare_queue(name, name, max_deliveries=1)
    worker, proceed = hw.Worker(client, name, concurrency=1, time_limit=0.05), threading.Event()
    worker.otherwise(lambda job: proceed.wait(TIMEOUT_S))
    assert worker.health() == hw.WorkerHealth("starting", 0, None, True, False)
    with running(worker):
        assert reach(worker, "running").is_ready
        with pytest.raises(RuntimeError, match="only once"):
            worker.run()
        client.publish(name, "")
        stuck = reach(worker, "stuck")
        assert (stuck.running, stuck.is_alive, stuck.is_ready) == (1, True, False)
        proceed.set()
        assert reach(worker, "running").running == 0
    assert worker.health() == hw.WorkerHealth("stopped", 0, None, False, False)
    assert not worker.health().is_alive
    with pytest.raises(dataclasses.FrozenInstanceError):
        stuck.state = "running"


def test_health_in_an_outage_that_costs_every_lock(broker, client, name, monkeypatch):
    monkeypatch.setattr(_session, "_STUCK_S_MAX", 0)
    client.declare_queue(name, name)
    client.publish(name, "")
    is_down, proceed, jobs = True, threading.Event(), []
    with proxy(broker, lambda method: is_down) as address, hw.Client(address) as proxied:
        worker = hw.Worker(proxied, name, concurrency=1)
        worker.otherwise(lambda job: jobs.append(job) or proceed.wait(TIMEOUT_S))
        with running(worker):
            until(lambda: worker.health().error)
            assert worker.health().state == "starting"
            is_down = False
            until(lambda: jobs)
            is_down = True
            monkeypatch.setattr(worker._requests, "_refresh_at", 0)
            health = reach(worker, "disconnected")
            assert (bool(health.error), health.is_alive, health.is_ready) == (True, True, False)
            jobs[0]._lock.is_lost = True
            time.sleep(3 * _session._WATCH_S)
            assert worker.health().state == "disconnected"
            monkeypatch.setattr(_session, "_STUCK_S_MAX", TIMEOUT_S)
            is_down = False
            monkeypatch.setattr(worker._requests, "_refresh_at", 0)
            reach(worker, "stuck")
            worker.stop()
            assert worker.health() == hw.WorkerHealth("stopping", 1, None, True, False)
            proceed.set()


def test_health_after_a_failure(client):
    worker = hw.Worker(client, "unknown")
    for kind in RuntimeError, hw.NotFoundError:
        with pytest.raises(kind) as failure:
            worker.run()
        assert json.loads(json.dumps(dataclasses.asdict(worker.health()))) == {
            "state": "failed",
            "running": 0,
            "error": str(failure.value),
            "is_alive": False,
            "is_ready": False,
        }
        worker.on(kind.__name__)(print)
