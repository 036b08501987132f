//! Fetches one event by its offset, even if an open transaction still hides it from consumers.

use highwater_wire::v1;

use crate::budget::Reservation;
use crate::service::Isolation;
use crate::web::caller::Caller;
use crate::web::http_error::HttpError;
use crate::web::{Web, positions};

/// A fetched record.
pub(in crate::web) struct Found {
    pub(in crate::web) record: v1::FetchedRecord,
    /// The reservation to keep until the record is sent.
    pub(in crate::web) memory: Reservation,
    /// Whether it is in or after an open transaction.
    pub(in crate::web) is_held_back: bool,
}

/// Fetches the record at `offset`.
pub(in crate::web) async fn find(
    web: &Web,
    caller: &Caller,
    topic: &str,
    partition: u32,
    offset: i64,
) -> Result<v1::FetchedRecord, HttpError> {
    Ok(find_reserved(web, caller, topic, partition, offset).await?.record)
}

/// Fetches the record at `offset`, with the reservation to keep until it is sent.
pub(in crate::web) async fn find_reserved(
    web: &Web,
    caller: &Caller,
    topic: &str,
    partition: u32,
    offset: i64,
) -> Result<Found, HttpError> {
    let fetch = v1::FetchRequest {
        topic: topic.to_owned(),
        partition,
        position: Some(positions::offset(offset)),
        records_max: 1,
        bytes_max: 1,
        ..Default::default()
    };
    let fetch = &fetch;
    let read = |isolation: Isolation| async move {
        let (fetched, memory) =
            web.service.consume().fetch(&caller.principal, fetch.clone(), isolation).await?;
        let record = fetched.records.into_iter().next().filter(|it| it.offset == offset);
        let is_held_back = isolation == Isolation::Uncommitted;
        let found = record.map(|record| Found { record, memory, is_held_back });
        Ok::<_, HttpError>((found, fetched.high_watermark))
    };
    let stable_offset = match read(Isolation::Committed).await? {
        (Some(found), _) => return Ok(found),
        (None, stable_offset) => stable_offset,
    };
    let why = match read(Isolation::Uncommitted).await?.0 {
        Some(found) if offset >= stable_offset => return Ok(found),
        Some(_) => "belongs to an aborted transaction",
        None => "does not exist or was deleted",
    };
    Err(HttpError::invalid("offset", format!("event {partition}:{offset} {why}")))
}
