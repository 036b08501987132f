//! Checks the columns of a CSV file, and converts its rows to records.

use std::collections::HashSet;

use bytes::Bytes;
use highwater_client::Record;
use serde_json::Value;

use super::cells::{CellFormat, SchemaFields};
use super::numbers::Decimals;
use super::rows::Row;
use crate::args::{ColumnType, CsvArgs, DecimalSeparator};
use crate::commands::produce::encoding::Encoding;
use crate::failure::Failure;
use crate::output::count;

const HEADER_HINT: &str = "the first row must name the columns, so delete any title above it";
const INDEX_NAME: &str = "index";
/// The most of a header that a message repeats.
const LISTED_CHARS_MAX: usize = 400;

pub(super) struct Header {
    /// `None` if the file has no header row.
    line: Option<u64>,
    columns: Vec<Column>,
    key_column: Option<usize>,
    decimals: Decimals,
}

struct Column {
    /// Empty for the unused columns that spreadsheets export.
    name: String,
    /// The name as a JSON string.
    quoted_name: String,
    format: CellFormat,
    /// Whether it is the first, and the only one without a name. pandas and R label rows there.
    is_index: bool,
}

impl Column {
    fn is_unused(&self, cell: &str) -> bool {
        self.name.is_empty() || (self.is_index && cell.trim().is_empty())
    }
}

impl Header {
    pub(super) fn new(
        line: Option<u64>,
        cells: &[String],
        separator: u8,
        args: &CsvArgs,
        encoding: Option<&Encoding>,
    ) -> Result<Self, Failure> {
        let mut names: Vec<&str> = cells.iter().map(|cell| column_name(cell)).collect();
        let has_index = names.iter().rposition(|name| name.is_empty()) == Some(0)
            && !names.contains(&INDEX_NAME);
        if has_index {
            names[0] = INDEX_NAME;
        }
        let mut seen = HashSet::new();
        if let Some(name) = names.iter().find(|name| !name.is_empty() && !seen.insert(**name)) {
            let message = format!("there are two columns named '{name}'");
            return Err(Failure::usage(message).hint("give each column its own name"));
        }
        let fields = encoding.map(SchemaFields::new);
        let column = |name: &&str| Column {
            name: (*name).to_owned(),
            quoted_name: Value::from(*name).to_string(),
            format: fields.as_ref().map_or(CellFormat::TEXT, |fields| fields.format_of(name)),
            is_index: has_index && *name == INDEX_NAME,
        };
        let mut columns: Vec<Column> = names.iter().map(column).collect();
        for (name, column_type) in &args.column_types {
            columns[find(&names, name, "--column-type")?].format.set_type(*column_type);
        }
        let key_column = args.key_column.as_ref().map(|name| find(&names, name, "--key-column"));
        let decimals = Decimals::new(args.decimal_separator, separator == b',' && names.len() > 1);
        Ok(Self { line, columns, key_column: key_column.transpose()?, decimals })
    }

    /// Takes the decimal separator from the first number in `rows` that shows it, unless the user
    /// has chosen one.
    pub(super) fn detect_decimal_separator(&mut self, rows: &[&Row]) {
        let cells = rows.iter().flat_map(|row| self.columns.iter().zip(&row.cells));
        let numbers = cells.filter(|(column, _)| column.format.has_numbers);
        numbers.for_each(|(_, cell)| self.decimals.learn(cell.trim()));
    }

    pub(super) fn has_row(&self) -> bool {
        self.line.is_some()
    }

    pub(super) fn width(&self) -> usize {
        self.columns.len()
    }

    /// Describes how the rows are read.
    pub(super) fn describe(&self, separator: u8) -> String {
        let named = self.columns.iter().filter(|column| !column.name.is_empty());
        let names = named.map(|Column { name, format, .. }| match format.column_type {
            _ if format.has_numbers => format!("'{name}' (number)"),
            ColumnType::Boolean => format!("'{name}' (boolean)"),
            ColumnType::Json => format!("'{name}' (json)"),
            ColumnType::String | ColumnType::Number => format!("'{name}'"),
        });
        let names = Vec::from_iter(names);
        let commas = match self.decimals.known() {
            Some(DecimalSeparator::Comma) => ", decimal commas",
            _ => "",
        };
        let header =
            self.line.map_or("no header".to_owned(), |it| format!("a header on line {it}"));
        format!(
            "separator '{}'{commas}, {header}, {}: {}",
            separator.escape_ascii(),
            count(names.len(), "column"),
            shorten(&names.join(", "))
        )
    }

