//! The keys `traces.*`, whose values may hold secrets.

use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::percent_decode_str;

use crate::net::url::{REDACTED, redacted};

/// Headers that the exporter sets itself.
const RESERVED_HEADERS: [&str; 4] = ["content-length", "content-type", "host", "transfer-encoding"];

/// Parses `name=value,name=value` with percent-encoded values, the format of
/// `OTEL_EXPORTER_OTLP_HEADERS`. The error never includes a value.
pub(super) fn parse_headers(text: &str) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    for (index, pair) in text.split(',').enumerate().filter(|(_, pair)| !pair.trim().is_empty()) {
        let invalid = || format!("header {} is not a valid NAME=VALUE pair", index + 1);
        let (name, value) = pair.split_once('=').ok_or_else(invalid)?;
        let name = HeaderName::try_from(name.trim()).map_err(|_| invalid())?;
        if RESERVED_HEADERS.contains(&name.as_str()) {
            return Err(format!("the broker sets the header {name} itself"));
        }
        let value: Vec<u8> = percent_decode_str(value.trim()).collect();
        let mut value = HeaderValue::try_from(value).map_err(|_| invalid())?;
        value.set_sensitive(true);
        headers.append(name, value);
    }
    Ok(headers)
}

pub(super) fn show_headers(headers: &HeaderMap) -> String {
    let pairs: Vec<String> = headers.keys().map(|name| format!("{name}={REDACTED}")).collect();
    pairs.join(",")
}

/// Redacts the secrets in a rejected value, so that an error can include it.
pub(super) fn without_secrets(key: &str, value: String) -> String {
    match key {
        "traces.headers" => REDACTED.to_owned(),
        _ if key.ends_with("password") || key.ends_with("secret_access_key") => REDACTED.to_owned(),
        _ if key.starts_with("mirrors.") => redacted(&value),
        _ if key == "traces.otlp" || value.contains("://") => redacted(&value),
        _ => value,
    }
}
