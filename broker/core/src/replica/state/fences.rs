//! Tracks the newest claim of each writer fence in a partition. A claim is a `Fence` entry, whose
//! payload is the fence's name and whose index is the claim's epoch.
//!
//! The state depends only on the log: replicas with the same entries have the same state.

use std::collections::BTreeMap;

use highwater_wire::conditions::check_name;
use highwater_wire::v1::FenceClaim;

use crate::error::ConditionError;
use crate::replica::envelope::MalformedEntry;

/// Maximum fences per partition. The one whose newest claim is oldest is evicted first.
pub(crate) const FENCES_MAX: usize = 1_000;

/// The epoch of each fence's newest claim, by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Fences {
    epochs: BTreeMap<String, u64>,
    /// Proposed claims that are not in the log yet. Empty between calls to `Core::propose`.
    staged: BTreeMap<String, u64>,
}

impl Fences {
    /// Checks that `claim` is its fence's newest.
    pub(crate) fn check(&self, claim: &FenceClaim) -> Result<(), ConditionError> {
        let FenceClaim { name, epoch } = claim;
        match self.staged.get(name).or_else(|| self.epochs.get(name)) {
            Some(newest) if newest == epoch => Ok(()),
            Some(&newest) if newest > *epoch => {
                Err(ConditionError::WriterFenced { fence: name.clone(), epoch: *epoch, newest })
            }
            _ => Err(ConditionError::UnknownFence { fence: name.clone(), epoch: *epoch }),
        }
    }

    /// Includes a proposed claim in the checks of later batches, until [`Fences::unstage`].
    pub(crate) fn stage(&mut self, name: String, epoch: u64) {
        self.staged.insert(name, epoch);
    }

    /// Clears the staged claims, which by now have been either recorded or dropped.
    #[inline]
    pub(crate) fn unstage(&mut self) {
        if !self.staged.is_empty() {
            self.staged.clear();
        }
    }

    /// Records a claim that is in the log.
    pub(crate) fn record(&mut self, name: &str, epoch: u64) {
        self.epochs.insert(name.to_owned(), epoch);
        if self.epochs.len() > FENCES_MAX {
            let oldest = self.epochs.values().min().copied();
            self.epochs.retain(|_, epoch| Some(*epoch) != oldest);
        }
    }

    /// Panics unless this can be the state of a log that ends at `last_index`, with nothing staged.
    #[cfg(any(test, feature = "test-util"))]
    pub(crate) fn check_invariants(&self, last_index: u64) {
        assert!(self.staged.is_empty() && self.epochs.len() <= FENCES_MAX);
        assert!(self.epochs.values().all(|epoch| *epoch <= last_index));
    }

    pub(crate) fn to_proto(&self) -> BTreeMap<String, u64> {
        self.epochs.clone()
    }

    pub(crate) fn from_proto(epochs: &BTreeMap<String, u64>) -> Self {
        Self { epochs: epochs.clone(), staged: BTreeMap::new() }
    }
}

/// Returns the name that the `Fence` entry at `index` claims.
pub(crate) fn decode_claim(index: u64, payload: &[u8]) -> Result<&str, MalformedEntry> {
    let malformed = |why: &str| MalformedEntry { index, why: format!("the fence's name {why}") };
    let name = std::str::from_utf8(payload).map_err(|_| malformed("is not UTF-8"))?;
    check_name(name).map_err(|why| malformed(&why))?;
    Ok(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(fences: &Fences, name: &str, epoch: u64) -> Result<(), &'static str> {
        fences
            .check(&FenceClaim { name: name.to_owned(), epoch })
            .map_err(|error| error.reason().as_str())
    }

    #[test]
    fn fence_with_the_oldest_claim_is_evicted() {
        let (mut fences, full) = (Fences::default(), FENCES_MAX as u64);
        for epoch in 1..=full {
            fences.record(&epoch.to_string(), epoch);
        }
        fences.record("1", full + 1);
        fences.record("new", full + 2);
        assert_eq!(check(&fences, "1", 1), Err("WRITER_FENCED"));
        assert_eq!(check(&fences, "1", full + 1), Ok(()));
        assert_eq!(check(&fences, "2", 2), Err("UNKNOWN_FENCE"));
        assert_eq!(check(&fences, "3", 3), Ok(()));
        assert_eq!(check(&fences, "3", 4), Err("UNKNOWN_FENCE"), "that epoch was never issued");
        assert_eq!(Fences::from_proto(&fences.to_proto()), fences);
    }

    #[test]
    fn claim_without_a_valid_name_is_malformed() {
        assert_eq!(decode_claim(7, b"writer"), Ok("writer"));
        for payload in [&b""[..], b"\xff", &[b'a'; 256]] {
            assert_eq!(decode_claim(7, payload).unwrap_err().index, 7);
        }
    }
}
