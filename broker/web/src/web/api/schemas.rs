//! Derives the schemas of the OpenAPI document from the types of requests and responses, and tests
//! that `openapi/generated/schemas.json` is current. `HIGHWATER_WRITE_OPENAPI=1` rewrites it.
//!
//! A schema is named after its type, without the suffix `View`, and doc comments become its
//! descriptions. A new body's type goes into [`requests`] or [`responses`].

use std::path::Path;

use highwater_wire::views;
use schemars::generate::{Contract, SchemaSettings};
use schemars::transform::{RecursiveTransform, ReplaceBoolSchemas};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

use super::{
    dead_letters, discovery, group_changes, groups, messages, mirrors, queue_messages, queues,
    quotas, read, schedules, topics, transactions, trim, users,
};
use crate::web::http_error::HttpError;
use crate::web::views::{PageView, PublishedView};

/// Schemas or properties by name.
type Schemas = Map<String, Value>;

/// Marks a field that is always sent, but that older brokers omit, so clients must not require it.
const OPTIONAL: &str = "x-optional";
/// Holds the names of an object's properties in the order of the type's fields, until they are
/// written. Generated constructors take their arguments in that order, which [`Map`] does not keep.
const ORDER: &str = "x-order";

#[derive(JsonSchema)]
#[schemars(with = "String", extend("pattern" = "^[A-Za-z0-9._-]{1,249}$"))]
pub(super) struct Name;

/// Topic settings, such as retention.ms. Values may have units, such as 7d; null selects the
/// default.
#[derive(JsonSchema)]
#[schemars(with = "Schemas")]
pub(super) struct Settings;

/// Queue settings, such as lock or max_deliveries. Durations need a unit; null selects the default.
/// The setting filter selects events by key, type or header.NAME, as in
/// `type=order.placed header.region=eu`.
#[derive(JsonSchema)]
#[schemars(with = "Schemas")]
pub(super) struct QueueOptions;

#[derive(JsonSchema)]
#[expect(dead_code, reason = "only its schema is used")]
pub(in crate::web) struct ProblemExtensions {
    /// With WRONG_OFFSET: the end of the partition, as a decimal number.
    #[schemars(skip_serializing_if = "Option::is_none")]
    next_offset: Option<String>,
}

#[derive(JsonSchema)]
#[expect(dead_code, reason = "only its schema is used")]
pub(super) struct OutcomeError {
    /// STALE_RECEIPT if the lock is lost.
    #[schemars(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    #[schemars(skip_serializing_if = "Option::is_none")]
    detail: Option<String>,
    #[schemars(skip_serializing_if = "Option::is_none")]
    retriable: Option<bool>,
}

/// An event with its key and headers. Events that were read have this form too.
#[derive(JsonSchema)]
#[schemars(deny_unknown_fields)]
#[expect(dead_code, reason = "only its schema is used")]
struct BatchEvent {
    /// A string is stored as UTF-8, {"base64": ...} as its bytes, null as absent, and other JSON as
    /// written.
    key: Option<Value>,
    /// Stored like the key. null is a tombstone.
    value: Value,
    /// json, text or base64. json stores a string or null as JSON too.
    value_format: Option<String>,
    /// An object of names and values, or an array of objects with `key` and `value`. Values are
    /// stored like the event's key.
    headers: Option<Value>,
    partition: Option<u32>,
    /// Default: the broker's clock.
    timestamp_ms: Option<i64>,
    /// Marks an event that was read. Its topic, partition and offset do not affect where it goes.
    offset: Option<i64>,
    /// Only with `offset`.
    topic: Option<String>,
    /// Ignored, so that an event which was read is published with its stored bytes.
    decoded: Option<Value>,
}

fn requests(generator: &mut SchemaGenerator) {
    generator.subschema_for::<BatchEvent>();
    generator.subschema_for::<dead_letters::DeadLetterChange>();
    generator.subschema_for::<group_changes::GroupReset>();
    generator.subschema_for::<messages::Settlements>();
    generator.subschema_for::<mirrors::MirrorChange>();
    generator.subschema_for::<mirrors::MirrorSpec>();
    generator.subschema_for::<mirrors::MirrorStop>();
    generator.subschema_for::<queue_messages::MessageSelection>();
    generator.subschema_for::<queues::QueueChange>();
    generator.subschema_for::<queues::QueueSpec>();
    generator.subschema_for::<quotas::QuotaView>();
    generator.subschema_for::<read::GroupCommit>();
    generator.subschema_for::<topics::TopicChange>();
    generator.subschema_for::<topics::TopicSpec>();
    generator.subschema_for::<trim::TopicTrim>();
    generator.subschema_for::<users::KeySpec>();
    generator.subschema_for::<users::PermissionChange>();
    generator.subschema_for::<users::UserChange>();
    generator.subschema_for::<users::UserSpec>();
}

