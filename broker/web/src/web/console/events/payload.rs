//! Renders a key or value as formatted JSON, text and hex, with the matches of a search highlighted.

use std::fmt::Write;
use std::ops::Range;

use bytes::Bytes;
use highwater_filter::{Filter, Part};
use maud::{Html, html};

use crate::web::console::ui::text::size;

/// How much text is displayed. The whole value is available as a download.
pub(in crate::web) const TEXT_BYTES_MAX: usize = 64 << 10;
/// How many bytes are displayed as hex.
const HEX_BYTES_MAX: usize = 16 << 10;
const HEX_BYTES_PER_LINE: usize = 16;

/// Renders a payload in each format that fits it. Radio buttons named `id` select the visible one.
/// `decoded` is the JSON that the payload decodes to, if it has a schema.
pub(in crate::web) fn render(
    id: &str,
    part: Part<'_>,
    bytes: Option<&Bytes>,
    decoded: Option<&str>,
    filter: &Filter,
) -> Html {
    let Some(bytes) = bytes else { return html! { p.none { "none" } } };
    let utf8 = std::str::from_utf8(bytes).ok();
    let is_json = |text: &&str| serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok();
    let is_readable = |text: &str| text.chars().all(|it| !it.is_control() || it.is_whitespace());
    let json = decoded.or_else(|| utf8.map(|it| it.trim_start_matches('\u{feff}')).filter(is_json));
    let json = json.map(|json| indent(json, TEXT_BYTES_MAX));
    let best = match (&json, utf8.is_some_and(is_readable)) {
        (Some(_), _) => "JSON",
        (None, true) => "Text",
        (None, false) => "Hex",
    };
    let mut views = Vec::new();
    if let Some((json, is_cut)) = &json {
        views.push(("JSON", colour(json, &filter.marks(part, json)), *is_cut));
    }
    let shown =
        utf8.map_or(bytes.len().min(TEXT_BYTES_MAX), |it| it.floor_char_boundary(TEXT_BYTES_MAX));
    let text = String::from_utf8_lossy(&bytes[..shown]);
    let marks = filter.marks(part, utf8.unwrap_or(&text));
    views.push(("Text", highlight(&text, 0..text.len(), &marks), shown < bytes.len()));
    let dump = hex(&bytes[..bytes.len().min(HEX_BYTES_MAX)]);
    views.push(("Hex", html! { (dump) }, bytes.len() > HEX_BYTES_MAX));
    let length = size(bytes.len() as u64);
    html! {
        div.payload {
            @for (format, content, is_cut) in views {
                label { input type="radio" name=(id) value=(format) checked[format == best]; (format) }
                div data-format=(format) {
                    pre tabindex="0" { code { (content) } }
                    @if is_cut { p.none { "Truncated. The full size is " (length) "." } }
                }
            }
            small { (length) }
        }
    }
}

/// Renders `text[range]`, with the parts in `marks` highlighted. `marks` is sorted and disjoint.
pub(in crate::web) fn highlight(text: &str, range: Range<usize>, marks: &[Range<usize>]) -> Html {
    let marks = &marks[marks.partition_point(|mark| mark.end <= range.start)..];
    let (mut pieces, mut at) = (Vec::new(), range.start);
    for mark in marks.iter().take_while(|mark| mark.start < range.end) {
        let (start, end) = (mark.start.max(at), mark.end.min(range.end));
        pieces.push((&text[at..start], &text[start..end]));
        at = end;
    }
    html! { @for (plain, marked) in pieces { (plain) mark { (marked) } } (text[at..range.end]) }
}

/// Splits valid JSON, which may be cut off, into strings, other scalars, and single characters.
fn tokens(json: &str) -> impl Iterator<Item = Range<usize>> {
    let is_delimiter = |byte: &u8| b"{}[]:, \t\r\n".contains(byte);
    let mut at = 0;
    std::iter::from_fn(move || {
        let (start, rest) = (at, &json.as_bytes()[at..]);
        let length = match rest.first()? {
            b'"' => {
                let mut is_escaped = false;
                let is_end = |byte: &u8| {
                    let is_end = *byte == b'"' && !is_escaped;
                    is_escaped = *byte == b'\\' && !is_escaped;
                    is_end
                };
                rest[1..].iter().position(is_end).map(|content| content + 2)
            }
            first if is_delimiter(first) => Some(1),
            _ => rest.iter().position(is_delimiter),
        };
        at += length.unwrap_or(rest.len());
        Some(start..at)
    })
}

