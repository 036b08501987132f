//! The rules for soft and permanent deletion.

use std::collections::BTreeSet;

use highwater_wire::internal::{StoredSchema, StoredSchemaVersion};
use highwater_wire::schema::LATEST_VERSION;
use highwater_wire::typed::excerpt;
use highwater_wire::v1::{SchemaServiceDeleteRequest as Request, SchemaSettings};

use super::errors::unknown_subject;
use super::records::Change;
use super::registry::{Registry, Version};
use super::settings::reject_read_only;
use crate::error::{BrokerError, SchemaErrorKind};

/// Returns the versions that a request deletes, in order. There is at least one.
pub(super) fn versions_to_delete(
    registry: &Registry,
    request: &Request,
) -> Result<Vec<Version>, BrokerError> {
    let Request { subject, version, permanent } = request;
    let (all, name) = (registry.versions(subject), excerpt(subject));
    let last = all.last().ok_or_else(|| unknown_subject(subject))?;
    reject_read_only(registry, subject)?;
    let mut versions = match *version {
        None => all.to_vec(),
        Some(LATEST_VERSION) if *permanent => vec![*last],
        Some(number) => vec![registry.resolve(subject, number, true)?],
    };
    let (what, must_be_soft_deleted, is_soft_deleted) = match version {
        None => (
            format!("subject '{name}'"),
            SchemaErrorKind::SubjectNotDeleted,
            SchemaErrorKind::SubjectDeleted,
        ),
        Some(_) => (
            format!("version {} of subject '{name}'", versions[0].number),
            SchemaErrorKind::VersionNotDeleted,
            SchemaErrorKind::VersionDeleted,
        ),
    };
    if *permanent && versions.iter().any(|it| !it.is_deleted) {
        let why = format!("{what} must be soft-deleted before it is deleted permanently");
        return Err(must_be_soft_deleted.error(why));
    }
    versions.retain(|it| *permanent || !it.is_deleted);
    if versions.is_empty() {
        let why = format!("{what} is already soft-deleted; delete it permanently to remove it");
        return Err(is_soft_deleted.error(why));
    }
    // A soft-deleted schema is still readable, so it keeps what it refers to from being removed.
    let is_obstacle = |(other, referrer): &(&str, Version)| {
        (*permanent || !referrer.is_deleted) && (version.is_some() || other != subject)
    };
    for Version { number, .. } in &versions {
        if let Some((_, referrer)) = registry.referrers(subject, *number).find(is_obstacle) {
            // The caller may not be allowed to see the referring subject's name.
            let (id, how) = (referrer.id, if *permanent { "permanently delete" } else { "delete" });
            return Err(SchemaErrorKind::Referenced.error(format!(
                "version {number} of subject '{name}' is referenced by schema {id}; first {how} \
                 the versions that have it, which GET /schemas/ids/{id}/versions?deleted=true lists"
            )));
        }
    }
    Ok(versions)
}

/// Returns the deleted versions' numbers, and the records that delete them.
pub(super) fn delete(
    registry: &Registry,
    request: &Request,
) -> Result<(Vec<i32>, Vec<Change>), BrokerError> {
    let (versions, subject) = (versions_to_delete(registry, request)?, &request.subject);
    let is_removed = request.permanent;
    // The newest first, because it may refer to older ones and a crash can keep any prefix.
    let deletions = versions.iter().rev().map(|version| Change::Version {
        subject: subject.clone(),
        version: version.number,
        stored: StoredSchemaVersion { id: version.id, is_deleted: true, is_removed },
    });
    let mut changes: Vec<Change> = deletions.collect();
    if is_removed {
        let is_deleted = |other: &str, number: i32| {
            other == subject && versions.binary_search_by_key(&number, |it| it.number).is_ok()
        };
        for id in versions.iter().map(|it| it.id).collect::<BTreeSet<_>>() {
            let Some(entry) = registry.entry(id) else { continue };
            if entry.versions.iter().all(|(other, number)| is_deleted(other, *number)) {
                let stored = StoredSchema {
                    definition: None,
                    guid: entry.guid.0.to_vec().into(),
                    is_removed,
                    digest: entry.digest.to_bytes(),
                    normalized_digest: entry.normalized_digest.to_bytes(),
                };
                changes.push(Change::Schema { id, stored });
            }
        }
    }
    let settings = SchemaSettings::default();
    let removes_subject = is_removed && versions.len() == registry.versions(subject).len();
    if removes_subject && registry.own_settings(subject) != settings {
        changes.push(Change::Settings { subject: subject.clone(), settings });
    }
    Ok((versions.iter().map(|it| it.number).collect(), changes))
}
