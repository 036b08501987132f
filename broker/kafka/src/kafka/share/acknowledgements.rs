//! Decodes the partitions and acknowledgements of ShareFetch and ShareAcknowledge.

use std::ops::Range;

use super::super::wire::{ProtocolError, Reader};
use crate::error::BrokerError;
use crate::service::{Acknowledgement, PartitionAcknowledgements, SharePartition};

const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
/// From version 2 (KIP-1222).
const RENEW: i8 = 4;

/// One partition of a request.
pub(super) struct RequestPartition {
    pub(super) partition: SharePartition,
    acknowledgement_batches: Vec<AcknowledgementBatch>,
}

#[derive(Debug)]
struct AcknowledgementBatch {
    first_offset: i64,
    /// Inclusive.
    last_offset: i64,
    /// One type for all offsets, or one for each.
    acknowledge_types: Vec<i8>,
}

impl AcknowledgementBatch {
    fn read(body: &mut Reader) -> Result<Self, ProtocolError> {
        let batch = Self {
            first_offset: body.i64()?,
            last_offset: body.i64()?,
            acknowledge_types: body.list(Reader::i8)?,
        };
        body.tags().map(|()| batch)
    }
}

/// Reads a request's topics, and returns their partitions.
pub(super) fn read_partitions(body: &mut Reader) -> Result<Vec<RequestPartition>, ProtocolError> {
    let topics = body.list(|body| {
        let topic_id = body.uuid()?;
        let partitions = body.list(|body| {
            let partition = RequestPartition {
                partition: SharePartition { topic_id, index: body.i32()? },
                acknowledgement_batches: body.list(AcknowledgementBatch::read)?,
            };
            body.tags().map(|()| partition)
        })?;
        body.tags().map(|()| partitions)
    })?;
    Ok(topics.into_iter().flatten().collect())
}

impl RequestPartition {
    pub(super) fn has_acknowledgements(&self) -> bool {
        !self.acknowledgement_batches.is_empty()
    }

    pub(super) fn acknowledgements(
        &self,
        is_renew_ack: bool,
    ) -> (SharePartition, PartitionAcknowledgements) {
        let ranges = to_ranges(&self.acknowledgement_batches, is_renew_ack).map_err(|why| {
            BrokerError::InvalidArgument { field: "acknowledgements".into(), why: why.into() }
        });
        (self.partition, ranges)
    }
}

/// Validates the batches, and merges adjacent offsets of one type.
fn to_ranges(
    batches: &[AcknowledgementBatch],
    is_renew_ack: bool,
) -> Result<Vec<(Range<u64>, Acknowledgement)>, &'static str> {
    let mut ranges: Vec<(Range<u64>, Acknowledgement)> = Vec::new();
    for AcknowledgementBatch { first_offset, last_offset, acknowledge_types } in batches {
        if *first_offset < 0 || last_offset < first_offset {
            return Err("the first offset must be from 0 to the last offset");
        }
        let mut start = first_offset.unsigned_abs();
        let count = last_offset.unsigned_abs() - start + 1;
        if ranges.last().is_some_and(|(previous, _)| start < previous.end) {
            return Err("batches must ascend and must not overlap");
        }
        let offsets_per_type = match acknowledge_types.len() as u64 {
            1 => count,
            types if types == count => 1,
            _ => return Err("a batch must have one type, or one for each offset"),
        };
        for code in acknowledge_types {
            let acknowledgement = match *code {
                GAP | ACCEPT => Acknowledgement::Accept,
                RELEASE => Acknowledgement::Release,
                REJECT => Acknowledgement::Reject,
                RENEW if is_renew_ack => Acknowledgement::Renew,
                RENEW => return Err("a renewal needs version 2 and the flag IsRenewAck"),
                _ => return Err("a type is not known"),
            };
            let end = start + offsets_per_type;
            match ranges.last_mut() {
                Some((last, it)) if last.end == start && *it == acknowledgement => last.end = end,
                _ => ranges.push((start..end, acknowledgement)),
            }
            start = end;
        }
    }
    Ok(ranges)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(first_offset: i64, last_offset: i64, types: &[i8]) -> AcknowledgementBatch {
        AcknowledgementBatch { first_offset, last_offset, acknowledge_types: types.to_vec() }
    }

    #[test]
    fn adjacent_offsets_of_one_type_become_one_range() {
        let batches = [
            batch(0, 4, &[ACCEPT]),
            batch(5, 8, &[GAP, RELEASE, RELEASE, REJECT]),
            batch(10, 10, &[REJECT]),
            batch(11, i64::MAX, &[RENEW]),
        ];
        let expected = [
            (0..6, Acknowledgement::Accept),
            (6..8, Acknowledgement::Release),
            (8..9, Acknowledgement::Reject),
            (10..11, Acknowledgement::Reject),
            (11..1 << 63, Acknowledgement::Renew),
        ];
        assert_eq!(to_ranges(&batches, true).unwrap(), expected);
    }

    #[test]
    fn malformed_batches_are_rejected() {
        for batches in [
            &[batch(-1, 0, &[ACCEPT])][..],
            &[batch(2, 1, &[ACCEPT])],
            &[batch(0, 0, &[])],
            &[batch(0, 2, &[ACCEPT, ACCEPT])],
            &[batch(0, 0, &[5])],
            &[batch(0, 0, &[RENEW])],
            &[batch(0, 2, &[ACCEPT]), batch(2, 3, &[ACCEPT])],
        ] {
            assert!(to_ranges(batches, false).is_err(), "{batches:?}");
        }
    }
}
