"""The library's worker in the combined workload; see scripts/faults/chaos.d/combined/parcels.py."""

import json
import logging
import os
import secrets
import sys
from typing import Any

import highwater_client as hw

logging.basicConfig(format="%(asctime)s %(message)s")
queue, topic = sys.argv[1:]
client = hw.Client(timeout=60)
worker = hw.Worker(client, queue, concurrency=4)


@worker.on("parcel")
def deliver(parcel: dict[str, Any], job: hw.Job) -> None:
    if parcel["fail"] and job.delivery_count == 1:
        raise hw.Retry("a planned failure")
    name, key = f"{parcel['id']}.{secrets.token_hex(8)}", (job.key or b"").decode()
    position = client.publish(topic, name, key=key, headers={"id": name})
    report = {"id": name, "key": key, "partition": position.partition, "offset": position.offset}
    # A single write, which neither another thread nor a kill can split.
    os.write(sys.stdout.fileno(), f"{json.dumps(report)}\n".encode())


worker.run()
