//! Keeps the runs that no later run supersedes, whatever their number and age (ADR 25).

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use crate::backup::Damage;
use crate::backup::coverage::Coverage;
use crate::backup::manifest::{DataFile, Run};
use crate::backup::repository::Repository;
use crate::failure::Failure;

/// A run that only `--run` deletes.
#[derive(Serialize)]
pub(super) struct ProtectedRun {
    run: u64,
    cluster_id: String,
    reason: Reason,
    why: String,
}

/// Why the later runs do not supersede a run.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
enum Reason {
    OtherCluster,
    Partial,
    RolledBack,
    Damaged,
}

impl fmt::Display for ProtectedRun {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { run, why, .. } = self;
        write!(formatter, "keeping run {run}: {why}; only --run {run} deletes it")
    }
}

/// Decides which runs must stay. Runs must be passed newest first.
pub(super) struct Protection<'a> {
    repository: &'a Repository,
    /// The later runs that stay. Only those can supersede another.
    kept: Vec<Coverage>,
    protected: Vec<ProtectedRun>,
    /// The results of checks so far, because runs share files and are compared many times.
    checked_runs: BTreeMap<u64, Option<Damage>>,
    checked_files: BTreeMap<DataFile, Option<Damage>>,
}

impl<'a> Protection<'a> {
    pub(super) fn new(repository: &'a Repository) -> Self {
        let (kept, protected, checked_runs, checked_files) = Default::default();
        Self { repository, kept, protected, checked_runs, checked_files }
    }

    /// Records a run that stays in any case.
    pub(super) fn keep(&mut self, run: &Run) {
        self.kept.push(Coverage::of(run));
    }

    /// Whether a run must stay although it is too old.
    pub(super) async fn protects(&mut self, run: &Run) -> Result<bool, Failure> {
        let coverage = Coverage::of(run);
        let successors = self.kept.iter().filter(|later| later.supersedes(&coverage));
        let successors: Vec<u64> = successors.map(|later| later.run).collect();
        let mut damaged = None;
        for number in successors {
            match self.find_damage(number).await? {
                Some(damage) => damaged = Some((number, damage)),
                None => return Ok(false),
            }
        }
        let has_later_run = self.kept.iter().any(|later| later.is_same_series(&coverage));
        let (reason, why) = match damaged {
            Some((number, damage)) => {
                (Reason::Damaged, format!("run {number} cannot replace it, because {damage}"))
            }
            None if self.kept.iter().any(|later| later.is_rolled_back_from(&coverage)) => (
                Reason::RolledBack,
                "it has events that the cluster has lost since, for example in a recovery".to_owned(),
            ),
            None if has_later_run && run.is_full() == Some(true) => (
                Reason::Partial,
                "it is its cluster's last full run; the later ones are incomplete, or may have lacked permissions".to_owned(),
            ),
            None if has_later_run => (
                Reason::Partial,
                "the later runs lack some of its contents, or may have had fewer permissions".to_owned(),
            ),
            None if run.cluster_id.is_empty() => (
                Reason::OtherCluster,
                "the later runs have none of its topics, and may be from another cluster".to_owned(),
            ),
            None => (
                Reason::OtherCluster,
                format!("it is the last run of cluster {}; the later ones are from another cluster", run.cluster_id),
            ),
        };
        let cluster_id = run.cluster_id.clone();
        self.protected.push(ProtectedRun { run: run.number, cluster_id, reason, why });
        self.kept.push(coverage);
        Ok(true)
    }

    /// Returns the protected runs, oldest first.
    pub(super) fn finish(self) -> Vec<ProtectedRun> {
        self.protected.into_iter().rev().collect()
    }

    /// Checks a run's files as `create` does before it reuses them.
    async fn find_damage(&mut self, number: u64) -> Result<Option<Damage>, Failure> {
        if let Some(damage) = self.checked_runs.get(&number) {
            return Ok(damage.clone());
        }
        let run = self.repository.load(number).await??;
        let mut damage = None;
        for file in run.files() {
            if !self.checked_files.contains_key(file) {
                let checked = self.repository.summarize(file, 0).await?;
                self.checked_files.insert(file.clone(), checked.err());
            }
            if let Some(found) = &self.checked_files[file] {
                damage = Some(found.clone());
                break;
            }
        }
        self.checked_runs.insert(number, damage.clone());
        Ok(damage)
    }
}