/// Formats valid JSON, and keeps its number literals and member order. Also returns whether the
/// result was cut at `bytes_max`.
pub(in crate::web) fn indent(json: &str, bytes_max: usize) -> (String, bool) {
    let (mut lines, mut depth, mut previous) = (String::new(), 0_usize, "");
    for token in tokens(json).map(|range| &json[range]).filter(|it| !it.trim_ascii().is_empty()) {
        let (has_opened, closes) = (matches!(previous, "{" | "["), matches!(token, "}" | "]"));
        depth = (depth + usize::from(has_opened)).saturating_sub(usize::from(closes));
        if has_opened != closes || previous == "," {
            lines.push('\n');
            lines.extend(std::iter::repeat_n("  ", depth));
        } else if previous == ":" {
            lines.push(' ');
        }
        lines.push_str(&token[..token.floor_char_boundary(bytes_max)]);
        if lines.len() >= bytes_max {
            lines.truncate(lines.floor_char_boundary(bytes_max));
            return (lines, true);
        }
        previous = token;
    }
    (lines, false)
}

/// Renders formatted JSON with a class for each kind of token.
pub(in crate::web) fn colour(json: &str, marks: &[Range<usize>]) -> Html {
    let class = |token: &Range<usize>| match json.as_bytes()[token.start] {
        b'"' if json[token.end..].starts_with(':') => Some("json-name"),
        b'"' => Some("json-string"),
        first => (first == b'-' || first.is_ascii_alphanumeric()).then_some("json-literal"),
    };
    let (mut pieces, mut at) = (Vec::new(), 0);
    for (class, token) in tokens(json).filter_map(|token| Some((class(&token)?, token))) {
        pieces.push((at..token.start, class, token.clone()));
        at = token.end;
    }
    html! {
        @for (punctuation, class, token) in pieces {
            (highlight(json, punctuation, marks))
            span class=(class) { (highlight(json, token, marks)) }
        }
        (highlight(json, at..json.len(), marks))
    }
}

/// Formats bytes like `hexdump -C`.
fn hex(bytes: &[u8]) -> String {
    let mut dump = String::new();
    for (line, chunk) in bytes.chunks(HEX_BYTES_PER_LINE).enumerate() {
        let digits: Vec<String> = chunk.iter().map(|byte| format!("{byte:02x}")).collect();
        let printable =
            |byte: &u8| if matches!(byte, b' '..=b'~') { char::from(*byte) } else { '.' };
        let text: String = chunk.iter().map(printable).collect();
        let (address, width) = (line * HEX_BYTES_PER_LINE, 3 * HEX_BYTES_PER_LINE);
        // Writing to a string cannot fail.
        let _ = writeln!(dump, "{address:04x}  {:width$} {text}", digits.join(" "));
    }
    dump
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indenting_json_changes_only_whitespace() {
        let text = r#" {"b":1.10,"a":[1, {"x":"{,:\"}\\"}],"e":{},"f":[ ]}"#;
        let expected = "{\n  \"b\": 1.10,\n  \"a\": [\n    1,\n    {\n      \"x\": \"{,:\\\"}\\\\\"\n    }\n  ],\n  \"e\": {},\n  \"f\": []\n}";
        assert_eq!(indent(text, TEXT_BYTES_MAX), (expected.to_owned(), false));
    }

    #[test]
    fn deep_or_long_json_is_cut() {
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        for json in [deep, format!("\"{}\"", "é".repeat(TEXT_BYTES_MAX))] {
            let markup = render("id", Part::Value, Some(&json.into()), None, &Filter::default());
            let text = markup.into_string();
            assert!(text.len() < 4 * TEXT_BYTES_MAX && text.contains("Truncated"));
        }
    }

    #[test]
    fn highlights_are_clipped_to_the_range_and_escaped() {
        let markup = highlight("a<b>cdef", 2..7, &[0..1, 1..4, 6..8]);
        assert_eq!(markup.into_string(), "<mark>b&gt;</mark>cd<mark>e</mark>");
    }

    #[test]
    fn hex_shows_addresses_and_printable_characters() {
        let dump = hex(b"0123456789abcdef\xffA");
        assert_eq!(dump.lines().nth(1), Some(format!("0010  {:48} .A", "ff 41").as_str()));
    }
}
