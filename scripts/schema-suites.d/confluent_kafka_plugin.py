"""A pytest plugin that lets confluent-kafka's asynchronous tests use the registry at SR_URL too."""

import importlib
import os


def pytest_configure() -> None:
    client = importlib.import_module("confluent_kafka.schema_registry").AsyncSchemaRegistryClient
    fixture = importlib.import_module("tests.integration.cluster_fixture").ByoFixture
    fixture.async_schema_registry = lambda self, conf=None: client({"url": os.environ["SR_URL"]})
