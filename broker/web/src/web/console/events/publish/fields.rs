//! The fields that describe an event, in the forms that publish and schedule one.

use axum::http::StatusCode;
use highwater_wire::shell;
use highwater_wire::v1;
use maud::{Html, html};

use crate::budget::Reservation;
use crate::error::Reason;
use crate::service::RecordPart;
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::console::schemas::choice::SchemaOptions;
use crate::web::console::ui::form::Form;
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

pub(in crate::web) const EVENT_FIELDS: [&str; 7] =
    ["key", "key_schema", "value", "value_schema", "tombstone", "headers", "partition"];

/// An event as the user has entered it, and the schemas that its topic offers.
pub(in crate::web) struct EventFields<'a> {
    pub(in crate::web) topic: &'a str,
    pub(in crate::web) values: &'a Parameters,
    schemas: SchemaOptions,
}

impl<'a> EventFields<'a> {
    pub(in crate::web) async fn load(
        web: &Web,
        caller: &Caller,
        topic: &'a str,
        values: &'a Parameters,
    ) -> Result<Self, HttpError> {
        Ok(Self { topic, values, schemas: SchemaOptions::load(web, caller, topic).await? })
    }

    pub(in crate::web) fn render(&self, form: &Form<'_>) -> Html {
        html! {
            (form.text("key", "Key").hint("Events with the same key keep their order."))
            (self.schemas.render(RecordPart::Key, form, self.values))
            (form.text("value", "Value").lines(8))
            (form.checkbox("tombstone", "Tombstone: no value, which deletes the key from a compacted topic"))
            p { small { "A tombstone must be in its key's partition. If a Kafka client wrote the key, enter that partition below." } }
            (self.schemas.render(RecordPart::Value, form, self.values))
            (form.text("headers", "Headers").lines(2).placeholder("name: value").hint("One per line."))
            (form.text("partition", "Partition").hint("Leave empty to partition by key."))
        }
    }

    /// Returns the equivalent `broker-cli` command.
    pub(in crate::web) fn command(&self) -> String {
        let flags = self.schemas.flags(self.values);
        let options = format!(" -k KEY -H NAME=VALUE{flags}");
        shell::command("echo VALUE | broker-cli produce", self.topic, &options)
    }

    /// Returns the event, encoded with the chosen schemas, and the memory that it occupies.
    pub(in crate::web) async fn record(
        &self,
        web: &Web,
        caller: &Caller,
    ) -> Result<(v1::Record, Reservation), HttpError> {
        let mut record = v1::Record {
            key: self.values.non_empty("key").map(|key| key.to_owned().into()),
            value: self.value()?.map(Into::into),
            headers: parse_headers(self.values.text("headers").unwrap_or_default())?,
            timestamp_ms: None,
        };
        let mut choices = self.schemas.choices(self.values)?;
        // A tombstone needs no permission on the value's subject.
        choices.retain(|choice| choice.part == RecordPart::Key || record.value.is_some());
        let encoding = web.service.schemas().encode_records(
            &caller.principal,
            self.topic,
            &choices,
            vec![&mut record],
        );
        let memory = encoding.await.map_err(|rejected| rejected.error)?;
        Ok((record, memory))
    }

    /// Returns `None` for a tombstone.
    fn value(&self) -> Result<Option<String>, HttpError> {
        if !self.values.boolean("tombstone")? {
            // Browsers submit line breaks as CRLF.
            return Ok(Some(self.values.text("value").unwrap_or_default().replace("\r\n", "\n")));
        }
        if self.values.non_empty("key").is_none() {
            return Err(HttpError::invalid("key", "is required for a tombstone"));
        }
        if self.values.non_empty("value").is_some() {
            return Err(HttpError::invalid("value", "must be empty for a tombstone"));
        }
        Ok(None)
    }
}

/// Attributes an error that names no argument to the field that caused it.
pub(in crate::web) fn attribute(error: HttpError) -> HttpError {
    if error.reason == Reason::UnknownPartition {
        error.with_field("field", "partition".to_owned())
    } else if error.status() == StatusCode::PAYLOAD_TOO_LARGE {
        error.with_field("field", "value".to_owned())
    } else {
        error
    }
}

fn parse_headers(text: &str) -> Result<Vec<v1::Header>, HttpError> {
    let header = |(line, number): (&str, usize)| {
        let pair = line.split_once(':').filter(|(name, _)| !name.trim().is_empty());
        let why = || format!("line {number} must have the form NAME: VALUE");
        let (name, value) = pair.ok_or_else(|| HttpError::invalid("headers", why()))?;
        Ok(v1::Header { key: name.trim().to_owned(), value: Some(value.trim().to_owned().into()) })
    };
    text.lines().zip(1..).filter(|(line, _)| !line.trim().is_empty()).map(header).collect()
}
