//! Makes arbitrary text conform to the rules for CloudEvents 1.0 attributes.
//!
//! Keys and headers may hold any bytes, and the official SDKs reject an event with one invalid
//! attribute. Every attribute that the client or the broker emits therefore passes [`conform`].

use std::borrow::Cow;
use std::net::Ipv6Addr;

use percent_encoding::percent_encode_byte;

use crate::{media_type, timestamp};

/// The only version of the specification that is emitted.
pub const SPEC_VERSION: &str = "1.0";

/// Returns a valid value for the attribute `name`, or `None` if the attribute must be omitted.
///
/// The attributes that identify an event have their forbidden characters percent-encoded, so that
/// consumers can still deduplicate and route by them.
pub fn conform<'a>(name: &str, value: &'a str) -> Option<Cow<'a, str>> {
    let is_valid = match name {
        "specversion" => return Some(SPEC_VERSION.into()),
        "id" | "source" | "type" | "subject" if value.trim().is_empty() => false,
        "id" | "type" | "subject" => return Some(percent_encode(value, is_string_char)),
        "source" => return Some(to_uri_reference(value)),
        // RFC 3339 allows lowercase letters and leap seconds, but Go's parser accepts neither.
        "time" => {
            let to_common_form = || value.to_ascii_uppercase().replace(":60", ":59").into();
            return timestamp::is_rfc3339(value).then(to_common_form);
        }
        "dataschema" => scheme(value).is_some() && is_uri_reference(value),
        "datacontenttype" => is_media_type(value),
        "partitionkey" | "traceparent" | "sequence" if value.is_empty() => false,
        _ => value.chars().all(is_string_char),
    };
    is_valid.then_some(value.into())
}

/// The type `String` excludes control characters and Unicode's noncharacters.
fn is_string_char(char: char) -> bool {
    let code = u32::from(char);
    !char.is_control() && !(0xfdd0..=0xfdef).contains(&code) && code & 0xfffe != 0xfffe
}

fn percent_encode(text: &str, is_kept: impl Fn(char) -> bool) -> Cow<'_, str> {
    if text.chars().all(&is_kept) {
        return text.into();
    }
    let mut encoded = String::new();
    for char in text.chars() {
        match is_kept(char) {
            true => encoded.push(char),
            false => encoded.extend(char.encode_utf8(&mut [0; 4]).bytes().map(percent_encode_byte)),
        }
    }
    encoded.into()
}

/// RFC 2045, section 5.1.
fn is_media_type(text: &str) -> bool {
    let is_token_char = |it: char| it.is_ascii_graphic() && !r#"()<>@,;:\"/[]?="#.contains(it);
    let is_token = |it: &str| !it.is_empty() && it.chars().all(is_token_char);
    let is_pair = |text: &str, separator: char| {
        text.trim().split_once(separator).is_some_and(|(a, b)| is_token(a) && is_token(b))
    };
    // A token takes the place of each quoted string, which may contain separators.
    let unescaped = text.replace(r"\\", "?").replace(r#"\""#, "?");
    let unquoted = unescaped.split('"').step_by(2).collect::<Vec<_>>().join("x");
    text.chars().all(is_string_char)
        && unescaped.matches('"').count().is_multiple_of(2)
        && is_pair(media_type::essence(text), '/')
        && unquoted.split_terminator(';').skip(1).all(|parameter| is_pair(parameter, '='))
}

/// Encodes the characters that no URI has, or all delimiters too if the structure is invalid.
fn to_uri_reference(text: &str) -> Cow<'_, str> {
    let encoded = percent_encode(text, |it| is_uri_char(it, ":/?#[]@%"));
    match is_uri_reference(&encoded) {
        true => encoded,
        false => percent_encode(text, |it| is_uri_char(it, "")),
    }
}

/// Returns whether a character is unreserved, a sub-delimiter (RFC 3986, section 2), or in `extra`.
fn is_uri_char(char: char, extra: &str) -> bool {
    char.is_ascii_alphanumeric() || "-._~!$&'()*+,;=".contains(char) || extra.contains(char)
}

