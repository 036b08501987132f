//! Saves the queues of a run's topics: their settings, those of their share groups, and which
//! messages are finished.

use std::collections::{BTreeMap, BTreeSet};

use futures::stream::{self, StreamExt, TryStreamExt};
use highwater_client::dead_letters::Letters;
use highwater_client::queue::{KeptFilter, Queue, QueueProgress};
use highwater_client::{Admin, AdminError, TopicListing, reason};

use crate::backup::manifest::{
    ClosedLetters, PartitionCopy, Run, SavedFilter, SavedProgress, SavedQueue,
};
use crate::commands::Session;
use crate::commands::backup::{CONCURRENT_REQUESTS, warn};
use crate::commands::dead_letters::all_steps;
use crate::commands::queue::{definitions, share_group_configs, share_group_of};
use crate::failure::Failure;

type QueueSnapshot = (Queue, Vec<SavedProgress>, Option<ClosedLetters>, Vec<KeptFilter>);

/// The queues of a run, and the configurations of all share groups.
pub(super) struct Snapshot {
    /// Each with the progress of its partitions.
    queues: Vec<QueueSnapshot>,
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
            .map(|(queue, ..)| queue)
            .filter(trims)
            .map(|queue| queue.topic_id.clone())
            .collect()
    }

    /// Passes the messages that were deleted after their queue was read, and before `log_start` was.
    /// Workers may have finished them meanwhile, so only the queue knows whether any are lost.
    pub(super) async fn pass_deleted(
        &mut self,
        session: &Session,
        admin: &Admin,
        log_start: impl Fn(&str, u32) -> i64,
    ) -> Result<(), Failure> {
        for (Queue { name, topic, .. }, partitions, ..) in &mut self.queues {
            let mut is_overtaken = false;
            for (number, progress) in (0..).zip(&mut *partitions) {
                is_overtaken |= pass_before(progress, log_start(topic, number)) > 0;
            }
            if is_overtaken
                && let Some((_, later)) =
                    read_queue(session, name, admin.queue_progress(name)).await?
            {
                for (progress, later) in partitions.iter_mut().zip(later) {
                    progress.unreported = progress.unreported.max(later.unreported);
                }
            }
        }
        Ok(())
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
    let progress = async |queue: Queue| {
        // In the other order, a job that is redriven meanwhile would be both finished and closed.
        let (name, closed) = (&queue.name, closed_letters(session, admin, &queue).await);
        let read = async {
            let (queue, progress) = admin.queue_progress(name).await?;
            // In this order, a filter that is replaced meanwhile is saved as a kept one.
            let kept = admin.kept_filters(name).await?;
            Ok((queue, progress.into_iter().map(to_saved).collect(), closed, kept))
        };
        read_queue(session, name, read).await
    };
    let mut queues = definitions(session, admin).await?;
    queues.retain(|queue| ids.contains(queue.topic_id.as_str()));
    let queues = stream::iter(queues).map(progress).buffered(CONCURRENT_REQUESTS);
    let queues: Vec<_> = queues.try_collect().await?;
    let share_groups = share_group_configs(session, admin).await?;
    Ok(Snapshot { queues: queues.into_iter().flatten().collect(), share_groups })
}

fn to_saved(progress: QueueProgress) -> SavedProgress {
    let QueueProgress { start_offset, end_offset, unfinished, unreported, .. } = progress;
    SavedProgress { start_offset, end_offset, unfinished, unreported }
}

/// Returns `None` if the queue or its topic has been deleted.
async fn read_queue<T>(
    session: &Session,
    name: &str,
    read: impl Future<Output = Result<T, AdminError>>,
) -> Result<Option<T>, Failure> {
    match session.with_timeout(&format!("reading queue '{}'", name.escape_debug()), read).await {
        Err(failure)
            if failure.has_reason(reason::UNKNOWN_QUEUE)
                || failure.has_reason(reason::QUEUE_TOPIC_DELETED) =>
        {
            Ok(None)
        }
        result => result.map(Some),
    }
}

