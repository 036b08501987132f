//! The rules for adding a version: its number, its ID, the subject's mode and the limits.

use highwater_wire::internal::{
    CheckedRegistration, StoredHighestSchemaId, StoredSchema, StoredSchemaVersion,
};
use highwater_wire::schema::{Guid, SchemaKey};
use highwater_wire::typed::excerpt;
use highwater_wire::v1::{self, SchemaMode};
use prost::Message;

use super::compatibility::Comparison;
use super::digest::Digest;
use super::errors::{invalid_schema, not_permitted};
use super::ids::next_id;
use super::parser::unknown_reference;
use super::records::Change;
use super::registry::{Registry, Version};
use super::settings::reject_read_only;
use crate::error::{BrokerError, SchemaErrorKind};
use crate::metrics::SchemaUsage;

/// What every node must be able to hold in memory.
pub(super) const USAGE_MAX: SchemaUsage =
    SchemaUsage { schemas: 100_000, bytes: 1 << 30, versions: 1_000_000 };

/// What the registrations of one iteration have taken. The registry does not reflect it yet.
pub(super) struct Allocation {
    pub(super) highest_id: StoredHighestSchemaId,
    pub(super) usage: SchemaUsage,
}

/// The outcome of a registration on the leader.
pub(super) enum Registered {
    /// The sender checked the schema against a state that has changed since.
    Stale,
    Existing(v1::SchemaVersion),
    New(v1::SchemaVersion, Vec<Change>),
}

/// Returns the version that makes the registration unnecessary.
pub(super) fn existing_version(
    registry: &Registry,
    registration: &CheckedRegistration,
) -> Option<Version> {
    let CheckedRegistration { subject, schema, normalize, id, version, .. } = registration;
    let schema = schema.as_ref()?;
    let is_requested = |it: &Version| {
        id.is_none_or(|id| id == it.id) && version.is_none_or(|number| number == it.number)
    };
    if id.is_none() && version.is_none() {
        let found = registry.find_by_text(registry.versions(subject), schema, *normalize);
        return found.filter(|it| !it.is_deleted);
    }
    // A repeated import also names the versions that it soft-deleted the first time.
    let may_be_deleted = id.is_some() && version.is_some();
    let digest = Digest::from_bytes(&schema.digest);
    registry.versions(subject).iter().copied().rfind(|it| {
        is_requested(it)
            && (may_be_deleted || !it.is_deleted)
            && registry.entry(it.id).is_some_and(|entry| entry.digest == digest)
    })
}

/// Returns the number of the new version, if the subject's mode allows the registration.
pub(super) fn next_version(
    registry: &Registry,
    registration: &CheckedRegistration,
) -> Result<i32, BrokerError> {
    let CheckedRegistration { subject, id, version, .. } = registration;
    reject_read_only(registry, subject)?;
    let name = excerpt(subject);
    let is_import = registry.effective_settings(subject).mode() == SchemaMode::Import;
    let next = registry.versions(subject).last().map_or(Some(1), |it| it.number.checked_add(1));
    let why = match (*id, *version) {
        (None, _) if is_import => format!(
            "subject '{name}' is in IMPORT mode, which needs the schema's ID; set the mode to \
             READWRITE when the import is complete"
        ),
        (Some(_), _) if !is_import => {
            format!("subject '{name}' is not in IMPORT mode, so a request cannot choose the ID")
        }
        (Some(id @ ..=0), _) => format!("{id} is not a valid schema ID: IDs begin at 1"),
        (_, Some(number @ ..=0)) => {
            let why = format!("{number} is not a valid version: versions begin at 1");
            return Err(SchemaErrorKind::InvalidVersion.error(why));
        }
        (_, Some(number)) if registry.version(subject, number).is_some() => {
            format!("version {number} of subject '{name}' already has another schema")
        }
        (_, Some(number)) if is_import || next == Some(number) => return Ok(number),
        (_, Some(number)) => format!("{number} is not the next version of subject '{name}'"),
        (_, None) => match next {
            Some(next) => return Ok(next),
            None => format!("subject '{name}' has used its last version number"),
        },
    };
    Err(not_permitted(why))
}

