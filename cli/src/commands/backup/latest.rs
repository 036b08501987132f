//! Recognizes when the newest run is probably not the one that the user needs.
//!
//! After a cluster is lost, the backup job often runs on its empty replacement before anything has
//! been restored.

use std::collections::BTreeSet;

use super::is_selected;
use crate::backup::coverage::Coverage;
use crate::backup::manifest::Run;
use crate::backup::repository::Repository;
use crate::failure::Failure;

/// The newest runs, which never had an event, and are from another cluster than `earlier_run`.
pub(super) struct BlankRuns {
    /// Oldest first, and not empty.
    pub(super) runs: Vec<u64>,
    /// The newest run that is not blank.
    pub(super) earlier_run: u64,
}

pub(super) async fn blank_runs(repository: &Repository) -> Result<Option<BlankRuns>, Failure> {
    let mut blank: Vec<Coverage> = Vec::new();
    for number in repository.runs().rev() {
        // The caller reports a damaged manifest when it reaches it.
        let Ok(run) = repository.load(number).await? else { break };
        let coverage = Coverage::of(&run);
        if run.is_blank() {
            blank.push(coverage);
            continue;
        }
        let others = blank.iter().rev().filter(|later| !later.is_same_cluster(&coverage));
        let runs: Vec<u64> = others.map(|later| later.run).collect();
        return Ok((!runs.is_empty()).then_some(BlankRuns { runs, earlier_run: number }));
    }
    Ok(None)
}

/// Names the earlier runs that have what `latest` lacks. This is only advice, so it ignores the
/// manifests that cannot be read.
pub(super) async fn alternatives(repository: &Repository, latest: &Run) -> Vec<String> {
    let (ours, number) = (Coverage::of(latest), latest.number);
    let mut needs_full_run = latest.is_full() == Some(false) || !latest.selection.is_empty();
    let (mut advice, mut rolled_back) = (Vec::new(), BTreeSet::new());
    for earlier in repository.runs().rev().filter(|earlier| *earlier < number) {
        let Ok(Ok(run)) = repository.load(earlier).await else { continue };
        if ours.is_same_cluster(&Coverage::of(&run)) {
            for (name, copy) in &latest.topics {
                if !rolled_back.contains(name)
                    && run.topics.get(name).is_some_and(|it| copy.is_rolled_back_from(it))
                {
                    advice.push(rollback_advice(name, number, earlier));
                    rolled_back.insert(name);
                }
            }
            if needs_full_run && run.selection.is_empty() && run.is_full() != Some(false) {
                advice.push(format!("run {earlier} is the last complete run of all topics"));
                needs_full_run = false;
            }
        } else if has_more_events(&run, latest) {
            advice.push(format!(
                "run {number} is from another cluster than run {earlier}, and lacks some of its events"
            ));
            break;
        }
    }
    advice
}

/// Explains that an `earlier` run has events of `topic` that the cluster lost before `run`.
pub(super) fn rollback_advice(topic: &str, run: u64, earlier: u64) -> String {
    format!(
        "'{topic}' in run {run} lacks events that the cluster has lost since run {earlier}; --run {earlier} restores them"
    )
}

fn has_more_events(earlier: &Run, latest: &Run) -> bool {
    let mut topics = earlier.topics.iter().filter(|(name, _)| is_selected(&latest.selection, name));
    topics.any(|(name, theirs)| match latest.topics.get(name) {
        Some(ours) => ours.ends_before(theirs),
        None => theirs.records() > 0,
    })
}
