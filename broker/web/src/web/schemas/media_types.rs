//! Content negotiation (RFC 9110, section 12.5.1) among the registry's names for JSON.

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::Response;
use highwater_wire::media_type::{essence, is_json};
use highwater_wire::typed::excerpt;

use crate::web::http_error::HttpError;

/// The type of responses, unless the client prefers another.
pub(super) const DEFAULT_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const TYPES: [&str; 3] = [DEFAULT_TYPE, "application/vnd.schemaregistry+json", "application/json"];

/// Labels the response with the type that the client prefers.
pub(super) async fn negotiate(request: Request, next: Next) -> Result<Response, HttpError> {
    let accepted = accepted_ranges(request.headers());
    let chosen = preferred_type(&accepted).ok_or_else(|| {
        let detail = format!(
            "cannot respond with '{}': accept {DEFAULT_TYPE} or application/json",
            excerpt(&accepted)
        );
        HttpError::new(StatusCode::NOT_ACCEPTABLE, "NOT_ACCEPTABLE", detail)
    })?;
    let mut response = next.run(request).await;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(chosen));
    Ok(response)
}

fn accepted_ranges(headers: &HeaderMap) -> String {
    let values = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
    values.collect::<Vec<_>>().join(",")
}

/// Returns the first type of the highest quality. A type that is named precedes a wildcard.
fn preferred_type(accepted: &str) -> Option<&'static str> {
    if accepted.trim().is_empty() {
        return Some(DEFAULT_TYPE);
    }
    let candidates = accepted.split(',').filter_map(|range| {
        let name = essence(range);
        let named = TYPES.into_iter().find(|known| known.eq_ignore_ascii_case(name));
        // Java's HTTP client sends a bare `*`.
        let is_wildcard = name.starts_with('*') || name.eq_ignore_ascii_case("application/*");
        let quality = range.split(';').find_map(|parameter| parameter.trim().strip_prefix("q="));
        let quality = quality.and_then(|text| text.parse::<f32>().ok()).unwrap_or(1.0);
        let chosen = named.or(is_wildcard.then_some(DEFAULT_TYPE))?;
        (quality > 0.0).then_some(((quality, named.is_some()), chosen))
    });
    let best = candidates.reduce(|best, other| if other.0 > best.0 { other } else { best });
    best.map(|(_, chosen)| chosen)
}

/// Rejects a body that is declared to be something other than JSON.
pub(super) fn check_content_type(headers: &HeaderMap) -> Result<(), HttpError> {
    let Some(declared) = headers.get(header::CONTENT_TYPE) else { return Ok(()) };
    let declared = String::from_utf8_lossy(declared.as_bytes());
    if is_json(&declared) || essence(&declared).eq_ignore_ascii_case("application/octet-stream") {
        return Ok(());
    }
    Err(HttpError::unsupported_media_type(format!(
        "cannot read '{}': set Content-Type to {DEFAULT_TYPE} or application/json",
        excerpt(&declared)
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quality_precedes_specificity_and_order() {
        let [versioned, unversioned, plain] = TYPES.map(Some);
        for (accepted, expected) in [
            ("", versioned),
            ("text/html, *; q=.2", versioned),
            ("*/*, Application/JSON", plain),
            ("application/vnd.schemaregistry+json, application/json", unversioned),
            ("application/json;q=0.5, application/*", versioned),
            ("application/json;q=0", None),
            ("text/*", None),
        ] {
            assert_eq!(preferred_type(accepted), expected, "{accepted}");
        }
    }
}
