//! Finds a topic in tiered storage, and presents it as a backup's copy of that topic.

pub(crate) mod listing;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use futures::stream::{self, StreamExt, TryStreamExt};
use highwater_remote::format::{Kind, ListedObject, Manifest, topic_directory};
use highwater_remote::inventory::{self, History, StoredPartition};
use serde::Serialize;

use super::location::{Files, Location};
use super::manifest::{DataFile, PartitionCopy, TopicCopy};
use super::remote::{CONCURRENT_REQUESTS, Remote};
use super::{Damage, data};
use crate::failure::{Exit, Failure};
use crate::output::{self, count, human_bytes, notice};
use crate::position::Timestamp;

/// Far above any cluster's limit. It bounds the memory that a wrong manifest can claim.
const PARTITIONS_MAX: u32 = 1 << 20;

/// What to restore.
#[derive(Clone, Copy, Default)]
pub(crate) struct Selection<'a> {
    pub(crate) name: &'a str,
    /// Chooses among topics that have had the name.
    pub(crate) id: Option<&'a str>,
    /// The ID of the topic that is restored into, if it exists.
    pub(crate) target_id: Option<&'a str>,
    /// Chooses among a partition's histories, from 1 for the newest.
    pub(crate) history: Option<u32>,
    pub(crate) includes_deleted: bool,
    pub(crate) skips_damaged: bool,
}

/// A topic to restore.
pub(crate) struct Found {
    pub(crate) cluster_id: String,
    pub(crate) copy: TopicCopy,
    pub(crate) files: Files,
    pub(crate) left_out: Vec<LeftOut>,
}

/// A part of a partition's directory that is not restored.
#[derive(Debug, Serialize)]
pub(crate) struct LeftOut {
    partition: u32,
    /// `other_history`, `deleted`, `damaged` or `unlisted`.
    reason: &'static str,
    /// Unknown for objects that no manifest lists.
    start_offset: Option<u64>,
    end_offset: Option<u64>,
    #[serde(skip)]
    why: String,
}

impl LeftOut {
    fn offsets(partition: u32, reason: &'static str, offsets: Range<u64>, why: String) -> Self {
        let (start_offset, end_offset) = (Some(offsets.start), Some(offsets.end));
        Self { partition, reason, start_offset, end_offset, why }
    }
}

impl std::fmt::Display for LeftOut {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let Some((start, end)) = self.start_offset.zip(self.end_offset) {
            write!(out, "offsets {start} to {} of ", end - 1)?;
        }
        write!(out, "partition {}: {}", self.partition, self.why)
    }
}

/// A topic's directory in the store.
struct StoredTopic {
    cluster_id: String,
    id: String,
    partitions: BTreeMap<u32, StoredPartition>,
}

