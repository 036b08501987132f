//! Checks a batch's conditions on the leader, against the log and the proposals drafted so far.
//! Followers never check them, so replicas cannot diverge.
//!
//! A failed condition reveals the state of the log, so it is a read. Its error is deferred until
//! that state is committed and leadership is confirmed (`reads.rs`). Otherwise a deposed leader, or
//! one whose last entry is later truncated, would report a state that never existed.

use highwater_wire::batch::{BatchError, BatchHeader};
use highwater_wire::v1::FenceClaim;

use super::{Conditions, Core, Effects};
use crate::error::{BrokerError, ConditionError};
use crate::replica::state::keyed_batches::is_keyed;
use crate::replica::state::transactions::EntryPosition;

/// Maximum deferred errors per partition. They accumulate while a leader has a majority that
/// cannot commit, as when the followers' disks are full.
const DEFERRED_ERRORS_MAX: usize = 10_000;

/// What a writer requires of the log before its batch is appended.
#[derive(Clone, Debug, Default)]
pub struct Expectations {
    /// The offset that the first record must get.
    pub offset: Option<u64>,
    /// The claim that must be its fence's newest.
    pub fence: Option<FenceClaim>,
}

/// An error that describes the log as of the entry at `index`.
#[derive(Debug)]
pub(super) struct DeferredError {
    pub(super) token: u64,
    pub(super) index: u64,
    pub(super) error: BrokerError,
}

impl Core {
    /// Checks a batch that would be appended at `next_offset`. Returns the original if it is a
    /// duplicate: that takes precedence, because the original has made the expectations false.
    pub(super) fn check_expectations(
        &self,
        header: &BatchHeader,
        conditions: &Conditions,
        expected: &Expectations,
        next_offset: u64,
    ) -> Result<Option<EntryPosition>, BrokerError> {
        let original = self.find_original(header, conditions)?;
        if original.is_some() {
            return Ok(original);
        }
        if let Some(claim) = &expected.fence {
            self.derived.fences.check(claim)?;
        }
        match expected.offset {
            Some(expected) if expected != next_offset => {
                Err(ConditionError::WrongOffset { expected, next_offset }.into())
            }
            _ => Ok(None),
        }
    }

    /// Returns the original of a batch with [`Conditions::is_retry_only`].
    pub(super) fn require_original(
        &self,
        header: &BatchHeader,
        conditions: &Conditions,
    ) -> Result<EntryPosition, BrokerError> {
        use BrokerError::{OutOfOrderSequence, UnknownProducer};
        match self.find_original(header, conditions) {
            Ok(Some(original)) => Ok(original),
            Ok(None) | Err(OutOfOrderSequence { .. } | UnknownProducer { .. }) => {
                let (value, problem) = (header.base_sequence.into(), "the batch is not a retry");
                Err(BatchError::InvalidField { field: "base sequence", value, problem }.into())
            }
            Err(error) => Err(error),
        }
    }

    fn find_original(
        &self,
        header: &BatchHeader,
        conditions: &Conditions,
    ) -> Result<Option<EntryPosition>, BrokerError> {
        match is_keyed(header) {
            true => self.find_keyed(header),
            false => self.check_producer(header, conditions),
        }
    }

    fn find_keyed(&self, header: &BatchHeader) -> Result<Option<EntryPosition>, BrokerError> {
        if let Some(original) = self.derived.keyed_batches.check(header)? {
            return Ok(Some(original));
        }
        match self.recent_keys.get(header.producer_id) {
            Some(original) => Ok(Some(original.repeated_by(header)?)),
            None => self.recent_keys.check_room().map(|()| None),
        }
    }

    /// Returns each error once its entry, which must be in the log, is committed and leadership is
    /// confirmed. If leadership is lost first, the response is `NotLeader`.
    pub(super) fn defer_errors(&mut self, errors: Vec<DeferredError>, effects: &mut Effects) {
        let mut tokens = Vec::with_capacity(errors.len());
        for deferred in errors {
            if self.reads.errors.len() < DEFERRED_ERRORS_MAX {
                tokens.push(deferred.token);
                self.reads.errors.insert(deferred.token, deferred);
            } else {
                let what = "failed conditions that wait for the partition to commit";
                let error =
                    BrokerError::Overloaded { what, limit: DEFERRED_ERRORS_MAX.to_string() };
                effects.responses.push((deferred.token, Err(error)));
            }
        }
        self.read_index(tokens, effects);
    }
}
