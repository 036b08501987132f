//! Parses and merges the files for `apply`, which declare topics, queues, subjects, users, rules,
//! quotas and the authorization state. [`crate::plan`] compares the result with a cluster.

mod files;
mod limits;
mod schedules;
mod shape;
mod subjects;

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use highwater_client::{Auth, Quota, Right, bounded};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_yaml_ng::Value;

pub(crate) use self::files::{Gap, GapKind};
pub(crate) use self::schedules::ScheduleEntry;
pub(crate) use self::subjects::{Named, ReferenceEntry, SubjectEntry, VersionEntry};
use crate::acl::AclEntry;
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
    /// The resources that these files manage exclusively. `--prune` removes the undeclared ones.
    #[serde(skip_serializing)]
    pub(crate) prune: Prune,
    /// The file that declares each resource, by the resource's name in a plan.
    #[serde(skip)]
    origins: BTreeMap<String, Origin>,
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

/// Deserializes a map, treating a null map as empty and a null entry as the default.
fn entries<'de, D, T>(deserializer: D) -> Result<BTreeMap<String, T>, D::Error>
where
    D: Deserializer<'de>,
    T: Default + Deserialize<'de>,
{
    let entries = Option::<BTreeMap<String, Option<T>>>::deserialize(deserializer)?;
    let entries = entries.unwrap_or_default().into_iter();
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
            Value::Sequence(items) => {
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
            let (read, document) = Self::parse_document(&text).map_err(invalid)?;
            merged.gaps.extend(Gap::in_document(&path, &text, &document));
            for (what, label) in read.resources() {
                if let Some(first) =
                    merged.origins.insert(what, Origin { path: path.clone(), label })
                {
                    let (label, first) = (first.label, first.path.display());
                    return Err(invalid(format!("{label} is already declared in {first}")));
                }
            }
            for (id, schedule) in &read.schedules {
                schedule
                    .to_schedule(id)
                    .map_err(|why| invalid(format!("schedule '{id}': {why}")))?;
            }
            if let Some((name, _)) = read.queues.iter().find(|(_, queue)| queue.topic.is_empty()) {
                return Err(invalid(format!("queue '{name}' needs a 'topic'")));
            }
            if let Some((name, _)) = read.mirrors.iter().find(|(_, it)| it.topics.is_empty()) {
                return Err(invalid(format!("mirror '{name}' needs 'topics'")));
            }
            if read.schema_registry.as_ref().is_some_and(|entry| !entry.versions.is_empty()) {
                return Err(invalid("'versions' belongs to an entry of 'subjects'".to_owned()));
            }
            // The registry would take an empty name for its own settings.
            if read.subjects.contains_key("") {
                return Err(invalid("an entry of 'subjects' has an empty name".to_owned()));
            }
            // Password and schema files are relative to the manifest.
            let dir = path.parent().unwrap_or(Path::new(""));
            for (name, mut subject) in read.subjects {
                subject.resolve_paths(dir);
                merged.subjects.insert(name, subject);
            }
            merged.schema_registry = merged.schema_registry.or(read.schema_registry);
            merged.mirrors.extend(read.mirrors);
            merged.topics.extend(read.topics);
            merged.queues.extend(read.queues);
            merged.schedules.extend(read.schedules);
            merged.share_groups.extend(read.share_groups);
            for (name, mut user) in read.users {
                user.password_file = user.password_file.map(|file| dir.join(file));
                merged.users.insert(name, user);
            }
            merged.client_quotas.extend(read.client_quotas);
            merged.acls.extend(read.acls);
            merged.auth = merged.auth.or(read.auth);
            merged.prune.acls.extend(read.prune.acls);
            merged.prune.mirrors.extend(read.prune.mirrors);
            merged.prune.queues.extend(read.prune.queues);
            merged.prune.schedules.extend(read.prune.schedules);
            merged.prune.share_groups.extend(read.prune.share_groups);
            merged.prune.subjects.extend(read.prune.subjects);
            merged.prune.topics.extend(read.prune.topics);
            merged.prune.users.extend(read.prune.users);
        }
        Ok(merged)
    }

    /// Returns the name of each declared resource in a plan, and in errors.
    fn resources(&self) -> Vec<(String, String)> {
        fn named<T>(kind: &str, entries: &BTreeMap<String, T>) -> Vec<(String, String)> {
            let names = |name: &String| (format!("{kind} {name}"), format!("{kind} '{name}'"));
            entries.keys().map(names).collect()
        }
        let mut resources = [
            named("mirror", &self.mirrors),
            named("topic", &self.topics),
            named("queue", &self.queues),
            named("share group", &self.share_groups),
            named("schedule", &self.schedules),
            named("subject", &self.subjects),
            named("user", &self.users),
            named("client", &self.client_quotas),
        ]
        .concat();
        let section = |what: &str, key: &str| (what.to_owned(), format!("'{key}'"));
        let registry = self.schema_registry.as_ref();
        resources.extend(registry.map(|_| section(SCHEMA_REGISTRY, "schema-registry")));
        resources.extend(self.auth.map(|_| section("authorization", "auth")));
        for (name, user) in &self.users {
            let client = |id: &String| {
                (format!("client {id} of user {name}"), format!("client '{id}' of user '{name}'"))
            };
            resources.extend(user.client_quotas.keys().map(client));
        }
        resources
    }

    /// Returns the file that declares a resource, followed by `: `. `what` is its name in a plan.
    pub(crate) fn origin(&self, what: &str) -> String {
        let origin = self.origins.get(what);
        origin.map(|origin| format!("{}: ", origin.path.display())).unwrap_or_default()
    }

    /// Returns the start of an error about a resource: `shop.yaml: planning topic 'orders'`.
    pub(crate) fn context(&self, what: &str) -> String {
        let label = self.origins.get(what).map_or(what, |origin| origin.label.as_str());
        format!("{}planning {label}", self.origin(what))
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
        limits::check(text)
    }

    fn parse_document(text: &str) -> Result<(Self, Value), String> {
        limits::check(text)?;
        // Parsing into a `Value` rejects duplicate keys, which a map would silently accept.
        let document: Value = serde_yaml_ng::from_str(text).map_err(|error| error.to_string())?;
        if document.is_null() {
            return Ok((Self::default(), document));
        }
        shape::check(text, &document)?;
        Ok((serde_yaml_ng::from_str(text).map_err(|error| error.to_string())?, document))
    }
}

/// Where a resource is declared.
#[derive(Debug)]
struct Origin {
    path: PathBuf,
    /// The resource's name in errors: `topic 'orders'`.
    label: String,
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    impl Manifest {
        pub(super) fn parse(text: &str) -> Result<Self, String> {
            Self::parse_document(text).map(|(manifest, _)| manifest)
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
    fn errors_identify_the_invalid_field_or_line() {
        for (text, expected) in [
            ("topics: {a: {partition: 3}}", "unknown field `partition`"),
            ("topics:\n  a: {}\n  a: {}", "duplicate"),
            ("users: {a: {may: [write topic b]}}", "publish|consume"),
            ("exchanges: {}", "unknown field `exchanges`"),
            ("topics: {a: {config: {b: {c: d}}}}", "expected a number"),
            ("a: [", "line 2"),
        ] {
            let error = Manifest::parse(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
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