/// Decides a registration. `allocation` changes only if a version is added.
pub(super) fn register(
    registry: &Registry,
    allocation: &mut Allocation,
    registration: CheckedRegistration,
) -> Result<Registered, BrokerError> {
    if let Some(version) = existing_version(registry, &registration) {
        return Ok(Registered::Existing(registry.describe(&registration.subject, version, true)));
    }
    let number = next_version(registry, &registration)?;
    let inherited = registration.inherited_metadata.as_ref();
    if registration.version_in_metadata.is_some_and(|it| it != number)
        || inherited.is_some_and(|it| *it != registry.latest_metadata(&registration.subject))
    {
        return Ok(Registered::Stale);
    }
    let CheckedRegistration { subject, schema, id: imported_id, precondition, .. } = registration;
    let schema = schema.unwrap_or_default();
    let mut reference_ids = Vec::new();
    for reference in schema.definition.iter().flat_map(|it| &it.references) {
        let version = registry.version(&reference.subject, reference.version);
        let version = version.ok_or_else(|| unknown_reference(reference))?;
        if version.is_deleted && imported_id.is_none() {
            return Err(invalid_schema(format!(
                "version {} of subject '{}' is soft-deleted; refer to another version",
                version.number,
                excerpt(&reference.subject)
            )));
        }
        reference_ids.push(version.id);
    }
    let current = Comparison::for_registration(registry, &subject).precondition(&reference_ids);
    if current != Digest::from_bytes(&precondition) {
        return Ok(Registered::Stale);
    }
    let (version, changes) =
        add_version(registry, allocation, subject, number, schema, imported_id)?;
    Ok(Registered::New(version, changes))
}

/// Returns a new version and its records. The subject must not have a version with this `number`.
pub(super) fn add_version(
    registry: &Registry,
    allocation: &mut Allocation,
    subject: String,
    number: i32,
    mut schema: StoredSchema,
    imported_id: Option<i32>,
) -> Result<(v1::SchemaVersion, Vec<Change>), BrokerError> {
    let (id, highest_id) = choose_id(registry, allocation.highest_id, &schema, imported_id)?;
    let known = registry.entry(id);
    let guid = known.map_or_else(|| choose_guid(registry, id, &schema), |entry| Ok(entry.guid))?;
    schema.guid = guid.0.to_vec().into();
    let must_store = known.is_none_or(|entry| entry.is_removed());
    let usage = add_usage(allocation.usage, must_store.then_some(&schema))?;

    let version = v1::SchemaVersion {
        subject: subject.clone(),
        version: number,
        id,
        guid: guid.to_string(),
        definition: schema.definition.clone(),
        is_deleted: false,
    };
    // In this order, a crash can keep any prefix of the records.
    let mut changes = Vec::new();
    changes.extend((highest_id != allocation.highest_id).then_some(Change::HighestId(highest_id)));
    changes.extend(must_store.then_some(Change::Schema { id, stored: schema }));
    let stored = StoredSchemaVersion { id, ..StoredSchemaVersion::default() };
    changes.push(Change::Version { subject, version: number, stored });
    *allocation = Allocation { highest_id, usage };
    Ok((version, changes))
}

/// Returns the schema's ID, and the highest ID afterwards.
pub(super) fn choose_id(
    registry: &Registry,
    highest: StoredHighestSchemaId,
    schema: &StoredSchema,
    imported_id: Option<i32>,
) -> Result<(i32, StoredHighestSchemaId), BrokerError> {
    let digest = Digest::from_bytes(&schema.digest);
    if let Some(id) = imported_id.or_else(|| registry.id_with_digest(digest)) {
        if registry.entry(id).is_some_and(|entry| entry.digest != digest) {
            return Err(not_permitted(format!(
                "ID {id} belongs to another schema, and an ID never changes its schema, even after \
                 a deletion"
            )));
        }
        return Ok((id, StoredHighestSchemaId { id: id.max(highest.id), ..highest }));
    }
    next_id(registry, highest)
}

/// Returns the GUID for a new ID: the imported one, or else the schema's digest.
pub(super) fn choose_guid(
    registry: &Registry,
    id: i32,
    schema: &StoredSchema,
) -> Result<Guid, BrokerError> {
    let digest = Digest::from_bytes(&schema.digest);
    let is_imported = !schema.guid.is_empty();
    let guid = if is_imported { Digest::from_bytes(&schema.guid) } else { digest }.to_guid();
    match registry.id_for(SchemaKey::Guid(guid)).and_then(|other| registry.entry(other)) {
        None => Ok(guid),
        Some(other) if is_imported && other.digest != digest => {
            Err(not_permitted(format!("GUID {guid} belongs to another schema")))
        }
        Some(_) => Ok(Digest::of([&digest.0[..], &id.to_be_bytes()[..]]).to_guid()),
    }
}

/// Counts one more version, and its schema if that is new.
fn add_usage(
    mut usage: SchemaUsage,
    schema: Option<&StoredSchema>,
) -> Result<SchemaUsage, BrokerError> {
    usage.versions += 1;
    if let Some(definition) = schema.and_then(|it| it.definition.as_ref()) {
        usage.schemas += 1;
        usage.bytes += definition.encoded_len();
    }
    let limits = [
        (usage.schemas, USAGE_MAX.schemas, "schemas"),
        (usage.bytes, USAGE_MAX.bytes, "bytes of schemas"),
        (usage.versions, USAGE_MAX.versions, "versions"),
    ];
    match limits.into_iter().find(|(used, max, _)| used > max) {
        None => Ok(usage),
        Some((_, max, unit)) => Err(not_permitted(format!(
            "the registry is at its limit of {max} {unit}; delete unused versions permanently"
        ))),
    }
}
