import asyncio
import json
import pickle
from collections import Counter
from datetime import UTC, datetime, timedelta
from itertools import islice

import pytest
from support import Order, cli, proxy

import highwater_client as hw
from highwater_client.testing import Broker


def values(client, topic, **options):
    return [it.value for it in client.read(topic, **options)]


def test_publish_and_read(client, name):
    assert values(client, name) == []
    headers = {"text": "é", "bytes": b"\xff", "empty": "", "null": None}
    assert client.publish(name, b"\x00\xff", key="k", headers=headers) == hw.Published(0, 0)
    client.publish_many(name, ["é", {"a": [1]}, hw.Message(b"", key=b""), None])
    records = list(client.read(name))
    assert [it.value for it in records] == [b"\x00\xff", "é".encode(), b'{"a":[1]}', b"", None]
    assert [it.key for it in records] == [b"k", None, None, b"", None]
    assert records[0].headers == headers | {"text": "é".encode(), "empty": b""}
    assert next(client.read(name, offset=2)).data() == {"a": [1]}
    assert values(client, name, offset=5) == []
    with pytest.raises(hw.InvalidRequestError, match="OFFSET_OUT_OF_RANGE"):
        values(client, name, offset=99)


def test_publish_many(broker, client):
    client.declare_topic("many", partitions=3)
    keys = [f"{'é' * (it % 5)}{it}" for it in range(50)]
    messages = [hw.Message(f"{it:10000}", key=keys[it % 50]) for it in range(1_500)]
    positions = client.publish_many("many", messages)
    stored = {
        hw.Published(partition, it.offset): int(it.value)
        for partition in range(3)
        for it in client.read("many", partition=partition)
    }
    assert stored == {position: number for number, position in enumerate(positions)}
    assert list(stored) == sorted(positions, key=lambda it: it.partition)
    lines = "".join(json.dumps({"key": key, "value": ""}) + "\n" for key in keys)
    output = cli(broker.servers, "produce", "many", "--input=json", "-o", "json", stdin=lines)
    expected = [json.loads(line)["partition"] for line in output.splitlines()]
    assert [it.partition for it in positions[:50]] == expected
    assert {client.publish("many", "no key").partition for _ in range(9)} == {0, 1, 2}
    assert client.publish_many("many", []) == []


def test_concurrent_publishes(broker):
    async def main():
        async with hw.AsyncClient(broker.servers) as client:
            await client.declare_topic("small", config={"max.message.bytes": 2048})
            calls = [client.publish("small", bytes(9999) if it == 70 else it) for it in range(200)]
            results = await asyncio.gather(*calls, return_exceptions=True)
            return results, [it.data() async for it in client.read("small")]

    results, stored = asyncio.run(main())
    error = results.pop(70)
    assert (error.reason, error.may_have_been_written) == ("INVALID_BATCH", False)
    assert [it.offset for it in results] == list(range(199))
    assert stored == [it for it in range(200) if it != 70]


def test_partly_written_call_is_reported(client, name):
    with pytest.raises(hw.InvalidRequestError) as caught:
        client.publish_many(name, ["first", bytes(25 << 20), "last"])
    assert caught.value.may_have_been_written
    assert values(client, name) == [b"first"]


def test_lost_response(broker, client, name):
    calls = Counter()

    def loses(method):
        calls[method] += 1
        if method.endswith("Produce") and calls[method] == 1:
            cli(broker.servers, "topic", "alter", name, "--partitions=5")
        return calls[method] == 1

    with proxy(broker, loses) as address, hw.Client(address) as lossy:
        positions = lossy.publish_many(name, [Order(it) for it in "abcdef"])
        lossy.schedule(name, "later", delay="1h")
    assert positions == [hw.Published(0, it) for it in range(6)]
    assert [len(values(client, name, partition=it)) for it in range(5)] == [6, 0, 0, 0, 0]
    schedules = json.loads(cli(broker.servers, "schedule", "list", "-o", "json"))
    assert [it["topic"] for it in schedules].count(name) == 1


def test_unknown_outcome_is_reported_after_a_later_error(broker, name):
    def loses(method):
        if is_write := method.endswith("Produce"):
            client.close()
        return is_write

    with proxy(broker, loses) as address, pytest.raises(hw.HighwaterError) as caught:
        client = hw.Client(address)
        client.publish(name, "a")
    assert (caught.value.reason, caught.value.may_have_been_written) == ("CLOSED", True)


