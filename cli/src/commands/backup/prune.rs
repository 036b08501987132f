//! `backup prune`: the only command that deletes anything from a backup.

mod protection;

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use self::protection::{ProtectedRun, Protection};
use super::{Session, count, report};
use crate::args::{Prune, RunChoice};
use crate::backup::Access;
use crate::backup::location::Location;
use crate::backup::manifest::Run;
use crate::backup::repository::Repository;
use crate::env;
use crate::failure::Failure;
use crate::output::{self, human_bytes};

#[derive(Default, Serialize)]
struct PruneReport {
    dry_run: bool,
    kept_runs: Vec<u64>,
    /// Those of `kept_runs` that `--keep-last` and `--keep-within` alone would delete.
    protected_runs: Vec<ProtectedRun>,
    deleted_runs: Vec<u64>,
    /// Topics of which no copy remains.
    deleted_topics: Vec<String>,
    deleted_files: usize,
    deleted_bytes: u64,
}

/// Decides which runs `--keep-last` and `--keep-within` keep. Runs must be passed newest first.
struct Policy {
    keep_last: u32,
    keep_from_ms: i64,
    /// The number of complete runs seen, per `--topics` selection, so that frequent runs of one
    /// topic do not displace the others.
    complete_runs: BTreeMap<Vec<String>, u32>,
}

impl Policy {
    fn keeps(&mut self, run: &Run) -> bool {
        let newer = self.complete_runs.entry(run.selection.clone()).or_default();
        let keeps = *newer < self.keep_last || run.created_at_ms >= self.keep_from_ms;
        *newer += u32::from(run.missing.is_empty());
        keeps
    }
}

pub(super) async fn run(session: &Session, arguments: &Prune) -> Result<(), Failure> {
    let repository = Repository::open(Location::new(&arguments.location)?, Access::Prune).await?;
    for number in &arguments.runs {
        repository.resolve(RunChoice::Number(*number))?;
    }
    let keep_from_ms = arguments.keep_within.map_or(i64::MAX, |age| {
        env::wall_ms().saturating_sub(i64::try_from(age.as_millis()).unwrap_or(i64::MAX))
    });
    let keep_last = arguments.keep_last.unwrap_or(1);
    let mut policy = Policy { keep_last, keep_from_ms, complete_runs: BTreeMap::new() };

    let mut pruned = PruneReport { dry_run: arguments.dry_run, ..PruneReport::default() };
    let (mut used_files, mut pruned_files) = (BTreeSet::new(), BTreeSet::new());
    let mut deletes_damaged_run = false;
    let mut protection = Protection::new(&repository);
    let (mut kept_topics, mut pruned_topics) = (BTreeSet::new(), BTreeSet::new());
    for number in repository.runs().rev() {
        let is_named = arguments.runs.contains(&number);
        let run = match repository.load(number).await? {
            Ok(run) => run,
            Err(_) if is_named => {
                deletes_damaged_run = true;
                Run::default()
            }
            // The files that this run uses are unknown, so no file can be deleted safely.
            Err(damage) => {
                let hint = format!("restore a copy of it, or delete that run with --run {number}");
                return Err(Failure::from(damage).context("nothing was deleted").hint(hint));
            }
        };
        let topics = run.topics.iter().map(|(name, topic)| (name.clone(), topic.id.clone()));
        let is_kept = if !arguments.runs.is_empty() {
            !is_named
        } else if policy.keeps(&run) {
            protection.keep(&run);
            true
        } else {
            protection.protects(&run).await?
        };
        if is_kept {
            pruned.kept_runs.insert(0, number);
            kept_topics.extend(topics);
            used_files.extend(run.files().map(|file| file.path.clone()));
        } else {
            pruned.deleted_runs.insert(0, number);
            pruned_topics.extend(topics);
            pruned_files.extend(run.files().map(|file| file.path.clone()));
        }
    }
    pruned.protected_runs = protection.finish();
    if pruned.kept_runs.is_empty() {
        return Err(Failure::usage("nothing was deleted: no run would remain")
            .hint("to delete the whole backup, delete its directory or prefix"));
    }
    let files = repository.unused_files(&used_files)?;
    // The index may have held the only manifest of the newest run.
    if let Some(damage) = repository.index_damage()
        && !deletes_damaged_run
        && let Some((path, _)) = files.iter().find(|(path, _)| !pruned_files.contains(path))
    {
        let message = format!("nothing was deleted: {damage}, and no other manifest lists {path}");
        return Err(Failure::error(message)
            .hint("restore a copy of it, or let 'backup create' rebuild it without that file"));
    }
    pruned.deleted_topics =
        pruned_topics.difference(&kept_topics).map(|topic| topic.0.clone()).collect();
    pruned.deleted_files = files.len();
    pruned.deleted_bytes = files.iter().map(|(_, bytes)| bytes).sum();

    pruned.protected_runs.iter().for_each(|run| output::notice(&run.to_string()));
    let deletions = pruned.describe_deletions();
    if !arguments.dry_run {
        if !pruned.deleted_runs.is_empty() || !files.is_empty() {
            session.confirm(&format!("deletes {deletions}"))?;
        }
        repository.prune(&pruned.deleted_runs, &files).await?;
    }
    let verb = if arguments.dry_run { "would delete" } else { "deleted" };
    let summary = format!("{verb} {deletions}; {} left", count(pruned.kept_runs.len(), "run"));
    report(session, &pruned, &summary)
}

impl PruneReport {
    fn describe_deletions(&self) -> String {
        let runs = match self.deleted_runs.as_slice() {
            [] => "no run".to_owned(),
            runs => format!("run {}", output::list(runs)),
        };
        let (files, size) =
            (count(self.deleted_files, "data file"), human_bytes(self.deleted_bytes));
        match self.deleted_topics.join("', '").as_str() {
            "" => format!("{runs} and {files} ({size})"),
            topics => format!("{runs} and {files} ({size}), including the last copy of '{topics}'"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policy_counts_complete_runs_of_each_selection() {
        let mut policy = Policy { keep_last: 1, keep_from_ms: 90, complete_runs: BTreeMap::new() };
        let mut keeps = |created_at_ms, selection: &str, is_complete: bool| {
            let missing = if is_complete { Vec::new() } else { vec!["topic 'a'".to_owned()] };
            let selection = vec![selection.to_owned()];
            policy.keeps(&Run { created_at_ms, selection, missing, ..Run::default() })
        };
        assert!(keeps(100, "a", true));
        assert!(keeps(90, "a", true), "recent");
        assert!(!keeps(80, "a", true));
        assert!(keeps(70, "b", false));
        assert!(keeps(60, "b", true), "the newest complete run of its selection");
        assert!(!keeps(50, "b", true));
    }
}
