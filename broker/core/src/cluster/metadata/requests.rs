//! The outcomes of recent administrative commands, so that each is applied at most once.
//!
//! A node proposes a command again when the response is lost. Applying it twice could undo a later
//! command: a repeated `AddKey` would restore a key that was revoked in between.

use std::sync::Arc;

use highwater_wire::internal::{MetadataOutcome, RequestId, RequestImage, RequestsImage};

use super::rejected;
use crate::shared_map::SharedMap;

const OUTCOMES_MAX: usize = if cfg!(test) { 16 } else { 2_048 };

/// Reason code for a command so old that it is unknown whether it was applied.
pub(crate) const REQUEST_EXPIRED: &str = "REQUEST_EXPIRED";

/// A bounded cache of request outcomes.
///
/// Invariant: `outcomes` holds every applied request whose `after_index` is at least `floor`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Requests {
    /// Outcomes by `after_index` and nonce, so the oldest comes first.
    outcomes: SharedMap<(u64, u64), Arc<MetadataOutcome>>,
    floor: u64,
}

impl Requests {
    /// Returns the outcome of a request that was already applied or is too old; `None` for a new
    /// one.
    pub(super) fn known_outcome(&self, id: &RequestId) -> Option<MetadataOutcome> {
        match self.outcomes.get(&(id.after_index, id.nonce)) {
            Some(outcome) => Some(MetadataOutcome::clone(outcome)),
            None => (id.after_index < self.floor).then(|| {
                rejected(REQUEST_EXPIRED, "the node was too far behind the cluster's metadata")
            }),
        }
    }

    pub(super) fn record(&mut self, id: &RequestId, outcome: MetadataOutcome) {
        self.outcomes.insert((id.after_index, id.nonce), Arc::new(outcome));
        let oldest = self.outcomes.keys().next().copied();
        if let Some(oldest) = oldest.filter(|_| self.outcomes.len() > OUTCOMES_MAX) {
            self.outcomes.remove(&oldest);
            self.floor = self.floor.max(oldest.0.saturating_add(1));
        }
    }

    pub(super) fn to_image(&self) -> Option<RequestsImage> {
        let requests = self.outcomes.iter().map(|((after_index, nonce), outcome)| RequestImage {
            id: Some(RequestId { after_index: *after_index, nonce: *nonce }),
            outcome: Some(MetadataOutcome::clone(outcome)),
        });
        (self.outcomes.len() > 0)
            .then(|| RequestsImage { requests: requests.collect(), floor: self.floor })
    }

    pub(super) fn from_image(image: RequestsImage) -> Self {
        let entry = |RequestImage { id, outcome }| {
            let RequestId { after_index, nonce } = id.unwrap_or_default();
            ((after_index, nonce), Arc::new(outcome.unwrap_or_default()))
        };
        Self { outcomes: image.requests.into_iter().map(entry).collect(), floor: image.floor }
    }
}