/// Returns the selected topic, and the objects that hold its records. Fails unless those are all
/// that the store has of it, or the selection says what to leave out.
pub(crate) async fn find(remote: Remote, selection: Selection<'_>) -> Result<Found, Failure> {
    let Selection { name, id, target_id, skips_damaged, .. } = selection;
    let mut found = Vec::new();
    for cluster in remote.store.list_directories("").await? {
        let mut ids = inventory::topic_ids(&*remote.store, &cluster).await?;
        ids.retain(|it| id.is_none_or(|id| it == id));
        let topics =
            stream::iter(ids).map(|id| StoredTopic::read(&remote, &cluster, id, Some(name)));
        let topics: Vec<_> = topics.buffered(CONCURRENT_REQUESTS).try_collect().await?;
        found.extend(topics.into_iter().flatten());
    }
    let (mut named, nameless): (Vec<_>, Vec<_>) =
        found.into_iter().partition(|topic| topic.newest_manifest().is_some());
    if named.len() > 1 {
        // The target of an interrupted restore has uploaded a part of the same records.
        named.retain(|topic| Some(topic.id.as_str()) != target_id);
    }
    for unknown in nameless.iter().filter(|topic| Some(topic.id.as_str()) != target_id) {
        let Some(damage) = unknown.damage(&remote).into_iter().next() else { continue };
        let message =
            format!("topic {} has no readable manifest, and may be '{name}': {damage}", unknown.id);
        match named.as_slice() {
            [] => return Err(Failure::error(message).hint(
                "put back a copy of a manifest, or see 'broker-cli remote rebuild-manifest --help'",
            )),
            [topic] if unknown.may_succeed(topic) => {
                let hint = format!("to restore {}, add --id {}", topic.describe(), topic.id);
                return Err(Failure::error(message).hint(hint));
            }
            _ => notice(&format!("warning: {message}")),
        }
    }
    let url = &remote.url;
    let topic = match named.as_slice() {
        [topic] => topic,
        [] => {
            let with_id = id.map(|id| format!(" with the ID {id}")).unwrap_or_default();
            return Err(Failure::new(Exit::NotFound, format!("{url} has no tiered topic '{name}'{with_id}")).hint(
                "'remote list' shows what it has; a deleted topic stays there for remote.delete_after_ms; for a backup, use 'backup restore'",
            ));
        }
        topics => {
            let topics: Vec<String> = topics.iter().map(StoredTopic::describe).collect();
            let message = format!("{url} has several topics named '{name}': {}", topics.join(", "));
            return Err(Failure::usage(message).hint("choose one with --id"));
        }
    };
    for damage in topic.damage(&remote) {
        if !skips_damaged {
            return Err(Failure::from(damage).hint("restore the rest with --skip-damaged"));
        }
        notice(&format!("warning: {damage}"));
    }
    topic.check_history(selection.history)?;
    Ok(topic.select(remote, selection))
}

/// Removes the damaged objects from the copy. Their offsets become gaps.
pub(crate) async fn drop_damaged(found: &mut Found) -> Result<(), Failure> {
    for (number, partition) in (0..).zip(&mut found.copy.partitions) {
        let mut first = partition.first_offset;
        for file in std::mem::take(&mut partition.files) {
            let (next, scanned) = (file.next_offset, data::scan(&found.files, &file, 0).await?);
            if let Err(damage) = scanned {
                let offsets = first.unsigned_abs()..next.unsigned_abs();
                found.left_out.push(LeftOut::offsets(
                    number,
                    "damaged",
                    offsets,
                    damage.to_string(),
                ));
                partition.bytes -= file.bytes;
            } else {
                partition.files.push(file);
            }
            first = next;
        }
    }
    Ok(())
}

fn last_append_time_ms(manifest: &Manifest) -> Option<i64> {
    manifest.objects.last().map(|object| object.last_append_time_ms)
}

/// Returns the histories that have records, or else the newest.
fn histories(partition: &StoredPartition) -> Vec<&History> {
    let mut all: Vec<&History> = partition.histories.iter().collect();
    all.retain(|history| !history.objects().is_empty() || !history.deleted.is_empty());
    if all.is_empty() { partition.histories.iter().take(1).collect() } else { all }
}

/// Returns the offsets of a history's deleted objects, if it has any.
fn deleted_offsets(history: &History) -> Option<Range<u64>> {
    Some(history.deleted.first()?.base_offset..history.deleted.last()?.end_offset)
}

/// Returns why a partition's manifests may not list all of its records.
fn manifest_damage(remote: &Remote, partition: &StoredPartition) -> Option<Damage> {
    let is_needed = partition.is_newest_manifest_corrupt() || !partition.unlisted.is_empty();
    if let Some((name, error)) = partition.corrupt_manifests.first().filter(|_| is_needed) {
        return Some(remote.damage(&name.key(&partition.directory, Kind::Manifest), error));
    }
    let objects = count(partition.later_objects(0).len(), "object");
    let problem = format!("the partition has {objects}, but no manifest for them");
    partition.has_lost_manifest(0).then(|| remote.damage(&partition.directory, problem))
}

