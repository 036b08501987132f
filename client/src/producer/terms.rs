//! What accompanies an atomic or conditional batch from its queue to its outcome.

use std::sync::Arc;

use highwater_wire::v1;

use super::completion::Completion;
use crate::error::{Refusal, SendError};

/// The terms on which a batch is sent.
#[derive(Debug)]
pub(crate) struct BatchTerms {
    pub(super) conditions: v1::PublishConditions,
    /// The partition's previous batch, if this one expects the offset at which that one ends. If
    /// that one fails, another writer's events could satisfy this one's expectation by chance.
    pub(super) predecessor: Option<Arc<Completion>>,
}

impl BatchTerms {
    /// Whether the batch has an idempotency key, and therefore consumes no sequence numbers.
    pub(super) fn is_keyed(&self) -> bool {
        self.conditions.idempotency_key.is_some()
    }

    /// Returns this batch's error if its predecessor has failed.
    pub(super) fn inherited_error(&self, may_have_been_written: bool) -> Option<SendError> {
        let refusal = self.predecessor.as_ref()?.error()?.refusal().cloned();
        let refusal = refusal.unwrap_or_else(|| Refusal::connection("an earlier batch failed"));
        Some(SendError::Refused { refusal, may_have_been_written })
    }
}

/// The conditions of one batch, as the application states them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Conditions {
    pub(super) expected_offset: Option<i64>,
    pub(super) fence: Option<String>,
    pub(super) idempotency_key: Option<String>,
    /// Whether a repeat of the key is a duplicate whatever its contents.
    pub(super) first_wins: bool,
    /// A hash of the contents, or 0 if they are not compared.
    pub(super) fingerprint: u32,
}
