//! Finds the subject that a record-name strategy gives a schema, for validation.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use highwater_wire::schema::SchemaKey;
use parking_lot::RwLock;

use super::Schemas;
use super::digest::Digest;
use crate::error::BrokerError;

/// The number of entries at which the cache starts over.
const CACHED_MAX: usize = 100_000;

/// The subjects that were found, by schema and prefix. Finding one needs the parsed schema.
#[derive(Default)]
pub(super) struct RecordSubjects(RwLock<HashMap<(Digest, String), Arc<str>>>);

impl Schemas {
    /// Whether [`Self::find_record_subject`] has succeeded, and that subject still has the schema.
    pub fn has_record_subject(&self, key: SchemaKey, prefix: &str) -> bool {
        let Some(digest) = self.digest_of(key) else { return false };
        let subject = self.record_subjects.0.read().get(&(digest, prefix.to_owned())).cloned();
        subject.is_some_and(|subject| self.is_in_subject(key, &subject))
    }

    /// Whether, in this node's copy, the schema is in a subject that consists of `prefix` and one
    /// of its record names.
    pub async fn find_record_subject(
        &self,
        key: SchemaKey,
        prefix: &str,
    ) -> Result<bool, BrokerError> {
        let Some(digest) = self.digest_of(key) else { return Ok(false) };
        let names = self.parse(move |local| {
            let schema = local.parsed.get(&local.registry, key)?;
            Ok(schema.iter().flat_map(|it| it.record_names()).collect::<HashSet<_>>())
        });
        let names = names.await?;
        let fits = |it: &Arc<str>| it.strip_prefix(prefix).is_some_and(|name| names.contains(name));
        let Some(subject) = self.subjects_with(key).into_iter().find(fits) else {
            return Ok(false);
        };
        let mut cached = self.record_subjects.0.write();
        if cached.len() >= CACHED_MAX {
            cached.clear();
        }
        cached.insert((digest, prefix.to_owned()), subject);
        Ok(true)
    }
}
