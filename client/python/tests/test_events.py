import dataclasses
import json
import math
import sys
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, make_dataclass
from datetime import UTC, datetime
from decimal import Decimal
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Any, Literal, NamedTuple
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import pydantic
import pytest
from pydantic import BaseModel, Field, Json, PrivateAttr, SecretStr, computed_field, create_model
from support import Order, process

import highwater_client as hw
from highwater_client._events import encode
from highwater_client._fingerprint import fingerprint


def test_event_arrives_intact(client, name):
    @hw.event("signup")
    class Signup(BaseModel, extra="forbid"):
        user_id: int = Field(0, validation_alias="userId")
        raw: Json[list[int]]
        extra: Any

        @computed_field
        def double(self) -> int:
            return 2 * self.user_id

    client.publish(name, Signup(userId=7, raw="[1]", extra=(1, 2)))
    assert next(client.read(name)).parse(Signup) == Signup(userId=7, raw="[1]", extra=[1, 2])


@pytest.mark.parametrize(
    ("field", "value"),
    [
        (SecretStr, "password"),
        (float, math.inf),
        ((int, Field(serialization_alias="other")), 1),
        ((int, Field(0, serialization_alias="other")), 1),
    ],
)
def test_event_that_would_change_is_not_published(client, field, value):
    event = hw.event("lossy")(create_model("Lossy", field=field))(field=value)
    with pytest.raises(ValueError, match="Lossy"):
        client.publish("unused", event)


def test_subclass_needs_its_own_type(client):
    class RushOrder(Order):
        pass

    with pytest.raises(TypeError, match="its own @event"):
        client.publish("unused", RushOrder("ann"))


Charge = make_dataclass("Charge", [("cents", int)], frozen=True)
Refund = make_dataclass("Refund", [("cents", int)], frozen=True)
PartialRefund = make_dataclass("PartialRefund", [("why", str)], bases=(Refund,), frozen=True)
Tagged = make_dataclass("Tagged", [("cents", int), ("kind", Literal["tagged"])])
WithoutEq = make_dataclass("WithoutEq", [("cents", int)], eq=False)
Pet = create_model("Pet", name=str)
Dog = create_model("Dog", __base__=Pet, breed=str)
Light = StrEnum("Light", ["red"])
Wine = StrEnum("Wine", ["red"])
BERLIN = ZoneInfo("Europe/Berlin")


class Point(NamedTuple):
    x: int


@dataclass
class GeneratedId:
    id: UUID = dataclasses.field(init=False)

    def __post_init__(self):
        self.id = uuid4()


@dataclass
class LocalState:
    hidden: Annotated[int, Field(exclude=True)] = 0
    handle: object = dataclasses.field(init=False, compare=False)

    def __post_init__(self):
        self.handle = object()


@pydantic.dataclasses.dataclass
class ExcludedField:
    hidden: int = Field(0, exclude=True)


class LocalModel(BaseModel):
    hidden: int = Field(0, exclude=True)
    _id: UUID = PrivateAttr(default_factory=uuid4)


class Reading(BaseModel, ser_json_inf_nan="constants", extra="allow"):
    value: float


class Page[T](BaseModel):
    item: T


class Opaque:
    def __init__(self, text):
        self.text = text


def opaque(dump):
    return Annotated[Opaque, pydantic.PlainValidator(Opaque), pydantic.PlainSerializer(dump)]


def holder(annotation, value):
    return hw.event("held")(make_dataclass("Holder", [("field", annotation)]))(value)


@pytest.mark.parametrize(
    ("annotation", "value", "message"),
    [
        (Charge | Refund, Refund(5), " would arrive as Charge instead of Refund"),
        (list[Charge | Refund], [Charge(5), Refund(5)], "[1] would arrive as Charge"),
        (frozenset[Light | Wine], frozenset([Wine.red]), " would arrive with another value"),
        (Light | Wine, Wine.red, " would arrive as Light"),
        (Refund, PartialRefund(5, "late"), " would arrive as Refund"),
        (Pet, Dog(name="Rex", breed="pug"), " would arrive as Pet"),
        (GeneratedId, GeneratedId(), ".id would arrive with another value"),
        (dict, {"price": Decimal("1.5")}, "['price'] would arrive as str instead of Decimal"),
        (dict, {1: "one"}, " would arrive with other keys"),
        (Any, datetime(2030, 1, 1, tzinfo=UTC), " would arrive as str"),
        (Any, Charge(5), " would arrive as dict"),
        (Any, Point(1), " would arrive as list"),
        (Any, {1}, " would arrive as list"),
        (Any, b"text", " would arrive as str"),
        (float | None, math.nan, " would arrive as NoneType"),
        (float, 2**53 + 1, " would arrive as float"),
        (Reading, Reading(value=1, more=Decimal(1)), ".model_extra['more'] would arrive as str"),
        (opaque(lambda it: it.text[:1]), Opaque("text"), " would arrive with another value"),
    ],
)
def test_changed_field_is_named(client, annotation, value, message):
    with pytest.raises(ValueError) as raised:
        client.publish("unused", holder(annotation, value))
    assert str(raised.value).startswith(f"Holder.field{message}")


