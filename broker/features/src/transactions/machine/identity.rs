//! What the coordinator keeps for every transactional ID, idle or not: its producer and how that
//! last changed. There may be millions of these, so they own no allocation.

use highwater_wire::internal::EpochChange;

use super::Millis;
use crate::error::{BrokerError, TransactionErrorKind};
use crate::replica::{Outcome, ProducerEpoch};

/// The epoch that no producer is given, so that a marker can always fence the one before it.
const EXHAUSTED_EPOCH: i16 = i16::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) producer: ProducerEpoch,
    /// The producer before the last change of epoch, which may retry its request or recover. It is
    /// cleared when the next transaction starts, or another producer takes over.
    pub(super) previous: Option<(ProducerEpoch, EpochChange)>,
    /// The last epoch of this producer ID that a commit ended. It outlives `previous`.
    pub(super) committed_epoch: Option<i16>,
    /// The outcome of the last transaction since the last initialization.
    pub(super) last_outcome: Option<Outcome>,
    pub(super) timeout_ms: u32,
    /// The number of transactions started, and so that of the latest one.
    pub(super) transaction_number: u64,
    pub(super) changed: Millis,
}

impl Identity {
    pub(super) fn new(producer_id: i64, timeout_ms: u32) -> Self {
        Self {
            producer: ProducerEpoch { id: producer_id, epoch: 0 },
            previous: None,
            committed_epoch: None,
            last_outcome: None,
            timeout_ms,
            transaction_number: 0,
            changed: 0,
        }
    }

    /// Whether `producer` may write.
    pub(super) fn is_current(&self, producer: ProducerEpoch) -> bool {
        producer == self.producer && producer.epoch != EXHAUSTED_EPOCH
    }

    /// Returns why `producer` was replaced, if it is the previous one.
    pub(super) fn change_of(&self, producer: ProducerEpoch) -> Option<EpochChange> {
        self.previous.filter(|(previous, _)| *previous == producer).map(|(_, change)| change)
    }

    /// Whether this may replace `before`: neither the transaction number nor a producer ID's epoch
    /// ever decreases.
    pub(super) fn may_follow(&self, before: &Self) -> bool {
        let is_new_id = self.producer.id != before.producer.id;
        self.transaction_number >= before.transaction_number
            && (is_new_id || self.producer.epoch >= before.producer.epoch)
    }

    /// Returns the time at which a transaction times out.
    pub(super) fn deadline(&self, started: Millis) -> Millis {
        started + Millis::from(self.timeout_ms)
    }

    /// Fences the current producer, and returns the producer of the markers that do so.
    pub(super) fn bump_epoch(&mut self, change: Option<EpochChange>) -> ProducerEpoch {
        self.previous = change.map(|change| (self.producer, change));
        self.producer.epoch = self.producer.epoch.saturating_add(1);
        self.producer
    }

    /// Fences every producer that has ever had this producer ID.
    pub(super) fn retire_producer_id(&mut self) {
        self.producer.epoch = EXHAUSTED_EPOCH;
        self.previous = None;
        self.committed_epoch = None;
    }

    /// Returns the producer to give to the client. If the epochs have run out, it switches to
    /// `spare_id`, and returns `None` without one.
    pub(super) fn usable_producer(&mut self, spare_id: Option<i64>) -> Option<ProducerEpoch> {
        if self.producer.epoch == EXHAUSTED_EPOCH {
            self.producer = ProducerEpoch { id: spare_id?, epoch: 0 };
            self.committed_epoch = None;
        }
        Some(self.producer)
    }

    /// Returns the error for a request from a producer that is not current.
    pub(super) fn stale_error(&self, name: &str, producer: ProducerEpoch) -> BrokerError {
        let aborted = |cause: &str| {
            TransactionErrorKind::Aborted.error(format!("transaction '{name}' was aborted {cause}"))
        };
        let is_known = producer.id == self.producer.id
            || self.previous.is_some_and(|(previous, _)| previous.id == producer.id);
        match self.change_of(producer) {
            Some(EpochChange::TimedOut) => {
                aborted(&format!("because it exceeded its timeout of {} ms", self.timeout_ms))
            }
            Some(EpochChange::Aborted) => {
                aborted("by an operator, or because its consumer left the group")
            }
            _ if is_known => self.fenced_error(name, producer),
            _ => TransactionErrorKind::Unknown.error(format!(
                "transaction '{name}' belongs to producer {}, not to producer {}",
                self.producer.id, producer.id
            )),
        }
    }

    pub(super) fn fenced_error(&self, name: &str, producer: ProducerEpoch) -> BrokerError {
        TransactionErrorKind::Fenced.error(format!(
            "producer {} with epoch {} is fenced: transaction '{name}' now belongs to producer {} \
             with epoch {}",
            producer.id, producer.epoch, self.producer.id, self.producer.epoch
        ))
    }
}
