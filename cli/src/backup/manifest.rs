//! Manifests, which describe the contents of a run, and their encoding and checksum.
//!
//! Format 2 keeps every key of format 1, so that an older `broker-cli` can parse `backup.json` far
//! enough to report the version.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::path::{Component, Path};

use highwater_client::StoredBatch;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::coverage::Hidden;
use super::{Damage, ReadError};

pub(crate) const FORMAT: u32 = 2;
pub(super) const INDEX: &str = "backup.json";
pub(super) const RUNS: &str = "runs";
pub(super) const TOPICS: &str = "topics";
const CHECKSUM_KEY: &str = "{\n  \"checksum\": ";

/// The maximum length of the topic name in a directory name. Leaves room for the topic ID within
/// the 255 bytes that file systems allow.
const DIRECTORY_NAME_CHARS_MAX: usize = 200;

/// The manifest of one `backup create`. It does not depend on any other manifest.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(crate) struct Run {
    #[serde(default, rename = "run")]
    pub(crate) number: u64,
    /// When the run started.
    pub(crate) created_at_ms: i64,
    /// Empty for a run converted from format 1.
    #[serde(default)]
    pub(crate) cluster_id: String,
    /// The cluster's; 0 if `broker-cli` was older than 0.7.0.
    #[serde(default)]
    pub(crate) feature_level: u32,
    /// The `--topics` patterns, sorted; empty for all topics.
    #[serde(default)]
    pub(crate) selection: Vec<String>,
    /// Describes the data that the cluster deleted before the run could read it.
    #[serde(default)]
    pub(crate) missing: Vec<String>,
    /// What the caller's permissions may have hidden. `None` if that is unknown, because `broker-cli`
    /// or the cluster was older than 0.5.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) hidden: Option<BTreeSet<Hidden>>,
    /// Whether every transaction is saved completely or not at all. Earlier versions did not check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) whole_transactions: Option<bool>,
    pub(crate) topics: BTreeMap<String, TopicCopy>,
    pub(crate) groups: BTreeMap<String, Vec<SavedOffset>>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) queues: BTreeMap<String, SavedQueue>,
    /// `None` if the registry was empty, or the run is older than the registry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) schemas: Option<SavedSchemas>,
}

/// The schema registry. `super::schemas` reads and writes its files.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct SavedSchemas {
    pub(crate) subjects: usize,
    pub(crate) versions: usize,
    pub(crate) files: Vec<DataFile>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct TopicCopy {
    pub(crate) id: String,
    /// 0 if it follows the cluster's default.
    pub(crate) replication_factor: u32,
    /// The settings that differ from the defaults.
    pub(crate) config: BTreeMap<String, String>,
    pub(crate) partitions: Vec<PartitionCopy>,
    /// The files of its pending schedules, each of which is one record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) schedules: Vec<DataFile>,
}

/// The offsets `first_offset..next_offset` of a partition.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(crate) struct PartitionCopy {
    pub(crate) records: u64,
    pub(crate) bytes: u64,
    #[serde(default)]
    pub(crate) first_offset: i64,
    pub(crate) next_offset: i64,
    /// The data files in offset order. The first may start before `first_offset`.
    #[serde(default)]
    pub(crate) files: Vec<DataFile>,
    /// How many runs so far have found that the partition had lost events of the previous run.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) rollbacks: u32,
}

fn is_zero(count: &u32) -> bool {
    *count == 0
}

/// A file of consecutive record batches.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub(crate) struct DataFile {
    /// Relative to the backup directory.
    pub(crate) path: String,
    pub(crate) bytes: u64,
    pub(crate) records: u64,
    /// No batch in the file extends past this offset.
    pub(crate) next_offset: i64,
    /// CRC-32 of the whole file. A format 1 file has none, and may be longer than `bytes`.
    pub(crate) crc32: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) object: Option<StoredObject>,
}

/// What a later run needs to reuse a file in a bucket without downloading it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub(crate) struct StoredObject {
    pub(super) etag: String,
    pub(super) first_offset: i64,
    pub(super) last_batch: BatchId,
}

/// A group's committed offset in one partition.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct SavedOffset {
    pub(crate) topic: String,
    pub(crate) partition: u32,
    pub(crate) offset: i64,
    #[serde(default)]
    pub(crate) metadata: String,
}

/// A queue of one of the run's topics.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct SavedQueue {
    pub(crate) topic: String,
    /// The settings that were set explicitly.
    pub(crate) config: BTreeMap<String, String>,
    /// The keys that were set for the share group that reads the queue.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) share_group_config: BTreeMap<String, String>,
    /// By partition number. A partition that was added during the run has no entry.
    pub(crate) partitions: Vec<SavedProgress>,
    /// Absent if the run does not know which dead letters were waiting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) closed_letters: Option<ClosedLetters>,
    /// The earlier filters under which the queue has kept unfinished messages.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) kept_filters: Vec<SavedFilter>,
}

