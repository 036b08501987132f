"""Reading all partitions, and gaps."""

import asyncio
import pickle
import struct
from itertools import islice

import pytest
from support import cli

import highwater_client as hw
from highwater_client import _reader


def next_gap(records):
    with pytest.raises(hw.MissedEventsError) as caught:
        next(records)
    return caught.value


def trimmed(broker, client, name):
    """Leaves offsets 2 and 3, and returns a cursor at 0."""
    with client.subscribe(name) as subscription:
        cursor = subscription.cursor
    client.publish_many(name, range(4))
    cli(broker.servers, "topic", "trim", name, "--to=2")
    return cursor


def test_missed_events_are_raised_once(broker, client, name):
    cursor = trimmed(broker, client, name)
    with client.subscribe(name, start=cursor) as subscription:
        error = pickle.loads(pickle.dumps(next_gap(subscription)))
        assert (error.reason, error.next_offsets) == ("EVENTS_MISSED", {0: 2})
        # A program that exits with the error gets it again.
        assert next_gap(client.subscribe(name, start=subscription.cursor)).next_offsets == {0: 2}
        assert next(subscription).offset == 2
        for start in error.cursor, subscription.cursor:
            with client.subscribe(name, start=start) as resumed:
                assert [it.offset for it in islice(resumed, 2)] == [2, 3]
        assert next(subscription).offset == 3
    cli(broker.servers, "topic", "trim", name, "--to=3")
    with client.subscribe(name, start=error.cursor) as subscription:
        assert next_gap(subscription).next_offsets == {0: 3}


def test_missed_events_of_several_partitions_survive_resubscribing(broker, client):
    client.declare_topic("gaps", partitions=3)
    with client.subscribe("gaps") as subscription:
        cursor = subscription.cursor
    for partition in range(3):
        client.publish_many("gaps", range(3), partition=partition)
        cli(broker.servers, "topic", "trim", "gaps", f"--partition={partition}", "--to=2")
    gaps, received = [], set()
    while len(received) < 3:
        try:
            with client.subscribe("gaps", start=cursor) as subscription:
                while len(received) < 3:
                    record = next(subscription)
                    assert (record.partition, record.offset) in gaps
                    received.add(record.partition)
        except hw.MissedEventsError as error:
            gaps += error.next_offsets.items()
            cursor = error.cursor
    assert sorted(gaps) == [(0, 2), (1, 2), (2, 2)]


def test_missed_events_with_asyncio(broker, client, name):
    cursor = trimmed(broker, client, name)

    async def main():
        async with hw.AsyncClient(broker.servers) as reader:
            for records in await reader.subscribe(name, start=cursor), reader.read(name, offset=0):
                with pytest.raises(hw.MissedEventsError):
                    await anext(records)
                assert (await anext(records)).offset == 2

    asyncio.run(main())


def test_missed_events_in_a_read(broker, client, name):
    trimmed(broker, client, name)
    records = client.read(name, offset=1)
    assert next_gap(records).next_offsets == {0: 2}
    assert [it.offset for it in records] == [it.offset for it in client.read(name)] == [2, 3]


def test_missed_events_that_were_lost_to_damage(client, name, monkeypatch):
    client.publish_many(name, range(4))
    call = client._transport.call

    def lose_two(method, *arguments, **options):
        response = call(method, *arguments, **options)
        if method is _reader._FETCH and response.records:
            del response.records[1:3]
            response.batches.append(struct.pack(">q15xi34x", 1, 1))
        return response

    monkeypatch.setattr(client._transport, "call", lose_two)
    records = client.read(name)
    assert next(records).offset == 0
    assert next_gap(records).next_offsets == {0: 3}
    assert [it.offset for it in records] == [3]


def test_read_all_partitions(broker, client, monkeypatch):
    monkeypatch.setattr(_reader, "_METADATA_AGE_S_MAX", 0)
    client.declare_topic("flights", partitions=4)
    positions = client.publish_many("flights", [hw.Message(it, key=str(it)) for it in range(20)])
    read = [hw.Published(it.partition, it.offset) for it in client.read("flights")]
    assert read == sorted(positions, key=lambda it: it.partition)
    for key in range(20):
        assert [it.data() for it in client.read("flights", filter=f"key={key}")] == [key]
    with pytest.raises(hw.InvalidRequestError, match="an offset needs one"):
        next(client.read("flights", offset=1))

    records = client.read("flights", follow=True)
    assert sorted(it.data() for it in islice(records, 20)) == list(range(20))
    cli(broker.servers, "topic", "alter", "flights", "--partitions=5")
    for partition in 3, 4:
        client.publish("flights", "new", partition=partition)
        assert next(records).partition == partition
