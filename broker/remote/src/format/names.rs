//! Keys in the store: `CLUSTER-ID/TOPIC-ID/PARTITION/GENERATION-RANDOM.KIND`. Both numbers have 16
//! hexadecimal digits, so a listing is in the order of generations.

use std::fmt;

/// Returns the directory of a topic's partitions, without a trailing slash.
pub fn topic_directory(cluster_id: &str, topic_id: &str) -> String {
    format!("{cluster_id}/{topic_id}")
}

/// Returns the directory of a partition's manifests and objects, without a trailing slash.
pub fn partition_directory(cluster_id: &str, topic_id: &str, partition: u32) -> String {
    format!("{}/{partition}", topic_directory(cluster_id, topic_id))
}

/// What a key holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A [`Manifest`](super::Manifest).
    Manifest,
    /// An [`Object`](super::Object).
    Object,
}

impl Kind {
    fn extension(self) -> &'static str {
        match self {
            Self::Manifest => "manifest",
            Self::Object => "events",
        }
    }
}

/// Identifies a manifest or an object within its partition. No name is written twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name {
    /// The generation of the manifest, or of the first manifest that may list the object.
    pub generation: u64,
    /// Distinguishes the writers of the same generation.
    pub random: u64,
}

impl Name {
    /// The low bits of a generation count a leader's attempts. The others are its leader epoch.
    pub const COUNTER_BITS: u32 = 32;

    /// Returns the epoch of the leader that wrote it.
    pub fn leader_epoch(self) -> u64 {
        self.generation >> Self::COUNTER_BITS
    }

    /// Returns the key in a partition's `directory`.
    pub fn key(self, directory: &str, kind: Kind) -> String {
        format!("{directory}/{self}.{}", kind.extension())
    }

    /// Parses the last component of a key. It accepts only what [`Self::key`] produces, so that the
    /// sweep leaves other files alone.
    pub fn parse(key: &str) -> Option<(Self, Kind)> {
        let (stem, extension) = key.rsplit('/').next()?.split_once('.')?;
        let kind =
            [Kind::Manifest, Kind::Object].into_iter().find(|it| it.extension() == extension)?;
        let (generation, random) = stem.split_once('-')?;
        let name = Self {
            generation: u64::from_str_radix(generation, 16).ok()?,
            random: u64::from_str_radix(random, 16).ok()?,
        };
        (name.to_string() == stem).then_some((name, kind))
    }
}

impl fmt::Display for Name {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:016x}-{:016x}", self.generation, self.random)
    }
}
