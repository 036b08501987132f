//! A mirror's writes to the registry, and the lock that keeps clients from taking the source's IDs.
//!
//! Unlike an import, a mirror ignores modes. It can stop at any moment, and must not leave a subject
//! in IMPORT mode.

use highwater_schemas::matching::Likeness;
use highwater_wire::internal::call_schema_registry_request::Request;
use highwater_wire::internal::{MirroredSchema, StoredSchema, StoredSchemaVersion};
use highwater_wire::schema::{Guid, SchemaKey};
use highwater_wire::shell;
use highwater_wire::v1;

use super::candidate::Candidate;
use super::errors::{check_subject, not_permitted};
use super::local::LocalCopy;
use super::records::Change;
use super::registration::{Allocation, add_version, choose_id};
use super::registry::{Registry, Version};
use super::{ImportSource, Schemas, ids};
use crate::error::BrokerError;

impl Schemas {
    /// Whether this node's copy has the version with the same ID, and deleted or not alike.
    pub fn has_version(&self, version: &v1::SchemaVersion) -> bool {
        let v1::SchemaVersion { version: number, id, is_deleted, .. } = *version;
        let found = self.local.registry.read().version(&version.subject, number);
        found == Some(Version { number, id, is_deleted })
    }

    /// Returns the version that the reference `name` of schema `id` has in this node's copy.
    pub fn referenced_version(&self, id: i32, name: &str) -> Option<i32> {
        let definition = self.local.registry.read().find(SchemaKey::Id(id))?.1.definition();
        definition.references.iter().find(|it| it.name == name).map(|it| it.version)
    }

    /// Stores a version of a mirror's source. Fails if its ID or its number has another schema.
    pub async fn mirror_version(&self, version: v1::SchemaVersion) -> Result<(), BrokerError> {
        let Some(write) = self.parse(move |local| prepare(local, version)).await? else {
            return Ok(());
        };
        self.write(Request::Mirror(write), &mut self.retries()).await?;
        // The next version may refer to this one.
        self.catch_up().await
    }

    /// Skips the IDs that a lost source may have assigned since it was last read.
    pub async fn skip_ids(&self) -> Result<(), BrokerError> {
        self.catch_up().await?;
        let skipped = ids::after_loss(self.local.registry.read().highest_id);
        self.reserve_ids(skipped).await
    }

    /// Lets either a mirror or the clients add versions, but never both.
    pub(super) async fn check_writer(&self, request: &Request) -> Result<(), BrokerError> {
        let check = || match (request, self.node.shared_view().mirrors.schema_mirror()) {
            (Request::Register(_), Some(mirror)) => Err(not_permitted(format!(
                "the registry is a copy in mirror '{}'; register the schema in the source, or \
                 switch to this cluster with '{}'",
                mirror.name,
                shell::command("broker-cli mirror promote", &mirror.name, "")
            ))),
            (Request::Mirror(_), None) => Err(not_permitted("schemas are no longer mirrored")),
            _ => Ok(()),
        };
        if check().is_err() {
            self.node.confirm_metadata().await?;
        }
        check()
    }
}

/// Parses a version, and returns its write unless the registry already has it.
fn prepare(
    local: &LocalCopy,
    source: v1::SchemaVersion,
) -> Result<Option<MirroredSchema>, BrokerError> {
    let v1::SchemaVersion { subject, version, id, guid, definition, is_deleted } = source;
    check_subject(&subject)?;
    if id <= 0 || version <= 0 {
        return Err(not_permitted("IDs and versions begin at 1"));
    }
    let import = Some(ImportSource::Mirror);
    let mut candidate =
        Candidate::parse(&local.registry, &subject, definition.as_ref(), false, import)?;
    // Another release may have imported the schema, and printed it differently.
    if let Some(stored) = local.parsed.get(&local.registry, SchemaKey::Id(id))?
        && candidate.schema.likeness(&stored, false).is_some_and(|it| it <= Likeness::Equivalent)
        && let Some((_, entry)) = local.registry.read().find(SchemaKey::Id(id))
    {
        candidate.definition.text = entry.definition().text;
    }
    let guid = Guid::parse(&guid).map(|it| it.0.to_vec().into()).unwrap_or_default();
    let schema = Some(StoredSchema { guid, ..candidate.to_stored() });
    let reference_ids = candidate.reference_ids;
    let write = MirroredSchema { subject, version, id, schema, reference_ids, is_deleted };
    // Deciding it here first keeps repetitions and conflicts away from the leader.
    let registry = local.registry.read();
    let mut allocation = Allocation { highest_id: registry.highest_id, usage: registry.usage };
    let changes = decide(&registry, &mut allocation, write.clone())?;
    Ok((!changes.is_empty()).then_some(write))
}

