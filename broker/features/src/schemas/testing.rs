//! A small family of schemas whose compatibility is known, and a registry without a cluster.

use highwater_wire::internal::call_schema_registry_request::Request;
use highwater_wire::internal::{CallSchemaRegistryResponse, SchemaRecord};
use highwater_wire::v1::{self, CompatibilityLevel as Level};
use rand::RngExt;
use serde_json::json;

use super::ImportSource;
use super::local::{LocalCopy, Prepared};
use super::machine::Machine;

const FIELDS: u8 = 3;

/// An Avro record with some of the same few fields. Each mask has a bit for each field.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Shape {
    pub(super) present: u8,
    pub(super) with_default: u8,
    /// Distinguishes schemas that are otherwise equal.
    pub(super) revision: u8,
}

impl Shape {
    pub(super) fn random(random: &mut impl RngExt) -> Self {
        let present = random.random_range(0..1 << FIELDS);
        let with_default = present & (random.random::<u8>() | random.random::<u8>());
        Self { present, with_default, revision: random.random_range(0..4) }
    }

    /// Reads back the shape from a schema's text.
    pub(super) fn of(text: &str) -> Self {
        let schema: serde_json::Value = serde_json::from_str(text).unwrap();
        let [present, with_default, revision] =
            serde_json::from_str(schema["doc"].as_str().unwrap()).unwrap();
        Self { present, with_default, revision }
    }

    pub(super) fn text(self) -> String {
        let has = |mask: u8, field: u8| mask & (1 << field) != 0;
        let fields = (0..FIELDS).filter(|field| has(self.present, *field)).map(|field| {
            match has(self.with_default, field) {
                true => json!({"name": format!("f{field}"), "type": "int", "default": 0}),
                false => json!({"name": format!("f{field}"), "type": "int"}),
            }
        });
        let doc = format!("{:?}", [self.present, self.with_default, self.revision]);
        json!({"type": "record", "name": "Order", "doc": doc, "fields": fields.collect::<Vec<_>>()})
            .to_string()
    }

    fn can_read(self, writer: Self) -> bool {
        self.present & !self.with_default & !writer.present == 0
    }

    /// Whether this may be the next version after `earlier`, which has the oldest first.
    pub(super) fn may_follow(self, earlier: &[Self], level: Level) -> bool {
        let name = level.as_str_name();
        let (is_full, is_transitive) = (name.contains("FULL"), name.contains("TRANSITIVE"));
        earlier.iter().rev().take(if is_transitive { usize::MAX } else { 1 }).all(|old| {
            (self.can_read(*old) || !(is_full || name.contains("BACKWARD")))
                && (old.can_read(self) || !(is_full || name.contains("FORWARD")))
        })
    }
}

pub(super) fn register_request(subject: &str, shape: Shape) -> v1::SchemaServiceRegisterRequest {
    let definition = v1::SchemaDefinition { text: shape.text(), ..Default::default() };
    v1::SchemaServiceRegisterRequest {
        subject: subject.to_owned(),
        definition: Some(definition),
        ..Default::default()
    }
}

/// A leader whose writes commit at once. Its errors are their reasons.
pub(super) struct Fixture {
    pub(super) local: LocalCopy,
    pub(super) log: Vec<SchemaRecord>,
}

impl Fixture {
    pub(super) fn new() -> Self {
        Self { local: LocalCopy::new(Level::Backward), log: Vec::new() }
    }

    /// Queues all requests before it decides any. Returns their results and the number of commits.
    pub(super) fn write_all(
        &mut self,
        requests: Vec<Request>,
    ) -> (Vec<Result<CallSchemaRegistryResponse, &'static str>>, usize) {
        let (mut machine, mut results, mut commits) = (Machine::default(), Vec::new(), 0);
        requests.into_iter().for_each(|request| machine.enqueue(request, ()).unwrap());
        while machine.has_waiting() {
            let mut registry = self.local.registry.write();
            let decisions = machine.decide(&registry);
            decisions.records.iter().for_each(|record| registry.apply(record).unwrap());
            commits += usize::from(!decisions.records.is_empty());
            self.log.extend(decisions.records);
            let responses = decisions.responses.into_iter();
            results.extend(
                responses.map(|((), result)| result.map_err(|error| error.reason().as_str())),
            );
        }
        (results, commits)
    }

