//! Summarizes every topic in tiered storage, without a cluster.

use futures::stream::{self, StreamExt, TryStreamExt};
use highwater_client::shell;
use highwater_remote::inventory::{self, History, StoredPartition};
use serde::Serialize;

use super::{StoredTopic, deleted_offsets, histories};
use crate::backup::remote::{CONCURRENT_REQUESTS, Remote};
use crate::failure::Failure;
use crate::output::count;

/// The output of `remote list`.
#[derive(Serialize)]
pub(crate) struct Listing {
    pub(crate) url: String,
    /// By cluster, name and time.
    pub(crate) topics: Vec<ListedTopic>,
    /// What the URL directly contains. Under the right one, those are cluster IDs.
    #[serde(skip)]
    pub(crate) directories: Vec<String>,
}

#[derive(Serialize)]
pub(crate) struct ListedTopic {
    pub(crate) cluster_id: String,
    /// `None` if no manifest can be read.
    pub(crate) name: Option<String>,
    pub(crate) id: String,
    pub(crate) partition_count: u32,
    /// Each history of each partition that has a manifest.
    pub(crate) partitions: Vec<ListedHistory>,
    /// Missing and corrupt manifests and objects.
    pub(crate) problems: Vec<String>,
    /// One for each history.
    pub(crate) restore_commands: Vec<String>,
}

/// Times are Unix milliseconds.
#[derive(Serialize)]
pub(crate) struct ListedHistory {
    pub(crate) partition: u32,
    /// 1 is the newest.
    pub(crate) history: u32,
    pub(crate) start_offset: u64,
    pub(crate) end_offset: u64,
    /// The first offset of the deleted events that have not been swept yet.
    pub(crate) deleted_start_offset: Option<u64>,
    objects: usize,
    pub(crate) bytes: u64,
    /// When the last event of the first object was appended.
    pub(crate) oldest_time_ms: Option<i64>,
    /// When the last event was appended.
    pub(crate) newest_time_ms: Option<i64>,
}

/// Lists all topics, or those that have or may have `name`. `options` ends each restore command.
pub(crate) async fn list(
    remote: &Remote,
    name: Option<&str>,
    options: &str,
) -> Result<Listing, Failure> {
    let (directories, mut topics) = (remote.store.list_directories("").await?, Vec::new());
    for cluster in &directories {
        let ids = inventory::topic_ids(&*remote.store, cluster).await?;
        let summaries = stream::iter(ids).map(async |id| {
            let topic = StoredTopic::read(remote, cluster, id, name).await?;
            Ok::<_, Failure>(topic.and_then(|topic| summarize(remote, &topic, options)))
        });
        let summaries: Vec<_> = summaries.buffered(CONCURRENT_REQUESTS).try_collect().await?;
        topics.extend(summaries.into_iter().flatten());
    }
    topics.sort_by_cached_key(|topic: &ListedTopic| {
        let newest_ms = topic.partitions.iter().filter_map(|it| it.newest_time_ms).max();
        (topic.cluster_id.clone(), topic.name.clone(), newest_ms)
    });
    Ok(Listing { url: remote.url.clone(), topics, directories })
}

/// Returns `None` for a directory that tiering did not write, such as one of a backup.
fn summarize(remote: &Remote, topic: &StoredTopic, options: &str) -> Option<ListedTopic> {
    let name = topic.newest_manifest().map(|manifest| manifest.topic.clone());
    let mut problems: Vec<String> = topic.damage(remote).iter().map(ToString::to_string).collect();
    if name.is_none() && problems.is_empty() {
        return None;
    }
    let mut partitions = Vec::new();
    for (number, partition) in &topic.partitions {
        for (position, history) in (1..).zip(histories(partition)) {
            partitions.push(summarize_history(*number, position, history));
            problems.extend(missing_objects(*number, partition, history));
        }
    }
    let skip = if problems.is_empty() { "" } else { " --skip-damaged" };
    let (url, id, histories) = (&remote.url, &topic.id, topic.history_count());
    let command = |name: &str, history: usize| {
        let choice = match (histories, history) {
            (1, _) => String::new(),
            (_, 1) => " --history 1".to_owned(),
            _ => format!(" --history {history} --as '{{topic}}-history-{history}'"),
        };
        let (from, id) = (shell::option("--from", url), shell::option("--id", id));
        let rest = format!(" {from} {id}{choice}{skip}{options}");
        shell::command("broker-cli topic restore", name, &rest)
    };
    let commands = (1..=histories).filter_map(|history| Some(command(name.as_deref()?, history)));
    Some(ListedTopic {
        cluster_id: topic.cluster_id.clone(),
        id: id.clone(),
        partition_count: topic.partition_count(),
        partitions,
        problems,
        restore_commands: commands.collect(),
        name,
    })
}

fn summarize_history(partition: u32, position: u32, history: &History) -> ListedHistory {
    let (offsets, objects) = (history.offsets(), history.objects());
    ListedHistory {
        partition,
        history: position,
        start_offset: offsets.start,
        end_offset: offsets.end,
        deleted_start_offset: deleted_offsets(history).map(|deleted| deleted.start),
        objects: objects.len(),
        bytes: history.bytes(),
        oldest_time_ms: objects.first().map(|object| object.last_append_time_ms),
        newest_time_ms: objects.last().map(|object| object.last_append_time_ms),
    }
}

fn missing_objects(number: u32, partition: &StoredPartition, history: &History) -> Option<String> {
    let (first, last) = (history.missing.first()?, history.missing.last()?);
    Some(format!(
        "partition {number} lacks {} in {}, between offsets {} and {}",
        count(history.missing.len(), "object"),
        partition.directory,
        first.base_offset,
        last.end_offset - 1
    ))
}
