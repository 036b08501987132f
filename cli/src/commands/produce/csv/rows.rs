//! Splits CSV (RFC 4180) into rows as it arrives. Lines may end with LF, CRLF or CR.
//!
//! The `csv` crate accepts an unclosed quote and text after a closing one, and so merges rows or
//! drops quotes without an error.

use std::collections::VecDeque;
use std::mem;

use highwater_client::LARGE_RECORD_BYTES_MAX;

use crate::failure::Failure;

/// As many as a sheet in Excel has.
const COLUMNS_MAX: usize = 16_384;
const QUOTE_HINT: &str = r#"a quote within a quoted cell is written twice, as in "5"" disk""#;

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// The cell has nothing but spaces so far, so a quote may still open it.
    CellStart,
    Unquoted,
    Quoted,
    /// The last quote either closed the cell, or is the first of a pair.
    AfterQuote,
    /// Spaces have followed the closing quote.
    Closed,
}

/// A row that is not blank.
pub(super) struct Row {
    pub(super) line: u64,
    pub(super) cells: Vec<String>,
}

pub(super) struct Rows {
    separator: u8,
    input: VecDeque<u8>,
    is_finished: bool,
    state: State,
    follows_cr: bool,
    cell: Vec<u8>,
    cells: Vec<String>,
    row_bytes: usize,
    /// The lines of the next byte, of the row's start, and of the last opening quote.
    line: u64,
    row_line: u64,
    quote_line: u64,
}

impl Rows {
    pub(super) fn new(separator: u8, head: &[u8], is_end: bool) -> Self {
        Self {
            separator,
            input: head.to_vec().into(),
            is_finished: is_end,
            state: State::CellStart,
            follows_cr: false,
            cell: Vec::new(),
            cells: Vec::new(),
            row_bytes: 0,
            line: 1,
            row_line: 1,
            quote_line: 1,
        }
    }

    pub(super) fn push(&mut self, bytes: &[u8], is_end: bool) {
        debug_assert!(!self.is_finished);
        self.input.extend(bytes);
        self.is_finished = is_end;
    }

    pub(super) fn separator(&self) -> u8 {
        self.separator
    }

    pub(super) fn is_finished(&self) -> bool {
        self.is_finished
    }

    /// Returns the line on which the last row, or the one that has failed, starts.
    pub(super) fn row_line(&self) -> u64 {
        self.row_line
    }

    /// Returns the next row that is not blank, or `None` if the input so far has no further one.
    pub(super) fn next_row(&mut self) -> Result<Option<Row>, Failure> {
        loop {
            if self.row_bytes == 0 {
                self.row_line = self.line;
            }
            let byte = match self.input.pop_front() {
                Some(byte) => byte,
                None if !self.is_finished || self.row_bytes == 0 => return Ok(None),
                None if self.state == State::Quoted => return Err(self.unclosed_quote()),
                None => b'\n',
            };
            if self.step(byte)? {
                self.row_bytes = 0;
                let cells = mem::take(&mut self.cells);
                if cells.iter().any(|cell| !cell.trim().is_empty()) {
                    return Ok(Some(Row { line: self.row_line, cells }));
                }
            }
        }
    }

    /// Consumes a byte, and returns whether it ends a row. The LF of a CRLF ends a blank one.
    fn step(&mut self, byte: u8) -> Result<bool, Failure> {
        self.row_bytes += 1;
        if self.row_bytes > LARGE_RECORD_BYTES_MAX || self.cells.len() == COLUMNS_MAX {
            return Err(self.too_large());
        }
        let is_line_end = matches!(byte, b'\r' | b'\n');
        self.state = match (self.state, byte) {
            // Text has no zero bytes, but UTF-16 and workbooks do.
            (_, 0) => return Err(self.not_utf8("UTF-16LE")),
            (State::CellStart, b'"') => {
                self.cell.clear();
                self.quote_line = self.line;
                State::Quoted
            }
            (State::Quoted, b'"') => State::AfterQuote,
            (State::Quoted, _) | (State::AfterQuote, b'"') => {
                self.cell.push(byte);
                State::Quoted
            }
            _ if is_line_end || byte == self.separator => {
                let cell = String::from_utf8(mem::take(&mut self.cell));
                let cell = cell.map_err(|_| self.not_utf8("WINDOWS-1252"))?;
                self.cells.push(cell);
                State::CellStart
            }
            (State::AfterQuote | State::Closed, b' ') => State::Closed,
            (State::AfterQuote | State::Closed, _) => return Err(self.unclosed_quote()),
            (State::CellStart, b' ') => {
                self.cell.push(byte);
                State::CellStart
            }
            (State::CellStart | State::Unquoted, _) => {
                self.cell.push(byte);
                State::Unquoted
            }
        };
        self.line += u64::from(byte == b'\r' || (byte == b'\n' && !self.follows_cr));
        self.follows_cr = byte == b'\r';
        Ok(is_line_end && self.state == State::CellStart)
    }

    fn unclosed_quote(&self) -> Failure {
        let line = self.quote_line;
        Failure::usage(format!("line {line} has a quote that is not closed at the end of its cell"))
            .hint(QUOTE_HINT)
    }

    fn too_large(&self) -> Failure {
        let failure = Failure::usage(format!(
            "line {} starts a row of more than {LARGE_RECORD_BYTES_MAX} bytes or {COLUMNS_MAX} cells",
            self.row_line
        ));
        if self.state == State::Quoted {
            failure.hint("a quote may not be closed")
        } else {
            failure
        }
    }

    fn not_utf8(&self, likely_encoding: &str) -> Failure {
        Failure::usage(format!("line {} is not UTF-8 text", self.line)).hint(format!(
            "save the file as 'CSV UTF-8', or convert it, as in 'iconv -f {likely_encoding} -t UTF-8'",
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_and_their_lines_do_not_depend_on_how_the_input_arrives() {
        let text = "a, \"b\r\n\"\"c\"\"\" \r\n,\r\n\u{e9},5\" disk\r\"\",z";
        for chunk_bytes in 1..=text.len() {
            let (mut rows, mut found) = (Rows::new(b',', &[], false), Vec::new());
            for chunk in text.as_bytes().chunks(chunk_bytes).chain([&b""[..]]) {
                rows.push(chunk, chunk.is_empty());
                while let Some(Row { line, cells }) = rows.next_row().unwrap() {
                    found.push(format!("{line}:{}", cells.join("|")));
                }
            }
            assert_eq!(found, ["1:a|b\r\n\"c\"", "4:\u{e9}|5\" disk", "5:|z"]);
        }
    }
}
