//! Pauses of a coordinator's commits, during which a backup takes its cut (ADR 25).
//!
//! Pauses are not stored. The backup detects a lost one by the count of commits.

use std::time::Duration;

use super::{Machine, Now, millis};
use crate::error::BrokerError;
use crate::replica::Outcome;

/// The longest pause, in case the backup dies.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The most concurrent pauses.
pub(super) const PAUSES_MAX: usize = 64;

impl<T> Machine<T> {
    /// Makes requests to commit wait. Repeating the call does not extend the pause.
    pub(crate) fn pause_commits(&mut self, now: Now, id: u64) -> Result<(), BrokerError> {
        if self.pauses.len() >= PAUSES_MAX && !self.pauses.contains_key(&id) {
            let (what, limit) = ("the number of concurrent backups", PAUSES_MAX.to_string());
            return Err(BrokerError::Overloaded { what, limit });
        }
        self.pauses.entry(id).or_insert(millis(now.monotonic + PAUSE_MAX));
        Ok(())
    }

    /// Ends a pause. If it was the last, the waiting commits proceed.
    pub(crate) fn resume_commits(&mut self, now: Now, id: u64) {
        if self.pauses.remove(&id).is_none() || !self.pauses.is_empty() {
            return;
        }
        let ongoing = self.unfinished.values_mut().filter(|it| it.decision.is_none());
        let waiting: Vec<_> = ongoing.flat_map(|it| std::mem::take(&mut it.waiting)).collect();
        for request in waiting {
            self.attempt(now, request);
        }
    }

    pub(super) fn expire_pauses(&mut self, now: Now) {
        while let Some((&id, _)) = self.pauses.iter().find(|it| *it.1 <= millis(now.monotonic)) {
            self.resume_commits(now, id);
        }
    }

    /// Returns the number of commits that this machine has decided.
    pub(crate) fn commits(&self) -> u64 {
        self.commits
    }

    /// Whether a committed transaction may still lack a marker.
    pub(crate) fn is_committing(&self) -> bool {
        self.unfinished.values().any(|it| matches!(it.decision, Some((_, Outcome::Commit))))
    }
}
