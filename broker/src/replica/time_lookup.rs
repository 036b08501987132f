//! Finds the first record at or after a timestamp within one stored batch.

use highwater_proto::batch::{BatchError, BatchHeader};
use highwater_storage::StoredEntry;

use super::handle::PartitionHandle;
use crate::budget::BatchKey;
use crate::env::Tasks;
use crate::error::BrokerError;

/// The decompression queue of all timestamp lookups. Queues are normally named by topic, but
/// replicas do not know theirs. No topic has this name.
const QUEUE: &str = "";

/// Returns the offset and timestamp of the batch's first record whose offset is at least `start`
/// and whose timestamp is at least `timestamp_ms`.
pub(super) async fn first_in_batch(
    handle: &PartitionHandle,
    entry: StoredEntry,
    timestamp_ms: i64,
    start: u64,
) -> Result<Option<(u64, i64)>, BrokerError> {
    let internal = |error: BatchError| BrokerError::Internal(error.to_string());
    let key = BatchKey::new(handle.group(), &BatchHeader::read(&entry.payload).map_err(internal)?);
    let decompressor = handle.decompressor();
    let parts = match decompressor.try_parts(QUEUE, key, &entry.payload)? {
        Some(parts) => parts,
        None => {
            let tasks = Tasks::new(tokio::runtime::Handle::current());
            decompressor.parts(&tasks, QUEUE, key, entry.payload).await?
        }
    };
    let retained = |offset: i64| u64::try_from(offset).ok().filter(|offset| *offset >= start);
    for part in parts.iter() {
        if part.max_timestamp_ms() < timestamp_ms || retained(part.last_offset()).is_none() {
            continue;
        }
        for record in part.records().map_err(internal)? {
            let record = record.map_err(internal)?;
            if record.timestamp_ms >= timestamp_ms
                && let Some(offset) = retained(record.offset)
            {
                return Ok(Some((offset, record.timestamp_ms)));
            }
        }
    }
    Ok(None)
}
