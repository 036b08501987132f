//! `backup create`: takes a cut of the cluster, copies its records, and then saves the schemas.

mod cut;
mod damage;
mod held_back;
mod metrics;
mod partition;
mod queues;
mod schemas;
mod source;
mod visibility;

use std::collections::BTreeMap;

use futures::stream::{self, StreamExt, TryStreamExt};
use highwater_client::{Admin, CommittedOffset, TopicListing, reason};
use serde::Serialize;

use self::cut::{ByPartition, Cut, GroupOffsets};
use self::held_back::HeldBack;
use self::partition::CopyResult;
pub(super) use self::queues::within;
use self::source::Source;
use self::visibility::Visibility;
use super::inspect::RunSummary;
use super::{CONCURRENT_PARTITIONS, Session};
use super::{check_patterns, is_selected, report, warn};
use crate::args::CreateBackup;
use crate::backup::Access;
use crate::backup::location::Location;
use crate::backup::manifest::{Run, SavedOffset, TopicCopy};
use crate::backup::meter::Goal;
use crate::backup::repository::Repository;
use crate::backup::staging::Staging;
use crate::env;
use crate::failure::{Exit, Failure};
use crate::output::count;

/// The most cuts that a run takes if compaction or deletion keeps passing them.
const CUTS_MAX: usize = 3;

/// The context shared by the steps of a run.
struct Creator<'a> {
    session: &'a Session,
    admin: &'a Admin,
    arguments: &'a CreateBackup,
    repository: &'a Repository,
    staging: &'a Staging,
    /// The newest saved copy of each topic, by its ID.
    previous: BTreeMap<String, TopicCopy>,
    unreadable: damage::Unreadable,
}

#[derive(Serialize)]
struct CreateReport {
    #[serde(flatten)]
    run: RunSummary,
    new_records: u64,
    new_bytes: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    held_back: Vec<HeldBack>,
}

pub(super) async fn run(session: &Session, arguments: &CreateBackup) -> Result<(), Failure> {
    let created = create(session, arguments).await;
    let Some(path) = &arguments.metrics_file else { return created };
    let written = metrics::write(path, created.is_ok());
    if let (Err(_), Err(failure)) = (&created, &written) {
        warn(failure.message());
    }
    created.and(written)
}

