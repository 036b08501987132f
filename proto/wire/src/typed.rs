//! Normalizes user-supplied values from environment variables and files: quotes, trailing newlines,
//! `~` and text encodings.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

/// Strips surrounding whitespace and the quotes that `docker --env-file` leaves in a value.
pub fn value(text: &str) -> &str {
    let text = text.trim();
    let quoted = ['"', '\''].into_iter().find_map(|quote| {
        text.strip_circumfix(quote, quote).filter(|inside| !inside.contains(quote))
    });
    quoted.unwrap_or(text)
}

/// Parses a user-supplied path, expanding a leading `~` to `home`.
///
/// Rejects control characters, `~user` and a leading `$`, which would put data in an unintended
/// directory. Errors are phrases that the caller prefixes with the path.
pub fn path(text: &str, home: Option<&OsStr>) -> Result<PathBuf, String> {
    let text = value(text);
    if text.chars().any(char::is_control) {
        return Err(
            "contains a line break or another control character: specify a single path".to_owned()
        );
    }
    let first = text.split('/').next().unwrap_or_default();
    match first {
        "~" => match home.filter(|home| !home.is_empty()) {
            Some(home) => Ok(Path::new(home).join(text[1..].trim_start_matches('/'))),
            None => Err("starts with ~, but HOME is not set: use the full path".to_owned()),
        },
        first if first.starts_with(['~', '$']) => Err(format!(
            "starts with {first}, which only a shell expands: use the full path (or ./{first})"
        )),
        _ => Ok(PathBuf::from(text)),
    }
}

/// Decodes a text file as UTF-8, or as UTF-16 if it starts with a UTF-16 byte order mark, and
/// strips any mark. Errors are phrases that the caller prefixes with the file's name.
pub fn text(content: &[u8]) -> Result<String, String> {
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(content);
    if text.contains('\0') {
        let message = "is not text: if it is UTF-16, save it with a byte order mark, or as UTF-8";
        return Err(message.to_owned());
    }
    if is_malformed {
        let valid = text.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default();
        let line = valid.split('\n').count();
        return Err(format!("is not {} in line {line}: save it as UTF-8", encoding.name()));
    }
    Ok(text.into_owned())
}

/// The maximum length of untrusted text quoted in a message.
const EXCERPT_BYTES_MAX: usize = 100;

/// Shortens text for use in a message, and replaces its control characters.
pub fn excerpt(text: &str) -> String {
    let prefix = &text[..text.floor_char_boundary(EXCERPT_BYTES_MAX)];
    let ellipsis = if prefix.len() < text.len() { "..." } else { "" };
    format!("{}{ellipsis}", prefix.replace(char::is_control, "?"))
}

/// Returns the word of `known` that `typed` most likely misspells, if one is close. Case and the
/// choice of `.`, `-` or `_` do not count.
#[doc(hidden)]
pub fn nearest<'a>(typed: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let normalized = |word: &str| word.to_ascii_lowercase().replace(['.', '-', '_'], "");
    let typed = normalized(&excerpt(typed));
    let candidates = known.into_iter().filter_map(|word| {
        let candidate = normalized(word);
        let distance = strsim::levenshtein(&typed, &candidate);
        let is_abbreviated = typed.len().min(candidate.len()) >= 4
            && (candidate.starts_with(&typed) || typed.starts_with(&candidate));
        (distance <= candidate.len().div_ceil(3) || is_abbreviated).then_some((distance, word))
    });
    candidates.min_by_key(|(distance, _)| *distance).map(|(_, word)| word)
}

/// Returns ` (did you mean 'WORD'?)` for the [`nearest`] word, or an empty string.
#[doc(hidden)]
pub fn suggestion<'a>(typed: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    nearest(typed, known).map(|word| format!(" (did you mean '{word}'?)")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_close_word_is_suggested() {
        let known = ["retention.bytes", "retention.ms", "may", "password-file"];
        for (typed, expected) in [
            ("retension.ms", Some("retention.ms")),
            ("RETENTION_MS", Some("retention.ms")),
            ("retention", Some("retention.ms")),
            ("password", Some("password-file")),
            ("mey", Some("may")),
            ("exchanges", None),
            ("", None),
        ] {
            assert_eq!(nearest(typed, known), expected, "{typed}");
        }
    }

    #[test]
    fn quotes_and_whitespace_are_stripped() {
        for same in ["a b", " a b\r\n", "\"a b\"", "'a b'\r"] {
            assert_eq!(value(same), "a b", "{same:?}");
        }
        for kept in ["\"a\" \"b\"", "\"a", "a\""] {
            assert_eq!(value(kept), kept);
        }
    }

    #[test]
    fn paths_expand_home_and_reject_other_shell_syntax() {
        let home = Some(OsStr::new("/home/ann"));
        for (text, expected) in [
            ("data", "data"),
            ("/var/lib/a b", "/var/lib/a b"),
            ("~", "/home/ann"),
            ("~/data", "/home/ann/data"),
            ("\"~/data\"\r", "/home/ann/data"),
            ("./~", "./~"),
            ("a~b/$c", "a~b/$c"),
        ] {
            assert_eq!(path(text, home), Ok(PathBuf::from(expected)), "{text:?}");
        }
        for wrong in ["~bob/data", "$HOME/data", "${DATA}", "a\nb"] {
            assert!(path(wrong, home).is_err(), "{wrong:?}");
        }
        assert!(path("~/data", None).unwrap_err().contains("HOME"));
    }

    #[test]
    fn utf8_and_utf16_files_are_decoded() {
        let original = "data_dir = \"M\u{fc}ll\"\n";
        let marked = format!("\u{feff}{original}");
        let as_utf16 =
            |order: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(order).collect::<Vec<u8>>();
        for content in [
            original.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            as_utf16(u16::to_le_bytes),
            as_utf16(u16::to_be_bytes),
        ] {
            assert_eq!(text(&content).as_deref(), Ok(original));
        }
        assert!(text(b"a = 1\nb = \"M\xfcll\"").unwrap_err().contains("line 2"));
        assert!(text(&as_utf16(u16::to_le_bytes)[2..]).unwrap_err().contains("UTF-16"));
        assert!(text(&as_utf16(u16::to_le_bytes)[..7]).unwrap_err().contains("UTF-16"));
    }

    #[test]
    fn excerpt_is_truncated_to_one_line() {
        assert_eq!(excerpt("a\nb"), "a?b");
        let long = excerpt(&"\u{e4}".repeat(20_000));
        assert!(long.len() <= EXCERPT_BYTES_MAX + 3 && long.ends_with("..."), "{long}");
    }
}
