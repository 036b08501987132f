//! Terminal output: tables, JSON and YAML, sizes and durations.
//!
//! Clients choose many of the names shown, so everything but [`print()`] escapes control characters.

use std::io::{self, IsTerminal, Write};
use std::str::FromStr;
use std::time::Duration;

use clap::ValueEnum;
use comfy_table::{Table, presets};
pub(crate) use highwater_client::quantity::format_size as human_bytes;
use highwater_client::quantity::{self, Quantity};
use highwater_client::{duration, escape};
use serde::Serialize;

use crate::failure::Failure;
use crate::yaml;

/// An output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// A human-readable table.
    #[default]
    Table,
    /// JSON with stable keys, for scripts.
    Json,
    /// YAML with the same keys as json.
    Yaml,
}

impl FromStr for Format {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        <Self as ValueEnum>::from_str(text, false)
    }
}

/// Writes to standard output as is. If the pipe is closed (`| head`), the command exits without a
/// message.
pub(crate) fn print(text: &str) -> Result<(), Failure> {
    let mut stdout = io::stdout().lock();
    quiet_on_broken_pipe(stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()))
}

/// Converts a broken pipe into a failure without a message.
pub(crate) fn quiet_on_broken_pipe(written: io::Result<()>) -> Result<(), Failure> {
    match written {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Err(Failure::error("")),
        written => Ok(written?),
    }
}

/// Prints `data` in `format`, calling `table` to render the table format. Its line feeds are kept,
/// so a name outside of a [`table`] must pass through [`escape::line`].
pub(crate) fn show<T: Serialize>(
    format: Format,
    data: &T,
    table: impl FnOnce(&T) -> String,
) -> Result<(), Failure> {
    print(&render(format, data, table)?)
}

/// Returns the text that [`show`] prints.
pub(crate) fn render<T: Serialize>(
    format: Format,
    data: &T,
    table: impl FnOnce(&T) -> String,
) -> Result<String, Failure> {
    Ok(match format {
        Format::Table => escape::lines(&table(data)).into_owned(),
        Format::Json => {
            let json = serde_json::to_string_pretty(data).map_err(unprintable)?;
            format!("{}\n", escape::lines(&json))
        }
        Format::Yaml => yaml::to_string(data).map_err(unprintable)?,
    })
}

/// Like [`render`], for one item of a stream: a line of JSON, or a YAML document.
pub(crate) fn render_item<T: Serialize>(
    format: Format,
    item: &T,
    line: impl FnOnce(&T) -> String,
) -> Result<String, Failure> {
    Ok(match format {
        Format::Table => format!("{}\n", escape::line(&line(item))),
        Format::Json => {
            format!("{}\n", escape::line(&serde_json::to_string(item).map_err(unprintable)?))
        }
        Format::Yaml => format!("---\n{}", yaml::to_string(item).map_err(unprintable)?),
    })
}

fn unprintable(error: impl std::fmt::Display) -> Failure {
    Failure::error(format!("cannot print: {error}"))
}

/// Prints a result that has no table: as JSON or YAML, and otherwise not at all.
pub(crate) fn data(format: Format, result: &impl Serialize) -> Result<(), Failure> {
    show(format, result, |_| String::new())
}

/// Prints a line to standard error.
pub(crate) fn notice(text: &str) {
    // A notice that cannot be written must not fail the command.
    let _ = writeln!(io::stderr(), "{}", escape::line(text));
}

/// The assumed terminal width.
const TERMINAL_COLUMNS: usize = 80;
/// The minimum width of a table's last column.
const LAST_COLUMN_MIN: usize = 24;

/// Formats a table that ends with a newline. The headings are included even if there are no rows.
///
/// On a terminal the last column is word-wrapped. Otherwise each row is one line.
pub(crate) fn table<R, C>(headings: &[&str], rows: R) -> String
where
    R: IntoIterator<Item = C>,
    C: IntoIterator<Item = String>,
{
    let columns = if io::stdout().is_terminal() { TERMINAL_COLUMNS } else { usize::MAX };
    table_within(columns, headings, rows.into_iter().map(Vec::from_iter).collect())
}