async fn create(session: &Session, arguments: &CreateBackup) -> Result<(), Failure> {
    let location = Location::new(&arguments.location)?;
    let mut selection = arguments.topics.clone();
    selection.sort();
    selection.dedup();
    let mut run = Run { created_at_ms: env::wall_ms(), selection, ..Run::default() };
    let client = session.connect().await?;
    let admin = client.admin();
    let cluster = session.with_timeout("describing the cluster", admin.cluster_info()).await?;
    (run.cluster_id, run.feature_level) = (cluster.broker.cluster_id, cluster.broker.feature_level);
    let mut topics = list_topics(session, &admin, &run.selection).await?;
    let mut visibility = Visibility::default();
    visibility.check(session, &admin, &run.selection, &topics).await?;
    let mirrored =
        session.with_timeout("listing mirrored topics", admin.read_only_topics()).await?;

    let mut repository = Repository::open(location, Access::Create).await?;
    if let Some(damage) = repository.index_damage().filter(|_| repository.runs().next().is_some()) {
        warn(format!("{damage}; this run rebuilds it from the other manifests"));
    }
    let staging = repository.begin().await?;
    run.number = staging.run();
    let creator = Creator {
        session,
        admin: &admin,
        arguments,
        repository: &repository,
        staging: &staging,
        previous: previous_copies(&repository, &run.cluster_id, &topics).await?,
        unreadable: damage::find(&admin, &topics, false).await,
    };
    let saved = creator.cut_and_copy(&mut topics).await;
    let (mut cut, mut copies) = saved.map_err(|failure| failure.context("nothing was saved"))?;
    let held_back = held_back::find(&admin, &cut.extents).await;
    let split = copies.iter().find(|(_, copy)| copy.may_split_transactions);
    let split_cause = split.map(|((topic, _), _)| {
        cut.pause_error.take().unwrap_or_else(|| format!("'{topic}' was compacted during the run"))
    });
    // A mirror copies each partition at its own pace, and without transaction markers.
    let split_cause = split_cause.or_else(|| {
        let topic = topics.iter().find(|topic| mirrored.contains_key(&topic.name))?;
        Some(format!("'{}' is mirrored from another cluster", topic.name))
    });
    run.whole_transactions = Some(split_cause.is_none());

    let saved_schemas = schemas::save(&client, &repository, &staging).await;
    run.schemas = saved_schemas.map_err(|failure| failure.context("nothing was saved"))?;
    // Permissions may have been revoked, or authorization turned on, during the run.
    let checked = visibility.check(session, &admin, &run.selection, &topics).await;
    checked.map_err(|failure| failure.context("nothing was saved"))?;
    run.hidden = Some(visibility.hidden());

    let (mut new_records, mut new_bytes) = (0, 0);
    let mut unreadable = Vec::new();
    for TopicListing {
        name,
        id,
        partitions,
        replication_factor,
        follows_default_replicas,
        config,
        ..
    } in topics
    {
        let replication_factor = if follows_default_replicas { 0 } else { replication_factor };
        let copied = (0..partitions).map(|number| copies.remove(&(name.clone(), number)));
        let Some(copied) = copied.collect::<Option<Vec<CopyResult>>>() else {
            run.missing.push(format!("topic '{name}'"));
            continue;
        };
        new_records += copied.iter().map(|result| result.new_records).sum::<u64>();
        new_bytes += copied.iter().map(|result| result.new_bytes).sum::<u64>();
        run.missing.extend(copied.iter().flat_map(|result| result.missing.clone()));
        unreadable.extend(copied.iter().flat_map(|result| result.unreadable.clone()));
        if copied.iter().any(|result| result.is_rolled_back) {
            warn(format!(
                "'{name}' has lost events since its previous run, for example in a recovery; 'backup restore --run' gets them from that run, which 'backup prune' keeps"
            ));
        }
        let partitions = copied.into_iter().map(|result| result.copy).collect();
        let schedules = cut.schedules.remove(&name).unwrap_or_default();
        run.topics
            .insert(name, TopicCopy { id, replication_factor, config, partitions, schedules });
    }
    let incomplete = incomplete_error(&run, &unreadable);
    run.missing.extend(unreadable);
    add_offsets(&mut run, cut.groups);
    queues::add(&mut run, cut.queues);
    repository.commit(staging, &run).await?;

    for partition in &held_back {
        warn(format!("{partition}; that transaction is left for the next run"));
    }
    if let Some(cause) = split_cause {
        warn(format!(
            "{cause}; the run may hold parts of the transactions that committed meanwhile, and a restore repeats their work"
        ));
    }
    let created =
        CreateReport { run: RunSummary::from_run(&run), new_records, new_bytes, held_back };
    let added = count(new_records, "new record");
    let summary = format!("run {}: {added}; in total {}", run.number, created.run.contents());
    report(session, &created, &summary)?;
    match incomplete {
        Some(failure) => Err(failure),
        None if arguments.require_full => require_full(&run),
        None => Ok(()),
    }
}

/// Describes what `run` lacks because it was deleted, and the `unreadable` offsets.
fn incomplete_error(run: &Run, unreadable: &[String]) -> Option<Failure> {
    let mut message = format!("run {} is incomplete", run.number);
    if !run.missing.is_empty() {
        message += &format!("; deleted while the backup ran: {}", run.missing.join("; "));
    }
    let hint = if !unreadable.is_empty() {
        message += &format!("; lost from the object store: {}", unreadable.join("; "));
        "everything else was saved; see 'broker-cli remote status'"
    } else if !run.missing.is_empty() {
        "everything else was saved; run the command again"
    } else {
        return None;
    };
    Some(Failure::error(message).hint(hint))
}

