//! A node's copy of the registry, and the requests that parse a schema against it.
//!
//! The node that receives a registration does the expensive work here, so that the leader only has
//! to verify that the state which the check depended on is unchanged.

use highwater_schemas::metadata::Metadata;
use highwater_wire::internal::{CheckedRegistration, SchemaRecord};
use highwater_wire::schema::{Guid, LATEST_VERSION};
use highwater_wire::typed::excerpt;
use highwater_wire::v1::{self, CompatibilityLevel};
use parking_lot::RwLock;

use super::candidate::{Candidate, ImportSource};
use super::compatibility::Comparison;
use super::errors::{check_subject, unknown_subject};
use super::parser::ParsedSchemas;
use super::registration::{existing_version, next_version};
use super::registry::{LogIdentity, Registry, Version};
use super::search::{Fingerprints, Purpose, Search};
use crate::error::{BrokerError, SchemaErrorKind};

/// The outcome of a registration's check.
#[derive(Debug)]
pub(super) enum Prepared {
    Existing(v1::SchemaVersion),
    New(CheckedRegistration),
}

pub(super) struct LocalCopy {
    pub(super) registry: RwLock<Registry>,
    pub(super) parsed: ParsedSchemas,
    fingerprints: Fingerprints,
}

impl LocalCopy {
    pub(super) fn new(default_compatibility: CompatibilityLevel) -> Self {
        let registry = RwLock::new(Registry::new(default_compatibility));
        Self { registry, parsed: ParsedSchemas::default(), fingerprints: Fingerprints::default() }
    }

    /// Applies the committed records of `log` that follow offset `from`. Fails if the copy has been
    /// discarded since the caller read that offset.
    pub(super) fn apply(
        &self,
        log: LogIdentity,
        from: u64,
        records: &[SchemaRecord],
    ) -> Result<(), BrokerError> {
        let mut registry = self.registry.write();
        if registry.log != log || registry.next_offset < from {
            let why = "the schema registry is being reloaded after a recovery".to_owned();
            return Err(BrokerError::NotReady { why });
        }
        records.iter().try_for_each(|record| registry.apply(record))
    }