    fn write(&mut self, request: Request) -> Result<CallSchemaRegistryResponse, &'static str> {
        self.write_all(vec![request]).0.remove(0)
    }

    /// Returns the write for a schema that the subject does not have yet.
    pub(super) fn prepare(&self, request: &v1::SchemaServiceRegisterRequest) -> Request {
        match self.local.prepare(request, ImportSource::Highwater).unwrap() {
            Prepared::New(registration) => Request::Register(registration),
            Prepared::Existing(version) => panic!("the subject has {version:?}"),
        }
    }

    /// Returns the ID and the version.
    pub(super) fn register(
        &mut self,
        request: v1::SchemaServiceRegisterRequest,
    ) -> Result<(i32, i32), &'static str> {
        let version = match self
            .local
            .prepare(&request, ImportSource::Highwater)
            .map_err(|error| error.reason().as_str())?
        {
            Prepared::Existing(version) => version,
            Prepared::New(new) => {
                self.write(Request::Register(new))?.registered.unwrap().version.unwrap()
            }
        };
        Ok((version.id, version.version))
    }

    pub(super) fn delete(
        &mut self,
        subject: &str,
        version: Option<i32>,
        permanent: bool,
    ) -> Result<Vec<i32>, &'static str> {
        let request =
            v1::SchemaServiceDeleteRequest { subject: subject.into(), version, permanent };
        Ok(self.write(Request::Delete(request))?.deleted)
    }

    pub(super) fn reserve(&mut self, ids: v1::UsedSchemaIds) -> Result<(), &'static str> {
        self.write(Request::Reserve(ids)).map(drop)
    }

    pub(super) fn set_level(&mut self, subject: &str, level: Level) -> Result<(), &'static str> {
        let (subject, compatibility) = (subject.to_owned(), Some(level.into()));
        let request =
            v1::SchemaServiceUpdateSettingsRequest { subject, compatibility, ..Default::default() };
        self.write(Request::UpdateSettings(request)).map(drop)
    }

    pub(super) fn set_mode(
        &mut self,
        subject: &str,
        mode: v1::SchemaMode,
        force: bool,
    ) -> Result<(), &'static str> {
        let (subject, mode) = (subject.to_owned(), Some(mode.into()));
        let request =
            v1::SchemaServiceUpdateSettingsRequest { subject, mode, force, ..Default::default() };
        self.write(Request::UpdateSettings(request)).map(drop)
    }
}

pub(super) fn revision(subject: &str, revision: u8) -> v1::SchemaServiceRegisterRequest {
    register_request(subject, Shape { revision, ..Shape::default() })
}

pub(super) fn request(
    subject: &str,
    definition: v1::SchemaDefinition,
) -> v1::SchemaServiceRegisterRequest {
    v1::SchemaServiceRegisterRequest {
        subject: subject.to_owned(),
        definition: Some(definition),
        ..Default::default()
    }
}

pub(super) fn avro(text: &str) -> v1::SchemaDefinition {
    v1::SchemaDefinition { text: text.to_owned(), ..Default::default() }
}

/// A record with a field of the type `Order`, which `target` has.
pub(super) fn referring(
    subject: &str,
    target: &str,
    version: i32,
) -> v1::SchemaServiceRegisterRequest {
    let text = r#"{"type":"record","name":"Refund","fields":[{"name":"of","type":"Order"}]}"#;
    let reference = v1::SchemaReference { name: "Order".into(), subject: target.into(), version };
    request(subject, v1::SchemaDefinition { references: vec![reference], ..avro(text) })
}