fn responses(generator: &mut SchemaGenerator) {
    generator.subschema_for::<HttpError>();
    generator.subschema_for::<PageView<'_>>();
    generator.subschema_for::<PublishedView>();
    generator.subschema_for::<dead_letters::DeadLetterListView>();
    generator.subschema_for::<dead_letters::DeadLetterOutcomeView>();
    generator.subschema_for::<discovery::ClusterNodeListView>();
    generator.subschema_for::<discovery::InstanceListView>();
    generator.subschema_for::<group_changes::ResetOutcomeView>();
    generator.subschema_for::<groups::GroupListView<'_>>();
    generator.subschema_for::<groups::GroupView<'_>>();
    generator.subschema_for::<messages::DeliveryView<'_>>();
    generator.subschema_for::<messages::OutcomesView<'_>>();
    generator.subschema_for::<mirrors::MirrorListView>();
    generator.subschema_for::<queue_messages::BrowsedListView<'_>>();
    generator.subschema_for::<queue_messages::PurgeOutcomeView>();
    generator.subschema_for::<queue_messages::StuckListView>();
    generator.subschema_for::<queues::QueueListView>();
    generator.subschema_for::<queues::QueueView<'_>>();
    generator.subschema_for::<super::inspection::HealthView>();
    generator.subschema_for::<quotas::QuotaListView>();
    generator.subschema_for::<schedules::ScheduleListView>();
    generator.subschema_for::<topics::TopicListView>();
    generator.subschema_for::<topics::TopicView>();
    generator.subschema_for::<transactions::TransactionListView>();
    generator.subschema_for::<trim::TrimOutcomeView>();
    generator.subschema_for::<users::UserListView>();
    generator.subschema_for::<views::access::CreatedKeyView>();
    generator.subschema_for::<views::inspection::Attention>();
    generator.subschema_for::<views::inspection::LossPreview>();
    generator.subschema_for::<views::queue::ChangedCountView>();
    generator.subschema_for::<views::schedule::ScheduleDetailView<'_, Value>>();
    generator.subschema_for::<views::transaction::AbortOutcomeView>();
    generator.subschema_for::<views::transaction::TransactionView>();
}

fn derive(types: fn(&mut SchemaGenerator), contract: Contract) -> Schemas {
    let adjust = if contract.is_serialize() { adjust_response } else { adjust_request };
    let mut any_as_object = ReplaceBoolSchemas::default();
    any_as_object.skip_additional_properties = true;
    let mut settings = SchemaSettings::draft2020_12()
        .with_transform(any_as_object)
        .with_transform(RecursiveTransform(adjust))
        .with_transform(RecursiveTransform(adjust_for_generators));
    settings.definitions_path = "/components/schemas".into();
    settings.contract = contract;
    let mut generator = settings.into_generator();
    types(&mut generator);
    let schemas = generator.take_definitions(true).into_iter();
    schemas.map(|(name, schema)| (name.trim_end_matches("View").to_owned(), schema)).collect()
}

fn adjust_request(schema: &mut Schema) {
    if schema.get("format").is_some_and(|format| format == "uint32") {
        schema.ensure_object().entry("maximum").or_insert(u32::MAX.into());
    }
}

fn adjust_response(schema: &mut Schema) {
    // A later version may widen a number, or add a field.
    schema.remove("minimum");
    schema.remove("maximum");
    let Some(Value::Object(mut properties)) = schema.remove("properties") else { return };
    schema.insert("additionalProperties".to_owned(), true.into());

    let mut required = names(schema.get("required"));
    schema.insert(ORDER.to_owned(), required.clone().into());
    for (name, property) in &mut properties {
        let Some(property) = property.as_object_mut() else { continue };
        if !required.contains(name) {
            remove_null(property);
        }
        if property.remove(OPTIONAL).is_some() {
            required.retain(|other| other != name);
        }
    }
    schema.insert("properties".to_owned(), properties.into());
    if !required.is_empty() {
        schema.insert("required".to_owned(), required.into());
    }
}

/// Corrects the schema of an `Option` that is omitted instead of being null.
fn remove_null(property: &mut Schemas) {
    if let Some(choices) = property.remove("anyOf") {
        property.insert("$ref".to_owned(), choices[0]["$ref"].clone());
    }
    if let Some(kind) = property.get_mut("type").filter(|kind| kind.is_array()) {
        *kind = kind[0].take();
    }
}

