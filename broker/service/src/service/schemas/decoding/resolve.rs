//! Finds the schemas that records identify, and checks that the caller may read them.
//!
//! Any data that begins with a zero byte looks like an event with a schema ID. An unknown ID in a
//! prefix is therefore not an error, and the requests to the registry's leader that such IDs cause
//! are limited.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use highwater_schemas::{Schema, Unions};
use highwater_wire::schema::{Framed, SchemaKey};
use highwater_wire::v1;
use parking_lot::Mutex;

use super::{Part, SchemaSource};
use crate::access::Principal;
use crate::service::schemas::SchemaService;

/// The most schemas in one chunk, which keeps them all in memory.
const CHUNK_SCHEMAS_MAX: usize = 64;
/// The most schema keys in each of a reader's caches.
const CACHED_KEYS_MAX: usize = 256;
/// How long a reader reuses a search for a readable subject. Revocations apply at once.
const SUBJECTS_AGE_MAX: Duration = Duration::from_secs(1);
/// How long a read waits for the registry's leader. Events must stay readable without it.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
/// The backoffs after the leader did not know an ID either, and after it did not respond.
const UNKNOWN_BACKOFF: Duration = Duration::from_secs(1);
const FAILURE_BACKOFF: Duration = Duration::from_secs(15);

/// What one request or stream has learned about the schemas of its records.
#[derive(Debug)]
pub struct SchemaDecoder {
    is_enabled: bool,
    pub(super) unions: Unions,
    misses: Mutex<Misses>,
    subjects: Mutex<SubjectCache>,
}

impl Default for SchemaDecoder {
    fn default() -> Self {
        Self::with_unions(Unions::Plain)
    }
}

impl SchemaDecoder {
    pub fn with_unions(unions: Unions) -> Self {
        Self { is_enabled: true, unions, misses: Mutex::default(), subjects: Mutex::default() }
    }

    /// Returns a decoder that leaves every record as it is stored.
    pub fn disabled() -> Self {
        Self { is_enabled: false, ..Self::default() }
    }
}

/// Decides when keys that this node does not know are worth a request to the registry's leader.
#[derive(Debug, Default)]
struct Misses {
    /// Keys that the leader did not know either.
    confirmed: HashSet<SchemaKey>,
    backoff_until: Duration,
}

impl Misses {
    fn should_catch_up(&self, unknown: &[SchemaKey], now: Duration) -> bool {
        // Small big-endian numbers begin with ID 0, which is never issued.
        let is_new =
            |key: &SchemaKey| !matches!(key, SchemaKey::Id(..=0)) && !self.confirmed.contains(key);
        now >= self.backoff_until && unknown.iter().any(is_new)
    }

    /// Records the keys that are still unknown after catching up.
    fn confirm(&mut self, unknown: &[SchemaKey], now: Duration) {
        if self.should_catch_up(unknown, now) {
            self.backoff_until = now + UNKNOWN_BACKOFF;
        }
        let room = CACHED_KEYS_MAX - self.confirmed.len();
        self.confirmed.extend(unknown.iter().take(room));
    }
}

/// For each schema, a subject that the reader may read, or `None` if there is none.
#[derive(Debug, Default)]
struct SubjectCache {
    subjects: HashMap<SchemaKey, Option<Arc<str>>>,
    expires_at: Duration,
}

pub(super) type Resolutions = HashMap<(Part, SchemaKey), Resolution>;

/// The schema of a key or value.
pub(super) struct Resolution {
    /// The schema, or why it is unavailable.
    pub(super) schema: Result<(Arc<Schema>, Arc<SchemaSource>), String>,
    pub(super) registration: Registration,
}

/// Where a schema is registered, which suggests whether a prefix with its ID is a coincidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Registration {
    /// In the subject that is named after the topic.
    ForTopic,
    Elsewhere,
    Missing,
}

impl Resolution {
    fn missing(key: SchemaKey) -> Self {
        let why = format!("has schema {key}, which was not found in the registry");
        Self { schema: Err(why), registration: Registration::Missing }
    }
}

impl SchemaService {
    /// Resolves the schemas of the first records, and returns how many records they cover. Data
    /// that is not known to have a schema gets no entry.
    pub(super) async fn resolve_schemas(
        &self,
        principal: &Principal,
        decoder: &SchemaDecoder,
        topic: &str,
        records: &VecDeque<v1::FetchedRecord>,
    ) -> (Resolutions, usize) {
        let mut resolutions = Resolutions::new();
        let keys = if decoder.is_enabled { schema_keys(records) } else { HashSet::new() };
        if keys.is_empty() {
            return (resolutions, records.len());
        }
        let ids = self.schema_ids(decoder, &keys).await;
        for (index, record) in records.iter().enumerate() {
            if resolutions.len() >= CHUNK_SCHEMAS_MAX {
                return (resolutions, index);
            }
            for part in Part::BOTH {
                let Some(Framed { schema: key, .. }) = part.framed(record) else { continue };
                if resolutions.contains_key(&(part, key)) {
                    continue;
                }
                let resolution = match ids.get(&key) {
                    Some(id) => self.resolve(principal, decoder, *id, &part.subject(topic)).await,
                    None if part.header(record).is_some() => Resolution::missing(key),
                    None => continue,
                };
                resolutions.insert((part, key), resolution);
            }
        }
        (resolutions, records.len())
    }

