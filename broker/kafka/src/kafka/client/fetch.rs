//! The connection on which a node fetches records from one of a source's brokers.

use std::fmt;

use bytes::BytesMut;
use highwater_wire::batch::LARGE_BATCH_BYTES_MAX;

use super::connection::{Connection, RESPONSE_BYTES_MAX, Response, reader};
use super::requests::{self, FETCH};
use super::session::{FETCH_RECORDS, Session};
use super::topics::{PartitionResults, REQUEST_ITEMS_MAX};
use super::{failures, responses};
use crate::kafka::errors;
use crate::mirrors::source::{
    EpochQuery, FetchConnection, FetchPosition, FetchRequest, Fetched, SourceCall, SourceEpochEnd,
    SourceError, SourceErrorKind, SourceResult,
};

/// How much of an oversized response is read to find its cause. Only the first batch may exceed the
/// requested size, so nothing but partitions without records precedes it.
const OVERSIZED_PREFIX_BYTES: usize = 1 << 20;

pub(super) struct RecordConnection {
    connection: Connection,
    session: Session,
    /// The declared size of the latest response.
    response_bytes: usize,
}

impl fmt::Debug for RecordConnection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("RecordConnection").field(&self.connection.address).finish()
    }
}

impl RecordConnection {
    pub(super) fn new(connection: Connection) -> Self {
        Self { connection, session: Session::default(), response_bytes: 0 }
    }

    /// Fails once a response was too large, because its rest is still in the socket.
    fn check_size(&self) -> SourceResult<()> {
        match self.response_bytes <= RESPONSE_BYTES_MAX {
            true => Ok(()),
            false => Err(self.connection.too_large(FETCH, self.response_bytes)),
        }
    }

    async fn query_epochs(
        &mut self,
        queries: &[EpochQuery],
    ) -> SourceResult<Vec<SourceResult<Option<SourceEpochEnd>>>> {
        self.check_size()?;
        let mut ends = Vec::with_capacity(queries.len());
        for chunk in queries.chunks(REQUEST_ITEMS_MAX) {
            let request = requests::offset_for_leader_epoch(chunk);
            if let Err(error) = self.connection.check_supports(request.api) {
                return Ok(vec![Err(error); queries.len()]);
            }
            let found = self.connection.call(&request, responses::epoch_ends).await?;
            let found = PartitionResults::new(found);
            ends.extend(chunk.iter().map(|query| {
                let end = found.get("check for truncation", &query.partition);
                end.map(|(epoch, end)| end.map(|end_offset| SourceEpochEnd { epoch, end_offset }))
            }));
        }
        Ok(ends)
    }

    async fn send(&mut self, request: &FetchRequest) -> SourceResult<usize> {
        self.check_size()?;
        self.connection.ready().await?;
        let encoded = requests::fetch(request, &self.session.change_to(&request.partitions));
        self.response_bytes = self.connection.send(&encoded).await?;
        Ok(self.check_size().map_or(OVERSIZED_PREFIX_BYTES, |()| self.response_bytes))
    }

    async fn receive(
        &mut self,
        positions: &[FetchPosition],
    ) -> SourceResult<Vec<SourceResult<Fetched>>> {
        if let Err(error) = self.check_size() {
            return self.find_oversized_batch(positions, error).await;
        }
        let Response { body, is_throttled } =
            self.connection.receive(FETCH, self.response_bytes).await?;
        let decoded = responses::fetch(&mut reader(FETCH, body.clone()), |_, _| {});
        let response = match decoded.map_err(|why| self.connection.invalid(FETCH, why))? {
            Ok(response) => response,
            Err(errors::FETCH_SESSION_ID_NOT_FOUND | errors::INVALID_FETCH_SESSION_EPOCH) => {
                self.session.advance(0);
                return Ok(Vec::new());
            }
            Err(code) => return Err(failures::from_code(FETCH_RECORDS, code)),
        };
        self.session.advance(response.session_id);
        // Kafka empties a throttled response, which does not mean that nothing has changed.
        if is_throttled && response.partitions.is_empty() {
            return Ok(Vec::new());
        }
        // This is the only reference to the buffer, so the conversion does not copy.
        Ok(self.session.results(positions, response, BytesMut::from(body)))
    }

    /// Attributes an oversized response to one partition, so that the others can continue.
    async fn find_oversized_batch(
        &mut self,
        positions: &[FetchPosition],
        error: SourceError,
    ) -> SourceResult<Vec<SourceResult<Fetched>>> {
        let Response { body, .. } = self.connection.receive(FETCH, OVERSIZED_PREFIX_BYTES).await?;
        let mut last = None;
        // Decoding fails where the prefix ends.
        _ = responses::fetch(&mut reader(FETCH, body), |key, bytes| last = Some((key, bytes)));
        let Some((key, bytes)) = last.filter(|(_, bytes)| *bytes > LARGE_BATCH_BYTES_MAX) else {
            return Err(error);
        };
        let why = format!("it has {bytes} bytes, more than the {LARGE_BATCH_BYTES_MAX} allowed");
        let result = |position: &FetchPosition| match (position.topic, position.partition) == key {
            true => Err(SourceError::new(SourceErrorKind::UnreadableBatch, why.clone())),
            false => Err(error.clone()),
        };
        Ok(positions.iter().map(result).collect())
    }
}

impl FetchConnection for RecordConnection {
    fn epoch_ends<'a>(
        &'a mut self,
        queries: &'a [EpochQuery],
    ) -> SourceCall<'a, Vec<SourceResult<Option<SourceEpochEnd>>>> {
        Box::pin(self.query_epochs(queries))
    }

    fn start_fetch<'a>(&'a mut self, request: &'a FetchRequest) -> SourceCall<'a, usize> {
        Box::pin(self.send(request))
    }

    fn finish_fetch<'a>(
        &'a mut self,
        request: &'a FetchRequest,
    ) -> SourceCall<'a, Vec<SourceResult<Fetched>>> {
        Box::pin(self.receive(&request.partitions))
    }
}
