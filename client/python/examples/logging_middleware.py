import json
import time
from collections.abc import Callable

import highwater_client as hw

worker = hw.Worker(hw.Client(), "billing")


@worker.use
def log_job(job: hw.Job, call_next: Callable[[], None]) -> None:
    started_at, outcome = time.monotonic(), "done"
    try:
        call_next()
    except BaseException as error:
        outcome = type(error).__name__
        raise
    finally:
        entry = {"type": job.type, "offset": job.offset, "delivery": job.delivery_count}
        print(json.dumps(entry | {"outcome": outcome, "seconds": time.monotonic() - started_at}))


@worker.on("order.placed.v1")
def bill(order: dict[str, int]) -> None:
    if order["cents"] <= 0:
        raise hw.Reject("there is nothing to bill")


worker.run()
