//! `topic restore --append`: adds the events that tiered storage has after an existing topic's end,
//! typically to a topic that was restored from an older backup.
//!
//! It changes no setting. Each write is conditional on the end offset, so repeating it resumes.

use futures::stream::{self, StreamExt, TryStreamExt};
use highwater_client::{Admin, Start, TopicListing};

use super::partition::{self, Target};
use crate::backup::manifest::PartitionCopy;
use crate::backup::tiered::Found;
use crate::commands::Session;
use crate::commands::backup::{CONCURRENT_PARTITIONS, warn};
use crate::failure::Failure;

/// What is appended to one partition.
pub(super) struct Addition {
    /// The partition's end offset before.
    from: i64,
    /// The first offset that is added.
    pub(super) first: i64,
    pub(super) records: u64,
    /// The first offset that both the partition and the store retain.
    start: i64,
    was_empty: bool,
}

/// The uploaded records, and the topic that receives them.
pub(super) struct Appender<'a> {
    pub(super) session: &'a Session,
    pub(super) admin: &'a Admin,
    pub(super) found: &'a Found,
    pub(super) topic: &'a TopicListing,
}

impl Appender<'_> {
    /// Checks that the topic has the store's records wherever both have any, and reads the rest.
    pub(super) async fn plan(&self) -> Result<Vec<Addition>, Failure> {
        let (name, stored) = (&self.topic.name, self.found.copy.partitions.len());
        if (self.topic.partitions as usize) < stored {
            let message = format!("'{name}' has fewer partitions than the {stored} in the store");
            return Err(Failure::error(message)
                .hint(format!("add them: broker-cli topic alter {name} --partitions {stored}")));
        }
        let partitions = stream::iter((0..).zip(&self.found.copy.partitions));
        let additions = partitions.map(|(number, copy)| self.plan_partition(number, copy));
        additions.buffered(CONCURRENT_PARTITIONS).try_collect().await
    }

    async fn plan_partition(&self, number: u32, copy: &PartitionCopy) -> Result<Addition, Failure> {
        let bounds = self.target(number, copy, 0).fetch(Start::Latest, 1).await?;
        let (start, end) = (bounds.log_start_offset.max(copy.first_offset), bounds.high_watermark);
        let target = self.target(number, copy, start);
        if !target.matches(start, end.min(copy.next_offset)).await? {
            let message = format!("{target} has other events than the store at the same offsets");
            return Err(Failure::error(message)
                .hint("restore the store's events to a new topic with --as, without --append"));
        }
        let (was_empty, mut first) = (bounds.log_start_offset == end, start.max(end));
        if !was_empty
            && let Some(batch) = target.saved_batches(first).next_batch().await?
            && (end..first).contains(&batch.first_offset())
        {
            first = batch.first_offset();
            warn(format!(
                "{target} also gets the trimmed offsets {first} to {}, because they share a batch with later events; trim it to {start} to delete them, with all earlier events",
                start - 1
            ));
        }
        if end < first {
            let last = first - 1;
            warn(format!("{target} gets a gap: the store no longer has offsets {end} to {last}"));
        } else if 0 < end && end <= start && end < copy.next_offset {
            warn(format!("{target} has no event in common with the store to compare"));
        }
        let mut rest = PartitionCopy { first_offset: first, ..copy.clone() };
        rest.files.retain(|file| file.next_offset > end);
        let Some(contents) = partition::check(&self.found.files, &rest, false).await? else {
            return Err(Failure::error("objects of the topic are missing or damaged")
                .hint("append the rest with --skip-damaged"));
        };
        Ok(Addition { from: end, first, records: contents.records, start, was_empty })
    }

    pub(super) async fn append(&self, additions: &[Addition]) -> Result<(), Failure> {
        let partitions = (0..).zip(self.found.copy.partitions.iter().zip(additions));
        let appends = stream::iter(partitions).map(async |(number, (copy, addition))| {
            let target = self.target(number, copy, addition.start);
            // The first batch can begin with trimmed events. Trimming them again must not delete
            // any that the partition had before.
            match addition.was_empty {
                true => target.restore(addition.from).await,
                false => target.fill(addition.from).await,
            }
        });
        appends.buffer_unordered(CONCURRENT_PARTITIONS).try_collect().await
    }

    fn target<'a>(&'a self, partition: u32, copy: &'a PartitionCopy, start: i64) -> Target<'a> {
        Target {
            session: self.session,
            admin: self.admin,
            files: &self.found.files,
            topic: &self.topic.name,
            topic_id: &self.topic.id,
            partition,
            copy,
            start,
        }
    }
}