fn is_uri_part(text: &str, extra: &str) -> bool {
    let is_escape = |it: &str| it.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    text.chars().all(|it| is_uri_char(it, extra)) && text.split('%').skip(1).all(is_escape)
}

/// Splits a URI into what has the position of its scheme, and the rest.
fn scheme(text: &str) -> Option<(&str, &str)> {
    text.split_once(':').filter(|(scheme, _)| !scheme.contains(['/', '?', '#']))
}

/// RFC 3986, section 4.1.
fn is_uri_reference(text: &str) -> bool {
    let is_scheme = |scheme: &str| {
        scheme.starts_with(|it: char| it.is_ascii_alphabetic())
            && scheme.chars().all(|it| it.is_ascii_alphanumeric() || "+-.".contains(it))
    };
    let rest = match scheme(text) {
        Some((scheme, _)) if !is_scheme(scheme) => return false,
        Some((_, rest)) => rest,
        None => text,
    };
    let (authority, rest) = match rest.strip_prefix("//") {
        Some(rest) => rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len())),
        None => ("", rest),
    };
    is_authority(authority) && rest.splitn(2, '#').all(|part| is_uri_part(part, ":@/?%"))
}

/// RFC 3986, section 3.2, without escapes in the host, which Go's URL parser rejects.
fn is_authority(text: &str) -> bool {
    let (user, address) = text.split_once('@').unwrap_or(("", text));
    let is_port = |port: &str| port.bytes().all(|it| it.is_ascii_digit());
    let host =
        address.rsplit_once(':').filter(|(_, port)| is_port(port)).map_or(address, |it| it.0);
    let is_host = match host.strip_circumfix('[', ']') {
        Some(literal) => literal.parse::<Ipv6Addr>().is_ok(),
        None => is_uri_part(host, ""),
    };
    is_host && is_uri_part(user, ":%")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn valid_values_are_unchanged() {
        for (name, value) in [
            ("id", "Café 100%"),
            ("source", "urn:shop:orders"),
            ("source", "https://user@[::1]:8443/a%20b?c=d#e"),
            ("source", "//storage.example.org/a:b"),
            ("time", "2027-01-31T09:30:00.5+02:00"),
            ("dataschema", "https://example.org/order.json#v1"),
            ("datacontenttype", r#"text/plain; charset=utf-8; note="a;\"b""#),
            ("note", ""),
        ] {
            assert_eq!(conform(name, value).as_deref(), Some(value), "{name}");
        }
    }

    #[test]
    fn invalid_values_are_encoded_or_omitted() {
        for (name, value, expected) in [
            ("specversion", "0.3", Some("1.0")),
            ("id", "a\nb\u{85}", Some("a%0Ab%C2%85")),
            ("source", "/order service/é", Some("/order%20service/%C3%A9")),
            ("source", "10.0.0.7:80", Some("10.0.0.7%3A80")),
            ("source", "100%", Some("100%25")),
            ("subject", " ", None),
            ("time", "yesterday", None),
            ("time", "2027-01-31T09:30:00", None),
            ("time", "2016-12-31t23:59:60z", Some("2016-12-31T23:59:59Z")),
            ("dataschema", "order.json", None),
            ("datacontenttype", "json", None),
            ("datacontenttype", "text/plain; charset", None),
            ("partitionkey", "", None),
            ("partitionkey", "\0\0\0\x07", None),
            ("note", "\u{ffff}", None),
        ] {
            assert_eq!(conform(name, value).as_deref(), expected, "{name}: {value:?}");
        }
    }

    proptest! {
        #[test]
        fn any_source_becomes_a_uri_reference(text in r"[a1:/?#\[\]@% é\n]{0,12}") {
            let source = to_uri_reference(&text);
            prop_assert!(is_uri_reference(&source));
            prop_assert_eq!(&to_uri_reference(&source), &source);
        }
    }
}