def test_equivalent_values_are_published(client, name):
    cases = [
        (Charge | Refund, Charge(5)),
        (Charge | Tagged, Tagged(5, "tagged")),
        (WithoutEq, WithoutEq(5)),
        (dict[str, Decimal], {"price": Decimal("1.50")}),
        (dict[int, list[Point]], {1: [Point(1)]}),
        (dict[str, int], defaultdict(int, a=1)),
        (dict, {"a": [1, None, {"b": (1.5, True)}], "id": 2**64 - 1}),
        (set[UUID], {uuid4(), uuid4()}),
        (Iterable[int], iter([1, 2])),
        (float, 1),
        (str, Wine.red),
        (Reading, Reading(value=math.nan, more=1)),
        (Annotated[Decimal, Field(allow_inf_nan=True)], Decimal("NaN")),
        (datetime, datetime(2030, 7, 1, tzinfo=BERLIN)),
        (datetime, datetime(2030, 10, 27, 2, 30, fold=1, tzinfo=BERLIN)),
        (LocalState, LocalState(hidden=1)),
        (ExcludedField, ExcludedField(hidden=1)),
        (LocalModel, LocalModel(hidden=1)),
        (Page[int], Page[int](item=1)),
        (opaque(lambda it: it.text), Opaque("text")),
    ]
    assert len(client.publish_many(name, [holder(*case) for case in cases])) == len(cases)


def test_json_with_a_schema_id_is_read(client, name):
    framed = b'\0\0\0\0\7{"cents": 5}'
    client.publish(name, framed)
    client.publish(name, framed, type="binary")
    as_json, as_bytes = client.read(name)
    assert as_json.data() == {"cents": 5}
    assert as_json.parse(Charge) == Charge(5)
    assert as_bytes.data() == framed


def test_lone_surrogate_is_not_published(client):
    for value in "\ud83d", {"text": "\ud83d"}, holder(str, "\ud83d"):
        with pytest.raises(ValueError, match="surrogate"):
            client.publish("unused", value)


def test_lone_surrogate_is_received(client, name):
    @dataclass(frozen=True, slots=True)
    class Line:
        words: tuple[str, ...]

    class Post(BaseModel, strict=True):
        title: str = Field(max_length=9)
        at: datetime
        lines: dict[str, Line]
        tags: frozendict[str, str]

    text = "\ude00😀\\ud83d\U000f0000\ud83d"
    at = datetime(2030, 1, 1, tzinfo=UTC)
    data = {"title": "a\ud83d", "at": at.isoformat(), "lines": {text: {"words": [text]}}}
    data["tags"] = {text: text}
    structured = {"content-type": "application/cloudevents+json"}
    client.publish(name, json.dumps(data).encode())
    client.publish(name, json.dumps({"data": data}).encode(), headers=structured)
    for record in client.read(name):
        assert record.data() == data
        assert dict(record.parse(Post)) == data | {"at": at, "lines": {text: Line((text,))}}
        with pytest.raises(ValueError, match="words"):
            record.parse(Line)


def test_uuid_is_an_idempotency_key(client, name):
    key = uuid4()
    assert not client.publish(name, "a", idempotency_key=key).duplicate
    assert client.publish(name, "a", idempotency_key=str(key)).duplicate
    with pytest.raises(TypeError, match="idempotency_key must be"):
        client.publish(name, "a", idempotency_key=17)


def test_zone_info_is_a_time_zone(client, name):
    due = client.schedule_recurring(name, "a", id=name, cron="0 9 1 1 *", time_zone=BERLIN).at
    client.cancel_schedule(name)
    assert due.astimezone(BERLIN).hour == 9
    with pytest.raises(TypeError, match="time_zone must be"):
        client.schedule_recurring(name, "a", id=name, cron="0 9 1 1 *", time_zone=1)


def test_example_does_not_share_its_key_with_another_service(highwater):
    for topic in "orders", "invoices":
        highwater.declare_topic(topic)
    highwater.declare_queue("billing", "orders")
    order = {"customer": "ann", "cents": 7}
    highwater.publish("orders", order, type="order.placed.v1", headers={"ce_id": "1"})
    highwater.publish("invoices", "from another service", idempotency_key="1")
    with process(sys.executable, Path(__file__).parents[1] / "examples/async_worker.py"):
        assert next(highwater.read("invoices", offset=1, follow=True)).data() == {"cents": 7}


def test_forwarded_headers(client, name):
    headers = {"tenant": "north", "dead-letter-group": "billing"}
    client.publish(name, "cause", type="cause", key="old", headers=headers)
    (cause,) = client.read(name)
    client.publish(name, Order("ann"), headers=cause.headers)
    client.publish(name, hw.Message({}, type="effect", headers=cause.headers))
    for content_type in "application/cloudevents+json", "text/plain":
        client.publish(name, Order("bob"), headers={"content-type": content_type})
    client.publish(name, cause.value, headers=cause.headers)
    client.publish(name, Order("eve"), headers={"ce_id": "mine"})
    order, effect, *retyped, copy, chosen = client.read(name, offset=1)
    assert (order.type, order.attribute("partitionkey")) == ("order.placed.v1", "ann")
    assert (effect.type, effect.attribute("partitionkey"), effect.data()) == ("effect", None, {})
    assert len({it.attribute("id") for it in (cause, order, effect)}) == 3
    assert order.header("tenant") == effect.header("tenant") == "north"
    assert "dead-letter-group" not in order.headers
    assert [(it.type, it.data()["customer"]) for it in retyped] == [("order.placed.v1", "bob")] * 2
    assert (copy.headers, chosen.attribute("id")) == (cause.headers, "mine")
    with pytest.raises(ValueError, match="pass type="):
        client.publish(name, {"has": "no type"}, headers=cause.headers)


def test_fingerprint_is_the_same_in_every_client():
    assert fingerprint([encode("v", "/source")]) == 756_162_100
    headers = {"b": "", "\U0001f600": None, "\uffff": "1", "baggage": "x"}
    events = [encode(None, "/source", "k", headers), encode({}, "/source", name="t")]
    assert fingerprint(events) == 241_182_287
