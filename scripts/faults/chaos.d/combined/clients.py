"""One user's access to the cluster through the Rust client (`broker-cli`), Kafka and HTTP."""

import base64
import http.client
import json
import random
import subprocess
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from enum import IntEnum
from pathlib import Path
from typing import Any

from confluent_kafka import KafkaError, KafkaException, Message, Producer

from .ledger import Event, Finding, Position, Record

# Longer than any fault, so that no abandoned request arrives during a check.
TIMEOUT_S = 60
CLI_EXIT_DENIED = 4

Publisher = Callable[[str, Sequence[Event]], list[Position]]


class RequestFailed(Exception):
    """A request failed, and may or may not have taken effect."""


class Denied(RequestFailed):
    """Authentication or authorization failed."""


class Port(IntEnum):
    """A listener's distance from its node's first port, as in `common.sh`."""

    GRPC = 0
    METRICS = 2
    KAFKA = 3
    WEB = 4


@dataclass
class Cluster:
    cli: Path
    # Holds the users' keys and the clients' logs.
    folder: Path
    # Each node's host and first port.
    nodes: dict[int, tuple[str, int]] = field(default_factory=dict)

    def with_nodes(self, nodes: Sequence[str]) -> Cluster:
        """Returns another cluster with the same keys. Takes each node as ID:HOST:PORT."""
        fields = (it.split(":") for it in nodes)
        return replace(
            self, nodes={int(node): (host, int(port)) for node, host, port in fields}
        )

    def addresses(self, port: Port) -> dict[int, str]:
        return {
            node: f"{host}:{first + port}" for node, (host, first) in self.nodes.items()
        }


def request(
    address: str, method: str, path: str, body: str | None, headers: Mapping[str, str]
) -> str:
    what = f"{method} {address}{path}"
    try:
        with closing(
            http.client.HTTPConnection(address, timeout=TIMEOUT_S)
        ) as connection:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            text = response.read().decode()
    except (OSError, http.client.HTTPException) as error:
        raise RequestFailed(f"{what}: {error!r}") from error
    if response.status >= 300:
        raise (Denied if response.status in (401, 403) else RequestFailed)(
            f"{what}: {text}"
        )
    return text


def to_json(event: Event) -> dict[str, object]:
    value = (
        None
        if event.value is None
        else {"base64": base64.b64encode(event.value).decode()}
    )
    return {
        "key": event.key,
        "value": value,
        "headers": [{"key": "id", "value": event.id}],
    }


def to_lines(events: Sequence[Event]) -> str:
    return "".join(json.dumps(to_json(it)) + "\n" for it in events)


def to_position(fields: Mapping[str, Any]) -> Position:
    return Position(fields["partition"], fields["offset"])


def to_finding(fields: Mapping[str, Any]) -> Finding:
    """A lower bound counts as unknown, because everything responds at a quiet point."""
    return Finding(
        fields["kind"], fields["name"], None if fields["at_least"] else fields["count"]
    )


def to_record(fields: Mapping[str, Any]) -> Record:
    value = fields["value"]
    if value is not None:
        value = (
            value.encode()
            if isinstance(value, str)
            else base64.b64decode(value["base64"])
        )
    headers = {it["key"]: it["value"] for it in fields["headers"]}
    return Record(
        Event(headers.get("id", "(no ID)"), fields["key"], value), to_position(fields)
    )


