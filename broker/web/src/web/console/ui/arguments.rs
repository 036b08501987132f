//! Reads the searches, cursors, offsets and confirmations that several pages accept.

use axum::http::StatusCode;
use highwater_filter::Filter;

use crate::error::Reason;
use crate::service::Cursor;
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

/// Returns the text of the parameter `search`, and its filter.
pub(in crate::web) fn read_search(parameters: &Parameters) -> Result<(&str, Filter), HttpError> {
    let search = parameters.non_empty("search").unwrap_or_default();
    let filter = Filter::parse(search).map_err(|why| HttpError::invalid("search", why.to_string()));
    Ok((search, filter?))
}

pub(in crate::web) fn read_cursor(
    topic: &str,
    field: &str,
    text: &str,
) -> Result<Cursor, HttpError> {
    let cursor = Cursor::parse(topic, text);
    cursor.ok_or_else(|| HttpError::invalid(field, "is not a valid cursor"))
}

/// Parses `PARTITION:OFFSET`, as the list shows it. `09:05` is a time of day, not a position.
pub(in crate::web) fn parse_position(text: &str) -> Option<(u32, i64)> {
    let (partition, offset) = text.split_once(':')?;
    let (partition, offset) = (partition.parse::<u32>().ok()?, offset.parse::<i64>().ok()?);
    (offset >= 0 && text == format!("{partition}:{offset}")).then_some((partition, offset))
}

/// The field in which a confirmation lists the offsets that the user was shown.
pub(in crate::web) const OFFSETS: &str = "offsets";

pub(in crate::web) fn format_offsets(offsets: impl IntoIterator<Item = (u32, i64)>) -> String {
    let format = |(partition, offset)| format!("{partition}:{offset}");
    offsets.into_iter().map(format).collect::<Vec<_>>().join(",")
}

pub(in crate::web) fn read_offsets(fields: &Parameters) -> Result<Vec<(u32, i64)>, HttpError> {
    let offsets: Option<_> =
        fields.text(OFFSETS).unwrap_or_default().split(',').map(parse_position).collect();
    offsets.ok_or_else(|| HttpError::invalid(OFFSETS, "must be PARTITION:OFFSET,..."))
}

/// Rejects a confirmation that was given for an earlier topic of the same name.
pub(in crate::web) fn check_topic_id(confirmed: &str, current: &str) -> Result<(), HttpError> {
    if confirmed == current {
        return Ok(());
    }
    let detail = "nothing was changed: the topic has been re-created since you were asked";
    Err(HttpError::new(StatusCode::CONFLICT, Reason::TopicIdMismatch, detail))
}
