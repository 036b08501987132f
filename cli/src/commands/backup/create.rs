//! `backup create`: saves committed offsets, schedules and queues, then partition bounds, then
//! records, then schemas.
//!
//! In that order, no saved offset points past the saved records, and the bounds cover everything
//! that was committed when the command began, up to the first open transaction of each partition.
//! A schedule that is published meanwhile may be saved in both forms, but never in neither.

mod held_back;
mod partition;
mod queues;
mod schemas;
mod source;

use std::collections::BTreeMap;
use std::path::Path;

use futures::future::join_all;
use futures::stream::{self, StreamExt, TryStreamExt};
use highwater_client::{Admin, CommittedOffset, TopicListing, reason};
use serde::Serialize;

use self::held_back::HeldBack;
use self::partition::CopyResult;
use self::source::{Bounds, Source};
use super::inspect::RunSummary;
use super::schedules::{self, SCHEDULES_LEVEL};
use super::{CONCURRENT_PARTITIONS, CONCURRENT_REQUESTS, Session};
use super::{check_patterns, enforces_permissions, is_selected, lacks_permission, report, warn};
use crate::args::OutputArgs;
use crate::backup::directory::{Access, BackupDir};
use crate::backup::manifest::{Run, SavedOffset, TopicCopy};
use crate::commands::queue::has_queues;
use crate::env;
use crate::failure::{Exit, Failure};

/// The number of concurrent requests for partition bounds. If any of them fails, no more are sent.
const CONCURRENT_BOUNDS_REQUESTS: usize = 256;

#[derive(Serialize)]
struct CreateReport {
    #[serde(flatten)]
    run: RunSummary,
    new_records: u64,
    new_bytes: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    held_back: Vec<HeldBack>,
}

