//! Plans the restore of the schema registry.
//!
//! A record can name any schema, so the whole registry is restored whichever topics are selected.

use std::collections::{BTreeSet, HashSet};

use highwater_client::schema::{SchemaVersion, Schemas, UsedIds};

use super::Restorer;
use super::plan::Plan;
use crate::backup::repository::Repository;
use crate::backup::schemas;
use crate::commands::backup::warn;
use crate::commands::schema::import::Import;
use crate::failure::Failure;
use crate::schema::import_plan::{ExistingSettings, describe};
use crate::schema::{Slot, Snapshot, skip_later_ids, slot_of};

const SKIP_HINT: &str = "--skip-schemas restores the events without their schemas";

/// The schemas to restore.
#[derive(Default)]
pub(super) struct SchemaPlan {
    /// `None` if there are none.
    pub(super) import: Option<Import>,
    /// Whether `--skip-damaged` excludes some.
    pub(super) is_damaged: bool,
}

impl Restorer<'_> {
    pub(super) async fn plan_schemas(
        &self,
        registry: &Schemas,
        repository: &Repository,
        plan: &Plan,
        schema_runs: &[u64],
    ) -> Result<SchemaPlan, Failure> {
        let (arguments, mut planned) = (self.arguments, SchemaPlan::default());
        if arguments.skip_schemas {
            return Ok(planned);
        }
        let mut runs: BTreeSet<u64> = plan.jobs.iter().map(|job| job.topic.run).collect();
        runs.extend(schema_runs);
        let (mut source, mut last_read) = (Snapshot::default(), None);
        let mut used_ids = UsedIds::default();
        for number in runs.into_iter().rev() {
            let Some(saved) = repository.load(number).await??.schemas else { continue };
            if last_read.replace(saved.files.clone()).is_some_and(|files| files == saved.files) {
                continue;
            }
            let saved = schemas::read(self.files, &saved).await?;
            match saved.inspect(|saved| add_used_ids(&mut used_ids, saved)) {
                Ok(saved) if source.is_empty() => source = saved,
                Ok(older) => add_older(&mut source, &older, number),
                Err(damage) if arguments.skip_damaged => {
                    warn(damage);
                    planned.is_damaged = true;
                }
                Err(damage) => return Err(Failure::from(damage).hint(SKIP_HINT)),
            }
        }
        source.used_ids = used_ids;
        if source.is_empty() && source.highest_id() == 0 {
            return Ok(planned);
        }
        for job in plan.jobs.iter().filter(|job| job.topic.name != job.topic.source) {
            for suffix in ["-key", "-value"] {
                let [from, to] = [&job.topic.source, &job.topic.name].map(|it| it.clone() + suffix);
                copy_subject(&mut source, &from, &to);
            }
        }
        let import = Import::plan(registry, source, ExistingSettings::Keep).await;
        planned.import = Some(import.map_err(|failure| failure.and_hint(SKIP_HINT))?);
        Ok(planned)
    }
}

/// Adds the IDs that a run's registry has used, or may have used since. The margin also covers the
/// deleted schemas that runs of earlier releases do not record.
fn add_used_ids(ids: &mut UsedIds, saved: &Snapshot) {
    skip_later_ids(ids, saved.highest_id(), saved.used_ids.overflow);
    ids.removed.extend(saved.used_ids.removed.clone());
}

/// Adds the schemas that were permanently deleted or hidden after run `number`. Records may use them.
fn add_older(source: &mut Snapshot, older: &Snapshot, number: u64) {
    let ids: HashSet<i32> = source.versions.values().map(|version| version.id).collect();
    for version in older.versions.values().filter(|version| !ids.contains(&version.id)) {
        let mut needed = BTreeSet::new();
        let mut pending = vec![(version.subject.clone(), version.version)];
        while let Some(slot) = pending.pop() {
            if let Some(used) = older.versions.get(&slot).filter(|_| needed.insert(slot.clone())) {
                pending.extend(used.definition.references.iter().map(slot_of));
            }
        }
        let is_free = |slot: &Slot| {
            source.versions.get(slot).is_none_or(|it| it.id == older.versions[slot].id)
        };
        if !needed.iter().all(is_free) {
            let name = describe(version);
            warn(format!(
                "{name} was replaced after run {number}; only --run {number} restores it"
            ));
            continue;
        }
        for slot in needed {
            let used = &older.versions[&slot];
            if source.versions_of(&used.subject).next().is_none()
                && !source.settings.contains_key(&used.subject)
            {
                source.set_settings(&used.subject, older.settings_of(&used.subject));
            }
            source.versions.entry(slot).or_insert_with(|| used.clone());
        }
    }
}

/// Gives a renamed topic the subject that serializers and `schema.validation` expect, with the same
/// IDs, unless the backup has a subject of that name.
fn copy_subject(source: &mut Snapshot, from: &str, to: &str) {
    let copies: Vec<SchemaVersion> = source.versions_of(from).cloned().collect();
    if copies.is_empty() || source.versions_of(to).next().is_some() {
        return;
    }
    for mut version in copies {
        to.clone_into(&mut version.subject);
        source.insert(version);
    }
    source.set_settings(to, source.settings_of(from));
}