/// An earlier filter of a queue.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct SavedFilter {
    pub(crate) filter: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) discards: bool,
    /// Each is a partition, a first offset, and the offset after the last.
    pub(crate) ranges: Vec<(u32, i64, i64)>,
}

/// The parts of a dead-letter topic in which no letter of a queue was waiting.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct ClosedLetters {
    pub(crate) topic_id: String,
    /// Each is a partition, a first offset, and the offset after the last.
    pub(crate) ranges: Vec<(u32, i64, i64)>,
}

/// The finished messages of a queue's partition: those in `start_offset..end_offset` that are not
/// listed.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct SavedProgress {
    pub(crate) start_offset: i64,
    pub(crate) end_offset: i64,
    pub(crate) unfinished: Vec<i64>,
    /// The number of lost messages that a worker must be told of.
    #[serde(default)]
    pub(crate) unreported: u64,
}

/// The contents of `runs/N.json`.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct RunFile {
    pub(super) format: u32,
    #[serde(flatten)]
    pub(super) run: Run,
}

/// The contents of `backup.json`.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Index {
    pub(super) format: u32,
    /// All run numbers, so that `verify` can detect a missing manifest.
    #[serde(default)]
    pub(super) runs: Vec<u64>,
    /// The highest run number so far. Numbers are not reused after a prune.
    #[serde(default)]
    pub(super) last_run: u64,
    /// In a bucket, a random text that makes each version of this file unique.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) revision: Option<String>,
    /// A copy of the newest run's manifest. Its number is 0 until the first run completes.
    #[serde(flatten)]
    pub(super) newest: Run,
}

/// Why a manifest cannot be used.
#[derive(Debug)]
pub(super) enum DecodeError {
    Corrupt(String),
    NewerFormat(u32),
}

impl DecodeError {
    pub(super) fn in_file(self, file: impl Display) -> ReadError {
        match self {
            Self::Corrupt(problem) => Damage { file: file.to_string(), problem }.into(),
            Self::NewerFormat(format) => ReadError::newer_format(file, format),
        }
    }
}

impl Run {
    /// Returns what the `broker-cli` that wrote this run could not save.
    pub(crate) fn omits(&self) -> &'static [&'static str] {
        if self.cluster_id.is_empty() { &["queues", "schedules", "schemas"] } else { &[] }
    }

    /// Describes what a restore of this run may lack or repeat, even if its files are intact.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if !self.missing.is_empty() {
            problems.push(format!("is incomplete; it lacks {}", self.missing.join("; ")));
        }
        if let Some(hidden) = self.describe_hidden() {
            problems.push(format!("was made without full permissions, and may lack {hidden}"));
        }
        if !self.omits().is_empty() {
            let omits = self.omits().join(", ");
            problems.push(format!("is from an older broker-cli, which saved none of: {omits}"));
        }
        let transactions = match self.whole_transactions {
            Some(true) => None,
            Some(false) => Some("may hold parts of the transactions that committed during it"),
            None => Some(
                "is from an older broker-cli; if a transaction was open, it may lack the results of consumed events",
            ),
        };
        problems.extend(transactions.map(str::to_owned));
        problems.iter().map(|problem| format!("run {} {problem}", self.number)).collect()
    }

    pub(crate) fn records(&self) -> u64 {
        self.topics.values().map(TopicCopy::records).fold(0, u64::saturating_add)
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = &DataFile> {
        self.topics.values().flat_map(TopicCopy::files).chain(self.schema_files())
    }

    pub(crate) fn schema_files(&self) -> impl Iterator<Item = &DataFile> {
        self.schemas.iter().flat_map(|schemas| &schemas.files)
    }

    /// Whether two manifests are from the same `backup create`.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.created_at_ms == other.created_at_ms
    }

    /// Rejects paths that lead out of the backup directory, and names that are unsafe to print.
    fn validate(&self) -> Result<(), DecodeError> {
        if !self.schema_files().all(|file| is_data_path(&file.path)) {
            return Err(DecodeError::Corrupt("the entry of the schemas is invalid".to_owned()));
        }
        for (name, topic) in &self.topics {
            let is_valid = is_legal(name)
                && is_legal(&topic.id)
                && !topic.partitions.is_empty()
                && topic
                    .partitions
                    .iter()
                    .all(|partition| (0..=partition.next_offset).contains(&partition.first_offset))
                && topic.files().all(|file| is_data_path(&file.path));
            if !is_valid {
                return Err(DecodeError::Corrupt(format!(
                    "the entry of topic {name:?} is invalid"
                )));
            }
        }
        Ok(())
    }

    /// Fills in the single data file that format 1 has for each partition.
    fn convert_format_1(&mut self) {
        for (name, topic) in &mut self.topics {
            for (number, partition) in topic.partitions.iter_mut().enumerate() {
                partition.files = vec![DataFile {
                    path: format!("{TOPICS}/{name}-{}/{number}.log", topic.id),
                    bytes: partition.bytes,
                    records: partition.records,
                    next_offset: partition.next_offset,
                    crc32: None,
                    object: None,
                }];
            }
        }
        // Format 1 kept the offsets of a deleted topic when a topic with fewer partitions replaced
        // it. Drop the offsets of partitions that the backup lacks.
        for offsets in self.groups.values_mut() {
            offsets.retain(|offset| {
                let topic = self.topics.get(&offset.topic);
                topic.is_some_and(|topic| (offset.partition as usize) < topic.partitions.len())
            });
        }
    }
}

