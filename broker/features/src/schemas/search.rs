//! Finds the version of a subject that a request's schema stands for (ADR 83).
//!
//! Most requests have a stored text, which a digest finds. For the others, each version is parsed
//! once on each node, and only the hashes of its match keys are kept.

use std::collections::{BTreeMap, HashMap, HashSet};

use highwater_schemas::Schema;
use highwater_schemas::limits::IMPORTS_MAX;
use highwater_schemas::matching::Likeness;
use highwater_schemas::metadata::Metadata;
use highwater_wire::schema::SchemaKey;
use highwater_wire::v1::{SchemaDefinition, SchemaReference, SchemaType};
use parking_lot::{Mutex, RwLock};

use super::candidate::Candidate;
use super::digest::Digest;
use super::parser::ParsedSchemas;
use super::registration::USAGE_MAX;
use super::registry::{Registry, Version};
use crate::error::BrokerError;

/// The text that one request may parse for fingerprints. They stay cached, so a retry continues.
const PARSED_BYTES_MAX: usize = 64 << 20;
/// The text of the versions with equal keys that one request compares in full, from the best.
const COMPARED_BYTES_MAX: usize = 64 << 20;
/// Clients differ in whether they list the Protobuf files with these prefixes as references.
const BUILT_IN_PREFIXES: [&str; 3] = ["google/protobuf/", "google/type/", "confluent/"];

/// The hash of a schema's key for each of [`Likeness::ALL`].
#[derive(Clone, Copy, Default)]
struct Fingerprint([Option<Digest>; Likeness::ALL.len()]);

impl Fingerprint {
    fn of(schema: &Schema) -> Self {
        Self(Likeness::ALL.map(|it| schema.match_key(it).map(|key| Digest::of([key]))))
    }

    fn shared_with(self, other: Self) -> impl Iterator<Item = Likeness> {
        let keys = Likeness::ALL.into_iter().zip(self.0.into_iter().zip(other.0));
        keys.filter_map(|(likeness, (a, b))| (a.is_some() && a == b).then_some(likeness))
    }
}

/// The fingerprints of registered schemas, by their digests.
#[derive(Default)]
pub(super) struct Fingerprints(Mutex<HashMap<Digest, Fingerprint>>);

/// What a search is for. A registration must not overlook a change that a lookup may.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Registration,
    Lookup,
}

/// One request's search. It holds no lock while it parses.
pub(super) struct Search<'a> {
    registry: &'a RwLock<Registry>,
    parsed: &'a ParsedSchemas,
    fingerprints: &'a Fingerprints,
    /// What remains of [`PARSED_BYTES_MAX`].
    pub(super) bytes_left: usize,
}

impl<'a> Search<'a> {
    pub(super) fn new(
        registry: &'a RwLock<Registry>,
        parsed: &'a ParsedSchemas,
        fingerprints: &'a Fingerprints,
    ) -> Self {
        Self { registry, parsed, fingerprints, bytes_left: PARSED_BYTES_MAX }
    }

