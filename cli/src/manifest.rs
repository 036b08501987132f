//! Parses and merges the files for `apply`, which declare topics, queues, subjects, users, rules,
//! quotas and the authorization state. [`crate::plan`] compares the result with a cluster.

mod files;
mod origins;
mod schedules;
mod shape;
mod subjects;
mod yaml;

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use highwater_client::{Auth, Quota, Right, bounded};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

pub(crate) use self::files::{Gap, GapKind};
use self::origins::Origin;
pub(crate) use self::origins::Rejection;
pub(crate) use self::schedules::ScheduleEntry;
pub(crate) use self::subjects::{Named, ReferenceEntry, SubjectEntry, VersionEntry};
use self::yaml::{Mistake, Node};
use crate::acl::AclEntry;
use crate::args::BalanceMode;
use crate::failure::Failure;
use crate::input;

/// The size limit of one file, in MiB: enough for tens of thousands of topics.
const FILE_MIB_MAX: u32 = 8;

/// The name of the registry's own settings in a plan.
pub(crate) const SCHEMA_REGISTRY: &str = "schema registry";

/// The desired state of a cluster, as declared in one or more files.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub(crate) struct Manifest {
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "entries")]
    pub(crate) mirrors: BTreeMap<String, MirrorEntry>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "entries")]
    pub(crate) topics: BTreeMap<String, TopicEntry>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "entries")]
    pub(crate) queues: BTreeMap<String, QueueEntry>,
    /// Recurring schedules, by ID.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "entries")]
    pub(crate) schedules: BTreeMap<String, ScheduleEntry>,
    /// The settings of the whole schema registry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) schema_registry: Option<SubjectEntry>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "entries")]
    pub(crate) subjects: BTreeMap<String, SubjectEntry>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "entries")]
    pub(crate) share_groups: BTreeMap<String, ShareGroupEntry>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "entries")]
    pub(crate) users: BTreeMap<String, UserEntry>,
    /// The quotas that all users share, by client ID.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "entries")]
    pub(crate) client_quotas: BTreeMap<String, Limits>,
    /// Individual allow and deny rules.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) acls: Vec<AclEntry>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) auth: Option<AuthSetting>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) balancing: Option<BalanceMode>,
    /// The resources that these files manage exclusively. `--prune` removes the undeclared ones.
    #[serde(skip_serializing)]
    pub(crate) prune: Prune,
    /// Where each resource is declared, by the resource's name in a plan.
    #[serde(skip)]
    origins: BTreeMap<String, Origin>,
    /// Where each entry of `acls` is declared.
    #[serde(skip)]
    rule_origins: Vec<Origin>,
    /// The signs that the files do not hold all declarations.
    #[serde(skip)]
    pub(crate) gaps: Vec<Gap>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct MirrorEntry {
    /// Names, or prefixes that end in `*`.
    pub(crate) topics: Vec<String>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub(crate) struct TopicEntry {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) partitions: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) replication_factor: Option<u32>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) config: BTreeMap<String, Setting>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub(crate) struct QueueEntry {
    pub(crate) topic: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) config: BTreeMap<String, Setting>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct ShareGroupEntry {
    pub(crate) config: BTreeMap<String, Setting>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub(crate) struct UserEntry {
    /// The user's permissions. In an entry with a quota, even an empty list declares that the user
    /// exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) may: Option<Vec<RightText>>,
    /// A file with the initial password. Never exported, because passwords cannot be read back.
    #[serde(skip_serializing)]
    pub(crate) password_file: Option<PathBuf>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) quota: Limits,
    /// The quotas of this user's clients, by client ID.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "entries")]
    pub(crate) client_quotas: BTreeMap<String, Limits>,
}

/// The limits of a quota, by name.
pub(crate) type Limits = BTreeMap<String, Setting>;

impl UserEntry {
    /// Whether the entry has only quotas. Quotas can also apply to names that are not users, such
    /// as `*`.
    pub(crate) fn is_quota_only(&self) -> bool {
        let has_quota = !self.quota.is_empty() || !self.client_quotas.is_empty();
        self.may.is_none() && self.password_file.is_none() && has_quota
    }

