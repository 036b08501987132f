//! Decides whether the first row of a CSV file is its header, and names the columns.

use super::rows::Row;
use crate::args::CsvArgs;
use crate::failure::Failure;

/// What a cell looks like. That never decides a column's type.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    Text,
    Number,
    Date,
    Boolean,
}

impl Shape {
    fn of(cell: &str) -> Option<Self> {
        let text = Some(cell.trim()).filter(|text| !text.is_empty())?;
        if text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false") {
            return Some(Self::Boolean);
        }
        // Signs, currencies and `%` surround numbers.
        let unsigned = text.trim_matches(|it: char| !it.is_alphanumeric());
        let consists_of = |marks: &str| {
            unsigned.starts_with(|first: char| first.is_ascii_digit())
                && unsigned.chars().all(|it| it.is_ascii_digit() || marks.contains(it))
        };
        Some(match (consists_of(".,"), consists_of(".,-/:+ TZ")) {
            (true, _) => Self::Number,
            (false, true) => Self::Date,
            (false, false) => Self::Text,
        })
    }
}

/// Returns whether `first` is a header. Fails if the options are silent and it may be data.
pub(super) fn is_header(
    first: &Row,
    second: Option<&Row>,
    args: &CsvArgs,
) -> Result<bool, Failure> {
    if args.has_header || args.no_header || !args.columns.is_empty() {
        return Ok(args.has_header);
    }
    if !looks_like_data(&first.cells, second.map(|row| &row.cells[..])) {
        return Ok(true);
    }
    let message = format!("line {} looks like data, not like the names of columns", first.line);
    Err(Failure::usage(message)
        .hint("if it is data, add --columns NAME,... or --no-header; otherwise, add --has-header"))
}

/// Whether a row has numbers, dates or booleans, and has them wherever the next row does.
fn looks_like_data(cells: &[String], next: Option<&[String]>) -> bool {
    let is_year = |cell: &str| cell.trim().parse().is_ok_and(|it: u32| (1900..=2100).contains(&it));
    // Statistics often have a column for each of several years, with other numbers below.
    let years = (0..cells.len()).filter(|index| is_year(&cells[*index]));
    let has_year_below =
        |index: usize| next.and_then(|it| it.get(index)).is_some_and(|it| is_year(it));
    let names_years = years.clone().count() > 1 && !years.clone().any(has_year_below);
    let mut has_value = false;
    for (index, cell) in cells.iter().enumerate() {
        let below = next.and_then(|next| Shape::of(next.get(index)?));
        match (Shape::of(cell), below) {
            (None, _) | (Some(Shape::Text), None | Some(Shape::Text)) => {}
            (Some(_), Some(Shape::Text)) => {}
            (Some(shape), Some(below)) if shape != below => return false,
            (Some(_), _) => has_value |= !(names_years && is_year(cell)),
        }
    }
    has_value
}

/// Returns the cells that name the columns.
pub(super) fn names(first: &Row, is_header: bool, args: &CsvArgs) -> Vec<String> {
    match (args.columns.is_empty(), is_header) {
        (false, _) => args.columns.clone(),
        (true, true) => first.cells.clone(),
        (true, false) => (1..=first.cells.len()).map(|number| format!("column{number}")).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_row_is_data_if_its_values_resemble_those_below() {
        let cells = |row: &str| Vec::from_iter(row.split(';').map(str::to_owned));
        for (first, next, expected) in [
            ("1;2027-01-03;4,50", Some("2;2027-01-14;12,00"), true),
            ("1;Ada;", Some("2;Bob;Paris"), true),
            ("Ada;-4.5", None, true),
            ("Tea;$4.50;12 %", Some("Cup;3,20 €;7%"), true),
            ("2001;Ada;1990", Some("2002;Bob;1985"), true),
            ("2001;Ada", Some("17;Bob"), true),
            ("Ada;true", Some("Bob;FALSE"), true),
            ("name;active", Some("Bob;false"), false),
            ("#;%", Some("1;7%"), false),
            ("id;name", Some("1;Ada"), false),
            ("id;name", None, false),
            ("id;1;2", Some("7;8;9"), false),
            ("country;2026;2027", Some("DE;1.5;2.5"), false),
            ("region;2027-01;2027-02", Some("north;5;6"), false),
        ] {
            let next = next.map(cells);
            assert_eq!(looks_like_data(&cells(first), next.as_deref()), expected, "{first}");
        }
    }
}
