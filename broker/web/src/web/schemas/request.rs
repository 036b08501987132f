//! Reads a request's caller, path, query and body.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{FromRequestParts, Request};
use axum::http::request::Parts;
use highwater_wire::schema::LATEST_VERSION;
use highwater_wire::typed::{self, excerpt};
use highwater_wire::v1;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;

use super::media_types::check_content_type;
use super::views::{Reference, VersionView};
use crate::access::Principal;
use crate::error::SchemaErrorKind;
use crate::web::Web;
use crate::web::body::{EncodedBody, parse_object};
use crate::web::caller::{Caller, PathParams};
use crate::web::http_error::{HttpError, required};

/// The name of the only context.
pub(super) const DEFAULT_CONTEXT: &str = ".";

/// An authenticated request, without its body.
pub(super) struct Call {
    pub(super) web: Arc<Web>,
    pub(super) principal: Principal,
    path: BTreeMap<String, String>,
    query: Vec<(String, String)>,
}

impl FromRequestParts<Arc<Web>> for Call {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, web: &Arc<Web>) -> Result<Self, HttpError> {
        let Caller { principal, .. } = Caller::authenticate(web, parts, None).await?;
        let PathParams(path) = PathParams::from_request_parts(parts, web).await?;
        let query = form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes());
        Ok(Self { web: Arc::clone(web), principal, path, query: query.into_owned().collect() })
    }
}

impl Call {
    /// Returns a decoded segment of the path, if the route has it.
    pub(super) fn segment(&self, name: &str) -> Option<&str> {
        self.path.get(name).map(String::as_str)
    }

    /// Returns the subject in the path. It is empty if the route concerns the whole registry.
    pub(super) fn subject(&self) -> Result<String, HttpError> {
        without_context(self.segment("subject").unwrap_or_default()).map(str::to_owned)
    }

    /// Returns the version in the path.
    pub(super) fn version(&self) -> Result<i32, HttpError> {
        let text = self.segment("version").unwrap_or_default().trim();
        match text.parse::<i32>() {
            Ok(version @ (LATEST_VERSION | 1..)) => Ok(version),
            _ if text.eq_ignore_ascii_case("latest") => Ok(LATEST_VERSION),
            _ => {
                let why = format!(
                    "'{}' is not a valid version: use a number from 1 to {}, or 'latest'",
                    excerpt(text),
                    i32::MAX
                );
                Err(SchemaErrorKind::InvalidVersion.error(why).into())
            }
        }
    }

    /// Returns the schema ID in the path.
    pub(super) fn id(&self) -> Result<i32, HttpError> {
        let text = self.segment("id").unwrap_or_default();
        text.parse().map_err(|_| {
            let why = format!("schema '{}' not found: IDs are 32-bit numbers", excerpt(text));
            SchemaErrorKind::UnknownSchema.error(why).into()
        })
    }

