//! Shortens the parts of a schema that messages quote.

use crate::json::Json;

const CHARACTERS_MAX: usize = 80;
const SEGMENTS_MAX: usize = 16;

/// Returns the start of a value, as JSON.
pub(super) fn value(value: &Json) -> String {
    let text = value.to_string();
    match text.char_indices().nth(CHARACTERS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}

/// Returns the start of a text, quoted and escaped.
pub(super) fn text(text: &str) -> String {
    value(&Json::String(text.chars().take(CHARACTERS_MAX).collect()))
}

/// Joins names with dots, and omits the middle of a long path. A `[subscript]` gets no dot.
pub(super) fn path(segments: &[impl AsRef<str>]) -> String {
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
pub(super) fn list(names: &[&str]) -> String {
    match names.split_at_checked(SEGMENTS_MAX) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}
