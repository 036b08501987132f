//! The rules for changing compatibility levels and modes.

use highwater_wire::typed::excerpt;
use highwater_wire::v1::{self, CompatibilityLevel, SchemaMode, SchemaSettings};

use super::errors::{check_subject, not_permitted};
use super::records::Change;
use super::registration::USAGE_MAX;
use super::registry::{Registry, Version};
use crate::error::BrokerError;

pub(super) fn reject_read_only(registry: &Registry, subject: &str) -> Result<(), BrokerError> {
    match registry.effective_settings(subject).mode() {
        SchemaMode::Readonly => Err(read_only(subject)),
        _ => Ok(()),
    }
}

fn read_only(subject: &str) -> BrokerError {
    not_permitted(format!("{} is in READONLY mode; set its mode to READWRITE", scope(subject)))
}

fn scope(subject: &str) -> String {
    match subject {
        "" => "the registry".to_owned(),
        _ => format!("subject '{}'", excerpt(subject)),
    }
}

/// Checks what does not depend on the registry's state.
pub(super) fn check_request(
    request: &v1::SchemaServiceUpdateSettingsRequest,
) -> Result<(), BrokerError> {
    if !request.subject.is_empty() {
        check_subject(&request.subject)?;
    }
    let unknown_level =
        request.compatibility.filter(|it| CompatibilityLevel::try_from(*it).is_err());
    let unknown_mode = request.mode.filter(|it| SchemaMode::try_from(*it).is_err());
    match unknown_level.map(|it| ("compatibility", it)).or(unknown_mode.map(|it| ("mode", it))) {
        None => Ok(()),
        Some((field, value)) => Err(BrokerError::InvalidArgument {
            field: field.to_owned(),
            why: format!("{value} is unknown to this broker version"),
        }),
    }
}

/// Decides a request that has passed [`check_request`].
pub(super) fn update(
    registry: &Registry,
    request: v1::SchemaServiceUpdateSettingsRequest,
) -> Result<(v1::SchemaServiceUpdateSettingsResponse, Option<Change>), BrokerError> {
    let subject = request.subject;
    let previous = registry.own_settings(&subject);
    let is_level_removed = request.compatibility == Some(CompatibilityLevel::Unspecified.into());
    let settings = SchemaSettings {
        compatibility: request.compatibility.unwrap_or(previous.compatibility),
        mode: request.mode.unwrap_or(previous.mode),
        normalize: request.normalize.or(previous.normalize.filter(|_| !is_level_removed)),
    };
    let effective = registry.with_defaults(&subject, settings);
    let modes = (registry.effective_settings(&subject).mode(), effective.mode());

    let changes_only_mode = SchemaSettings { mode: previous.mode, ..settings } == previous;
    if modes == (SchemaMode::Readonly, SchemaMode::Readonly) && !changes_only_mode {
        return Err(read_only(&subject));
    }
    let is_live = |versions: &[Version]| versions.iter().any(|it| !it.is_deleted);
    let has_versions = || match &*subject {
        "" => registry.subjects.values().any(|it| is_live(&it.versions)),
        _ => is_live(registry.versions(&subject)),
    };
    let begins_import =
        request.mode == Some(SchemaMode::Import.into()) && modes.0 != SchemaMode::Import;
    if begins_import && !request.force && has_versions() {
        return Err(not_permitted(format!(
            "{} already has versions; use force=true to set IMPORT mode anyway",
            scope(&subject)
        )));
    }
    let is_new_subject = !subject.is_empty() && !registry.subjects.contains_key(&*subject);
    if is_new_subject && settings != previous && registry.subjects.len() >= USAGE_MAX.versions {
        let why = format!("the registry is at its limit of {} subjects", USAGE_MAX.versions);
        return Err(not_permitted(why));
    }
    let response = v1::SchemaServiceUpdateSettingsResponse {
        previous: Some(previous),
        effective: Some(effective),
    };
    Ok((response, (settings != previous).then_some(Change::Settings { subject, settings })))
}
