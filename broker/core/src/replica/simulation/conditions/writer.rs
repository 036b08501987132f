//! A client that competes with others for offsets, fences and idempotency keys.

use std::rc::Rc;
use std::time::Duration;

use highwater_wire::v1::FenceClaim;
use rand::RngExt;

use super::oracle::Oracle;
use super::{Batch, Identity, Reply, Request, WRITERS};
use crate::error::{BrokerError, ConditionError};
use crate::replica::Expectations;
use crate::replica::simulation::{Cluster, Phase};

/// The time after which requests are sent again, in milliseconds.
const RETRY_MS: std::ops::Range<u64> = 100..250;
/// The pause between two rounds, in milliseconds.
const THINK_MS: std::ops::Range<u64> = 5..150;
/// For how long all writers use the same idempotency key, in milliseconds.
const KEY_LIFETIME_MS: u128 = 2_000;

/// Works in rounds: a claim, a keyed batch, or up to three pipelined batches.
#[derive(Debug, Default)]
pub(super) struct Writer {
    index: usize,
    /// The number of rejected rounds. Each starts a new producer epoch.
    rejections: usize,
    sequence: i32,
    /// The end of the partition, as far as the writer knows.
    next_offset: u64,
    claim: Option<FenceClaim>,
    /// The requests of the round that have no final response yet.
    pending: Vec<Request>,
    due_at: Duration,
    is_served_after_healing: bool,
}

impl Writer {
    pub(super) fn new(index: usize) -> Self {
        Self { index, ..Self::default() }
    }

    pub(super) fn is_finished(&self, phase: Phase) -> bool {
        match phase {
            Phase::Draining => self.pending.is_empty(),
            _ => self.is_served_after_healing,
        }
    }

    /// Returns the requests to send now: those of a new round, or the pending ones again.
    pub(super) fn due_requests(
        &mut self,
        cluster: &mut Cluster<'_>,
        oracle: &mut Oracle,
    ) -> Vec<Request> {
        if cluster.now() < self.due_at {
            return Vec::new();
        }
        if self.pending.is_empty() && cluster.phase() != Phase::Draining {
            self.pending = self.next_round(cluster, oracle);
        }
        self.due_at = cluster.after(RETRY_MS);
        self.pending.clone()
    }

    fn next_round(&mut self, cluster: &mut Cluster<'_>, oracle: &mut Oracle) -> Vec<Request> {
        let key = cluster.now().as_millis() / KEY_LIFETIME_MS;
        let random = cluster.random();
        if self.claim.is_none() && random.random_ratio(1, 4) {
            // Two writers share each fence.
            return vec![Request::Claim(format!("fence {}", self.index % 2))];
        }
        let fence = self.claim.clone().filter(|_| random.random_ratio(2, 3));
        let mut offset = random.random_ratio(2, 3).then_some(self.next_offset);
        let is_keyed = random.random_ratio(1, 4);
        let batches = if is_keyed { 1 } else { random.random_range(1..=3) };
        let mut round = Vec::new();
        for _ in 0..batches {
            let records: u32 = random.random_range(1..=3);
            let identity = match is_keyed {
                true => Identity::Key(key.to_string()),
                false => self.take_sequence(records),
            };
            let expected = Expectations { offset, fence: fence.clone() };
            round.push(Request::Append(oracle.register(Batch {
                id: 0,
                records,
                identity,
                expected,
            })));
            offset = offset.map(|offset| offset + u64::from(records));
        }
        round
    }

    fn take_sequence(&mut self, records: u32) -> Identity {
        const EPOCHS: usize = 100;
        let id =
            i64::try_from(self.index + self.rejections / EPOCHS * WRITERS).expect("it is small");
        let epoch = i16::try_from(self.rejections % EPOCHS).expect("it is small");
        let sequence = self.sequence;
        self.sequence += records.cast_signed();
        Identity::Producer { id, epoch, sequence }
    }

    pub(super) fn receive(
        &mut self,
        cluster: &mut Cluster<'_>,
        request: &Request,
        result: Result<Reply, Rc<BrokerError>>,
    ) {
        let is_same = |pending: &Request| match (pending, request) {
            (Request::Append(pending), Request::Append(batch)) => pending.id == batch.id,
            (Request::Claim(_), Request::Claim(_)) => true,
            _ => false,
        };
        let Some(position) = self.pending.iter().position(is_same) else { return };
        match (self.pending[position].clone(), result.as_ref().map_err(|error| &**error)) {
            (Request::Claim(name), Ok(Reply::Claimed(claimed))) => {
                cluster.count("fences claimed");
                self.claim = Some(FenceClaim { name, epoch: claimed.epoch });
                self.next_offset = claimed.next_offset;
                self.pending.clear();
            }
            (Request::Append(batch), Ok(Reply::Appended(appended))) => {
                cluster.count(match (&batch.identity, appended.duplicate) {
                    (Identity::Key(_), true) => "duplicates: by key",
                    (Identity::Producer { .. }, true) => "duplicates: by sequence",
                    (_, false) if batch.expected.offset.is_some() => {
                        "batches at their expected offset"
                    }
                    (_, false) => "batches without an expected offset",
                });
                self.next_offset =
                    self.next_offset.max(appended.base_offset + u64::from(batch.records));
                self.is_served_after_healing |= cluster.phase() != Phase::Faulty;
                self.pending.remove(position);
            }
            (_, Err(BrokerError::Condition(error))) => {
                cluster.count(error.reason().as_str());
                match error {
                    ConditionError::WrongOffset { next_offset, .. } => {
                        self.next_offset = *next_offset
                    }
                    ConditionError::WriterFenced { .. } => self.claim = None,
                    _ => {}
                }
                (self.rejections, self.sequence) = (self.rejections + 1, 0);
                self.pending.clear();
            }
            // Any other error, also for a batch that overtook its predecessor, is retried.
            _ => return,
        }
        if self.pending.is_empty() {
            self.due_at = cluster.after(THINK_MS);
        }
    }
}
