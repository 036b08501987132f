"""Publishes numbered events and reads them in a group of two, of which one goes."""

import asyncio
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

bootstrap, topic, count = sys.argv[1], sys.argv[2], int(sys.argv[3])


async def read(seen: set[int], ends: asyncio.Event) -> None:
    member = AIOKafkaConsumer(
        topic,
        bootstrap_servers=bootstrap,
        group_id=f"{topic}-readers",
        auto_offset_reset="earliest",
        session_timeout_ms=6000,
        # It does not look again by itself when a leader has moved before its first fetch.
        metadata_max_age_ms=2000,
    )
    await member.start()
    # Never cancelled: an event that a cancelled call had in hand would count as handled once the member stops.
    while len(seen) < count and not ends.is_set():
        for messages in (await member.getmany(timeout_ms=100)).values():
            seen.update(int(message.value) for message in messages)
    await member.stop()


async def main() -> None:
    seen: set[int] = set()
    half = asyncio.Event()
    stays, goes = (asyncio.create_task(read(seen, ends)) for ends in (asyncio.Event(), half))
    producer = AIOKafkaProducer(bootstrap_servers=bootstrap, enable_idempotence=True, compression_type="gzip")
    await producer.start()
    sent = []
    for number in range(count):
        sent.append(await producer.send(topic, str(number).encode(), key=str(number % 100).encode()))
        if number == count // 2:
            half.set()
        await asyncio.sleep(6 / count)
    await asyncio.gather(*sent)
    await producer.stop()
    try:
        await asyncio.wait_for(asyncio.gather(stays, goes), 60)
    except TimeoutError:
        sys.exit(f"{len(seen)} of {count} events read")
    print(f"{len(seen)} of {count} events read")


asyncio.run(main())