    /// Converts a row to an object whose members are in the order of the columns. Cells that are
    /// missing at its end are empty.
    pub(super) fn record(&mut self, Row { line, mut cells }: Row) -> Result<Record, Failure> {
        cells.resize(cells.len().max(self.width()), String::new());
        self.check_shape(line, &cells)?;
        let mut json = String::from("{");
        let named =
            self.columns.iter().zip(&cells).filter(|(column, cell)| !column.is_unused(cell));
        for (Column { name, quoted_name, format, .. }, cell) in named {
            let separator = format.has_numbers.then(|| self.decimals.choose(cell.trim())).flatten();
            let value = format.to_json(cell, separator).map_err(|expected| {
                Failure::usage(format!("line {line}, column '{name}': expected {expected}"))
            })?;
            if let Some(value) = value {
                let comma = if json.len() > 1 { "," } else { "" };
                json.extend([comma, quoted_name.as_str(), ":", &*value]);
            }
        }
        json.push('}');
        let key = self.key_column.map(|index| cells[index].clone()).filter(|key| !key.is_empty());
        Ok(Record { key: key.map(Bytes::from), ..Record::new(json) })
    }

    fn check_shape(&self, line: u64, cells: &[String]) -> Result<(), Failure> {
        let width = self.width();
        if cells.len() > width {
            let limit = match self.line {
                Some(header_line) => format!("the header on line {header_line} has {width}"),
                None => format!("the table has {}", count(width, "column")),
            };
            let failure =
                Failure::usage(format!("line {line} has {} cells, but {limit}", cells.len()));
            return Err(match width {
                1 if self.has_row() => failure.hint(format!(
                    "{HEADER_HINT}; for a single column, choose a --separator that no cell has"
                )),
                _ => {
                    failure.hint("a cell that contains the separator or a line break needs quotes")
                }
            });
        }
        let pairs = || self.columns.iter().zip(cells);
        let unnamed =
            pairs().position(|(column, cell)| column.name.is_empty() && !cell.trim().is_empty());
        if let Some(index) = unnamed {
            let message =
                format!("line {line} has data in column {}, which has no name", index + 1);
            return Err(Failure::usage(message).hint(HEADER_HINT));
        }
        if width > 1
            && pairs()
                .all(|(column, cell)| column.is_unused(cell) || column.name == column_name(cell))
        {
            let hint = match self.has_row() {
                true => "delete it, or publish one file at a time",
                false => "add --has-header",
            };
            return Err(Failure::usage(format!("line {line} repeats the header")).hint(hint));
        }
        Ok(())
    }
}

fn shorten(list: &str) -> String {
    match list.char_indices().nth(LISTED_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &list[..end]),
        None => list.to_owned(),
    }
}

fn column_name(cell: &str) -> &str {
    cell.trim_start_matches('\u{feff}').trim()
}

/// Returns the index of the column that `option` names. Case matters only if several match.
fn find(names: &[&str], wanted: &str, option: &str) -> Result<usize, Failure> {
    let wanted = wanted.trim();
    let is_similar = |name: &str| !name.is_empty() && name.to_lowercase() == wanted.to_lowercase();
    let mut found: Vec<usize> =
        (0..names.len()).filter(|&index| is_similar(names[index])).collect();
    if found.len() > 1 {
        found.retain(|&index| names[index] == wanted);
    }
    found.pop().ok_or_else(|| {
        let listed = shorten(&names.join("', '"));
        let failure = Failure::usage(format!("{option}: there is no column '{wanted}'"))
            .hint(format!("the header has '{listed}'"));
        let is_title = names.iter().filter(|name| !name.is_empty()).count() == 1;
        if is_title { failure.and_hint(HEADER_HINT) } else { failure }
    })
}
