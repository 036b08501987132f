//! Shortens and escapes the parts of a schema or a value that messages quote.

use std::fmt::Write;

use crate::json::Json;

const CHARACTERS_MAX: usize = 120;
const SEGMENTS_MAX: usize = 16;

/// Returns the start of a text, which the caller must escape.
pub(crate) fn shorten(text: &str) -> String {
    match text.char_indices().nth(CHARACTERS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

/// Returns the start of a value, as JSON.
pub(crate) fn value(value: &Json) -> String {
    escape_unprintable(&shorten(&value.to_string()))
}

/// Returns the start of a text, as a JSON string.
pub(crate) fn quoted(text: &str) -> String {
    escape_unprintable(&Json::String(shorten(text)).to_string())
}

/// Escapes the characters that JSON allows in a string, but that a terminal would hide or obey,
/// such as C1 controls and bidirectional overrides.
fn escape_unprintable(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for character in json.chars() {
        if character.is_ascii_graphic() || character.escape_debug().len() == 1 {
            escaped.push(character);
            continue;
        }
        for unit in character.encode_utf16(&mut [0; 2]) {
            let _ = write!(escaped, "\\u{unit:04x}");
        }
    }
    escaped
}

/// Joins names with dots, and omits the middle of a long path. A `[subscript]` gets no dot.
pub(crate) fn path(segments: &[impl AsRef<str>]) -> String {
    fn join(segments: &[impl AsRef<str>]) -> String {
        let mut path = String::new();
        for segment in segments.iter().map(AsRef::as_ref) {
            if !path.is_empty() && !segment.starts_with('[') {
                path.push('.');
            }
            path.push_str(segment);
        }
        path
    }
    if segments.len() <= SEGMENTS_MAX {
        return join(segments);
    }
    let half = SEGMENTS_MAX / 2;
    format!("{}...{}", join(&segments[..half]), join(&segments[segments.len() - half..]))
}

/// Joins the first names with commas.
pub(crate) fn list(names: &[&str]) -> String {
    match names.split_at_checked(SEGMENTS_MAX) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}
