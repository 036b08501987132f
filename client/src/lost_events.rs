//! The gaps that a salvage leaves, as a reader meets them.

use std::fmt;
use std::ops::Range;

use bytes::Bytes;
use highwater_wire::batch::{BatchHeader, is_loss};

/// Offsets that a reader skips because their events were damaged, and could not be recovered.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LostEvents {
    /// The topic's name.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The offsets. Never empty.
    pub offsets: Range<i64>,
}

impl fmt::Display for LostEvents {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, partition, offsets: Range { start, end } } = self;
        write!(formatter, "partition {partition} of '{topic}' has lost ")?;
        match end - start {
            1 => write!(formatter, "the event at offset {start} to damage"),
            _ => write!(formatter, "the events at offsets {start} to {} to damage", end - 1),
        }
    }
}

/// Reports the losses among the `batches` that a reader has fetched from offset `from`. Without a
/// `listener`, it returns them.
#[inline]
pub(crate) fn report(
    listener: Option<fn(&LostEvents)>,
    topic: &str,
    partition: u32,
    from: i64,
    batches: &[Bytes],
) -> Vec<LostEvents> {
    let mut unreported = Vec::new();
    let losses = batches.iter().filter(|batch| is_loss(batch));
    for header in losses.filter_map(|batch| BatchHeader::read(batch).ok()) {
        let offsets = header.base_offset.max(from)..header.last_offset() + 1;
        let lost = LostEvents { topic: topic.to_owned(), partition, offsets };
        tracing::warn!("{lost}");
        match listener {
            Some(listener) => listener(&lost),
            None => unreported.push(lost),
        }
    }
    unreported
}