    /// Returns every value of a query parameter.
    pub(super) fn parameters(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.query.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    fn parameter(&self, name: &'static str) -> Option<&str> {
        self.parameters(name).find(|value| !value.is_empty())
    }

    /// Parses a boolean parameter, which defaults to `false`. Python sends `True` and `False`.
    pub(super) fn flag(&self, name: &'static str) -> Result<bool, HttpError> {
        let Some(text) = self.parameter(name) else { return Ok(false) };
        text.to_ascii_lowercase().parse().map_err(|_| {
            HttpError::invalid(name, format!("must be true or false, not '{}'", excerpt(text)))
        })
    }

    /// Parses a count. A negative one counts as absent, because clients send -1 for no limit.
    pub(super) fn count(&self, name: &'static str) -> Result<Option<usize>, HttpError> {
        let Some(text) = self.parameter(name) else { return Ok(None) };
        let count: i64 = text.parse().map_err(|_| {
            HttpError::invalid(name, format!("must be a number, not '{}'", excerpt(text)))
        })?;
        Ok(usize::try_from(count).ok())
    }

    /// Returns whether the client wants Protobuf as a base64 `FileDescriptorProto`.
    pub(super) fn is_serialized(&self) -> bool {
        self.has_format("serialized")
    }

    fn has_format(&self, name: &str) -> bool {
        self.parameter("format").is_some_and(|format| format.eq_ignore_ascii_case(name))
    }

    /// Converts a response's version. With `format=resolved`, Avro includes the referenced types.
    pub(super) async fn view(
        &self,
        version: Option<v1::SchemaVersion>,
    ) -> Result<VersionView, HttpError> {
        let mut version = required(version, "version")?;
        if let Some(definition) =
            version.definition.as_mut().filter(|_| self.has_format("resolved"))
        {
            self.web.service.schemas().resolve_references(&self.principal, definition).await?;
        }
        // Confluent's Java clients cannot parse an edition.
        if !self.has_format("editions") {
            self.web.service.schemas().convert_edition(&self.principal, &mut version).await?;
        }
        VersionView::new(version)
    }

    /// Returns which versions a list includes. Python's client sends `deleted_only`.
    pub(super) fn deleted_filter(&self) -> Result<v1::DeletedFilter, HttpError> {
        Ok(if self.flag("deletedOnly")? || self.flag("deleted_only")? {
            v1::DeletedFilter::Only
        } else if self.flag("deleted")? {
            v1::DeletedFilter::Include
        } else {
            v1::DeletedFilter::Unspecified
        })
    }

    /// Returns the prefix of the subjects in a list. Python's client sends it as `subject`.
    pub(super) fn subject_prefix(&self) -> Result<String, HttpError> {
        let prefix = self.parameter("subjectPrefix").or_else(|| self.parameter("subject"));
        let prefix = prefix.unwrap_or_default();
        // `:*:` selects all contexts.
        without_context(prefix.trim_prefix(":*:")).map(str::to_owned)
    }

    /// Reads a body that is one JSON object.
    pub(super) async fn json<T: DeserializeOwned>(&self, request: Request) -> Result<T, HttpError> {
        parse_object(self.text(request).await?.as_bytes())
    }

    /// Reads a JSON body, in any encoding in which editors save files.
    pub(super) async fn text(&self, request: Request) -> Result<String, HttpError> {
        let (parts, body) = request.into_parts();
        check_content_type(&parts.headers)?;
        let body = self.web.decode_body(EncodedBody::new(&parts.headers, body)?, None).await?;
        typed::text(&body.bytes).map_err(|why| HttpError::invalid("body", why))
    }
}

/// Removes the default context's qualifier from a subject, and rejects any other context.
fn without_context(subject: &str) -> Result<&str, HttpError> {
    let name = subject.trim_prefix(":.:");
    if name.starts_with(":.") { Err(unsupported_context(subject)) } else { Ok(name) }
}

pub(super) fn unsupported_context(text: &str) -> HttpError {
    let why = format!(
        "'{}' names a context, and this registry has no contexts: use a prefix in the subject's \
         name instead",
        excerpt(text)
    );
    SchemaErrorKind::InvalidSubject.error(why).into()
}

/// A field that the registry does not support. Clients send such fields with empty values.
#[derive(Default)]
pub(super) struct Unsupported {
    pub(super) is_set: bool,
}

impl<'de> Deserialize<'de> for Unsupported {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // A tree of values can take many times the memory of its text.
        const EMPTY_BYTES_MAX: usize = 1 << 10;
        let json = Box::<RawValue>::deserialize(deserializer)?;
        let is_empty = json.get().len() <= EMPTY_BYTES_MAX
            && serde_json::from_str(json.get()).is_ok_and(|value| is_empty(&value));
        Ok(Self { is_set: !is_empty })
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_empty),
        Value::Bool(true) | Value::Number(_) => false,
    }
}

/// The body of a registration, lookup or check.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct SchemaBody {
    schema: Option<Box<RawValue>>,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    metadata: Option<Box<RawValue>>,
    rule_set: Unsupported,
    schema_tags_to_add: Unsupported,
    schema_tags_to_remove: Unsupported,
    pub(super) id: Option<i32>,
    pub(super) version: Option<i32>,
    pub(super) guid: Option<String>,
}

impl SchemaBody {
    /// Removes and returns the schema.
    pub(super) fn take_definition(&mut self) -> Result<v1::SchemaDefinition, HttpError> {
        let invalid = |why: String| HttpError::from(SchemaErrorKind::InvalidSchema.error(why));
        // An ignored rule or tag might be the one that encrypts a field.
        for (field, value) in [
            ("ruleSet", &self.rule_set),
            ("schemaTagsToAdd", &self.schema_tags_to_add),
            ("schemaTagsToRemove", &self.schema_tags_to_remove),
        ] {
            if value.is_set {
                return Err(invalid(format!(
                    "this registry does not support {field}, so clients would not apply it: \
                     remove it from the request"
                )));
            }
        }
        let r#type = match self.schema_type.as_deref() {
            None | Some("") => v1::SchemaType::Avro,
            Some(name) => v1::SchemaType::from_name(name).ok_or_else(|| {
                let name = excerpt(name);
                invalid(format!("'{name}' is not a valid schemaType: use AVRO, PROTOBUF or JSON"))
            })?,
        };
        let text = self.schema.take().and_then(|json| serde_json::from_str(json.get()).ok());
        let text = text.ok_or_else(|| {
            let example = r#"{"schema": "{\"type\": \"string\"}"}"#;
            invalid(format!("'schema' must be a string with the schema's text, as in {example}"))
        })?;
        let to_proto = |Reference { name, subject, version }| {
            let subject = without_context(&subject)?.to_owned();
            Ok(v1::SchemaReference { name, subject, version })
        };
        let references = self.references.take().into_iter().flatten().map(to_proto);
        Ok(v1::SchemaDefinition {
            r#type: r#type.into(),
            text,
            references: references.collect::<Result<_, HttpError>>()?,
            metadata: self.metadata.take().map(|json| json.get().to_owned()).unwrap_or_default(),
        })
    }
}
