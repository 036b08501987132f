"""Checks what an example subscriber does with a slow handler, against a scripted node.

A handler prints its event, so a large event blocks it until this module reads the output.
"""

import asyncio
from asyncio.subprocess import PIPE
from collections.abc import AsyncIterator

import grpc
import pubsub_pb2 as pb
from pubsub_pb2_grpc import add_PubSubServiceServicer_to_server

# More than a pipe and asyncio's buffer hold.
LARGE = b"x" * 1_000_000
# Longer than the silence after which a subscriber leaves its node.
BLOCKED_S = 12
ACKNOWLEDGE, POSTPONE = pb.OUTCOME_ACKNOWLEDGE, pb.OUTCOME_POSTPONE


class Node:
    """Sends the responses in `responses`, where None ends the stream, and collects settlements."""

    def __init__(self) -> None:
        self.responses: asyncio.Queue[pb.SubscribeResponse | None] = asyncio.Queue()
        self.settlements: asyncio.Queue[tuple[str, int]] = asyncio.Queue()
        self.streams = 0

    async def collect(self, requests: AsyncIterator[pb.SubscribeRequest]) -> None:
        async for request in requests:
            for settlement in request.settlements:
                self.settlements.put_nowait((settlement.receipt, settlement.outcome))

    async def Subscribe(
        self,
        requests: AsyncIterator[pb.SubscribeRequest],
        context: grpc.aio.ServicerContext[pb.SubscribeRequest, pb.SubscribeResponse],
    ) -> None:
        self.streams += 1
        collector = asyncio.create_task(self.collect(requests))
        while True:
            try:
                response = await asyncio.wait_for(self.responses.get(), 1)
            except TimeoutError:
                response = pb.SubscribeResponse()
            if response is None:
                collector.cancel()
                await context.abort(grpc.StatusCode.UNAVAILABLE, "the node is stopping")
            await context.write(response)

    # The stubs register every method.
    Publish = None

    def deliver(self, slow: str, *others: str) -> None:
        """Delivers events whose keys are their receipts. The first one blocks its handler."""
        response = pb.SubscribeResponse()
        for key in (slow, *others):
            event = pb.Event(key=key.encode(), value=LARGE if key == slow else b"")
            response.deliveries.add(receipt=key, event=event)
        self.responses.put_nowait(response)

    async def expect(self, **outcomes: int) -> None:
        received = dict([await self.settlements.get() for _ in outcomes])
        assert received == outcomes, f"expected the settlements {outcomes}, got {received}"


async def run_script(node: Node, output: asyncio.StreamReader) -> None:
    async def block_handler(key: bytes, response: pb.SubscribeResponse | None) -> None:
        """Sends the response while the handler of `key` runs, and later lets the handler finish."""
        assert await output.readexactly(2) == key + b" "
        node.responses.put_nowait(response)
        await asyncio.sleep(BLOCKED_S)
        await output.readexactly(len(LARGE) + 1)

    node.deliver("a", "b", "c")
    await block_handler(b"a", pb.SubscribeResponse(lost=["b"]))
    assert await output.readline() == b"c \n", "it handled a lost event"
    await node.expect(a=ACKNOWLEDGE, c=ACKNOWLEDGE)
    assert node.streams == 1, "it took its slow handler for a silent node"

    node.responses.put_nowait(pb.SubscribeResponse(settled=["a"]))
    node.deliver("d", "e")
    await block_handler(b"d", None)
    await node.expect(c=ACKNOWLEDGE, d=ACKNOWLEDGE, e=POSTPONE)


async def check(command: list[str], timeout_s: float) -> None:
    """Runs the subscriber that `command` starts."""
    node, server = Node(), grpc.aio.server()
    add_PubSubServiceServicer_to_server(node, server)
    address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    await server.start()
    process = await asyncio.create_subprocess_exec(
        *command, address, "orders", "billing", stdout=PIPE, stderr=PIPE
    )
    try:
        assert process.stdout
        await asyncio.wait_for(run_script(node, process.stdout), timeout_s)
    except (AssertionError, TimeoutError, EOFError) as error:
        raise AssertionError(f"{command[-1]} with a slow handler: {error!r}") from error
    finally:
        if process.returncode is None:
            process.kill()
        await process.communicate()
        await server.stop(None)
