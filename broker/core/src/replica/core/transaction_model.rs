//! A simple model of a partition with transactions: the proposals of its producers, the response
//! that each must get, and the outcome of every record.

use std::collections::BTreeMap;

use highwater_wire::batch::{BatchBuilder, BatchHeader, Compression};
use highwater_wire::v1::Acks;
use rand::RngExt;
use rand::rngs::SmallRng;

use super::{Conditions, ProposalBody};
use crate::replica::state::aborted_index::AbortedTransaction;
use crate::replica::state::marker::{Marker, Outcome, ProducerEpoch, Verification};

pub(super) const PRODUCERS: i64 = 4;
/// This producer writes like a group coordinator, without sequence numbers.
const WITHOUT_SEQUENCE: i64 = 0;
const KEYS: u8 = 12;

/// What occupies an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Item {
    Record { key: u8, producer_id: Option<i64> },
    Marker { producer_id: i64, outcome: Outcome },
}

/// The response that a proposal must get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expected {
    Appended(u64),
    Duplicate(u64),
    Rejected(&'static str),
}

/// A batch that a producer sends.
#[derive(Clone, Debug)]
pub(super) struct Write {
    /// `None` for a batch outside of any transaction.
    pub(super) producer: Option<ProducerEpoch>,
    pub(super) sequence: i32,
    pub(super) keys: Vec<u8>,
    /// The number of the transaction that the coordinator has confirmed.
    pub(super) verified: Option<u64>,
}

impl Write {
    pub(super) fn proposal(&self, now_ms: i64) -> ProposalBody {
        let mut builder = BatchBuilder::new(Compression::None);
        if let Some(producer) = self.producer {
            builder.set_producer(producer.id, producer.epoch, self.sequence);
            builder.set_transactional(true);
        }
        for key in &self.keys {
            builder.push(now_ms, Some(&[*key]), Some(&[7; 40]), &[]).unwrap();
        }
        let batch = builder.build().unwrap();
        let header = BatchHeader::read(&batch).unwrap();
        let verified =
            |transaction_number| Verification { transaction_number, requested_at_offset: 0 };
        let verification = self.verified.map(verified);
        let conditions = Conditions { verification, ..Conditions::default() };
        ProposalBody::Batch { batch, header, acks: Acks::QuorumFsync, conditions }
    }
}

pub(super) fn marker_proposal(marker: Marker, orphan_at: Option<u64>) -> ProposalBody {
    ProposalBody::Marker { marker, orphan_at, leader_epoch: None }
}

#[derive(Clone, Debug, Default)]
struct Producer {
    epoch: i16,
    sequence: i32,
    /// How many transactions its coordinator has ended.
    ended: u64,
    open_at: Option<u64>,
    last_batch: Option<(Write, u64)>,
    last_marker_offset: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    /// By offset.
    pub(super) items: Vec<Item>,
    producers: BTreeMap<i64, Producer>,
}

impl Model {
    pub(super) fn end_offset(&self) -> u64 {
        self.items.len() as u64
    }

