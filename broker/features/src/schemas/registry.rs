//! The registry's state in memory, which follows from the committed records of `__schemas`.
//!
//! Each node has one copy. It keeps each schema's text once, and no parsed schemas.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use highwater_wire::internal::{
    SchemaRecord, StoredHighestSchemaId, StoredSchema, StoredSchemaVersion,
};
use highwater_wire::schema::{Guid, SchemaKey};
use highwater_wire::v1::{self, CompatibilityLevel, SchemaDefinition, SchemaMode, SchemaSettings};
use prost::Message;

use super::digest::Digest;
use super::records::Change;
use crate::cluster::GroupId;
use crate::error::BrokerError;
use crate::metrics::SchemaUsage;

/// Identifies the log that a copy was read from. A recovery may truncate the log, so that its
/// offsets then refer to other records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LogIdentity {
    pub(super) raft_group: GroupId,
    pub(super) recovery_epoch: u64,
}

/// A schema. It stays after its last version is removed, without its definition, so that its ID
/// can never identify another schema.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// An encoded `SchemaDefinition`; empty once the schema is removed.
    definition: Box<[u8]>,
    schema_type: i32,
    pub(super) guid: Guid,
    pub(super) digest: Digest,
    pub(super) normalized_digest: Digest,
    /// The subjects and versions that have this schema, sorted.
    pub(super) versions: Vec<(Arc<str>, i32)>,
}

impl Entry {
    pub(super) fn is_removed(&self) -> bool {
        self.definition.is_empty()
    }

