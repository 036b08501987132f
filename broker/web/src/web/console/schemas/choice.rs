//! The publish form's choice of a schema for the key and for the value.
//!
//! An option's value is [`NONE`], or a selector that a space and a Protobuf message may follow.

use highwater_schemas::selector::Selector;
use highwater_wire::shell;
use highwater_wire::v1;
use maud::{Html, html};

use super::schema_text::type_name;
use crate::service::{RecordPart, SchemaChoice};
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::console::ui::form::Form;
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

const NONE: &str = "none";
/// The most messages of one Protobuf schema that are offered.
const MESSAGES_MAX: usize = 200;

/// The options of both fields. The first of each is its default.
pub(in crate::web) struct SchemaOptions(Vec<SchemaOption>);

struct SchemaOption {
    part: RecordPart,
    value: String,
    label: String,
}

pub(in crate::web) fn field_name(part: RecordPart) -> &'static str {
    match part {
        RecordPart::Key => "key_schema",
        RecordPart::Value => "value_schema",
    }
}

pub(in crate::web) fn option_value(id: i32, message: Option<&str>) -> String {
    message.map_or_else(|| format!("id:{id}"), |message| format!("id:{id} {message}"))
}

fn split(option: &str) -> (&str, Option<&str>) {
    option.split_once(' ').map_or((option, None), |(selector, message)| (selector, Some(message)))
}

impl SchemaOptions {
    pub(in crate::web) async fn load(
        web: &Web,
        caller: &Caller,
        topic: &str,
    ) -> Result<Self, HttpError> {
        let (schemas, mut options) = (web.service.schemas(), Vec::new());
        for subject in schemas.subjects_for_publishing(&caller.principal, topic).await? {
            let (part, name) = (subject.part, subject.name);
            let mut add = |value, label| options.push(SchemaOption { part, value, label });
            let Some(latest) = subject.latest else {
                add("latest".to_owned(), format!("{name} (needs a permission on the subject)"));
                continue;
            };
            let label = format!("{name}, version {} ({})", latest.version, type_name(&latest));
            if latest.definition.is_none_or(|it| it.r#type() != v1::SchemaType::Protobuf) {
                add(option_value(latest.id, None), label);
                continue;
            }
            let selector = Selector::Id(latest.id);
            let (id, schema) =
                schemas.selected_schema(&caller.principal, topic, part, &selector).await?;
            for message in schema.message_names().into_iter().take(MESSAGES_MAX) {
                add(option_value(id, Some(message)), format!("{message} in {label}"));
            }
        }
        Ok(Self(options))
    }

    fn of(&self, part: RecordPart) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().filter(move |it| it.part == part).map(|it| (&*it.value, &*it.label))
    }

    /// A form without the field gets the default, because it may predate the topic's schema.
    fn chosen<'a>(&'a self, part: RecordPart, fields: &'a Parameters) -> Option<&'a str> {
        let default = || self.of(part).next().map(|(value, _)| value);
        fields.non_empty(field_name(part)).or_else(default).filter(|it| *it != NONE)
    }

    pub(in crate::web) fn choices(
        &self,
        fields: &Parameters,
    ) -> Result<Vec<SchemaChoice>, HttpError> {
        let mut choices = Vec::new();
        for part in RecordPart::BOTH {
            let Some((selector, message)) = self.chosen(part, fields).map(split) else { continue };
            let selector =
                selector.parse().map_err(|why| HttpError::invalid(field_name(part), why))?;
            choices.push(SchemaChoice { part, selector, message: message.map(str::to_owned) });
        }
        Ok(choices)
    }

    /// Renders a field, unless there is no schema to choose.
    pub(in crate::web) fn render(
        &self,
        part: RecordPart,
        form: &Form<'_>,
        fields: &Parameters,
    ) -> Html {
        let mut options: Vec<_> = self.of(part).collect();
        // An edited event can have an earlier version, or a schema of another subject.
        let other =
            self.chosen(part, fields).filter(|it| options.iter().all(|known| known.0 != *it));
        let other_label = other.map(|it| format!("Schema {}", it.trim_start_matches("id:")));
        options.extend(other.zip(other_label.as_deref()));
        if options.is_empty() {
            return html! {};
        }
        options.push((NONE, "None: plain text, which deserializers reject"));
        let (label, hint) = match part {
            RecordPart::Key => ("Key schema", "Write the key as JSON. A string needs no quotes."),
            RecordPart::Value => ("Value schema", "Write the value as JSON, as events are shown."),
        };
        html! { (form.select(field_name(part), label, &options).hint(hint)) }
    }

    /// Returns the equivalent options of `broker-cli produce`, each after a space.
    pub(in crate::web) fn flags(&self, fields: &Parameters) -> String {
        let mut flags = Vec::new();
        for part in RecordPart::BOTH {
            let Some((selector, message)) = self.chosen(part, fields).map(split) else { continue };
            let option = |suffix: &str, value: &str| {
                format!(" {}", shell::option(&format!("--{}-{suffix}", part.name()), value))
            };
            flags.push(option("schema", selector));
            flags.extend(message.map(|it| option("message", it)));
        }
        flags.concat()
    }
}
