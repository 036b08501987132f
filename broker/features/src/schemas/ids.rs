//! Assigns schema IDs, and copies the used ones between registries (ADR 64).

use std::collections::HashSet;

use highwater_schemas::versions::OVERFLOW_START;
use highwater_wire::internal::{StoredHighestSchemaId, StoredSchema};
use highwater_wire::schema::{Guid, REMOVED_PER_MESSAGE_MAX};
use highwater_wire::v1;

use super::errors::not_permitted;
use super::records::Change;
use super::registration::choose_guid;
use super::registry::{Entry, Registry};
use crate::error::BrokerError;

/// The IDs that are skipped after a recovery or a failover, whose lost records may have assigned them.
const IDS_SKIPPED_AFTER_RECOVERY: i32 = 100_000;

/// Returns the ID for a new schema, and the counters afterwards.
pub(super) fn next_id(
    registry: &Registry,
    counters: StoredHighestSchemaId,
) -> Result<(i32, StoredHighestSchemaId), BrokerError> {
    let recovery_epoch = registry.log.recovery_epoch.max(counters.recovery_epoch);
    let skipped =
        if recovery_epoch > counters.recovery_epoch { IDS_SKIPPED_AFTER_RECOVERY } else { 0 };
    if let Some(id) = counters.id.checked_add(skipped + 1) {
        return Ok((id, StoredHighestSchemaId { id, recovery_epoch, ..counters }));
    }
    let first = counters.overflow_id.max(OVERFLOW_START).saturating_add(skipped + 1);
    let mut candidates = (first..i32::MAX).chain(OVERFLOW_START + 1..first);
    let id = candidates.find(|id| registry.entry(*id).is_none());
    let id = id.ok_or_else(|| not_permitted("the registry has used its last schema ID"))?;
    Ok((id, StoredHighestSchemaId { id: i32::MAX, recovery_epoch, overflow_id: id }))
}

/// Returns the reservation that covers the IDs which lost records may have assigned.
pub(super) fn after_loss(counters: StoredHighestSchemaId) -> v1::UsedSchemaIds {
    let skip = |id: i32| id.saturating_add(IDS_SKIPPED_AFTER_RECOVERY);
    let highest_id = skip(counters.id);
    let overflow_id =
        if highest_id == i32::MAX { skip(counters.overflow_id.max(OVERFLOW_START)) } else { 0 };
    v1::UsedSchemaIds { highest_id, overflow_id, ..Default::default() }
}

/// Returns the counters, and the first schemas above the ID `after` that no version has.
pub(super) fn list(registry: &Registry, after: i32) -> v1::SchemaIdServiceListResponse {
    let mut removed: Vec<_> =
        registry.entries().filter(|(id, entry)| *id > after && entry.versions.is_empty()).collect();
    removed.sort_unstable_by_key(|(id, _)| *id);
    let has_more = removed.len() > REMOVED_PER_MESSAGE_MAX;
    let page = removed.into_iter().take(REMOVED_PER_MESSAGE_MAX);
    let ids = v1::UsedSchemaIds {
        highest_id: registry.highest_id.id,
        overflow_id: registry.highest_id.overflow_id,
        removed: page.map(|(id, entry)| (id, describe(entry))).collect(),
    };
    v1::SchemaIdServiceListResponse { ids: Some(ids), has_more }
}

fn describe(entry: &Entry) -> v1::RemovedSchema {
    let fingerprint = format!("{}/{}", entry.digest.to_guid(), entry.normalized_digest.to_guid());
    v1::RemovedSchema { guid: entry.guid.to_string(), fingerprint }
}

fn parse(removed: &v1::RemovedSchema) -> Option<StoredSchema> {
    let bytes = |text| Some(Guid::parse(text)?.0.to_vec().into());
    let (digest, normalized_digest) = removed.fingerprint.split_once('/')?;
    Some(StoredSchema {
        definition: None,
        guid: bytes(removed.guid.as_str())?,
        is_removed: true,
        digest: bytes(digest)?,
        normalized_digest: bytes(normalized_digest)?,
    })
}

/// Validates a reservation, and returns its deleted schemas.
pub(super) fn parse_reservation(
    ids: &v1::UsedSchemaIds,
) -> Result<Vec<(i32, StoredSchema)>, BrokerError> {
    let invalid = |why| BrokerError::InvalidArgument { field: "ids".to_owned(), why };
    if ids.highest_id < 0 || ids.overflow_id < 0 {
        return Err(invalid("a counter must not be negative".to_owned()));
    }
    if ids.removed.len() > REMOVED_PER_MESSAGE_MAX {
        return Err(invalid(format!("has more than {REMOVED_PER_MESSAGE_MAX} deleted schemas")));
    }
    let mut guids = HashSet::new();
    let parsed = ids.removed.iter().map(|(&id, removed)| {
        let stored = parse(removed).filter(|it| id > 0 && guids.insert(it.guid.clone()));
        let why = || format!("deleted schema {id} has an invalid ID, GUID or fingerprint");
        Ok((id, stored.ok_or_else(|| invalid(why()))?))
    });
    parsed.collect()
}

/// Returns the records that mark IDs as used. IDs that the registry knows stay as they are.
pub(super) fn reserve(
    registry: &Registry,
    ids: &v1::UsedSchemaIds,
) -> Result<Vec<Change>, BrokerError> {
    let current = registry.highest_id;
    let raised = StoredHighestSchemaId {
        id: ids.removed.keys().copied().fold(current.id.max(ids.highest_id), i32::max),
        overflow_id: current.overflow_id.max(ids.overflow_id),
        ..current
    };
    // The counters go first, because a crash can keep any prefix of the records.
    let mut changes = Vec::from_iter((raised != current).then_some(Change::HighestId(raised)));
    for (id, mut stored) in parse_reservation(ids)? {
        if registry.entry(id).is_none() {
            stored.guid = choose_guid(registry, id, &stored)?.0.to_vec().into();
            changes.push(Change::Schema { id, stored });
        }
    }
    Ok(changes)
}
