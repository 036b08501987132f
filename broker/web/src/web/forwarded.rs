//! Reads what a reverse proxy reports about the URL that the client used.

use axum::http::HeaderMap;

/// The limit on the length of a path prefix.
const PREFIX_BYTES_MAX: usize = 200;

/// Returns the path that the proxy has removed, such as `/highwater`, or an empty string.
///
/// Only a plain path is accepted. It needs no escaping, and cannot name another host.
pub(super) fn prefix(headers: &HeaderMap) -> &str {
    let prefix = headers.get("x-forwarded-prefix").and_then(|value| value.to_str().ok());
    let prefix = prefix.unwrap_or_default().trim_end_matches('/');
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    let is_segment = |it: &str| !matches!(it, "" | "." | "..") && it.bytes().all(is_plain);
    let is_valid = prefix.strip_prefix('/').is_some_and(|path| path.split('/').all(is_segment));
    if is_valid && prefix.len() <= PREFIX_BYTES_MAX { prefix } else { "" }
}

/// Returns whether the client reached the proxy over HTTPS.
pub(super) fn is_https(headers: &HeaderMap) -> bool {
    headers.get("x-forwarded-proto").is_some_and(|scheme| scheme.as_bytes().starts_with(b"https"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_paths_are_prefixes() {
        let read = |value: &str| {
            let mut headers = HeaderMap::new();
            headers.insert("x-forwarded-prefix", value.parse().unwrap());
            prefix(&headers).to_owned()
        };
        assert_eq!([read("/hw"), read("/ops/high-water/")], ["/hw", "/ops/high-water"]);
        for other in ["", "/", "hw", "//example.org", "/a//b", "/a/..", "/a\"b", "/a;b", "/\\a"] {
            assert_eq!(read(other), "", "{other}");
        }
    }
}
