//! Parses and renders the template of `consume -f`: `%t %p %o %k %v %h %T`, `\n`, `\t`.
//!
//! Keys and values are written as raw bytes.

use std::io::{self, Write};

use highwater_client::Event;

/// A parsed template.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Template {
    parts: Vec<Part>,
}

#[derive(Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Topic,
    Partition,
    Offset,
    Key,
    Value,
    Headers,
    TimestampMs,
}

impl Template {
    /// Parses a template. Fails on an unknown placeholder or escape.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut parts = Vec::new();
        let mut plain = String::new();
        let mut characters = text.chars();
        while let Some(character) = characters.next() {
            let part = match character {
                '\\' => {
                    plain.push(match characters.next() {
                        Some('n') => '\n',
                        Some('t') => '\t',
                        Some('r') => '\r',
                        Some('0') => '\0',
                        Some('\\') => '\\',
                        other => return Err(invalid_sequence_error('\\', other)),
                    });
                    continue;
                }
                '%' => match characters.next() {
                    Some('%') => {
                        plain.push('%');
                        continue;
                    }
                    Some('t') => Part::Topic,
                    Some('p') => Part::Partition,
                    Some('o') => Part::Offset,
                    Some('k') => Part::Key,
                    Some('v') => Part::Value,
                    Some('h') => Part::Headers,
                    Some('T') => Part::TimestampMs,
                    other => return Err(invalid_sequence_error('%', other)),
                },
                character => {
                    plain.push(character);
                    continue;
                }
            };
            if !plain.is_empty() {
                parts.push(Part::Text(std::mem::take(&mut plain)));
            }
            parts.push(part);
        }
        if !plain.is_empty() {
            parts.push(Part::Text(plain));
        }
        Ok(Self { parts })
    }

    /// Writes one record.
    pub(crate) fn write(&self, event: &Event, to: &mut impl Write) -> io::Result<()> {
        for part in &self.parts {
            match part {
                Part::Text(text) => to.write_all(text.as_bytes())?,
                Part::Topic => to.write_all(event.topic.as_bytes())?,
                Part::Partition => write!(to, "{}", event.partition)?,
                Part::Offset => write!(to, "{}", event.offset)?,
                Part::Key => to.write_all(event.key.as_deref().unwrap_or_default())?,
                Part::Value => to.write_all(event.value.as_deref().unwrap_or_default())?,
                Part::TimestampMs => write!(to, "{}", event.timestamp_ms)?,
                Part::Headers => {
                    for (number, header) in event.headers.iter().enumerate() {
                        write!(to, "{}{}=", if number > 0 { "," } else { "" }, header.key)?;
                        to.write_all(header.value.as_deref().unwrap_or_default())?;
                    }
                }
            }
        }
        Ok(())
    }
}

fn invalid_sequence_error(sign: char, character: Option<char>) -> String {
    let sequence =
        character.map_or_else(|| sign.to_string(), |character| format!("{sign}{character}"));
    format!(
        "'{sequence}' is not valid in a template; use %t %p %o %k %v %h %T %% \\n \\t \\r \\0 \\\\"
    )
}

#[cfg(test)]
mod tests {
    use highwater_client::Header;

    use super::*;

    fn event() -> Event {
        Event {
            topic: "orders".into(),
            partition: 2,
            offset: 7,
            timestamp_ms: 1_700_000_000_000,
            key: Some("k".into()),
            value: Some("v\u{e9}".into()),
            headers: vec![Header::new("a", "1"), Header { key: "b".into(), value: None }],
        }
    }

    fn render(template: &str) -> String {
        let mut out = Vec::new();
        Template::parse(template).unwrap().write(&event(), &mut out).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn placeholders_and_escapes_are_expanded() {
        assert_eq!(render(r"%t %p %o %k %v\n"), "orders 2 7 k v\u{e9}\n");
        assert_eq!(render(r"%h\t%T %%"), "a=1,b=\t1700000000000 %");
    }

    #[test]
    fn unknown_escapes_are_rejected() {
        for bad in ["%x", "%", "\\", "\\q"] {
            assert!(Template::parse(bad).is_err(), "{bad}");
        }
    }
}