fn table_within(columns: usize, headings: &[&str], mut rows: Vec<Vec<String>>) -> String {
    for cell in rows.iter_mut().flatten() {
        *cell = escape::line(cell).into_owned();
    }
    let width = |at: usize| {
        let cells = rows.iter().filter_map(|row| row.get(at)).map(|cell| cell.chars().count());
        cells.chain(headings.get(at).map(|heading| heading.len())).max().unwrap_or(0)
    };
    let before: usize = (0..headings.len().saturating_sub(1)).map(|at| width(at) + 2).sum();
    let last_column_width = columns.saturating_sub(before).max(LAST_COLUMN_MIN);
    for last in rows.iter_mut().filter_map(|row| row.last_mut()) {
        *last = wrap_words(last, last_column_width).join("\n");
    }
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(headings.iter().map(|text| text.to_uppercase()));
    for row in rows {
        table.add_row(row);
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    let mut text = String::new();
    for line in table.lines() {
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

/// Word-wraps `text` to `columns`. A longer word gets its own line.
pub(crate) fn wrap_words(text: &str, columns: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    let mut width = 0;
    for word in text.split(' ') {
        let more = word.chars().count() + 1;
        match lines.last_mut() {
            Some(line) if width + more <= columns.saturating_add(1) || width == 0 => {
                if width > 0 {
                    line.push(' ');
                }
                line.push_str(word);
                width += more;
            }
            _ => {
                lines.push(word.to_owned());
                width = more;
            }
        }
    }
    lines
}

/// Formats values as `1, 2, 3`, or as a dash if there are none.
pub(crate) fn list<T: ToString>(values: &[T]) -> String {
    if values.is_empty() {
        return "-".to_owned();
    }
    values.iter().map(T::to_string).collect::<Vec<_>>().join(", ")
}

/// Formats each text as one line of a list.
pub(crate) fn bullets(texts: &[String]) -> String {
    texts.iter().map(|text| format!("- {}\n", escape::line(text))).collect()
}

/// Formats a count with its noun: `1 topic`, `2 topics`.
pub(crate) fn count(number: impl std::fmt::Display, noun: &str) -> String {
    match number.to_string().as_str() {
        "1" => format!("1 {noun}"),
        number => format!("{number} {noun}s"),
    }
}

/// Formats a value, or a dash for `None`.
pub(crate) fn or_dash<T: ToString>(value: Option<T>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Formats a value, or `?` if the node that has it did not respond.
pub(crate) fn or_unknown<T: ToString>(value: Option<T>) -> String {
    value.map_or_else(|| "?".to_owned(), |value| value.to_string())
}

/// Formats a duration: `90061000` becomes `1d 1h 1m 1s`.
pub(crate) fn human_duration_ms(ms: u64) -> String {
    quantity::format_duration(ms, usize::MAX)
}

/// Formats a configuration value with its human-readable form: `604800000 (7d)`,
/// `67108864 (64.0 MiB)`, `-1 (no limit)`.
pub(crate) fn human_setting(key: &str, value: &str) -> String {
    let meaning = match value.parse::<i64>() {
        Ok(-1 | i64::MAX) => Some("no limit".to_owned()),
        Ok(number) => u64::try_from(number).ok().and_then(|number| match key.rsplit('.').next() {
            Some("ms") => Some(human_duration_ms(number)),
            Some("bytes") => Some(human_bytes(number)),
            _ => None,
        }),
        Err(_) => None,
    };
    meaning.map_or_else(|| value.to_owned(), |meaning| format!("{value} ({meaning})"))
}

/// Parses a duration such as `500ms`, `1h30m` or `7d`.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    Ok(duration::parse(text)?)
}

/// Parses a size in bytes, such as `500`, `64KiB` or `10MB`.
pub(crate) fn parse_size(text: &str) -> Result<u64, String> {
    Quantity::Size
        .read(text)
        .ok_or_else(|| format!("'{text}' is not a valid size: write 500, 64KiB or 10MB"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_parse_with_decimal_and_binary_units() {
        for (text, bytes) in [
            ("0", 0),
            ("500", 500),
            ("7B", 7),
            ("64KiB", 65_536),
            ("10MB", 10_000_000),
            ("1gib", 1 << 30),
            ("1TiB", 1 << 40),
        ] {
            assert_eq!(parse_size(text), Ok(bytes), "{text}");
        }
        for text in ["", "MB", "10 bananas", "-1", "99999999999GiB", "1.5MB"] {
            assert!(parse_size(text).unwrap_err().contains("10MB"), "{text}");
        }
    }

    #[test]
    fn sizes_and_durations_are_formatted_with_units() {
        assert_eq!(human_bytes(0), "0 B");
        assert_eq!(human_bytes(1536), "1.5 KiB");
        assert_eq!(human_bytes(64 << 20), "64.0 MiB");
        assert_eq!(human_bytes(u64::MAX), "16.0 EiB");
        assert_eq!(human_duration_ms(0), "0 ms");
        assert_eq!(human_duration_ms(604_800_000), "7d");
        assert_eq!(human_duration_ms(90_061_000), "1d 1h 1m 1s");
    }

    #[test]
    fn settings_include_a_human_readable_value() {
        assert_eq!(human_setting("retention.ms", "604800000"), "604800000 (7d)");
        assert_eq!(human_setting("segment.bytes", "67108864"), "67108864 (64.0 MiB)");
        assert_eq!(human_setting("retention.bytes", "-1"), "-1 (no limit)");
        assert_eq!(human_setting("cleanup.policy", "delete"), "delete");
    }

    #[test]
    fn tables_are_aligned_without_trailing_spaces() {
        let rows = [["a".to_owned(), "1".to_owned()], ["long".to_owned(), "2".to_owned()]];
        assert_eq!(table(&["name", "n"], rows), "NAME  N\na     1\nlong  2\n");
    }

    #[test]
    fn last_column_is_word_wrapped_on_a_terminal() {
        let text = "How long tombstones are kept in compacted topics, which is a day unless it is set otherwise.";
        let rows = || vec![vec!["delete.retention.ms".to_owned(), text.to_owned()]];
        let rendered = table_within(80, &["key", "description"], rows());
        assert!(rendered.lines().all(|line| line.chars().count() <= 80), "{rendered}");
        let words: Vec<&str> = rendered.split_whitespace().skip(3).collect();
        assert_eq!(words, text.split(' ').collect::<Vec<_>>());
        assert_eq!(table_within(usize::MAX, &["key", "description"], rows()).lines().count(), 2);
    }

    #[test]
    fn wrapping_does_not_split_long_words() {
        assert_eq!(wrap_words("a bb ccccc d", 4), ["a bb", "ccccc", "d"]);
        assert_eq!(wrap_words("", 4), [""]);
    }
}
