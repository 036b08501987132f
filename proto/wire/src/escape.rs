//! Makes text that clients choose safe to show on a terminal or in a log.
//!
//! Characters that a terminal would act on are replaced with their JSON escapes, such as `\n` and
//! `\u001b`. Escaping serialized JSON with [`lines`] therefore does not change its value.

use std::borrow::Cow;
use std::fmt::Write;

/// Escapes `text` so that it stays on one line.
pub fn line(text: &str) -> Cow<'_, str> {
    escape(text, is_unsafe)
}

/// Escapes `text`, but keeps its line feeds.
pub fn lines(text: &str) -> Cow<'_, str> {
    escape(text, |c| c != '\n' && is_unsafe(c))
}

/// Escapes `text`, but keeps its tabs and its line breaks, whether LF or CRLF.
pub fn keeping_layout(text: &str) -> String {
    let needs_escape = |c| !matches!(c, '\t' | '\n') && is_unsafe(c);
    text.split("\r\n").map(|line| escape(line, needs_escape)).collect::<Vec<_>>().join("\r\n")
}

/// Whether `c` is a control character, a line or paragraph separator, or one of the characters
/// that reorder the text after them (Unicode Standard Annex 9, sections 2.1 to 2.5).
fn is_unsafe(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escape(text: &str, needs_escape: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(&needs_escape) {
        return text.into();
    }
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            _ if !needs_escape(c) => escaped.push(c),
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            '\t' => escaped.push_str("\\t"),
            // Writing to a string cannot fail.
            _ => _ = write!(escaped, "\\u{:04x}", u32::from(c)),
        }
    }
    escaped.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_become_text() {
        let text = "\u{1b}[35ma\r\n\tb\u{7f}\u{9b}\u{202e}";
        assert_eq!(line(text), r"\u001b[35ma\r\n\tb\u007f\u009b\u202e");
        assert_eq!(keeping_layout("a\t\r\n\n\r\u{1b}"), "a\t\r\n\n\\r\\u001b");
        assert_eq!(lines("a\n\0b"), "a\n\\u0000b");
    }

    #[test]
    fn ordinary_text_is_unchanged() {
        for text in ["", r#"{"a": "b\n"}"#, "größe e\u{301} 注文 👩\u{200d}🔬"] {
            assert_eq!(line(text), text);
        }
    }
}