    /// Returns the IDs of the keys that are registered, also if another node has just done that.
    async fn schema_ids(
        &self,
        decoder: &SchemaDecoder,
        keys: &HashSet<SchemaKey>,
    ) -> HashMap<SchemaKey, i32> {
        let (ids, unknown) = self.local_schema_ids(keys);
        if !decoder.misses.lock().should_catch_up(&unknown, self.clock.monotonic()) {
            return ids;
        }
        let outcome = tokio::time::timeout(CATCH_UP_TIMEOUT, self.schemas.catch_up()).await;
        let ((ids, unknown), now) = (self.local_schema_ids(keys), self.clock.monotonic());
        match outcome {
            Ok(Ok(())) => decoder.misses.lock().confirm(&unknown, now),
            _ => decoder.misses.lock().backoff_until = now + FAILURE_BACKOFF,
        }
        ids
    }

    /// Splits keys into those that this node knows, with their IDs, and the others.
    fn local_schema_ids(
        &self,
        keys: &HashSet<SchemaKey>,
    ) -> (HashMap<SchemaKey, i32>, Vec<SchemaKey>) {
        let (mut ids, mut unknown) = (HashMap::new(), Vec::new());
        for &key in keys {
            match self.schemas.id_of(key) {
                Some(id) => _ = ids.insert(key, id),
                None => unknown.push(key),
            }
        }
        (ids, unknown)
    }

    async fn resolve(
        &self,
        principal: &Principal,
        decoder: &SchemaDecoder,
        id: i32,
        topic_subject: &str,
    ) -> Resolution {
        let key = SchemaKey::Id(id);
        let is_of_topic = self.schemas.is_in_subject(key, topic_subject);
        let registration =
            if is_of_topic { Registration::ForTopic } else { Registration::Elsewhere };
        let subject =
            match is_of_topic && self.authorizer.may_read_subject(principal, topic_subject) {
                true => Some(topic_subject.into()),
                false => self.any_readable_subject(principal, decoder, key),
            };
        let Some(subject) = subject else {
            let why = format!("needs a permission on a subject that has schema {id}");
            return Resolution { schema: Err(why), registration };
        };
        let schema = match self.schemas.parsed(key).await {
            Ok(Some(schema)) => {
                let source = SchemaSource { id, schema_type: schema.schema_type(), subject };
                Ok((schema, Arc::new(source)))
            }
            Ok(None) => return Resolution::missing(key),
            Err(error) => Err(format!("has schema {id}, which cannot be loaded: {error}")),
        };
        Resolution { schema, registration }
    }

    fn any_readable_subject(
        &self,
        principal: &Principal,
        decoder: &SchemaDecoder,
        key: SchemaKey,
    ) -> Option<Arc<str>> {
        let (mut cache, now) = (decoder.subjects.lock(), self.clock.monotonic());
        if now >= cache.expires_at || cache.subjects.len() >= CACHED_KEYS_MAX {
            *cache = SubjectCache { subjects: HashMap::new(), expires_at: now + SUBJECTS_AGE_MAX };
        }
        let may_read = |subject: &Arc<str>| self.authorizer.may_read_subject(principal, subject);
        if let Some(cached) = cache.subjects.get(&key)
            && cached.as_ref().is_none_or(may_read)
        {
            return cached.clone();
        }
        let subject = self.schemas.subjects_with(key).into_iter().find(may_read);
        cache.subjects.insert(key, subject.clone());
        subject
    }
}

fn schema_keys(records: &VecDeque<v1::FetchedRecord>) -> HashSet<SchemaKey> {
    let parts = records.iter().flat_map(|record| Part::BOTH.map(|part| part.framed(record)));
    parts.flatten().map(|framed| framed.schema).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the requests to the leader for one unknown ID per millisecond.
    fn requests(ids: impl Iterator<Item = i32>) -> usize {
        let (mut misses, mut requests) = (Misses::default(), 0);
        for (id, ms) in ids.zip(0..) {
            let (unknown, now) = ([SchemaKey::Id(id)], Duration::from_millis(ms));
            if misses.should_catch_up(&unknown, now) {
                misses.confirm(&unknown, now);
                requests += 1;
            }
        }
        requests
    }

    #[test]
    fn data_without_a_schema_causes_few_requests_to_the_leader() {
        assert_eq!(requests(-10_000..=0), 0);
        assert_eq!(requests(std::iter::repeat_n(104_000, 10_000)), 1);
        assert_eq!(requests(1..=10_000), 10);
    }

    #[test]
    fn new_schemas_are_looked_up_without_a_backoff() {
        let (mut misses, now) = (Misses::default(), Duration::ZERO);
        for id in 1..10 {
            assert!(misses.should_catch_up(&[SchemaKey::Id(0), SchemaKey::Id(id)], now));
            misses.confirm(&[SchemaKey::Id(0)], now);
        }
    }
}