    pub(super) fn search(&self) -> Search<'_> {
        Search::new(&self.registry, &self.parsed, &self.fingerprints)
    }

    /// Returns the versions of `subject` that a registration with this `version` may return.
    fn versions_to_search(&self, subject: &str, version: Option<i32>) -> Vec<Version> {
        let registry = self.registry.read();
        let mut live = registry.versions(subject).iter().copied().filter(|it| !it.is_deleted);
        match version {
            None => live.collect(),
            Some(LATEST_VERSION) => Vec::from_iter(live.next_back()),
            Some(number) => live.filter(|it| it.number == number).collect(),
        }
    }

    /// Describes a version that a search has found, unless it was removed meanwhile.
    fn describe(&self, subject: &str, found: Version) -> Option<v1::SchemaVersion> {
        let registry = self.registry.read();
        let exists = registry.version(subject, found.number).is_some_and(|it| it.id == found.id);
        exists.then(|| registry.describe(subject, found, true))
    }

    /// Checks a registration. `source` applies if it is an import.
    pub(super) fn prepare(
        &self,
        request: &v1::SchemaServiceRegisterRequest,
        source: ImportSource,
    ) -> Result<Prepared, BrokerError> {
        let (subject, definition) = (&request.subject, request.definition.as_ref());
        check_subject(subject)?;
        let import = request.id.map(|_| source);
        let mut candidate =
            Candidate::parse(&self.registry, subject, definition, request.normalize, import)?;
        let guid = (!request.guid.is_empty()).then(|| parse_guid(&request.guid)).transpose()?;
        let mut registration = CheckedRegistration {
            subject: subject.clone(),
            id: request.id,
            version: request.version.filter(|it| *it != LATEST_VERSION),
            ..CheckedRegistration::default()
        };

        // Read before the search, so that the leader notices a version that is added during it.
        let registry = self.registry.read();
        let number = next_version(&registry, &registration);
        let comparison = Comparison::for_registration(&registry, subject);
        drop(registry);
        if import.is_none() {
            let versions = self.versions_to_search(subject, request.version);
            let found = self.search().find(&candidate, &versions, Purpose::Registration)?;
            if let Some(version) = found.and_then(|it| self.describe(subject, it)) {
                return Ok(Prepared::Existing(version));
            }
            candidate.check_valid()?;
            if let Ok(number) = number {
                self.complete_metadata(request, number, &mut candidate, &mut registration)?;
            }
        }
        let stored = registration.schema.insert(candidate.to_stored());
        stored.guid = guid.map(|it| it.0.to_vec().into()).unwrap_or_default();
        let existing = existing_version(&self.registry.read(), &registration);
        if let Some(version) = existing.and_then(|it| self.describe(subject, it)) {
            return Ok(Prepared::Existing(version));
        }
        number?;

        let reasons = comparison.run(&candidate.schema, &self.registry, &self.parsed)?;
        if !reasons.is_empty() {
            return Err(SchemaErrorKind::Incompatible.error(format!(
                "the schema is incompatible with subject '{}', whose compatibility level is {}: {}",
                excerpt(subject),
                comparison.level.name(),
                reasons.join("; ")
            )));
        }
        registration.precondition = comparison.precondition(&candidate.reference_ids).to_bytes();
        Ok(Prepared::New(registration))
    }

    /// Gives version `number` its predecessor's metadata if the request has none, and keeps the
    /// number in it current. `registration` records what that depended on.
    fn complete_metadata(
        &self,
        request: &v1::SchemaServiceRegisterRequest,
        number: i32,
        candidate: &mut Candidate,
        registration: &mut CheckedRegistration,
    ) -> Result<(), BrokerError> {
        let mut metadata = candidate.metadata.clone();
        if request.definition.as_ref().is_some_and(|it| it.metadata.is_empty()) {
            let latest = self.registry.read().latest_metadata(&request.subject);
            metadata = Metadata::parse(registration.inherited_metadata.insert(latest))?;
        }
        // The number makes an earlier schema a new one, with an ID of its own.
        if request.version == Some(LATEST_VERSION) || metadata.version().is_some() {
            metadata.set_version(number)?;
            registration.version_in_metadata = Some(number);
        }
        candidate.set_metadata(metadata)
    }

    pub(super) fn lookup(
        &self,
        request: &v1::SchemaServiceLookupRequest,
    ) -> Result<v1::SchemaVersion, BrokerError> {
        let (subject, definition) = (&request.subject, request.definition.as_ref());
        let mut versions = self.registry.read().versions(subject).to_vec();
        versions.retain(|it| request.include_deleted || !it.is_deleted);
        if versions.is_empty() {
            return Err(unknown_subject(subject));
        }
        let candidate =
            Candidate::parse(&self.registry, subject, definition, request.normalize, None)?;
        let found = self.search().find(&candidate, &versions, Purpose::Lookup)?;
        found.and_then(|it| self.describe(subject, it)).ok_or_else(|| {
            let why = format!("schema not found in subject '{}'", excerpt(subject));
            candidate.defect.unwrap_or_else(|| SchemaErrorKind::UnknownSchema.error(why))
        })
    }

    pub(super) fn check(
        &self,
        request: &v1::SchemaServiceCheckRequest,
    ) -> Result<v1::SchemaServiceCheckResponse, BrokerError> {
        let (subject, definition) = (&request.subject, request.definition.as_ref());
        let mut candidate =
            Candidate::parse(&self.registry, subject, definition, request.normalize, None)?;
        // A registration would return this version without any check.
        let versions = self.versions_to_search(subject, request.version);
        let existing = self.search().find(&candidate, &versions, Purpose::Registration)?;
        if existing.is_none() {
            candidate.check_valid()?;
        }
        let registry = self.registry.read();
        let comparison = match request.version {
            Some(number) => {
                let version = registry.resolve(subject, number, false)?;
                Comparison::for_version(&registry, subject, version)
            }
            None => Comparison::for_subject(&registry, subject),
        };
        drop(registry);
        let messages = match existing {
            Some(_) => Vec::new(),
            None => comparison.run(&candidate.schema, &self.registry, &self.parsed)?,
        };
        Ok(v1::SchemaServiceCheckResponse {
            is_compatible: messages.is_empty(),
            messages,
            compatibility: comparison.level.into(),
        })
    }
}

pub(super) fn parse_guid(text: &str) -> Result<Guid, BrokerError> {
    Guid::parse(text).ok_or_else(|| BrokerError::InvalidArgument {
        field: "guid".to_owned(),
        why: format!("'{}' is not a valid UUID", excerpt(text)),
    })
}
