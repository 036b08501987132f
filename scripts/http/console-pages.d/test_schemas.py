"""Publishing through a schema, and managing schemas. broker-cli confirms each change."""

import json

from playwright.sync_api import expect
from test_support import (
    BrowserTest,
    cli,
    click,
    create_topic,
    field,
    register_avro,
    shows,
)


def register(page, subject, source, references=""):
    page.goto("/schemas")
    click(page, "Register a schema")
    field(page, "Subject").fill(subject)
    field(page, "Type").select_option("PROTOBUF")
    field(page, "Schema").fill(f'syntax = "proto3";\n{source}')
    field(page, "References").fill(references)
    click(page, "Register")
    shows(page, "The schema was registered.")


def versions(subject):
    return [it["version"] for it in json.loads(cli("schema", "list", subject, "-o", "json"))]


class Schemas(BrowserTest):
    def test_json_is_published_as_avro(self):
        create_topic("weighings")
        schema_id = register_avro("weighings-value", [{"name": "grams", "type": "long"}])
        page = self.open("/topics/weighings", java_script_enabled=False)
        click(page, "Publish an event")
        field(page, "Value").fill('{"grams": "heavy"}')
        click(page, "Publish")
        shows(page, "Event.grams: expected a 64-bit integer")
        expect(field(page, "Value")).to_have_value('{"grams": "heavy"}')
        field(page, "Value").fill('{"grams": 250}')
        click(page, "Publish")
        shows(page, "Event published.")
        event = json.loads(cli("consume", "weighings", "--decode", "-o", "json"))
        self.assertEqual((event["value_schema_id"], event["value"]), (schema_id, {"grams": 250}))

    def test_protobuf_with_a_reference_is_registered_published_and_edited(self):
        create_topic("fares")
        page = self.open("/schemas")
        register(page, "price", "message Price { int32 cents = 1; }")
        source = 'import "price.proto"; message Fare { message Refund { Price price = 1; } }'
        register(page, "fares-value", source, "price.proto=price")
        page.goto("/topics/fares/publish")
        field(page, "Value schema").select_option(label="Fare.Refund in fares-value, version 1 (Protobuf)")
        field(page, "Value").fill('{"price": {"cents": 5}}')
        click(page, "Publish")
        click(page, "Edit a copy")
        field(page, "Value").fill(field(page, "Value").input_value().replace("5", "6"))
        click(page, "Publish")
        shows(page, "Event 0:1")
        self.assertEqual(cli("consume", "fares", "--decode").split(), ['{"price":{"cents":5}}', '{"price":{"cents":6}}'])

    def test_subject_is_checked_configured_evolved_and_deleted(self):
        register_avro("tariffs", [{"name": "zone", "type": "long"}])
        page = self.open("/schemas/subject?name=tariffs", java_script_enabled=False)
        click(page, "New version")
        changed = field(page, "Schema").input_value().replace("long", "string")
        field(page, "Schema").fill(changed)
        click(page, "Check compatibility")
        shows(page, "not compatible at the level BACKWARD")
        shows(page, "Event.zone")

        page.goto("/schemas/subject?name=tariffs")
        click(page, "Settings")
        field(page, "Compatibility").select_option("NONE")
        click(page, "Save settings")
        click(page, "New version")
        field(page, "Schema").fill(changed)
        click(page, "Check compatibility")
        shows(page, "is compatible at the level NONE")
        self.assertEqual(versions("tariffs"), [1])
        click(page, "Register")
        click(page, "Delete version 2")
        shows(page, "This deletes version 2")
        self.assertEqual(versions("tariffs"), [1, 2])
        click(page, "Delete version 2")
        shows(page, "Deleted.")
        self.assertEqual(versions("tariffs"), [1])
        for button, outcome in [("Delete subject", "Deleted."), ("Delete subject permanently", "Deleted permanently.")]:
            click(page, button)
            shows(page, "the settings and all versions" if "permanently" in button else "This deletes all versions")
            click(page, button)
            shows(page, outcome)
        self.assertNotIn("tariffs", cli("schema", "list", "--deleted"))

    def test_registry_is_made_read_only(self):
        self.addCleanup(cli, "schema", "mode", "--unset")
        page = self.open("/schemas")
        click(page, "Registry settings")
        field(page, "Mode").select_option("READONLY")
        click(page, "Save settings")
        shows(page, "The settings were saved.")
        self.assertIn("READONLY", cli("schema", "mode"))