/// Returns the records that store a mirrored version.
pub(super) fn decide(
    registry: &Registry,
    allocation: &mut Allocation,
    write: MirroredSchema,
) -> Result<Vec<Change>, BrokerError> {
    let MirroredSchema { subject, version, id, schema, reference_ids, is_deleted } = write;
    let schema = schema.unwrap_or_default();
    let references = schema.definition.iter().flat_map(|it| &it.references);
    let referenced = references.filter_map(|it| registry.version(&it.subject, it.version));
    if !referenced.map(|it| it.id).eq(reference_ids) {
        return Err(not_permitted("a version that it refers to has just been deleted"));
    }
    choose_id(registry, allocation.highest_id, &schema, Some(id))?;
    let (mut changes, was_deleted) = match registry.version(&subject, version) {
        Some(existing) if existing.id == id => (Vec::new(), existing.is_deleted),
        Some(Version { id: other, .. }) => {
            let why = format!("this cluster's version has ID {other}; delete it permanently");
            return Err(not_permitted(why));
        }
        None => (
            add_version(registry, allocation, subject.clone(), version, schema, Some(id))?.1,
            false,
        ),
    };
    if is_deleted != was_deleted {
        let stored = StoredSchemaVersion { id, is_deleted, is_removed: false };
        changes.push(Change::Version { subject, version, stored });
    }
    Ok(changes)
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Fixture, referring, revision};
    use super::*;

    const CONFLICT: Result<bool, &str> = Err("SCHEMA_OPERATION_NOT_PERMITTED");

    /// Mirrors version 1 of a subject, and returns whether that took a write.
    fn mirror(
        fixture: &mut Fixture,
        request: v1::SchemaServiceRegisterRequest,
        id: i32,
        is_deleted: bool,
    ) -> Result<bool, &'static str> {
        let v1::SchemaServiceRegisterRequest { subject, definition, .. } = request;
        let source = v1::SchemaVersion {
            subject,
            version: 1,
            id,
            guid: String::new(),
            definition,
            is_deleted,
        };
        let prepared = prepare(&fixture.local, source).map_err(|error| error.reason().as_str())?;
        let Some(write) = prepared else { return Ok(false) };
        fixture.write_all(vec![Request::Mirror(write)]).0.remove(0).map(|_| true)
    }

    #[test]
    fn version_keeps_its_id_and_follows_soft_deletions_in_any_mode() {
        let mut fixture = Fixture::new();
        fixture.set_mode("", v1::SchemaMode::Readonly, false).unwrap();
        mirror(&mut fixture, referring("b", "a", 1), 3, false).unwrap_err();
        for is_deleted in [true, false, true] {
            for is_written in [true, false] {
                assert_eq!(mirror(&mut fixture, revision("a", 0), 7, is_deleted), Ok(is_written));
            }
            let stored = fixture.local.registry.read().version("a", 1);
            assert_eq!(stored, Some(Version { number: 1, id: 7, is_deleted }));
        }
        assert_eq!(mirror(&mut fixture, referring("b", "a", 1), 3, false), Ok(true));
    }

    #[test]
    fn local_ids_and_versions_are_never_replaced() {
        let mut fixture = Fixture::new();
        assert_eq!(fixture.register(revision("a", 0)), Ok((1, 1)));
        assert_eq!(mirror(&mut fixture, revision("a", 0), 1, false), Ok(false));
        for (subject, id) in [("a", 1), ("a", 2), ("b", 1), ("b", 0)] {
            assert_eq!(mirror(&mut fixture, revision(subject, 1), id, false), CONFLICT);
        }
        for permanent in [false, true] {
            fixture.delete("a", None, permanent).unwrap();
        }
        assert_eq!(mirror(&mut fixture, revision("a", 1), 1, false), CONFLICT);
        assert_eq!(mirror(&mut fixture, revision("a", 1), 2, false), Ok(true));
    }

    #[test]
    fn failover_skips_ids_even_after_the_highest() {
        for (mirrored, next) in [(7, 100_008), (i32::MAX - 1, (1 << 30) + 100_001)] {
            let mut fixture = Fixture::new();
            mirror(&mut fixture, revision("a", 0), mirrored, false).unwrap();
            let skipped = ids::after_loss(fixture.local.registry.read().highest_id);
            fixture.reserve(skipped).unwrap();
            assert_eq!(fixture.register(revision("b", 1)), Ok((next, 1)));
        }
    }
}
