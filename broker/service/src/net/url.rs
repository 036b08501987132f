//! Credentials in URLs: they become a header, and never appear in a message.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::HeaderValue;
use percent_encoding::percent_decode_str;

/// The placeholder for a secret in messages.
pub const REDACTED: &str = "***";

/// Returns `url` with its user, password and query hidden, since the query may hold a token. The
/// URL need not be valid: a password with an unescaped `/` or `?` is still hidden.
pub(crate) fn redacted(url: &str) -> String {
    let (scheme, rest) = url.split_at(url.find("://").map_or(0, |at| at + "://".len()));
    let rest = match rest.rsplit_once('@') {
        Some((_, after)) => format!("{REDACTED}@{after}"),
        None => rest.to_owned(),
    };
    match rest.split_once('?') {
        Some((before, _)) => format!("{scheme}{before}?{REDACTED}"),
        None => format!("{scheme}{rest}"),
    }
}

/// Splits `user:password@` off a URL, as the value of an `Authorization` header (RFC 7617).
pub(crate) fn split_credentials(url: &str) -> (String, Option<HeaderValue>) {
    let split = || {
        let (scheme, rest) = url.split_once("://")?;
        let at = rest.split(['/', '?', '#']).next()?.rfind('@')?;
        let mut header = HeaderValue::try_from(basic_credentials(&rest[..at])).ok()?;
        header.set_sensitive(true);
        Some((format!("{scheme}://{}", &rest[at + 1..]), Some(header)))
    };
    split().unwrap_or_else(|| (url.to_owned(), None))
}

/// Converts a URL's `user:password` to the value of an authorization header.
fn basic_credentials(user_info: &str) -> String {
    let (user, password) = user_info.split_once(':').unwrap_or((user_info, ""));
    let pair: Vec<u8> = percent_decode_str(&format!("{user}:{password}")).collect();
    format!("Basic {}", BASE64_STANDARD.encode(pair))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_secret_is_left_in_a_redacted_url() {
        for (url, expected) in [
            ("http://otel:4318/v1/traces", "http://otel:4318/v1/traces"),
            ("https://user:secret@otel/in", "https://***@otel/in"),
            ("https://user:s/e?c@ret@otel", "https://***@otel"),
            ("user:secret@otel:4318", "***@otel:4318"),
            ("https://otel/in?api_key=secret", "https://otel/in?***"),
        ] {
            assert_eq!(redacted(url), expected);
        }
    }

    #[test]
    fn credentials_become_a_basic_header() {
        let (url, header) = split_credentials("https://Aladdin:open%20sesame@otel:4318/a@b");
        assert_eq!(url, "https://otel:4318/a@b");
        assert_eq!(header.unwrap(), "Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==");
        assert_eq!(split_credentials("http://otel/a@b"), ("http://otel/a@b".to_owned(), None));
    }
}