    pub(crate) fn rights(&self) -> impl Iterator<Item = &Right> {
        self.may.iter().flatten().map(|right| &right.0)
    }
}

/// The authorization state, ordered from the least to the most strict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum AuthSetting {
    Open,
    Observe,
    On,
}

impl From<Auth> for AuthSetting {
    fn from(auth: Auth) -> Self {
        match auth {
            Auth::Open => Self::Open,
            Auth::Observe => Self::Observe,
            _ => Self::On,
        }
    }
}

impl From<AuthSetting> for Auth {
    fn from(setting: AuthSetting) -> Self {
        match setting {
            AuthSetting::Open => Self::Open,
            AuthSetting::Observe => Self::Observe,
            AuthSetting::On => Self::On,
        }
    }
}

impl fmt::Display for AuthSetting {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Open => "open",
            Self::Observe => "observe",
            Self::On => "on",
        })
    }
}

/// The scope of `--prune`, as names or as prefixes that end in `*`.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub(crate) struct Prune {
    pub(crate) mirrors: Vec<String>,
    pub(crate) topics: Vec<String>,
    pub(crate) queues: Vec<String>,
    pub(crate) schedules: Vec<String>,
    pub(crate) share_groups: Vec<String>,
    pub(crate) subjects: Vec<String>,
    pub(crate) users: Vec<String>,
    /// The users whose rules the files declare completely, including deny rules.
    pub(crate) acls: Vec<String>,
}

/// A configuration value, normalized to a string. `None` resets the key to its default.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Setting(pub(crate) Option<String>);

/// A permission in its text form, such as `publish topic orders`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct RightText(pub(crate) Right);

/// Deserializes a map, treating a null entry as the default.
fn entries<'de, D, T>(deserializer: D) -> Result<BTreeMap<String, T>, D::Error>
where
    D: Deserializer<'de>,
    T: Default + Deserialize<'de>,
{
    let entries = BTreeMap::<String, Option<T>>::deserialize(deserializer)?.into_iter();
    Ok(entries.map(|(name, entry)| (name, entry.unwrap_or_default())).collect())
}

/// Separates the settings that have a value from the keys to reset.
pub(crate) fn split_settings(
    config: &BTreeMap<String, Setting>,
) -> (BTreeMap<String, String>, Vec<String>) {
    let (mut set, mut unset) = (BTreeMap::new(), Vec::new());
    for (key, Setting(value)) in config {
        match value {
            Some(value) => _ = set.insert(key.clone(), value.clone()),
            None => unset.push(key.clone()),
        }
    }
    (set, unset)
}

impl<'de> Deserialize<'de> for Setting {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = |value: &Value| match value {
            Value::Bool(value) => Ok(value.to_string()),
            Value::Number(value) => Ok(value.to_string()),
            Value::String(value) => Ok(value.clone()),
            _ => Err(D::Error::custom("expected a number, a string, or a list of strings")),
        };
        match Value::deserialize(deserializer)? {
            Value::Null => Ok(Self(None)),
            Value::Array(items) => {
                let items: Result<Vec<String>, _> = items.iter().map(text).collect();
                Ok(Self(Some(items?.join(","))))
            }
            value => Ok(Self(Some(text(&value)?))),
        }
    }
}

impl Serialize for Setting {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0.as_deref().map(|text| (text, text.parse::<i64>())) {
            Some((_, Ok(number))) => serializer.serialize_i64(number),
            Some((text, _)) => serializer.serialize_str(text),
            None => serializer.serialize_none(),
        }
    }
}

impl<'de> Deserialize<'de> for RightText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map(Self).map_err(D::Error::custom)
    }
}

impl Serialize for RightText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

/// Whether any pattern matches `name`. A pattern is a literal name, or a prefix followed by `*`.
pub(crate) fn matches_any(patterns: &[String], name: &str) -> bool {
    patterns.iter().any(|pattern| match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => pattern == name,
    })
}