impl StoredTopic {
    /// Reads a topic's partitions. Returns `None` as soon as it has another name than `name`.
    async fn read(
        remote: &Remote,
        cluster_id: &str,
        id: String,
        name: Option<&str>,
    ) -> Result<Option<Self>, Failure> {
        let (store, directory) = (&*remote.store, topic_directory(cluster_id, &id));
        let mut partitions = BTreeMap::new();
        for number in remote.retry(|| inventory::partitions(store, &directory)).await? {
            let path = format!("{directory}/{number}");
            let partition = remote.retry(|| StoredPartition::read(store, &path)).await?;
            let own = partition.histories.first().map(|history| history.manifest.topic.as_str());
            if own.zip(name).is_some_and(|(own, name)| own != name) {
                return Ok(None);
            }
            partitions.insert(number, partition);
        }
        Ok(Some(Self { cluster_id: cluster_id.to_owned(), id, partitions }))
    }

    /// Returns each partition's newest manifest.
    fn manifests(&self) -> impl Iterator<Item = &Manifest> {
        self.partitions.values().filter_map(|it| Some(&it.histories.first()?.manifest))
    }

    fn newest_manifest(&self) -> Option<&Manifest> {
        self.manifests().max_by_key(|manifest| last_append_time_ms(manifest))
    }

    /// Includes the partitions that have uploaded nothing.
    fn partition_count(&self) -> u32 {
        let last = self.partitions.keys().next_back().map_or(1, |it| it.saturating_add(1));
        self.manifests()
            .map(|manifest| manifest.partitions)
            .fold(last, u32::max)
            .min(PARTITIONS_MAX)
    }

    fn history_count(&self) -> usize {
        self.partitions.values().map(|partition| histories(partition).len()).max().unwrap_or(0)
    }

    fn damage(&self, remote: &Remote) -> Vec<Damage> {
        self.partitions.values().filter_map(|it| manifest_damage(remote, it)).collect()
    }

    /// Whether this topic, whose name is unknown, can have taken over the name of `other`. Within a
    /// cluster, such a topic starts far above the leader epochs of the deleted one.
    fn may_succeed(&self, other: &Self) -> bool {
        let last = other.partitions.values().map(|it| it.highest_epoch).max().unwrap_or(0);
        self.cluster_id != other.cluster_id
            || self.partitions.values().any(|it| it.is_far_after(last))
    }

    fn describe(&self) -> String {
        let Self { id, cluster_id, .. } = self;
        let size = human_bytes(self.manifests().map(Manifest::bytes).sum::<u64>());
        match self.manifests().filter_map(last_append_time_ms).max() {
            Some(ms) => {
                format!("{id} (cluster {cluster_id}, {size}, events until {})", Timestamp(ms))
            }
            None => format!("{id} (cluster {cluster_id}, no events)"),
        }
    }

    /// Fails unless it is clear which history to restore.
    fn check_history(&self, chosen: Option<u32>) -> Result<(), Failure> {
        let available = self.history_count();
        if let Some(number) = chosen.filter(|number| *number as usize > available) {
            let message = format!("there is no history {number}: the topic has only {available}");
            return Err(Failure::usage(message));
        }
        let mut all = self.partitions.iter().map(|(number, it)| (number, histories(it)));
        let Some((number, several)) = all.find(|(_, all)| chosen.is_none() && all.len() > 1) else {
            return Ok(());
        };
        let described: Vec<String> =
            (1..).zip(several).map(|(at, it)| format!("{at} ({})", describe_history(it))).collect();
        let message = format!(
            "partition {number} has several histories, because a recovery or a copy of the cluster reused its offsets: {}",
            described.join(", ")
        );
        Err(Failure::usage(message)
            .hint("restore each one to its own topic with --history N and --as; 1 is the newest"))
    }

