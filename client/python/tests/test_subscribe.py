import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from itertools import islice

import grpc
import pytest
from google.protobuf import descriptor_pool
from support import Order, cli, until

import highwater_client as hw
from highwater_client import _proto as pb
from highwater_client._proto import pubsub_pb2 as pubsub

CHANNEL_OPTIONS = [("grpc.enable_http_proxy", 0)]


def has_threads():
    names = "highwater-stream", "highwater-subscribe"
    return any(it.name in names for it in threading.enumerate())


def test_subscribe(broker, client, name):
    client.publish(name, "before")
    with client.subscribe(name) as subscription:
        client.publish(name, Order("ann"), headers={"empty": "", "null": None})
        client.publish_many(name, [None, hw.Message(b"", key=b"")])
        received = list(islice(subscription, 3))
    assert [vars(it) for it in received] == [vars(it) for it in client.read(name, offset=1)]
    assert list(subscription) == []

    # The broker delivers the type of this event without its header.
    event = pubsub.Event(type="order.placed.v1", value=b'{"customer": "bob"}')
    with grpc.insecure_channel(broker.servers, CHANNEL_OPTIONS) as channel:
        publish = channel.unary_unary("/highwater.pubsub.v1.PubSubService/Publish")
        publish(pubsub.PublishRequest(topic=name, events=[event]).SerializeToString())
    for start in "start", datetime.now(UTC) - timedelta(hours=1):
        with client.subscribe(name, start=start, filter="type=order.placed.v1") as orders:
            assert [(it.type, it.parse(Order)) for it in islice(orders, 2)] == [
                ("order.placed.v1", Order(it)) for it in ("ann", "bob")
            ]


def test_subscribe_from_a_cursor(client, name):
    with client.subscribe(name) as subscription:
        client.publish_many(name, range(3))
        cursors = [subscription.cursor, *(subscription.cursor for _ in islice(subscription, 3))]
    client.publish(name, 3)
    starts = [next(client.subscribe(name, start=it)).offset for it in cursors]
    assert all(start <= handled for handled, start in zip([0, 0, 1, 2], starts, strict=True))
    # Nothing refers to those subscriptions any more.
    until(lambda: not has_threads())


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("fails", [False, True])
def test_cursor_passes_an_event_only_at_the_next_read(broker, client, name, is_async, fails):
    client.publish(name, "first")

    def read():
        with suppress(OSError), client.subscribe(name, start="start") as subscription:
            for _ in subscription:
                if fails:
                    raise OSError
                subscription.close()
        return subscription.cursor

    async def read_async():
        async with hw.AsyncClient(broker.servers) as reader:
            with suppress(OSError):
                async with await reader.subscribe(name, start="start") as subscription:
                    async for _ in subscription:
                        if fails:
                            raise OSError
                        await subscription.close()
        return subscription.cursor

    cursor = asyncio.run(read_async()) if is_async else read()
    client.publish(name, "second")
    with client.subscribe(name, start=cursor) as subscription:
        assert next(subscription).value == (b"first" if fails else b"second")


@pytest.mark.parametrize("ending", ["close", "close_client", "drop"])
def test_subscribe_keeps_its_sending_side_open(ending):
    half_closed = threading.Event()

    def get_cluster(request, context):
        return pb.GetClusterResponse(broker={"cluster_id": "mock"}).SerializeToString()

    def subscribe(requests, context):
        next(requests)
        yield pubsub.SubscribeResponse(cursor="first").SerializeToString()
        with suppress(grpc.RpcError):
            next(requests, None)
        half_closed.set()

    def client_threads():
        return [
            it
            for it in threading.enumerate()
            if it not in before and not it.name.startswith("mock")
        ]

    services = {
        "v1.ClusterService": {"GetCluster": grpc.unary_unary_rpc_method_handler(get_cluster)},
        "pubsub.v1.PubSubService": {"Subscribe": grpc.stream_stream_rpc_method_handler(subscribe)},
    }
    handlers = [
        grpc.method_handlers_generic_handler(f"highwater.{k}", v) for k, v in services.items()
    ]
    with ThreadPoolExecutor(2, "mock") as pool:
        server = grpc.server(pool, handlers)
        address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        server.start()
        before = threading.enumerate()
        try:
            with hw.Client(address) as client:
                subscription = client.subscribe("topic")
                assert not half_closed.wait(0.3)
                if ending == "drop":
                    del subscription
                else:
                    (subscription if ending == "close" else client).close()
                until(lambda: half_closed.is_set() and not client_threads())
        finally:
            server.stop(None).wait()


def test_subscribe_receives_the_largest_event(client):
    client.declare_topic("large", config={"max.message.bytes": "20MiB"})
    with client.subscribe("large") as subscription:
        client.publish("large", bytes(20 << 20))
        assert len(next(subscription).value) == 20 << 20


def test_subscribe_fails(broker, client, name):
    with pytest.raises(hw.NotFoundError):
        client.subscribe("missing")
    with pytest.raises(hw.InvalidRequestError, match="filter"):
        client.subscribe(name, filter="key=")
    with client.subscribe(name) as subscription:
        cli(broker.servers, "topic", "delete", name)
        client.declare_topic(name)
        with pytest.raises(hw.HighwaterError, match="TOPIC_ID_MISMATCH|UNKNOWN_TOPIC"):
            next(subscription)


def test_subscribe_ends_when_it_is_closed(client, name):
    first, second = client.subscribe(name), client.subscribe(name)
    with ThreadPoolExecutor(1) as pool:
        for subscription, close in (first, first.close), (second, client.close):
            reading = pool.submit(list, subscription)
            until(reading.running)
            close()
            assert reading.result() == []
    until(lambda: not has_threads())
    with pytest.raises(hw.HighwaterError, match="CLOSED"):
        client.subscribe(name)


def test_subscribe_survives_cancellation(broker, name, caplog):
    async def main():
        async with hw.AsyncClient(broker.servers) as client:
            with suppress(TimeoutError):
                async with asyncio.timeout(0):
                    await client.subscribe(name)
            async with await client.subscribe(name) as subscription:
                for number in range(2):
                    with pytest.raises(TimeoutError):
                        await asyncio.wait_for(anext(subscription), 0.01)
                    if number:
                        await asyncio.to_thread(until, lambda: not has_threads())
                    await client.publish(name, number)
                    assert (await anext(subscription)).data() == number
            assert [it async for it in subscription] == []

    asyncio.run(main())
    assert not caplog.records


def test_subscribe_leaves_the_protocol_to_the_users_stubs():
    pool = descriptor_pool.Default()
    with pytest.raises(KeyError):
        pool.FindFileByName("highwater/pubsub/v1/pubsub.proto")
    with pytest.raises(KeyError):
        pool.FindMessageTypeByName("highwater.pubsub.v1.Event")
