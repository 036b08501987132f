//! Writes YAML that every reader parses alike, and that is safe to show on a terminal.

use std::io;

use highwater_client::escape;
use serde::{Serialize, Serializer};

/// YAML allows these only as escapes.
const FORBIDDEN: [char; 3] = ['\u{feff}', '\u{fffe}', '\u{ffff}'];

pub(crate) fn to_string(data: &impl Serialize) -> io::Result<String> {
    let options = serde_saphyr::ser_options! { folded_wrap_chars: usize::MAX };
    let yaml = serde_saphyr::to_string_with_options(data, options).map_err(io::Error::other)?;
    if escaped(&yaml) == yaml {
        return Ok(yaml);
    }
    // The serializer leaves bidirectional controls in plain scalars, which have no escapes. JSON is
    // YAML in which every string has quotes.
    Ok(escaped(&serde_json::to_string_pretty(data)?) + "\n")
}

fn escaped(text: &str) -> String {
    let escape = |text: String, it| text.replace(it, &format!("\\u{:04x}", u32::from(it)));
    FORBIDDEN.into_iter().fold(escape::lines(text).into_owned(), escape)
}

/// Serializes the value in a JSON text, and keeps the order of its fields.
pub(crate) fn transcode_json<S: Serializer>(json: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serde_transcode::transcode(&mut serde_json::Deserializer::from_str(json), serializer)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn strings_stay_strings_and_do_not_affect_a_terminal() {
        for (text, expected) in [
            ("no", r#""no""#),
            ("2027-01-01", r#""2027-01-01""#),
            ("12:30", r#""12:30""#),
            ("1_000", r#""1_000""#),
            ("a\u{202e}b\n", r#""a\u202eb\n""#),
            ("orders.eu-1", "orders.eu-1"),
        ] {
            let data = json!([{text: text}, "on"]);
            let yaml = to_string(&data).unwrap();
            assert!(yaml.contains(&format!("{expected}: {expected}\n")), "{yaml}");
            assert_eq!(serde_saphyr::from_str::<serde_json::Value>(&yaml).unwrap(), data);
        }
    }

    #[test]
    fn characters_that_yaml_forbids_are_escaped() {
        for character in ['\u{feff}', '\u{fffe}', '\u{ffff}', '\u{85}', '\u{7f}'] {
            for text in [format!("{character}a"), format!("a\u{202e}{character}")] {
                let yaml = to_string(&text).unwrap();
                assert!(!yaml.contains(character), "{yaml:?}");
                assert_eq!(serde_saphyr::from_str::<String>(&yaml).unwrap(), text);
            }
        }
    }
}
