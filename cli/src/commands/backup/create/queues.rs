//! Saves the queues of a run's topics: their settings, those of their share groups, and which
//! messages are finished.

use std::collections::{BTreeMap, BTreeSet};

use futures::stream::{self, StreamExt, TryStreamExt};
use highwater_client::queue::{Queue, QueueProgress};
use highwater_client::{Admin, TopicListing, reason};

use crate::backup::manifest::{PartitionCopy, Run, SavedProgress, SavedQueue};
use crate::commands::Session;
use crate::commands::backup::CONCURRENT_REQUESTS;
use crate::commands::queue::{definitions_if_supported, share_group_configs, share_group_of};
use crate::failure::Failure;

/// The queues of a run, and the configurations of all share groups.
pub(super) struct Snapshot {
    /// Each with the progress of its partitions.
    queues: Vec<(Queue, Vec<QueueProgress>)>,
    share_groups: BTreeMap<String, BTreeMap<String, String>>,
}

impl Snapshot {
    /// Returns the IDs of the topics that delete records once they are acknowledged.
    pub(super) fn trimmed_topics(&self) -> BTreeSet<String> {
        let trims = |queue: &&Queue| {
            queue.overrides.get("retention").is_some_and(|it| it == "acknowledged")
        };
        self.queues
            .iter()
            .map(|(queue, _)| queue)
            .filter(trims)
            .map(|queue| queue.topic_id.clone())
            .collect()
    }
}

/// Reads the queues of these topics. This precedes reading the records, so that the run has the
/// dead letter of every message that it saves as finished.
pub(super) async fn read(
    session: &Session,
    admin: &Admin,
    topics: &[TopicListing],
) -> Result<Snapshot, Failure> {
    let ids: BTreeSet<&str> = topics.iter().map(|topic| topic.id.as_str()).collect();
    let progress = async |Queue { name, .. }| {
        let context = format!("reading queue '{}'", name.escape_debug());
        match session.with_timeout(&context, admin.queue_progress(&name)).await {
            Err(failure)
                if failure.has_reason(reason::UNKNOWN_QUEUE)
                    || failure.has_reason(reason::QUEUE_TOPIC_DELETED) =>
            {
                Ok(None)
            }
            snapshot => snapshot.map(Some),
        }
    };
    let mut queues = definitions_if_supported(session, admin).await?;
    queues.retain(|queue| ids.contains(queue.topic_id.as_str()));
    let queues = stream::iter(queues).map(progress).buffered(CONCURRENT_REQUESTS);
    let queues: Vec<_> = queues.try_collect().await?;
    let share_groups = share_group_configs(session, admin).await?;
    Ok(Snapshot { queues: queues.into_iter().flatten().collect(), share_groups })
}

/// Adds the queues whose topics the run has.
pub(super) fn add(run: &mut Run, Snapshot { queues, share_groups }: Snapshot) {
    for (Queue { name, topic, topic_id, overrides, .. }, partitions) in queues {
        let Some(copy) = run.topics.get(&topic).filter(|it| it.id == topic_id) else { continue };
        let save = |(progress, copy): (QueueProgress, _)| {
            let QueueProgress { start_offset, end_offset, unfinished, .. } = progress;
            within(SavedProgress { start_offset, end_offset, unfinished }, copy)
        };
        let partitions = partitions.into_iter().zip(&copy.partitions).map(save).collect();
        let share_group_config =
            share_groups.get(share_group_of(&name)).cloned().unwrap_or_default();
        let saved = SavedQueue { topic, config: overrides, share_group_config, partitions };
        run.queues.insert(name, saved);
    }
}

/// Limits progress to the saved records. Retention may have passed a queue, and one that delivers
/// uncommitted records may be past the end of the copy.
fn within(mut progress: SavedProgress, copy: &PartitionCopy) -> SavedProgress {
    let start_offset = progress.start_offset.max(copy.first_offset).min(copy.next_offset);
    let end_offset = progress.end_offset.clamp(start_offset, copy.next_offset);
    progress.unfinished.retain(|offset| (start_offset..end_offset).contains(offset));
    SavedProgress { start_offset, end_offset, ..progress }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_limited_to_the_saved_records() {
        let progress = |start_offset, end_offset, unfinished: &[i64]| SavedProgress {
            start_offset,
            end_offset,
            unfinished: unfinished.to_vec(),
        };
        let copy = PartitionCopy { first_offset: 10, next_offset: 20, ..PartitionCopy::default() };
        for (before, after) in [
            (progress(12, 15, &[13]), progress(12, 15, &[13])),
            (progress(0, 30, &[9, 10, 19, 20]), progress(10, 20, &[10, 19])),
            (progress(0, 5, &[2]), progress(10, 10, &[])),
            (progress(25, 30, &[26]), progress(20, 20, &[])),
        ] {
            assert_eq!(within(before, &copy), after);
        }
    }
}