pub(super) async fn run(
    session: &Session,
    path: &Path,
    mut selection: Vec<String>,
    out: OutputArgs,
) -> Result<(), Failure> {
    selection.sort();
    selection.dedup();
    let mut run = Run { created_at_ms: env::wall_ms(), selection, ..Run::default() };
    let client = session.connect().await?;
    let admin = client.admin();
    let cluster = session.with_timeout("describing the cluster", admin.cluster_info()).await?;
    run.cluster_id = cluster.broker.cluster_id;
    let topics = list_topics(session, &admin, &run.selection).await?;
    check_visibility(session, &admin, &run.selection, &topics).await?;

    let mut backup_dir = BackupDir::open(path, Access::Create)?;
    if let Some(damage) = backup_dir.index_damage().filter(|_| backup_dir.runs().next().is_some()) {
        warn(format!("{damage}; this run rebuilds it from the other manifests"));
    }
    let staging = backup_dir.begin()?;
    run.number = staging.run();
    let previous = previous_copies(&backup_dir, &topics);
    let groups = committed_offsets(session, &admin).await?;
    let queues = queues::read(session, &admin, &topics).await?;
    let mut saved_schedules = match cluster.broker.feature_level >= SCHEDULES_LEVEL {
        true => schedules::save(session, &admin, &staging, &topics).await?,
        false => BTreeMap::new(),
    };
    let sources: Vec<Source<'_>> = topics
        .iter()
        .flat_map(|topic| (0..topic.partitions).map(move |partition| (topic, partition)))
        .map(|(topic, partition)| Source { session, admin: &admin, topic, partition })
        .collect();
    let bounds = all_bounds(&sources).await?;
    let held_back = held_back::find(&admin, &sources, &bounds).await;

    let copy = async |(source, bounds): (&Source<'_>, Option<Bounds>)| {
        let previous = previous.get(&source.topic.id);
        let previous = previous.and_then(|topic| topic.partitions.get(source.partition as usize));
        let copied = match bounds {
            Some(bounds) => {
                none_if_topic_deleted(source.copy(path, &staging, previous, bounds).await)?
            }
            None => None,
        };
        Ok::<_, Failure>(((source.topic.name.clone(), source.partition), copied))
    };
    let mut copies: BTreeMap<_, _> = stream::iter(sources.iter().zip(bounds))
        .map(copy)
        .buffer_unordered(CONCURRENT_PARTITIONS)
        .try_collect()
        .await
        .map_err(|failure| failure.context("nothing was saved"))?;

    let (mut new_records, mut new_bytes) = (0, 0);
    for TopicListing { name, id, partitions, replication_factor, config } in topics {
        let copied = (0..partitions).map(|number| copies.remove(&(name.clone(), number)).flatten());
        let Some(copied) = copied.collect::<Option<Vec<CopyResult>>>() else {
            run.missing.push(format!("topic '{name}'"));
            continue;
        };
        new_records += copied.iter().map(|result| result.new_records).sum::<u64>();
        new_bytes += copied.iter().map(|result| result.new_bytes).sum::<u64>();
        run.missing.extend(copied.iter().filter_map(|result| result.missing.clone()));
        let partitions = copied.into_iter().map(|result| result.copy).collect();
        let schedules = saved_schedules.remove(&name).unwrap_or_default();
        run.topics
            .insert(name, TopicCopy { id, replication_factor, config, partitions, schedules });
    }
    add_offsets(&mut run, groups);
    queues::add(&mut run, queues);
    let saved_schemas = schemas::save(session, &client, (&backup_dir, path), &staging).await;
    run.schemas = saved_schemas.map_err(|failure| failure.context("nothing was saved"))?;
    backup_dir.commit(staging, &run)?;

    for partition in &held_back {
        warn(format!("{partition}; later records are left for the next run"));
    }
    let created =
        CreateReport { run: RunSummary::from_run(&run), new_records, new_bytes, held_back };
    let summary = format!("run {}: {new_records} new; {}", run.number, created.run.contents());
    report(session, out, &created, &summary)?;
    if run.missing.is_empty() {
        return Ok(());
    }
    let (number, missing) = (run.number, run.missing.join("; "));
    let message = format!("run {number} is incomplete; deleted while the backup ran: {missing}");
    Err(Failure::error(message).hint("everything else was saved; run the command again"))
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

/// Warns or fails if the caller's permissions may hide topics, groups, queues or subjects. Brokers
/// omit those from lists without any error.
async fn check_visibility(
    session: &Session,
    admin: &Admin,
    patterns: &[String],
    topics: &[TopicListing],
) -> Result<(), Failure> {
    const ALL_TOPICS: &str = "see topic *";
    const ALL_GROUPS: &str = "consume group *";
    const ALL_QUEUES: &str = "see queue *";
    const ALL_SUBJECTS: &str = "see subject *";
    let lacks = async |permission: &str| lacks_permission(session, admin, permission).await;
    if !enforces_permissions(session, admin).await? {
        return Ok(());
    }
    if patterns.is_empty() && lacks(ALL_TOPICS).await? {
        if topics.is_empty() {
            let message = "nothing was saved: no topic is visible with the caller's permissions";
            return Err(Failure::new(Exit::NotAllowed, message).hint("grant 'consume topic *'"));
        }
        warn(format!("without permission '{ALL_TOPICS}', this run may lack topics"));
    }
    if lacks(ALL_GROUPS).await? {
        warn(format!("without permission '{ALL_GROUPS}', this run may lack committed offsets"));
    }
    // Queues and schemas need the same feature level.
    if has_queues(session, admin).await? {
        for (permission, what) in [(ALL_QUEUES, "queues"), (ALL_SUBJECTS, "schemas")] {
            if lacks(permission).await? {
                warn(format!("without permission '{permission}', this run may lack {what}"));
            }
        }
    }
    Ok(())
}

/// Returns the newest saved copy of each of these topics, by topic ID.
fn previous_copies(backup_dir: &BackupDir, topics: &[TopicListing]) -> BTreeMap<String, TopicCopy> {
    let mut wanted: BTreeMap<&str, &str> =
        topics.iter().map(|topic| (topic.name.as_str(), topic.id.as_str())).collect();
    let mut previous = BTreeMap::new();
    for number in backup_dir.runs().rev() {
        if wanted.is_empty() {
            break;
        }
        let Ok(run) = backup_dir.load(number).inspect_err(|damage| warn(damage)) else { continue };
        for (name, copy) in run.topics {
            match wanted.remove(name.as_str()) {
                Some(id) if id == copy.id => _ = previous.insert(copy.id.clone(), copy),
                Some(_) => warn(format!(
                    "'{name}' was deleted and created again; the deleted topic stays in run {number}"
                )),
                None => {}
            }
        }
    }
    previous
}

async fn committed_offsets(
    session: &Session,
    admin: &Admin,
) -> Result<Vec<(String, Vec<CommittedOffset>)>, Failure> {
    let groups =
        session.with_timeout("nothing was saved: listing groups", admin.list_groups()).await?;
    let fetch = async |group: String| {
        let context = format!("nothing was saved: reading group '{}'", group.escape_debug());
        let offsets = session.with_timeout(&context, admin.committed_offsets(&group)).await?;
        Ok((group, offsets))
    };
    stream::iter(groups)
        .map(|listing| fetch(listing.group))
        .buffered(CONCURRENT_REQUESTS)
        .try_collect()
        .await
}

/// Adds the offsets that belong to the run's partitions.
fn add_offsets(run: &mut Run, groups: Vec<(String, Vec<CommittedOffset>)>) {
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

/// Fetches the bounds of every partition; `None` if its topic was deleted after it was listed.
async fn all_bounds(sources: &[Source<'_>]) -> Result<Vec<Option<Bounds>>, Failure> {
    let mut all = Vec::with_capacity(sources.len());
    for round in sources.chunks(CONCURRENT_BOUNDS_REQUESTS) {
        let mut failed = Vec::new();
        let mut first_failure = None;
        for (source, bounds) in round.iter().zip(join_all(round.iter().map(Source::bounds)).await) {
            match none_if_topic_deleted(bounds) {
                Ok(bounds) => all.push(bounds),
                Err(failure) => {
                    failed.push(source.to_string());
                    first_failure.get_or_insert(failure);
                }
            }
        }
        if let Some(failure) = first_failure {
            let failed = failed.join(", ");
            return Err(failure.context(&format!("nothing was saved: cannot read {failed}")));
        }
    }
    Ok(all)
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
