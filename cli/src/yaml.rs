//! Writes YAML that every reader parses alike, and that is safe to show on a terminal.
//!
//! The serializer follows YAML 1.2, and offers no control over quotes. So each string that needs
//! others is serialized as a placeholder, which is replaced afterwards.

use std::borrow::Cow;

use highwater_client::escape;
use serde::Serialize;
use serde_yaml_ng::{Error, Value};

pub(crate) fn to_string(data: &impl Serialize) -> Result<String, Error> {
    let plain = serde_yaml_ng::to_string(data)?;
    let mut marker = "quoted".to_owned();
    while plain.contains(&marker) {
        marker += &marker.len().to_string();
    }
    let (mut value, mut quoted) = (serde_yaml_ng::to_value(data)?, Vec::new());
    replace_strings(&mut value, &marker, &mut quoted);
    if quoted.is_empty() {
        return Ok(plain);
    }
    let text = serde_yaml_ng::to_string(&value)?;
    let mut parts = text.split(&marker);
    let mut result = parts.next().unwrap_or_default().to_owned();
    for (part, quoted) in parts.zip(&quoted) {
        result.extend([quoted.as_str(), part.trim_start_matches(|c: char| c.is_ascii_digit())]);
    }
    Ok(result)
}

/// Replaces the strings that need quotes, in the order in which they are written.
fn replace_strings(value: &mut Value, marker: &str, quoted: &mut Vec<String>) {
    match value {
        Value::String(text) => {
            if let Some(scalar) = quote(text) {
                // The number keeps the keys of a mapping distinct.
                *text = format!("{marker}{}", quoted.len());
                quoted.push(scalar);
            }
        }
        Value::Sequence(items) => {
            items.iter_mut().for_each(|item| replace_strings(item, marker, quoted))
        }
        Value::Mapping(mapping) => {
            for (mut key, mut item) in std::mem::take(mapping) {
                replace_strings(&mut key, marker, quoted);
                replace_strings(&mut item, marker, quoted);
                mapping.insert(key, item);
            }
        }
        Value::Tagged(tagged) => replace_strings(&mut tagged.value, marker, quoted),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Returns the scalar for a string that the serializer would not quote or escape enough.
fn quote(text: &str) -> Option<String> {
    if let Cow::Owned(_) = escape::lines(text) {
        // A JSON string is a YAML string, which must also escape these three (YAML 1.2, 5.1).
        let json = escape::line(&serde_json::Value::from(text).to_string()).into_owned();
        let escape = |json: String, c: char| json.replace(c, &format!("\\u{:04x}", u32::from(c)));
        return Some(['\u{feff}', '\u{fffe}', '\u{ffff}'].into_iter().fold(json, escape));
    }
    has_another_type_in_yaml_1_1(text).then(|| format!("'{text}'"))
}

/// Whether YAML 1.1 reads a Boolean, a date, or a number such as `1_000` or `12:30`.
fn has_another_type_in_yaml_1_1(text: &str) -> bool {
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let is_boolean =
        ["y", "n", "yes", "no", "on", "off"].iter().any(|word| text.eq_ignore_ascii_case(word));
    if is_boolean || !text.bytes().all(|byte| byte.is_ascii_digit() || b"_:.+- TtZ".contains(&byte))
    {
        return is_boolean;
    }
    let date = Vec::from_iter(text.split(['T', 't', ' ']).next().unwrap_or_default().split('-'));
    let is_date = date.len() == 3 && date[0].len() == 4 && date.iter().all(|part| is_digits(part));
    let number = text.trim_start_matches(['+', '-']).replace('_', "");
    let (whole, fraction) = number.split_once('.').unwrap_or((&number, "0"));
    is_date || (whole.split(':').all(is_digits) && is_digits(fraction) && text.contains(['_', ':']))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn strings_stay_strings_and_do_not_affect_a_terminal() {
        for (text, expected) in [
            ("no", "'no'"),
            ("2027-01-01", "'2027-01-01'"),
            ("12:30", "'12:30'"),
            ("1_000", "'1_000'"),
            ("a\u{202e}b\n\u{feff}", r#""a\u202eb\n\ufeff""#),
            ("127.0.0.1:7420", "127.0.0.1:7420"),
            ("quoted0", "quoted0"),
        ] {
            let data = json!([{text: text}, "on"]);
            let yaml = to_string(&data).unwrap();
            assert_eq!(yaml, format!("- {expected}: {expected}\n- 'on'\n"));
            assert_eq!(serde_yaml_ng::from_str::<serde_json::Value>(&yaml).unwrap(), data);
        }
    }
}
