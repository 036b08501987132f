"""Reads all events of a topic as a user with a password, and tries to publish one, which must be refused."""

import pathlib
import sys

from confluent_kafka import Consumer, KafkaError, Producer

bootstrap, authority, password_file, count = sys.argv[1], sys.argv[2], pathlib.Path(sys.argv[3]), int(sys.argv[4])
settings = {
    "bootstrap.servers": bootstrap,
    "security.protocol": "SASL_SSL",
    "sasl.mechanism": "SCRAM-SHA-256",
    "sasl.username": "billing",
    "sasl.password": password_file.read_text().strip(),
    "ssl.ca.location": authority,
}
member = Consumer({**settings, "group.id": "billing", "auto.offset.reset": "earliest"})
member.subscribe(["orders"])
seen = 0
while seen < count:
    message = member.poll(60)
    if message is None or message.error():
        sys.exit(f"after {seen} events: {message and message.error()}")
    seen += 1
member.close()
print(f"  {seen} events read")

refusals: list[KafkaError] = []
producer = Producer(settings)
producer.produce("orders", value="a lie", on_delivery=lambda error, _: refusals.append(error))
producer.flush(60)
if not refusals or refusals[0] is None or refusals[0].code() != KafkaError.TOPIC_AUTHORIZATION_FAILED:
    sys.exit(f"publishing was not refused: {refusals}")
print(f"  {refusals[0].str()}")