impl Manifest {
    /// Drops every declaration except the schedules.
    pub(crate) fn into_schedules(self) -> Self {
        let Self { schedules, origins, gaps, .. } = self;
        Self { schedules, origins, gaps, ..Self::default() }
    }

    /// Reads and merges the given files, and the files in the given directories.
    pub(crate) fn read(paths: &[PathBuf]) -> Result<Self, Failure> {
        let (files, gaps) = files::expand(paths)?;
        let mut merged = Self { gaps, ..Self::default() };
        for path in files {
            let invalid = |cause: String| Failure::usage(format!("{}: {cause}", path.display()));
            let text = input::read_text(&path, FILE_MIB_MAX)
                .map_err(|error| invalid(error.to_string()))?;
            merged.add_file(&path, &text).map_err(|mistake| invalid(mistake.to_string()))?;
        }
        Ok(merged)
    }

    fn add_file(&mut self, path: &Path, text: &str) -> Result<(), Mistake> {
        let documents = yaml::load(text)?;
        self.gaps.extend(Gap::in_file(path, text, &documents));
        documents.iter().try_for_each(|document| self.add_document(path, document))
    }

    /// Adds a document's declarations. Fails if an earlier document has one of its resources.
    fn add_document(&mut self, path: &Path, document: &Node) -> Result<(), Mistake> {
        let read = shape::read(document)?;
        for (what, origin) in origins::resources(path, document) {
            if let Some(Origin { label, path, line, .. }) = self.origins.get(&what) {
                let message =
                    format!("{label} is already declared in {}, line {line}", path.display());
                return Err(Mistake::new(origin.line, message));
            }
            self.origins.insert(what, origin);
        }
        self.rule_origins.extend(origins::rules(path, document));
        // Password and schema files are relative to the manifest.
        let dir = path.parent().unwrap_or(Path::new(""));
        for (name, mut subject) in read.subjects {
            subject.resolve_paths(dir);
            self.subjects.insert(name, subject);
        }
        self.schema_registry = self.schema_registry.take().or(read.schema_registry);
        self.mirrors.extend(read.mirrors);
        self.topics.extend(read.topics);
        self.queues.extend(read.queues);
        self.schedules.extend(read.schedules);
        self.share_groups.extend(read.share_groups);
        for (name, mut user) in read.users {
            user.password_file = user.password_file.map(|file| dir.join(file));
            self.users.insert(name, user);
        }
        self.client_quotas.extend(read.client_quotas);
        self.acls.extend(read.acls);
        self.auth = self.auth.or(read.auth);
        self.balancing = self.balancing.or(read.balancing);
        self.prune.acls.extend(read.prune.acls);
        self.prune.mirrors.extend(read.prune.mirrors);
        self.prune.queues.extend(read.prune.queues);
        self.prune.schedules.extend(read.prune.schedules);
        self.prune.share_groups.extend(read.prune.share_groups);
        self.prune.subjects.extend(read.prune.subjects);
        self.prune.topics.extend(read.prune.topics);
        self.prune.users.extend(read.prune.users);
        debug_assert_eq!(self.acls.len(), self.rule_origins.len());
        Ok(())
    }

    /// Returns each declared quota's subject, as a quota without limits, and its declared limits.
    pub(crate) fn quotas(&self) -> Vec<(Quota, &Limits)> {
        let mut quotas = Vec::new();
        for (name, user) in &self.users {
            quotas.push((Quota::new(name), &user.quota));
            quotas.extend(
                user.client_quotas.iter().map(|(id, it)| (Quota::for_client(name, id), it)),
            );
        }
        quotas.extend(self.client_quotas.iter().map(|(id, it)| (Quota::for_client("", id), it)));
        quotas.retain(|(_, limits)| !limits.is_empty());
        quotas
    }

