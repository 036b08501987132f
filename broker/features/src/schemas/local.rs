//! A node's copy of the registry, and the requests that parse a schema against it.
//!
//! The node that receives a registration does the expensive work here, so that the leader only has
//! to verify that the state which the check depended on is unchanged.

use highwater_proto::internal::{CheckedRegistration, SchemaRecord};
use highwater_proto::schema::Guid;
use highwater_proto::typed::excerpt;
use highwater_proto::v1::{self, CompatibilityLevel};
use parking_lot::RwLock;

use super::candidate::Candidate;
use super::compatibility::Comparison;
use super::errors::{check_subject, invalid_schema, unknown_subject};
use super::parser::ParsedSchemas;
use super::registration::{existing_version, next_version};
use super::registry::{LogIdentity, Registry};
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
}

impl LocalCopy {
    pub(super) fn new(default_compatibility: CompatibilityLevel) -> Self {
        let registry = RwLock::new(Registry::new(default_compatibility));
        Self { registry, parsed: ParsedSchemas::default() }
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

    pub(super) fn prepare(
        &self,
        request: &v1::SchemaServiceRegisterRequest,
    ) -> Result<Prepared, BrokerError> {
        let subject = &request.subject;
        check_subject(subject)?;
        let Candidate { schema, mut stored, is_normalized, reference_ids, ambiguity } =
            Candidate::parse(
                &self.registry,
                subject,
                request.definition.as_ref(),
                request.normalize,
            )?;
        if !request.guid.is_empty() {
            stored.guid = parse_guid(&request.guid)?.0.to_vec().into();
        }
        let mut registration = CheckedRegistration {
            subject: subject.clone(),
            schema: Some(stored),
            normalize: is_normalized,
            id: request.id,
            version: request.version,
            ..CheckedRegistration::default()
        };

        let registry = self.registry.read();
        if let Some(version) = existing_version(&registry, &registration) {
            return Ok(Prepared::Existing(registry.describe(subject, version, true)));
        }
        next_version(&registry, &registration)?;
        if let Some(why) = ambiguity.filter(|_| request.id.is_none()) {
            return Err(invalid_schema(why));
        }
        let comparison = Comparison::for_registration(&registry, subject);
        drop(registry);

        let reasons = comparison.run(&schema, &self.registry, &self.parsed)?;
        if !reasons.is_empty() {
            return Err(SchemaErrorKind::Incompatible.error(format!(
                "the schema is incompatible with subject '{}', whose compatibility level is {}: {}",
                excerpt(subject),
                comparison.level.name(),
                reasons.join("; ")
            )));
        }
        registration.precondition = comparison.precondition(&reference_ids).to_bytes();
        Ok(Prepared::New(registration))
    }

    pub(super) fn lookup(
        &self,
        request: &v1::SchemaServiceLookupRequest,
    ) -> Result<v1::SchemaVersion, BrokerError> {
        let subject = &request.subject;
        let is_included = |is_deleted: bool| request.include_deleted || !is_deleted;
        if !self.registry.read().versions(subject).iter().any(|it| is_included(it.is_deleted)) {
            return Err(unknown_subject(subject));
        }
        let candidate = Candidate::parse(
            &self.registry,
            subject,
            request.definition.as_ref(),
            request.normalize,
        )?;
        let registry = self.registry.read();
        let found = registry.find_version(subject, &candidate.stored, candidate.is_normalized);
        let version = found.filter(|it| is_included(it.is_deleted)).ok_or_else(|| {
            let why = format!("schema not found in subject '{}'", excerpt(subject));
            SchemaErrorKind::UnknownSchema.error(why)
        })?;
        Ok(registry.describe(subject, version, true))
    }

    pub(super) fn check(
        &self,
        request: &v1::SchemaServiceCheckRequest,
    ) -> Result<v1::SchemaServiceCheckResponse, BrokerError> {
        let subject = &request.subject;
        let candidate = Candidate::parse(
            &self.registry,
            subject,
            request.definition.as_ref(),
            request.normalize,
        )?;
        let registry = self.registry.read();
        let comparison = match request.version {
            Some(number) => {
                let version = registry.resolve(subject, number, false)?;
                Comparison::for_version(&registry, subject, version)
            }
            None => Comparison::for_subject(&registry, subject),
        };
        // A registration would return this version without any check.
        let existing = registry.find_version(subject, &candidate.stored, candidate.is_normalized);
        drop(registry);
        let messages = match (existing, candidate.ambiguity) {
            (Some(version), _) if !version.is_deleted && request.version.is_none() => Vec::new(),
            (_, Some(why)) => return Err(invalid_schema(why)),
            _ => comparison.run(&candidate.schema, &self.registry, &self.parsed)?,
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