class Client:
    def __init__(self, cluster: Cluster, user: str):
        self.cluster = cluster
        self.user = user
        self.key_file = cluster.folder / f"{user}.key"
        self.producer: Producer | None = None
        self.publishers: dict[str, Publisher] = {
            "Rust": self.publish_rust,
            "Kafka": self.publish_kafka,
            "HTTP": self.publish_http,
        }

    def command(self, *arguments: str) -> list[str]:
        servers = ",".join(self.cluster.addresses(Port.GRPC).values())
        options = [
            f"--server={servers}",
            f"--api-key-file={self.key_file}",
            f"--timeout={TIMEOUT_S}s",
            "--yes",
        ]
        return [str(self.cluster.cli), *options, *arguments]

    def run(
        self, *arguments: str, stdin: str = "", exit_codes: Sequence[int] = (0,)
    ) -> str:
        what = f"broker-cli {' '.join(arguments)}"
        try:
            result = subprocess.run(
                self.command(*arguments),
                input=stdin,
                capture_output=True,
                text=True,
                timeout=3 * TIMEOUT_S,
                check=False,
            )
        except subprocess.TimeoutExpired as error:
            raise RequestFailed(
                f"{what} did not exit within {error.timeout:.0f} s"
            ) from error
        if result.returncode not in exit_codes:
            raise (Denied if result.returncode == CLI_EXIT_DENIED else RequestFailed)(
                f"{what}: {result.stderr.strip()}"
            )
        return result.stdout

    def query(
        self, *arguments: str, stdin: str = "", exit_codes: Sequence[int] = (0,)
    ) -> Any:
        return json.loads(
            self.run(*arguments, "-o", "json", stdin=stdin, exit_codes=exit_codes)
        )

    def query_lines(self, *arguments: str, stdin: str = "") -> list[Any]:
        output = self.run(*arguments, "-o", "json", stdin=stdin)
        return [json.loads(it) for it in output.splitlines()]

    def read(self, topic: str) -> list[Record]:
        return [to_record(it) for it in self.query_lines("consume", topic)]

    def partitions(self, topic: str) -> Any:
        return self.query("topic", "describe", topic)["partitions"]

    def ends(self, topic: str) -> dict[int, int]:
        ends = {it["partition"]: it["high_watermark"] for it in self.partitions(topic)}
        if None in ends.values():
            raise RequestFailed(f"an end offset of {topic} is unknown: {ends}")
        return ends

    def http(
        self, method: str, path: str, body: object = None, node: int | None = None
    ) -> Any:
        addresses = self.cluster.addresses(Port.WEB)
        headers = {
            "authorization": f"Bearer {self.key_file.read_text().strip()}",
            "accept": "application/json",
            "content-type": "application/json",
        }
        address = addresses[node or random.choice(list(addresses))]
        return json.loads(
            request(
                address,
                method,
                path,
                None if body is None else json.dumps(body),
                headers,
            )
            or "null"
        )

    def kafka_settings(self) -> dict[str, Any]:
        return {
            "bootstrap.servers": ",".join(self.cluster.addresses(Port.KAFKA).values()),
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "PLAIN",
            "sasl.username": self.user,
            "sasl.password": self.key_file.read_text().strip(),
            "reconnect.backoff.max.ms": 1000,
            # Finds added partitions.
            "topic.metadata.refresh.interval.ms": 3000,
        }

    def publish_rust(self, topic: str, events: Sequence[Event]) -> list[Position]:
        output = self.run(
            "produce", topic, "--input", "json", "-o", "json", stdin=to_lines(events)
        )
        return [to_position(json.loads(it)) for it in output.splitlines()]

    def publish_http(self, topic: str, events: Sequence[Event]) -> list[Position]:
        return [
            to_position(it)
            for it in self.http(
                "POST", f"/v1/topics/{topic}/batch", list(map(to_json, events))
            )
        ]

    def publish_kafka(self, topic: str, events: Sequence[Event]) -> list[Position]:
        if self.producer is None:
            settings = {
                "enable.idempotence": True,
                "message.timeout.ms": TIMEOUT_S * 1000,
                "log_level": 0,
            }
            self.producer = Producer({**self.kafka_settings(), **settings})
        reports: dict[Event, Message] = {}
        try:
            for it in events:

                def on_delivery(
                    _error: KafkaError | None, message: Message, event: Event = it
                ) -> None:
                    reports[event] = message

                self.producer.produce(
                    topic,
                    it.value,
                    it.key,
                    headers={"id": it.id},
                    on_delivery=on_delivery,
                )
            self.producer.flush()
            return [delivered_position(reports[it]) for it in events]
        except KafkaException as error:
            self.disconnect()
            denials = (
                KafkaError.TOPIC_AUTHORIZATION_FAILED,
                KafkaError.CLUSTER_AUTHORIZATION_FAILED,
            )
            raise (Denied if error.args[0].code() in denials else RequestFailed)(
                f"Produce to {topic}: {error}"
            ) from error

    def disconnect(self) -> None:
        self.producer = None


def delivered_position(report: Message) -> Position:
    if error := report.error():
        raise KafkaException(error)
    partition, offset = report.partition(), report.offset()
    assert partition is not None and offset is not None, (
        "Kafka acknowledged an event without its position"
    )
    return Position(partition, offset)