/// Applies the naming of schemas, and the rules that `description.rs` checks.
fn adjust_for_generators(schema: &mut Schema) {
    schema.remove("default");
    if let Some(Value::String(format)) = schema.get_mut("format")
        && format.contains("int")
    {
        "int64".clone_into(format);
    }
    if let Some(Value::String(target)) = schema.get_mut("$ref") {
        target.truncate(target.trim_end_matches("View").len());
    }
    if let Some(Value::String(text)) = schema.get_mut("description") {
        *text = text.replace('\n', " ").replace("`None`", "null").replace('`', "'");
        if text.ends_with('.') && !text.ends_with("...") {
            text.pop();
        }
    }
}

fn names(list: Option<&Value>) -> Vec<String> {
    list.map_or_else(Vec::new, |list| serde_json::from_value(list.clone()).unwrap())
}

fn request_schemas() -> Schemas {
    let mut schemas = derive(requests, Contract::Deserialize);
    // `required` has the order of the fields, and lists them all if the type is serialized.
    for (name, written) in derive(requests, Contract::Serialize) {
        if let Some(order) = written.get(ORDER) {
            schemas[&name][ORDER] = order.clone();
        }
    }
    let quota = schemas.remove("Quota").unwrap();
    schemas.insert("QuotaSpec".to_owned(), quota);
    schemas
}

/// Two responses have one of two types. Generators mishandle `oneOf`, so one schema covers both.
fn response_schemas() -> Schemas {
    let mut schemas = derive(responses, Contract::Serialize);

    let published = schemas.remove("Published").unwrap();
    let mut publication = schemas["Schedule"].clone();
    publication["description"] = json!(
        "A published event's partition and offset. A scheduled event has the fields of its \
         Schedule instead"
    );
    publication["properties"]["offset"] = published["properties"]["offset"].clone();
    publication["required"] = json!(["partition"]);
    publication[ORDER] = published[ORDER].clone();
    schemas.insert("Publication".to_owned(), publication);

    let mut page = schemas["Page"].clone();
    page["properties"]["events"] = json!({
        "type": "array",
        "items": { "type": "object", "additionalProperties": true },
        "description": "Each is an Event, or a CloudEvent with format=cloudevents",
    });
    schemas.insert("FormattedPage".to_owned(), page);
    schemas
}

/// Formats the schemas with one line for each keyword and each property.
fn render(schemas: &Schemas) -> String {
    let schema = |(name, schema): (&String, &Value)| {
        let keywords = schema.as_object().unwrap().iter().filter(|(key, _)| *key != ORDER);
        let keywords = keywords.map(|(key, value)| match key.as_str() {
            "properties" => (key.clone(), render_properties(value, &names(schema.get(ORDER)))),
            _ => (key.clone(), value.to_string()),
        });
        (name.clone(), render_object(keywords, 1))
    };
    render_object(schemas.iter().map(schema), 0) + "\n"
}

fn render_properties(properties: &Value, order: &[String]) -> String {
    let mut properties = Vec::from_iter(properties.as_object().unwrap());
    properties.sort_by_key(|(name, _)| {
        order.iter().position(|other| other == *name).unwrap_or(usize::MAX)
    });
    render_object(properties.into_iter().map(|(name, value)| (name.clone(), value.to_string())), 2)
}

fn render_object(members: impl Iterator<Item = (String, String)>, depth: usize) -> String {
    let indent = "  ".repeat(depth);
    let lines = members.map(|(key, value)| format!("{indent}  \"{key}\": {value}"));
    format!("{{\n{}\n{indent}}}", Vec::from_iter(lines).join(",\n"))
}

#[test]
fn committed_schemas_match_the_types() {
    let mut schemas = response_schemas();
    for (name, schema) in request_schemas() {
        let response = schemas.insert(name.clone(), schema);
        assert!(response.is_none(), "{name} is the name of both a request and a response");
    }
    let derived = render(&schemas);
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/web/openapi/generated/schemas.json");
    if std::env::var_os("HIGHWATER_WRITE_OPENAPI").is_some() {
        std::fs::write(&path, &derived).unwrap();
    }
    let committed = std::fs::read_to_string(&path).unwrap();
    assert!(
        committed == derived,
        "if this change is compatible, run the test with HIGHWATER_WRITE_OPENAPI=1:\n{}",
        similar::TextDiff::from_lines(&committed, &derived).unified_diff()
    );
}
