"""Confluent's deserializers read what the broker encodes from JSON, and its serializers write the same bytes."""

import json
import os
import urllib.request
from datetime import UTC, date, datetime, time
from decimal import Decimal
from uuid import UUID

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import (
    any_pb2,
    descriptor_pb2,
    descriptor_pool,
    duration_pb2,
    field_mask_pb2,
    json_format,
    message_factory,
    struct_pb2,
    timestamp_pb2,
    wrappers_pb2,
)

KAFKA = {"bootstrap.servers": os.environ["BROKERS"]}
ID = "00112233-4455-6677-8899-aabbccddeeff"


@pytest.fixture
def registry():
    return SchemaRegistryClient({"url": os.environ["SR_URL"]})


def publish(topic, value, query=""):
    """Publishes JSON over HTTP, and returns the bytes that a Kafka consumer receives."""
    admin = AdminClient(KAFKA)
    admin.create_topics([NewTopic(topic, 1)])[topic].result()
    url = f"{os.environ['HTTP_URL']}/v1/topics/{topic}/events?value_schema=latest{query}"
    request = urllib.request.Request(url, json.dumps(value).encode(), {"content-type": "application/json"})
    urllib.request.urlopen(request).close()
    with Consumer({**KAFKA, "group.id": topic}) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])
        return consumer.poll(60).value()


def test_avro_from_json(registry):
    decimal = {"logicalType": "decimal", "precision": 30, "scale": 2}
    cases = [
        ("long", str(-(2**63)), -(2**63)),
        ("float", 0.5, 0.5),
        ("bytes", "AP8=", b"\0\xff"),
        (["null", "string"], {"string": "é🌊"}, "é🌊"),
        ({"type": "map", "values": {"type": "array", "items": ["long", "double"]}}, {"k": [1, 1.5]}, {"k": [1, 1.5]}),
        ({"type": "enum", "name": "Size", "symbols": ["S", "M"]}, "M", "M"),
        ({"type": "bytes", **decimal}, "-1234567890123456789012.30", Decimal("-1234567890123456789012.30")),
        ({"type": "fixed", "name": "Amount", "size": 16, **decimal}, -0.1, Decimal("-0.10")),
        ({"type": "string", "logicalType": "uuid"}, ID, UUID(ID)),
        ({"type": "int", "logicalType": "date"}, "1969-07-20", date(1969, 7, 20)),
        ({"type": "long", "logicalType": "time-micros"}, "09:30:00.000001", time(9, 30, 0, 1)),
        (
            {"type": "long", "logicalType": "timestamp-millis"},
            "2027-01-31T11:30:00.25+02:00",
            datetime(2027, 1, 31, 9, 30, 0, 250_000, UTC),
        ),
    ]
    types, typed, native = ({f"f{n}": it for n, it in enumerate(column)} for column in zip(*cases, strict=True))
    schema = {"type": "record", "name": "All", "fields": [{"name": name, "type": it} for name, it in types.items()]}
    context = SerializationContext("encoded.avro", MessageField.VALUE)
    expected = AvroSerializer(registry, json.dumps(schema))(native, context)
    stored = publish(context.topic, typed)
    assert AvroDeserializer(registry)(stored, context) == native
    assert stored == expected


def test_protobuf_from_json(registry):
    scalars = {"int32": -1, "sint64": str(-(2**63)), "fixed64": str(2**64 - 1), "float": "-Infinity", "bytes": "AP8="}
    messages = {
        timestamp_pb2.Timestamp: "2027-01-31T11:30:00.25+02:00",
        duration_pb2.Duration: "-1.5s",
        field_mask_pb2.FieldMask: "unitPrice,a.b",
        struct_pb2.Struct: {"a": [None, 0, "", False, {}]},
        wrappers_pb2.Int64Value: "0",
        any_pb2.Any: {"@type": "type.googleapis.com/google.protobuf.Duration", "value": "3s"},
    }
    file = descriptor_pb2.FileDescriptorProto(name="encoded.proto", package="encoded", syntax="proto3")
    file.message_type.add(name="First")
    fields, typed = file.message_type.add(name="Outer").nested_type.add(name="Inner").field, {}

    def add(value, **attributes):
        typed[fields.add(name=f"f{len(typed)}", number=len(typed) + 1, **attributes).name] = value

    for kind, value in scalars.items():
        add(value, type=f"TYPE_{kind.upper()}", label="LABEL_OPTIONAL")
        add([value, value], type=f"TYPE_{kind.upper()}", label="LABEL_REPEATED")
    for kind, value in messages.items():
        file.dependency.append(kind.DESCRIPTOR.file.name)
        add(value, type="TYPE_MESSAGE", type_name=f".{kind.DESCRIPTOR.full_name}", label="LABEL_OPTIONAL")
    pool = descriptor_pool.Default()
    pool.AddSerializedFile(file.SerializeToString())
    inner = message_factory.GetMessageClass(pool.FindMessageTypeByName("encoded.Outer.Inner"))
    native = json_format.ParseDict(typed, inner())
    context = SerializationContext("encoded.protobuf", MessageField.VALUE)
    expected = ProtobufSerializer(inner, registry)(native, context)
    stored = publish(context.topic, typed, "&value_message=Inner")
    assert ProtobufDeserializer(inner)(stored, context) == native
    assert stored == expected


def test_json_schema_from_json(registry):
    schema, value = json.dumps({"title": "Order", "type": "object", "required": ["id"]}), {"id": 2**63 - 1}
    context = SerializationContext("encoded.json", MessageField.VALUE)
    expected = JSONSerializer(schema, registry)(value, context)
    stored = publish(context.topic, value)
    assert JSONDeserializer(schema, schema_registry_client=registry)(stored, context) == value
    assert stored[:5] == expected[:5]
