//! `produce --input csv`: publishes each row of a table as a JSON object.

mod cells;
mod first_row;
mod header;
mod numbers;
mod rows;
mod separator;

use std::collections::VecDeque;

use tokio::io::{BufReader, Stdin};

use self::header::Header;
use self::rows::{Row, Rows};
use super::encoding::Encoding;
use super::records::{Entry, Reader, Resume};
use crate::args::CsvArgs;
use crate::failure::Failure;
use crate::input::Chunks;
use crate::output::{count, notice};

/// The most rows from which the dialect is detected. A slow pipe is awaited for only two.
const SAMPLE_ROWS: usize = 100;

pub(super) struct CsvReader<'a> {
    chunks: Chunks<BufReader<Stdin>>,
    args: &'a CsvArgs,
    /// The values' schema, which gives the columns their types.
    encoding: Option<Encoding>,
    /// `None` until the separator is known.
    rows: Option<Rows>,
    header: Option<Header>,
    /// The rows that were read for the detection, and the error that ended it.
    sample: VecDeque<Result<Row, Failure>>,
    /// The line of the last row, unless the next one could not be parsed.
    line: Option<u64>,
    rows_without_key: u64,
    /// The number of rows that lack their last cells, and the line of the first.
    short_rows: Option<(u64, u64)>,
}

impl<'a> CsvReader<'a> {
    pub(super) fn new(
        stdin: BufReader<Stdin>,
        args: &'a CsvArgs,
        encoding: Option<Encoding>,
    ) -> Self {
        Self {
            chunks: Chunks::new(stdin),
            args,
            encoding,
            rows: None,
            header: None,
            sample: VecDeque::new(),
            line: None,
            rows_without_key: 0,
            short_rows: None,
        }
    }

    async fn read_row(&mut self) -> Result<Option<Row>, Failure> {
        let mut head = Vec::new();
        loop {
            if let Some(rows) = &mut self.rows {
                let row = rows.next_row()?;
                if row.is_some() || rows.is_finished() {
                    return Ok(row);
                }
            }
            let chunk = self.chunks.next().await;
            let chunk = chunk.map_err(|error| Failure::from(error).context("standard input"))?;
            let is_end = chunk.is_none();
            let chunk = chunk.unwrap_or_default();
            if let Some(rows) = &mut self.rows {
                rows.push(&chunk, is_end);
            } else {
                head.extend(chunk);
                self.rows = separator::open(&head, is_end, self.args.separator)?;
            }
        }
    }

    /// Detects the dialect from the first rows, and reports it. Returns `None` if there are none.
    async fn read_header(&mut self) -> Result<Option<Header>, Failure> {
        let Some(first) = self.read_row().await? else { return Ok(None) };
        let mut next = self.read_row().await.transpose();
        let rows = self.rows.as_mut().expect("a row has been read");
        while let Some(row) = next {
            let is_last = row.is_err() || self.sample.len() + 1 == SAMPLE_ROWS;
            self.sample.push_back(row);
            next = if is_last { None } else { rows.next_row().transpose() };
        }
        let is_header =
            first_row::is_header(&first, self.sample.iter().flatten().next(), self.args)?;
        let (line, mut names) =
            (is_header.then_some(first.line), first_row::names(&first, is_header, self.args));
        // Some programs end every row but the header with a separator.
        let has_extra_cell = |row: &Row| row.cells.get(names.len()..).is_some_and(|it| it == [""]);
        if self.sample.len() > 1 && self.sample.iter().flatten().all(has_extra_cell) {
            names.push(String::new());
        }
        let mut header =
            Header::new(line, &names, rows.separator(), self.args, self.encoding.as_ref())?;
        if !is_header {
            self.sample.push_front(Ok(first));
        }
        let sample = Vec::from_iter(self.sample.iter().flatten());
        header.detect_decimal_separator(&sample);
        notice(&format!("reading CSV: {}", header.describe(rows.separator())));
        Ok(Some(header))
    }

    fn warn_about_input(&self) {
        if let Some((rows, line)) = self.short_rows {
            notice(&format!(
                "warning: {} had too few cells, first on line {line}; the missing ones count as empty",
                count(rows, "row")
            ));
        }
        if let Some(name) = &self.args.key_column
            && self.rows_without_key > 0
        {
            let rows = count(self.rows_without_key, "row");
            notice(&format!("warning: {rows} got no key, because the column '{name}' is empty"));
        }
    }

    async fn next_entry(&mut self) -> Result<Option<Entry>, Failure> {
        if self.header.is_none() {
            self.header = self.read_header().await?;
        }
        self.line = None;
        let row = match self.sample.pop_front() {
            Some(row) => Some(row?),
            None => self.read_row().await?,
        };
        let Some((header, row)) = self.header.as_mut().zip(row) else { return Ok(None) };
        let (line, is_short) = (row.line, row.cells.len() < header.width());
        self.line = Some(line);
        let record = header.record(row)?;
        if is_short {
            self.short_rows.get_or_insert((0, line)).0 += 1;
        }
        self.rows_without_key += u64::from(record.key.is_none());
        Ok(Some(record.into()))
    }
}

impl Reader for CsvReader<'_> {
    async fn next(&mut self) -> Result<Option<Entry>, Failure> {
        let entry = self.next_entry().await;
        if !matches!(entry, Ok(Some(_))) {
            self.warn_about_input();
        }
        entry
    }

    fn position(&self) -> (u64, Resume) {
        let line = self.line.or(self.rows.as_ref().map(Rows::row_line)).unwrap_or(1);
        match self.header.as_ref().is_none_or(Header::has_row) {
            true => (line, Resume::Rows),
            false => (line, Resume::lines(self.chunks.is_utf16())),
        }
    }
}
