//! Whether a run has everything of its cluster, and whether it makes an earlier run unnecessary
//! (ADR 25).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::manifest::{PartitionCopy, Run, TopicCopy};
use crate::output;

/// A kind of resource that permissions can hide from a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Hidden {
    Topics,
    TopicSettings,
    Offsets,
    Queues,
    Schemas,
}

impl fmt::Display for Hidden {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Topics => "topics",
            Self::TopicSettings => "topic settings",
            Self::Offsets => "committed offsets",
            Self::Queues => "queues",
            Self::Schemas => "schemas",
        })
    }
}

impl Run {
    /// Whether the run has everything that it selects, or `None` if that is unknown.
    pub(crate) fn is_full(&self) -> Option<bool> {
        if !self.missing.is_empty() || !self.omits().is_empty() {
            return Some(false);
        }
        self.hidden.as_ref().map(BTreeSet::is_empty)
    }

    /// Whether the caller is known to have lacked the permission to see all of `kind`.
    pub(crate) fn hides(&self, kind: Hidden) -> bool {
        self.hidden.as_ref().is_some_and(|hidden| hidden.contains(&kind))
    }

    /// Lists what permissions are known to have hidden, if anything.
    pub(crate) fn describe_hidden(&self) -> Option<String> {
        let hidden = self.hidden.as_ref().filter(|hidden| !hidden.is_empty())?;
        Some(output::list(&Vec::from_iter(hidden)))
    }

    /// Whether none of the run's topics has a schedule, or has ever had an event.
    pub(crate) fn is_blank(&self) -> bool {
        self.topics.values().all(|topic| {
            topic.schedules.is_empty() && topic.partitions.iter().all(|it| it.next_offset == 0)
        })
    }
}

impl TopicCopy {
    /// Whether the cluster has lost events that an `earlier` copy of the same topic has.
    pub(crate) fn is_rolled_back_from(&self, earlier: &Self) -> bool {
        let mut pairs = self.partitions.iter().zip(&earlier.partitions);
        self.id == earlier.id
            && pairs.any(|(ours, theirs)| End::of(ours).is_rolled_back_from(End::of(theirs)))
    }

    /// Whether `other` has records, and ends later in some partition. A restore preserves offsets, so
    /// this topic is then not a continuation of `other`.
    pub(crate) fn ends_before(&self, other: &Self) -> bool {
        other.partitions.iter().enumerate().any(|(number, theirs)| {
            let end = self.partitions.get(number).map_or(0, |ours| ours.next_offset);
            theirs.records > 0 && end < theirs.next_offset
        })
    }
}

/// Where a partition ends, and in which of its histories.
#[derive(Clone, Copy, Debug)]
struct End {
    offset: i64,
    rollbacks: u32,
}

impl End {
    fn of(partition: &PartitionCopy) -> Self {
        Self { offset: partition.next_offset, rollbacks: partition.rollbacks }
    }

    /// Runs of earlier versions count no rollbacks, so only their offsets show one.
    fn is_rolled_back_from(self, earlier: Self) -> bool {
        self.rollbacks > earlier.rollbacks || self.offset < earlier.offset
    }
}

/// The parts of a manifest by which runs are compared.
#[derive(Debug)]
pub(crate) struct Coverage {
    pub(crate) run: u64,
    cluster_id: String,
    selection: Vec<String>,
    is_complete: bool,
    hidden: Option<BTreeSet<Hidden>>,
    /// The name or ID of everything in the run that permissions could have hidden, except schemas.
    contents: BTreeSet<(Hidden, String)>,
    schema_versions: usize,
    /// By topic ID and partition.
    ends: BTreeMap<(String, usize), End>,
}

impl Coverage {
    pub(crate) fn of(run: &Run) -> Self {
        let (mut contents, mut ends) = (BTreeSet::new(), BTreeMap::new());
        for topic in run.topics.values() {
            for (number, partition) in topic.partitions.iter().enumerate() {
                ends.insert((topic.id.clone(), number), End::of(partition));
            }
            contents.insert((Hidden::Topics, topic.id.clone()));
            if !topic.config.is_empty() {
                contents.insert((Hidden::TopicSettings, topic.id.clone()));
            }
        }
        contents.extend(run.groups.keys().map(|group| (Hidden::Offsets, group.clone())));
        contents.extend(run.queues.keys().map(|queue| (Hidden::Queues, queue.clone())));
        Self {
            run: run.number,
            cluster_id: run.cluster_id.clone(),
            selection: run.selection.clone(),
            is_complete: run.missing.is_empty(),
            hidden: run.hidden.clone(),
            contents,
            schema_versions: run.schemas.as_ref().map_or(0, |schemas| schemas.versions),
            ends,
        }
    }