/// Reads which of a queue's dead letters no longer wait. A run is still useful without that.
async fn closed_letters(session: &Session, admin: &Admin, queue: &Queue) -> Option<ClosedLetters> {
    let name = queue.settings.get("dead_letter_topic")?;
    let read = async {
        let topic = session
            .with_timeout("reading the dead-letter topic", admin.get_complete_topic(name))
            .await?;
        let mut ranges = Vec::new();
        for partition in topic.partitions.iter().filter(|it| it.high_watermark > 0) {
            let (number, end) = (partition.partition, partition.high_watermark);
            let letters = Letters::of_queue(&queue.name).range(number, 0..end);
            let listed =
                all_steps(session, "listing", letters, async |it| admin.dead_letters(it).await);
            let waiting: BTreeSet<i64> = listed.await?.letters.iter().map(|it| it.offset).collect();
            let starts = [0].into_iter().chain(waiting.iter().map(|offset| offset + 1));
            let between = starts.zip(waiting.iter().copied().chain([end]));
            ranges
                .extend(between.filter(|it| it.0 < it.1).map(|(start, end)| (number, start, end)));
        }
        Ok::<_, Failure>(ClosedLetters { topic_id: topic.id, ranges })
    };
    match read.await {
        Ok(closed) => Some(closed).filter(|it| !it.ranges.is_empty()),
        Err(failure) => {
            if queue.dead_letter_topic().is_some() && !failure.has_reason(reason::UNKNOWN_TOPIC) {
                let name = queue.name.escape_debug();
                warn(format!(
                    "not saved: which dead letters of queue '{name}' are waiting: {}",
                    failure.message()
                ));
            }
            None
        }
    }
}

/// Adds the queues whose topics the run has.
pub(super) fn add(run: &mut Run, Snapshot { queues, share_groups }: Snapshot) {
    for (Queue { name, topic, topic_id, overrides, .. }, partitions, closed_letters, kept) in queues
    {
        let Some(copy) = run.topics.get(&topic).filter(|it| it.id == topic_id) else { continue };
        let partitions = partitions.into_iter().zip(&copy.partitions);
        let partitions = Vec::from_iter(partitions.map(|(progress, copy)| within(progress, copy)));
        let kept_filters = kept
            .into_iter()
            .filter_map(|it| needed_filter(it, &partitions, &copy.partitions))
            .collect();
        let share_group_config =
            share_groups.get(share_group_of(&name)).cloned().unwrap_or_default();
        let saved = SavedQueue {
            topic,
            config: overrides,
            share_group_config,
            partitions,
            closed_letters,
            kept_filters,
        };
        run.queues.insert(name, saved);
    }
}

/// Limits a kept filter to the saved records, and omits the partitions whose queue has passed it.
fn needed_filter(
    kept: KeptFilter,
    progress: &[SavedProgress],
    copies: &[PartitionCopy],
) -> Option<SavedFilter> {
    let mut ranges = Vec::new();
    for (partition, offsets) in kept.offsets {
        let index = partition as usize;
        let Some((progress, copy)) = progress.get(index).zip(copies.get(index)) else { continue };
        let first_unfinished = progress.unfinished.first().copied().unwrap_or(progress.end_offset);
        let end = offsets.end.min(copy.next_offset);
        if offsets.start.max(first_unfinished) < end {
            ranges.push((partition, offsets.start, end));
        }
    }
    (!ranges.is_empty()).then_some(SavedFilter {
        filter: kept.filter,
        discards: kept.discards,
        ranges,
    })
}

/// Marks the messages before `offset` as finished, and counts those that were not.
fn pass_before(progress: &mut SavedProgress, offset: i64) -> u64 {
    let listed = progress.unfinished.extract_if(.., |it| *it < offset).count() as u64;
    let unlisted = u64::try_from(offset - progress.end_offset).unwrap_or(0);
    progress.end_offset = progress.end_offset.max(offset);
    listed + unlisted
}

/// Limits progress to the saved records. Unfinished messages before them are lost, and a queue that
/// delivers uncommitted records may be past the end of the copy.
pub(in crate::commands::backup) fn within(
    mut progress: SavedProgress,
    copy: &PartitionCopy,
) -> SavedProgress {
    let start_offset = progress.start_offset.max(copy.first_offset).min(copy.next_offset);
    let lost = pass_before(&mut progress, start_offset);
    progress.unreported = progress.unreported.saturating_add(lost);
    let end_offset = progress.end_offset.min(copy.next_offset);
    progress.unfinished.retain(|offset| *offset < end_offset);
    SavedProgress { start_offset, end_offset, ..progress }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_limited_to_the_saved_records() {
        let progress = |start_offset, end_offset, unfinished: &[i64], unreported| SavedProgress {
            unreported,
            start_offset,
            end_offset,
            unfinished: unfinished.to_vec(),
        };
        let copy = PartitionCopy { first_offset: 10, next_offset: 20, ..PartitionCopy::default() };
        for (before, after) in [
            (progress(12, 15, &[13], 3), progress(12, 15, &[13], 3)),
            (progress(0, 30, &[9, 10, 19, 20], 0), progress(10, 20, &[10, 19], 1)),
            (progress(0, 5, &[2], 1), progress(10, 10, &[], 7)),
            (progress(25, 30, &[26], 0), progress(20, 20, &[], 0)),
        ] {
            assert_eq!(within(before, &copy), after);
        }
        let mut overtaken = progress(0, 5, &[2], 0);
        assert_eq!(pass_before(&mut overtaken, 8), 4);
        assert_eq!(within(overtaken, &copy), progress(10, 10, &[], 2), "only later ones are lost");
    }
}