    /// Draws a proposal, and applies it if it is valid.
    pub(super) fn propose(
        &mut self,
        random: &mut SmallRng,
        now_ms: i64,
    ) -> (ProposalBody, Expected) {
        let id = random.random_range(0..PRODUCERS);
        let keys: Vec<u8> =
            (0..random.random_range(1..4)).map(|_| random.random_range(0..KEYS)).collect();
        let outcome = if random.random() { Outcome::Commit } else { Outcome::Abort };
        let offset = self.end_offset();
        let state = self.producers.entry(id).or_default();
        let producer = ProducerEpoch { id, epoch: state.epoch };
        let sequence = if id == WITHOUT_SEQUENCE { -1 } else { state.sequence };
        let mut write = Write { producer: Some(producer), sequence, keys, verified: None };
        let marker =
            Marker { producer, outcome, coordinator_epoch: 1, transaction_number: state.ended };
        match (random.random_range(0..20), state.open_at, &state.last_batch) {
            (0..6, ..) => return self.end(id, outcome, random.random()),
            (6, _, Some((original, at))) if id != WITHOUT_SEQUENCE => {
                let expected = match original.producer == Some(producer) {
                    true if *at >= state.last_marker_offset => Expected::Duplicate(*at),
                    // Its transaction was aborted without the coordinator, which still confirms it.
                    true if original.verified > Some(state.ended) => {
                        Expected::Rejected("OUT_OF_ORDER_SEQUENCE")
                    }
                    true => Expected::Rejected("INVALID_TRANSACTION_STATE"),
                    false => Expected::Rejected("PRODUCER_FENCED"),
                };
                return (original.proposal(now_ms), expected);
            }
            (7, ..) if state.ended > 0 => {
                write.verified = Some(state.ended);
                return (write.proposal(now_ms), Expected::Rejected("INVALID_TRANSACTION_STATE"));
            }
            (8, None, _) => {
                return (write.proposal(now_ms), Expected::Rejected("INVALID_TRANSACTION_STATE"));
            }
            (9, ..) if state.ended > 0 => {
                return (
                    marker_proposal(marker, None),
                    Expected::Duplicate(state.last_marker_offset),
                );
            }
            (10, Some(first_offset), _) => {
                (state.open_at, state.last_marker_offset) = (None, offset);
                self.items.push(Item::Marker { producer_id: id, outcome });
                return (marker_proposal(marker, Some(first_offset)), Expected::Appended(offset));
            }
            (11..13, ..) => write.producer = None,
            _ => {
                write.verified = state.open_at.is_none().then_some(state.ended + 1);
                state.open_at.get_or_insert(offset);
                state.sequence += i32::try_from(write.keys.len()).unwrap();
                state.last_batch = Some((write.clone(), offset));
            }
        }
        let producer_id = write.producer.map(|producer| producer.id);
        self.items.extend(write.keys.iter().map(|&key| Item::Record { key, producer_id }));
        (write.proposal(now_ms), Expected::Appended(offset))
    }

    /// Ends a producer's transaction, which may have no records here.
    pub(super) fn end(
        &mut self,
        id: i64,
        outcome: Outcome,
        bumps_epoch: bool,
    ) -> (ProposalBody, Expected) {
        let offset = self.end_offset();
        let state = self.producers.entry(id).or_default();
        if bumps_epoch {
            (state.epoch, state.sequence) = (state.epoch + 1, 0);
        }
        (state.ended, state.open_at, state.last_marker_offset) = (state.ended + 1, None, offset);
        self.items.push(Item::Marker { producer_id: id, outcome });
        let producer = ProducerEpoch { id, epoch: state.epoch };
        let marker =
            Marker { producer, outcome, coordinator_epoch: 1, transaction_number: state.ended };
        (marker_proposal(marker, None), Expected::Appended(offset))
    }

    /// Returns the transactions as a replica with this high watermark knows them.
    pub(super) fn outcomes(&self, high_watermark: u64) -> Outcomes {
        let mut outcomes = Outcomes::default();
        let mut open: BTreeMap<i64, Vec<u64>> = BTreeMap::new();
        for (offset, item) in (0..high_watermark).zip(&self.items) {
            match *item {
                Item::Record { producer_id: None, .. } => {}
                Item::Record { producer_id: Some(id), .. } => {
                    open.entry(id).or_default().push(offset)
                }
                Item::Marker { producer_id, outcome } => {
                    let records = open.remove(&producer_id).unwrap_or_default();
                    outcomes.ended_by.extend(records.iter().map(|at| (*at, (offset, outcome))));
                    if let (Outcome::Abort, Some(&first_offset)) = (outcome, records.first()) {
                        let aborted =
                            AbortedTransaction { producer_id, first_offset, marker_offset: offset };
                        outcomes.aborted.push(aborted);
                    }
                }
            }
        }
        outcomes.aborted.sort_by_key(|aborted| aborted.first_offset);
        outcomes.open_from = open.values().map(|records| records[0]).collect();
        outcomes.open_from.sort_unstable();
        outcomes
    }
}

#[derive(Debug, Default)]
pub(super) struct Outcomes {
    /// The offset and outcome of the marker of each transactional record that has one.
    pub(super) ended_by: BTreeMap<u64, (u64, Outcome)>,
    /// By first offset.
    pub(super) aborted: Vec<AbortedTransaction>,
    /// The first offsets of the open transactions, ascending.
    pub(super) open_from: Vec<u64>,
}

impl Outcomes {
    pub(super) fn is_aborted(&self, offset: u64) -> bool {
        matches!(self.ended_by.get(&offset), Some((_, Outcome::Abort)))
    }
}
