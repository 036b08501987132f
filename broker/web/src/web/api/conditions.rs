//! Reads a publish request's conditions: `?expected_offset=` and the `Idempotency-Key` header.

use axum::http::{HeaderMap, HeaderName};
use highwater_wire::conditions::check_name;
use highwater_wire::v1;

use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

pub(super) const EXPECTED_OFFSET: &str = "expected_offset";
/// The response header that marks the repeat of an earlier request.
pub(super) const REPLAYED: HeaderName = HeaderName::from_static("idempotent-replayed");
const IDEMPOTENCY_KEY: &str = "Idempotency-Key";

/// Returns the request's conditions, if it has any.
pub(super) fn read(
    headers: &HeaderMap,
    parameters: &Parameters,
) -> Result<Option<v1::PublishConditions>, HttpError> {
    let expected_offset = parameters.number(EXPECTED_OFFSET)?;
    // Other empty parameters count as absent, but an unset variable must not disable a condition.
    if expected_offset.is_none() && parameters.text(EXPECTED_OFFSET).is_some() {
        return Err(HttpError::invalid(EXPECTED_OFFSET, "is empty"));
    }
    let idempotency_key =
        idempotency_key(headers).map_err(|why| HttpError::invalid(IDEMPOTENCY_KEY, why))?;
    let has_any = expected_offset.is_some() || idempotency_key.is_some();
    Ok(has_any.then_some(v1::PublishConditions {
        expected_offset,
        idempotency_key,
        ..Default::default()
    }))
}

fn idempotency_key(headers: &HeaderMap) -> Result<Option<String>, String> {
    let mut values = headers.get_all(IDEMPOTENCY_KEY).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return Err("is given twice".to_owned());
    }
    let text = std::str::from_utf8(value.as_bytes()).map_err(|_| "is not UTF-8")?;
    // The IETF draft puts the key in quotes, and most clients send it bare.
    let key = text.strip_circumfix('"', '"').unwrap_or(text);
    check_name(key)?;
    Ok(Some(key.to_owned()))
}