def test_conditions(client, name):
    client.publish_many(name, ["a", "b"], expected_offset=0)
    with pytest.raises(hw.WrongOffsetError) as caught:
        client.publish(name, "late", expected_offset=0)
    assert pickle.loads(pickle.dumps(caught.value)).next_offset == 2

    old, new = client.claim_fence(name, "writer"), client.claim_fence(name, "writer")
    with pytest.raises(hw.FencedError):
        client.publish(name, "fenced", fence=old)
    client.publish(name, "c", fence=new, expected_offset=new.next_offset)

    assert client.publish(name, "d", idempotency_key="k") == hw.Published(0, 3)
    assert client.publish(name, "d", idempotency_key="k") == hw.Published(0, 3, duplicate=True)
    with pytest.raises(hw.AlreadyExistsError):
        client.publish_many(name, ["d", "e"], idempotency_key="k")
    assert values(client, name) == [b"a", b"b", b"c", b"d"]


def test_reused_key(client, name):
    def publish(event, **options):
        return client.publish(name, event, idempotency_key="k", **options)

    assert not publish(Order("ann")).duplicate
    assert publish(Order("ann"), headers={"traceparent": "another"}).duplicate
    for event, options in [
        (Order("ann", 1), {}),
        (Order("ann"), {"type": "order.cancelled"}),
        (Order("ann"), {"headers": {"ce_id": "chosen"}}),
    ]:
        with pytest.raises(hw.AlreadyExistsError, match="ID_REUSED"):
            publish(event, **options)
        assert publish(event, first_wins=True, **options) == hw.Published(0, 0, duplicate=True)
    assert len(values(client, name)) == 1
    with pytest.raises(ValueError, match="needs an idempotency_key"):
        client.publish(name, "", first_wins=True)


def test_conditions_with_several_partitions(client):
    client.declare_topic("accounts", partitions=3)
    for events in ["no key"], [Order(it) for it in "abcdef"]:
        with pytest.raises(hw.InvalidRequestError, match="one partition"):
            client.publish_many("accounts", events, expected_offset=0)
    fence = client.claim_fence("accounts", "writer", partition=2)
    assert client.publish("accounts", "a", fence=fence) == hw.Published(2, 0)
    repeats = [client.publish("accounts", "b", idempotency_key="k").duplicate for _ in range(3)]
    assert repeats == [False, True, True]


def test_schedules(client, name):
    at = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)
    assert client.schedule(name, "cancelled", at=at, id=name) == hw.Schedule(name, at)
    with pytest.raises(hw.NotFoundError):
        client.cancel_schedule(name, topic=f"{name}-other")
    client.cancel_schedule(name, topic=name)
    with pytest.raises(hw.NotFoundError):
        client.cancel_schedule(name)
    delayed = client.schedule(name, Order("ann"), delay=0.2)
    record = next(client.read(name, follow=True))
    assert record.parse(Order) == Order("ann")
    assert record.timestamp >= delayed.at


def test_recurring_schedules(broker, client, name):
    client.schedule_recurring(name, Order("ann"), id=name, every="1s")
    first, second = islice(client.read(name, follow=True), 2)
    assert first.parse(Order) == second.parse(Order) == Order("ann")
    assert first.attribute("id") != second.attribute("id")
    daily = client.schedule_recurring(name, "", id=name, cron="0 9 * * *", time_zone="Asia/Kolkata")
    assert (daily.at.hour, daily.at.minute) == (3, 30)
    client.cancel_schedule(name)
    assert name not in cli(broker.servers, "schedule", "list", "-o", "json")
    with pytest.raises(hw.InvalidRequestError, match="cron"):
        client.schedule_recurring(name, "", id=name, cron="often")


def test_declarations(client):
    for day in "1d", timedelta(hours=24), 86_400_000:
        client.declare_topic("t", partitions=2, config={"retention.ms": day})
    for lock in "90s", 90, timedelta(minutes=1.5):
        client.declare_queue("q", "t", order="key", lock=lock, paused=False)
    client.declare_topic("t")
    client.declare_queue("q", "t")
    for options in {"partitions": 3}, {"config": {"retention.ms": "7d"}}:
        with pytest.raises(hw.AlreadyExistsError, match=r"partitions='2'|retention\.ms="):
            client.declare_topic("t", **options)
    for setting, value in ("order", "none"), ("lock", "5s"):
        with pytest.raises(hw.AlreadyExistsError, match=f"with {setting}="):
            client.declare_queue("q", "t", **{setting: value})
    with pytest.raises(hw.InvalidRequestError, match="colour"):
        client.declare_queue("q", "t", colour="red")
    with pytest.raises(hw.InvalidRequestError, match="colour"):
        client.declare_topic("t", config={"colour": "red"})


def test_topic_is_created_on_first_publish_if_the_broker_allows_it():
    with Broker("--set=topics.auto_create=true") as broker, hw.Client(broker.servers) as client:
        client.publish("new", "a")
        assert values(client, "new") == [b"a"]