impl Creator<'_> {
    /// Topics that compaction or acknowledgements shrink are copied first, so that little is wasted
    /// if they overtake the copy and another cut is needed.
    async fn cut_and_copy(
        &self,
        topics: &mut Vec<TopicListing>,
    ) -> Result<(Cut, ByPartition<CopyResult>), Failure> {
        let mut cuts = 0;
        loop {
            let cut = self.cut(topics).await?;
            cuts += 1;
            let trimmed = cut.queues.trimmed_topics();
            let (shrinking, others) = self
                .sources(topics)
                .into_iter()
                .partition(|source| source.is_compacted() || trimmed.contains(&source.topic.id));
            let mut copies = self.copy(shrinking, &cut).await?;
            let is_complete = copies.values().all(|copy| copy.missing.is_empty());
            let is_whole = !copies.values().any(|copy| copy.may_split_transactions);
            if (is_complete && (is_whole || cut.pause_error.is_some())) || cuts == CUTS_MAX {
                copies.extend(self.copy(others, &cut).await?);
                return Ok((cut, copies));
            }
        }
    }

    async fn copy(
        &self,
        sources: Vec<Source<'_>>,
        cut: &Cut,
    ) -> Result<ByPartition<CopyResult>, Failure> {
        let previous = |source: &Source<'_>| {
            self.previous.get(&source.topic.id)?.partitions.get(source.partition as usize)
        };
        let new_offsets = sources.iter().filter_map(|source| {
            let bounds = cut.extents.get(&source.key())?.bounds;
            let saved = previous(source).map_or(0, |copy| copy.next_offset);
            u64::try_from(bounds.end - bounds.start.max(saved)).ok()
        });
        let goal = Goal::WriteOffsets(new_offsets.fold(0, u64::saturating_add));
        let copy = async |source: Source<'_>| {
            let Some(extent) = cut.extents.get(&source.key()) else { return Ok(None) };
            let unreadable = self.unreadable.get(&source.key()).cloned().unwrap_or_default();
            let copied =
                source.copy(self.repository, self.staging, previous(&source), extent, unreadable);
            none_if_topic_deleted(copied.await.map(|copied| (source.key(), copied)))
        };
        let copies = stream::iter(sources).map(copy).buffer_unordered(CONCURRENT_PARTITIONS);
        let copies =
            self.repository.files.meter.during("saving", goal, copies.try_collect::<Vec<_>>());
        Ok(copies.await?.into_iter().flatten().collect())
    }

    fn sources<'a>(&'a self, topics: &'a [TopicListing]) -> Vec<Source<'a>> {
        let (session, admin) = (self.session, self.admin);
        let transaction_wait = self.arguments.transaction_wait;
        topics
            .iter()
            .flat_map(|topic| (0..topic.partitions).map(move |partition| (topic, partition)))
            .map(|(topic, partition)| Source { session, admin, topic, partition, transaction_wait })
            .collect()
    }
}

async fn list_topics(
    session: &Session,
    admin: &Admin,
    patterns: &[String],
) -> Result<Vec<TopicListing>, Failure> {
    let mut topics = session.with_timeout("listing topics", admin.list_topics_at_leader()).await?;
    let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
    check_patterns(patterns, &names, "the cluster")?;
    topics.retain(|topic| is_selected(patterns, &topic.name));
    Ok(topics)
}

fn require_full(run: &Run) -> Result<(), Failure> {
    let Some(hidden) = run.describe_hidden() else { return Ok(()) };
    let message = format!("run {} was saved, but may lack {hidden}", run.number);
    Err(Failure::new(Exit::NotAllowed, message).hint(
        "grant the permissions that the warnings name, or add --require-full=false (in the Helm chart, set backup.allowPartial)",
    ))
}

/// Returns the newest saved copy of each of these topics, by topic ID.
async fn previous_copies(
    repository: &Repository,
    cluster_id: &str,
    topics: &[TopicListing],
) -> Result<BTreeMap<String, TopicCopy>, Failure> {
    let mut wanted: BTreeMap<&str, &str> =
        topics.iter().map(|topic| (topic.name.as_str(), topic.id.as_str())).collect();
    let mut previous = BTreeMap::new();
    for number in repository.runs().rev() {
        if wanted.is_empty() {
            break;
        }
        let Ok(run) = repository.load(number).await?.inspect_err(|damage| warn(damage)) else {
            continue;
        };
        for (name, copy) in run.topics {
            match wanted.remove(name.as_str()) {
                Some(id) if id == copy.id => _ = previous.insert(copy.id.clone(), copy),
                Some(_) if !run.cluster_id.is_empty() && run.cluster_id != cluster_id => {
                    warn(format!("run {number} has a '{name}' from another cluster"));
                }
                Some(_) => warn(format!(
                    "'{name}' was deleted and created again; the deleted topic stays in run {number}"
                )),
                None => {}
            }
        }
    }
    Ok(previous)
}

/// Adds the offsets that belong to the run's partitions.
fn add_offsets(run: &mut Run, groups: GroupOffsets) {
    for (group, offsets) in groups {
        let save = |CommittedOffset { topic, topic_id, partition, offset, metadata, .. }| {
            let saved = run.topics.get(&topic).filter(|saved| saved.id == topic_id)?;
            // A group that reads uncommitted records may be past the end of the copy. After a
            // restore, it would skip new records.
            let offset = offset.min(saved.partitions.get(partition as usize)?.next_offset);
            Some(SavedOffset { topic, partition, offset, metadata })
        };
        let offsets: Vec<_> = offsets.into_iter().filter_map(save).collect();
        if !offsets.is_empty() {
            run.groups.insert(group, offsets);
        }
    }
}

/// Maps the error for a deleted topic to `None`.
fn none_if_topic_deleted<T>(result: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match result {
        Err(failure)
            if failure.has_reason(reason::UNKNOWN_TOPIC)
                || failure.has_reason(reason::TOPIC_ID_MISMATCH) =>
        {
            Ok(None)
        }
        result => result.map(Some),
    }
}