    pub(super) fn definition(&self) -> SchemaDefinition {
        SchemaDefinition::decode(&*self.definition).expect("the registry encoded the definition")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Version {
    pub(super) number: i32,
    pub(super) id: i32,
    pub(super) is_deleted: bool,
}

/// A subject that has versions or settings.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Subject {
    /// Sorted by number.
    pub(super) versions: Vec<Version>,
    pub(super) settings: SchemaSettings,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Registry {
    pub(super) log: LogIdentity,
    /// The offset after the last applied record.
    pub(super) next_offset: u64,
    /// Whether this copy has reached the end of the log at least once.
    pub(super) is_loaded: bool,
    pub(super) highest_id: StoredHighestSchemaId,
    pub(super) usage: SchemaUsage,
    pub(super) subjects: BTreeMap<Arc<str>, Subject>,
    default_compatibility: CompatibilityLevel,
    settings: SchemaSettings,
    schemas: HashMap<i32, Entry>,
    /// The lowest ID with each digest. Only an import can give equal schemas different IDs.
    by_digest: HashMap<Digest, i32>,
    by_guid: HashMap<Guid, i32>,
    /// A subject, its version, and the ID of a schema that refers to it.
    referrers: BTreeSet<(String, i32, i32)>,
}

impl Registry {
    pub(super) fn new(default_compatibility: CompatibilityLevel) -> Self {
        Self { default_compatibility, ..Self::default() }
    }

    /// Discards the state if it was read from another log than `log`.
    pub(super) fn switch_to(&mut self, log: LogIdentity) {
        if self.log != log {
            *self = Self { log, ..Self::new(self.default_compatibility) };
        }
    }

    /// Applies a committed record, unless it was applied before. The caller must not skip any.
    pub(super) fn apply(&mut self, record: &SchemaRecord) -> Result<(), BrokerError> {
        if record.offset < self.next_offset {
            return Ok(());
        }
        match Change::decode(&record.key, &record.value)? {
            Some(Change::HighestId(highest)) => self.highest_id = highest,
            Some(Change::Schema { id, stored }) => self.set_schema(id, stored),
            Some(Change::Version { subject, version, stored }) => {
                self.set_version(&subject, version, stored);
            }
            Some(Change::Settings { subject, settings }) => self.set_settings(&subject, settings),
            None => {}
        }
        self.next_offset = record.offset + 1;
        Ok(())
    }

    fn set_schema(&mut self, id: i32, stored: StoredSchema) {
        let mut versions = Vec::new();
        if let Some(previous) = self.schemas.remove(&id) {
            for reference in previous.definition().references {
                self.referrers.remove(&(reference.subject, reference.version, id));
            }
            self.usage.schemas -= usize::from(!previous.is_removed());
            self.usage.bytes -= previous.definition.len();
            versions = previous.versions;
        }
        let definition = stored.definition.filter(|_| !stored.is_removed).unwrap_or_default();
        let entry = Entry {
            definition: definition.encode_to_vec().into(),
            schema_type: definition.r#type,
            guid: Digest::from_bytes(&stored.guid).to_guid(),
            digest: Digest::from_bytes(&stored.digest),
            normalized_digest: Digest::from_bytes(&stored.normalized_digest),
            versions,
        };
        let references = definition.references.into_iter();
        self.referrers.extend(references.map(|it| (it.subject, it.version, id)));
        self.usage.schemas += usize::from(!entry.is_removed());
        self.usage.bytes += entry.definition.len();
        self.by_digest.entry(entry.digest).and_modify(|it| *it = id.min(*it)).or_insert(id);
        self.by_guid.insert(entry.guid, id);
        self.schemas.insert(id, entry);
    }

    fn set_version(&mut self, name: &str, number: i32, stored: StoredSchemaVersion) {
        let name = match self.subjects.get_key_value(name) {
            Some((name, _)) => Arc::clone(name),
            None => Arc::from(name),
        };
        let versions = &mut self.subjects.entry(Arc::clone(&name)).or_default().versions;
        let key = (Arc::clone(&name), number);
        let position = versions.partition_point(|it| it.number < number);
        if versions.get(position).is_some_and(|it| it.number == number) {
            if let Some(entry) = self.schemas.get_mut(&versions.remove(position).id) {
                entry.versions.retain(|it| *it != key);
            }
            self.usage.versions -= 1;
        }
        if !stored.is_removed {
            let StoredSchemaVersion { id, is_deleted, .. } = stored;
            insert_compactly(versions, position, Version { number, id, is_deleted });
            if let Some(entry) = self.schemas.get_mut(&id) {
                let position = entry.versions.partition_point(|it| *it < key);
                insert_compactly(&mut entry.versions, position, key);
            }
            self.usage.versions += 1;
        }
        self.forget_if_empty(&name);
    }

    fn set_settings(&mut self, subject: &str, settings: SchemaSettings) {
        if subject.is_empty() {
            self.settings = settings;
        } else {
            self.subjects.entry(subject.into()).or_default().settings = settings;
            self.forget_if_empty(subject);
        }
    }

    fn forget_if_empty(&mut self, subject: &str) {
        if self.subjects.get(subject) == Some(&Subject::default()) {
            self.subjects.remove(subject);
        }
    }

    /// Returns the entry of an ID, even if the schema is removed.
    pub(super) fn entry(&self, id: i32) -> Option<&Entry> {
        self.schemas.get(&id)
    }

    /// Returns every ID with its entry, in no particular order.
    pub(super) fn entries(&self) -> impl Iterator<Item = (i32, &Entry)> {
        self.schemas.iter().map(|(id, entry)| (*id, entry))
    }

    /// Returns a schema that some version has, with its ID.
    pub(super) fn find(&self, key: SchemaKey) -> Option<(i32, &Entry)> {
        let id = self.id_for(key)?;
        let entry = self.entry(id).filter(|it| !it.is_removed() && !it.versions.is_empty())?;
        Some((id, entry))
    }

    /// Returns the ID that `key` stands for, even if the schema is removed.
    pub(super) fn id_for(&self, key: SchemaKey) -> Option<i32> {
        match key {
            SchemaKey::Id(id) => Some(id),
            SchemaKey::Guid(guid) => self.by_guid.get(&guid).copied(),
        }
    }

    pub(super) fn id_with_digest(&self, digest: Digest) -> Option<i32> {
        self.by_digest.get(&digest).copied()
    }

    /// Returns a subject's versions, including the soft-deleted ones.
    pub(super) fn versions(&self, subject: &str) -> &[Version] {
        self.subjects.get(subject).map_or(&[], |it| &it.versions)
    }

    pub(super) fn version(&self, subject: &str, number: i32) -> Option<Version> {
        let versions = self.versions(subject);
        versions.binary_search_by_key(&number, |it| it.number).ok().map(|index| versions[index])
    }

    /// Returns the metadata of a subject's latest live version, which the next one inherits.
    pub(super) fn latest_metadata(&self, subject: &str) -> String {
        let latest = self.versions(subject).iter().rfind(|it| !it.is_deleted);
        latest
            .and_then(|it| self.entry(it.id))
            .map(|it| it.definition().metadata)
            .unwrap_or_default()
    }

    /// Returns the versions that have schema `id`, by subject and number.
    pub(super) fn versions_with(&self, id: i32) -> impl Iterator<Item = (&str, Version)> {
        let versions = self.entry(id).into_iter().flat_map(|entry| &entry.versions);
        versions.filter_map(|(subject, number)| Some((&**subject, self.version(subject, *number)?)))
    }

    /// Returns the versions whose schemas refer to a version.
    pub(super) fn referrers(
        &self,
        subject: &str,
        number: i32,
    ) -> impl Iterator<Item = (&str, Version)> {
        let bound = |id| (subject.to_owned(), number, id);
        let ids = self.referrers.range(bound(i32::MIN)..=bound(i32::MAX));
        ids.flat_map(|(_, _, id)| self.versions_with(*id))
    }

    /// Returns what has been set for a subject, or for the whole registry if `subject` is empty.
    pub(super) fn own_settings(&self, subject: &str) -> SchemaSettings {
        match subject {
            "" => self.settings,
            _ => self.subjects.get(subject).map(|it| it.settings).unwrap_or_default(),
        }
    }

    pub(super) fn effective_settings(&self, subject: &str) -> SchemaSettings {
        self.with_defaults(subject, self.own_settings(subject))
    }

    /// Fills in the settings that `own` leaves open.
    pub(super) fn with_defaults(&self, subject: &str, own: SchemaSettings) -> SchemaSettings {
        let inherited = if subject.is_empty() { own } else { self.settings };
        let first_set = |values: [i32; 3]| values.into_iter().find(|it| *it != 0).unwrap_or(0);
        let default_compatibility = self.default_compatibility.into();
        SchemaSettings {
            compatibility: first_set([
                own.compatibility,
                inherited.compatibility,
                default_compatibility,
            ]),
            mode: first_set([own.mode, inherited.mode, SchemaMode::Readwrite.into()]),
            normalize: own.normalize.or(inherited.normalize),
        }
    }

    /// Describes a version for a response.
    pub(super) fn describe(
        &self,
        subject: &str,
        Version { number, id, is_deleted }: Version,
        include_text: bool,
    ) -> v1::SchemaVersion {
        let entry = self.entry(id);
        v1::SchemaVersion {
            subject: subject.to_owned(),
            version: number,
            id,
            guid: entry.map(|it| it.guid.to_string()).unwrap_or_default(),
            definition: entry.map(|entry| match include_text {
                true => entry.definition(),
                false => SchemaDefinition { r#type: entry.schema_type, ..Default::default() },
            }),
            is_deleted,
        }
    }

    /// Panics unless the indexes and the usage agree with the schemas and the subjects.
    #[cfg(test)]
    pub(super) fn check_invariants(&self) {
        let entries = || self.schemas.values();
        assert_eq!(self.usage.schemas, entries().filter(|entry| !entry.is_removed()).count());
        assert_eq!(self.usage.bytes, entries().map(|entry| entry.definition.len()).sum::<usize>());
        let mut versions = 0;
        for subject in self.subjects.values() {
            assert_ne!(*subject, Subject::default());
            assert!(subject.versions.is_sorted_by(|a, b| a.number < b.number));
            versions += subject.versions.len();
        }
        assert_eq!(self.usage.versions, versions);
        for (id, entry) in self.entries() {
            assert!(self.id_with_digest(entry.digest).is_some_and(|lowest| lowest <= id));
            assert!(self.by_guid.contains_key(&entry.guid));
            assert!(entry.versions.is_sorted_by(|a, b| a < b));
            for (subject, number) in &entry.versions {
                assert_eq!(self.version(subject, *number).map(|version| version.id), Some(id));
            }
        }
    }
}

/// Inserts an item. Most of these lists never get a second one, so the first reserves no more.
fn insert_compactly<T>(list: &mut Vec<T>, position: usize, item: T) {
    if list.is_empty() {
        list.reserve_exact(1);
    }
    list.insert(position, item);
}
