//! Finds the separator of a CSV file, from Excel's `sep=` line or from the first rows.

use std::cmp::Reverse;

use super::SAMPLE_ROWS;
use super::rows::Rows;
use crate::failure::Failure;

const CANDIDATES: [u8; 4] = *b",;\t|";
/// With the wrong separator, a quote may never close. Detection waits for no more than this.
const HEAD_BYTES_MAX: usize = 1 << 20;

/// How well a separator splits the first rows. Greater is better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Fit {
    /// The rows with as many cells as the first, if that has several.
    full_rows: usize,
    header_cells: usize,
    /// The median. It decides below a title, so that the rows are reported as too long, not read as
    /// one column.
    row_cells: usize,
    /// Wins over a single column, so that a broken quote is reported, not read as part of a name.
    is_invalid: bool,
    /// Whether no row has more cells than the first. Shorter ones are allowed.
    is_accepted: bool,
}

/// Returns the rows of the input that starts with `head`, or `None` if that needs more input.
pub(super) fn open(head: &[u8], is_end: bool, chosen: Option<u8>) -> Result<Option<Rows>, Failure> {
    let may_wait = !is_end && head.len() < HEAD_BYTES_MAX;
    let line_end = head.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
    if line_end.is_none() && may_wait {
        return Ok(None);
    }
    let (first_line, rest) = head.split_at(line_end.unwrap_or(head.len()));
    if let Some(declared) = declared(first_line) {
        return Ok(Some(Rows::new(chosen.unwrap_or(declared), rest, is_end)));
    }
    if let Some(chosen) = chosen {
        return Ok(Some(Rows::new(chosen, head, is_end)));
    }
    let mut fits = Vec::new();
    for separator in CANDIDATES {
        let Some(fit) = fit(Rows::new(separator, head, is_end), may_wait) else { return Ok(None) };
        fits.push((fit, separator));
    }
    fits.sort_by_key(|(fit, _)| Reverse(*fit));
    let (best_fit, best) = fits[0];
    // A reading with more columns may have fewer full rows only because some are short.
    let is_wider = |fit: &Fit| fit.is_accepted && fit.header_cells > best_fit.header_cells;
    let also_fits =
        |fit: &Fit| fit.full_rows > 0 && (fit.full_rows == best_fit.full_rows || is_wider(fit));
    if let Some(&(_, second)) = fits[1..].iter().find(|(fit, _)| also_fits(fit)) {
        let [best, second] = [best.min(second), best.max(second)].map(u8::escape_ascii);
        return Err(Failure::usage(format!("the separator can be '{best}' or '{second}'"))
            .hint(format!("choose one, as in --separator '{second}'")));
    }
    Ok(Some(Rows::new(best, head, is_end)))
}

/// Parses `sep=;`, which may be in quotes.
fn declared(line: &[u8]) -> Option<u8> {
    let unquoted = line.strip_circumfix(b"\"", b"\"");
    let (separator, prefix) = unquoted.unwrap_or(line).split_last()?;
    prefix.eq_ignore_ascii_case(b"sep=").then_some(*separator)
}

/// Judges the first two rows, and further ones if they have arrived.
fn fit(mut rows: Rows, may_wait: bool) -> Option<Fit> {
    let (mut counts, mut is_invalid) = (Vec::new(), false);
    while counts.len() < SAMPLE_ROWS {
        match rows.next_row() {
            Ok(Some(row)) => counts.push(row.cells.len()),
            Ok(None) if may_wait && counts.len() < 2 => return None,
            Ok(None) => break,
            Err(_) => {
                is_invalid = counts.len() < 2;
                break;
            }
        }
    }
    let header_cells = if counts.is_empty() { 1 } else { counts.remove(0) };
    let full_rows = counts.iter().filter(|it| header_cells > 1 && **it == header_cells).count();
    counts.sort_unstable();
    let row_cells = counts.get(counts.len().saturating_sub(1) / 2).copied().unwrap_or(1);
    let is_accepted = counts.last().is_none_or(|longest| *longest <= header_cells);
    Some(Fit { full_rows, header_cells, row_cells, is_invalid, is_accepted })
}
