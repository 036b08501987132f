//! Deletes what a partition's committed manifest does not list.
//!
//! What a commit unlists is deleted at once, if this uploader wrote it. All other garbage is found
//! by a listing, which is rare because its cost grows with the partition.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_remote::format::{Kind, Name};

use super::{Summary, Uploader};
use crate::replica::RemotePointer;
use crate::tiering::{BACKOFF, TieringError, generations};

/// The deletions that an uploader has yet to make.
#[derive(Default)]
pub(super) struct Sweep {
    /// What this step's commits have unlisted.
    unlisted: Vec<(Name, Kind)>,
    /// The monotonic time of the next listing, if there may be orphans.
    list_at: Option<Duration>,
    failures: u32,
    /// A former owner's names that are garbage although the generations have not passed them.
    disowned: BTreeSet<Name>,
}

/// What one sweep does.
#[derive(Debug, PartialEq, Eq)]
enum Task {
    /// Nothing is due, a failed sweep is backing off, or a recovery has suspended sweeps.
    Nothing,
    /// Delete what this step's commits have unlisted.
    Delete(Vec<(Name, Kind)>),
    /// List the directory, and delete all garbage in it.
    List,
}

impl Sweep {
    pub(super) fn listing_at(at: Duration) -> Self {
        Self { list_at: Some(at), ..Self::default() }
    }

    pub(super) fn add_unlisted(&mut self, names: Vec<(Name, Kind)>) {
        self.unlisted.extend(names);
    }

    pub(super) fn disown(&mut self, names: Vec<Name>) {
        self.disowned = names.into_iter().collect();
    }

    pub(super) fn list_by(&mut self, at: Duration) {
        self.list_at = Some(self.list_at.map_or(at, |planned| planned.min(at)));
    }

    /// Decides what to delete at the monotonic time `now`. It forgets the unlisted names in every
    /// case, because the listing that follows each commit finds them again.
    fn take_task(&mut self, now: Duration, trusted_time_ms: Option<i64>, after_ms: i64) -> Task {
        let unlisted = std::mem::take(&mut self.unlisted);
        // An untrusted clock cannot end a suspension.
        if trusted_time_ms.unwrap_or(0) < after_ms {
            Task::Nothing
        } else if self.list_at.take_if(|at| *at <= now).is_some() {
            Task::List
        } else if self.failures == 0 && !unlisted.is_empty() {
            Task::Delete(unlisted)
        } else {
            Task::Nothing
        }
    }

    /// Panics if garbage could be left forever after a step.
    #[cfg(test)]
    pub(super) fn check_invariants(&self, has_failed: bool) {
        assert!(self.unlisted.is_empty());
        assert!(self.list_at.is_some() || !has_failed, "a failed sweep is not repeated");
    }
}

impl Uploader {
    /// Sweeps, unless a recovery has suspended that. It backs off on its own, so that a store that
    /// rejects deletions does not stop the uploads.
    pub(super) async fn sweep(&mut self) {
        let Some(Summary { pointer, sweep_after_ms, .. }) = self.summary else { return };
        let task =
            self.sweep.take_task(self.host.now(), self.host.trusted_time_ms(), sweep_after_ms);
        let result = match task {
            Task::Nothing => return,
            Task::Delete(mut unlisted) => {
                unlisted.retain(|(name, _)| self.needs_no_grace(*name));
                self.delete(pointer, &unlisted).await
            }
            Task::List => self.delete_garbage(pointer).await,
        };
        if matches!(result, Err(TieringError::NotOwner)) {
            // That is reported once for the whole cluster.
            return self.sweep.list_by(self.host.now() + self.timing.list_delay());
        }
        if let Err(error) = &result {
            tracing::debug!(directory = self.directory.path, %error, "a sweep failed");
            self.directory.metrics.tiering_failed();
            self.sweep.failures = self.sweep.failures.saturating_add(1);
            self.sweep.list_by(self.host.now() + BACKOFF.delay_after(self.sweep.failures));
        } else {
            self.sweep.failures = 0;
        }
        self.progress.lock().sweep_error = result.err().map(|error| error.to_string());
    }

    async fn delete_garbage(&mut self, pointer: RemotePointer) -> Result<(), TieringError> {
        self.host.check_owner().await?;
        let slots = Arc::clone(&self.slots);
        let _slot = slots.manifests.acquire().await;
        let manifest = self.read_manifest(pointer.manifest).await?;
        let mut listing = self.directory.list().await?;
        let disowned: Vec<_> =
            listing.extract_if(.., |(name, _)| self.sweep.disowned.contains(name)).collect();
        let find = move || generations::garbage(pointer.manifest, &manifest, listing);
        let garbage = self.blocking(find).await?;
        let (own, inherited): (Vec<_>, Vec<_>) =
            garbage.into_iter().chain(disowned).partition(|(name, _)| self.needs_no_grace(*name));
        self.delete(pointer, &own).await?;
        self.delete_after_grace(pointer, inherited).await
    }

    pub(super) async fn delete(
        &self,
        pointer: RemotePointer,
        names: &[(Name, Kind)],
    ) -> Result<(), TieringError> {
        assert!(
            !names.contains(&(pointer.manifest, Kind::Manifest)),
            "the committed manifest would be deleted (TS2)"
        );
        self.directory.delete(names, &|| self.host.check_owner()).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNLISTED: (Name, Kind) = (Name { generation: 1, random: 0 }, Kind::Object);

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Returns the state after a commit, with a listing at 10 s.
    fn after_commit() -> Sweep {
        let mut sweep = Sweep::listing_at(at(10));
        sweep.add_unlisted(vec![UNLISTED]);
        sweep
    }

    #[test]
    fn unlisted_names_are_deleted_at_once_and_only_once() {
        let mut sweep = after_commit();
        assert_eq!(sweep.take_task(at(0), None, 0), Task::Delete(vec![UNLISTED]));
        assert_eq!(sweep.take_task(at(0), None, 0), Task::Nothing);
    }

    #[test]
    fn directory_is_listed_once_at_the_earliest_planned_time() {
        let mut sweep = Sweep::listing_at(at(10));
        sweep.list_by(at(5));
        sweep.list_by(at(20));
        assert_eq!(sweep.take_task(at(4), None, 0), Task::Nothing);
        assert_eq!(sweep.take_task(at(5), None, 0), Task::List);
        assert_eq!(sweep.take_task(at(30), None, 0), Task::Nothing);
    }

    #[test]
    fn recovery_suspends_all_deletions_until_a_trusted_clock_ends_it() {
        for trusted_time_ms in [None, Some(999)] {
            let mut sweep = after_commit();
            assert_eq!(sweep.take_task(at(0), trusted_time_ms, 1_000), Task::Nothing);
            assert_eq!(sweep.take_task(at(10), trusted_time_ms, 1_000), Task::Nothing);
            assert_eq!(sweep.take_task(at(10), Some(1_000), 1_000), Task::List);
        }
    }

    #[test]
    fn failed_sweep_sends_no_request_until_its_listing() {
        let mut sweep = Sweep { failures: 1, ..after_commit() };
        assert_eq!(sweep.take_task(at(0), None, 0), Task::Nothing);
        assert_eq!(sweep.take_task(at(10), None, 0), Task::List);
    }
}