    pub(crate) fn is_same_cluster(&self, other: &Self) -> bool {
        if !self.cluster_id.is_empty() && !other.cluster_id.is_empty() {
            return self.cluster_id == other.cluster_id;
        }
        // Format 1 has no cluster ID, but no two clusters share a topic ID.
        self.contents.intersection(&other.contents).any(|(kind, _)| *kind == Hidden::Topics)
    }

    /// Whether both runs are from the same cluster, and select the same topics.
    pub(crate) fn is_same_series(&self, other: &Self) -> bool {
        self.selection == other.selection && self.is_same_cluster(other)
    }

    /// Whether a partition has lost events since `earlier`, as in a recovery or a return to a snapshot.
    pub(crate) fn is_rolled_back_from(&self, earlier: &Self) -> bool {
        let mut ends = earlier.ends.iter();
        ends.any(|(key, end)| self.ends.get(key).is_some_and(|ours| ours.is_rolled_back_from(*end)))
    }

    /// Whether this run, if its files are intact, makes `earlier` unnecessary: it lacks only what the
    /// cluster has deleted since.
    pub(crate) fn supersedes(&self, earlier: &Self) -> bool {
        debug_assert!(self.run > earlier.run);
        let sees_as_much = match (&self.hidden, &earlier.hidden) {
            (Some(ours), Some(theirs)) => ours.is_subset(theirs),
            // The earlier run may be full.
            (Some(ours), None) => ours.is_empty(),
            (None, Some(theirs)) if theirs.is_empty() => false,
            // What this run lacks may have been hidden rather than deleted.
            (None, Some(_) | None) => {
                self.contents.is_superset(&earlier.contents)
                    && self.schema_versions >= earlier.schema_versions
            }
        };
        self.is_same_series(earlier)
            && (self.is_complete || !earlier.is_complete)
            && sees_as_much
            && !self.is_rolled_back_from(earlier)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::manifest::PartitionCopy;

    fn run(hidden: Option<&[Hidden]>, groups: &[&str]) -> Run {
        Run {
            cluster_id: "a".to_owned(),
            hidden: hidden.map(|kinds| kinds.iter().copied().collect()),
            groups: groups.iter().map(|group| ((*group).to_owned(), Vec::new())).collect(),
            ..Run::default()
        }
    }

    fn supersedes(later: &Run, earlier: &Run) -> bool {
        Coverage { run: 2, ..Coverage::of(later) }.supersedes(&Coverage::of(earlier))
    }

    #[test]
    fn only_a_full_run_of_its_series_supersedes_a_full_run() {
        let full = run(Some(&[]), &["billing"]);
        assert!(supersedes(&run(Some(&[]), &[]), &full));
        for later in [
            Run { cluster_id: "b".to_owned(), ..full.clone() },
            Run { selection: vec!["orders".to_owned()], ..full.clone() },
            Run { missing: vec!["topic 'a'".to_owned()], ..full.clone() },
            run(Some(&[Hidden::Queues]), &["billing"]),
            run(None, &["billing"]),
        ] {
            assert!(!supersedes(&later, &full), "{later:?}");
        }
    }

    #[test]
    fn run_does_not_supersede_one_in_which_the_same_topic_is_longer() {
        let ending_at = |id: &str, next_offset| {
            let topic = TopicCopy {
                id: id.to_owned(),
                replication_factor: 1,
                config: BTreeMap::new(),
                partitions: vec![PartitionCopy { next_offset, ..PartitionCopy::default() }],
                schedules: Vec::new(),
            };
            Run { topics: [("orders".to_owned(), topic)].into(), ..run(Some(&[]), &[]) }
        };
        assert!(!supersedes(&ending_at("a", 4), &ending_at("a", 5)));
        assert!(supersedes(&ending_at("a", 5), &ending_at("a", 5)));
        assert!(supersedes(&ending_at("b", 4), &ending_at("a", 5)));
    }

    #[test]
    fn partial_run_supersedes_those_with_no_more_permissions() {
        let without_queues = run(Some(&[Hidden::Queues]), &[]);
        let without_both = run(Some(&[Hidden::Queues, Hidden::Schemas]), &[]);
        assert!(supersedes(&without_queues, &without_queues));
        assert!(supersedes(&without_queues, &without_both));
        assert!(!supersedes(&without_both, &without_queues));
        assert!(!supersedes(&without_queues, &run(None, &[])));
    }

    #[test]
    fn runs_with_unknown_permissions_are_compared_by_their_contents() {
        let (one, two) = (run(None, &["a"]), run(None, &["a", "b"]));
        assert!(supersedes(&two, &one) && supersedes(&one, &one));
        assert!(!supersedes(&one, &two));
        assert!(supersedes(&run(Some(&[]), &[]), &two));
    }
}