    /// The copy's record counts are 0, because manifests have none.
    fn select(&self, remote: Remote, selection: Selection<'_>) -> Found {
        let (mut partitions, mut objects) = (Vec::new(), BTreeMap::new());
        let (mut left_out, mut empty) = (Vec::new(), Vec::new());
        for number in 0..self.partition_count() {
            let stored = self.partitions.get(&number);
            let history = stored.and_then(|it| choose(number, it, selection, &mut left_out));
            partitions.push(match stored.zip(history) {
                Some((stored, history)) => {
                    to_copy(&stored.directory, history, selection.includes_deleted, &mut objects)
                }
                None => {
                    empty.push(number);
                    PartitionCopy::default()
                }
            });
        }
        if !empty.is_empty() {
            let empty = output::list(&empty);
            notice(&format!("warning: there is nothing to restore in partition {empty}"));
        }
        let config = self.newest_manifest().map(|it| it.config.clone()).unwrap_or_default();
        let id = self.id.clone();
        Found {
            cluster_id: self.cluster_id.clone(),
            copy: TopicCopy {
                id,
                replication_factor: 0,
                config,
                partitions,
                schedules: Vec::new(),
            },
            files: Files { tiered: Arc::new(objects), ..Files::new(Location::Bucket(remote)) },
            left_out,
        }
    }
}

fn describe_history(history: &History) -> String {
    let Range { start, end } = history.offsets();
    match last_append_time_ms(&history.manifest).filter(|_| start < end) {
        Some(ms) => format!("offsets {start} to {}, until {}", end - 1, Timestamp(ms)),
        None => "only deleted events".to_owned(),
    }
}

/// Returns the selected history, or the oldest if the partition has fewer. Records what else it has.
fn choose<'a>(
    number: u32,
    partition: &'a StoredPartition,
    selection: Selection<'_>,
    left_out: &mut Vec<LeftOut>,
) -> Option<&'a History> {
    if !partition.unlisted.is_empty() {
        let objects = count(partition.unlisted.len(), "object");
        let size = human_bytes(partition.unlisted.values().sum::<u64>());
        left_out.push(LeftOut {
            partition: number,
            reason: "unlisted",
            start_offset: None,
            end_offset: None,
            why: format!("{objects} ({size}) in no manifest, as after an interrupted upload"),
        });
    }
    let all = histories(partition);
    let position = (selection.history.unwrap_or(1) as usize).min(all.len()).checked_sub(1)?;
    for (other, history) in all.iter().enumerate() {
        if other != position && !history.offsets().is_empty() {
            let why = format!("another history, which --history {} restores", other + 1);
            left_out.push(LeftOut::offsets(number, "other_history", history.offsets(), why));
        }
    }
    if let Some(offsets) = deleted_offsets(all[position]).filter(|_| !selection.includes_deleted) {
        let why = "deleted by retention or a trim; --include-deleted restores them".to_owned();
        left_out.push(LeftOut::offsets(number, "deleted", offsets, why));
    }
    Some(all[position])
}

/// Presents a history as a saved partition, and adds its objects to `objects` by their keys.
fn to_copy(
    directory: &str,
    history: &History,
    includes_deleted: bool,
    objects: &mut BTreeMap<String, ListedObject>,
) -> PartitionCopy {
    let offset = |offset: u64| i64::try_from(offset).unwrap_or(i64::MAX);
    let Range { start, end } = history.offsets();
    let (listed, start) = if includes_deleted {
        let listed = [&history.deleted[..], &history.manifest.objects[..]].concat();
        let start = listed.first().map_or(start, |first| first.base_offset);
        (listed, start)
    } else {
        (history.objects().to_vec(), start)
    };
    let mut copy = PartitionCopy {
        first_offset: offset(start),
        next_offset: offset(end),
        ..Default::default()
    };
    for object in listed {
        let path = object.name.key(directory, Kind::Object);
        objects.insert(path.clone(), object);
        copy.bytes += object.batch_bytes;
        copy.files.push(DataFile {
            path,
            bytes: object.batch_bytes,
            records: 0,
            next_offset: offset(object.end_offset),
            crc32: Some(object.index_checksum),
            object: None,
        });
    }
    copy
}