impl TopicCopy {
    pub(crate) fn records(&self) -> u64 {
        self.partitions.iter().map(|partition| partition.records).fold(0, u64::saturating_add)
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = &DataFile> {
        self.partitions.iter().flat_map(|partition| &partition.files).chain(&self.schedules)
    }

    pub(crate) fn schedule_count(&self) -> u64 {
        self.schedules.iter().map(|file| file.records).fold(0, u64::saturating_add)
    }
}

fn is_legal(name: &str) -> bool {
    !name.is_empty()
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// Whether a path has the form `topics/DIRECTORY/FILE`.
pub(super) fn is_data_path(path: &str) -> bool {
    let parts: Vec<_> = path.split('/').collect();
    matches!(parts[..], [TOPICS, directory, file] if is_legal(directory) && is_legal(file))
        && Path::new(path).components().all(|part| matches!(part, Component::Normal(_)))
}

/// Whether a data path is in a directory that a backup creates. Other programs, such as Kafka
/// Connect's S3 sink, also write below `topics/`.
pub(super) fn is_own_data_path(path: &str) -> bool {
    /// The lengths of a UUID's groups, from the last.
    const ID_GROUPS: [usize; 5] = [12, 4, 4, 4, 8];
    let directory = path.split('/').nth(1).unwrap_or_default();
    let groups = directory.rsplit('-').take(ID_GROUPS.len());
    let hexadecimal = groups.filter(|it| it.bytes().all(|byte| byte.is_ascii_hexdigit()));
    directory == "__schemas" || hexadecimal.map(str::len).eq(ID_GROUPS)
}

/// Returns the path of a run's manifest.
pub(super) fn run_path(number: u64) -> String {
    format!("{RUNS}/{number:06}.json")
}

/// Returns the number of the run whose manifest has this file name.
pub(super) fn run_number(file_name: &str) -> Option<u64> {
    let number: u64 = file_name.strip_suffix(".json")?.parse().ok()?;
    Some(number).filter(|number| (1..u64::MAX).contains(number))
}

/// Whether a topic with these settings is compacted.
pub(crate) fn is_compacted(config: &BTreeMap<String, String>) -> bool {
    config.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
}

/// Returns the directory of a topic's data files, relative to the backup directory.
pub(crate) fn topic_directory(name: &str, id: &str) -> String {
    let name: String = name.chars().take(DIRECTORY_NAME_CHARS_MAX).collect();
    format!("{TOPICS}/{name}-{id}")
}

/// Identifies a batch in a partition's history. By Raft's log matching property, two logs with the
/// same leader epoch at an offset are identical up to that offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub(crate) struct BatchId {
    first_offset: i64,
    leader_epoch: i32,
    crc: u32,
}

impl BatchId {
    pub(crate) fn from_batch(batch: &StoredBatch) -> Self {
        Self {
            first_offset: batch.first_offset(),
            leader_epoch: batch.leader_epoch(),
            crc: batch.crc(),
        }
    }

