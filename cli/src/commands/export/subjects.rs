//! Converts the schema registry to a manifest's subjects.

use highwater_client::schema::{Compatibility, Reference, SchemaVersion};

use crate::manifest::{Manifest, Named, ReferenceEntry, SubjectEntry, VersionEntry};
use crate::schema::{REGISTRY, Snapshot};

/// Adds every version that is not deleted. `default_level` applies to subjects without their own.
pub(super) fn add(manifest: &mut Manifest, registry: &Snapshot, default_level: Compatibility) {
    for (subject, settings) in &registry.settings {
        let entry = SubjectEntry::from_settings(*settings);
        match subject.as_str() {
            REGISTRY => manifest.schema_registry = Some(entry),
            _ => _ = manifest.subjects.insert(subject.clone(), entry),
        }
    }
    for version in registry.versions.values().filter(|version| !version.is_deleted) {
        let level = registry.settings_of(&version.subject).compatibility.unwrap_or(default_level);
        let subject = manifest.subjects.entry(version.subject.clone()).or_default();
        subject.versions.push(entry(registry, version, level));
    }
}

fn entry(registry: &Snapshot, version: &SchemaVersion, level: Compatibility) -> VersionEntry {
    let definition = &version.definition;
    // The version may have been imported, or registered at another level or beside other versions.
    let reasons = registry.parse(definition).and_then(|schema| {
        registry.incompatibilities((&version.subject, version.version), &schema, level)
    });
    let is_break = reasons.is_ok_and(|reasons| !reasons.is_empty());
    let reference = |it: &Reference| ReferenceEntry {
        name: it.name.clone(),
        subject: it.subject.clone(),
        version: Some(it.version),
    };
    VersionEntry {
        version: Some(version.version),
        id: Some(version.id),
        guid: version.guid.map(|guid| guid.to_string()),
        schema_type: Some(Named(definition.schema_type)),
        compatibility: is_break.then_some(Named(Compatibility::None)),
        file: None,
        schema: Some(definition.text.clone()),
        references: definition.references.iter().map(reference).collect(),
        metadata: definition.metadata.as_deref().and_then(|text| serde_json::from_str(text).ok()),
    }
}
