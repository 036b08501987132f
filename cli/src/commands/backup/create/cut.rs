//! Decides what a run contains, while clients keep working (ADR 25).
//!
//! A client stores its results before it marks an input as done. So progress is read before
//! everything that can result from it: queues, then committed offsets, then schedules, then the ends
//! of the partitions. Work in between is repeated after a restore, and never lost.
//!
//! Transactions are not even repeated, because commits are paused while the offsets and each
//! partition's committed transactions are read.

use std::collections::BTreeMap;

use futures::future::join_all;
use futures::stream::{self, StreamExt, TryStreamExt};
use highwater_client::{CommittedOffset, PartitionCut, TopicListing};

use super::source::{Bounds, Source};
use super::{Creator, none_if_topic_deleted, queues};
use crate::backup::manifest::DataFile;
use crate::commands::backup::{CONCURRENT_REQUESTS, is_selected, schedules};
use crate::failure::Failure;

/// The number of partitions that are queried concurrently. If any fails, no more are queried.
const CONCURRENT_QUERIES: usize = 256;
/// How many pauses may be lost before a run continues without one.
const PAUSE_ATTEMPTS_MAX: usize = 3;

/// Values by topic name and partition. A deleted topic has none.
pub(super) type ByPartition<T> = BTreeMap<(String, u32), T>;
pub(super) type GroupOffsets = Vec<(String, Vec<CommittedOffset>)>;

/// Everything in a run but its records and schemas.
pub(super) struct Cut {
    pub(super) queues: queues::Snapshot,
    pub(super) groups: GroupOffsets,
    /// The staged files, by topic name.
    pub(super) schedules: BTreeMap<String, Vec<DataFile>>,
    pub(super) extents: ByPartition<Extent>,
    /// Why commits could not be paused.
    pub(super) pause_error: Option<String>,
}

/// The records to copy from one partition.
pub(super) struct Extent {
    pub(super) bounds: Bounds,
    /// The transactions to copy. If `None`, all within the bounds have ended, and every committed
    /// one is copied.
    pub(super) transactions: Option<PartitionCut>,
}

enum Pause {
    Held(GroupOffsets, ByPartition<PartitionCut>),
    Failed(String),
}

