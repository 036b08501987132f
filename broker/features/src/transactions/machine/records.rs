//! The stored form of a transactional ID: one record in `__transactions`, keyed by the ID.

use bytes::Bytes;
use highwater_wire::internal::{TransactionRecord, UnfinishedTransaction};
use prost::Message;

use super::identity::Identity;
use super::{Machine, Millis, Now, Unfinished, millis};
use crate::error::BrokerError;
use crate::replica::{Outcome, ProducerEpoch};

/// The first byte of an ID's key. Records with other keys are ignored.
const NAME_KEY: u8 = 1;

impl<T> Machine<T> {
    /// Returns an ID's record, which is a tombstone if the ID has expired.
    pub(super) fn encode(&self, now: Now, name: &str) -> (Bytes, Option<Bytes>) {
        if let Some(transaction) = self.unfinished.get(name) {
            // A tombstone would lose the transaction, and only `last_outcome` stores its decision.
            let identity = self.identities.get(name).expect("a transaction has an identity");
            assert!(
                transaction
                    .decision
                    .is_none_or(|(_, outcome)| identity.last_outcome == Some(outcome)),
                "the stored outcome of '{name}' would differ from its markers (T3)"
            );
        }
        let record = self.identities.get(name).map(|identity| TransactionRecord {
            producer: Some(identity.producer.into()),
            previous: identity.previous.map(|(producer, _)| producer.into()),
            epoch_change: identity.previous.map(|(_, change)| change).unwrap_or_default().into(),
            committed_epoch: identity.committed_epoch.map(|it| it.cast_unsigned().into()),
            timeout_ms: identity.timeout_ms,
            transaction_number: identity.transaction_number,
            last_committed: identity.last_outcome.map(|outcome| outcome == Outcome::Commit),
            unfinished: self.unfinished.get(name).map(|transaction| UnfinishedTransaction {
                participants: transaction.participants.iter().copied().collect(),
                metadata_index: transaction.metadata_index,
                started_at_ms: transaction.started_at_ms,
                open_ms: millis(now.monotonic).abs_diff(transaction.started),
                is_abort_only: transaction.is_abort_only,
                marker_producer: transaction.decision.map(|(producer, _)| producer.into()),
            }),
            written_at_ms: now.wall_ms,
            coordinator_epoch: self.coordinator_epoch,
        });
        let key = [&[NAME_KEY], name.as_bytes()].concat();
        (key.into(), record.map(|record| record.encode_to_vec().into()))
    }

    /// Applies a committed record. Fails if it is malformed, because skipping it could reverse an
    /// outcome.
    pub(crate) fn restore(
        &mut self,
        now: Now,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), BrokerError> {
        let Some(name) = key.strip_prefix(&[NAME_KEY]) else { return Ok(()) };
        let name = &*String::from_utf8_lossy(name);
        self.unfinished.remove(name);
        let Some(value) = value else {
            self.identities.remove(name);
            return Ok(());
        };
        let malformed =
            || BrokerError::Internal(format!("the record of transaction '{name}' is malformed"));
        let record = TransactionRecord::decode(value).map_err(|_| malformed())?;
        let (mut identity, mut transaction) = decode(now, &record).ok_or_else(malformed)?;
        if record.coordinator_epoch < self.recovery_epoch {
            // Later records may be lost, so the partitions may know higher epochs than this.
            identity.retire_producer_id();
            // No producer can commit an ongoing transaction now, so its readers need not wait.
            if let Some(ongoing) = transaction.as_mut().filter(|it| it.decision.is_none()) {
                ongoing.decision = Some((identity.producer, Outcome::Abort));
                identity.last_outcome = Some(Outcome::Abort);
                self.changed.insert(name.into());
            }
        }
        self.identities.insert(name.into(), identity);
        self.unfinished.extend(transaction.map(|transaction| (name.into(), transaction)));
        Ok(())
    }
}

fn decode<T>(now: Now, record: &TransactionRecord) -> Option<(Identity, Option<Unfinished<T>>)> {
    let producer = |stored| ProducerEpoch::try_from(stored).ok();
    // Only the time since the write depends on wall clocks, and it never extends a timeout.
    let written: Millis =
        millis(now.monotonic) - now.wall_ms.saturating_sub(record.written_at_ms).max(0);
    let identity = Identity {
        producer: producer(record.producer?)?,
        previous: match record.previous {
            Some(previous) => Some((producer(previous)?, record.epoch_change())),
            None => None,
        },
        committed_epoch: record.committed_epoch.map(i16::try_from).transpose().ok()?,
        last_outcome: record.last_committed.map(Outcome::from_is_commit),
        timeout_ms: record.timeout_ms,
        transaction_number: record.transaction_number,
        changed: written,
    };
    let Some(stored) = &record.unfinished else { return Some((identity, None)) };
    let transaction = Unfinished {
        participants: stored.participants.iter().copied().collect(),
        metadata_index: stored.metadata_index,
        started: written.checked_sub_unsigned(stored.open_ms)?,
        started_at_ms: stored.started_at_ms,
        is_abort_only: stored.is_abort_only,
        decision: match stored.marker_producer {
            Some(marker_producer) => Some((producer(marker_producer)?, identity.last_outcome?)),
            None => None,
        },
        waiting: Vec::new(),
    };
    Some((identity, Some(transaction)))
}
