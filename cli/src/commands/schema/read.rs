//! Reads the cluster's registry into a [`Snapshot`]. The client's timeout applies to each request.

use highwater_client::schema::{Deleted, EffectiveSettings, Schemas, UsedIds, VersionFilter};
use highwater_client::{AdminError, reason};

use crate::failure::Failure;
use crate::schema::{REGISTRY, Slot, Snapshot, slot_of};

/// Converts the error of the operation that `context` names.
pub(crate) fn failed(context: &str) -> impl Fn(AdminError) -> Failure + '_ {
    move |error| Failure::from(error).context(context)
}

/// Returns everything that the caller may read.
pub(crate) async fn registry(schemas: &Schemas) -> Result<Snapshot, Failure> {
    all_with_ids(schemas).await.map_err(failed("reading the schema registry"))
}

/// Returns everything that the caller may read.
pub(crate) async fn all(schemas: &Schemas) -> Result<Snapshot, AdminError> {
    let (schemas, mut snapshot) = (schemas.clone().deleted(Deleted::Include), Snapshot::default());
    for version in schemas.versions(VersionFilter::default().with_text()).await? {
        snapshot.insert(version);
    }
    // A later page may refer to a version that was added after its own page had been read.
    let references = snapshot.versions.values().flat_map(|it| &it.definition.references);
    let references = references.map(slot_of).collect();
    add_with_references(&schemas, &mut snapshot, references).await?;
    for subject in schemas.subjects("").await? {
        snapshot.set_settings(&subject.name, subject.settings);
    }
    if let Some(settings) = registry_settings(&schemas).await? {
        snapshot.set_settings(REGISTRY, settings.own);
    }
    Ok(snapshot)
}

/// Like [`all`], with the used IDs.
pub(crate) async fn all_with_ids(schemas: &Schemas) -> Result<Snapshot, AdminError> {
    let snapshot = all(schemas).await?;
    Ok(Snapshot { used_ids: used_ids(schemas).await?, ..snapshot })
}

/// Returns none if the caller may not read them.
async fn used_ids(schemas: &Schemas) -> Result<UsedIds, AdminError> {
    match schemas.used_ids().await {
        Err(error) if error.reason() == reason::NOT_ALLOWED => Ok(UsedIds::default()),
        used => used,
    }
}

/// Returns the settings of the whole registry, if the caller may read them.
pub(crate) async fn registry_settings(
    schemas: &Schemas,
) -> Result<Option<EffectiveSettings>, AdminError> {
    match schemas.settings(None).await {
        Err(error) if error.reason() == reason::NOT_ALLOWED => Ok(None),
        settings => settings.map(Some),
    }
}

/// Adds a subject's versions, if it has any, and those that they use.
pub(crate) async fn add_subject(
    schemas: &Schemas,
    snapshot: &mut Snapshot,
    subject: &str,
) -> Result<(), AdminError> {
    let schemas = schemas.clone().deleted(Deleted::Include);
    let versions = match schemas.versions(VersionFilter::subject(subject).with_text()).await {
        Err(error) if error.reason() == reason::UNKNOWN_SUBJECT => Vec::new(),
        versions => versions?,
    };
    let references = versions.iter().flat_map(|it| &it.definition.references);
    let references = references.map(slot_of).collect();
    versions.into_iter().for_each(|version| snapshot.insert(version));
    add_with_references(&schemas, snapshot, references).await
}

/// Adds versions and those that they use. One that is deleted or hidden from the caller stays
/// missing, which [`Snapshot::parse`] reports.
pub(crate) async fn add_with_references(
    schemas: &Schemas,
    snapshot: &mut Snapshot,
    mut pending: Vec<Slot>,
) -> Result<(), AdminError> {
    const ABSENT: [&str; 3] =
        [reason::UNKNOWN_SUBJECT, reason::UNKNOWN_SCHEMA_VERSION, reason::NOT_ALLOWED];
    let schemas = schemas.clone().deleted(Deleted::Include);
    pending.sort();
    pending.dedup();
    while let Some(slot) = pending.pop() {
        if snapshot.versions.contains_key(&slot) {
            continue;
        }
        match schemas.version(&slot.0, slot.1).await {
            Ok(version) => {
                pending.extend(version.definition.references.iter().map(slot_of));
                snapshot.versions.insert(slot, version);
            }
            Err(error) if ABSENT.contains(&error.reason()) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