    /// Whether `batch`, which has this one's last offset, is from another history of the partition.
    /// Compaction changes a batch's checksum, but not its leader epoch.
    pub(crate) fn conflicts_with(&self, batch: &StoredBatch, is_compacted: bool) -> bool {
        let offsets = batch.next_offset().abs_diff(batch.first_offset());
        let is_original = !is_compacted && batch.record_count() == offsets;
        (self.leader_epoch >= 0 && self.leader_epoch != batch.leader_epoch())
            || (is_original && (self.first_offset, self.crc) != (batch.first_offset(), batch.crc()))
    }
}

/// Returns the start of a manifest, whose first key holds the CRC-32 of all bytes that follow.
fn checksum_prefix(rest: &[u8]) -> String {
    format!("{CHECKSUM_KEY}\"{:08x}\",", crc32fast::hash(rest))
}

/// Encodes a manifest as a JSON object with a checksum.
pub(super) fn encode(manifest: &impl Serialize) -> serde_json::Result<Vec<u8>> {
    let mut text = serde_json::to_vec_pretty(manifest)?;
    text.push(b'\n');
    let prefix = checksum_prefix(&text[1..]);
    text.splice(..1, prefix.into_bytes());
    Ok(text)
}

fn parse<T: DeserializeOwned>(text: &[u8]) -> Result<T, DecodeError> {
    serde_json::from_slice(text).map_err(|error| DecodeError::Corrupt(error.to_string()))
}

#[derive(Deserialize)]
struct Header {
    format: u32,
    checksum: Option<String>,
}

fn decode<T: DeserializeOwned>(text: &[u8]) -> Result<T, DecodeError> {
    let parts = text.split_at_checked(checksum_prefix(&[]).len());
    let is_intact = parts.is_some_and(|(prefix, rest)| prefix == checksum_prefix(rest).as_bytes());
    // A later format need not start with this kind of checksum.
    let is_corrupt = !is_intact && text.starts_with(CHECKSUM_KEY.as_bytes());
    match parse::<Header>(text).map(|header| header.format) {
        Ok(format) if format > FORMAT && !is_corrupt => Err(DecodeError::NewerFormat(format)),
        _ if !is_intact => Err(DecodeError::Corrupt("its checksum does not match".to_owned())),
        Ok(FORMAT) => parse(text),
        Ok(format) => Err(DecodeError::Corrupt(format!("format {format} has no checksum"))),
        Err(error) => Err(error),
    }
}

/// Decodes the manifest of run `number`.
pub(super) fn decode_run(text: &[u8], number: u64) -> Result<Run, DecodeError> {
    let RunFile { run, .. } = decode(text)?;
    run.validate()?;
    if run.number != number {
        return Err(DecodeError::Corrupt(format!("it is the manifest of run {}", run.number)));
    }
    Ok(run)
}

/// Decodes `backup.json` of either format.
pub(super) fn decode_index(text: &[u8]) -> Result<Index, DecodeError> {
    let index = match parse(text) {
        Ok(Header { format: 1, checksum: None }) => {
            let mut newest: Run = parse(text)?;
            newest.convert_format_1();
            Index { format: 1, runs: Vec::new(), last_run: 0, revision: None, newest }
        }
        _ => decode(text)?,
    };
    index.newest.validate().map(|()| index)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn index(path: &str) -> Index {
        let file = DataFile {
            path: path.to_owned(),
            bytes: 70,
            records: 1,
            next_offset: 1,
            crc32: Some(7),
            object: None,
        };
        let partition = PartitionCopy { files: vec![file], ..PartitionCopy::default() };
        let topic = TopicCopy {
            id: "1".to_owned(),
            replication_factor: 1,
            config: BTreeMap::new(),
            partitions: vec![partition],
            schedules: Vec::new(),
        };
        let newest = Run { topics: [("a".to_owned(), topic)].into(), ..Run::default() };
        Index { format: FORMAT, runs: vec![1], last_run: 1, revision: None, newest }
    }

    #[test]
    fn every_changed_byte_and_every_truncation_is_detected() {
        let text = encode(&index("topics/a-1/0.log")).unwrap();
        decode_index(&text).unwrap();
        for at in 0..text.len() {
            assert!(matches!(decode_index(&text[..at]), Err(DecodeError::Corrupt(_))), "{at}");
            // XOR with 3 turns format 2 into format 1, which has no checksum.
            for mask in [1, 2, 3, 4, 8, 16, 32, 64, 128] {
                let mut changed = text.clone();
                changed[at] ^= mask;
                assert!(matches!(decode_index(&changed), Err(DecodeError::Corrupt(_))), "{at}");
            }
        }
    }

    #[test]
    fn newer_format_is_not_reported_as_damage() {
        let text = encode(&Index { format: 3, ..index("topics/a-1/0.log") }).unwrap();
        assert!(matches!(decode_index(&text), Err(DecodeError::NewerFormat(3))));
    }

    #[test]
    fn paths_outside_the_topics_directory_are_rejected() {
        for path in ["/a/b", "topics/../backup.json", "topics/a/..", "runs/a/b", "topics/a/b/c"] {
            decode_index(&encode(&index(path)).unwrap()).unwrap_err();
        }
    }
}