    /// Returns the best match among `versions`: a live one, then the closest, then the newest.
    pub(super) fn find(
        &mut self,
        candidate: &Candidate,
        versions: &[Version],
        purpose: Purpose,
    ) -> Result<Option<Version>, BrokerError> {
        let stored = candidate.to_stored();
        let (deleted, live): (Vec<Version>, Vec<Version>) =
            versions.iter().partition(|it| it.is_deleted);
        for versions in [live, deleted].iter().filter(|it| !it.is_empty()) {
            let mut found = self.registry.read().find_by_text(versions, &stored, false);
            if found.is_none() {
                found = self.find_similar(candidate, versions, purpose)?;
            }
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    fn find_similar(
        &mut self,
        candidate: &Candidate,
        versions: &[Version],
        purpose: Purpose,
    ) -> Result<Option<Version>, BrokerError> {
        let (wanted, normalize) = (Fingerprint::of(&candidate.schema), candidate.is_normalized);
        let suffices = |it: &Likeness| {
            it.prevents_registration(normalize)
                || (purpose, *it) == (Purpose::Lookup, Likeness::Loose)
        };
        let mut ranked = Vec::new();
        for version in versions.iter().rev() {
            let shared = wanted.shared_with(self.fingerprint(version.id)?);
            let mut shared = shared.filter(suffices).peekable();
            let Some(found) = shared.peek().and_then(|_| self.definition(version.id)) else {
                continue;
            };
            if !candidate.metadata.matches(Metadata::parse(&found.metadata)?, version.number) {
                continue;
            }
            let references = &candidate.definition.references;
            let are_same =
                candidate.is_self_contained() || as_set(references) == as_set(&found.references);
            let may_differ = (purpose, found.r#type()) == (Purpose::Lookup, SchemaType::Protobuf);
            if are_same || may_differ && self.are_alike(references, &found.references)? {
                ranked.extend(shared.map(|likeness| (!are_same, likeness, *version)));
            }
        }
        ranked.sort_by_key(|&(has_other_references, likeness, _)| (has_other_references, likeness));
        let mut compared_bytes = 0;
        for (_, likeness, version) in ranked {
            let stored = self.parsed.get_with_size(self.registry, SchemaKey::Id(version.id))?;
            let Some((stored, bytes)) = stored else { continue };
            if candidate.schema.confirms_match(&stored, likeness, normalize) {
                return Ok(Some(version));
            }
            compared_bytes += bytes;
            if compared_bytes > COMPARED_BYTES_MAX {
                break;
            }
        }
        Ok(None)
    }

    /// Whether two lists of references lead to matching Protobuf files. Another registry may have
    /// kept versions of a file apart that match here, so a client's lookup of it can return either.
    fn are_alike(
        &mut self,
        wanted: &[SchemaReference],
        found: &[SchemaReference],
    ) -> Result<bool, BrokerError> {
        let Some(mut pending) = self.pair_up(wanted, found) else { return Ok(false) };
        let mut seen = HashSet::new();
        while let Some((a, b)) = pending.pop() {
            if a == b || !seen.insert((a, b)) {
                continue;
            }
            if self.fingerprint(a)?.shared_with(self.fingerprint(b)?).next().is_none() {
                return Ok(false);
            }
            let definitions = self.definition(a).zip(self.definition(b));
            match definitions.and_then(|(a, b)| self.pair_up(&a.references, &b.references)) {
                Some(pairs) if seen.len() <= IMPORTS_MAX => pending.extend(pairs),
                _ => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Returns the two IDs that each name stands for, unless the lists have different names.
    fn pair_up(&self, a: &[SchemaReference], b: &[SchemaReference]) -> Option<Vec<(i32, i32)>> {
        let registry = self.registry.read();
        let is_built_in = |name: &str| BUILT_IN_PREFIXES.iter().any(|it| name.starts_with(it));
        let [a, b] = [a, b].map(|references| {
            let own = references.iter().filter(|it| !is_built_in(&it.name));
            own.map(|it| Some((&it.name, registry.version(&it.subject, it.version)?.id)))
                .collect::<Option<BTreeMap<_, _>>>()
        });
        let (a, b) = a.zip(b).filter(|(a, b)| a.keys().eq(b.keys()))?;
        Some(a.into_values().zip(b.into_values()).collect())
    }

    fn definition(&self, id: i32) -> Option<SchemaDefinition> {
        self.registry.read().find(SchemaKey::Id(id)).map(|(_, entry)| entry.definition())
    }

    /// Returns a schema's fingerprint. That of a deleted or unreadable one matches nothing.
    fn fingerprint(&mut self, id: i32) -> Result<Fingerprint, BrokerError> {
        let digest = self.registry.read().entry(id).map(|entry| entry.digest).unwrap_or_default();
        if let Some(known) = self.fingerprints.0.lock().get(&digest) {
            return Ok(*known);
        }
        if self.bytes_left == 0 {
            let why = "this node is still indexing the subject's versions; try again".to_owned();
            return Err(BrokerError::NotReady { why });
        }
        let Ok(Some((schema, bytes))) = self.parsed.get_with_size(self.registry, SchemaKey::Id(id))
        else {
            return Ok(Fingerprint::default());
        };
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        let fingerprint = Fingerprint::of(&schema);
        let mut known = self.fingerprints.0.lock();
        // Only the entries of deleted schemas can fill it.
        if known.len() > USAGE_MAX.schemas {
            known.clear();
        }
        known.insert(digest, fingerprint);
        Ok(fingerprint)
    }
}

fn as_set(references: &[SchemaReference]) -> HashSet<&SchemaReference> {
    references.iter().collect()
}