impl Creator<'_> {
    /// Takes a cut of `topics`, to which it adds the topics and partitions created meanwhile.
    pub(super) async fn cut(&self, topics: &mut Vec<TopicListing>) -> Result<Cut, Failure> {
        let Self { session, admin, staging, .. } = self;
        let mut queues = queues::read(session, admin, topics).await?;
        let (groups, cuts, pause_error) = match self.pause(topics).await? {
            Pause::Held(groups, cuts) => (groups, Some(cuts), None),
            Pause::Failed(why) => (self.committed_offsets(topics).await?, None, Some(why)),
        };
        let schedules = schedules::save(session, admin, staging, topics).await?;
        self.add_new_partitions(topics).await?;
        let bounds = self.query(topics, async |source| source.bounds().await).await?;
        let extents: ByPartition<Extent> = match cuts {
            Some(mut cuts) => {
                let extent = |(key, bounds): (_, Bounds)| {
                    let cut = cuts.remove(&key).unwrap_or_default();
                    // Records that were deleted since the pause may have been unprocessed in it.
                    let bounds = Bounds { start: cut.log_start_offset(), ..bounds };
                    (key, Extent { bounds, transactions: Some(cut) })
                };
                bounds.into_iter().map(extent).collect()
            }
            None => self.stable_extents(topics, &bounds).await?,
        };
        let log_start = |topic: &str, partition| {
            extents.get(&(topic.to_owned(), partition)).map_or(0, |extent| extent.bounds.start)
        };
        queues.pass_deleted(session, admin, log_start).await?;
        Ok(Cut { queues, groups, schedules, extents, pause_error })
    }

    async fn pause(&self, topics: &mut Vec<TopicListing>) -> Result<Pause, Failure> {
        for _ in 0..PAUSE_ATTEMPTS_MAX {
            let read = async {
                let groups = self.committed_offsets(topics).await?;
                let cuts = self.query(topics, async |source| source.cut().await).await?;
                Ok(Pause::Held(groups, cuts))
            };
            // A failed read ends the run, even if it has outlasted the pause.
            let mut failure = None;
            let read = async { read.await.map_err(|it: Failure| failure = Some(it)).ok() };
            let paused = self.admin.with_commits_paused(read).await;
            failure.map_or(Ok(()), Err)?;
            match paused.map(Option::flatten) {
                Ok(Some(pause)) => return Ok(pause),
                Ok(None) => {}
                Err(error) => return Ok(Pause::Failed(format!("cannot pause commits: {error}"))),
            }
        }
        Ok(Pause::Failed(format!("{PAUSE_ATTEMPTS_MAX} pauses of commits ended too early")))
    }

    /// Without a pause, results of the saved progress may lie in or after any open transaction, so
    /// this waits for those. The ends are read again because they must be later than every start: an
    /// input may be deleted as soon as its result is stored.
    async fn stable_extents(
        &self,
        topics: &[TopicListing],
        earlier: &ByPartition<Bounds>,
    ) -> Result<ByPartition<Extent>, Failure> {
        self.query(topics, async |source| {
            let start = earlier.get(&source.key()).map_or(0, |bounds| bounds.start);
            let bounds = Bounds { start, ..source.bounds().await? };
            source.wait_until_stable(bounds.end).await?;
            Ok(Extent { bounds, transactions: None })
        })
        .await
    }

    /// Reads the offsets of all groups, and then adds the new partitions that may have their results.
    async fn committed_offsets(
        &self,
        topics: &mut Vec<TopicListing>,
    ) -> Result<GroupOffsets, Failure> {
        let Self { session, admin, .. } = self;
        let groups = session.with_timeout("listing groups", admin.list_groups()).await?;
        let fetch = async |group: String| {
            let context = format!("reading group '{}'", group.escape_debug());
            let offsets = session.with_timeout(&context, admin.committed_offsets(&group)).await?;
            Ok::<_, Failure>((group, offsets))
        };
        let fetches = stream::iter(groups).map(|listing| fetch(listing.group));
        let offsets = fetches.buffered(CONCURRENT_REQUESTS).try_collect().await?;
        self.add_new_partitions(topics).await?;
        Ok(offsets)
    }

    /// Adds new topics and partitions. Deleted topics stay, to be reported as missing.
    async fn add_new_partitions(&self, topics: &mut Vec<TopicListing>) -> Result<(), Failure> {
        let listed = self.admin.list_topics_at_leader();
        let listed = self.session.with_timeout("listing topics", listed).await?;
        let mut known: BTreeMap<_, _> = topics.drain(..).map(|it| (it.name.clone(), it)).collect();
        for topic in listed.into_iter().filter(|it| is_selected(&self.arguments.topics, &it.name)) {
            if known.get(&topic.name).is_none_or(|it| it.id == topic.id) {
                known.insert(topic.name.clone(), topic);
            }
        }
        topics.extend(known.into_values());
        Ok(())
    }

    /// Queries every partition. The error names all that failed together.
    async fn query<T>(
        &self,
        topics: &[TopicListing],
        query: impl AsyncFn(&Source<'_>) -> Result<T, Failure>,
    ) -> Result<ByPartition<T>, Failure> {
        let mut all = ByPartition::new();
        for round in self.sources(topics).chunks(CONCURRENT_QUERIES) {
            let (mut failed, mut first_failure) = (Vec::new(), None);
            let queries = round.iter().map(async |source| (source, query(source).await));
            for (source, result) in join_all(queries).await {
                match none_if_topic_deleted(result) {
                    Ok(value) => all.extend(value.map(|value| (source.key(), value))),
                    Err(failure) => {
                        failed.push(source.to_string());
                        first_failure.get_or_insert(failure);
                    }
                }
            }
            if let Some(failure) = first_failure {
                return Err(failure.context(&format!("cannot read {}", failed.join(", "))));
            }
        }
        Ok(all)
    }
}
