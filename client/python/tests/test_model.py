"""A seeded model test of workers, whose handlers fail, postpone, hang, block and fork.

`HIGHWATER_WORKER_SEEDS=100..200` chooses the seeds. A seed fixes the scenario but not the timing, so
a race may need several replays. client/typescript/test/model.test.ts is the same model.
"""

import logging
import os
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor, wait

import pytest
from model.checker import Disturbance, check
from model.driver import Driver
from model.handlers import AbortLog
from model.scenario import generate

import highwater_client as hw

SEEDS = range(*map(int, os.environ.get("HIGHWATER_WORKER_SEEDS", "0..4").split("..")))
# Seeds mostly wait.
PARALLEL = 16
# A disturbed run is repeated with longer locks. That escapes a busy machine, but not a bug.
SLOWDOWNS = 1, 3, 9


def run_seed(broker, log, seed):
    """Returns the report of a failure, or `None`."""
    scenario = generate(seed)
    for slowdown in SLOWDOWNS:
        driver = Driver(
            broker, log, f"model-{seed}-{slowdown}", scenario, scenario.lock_s * slowdown
        )
        try:
            driver.run()
            return check(scenario, driver.history)
        except Exception as error:  # noqa: BLE001 - the report includes it
            if isinstance(error, Disturbance) and slowdown != SLOWDOWNS[-1]:
                print(f"seed {seed} is repeated with longer locks: {error}")
                continue
            why = "".join(traceback.format_exception(error))
            return f"HIGHWATER_WORKER_SEEDS={seed}..{seed + 1}\n{why}{scenario}\n{driver.history}"


@pytest.fixture
def log(monkeypatch):
    log = AbortLog()
    monkeypatch.setattr(logging.getLogger("highwater_client"), "filters", [log])
    return log


# The driver has its own timeouts, and Python warns about forking a process with threads.
@pytest.mark.timeout(0)
@pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
def test_worker_model(broker, client, name, log):
    assert SEEDS, "HIGHWATER_WORKER_SEEDS is empty"
    # Only a worker in the main thread installs the signal handlers that a forked child inherits.
    client.declare_queue(name, name)
    idle = hw.Worker(client, name)
    idle.otherwise(lambda job: None)
    with ThreadPoolExecutor(PARALLEL) as pool:
        runs = [pool.submit(run_seed, broker, log, seed) for seed in SEEDS]
        threading.Thread(target=lambda: (wait(runs), idle.stop()), daemon=True).start()
        idle.run()
        # After Ctrl-C, only the seeds that have started finish.
        pool.shutdown(cancel_futures=True)
    if failures := [report for run in runs if (report := run.result())]:
        pytest.fail("\n\n".join([*failures, f"{len(failures)} seeds failed"]), pytrace=False)