    /// Fails if [`Self::read`] would reject a file with this text for its size.
    pub(crate) fn check_size(text: &str) -> Result<(), String> {
        bounded::read(text.as_bytes(), FILE_MIB_MAX).map_err(|error| error.to_string())?;
        yaml::load(text).map(drop).map_err(|mistake| mistake.to_string())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    impl Manifest {
        pub(super) fn parse(text: &str) -> Result<Self, String> {
            let mut manifest = Self::default();
            manifest.add_file(Path::new("shop.yaml"), text).map_err(|it| it.to_string())?;
            Ok(manifest)
        }
    }

    #[test]
    fn settings_accept_numbers_strings_lists_and_null() {
        let text = "topics:\n  bare:\n  orders:\n    partitions: 12\n    config: {retention.ms: 7d, cleanup.policy: [compact, delete], segment.ms: 60000, max.message.bytes: null}\nusers:\n  billing: {may: [publish topic bills]}\n";
        let read = Manifest::parse(text).unwrap();
        let orders = &read.topics["orders"];
        let value = |key: &str| orders.config[key].0.as_deref();
        assert_eq!((orders.partitions, orders.replication_factor), (Some(12), None));
        assert_eq!(value("retention.ms"), Some("7d"));
        assert_eq!(value("cleanup.policy"), Some("compact,delete"));
        assert_eq!(value("segment.ms"), Some("60000"));
        assert_eq!(value("max.message.bytes"), None);
        assert!(read.topics["bare"].config.is_empty());
        assert_eq!(
            read.users["billing"].rights().next().unwrap().to_string(),
            "publish topic bills"
        );
        assert!(Manifest::parse("").unwrap().topics.is_empty());
        assert!(Manifest::parse("topics:\n").unwrap().topics.is_empty());
    }

    #[test]
    fn documents_merges_and_quoted_scalars_equal_their_plain_form() {
        let written = "
x-topic: &topic {partitions: '12', config: &config {retention.ms: 7d}}
topics:
  1.10: *topic
  x-ray: {<<: *topic, config: {<<: *config, segment.ms: 6.048e+08}}
---
queues: {q: {topic: 1.10}}
schedules: {s: {topic: t, every: 1h, partition: '0', key: 0x10, headers: {a: true}}}
subjects: {a: {normalize: 'True'}, b: {normalize: no}}
---
";
        let plain = "
topics:
  '1.10': {partitions: 12, config: {retention.ms: 7d}}
  x-ray: {partitions: 12, config: {retention.ms: 7d, segment.ms: 604800000}}
queues: {q: {topic: '1.10'}}
schedules: {s: {topic: t, every: 1h, partition: 0, key: '0x10', headers: {a: 'true'}}}
subjects: {a: {normalize: true}, b: {normalize: false}}
";
        let read = serde_json::to_value(Manifest::parse(written).unwrap()).unwrap();
        assert_eq!(read, serde_saphyr::from_str::<Value>(plain).unwrap());
    }

    #[test]
    fn files_are_merged_and_duplicate_names_are_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            fs::write(dir.path().join(name), text).unwrap();
            dir.path().join(name)
        };
        write("a.yaml", "\u{feff}topics: {a: {}}\r\nprune: {topics: ['a*']}\r\n");
        write("b.json", r#"{"users": {"b": {"password-file": "b.txt"}}}"#);
        write("notes.txt", "no manifest");
        let merged = Manifest::read(&[dir.path().to_owned()]).unwrap();
        assert!(merged.topics.contains_key("a") && matches_any(&merged.prune.topics, "all"));
        assert!(!matches_any(&merged.prune.topics, "b"));
        assert_eq!(merged.users["b"].password_file, Some(dir.path().join("b.txt")));
        let again = write("c.yml", "topics: {a: {}}");
        let failure = Manifest::read(&[dir.path().to_owned()]).unwrap_err();
        let message = format!("{failure:?}");
        assert!(
            message.contains("topic 'a' is already declared in") && message.contains("c.yml"),
            "{message}"
        );
        fs::remove_file(again).unwrap();
    }
}
