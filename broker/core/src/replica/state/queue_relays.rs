//! The producer IDs of the relays that copy queues' dead letters. Each names its queue, so that a
//! target can forget the relays of deleted queues with a `RetireRelays` entry (ADR 49).

use std::ops::Range;

use bytes::Bytes;

use super::producers::{RELAY_EPOCH, RELAY_PRODUCER_IDS};

/// Maximum relays of queues per partition.
pub(crate) const QUEUE_RELAYS_MAX: usize = 50_000;

/// An ID is the start of `IDS`, then the owner's bits, then a serial number's.
const OWNER_BITS: u32 = 20;
const SERIAL_BITS: u32 = 40;
const IDS: Range<i64> =
    RELAY_PRODUCER_IDS.start + (1 << (OWNER_BITS + SERIAL_BITS))..RELAY_PRODUCER_IDS.end;

/// The low bits of a queue's ID. If two queues share them, their relays stay until both are deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RelayOwner(u64);

impl RelayOwner {
    pub fn of_queue(queue_id: u64) -> Self {
        Self(queue_id % (1 << OWNER_BITS))
    }

    /// Returns the owner of a producer that is a queue's relay.
    #[inline]
    pub fn of_producer(producer_id: i64, epoch: i16) -> Option<Self> {
        (epoch == RELAY_EPOCH && IDS.contains(&producer_id))
            .then(|| Self::of_queue(producer_id.cast_unsigned() >> SERIAL_BITS))
    }

    /// Converts a newly allocated producer ID to that of one of this owner's relays.
    pub fn producer_id(self, allocated: i64) -> i64 {
        self.producer_ids().start + allocated % (1 << SERIAL_BITS)
    }

    pub(crate) fn producer_ids(self) -> Range<i64> {
        let start = IDS.start + (self.0 << SERIAL_BITS).cast_signed();
        start..start + (1 << SERIAL_BITS)
    }
}

/// Encodes the payload of a `RetireRelays` entry: 8 big-endian bytes for each owner.
pub(crate) fn encode_retired(owners: &[RelayOwner]) -> Bytes {
    owners.iter().flat_map(|owner| owner.0.to_be_bytes()).collect()
}

pub(crate) fn decode_retired(payload: &[u8]) -> Result<Vec<RelayOwner>, String> {
    let (owners, []) = payload.as_chunks() else {
        return Err("the list of retired relays is truncated".to_owned());
    };
    Ok(owners.iter().map(|bytes| RelayOwner::of_queue(u64::from_be_bytes(*bytes))).collect())
}
