//! `produce --input whole`: all of the input is one value, byte for byte.

use bytes::Bytes;
use highwater_client::{LARGE_RECORD_BYTES_MAX, Record};
use tokio::io::{AsyncReadExt, BufReader, Stdin};

use super::records::{Entry, Reader, Resume};
use crate::args::Produce;
use crate::failure::Failure;
use crate::output::human_bytes;

pub(super) struct WholeReader {
    /// `None` once it has been read.
    stdin: Option<BufReader<Stdin>>,
    key: Option<Bytes>,
}

impl WholeReader {
    pub(super) fn new(stdin: BufReader<Stdin>, produce: &Produce) -> Self {
        Self { stdin: Some(stdin), key: produce.key.clone().map(Bytes::from) }
    }
}

impl Reader for WholeReader {
    async fn next(&mut self) -> Result<Option<Entry>, Failure> {
        let Some(stdin) = self.stdin.take() else { return Ok(None) };
        let (mut value, bytes_max) = (Vec::new(), LARGE_RECORD_BYTES_MAX as u64);
        let read = stdin.take(bytes_max + 1).read_to_end(&mut value).await;
        read.map_err(|error| Failure::from(error).context("standard input"))?;
        if value.len() as u64 > bytes_max {
            let limit = human_bytes(bytes_max);
            return Err(Failure::error(format!(
                "the input exceeds {limit}, the largest possible event"
            )));
        }
        Ok(Some(Record { key: self.key.clone(), ..Record::new(Bytes::from(value)) }.into()))
    }

    fn position(&self) -> (u64, Resume) {
        (1, Resume::Lines)
    }
}
