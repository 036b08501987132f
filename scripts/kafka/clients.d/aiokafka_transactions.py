"""Commits, aborts and commits a transaction, and prints the events that a committed reader receives."""

import asyncio
import sys
from importlib import import_module
from typing import Any

kafka: Any = import_module("aiokafka")
bootstrap, topic = sys.argv[1:]


async def main() -> None:
    async with kafka.AIOKafkaProducer(bootstrap_servers=bootstrap, transactional_id=topic) as producer:
        for value in ("first", "aborted", "last"):
            await producer.begin_transaction()
            await producer.send_and_wait(topic, value.encode())
            await (producer.abort_transaction() if value == "aborted" else producer.commit_transaction())

    async with kafka.AIOKafkaConsumer(
        topic,
        bootstrap_servers=bootstrap,
        auto_offset_reset="earliest",
        isolation_level="read_committed",
        # It does not refresh its metadata when a leader has moved before its first fetch.
        metadata_max_age_ms=2000,
    ) as consumer:
        async for event in consumer:
            print(event.value.decode())
            if event.value == b"last":
                break


asyncio.run(main())
