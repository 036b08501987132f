//! Fills the publish form with an existing event, so that the user can publish an edited copy.

use highwater_schemas::Unions;
use highwater_schemas::selector::Selector;
use maud::{Html, html};

use crate::service::{Decoded, DecodedRecord, RecordPart};
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::console::events::decoded;
use crate::web::console::events::lookup::find;
use crate::web::console::events::payload::indent;
use crate::web::console::schemas::choice;
use crate::web::console::ui::paths;
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

/// The most text that the form is filled with.
const DRAFT_BYTES_MAX: usize = 256 << 10;

/// Renders the link to the form, or the reason why the event cannot be edited there.
pub(in crate::web) fn edit_link(topic: &str, partition: u32, event: &DecodedRecord) -> Html {
    let form = format!("/publish?partition={partition}&offset={}", event.stored.offset);
    html! {
        @if texts(event).is_some() {
            a.button href=(paths::topic(topic, &form)) { "Edit a copy" }
        } @else {
            span.none { "This event is too large for the form, or has bytes that it would change. Copy it with broker-cli." }
        }
    }
}

/// Returns the form's fields for a copy that has the event's schemas and partition.
pub(super) async fn load(
    web: &Web,
    caller: &Caller,
    topic: &str,
    partition: u32,
    offset: i64,
) -> Result<Parameters, HttpError> {
    let (record, schemas) =
        (find(web, caller, topic, partition, offset).await?, web.service.schemas());
    // A plain value may fit several branches, and the copy must keep its own.
    let (event, _memory) =
        schemas.decode_record_with(&caller.principal, topic, record, Unions::Named).await?;
    let why = "this event cannot be edited as text: it is binary or too large";
    let mut fields = texts(&event).ok_or_else(|| HttpError::invalid("offset", why))?;
    fields.push(("partition", partition.to_string()));
    for (part, decoded) in RecordPart::BOTH.into_iter().zip([&event.key, &event.value]) {
        let Some(source) = decoded.as_ref().and_then(|it| it.schema.as_ref()) else { continue };
        let selector = Selector::Id(source.id);
        let (id, schema) =
            schemas.selected_schema(&caller.principal, topic, part, &selector).await?;
        let message = part.framed(&event.stored).and_then(|it| schema.message_of(&it.payload()));
        fields.push((choice::field_name(part), choice::option_value(id, message)));
    }
    Ok(Parameters::from_pairs(fields))
}

/// Returns the key, value and headers, unless submitting them unedited would change the event.
fn texts(event: &DecodedRecord) -> Option<Vec<(&'static str, String)>> {
    if event.memory_bytes() > DRAFT_BYTES_MAX {
        return None;
    }
    let is_line = |text: &&str| !text.contains('\n') && text.trim() == *text;
    let key = match &event.stored.key {
        Some(key) => text(event.key.as_deref(), key).filter(|it| is_line(it) && !it.is_empty())?,
        None => "",
    };
    let value = text(event.value.as_deref(), event.stored.value.as_deref().unwrap_or_default())?;
    let value = match event.value.as_ref().map(|_| indent(value, DRAFT_BYTES_MAX)) {
        Some((indented, false)) => indented,
        _ => value.to_owned(),
    };
    let mut headers = Vec::new();
    for header in &event.stored.headers {
        if RecordPart::BOTH.iter().all(|part| header.key != part.header_name()) {
            let name =
                text(None, header.key.as_bytes()).filter(|it| is_line(it) && !it.contains(':'))?;
            headers
                .push(format!("{name}: {}", text(None, header.value.as_ref()?).filter(is_line)?));
        }
    }
    Some(vec![
        ("key", key.to_owned()),
        ("value", value),
        ("tombstone", event.stored.value.is_none().to_string()),
        ("headers", headers.join("\n")),
    ])
}

fn text<'a>(decoded: Option<&'a Decoded>, stored: &'a [u8]) -> Option<&'a str> {
    match decoded {
        Some(_) => decoded::json(decoded),
        // Browsers replace these characters.
        None => str::from_utf8(stored).ok().filter(|it| !it.contains(['\0', '\r'])),
    }
}
