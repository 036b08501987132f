import asyncio

from events import OrderPlaced

import highwater_client as hw

client = hw.AsyncClient()
worker = hw.AsyncWorker(client, "billing", concurrency=100)


@worker.on(OrderPlaced)
async def bill(order: OrderPlaced, job: hw.Job) -> None:
    if order.cents <= 0:
        raise hw.Reject("there is nothing to bill")
    # If the job runs again, the key prevents a second invoice. All publishers to a topic share
    # its keys, so this one names the queue and the step as well as the event.
    event_id = job.attribute("id") or f"{job.partition}@{job.offset}"
    key = f"billing/invoice-v1/{event_id}"
    await client.publish("invoices", {"cents": order.cents}, idempotency_key=key)


async def main() -> None:
    async with client:
        await client.declare_topic("invoices")
        await worker.run()


asyncio.run(main())
