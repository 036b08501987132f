//! Copies schemas into the cluster with their IDs, for `schema import`, `backup restore` and `apply`.
//!
//! Only the subjects that change are put into IMPORT mode, and they leave it even if the import
//! fails or is interrupted. Every step can be repeated.

use std::cell::{Cell, RefCell};
use std::pin::pin;

use futures::stream::{self, StreamExt};
use highwater_client::reason;
use highwater_client::schema::{Mode, SchemaVersion, Schemas, Settings, SettingsChange, UsedIds};

use super::read::{self, failed};
use crate::failure::Failure;
use crate::output::{count, notice};
use crate::schema::import_plan::{ExistingSettings, ImportPlan, describe};
use crate::schema::{REGISTRY, Snapshot, change_to};
use crate::signals::interrupted;
use crate::views::SchemaImportView;

/// The number of requests in flight.
const CONCURRENT_REQUESTS: usize = 16;
/// The number of conflicts that are printed.
const CONFLICTS_SHOWN_MAX: usize = 20;
const MODE_HINT: &str =
    "subjects may still be in IMPORT mode, which 'broker-cli schema list' shows";

/// An import that has passed its checks.
pub(crate) struct Import {
    schemas: Schemas,
    plan: ImportPlan,
    /// The settings of the whole registry before the import.
    registry: Settings,
}

/// A subject that may be in IMPORT mode.
struct Opened<'a> {
    subject: &'a str,
    /// The settings to leave it with.
    settings: Settings,
}

impl Import {
    /// Compares `source` with the cluster, and fails if they conflict. Changes nothing.
    pub(crate) async fn plan(
        schemas: &Schemas,
        source: Snapshot,
        policy: ExistingSettings,
    ) -> Result<Self, Failure> {
        let target =
            read::all_with_ids(schemas).await.map_err(failed("reading the schema registry"))?;
        let plan = ImportPlan::new(source, &target, policy);
        if plan.conflicts.is_empty() {
            for version in plan.reissued.iter().take(CONFLICTS_SHOWN_MAX) {
                notice(&format!(
                    "warning: the cluster's {version} has the ID of a deleted schema, whose events it would decode"
                ));
            }
            let registry = target.settings_of(REGISTRY);
            return Ok(Self { schemas: schemas.clone(), plan, registry });
        }
        for conflict in plan.conflicts.iter().take(CONFLICTS_SHOWN_MAX) {
            notice(&format!("conflict: {conflict}"));
        }
        let versions = count(plan.conflicts.len(), "schema version");
        Err(Failure::error(format!("the cluster's registry conflicts with {versions}"))
            .hint("an ID never changes its schema, so use a cluster without these IDs"))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.plan.is_empty()
    }

    pub(crate) fn view(&self) -> SchemaImportView {
        SchemaImportView {
            added_versions: self.plan.added(),
            existing_versions: self.plan.existing,
            changed_subjects: self.plan.subjects.len(),
            omitted: self.plan.omitted.clone(),
        }
    }

    /// Makes the changes. From then on, the process no longer exits by itself on Ctrl-C.
    pub(crate) async fn apply(&self) -> Result<(), Failure> {
        let (must_stop, opened) = (Cell::new(false), RefCell::new(Vec::new()));
        let mut writing = pin!(self.write(&must_stop, &opened));
        let written = tokio::select! {
            biased;
            _ = interrupted() => {
                // A request that was abandoned could set IMPORT mode after the mode is restored.
                must_stop.set(true);
                writing.await.and(Err(Failure::error("the import of schemas was interrupted")))
            }
            written = &mut writing => written,
        };
        let opened = opened.take();
        let closed = for_each(&opened, &Cell::new(false), |it| self.close(it)).await;
        match (written, closed) {
            (Ok(()), Ok(())) => self.set_registry_settings().await,
            (Err(failure), Ok(())) => Err(failure),
            (Err(failure), Err(_)) | (Ok(()), Err(failure)) => Err(failure.and_hint(MODE_HINT)),
        }
    }

    /// Imports a single version, and leaves its subject with `settings`. `registry` has the settings
    /// of the whole registry.
    pub(crate) async fn version(
        schemas: &Schemas,
        version: &SchemaVersion,
        settings: Settings,
        registry: Settings,
    ) -> Result<(), Failure> {
        let import = Self { schemas: schemas.clone(), plan: ImportPlan::default(), registry };
        let subject = &version.subject;
        import.open(subject, settings).await.map_err(|failure| failure.and_hint(MODE_HINT))?;
        let imported = schemas.import(version).await;
        let closed = import.close(&Opened { subject, settings }).await;
        closed.map_err(|failure| failure.and_hint(MODE_HINT))?;
        imported.map(drop).map_err(failed(&format!("importing {}", describe(version))))
    }

    async fn write<'a>(
        &'a self,
        must_stop: &Cell<bool>,
        opened: &RefCell<Vec<Opened<'a>>>,
    ) -> Result<(), Failure> {
        if let Some(ids) = &self.plan.reserved {
            reserve_ids(&self.schemas, ids).await?;
        }
        let subjects = self.plan.subjects.iter();
        for_each(subjects, must_stop, async |(subject, settings): (&'a String, &Settings)| {
            let result = self.open(subject, *settings).await;
            // Only a rejection for a missing permission is known to have changed nothing.
            if !result.as_ref().is_err_and(|failure| failure.has_reason(reason::NOT_ALLOWED)) {
                opened.borrow_mut().push(Opened { subject, settings: *settings });
            }
            result
        })
        .await?;
        for stage in &self.plan.stages {
            for_each(stage, must_stop, async |version| {
                let context = format!("importing {}", describe(version));
                self.schemas.import(version).await.map(drop).map_err(failed(&context))
            })
            .await?;
        }
        for stage in &self.plan.deletions {
            for_each(stage, must_stop, |slot| self.soft_delete(&slot.0, slot.1)).await?;
        }
        Ok(())
    }

    /// Whether normalization, which would change the imported texts, applies with these settings.
    fn normalizes(&self, settings: Settings) -> bool {
        settings.normalize.or(self.registry.normalize) == Some(true)
    }

    async fn open(&self, subject: &str, settings: Settings) -> Result<(), Failure> {
        let mut change = SettingsChange::default().mode(Mode::Import).force(true);
        if let Some(level) = settings.compatibility {
            change = change.compatibility(level);
        }
        if self.normalizes(settings) || settings.normalize.is_some() {
            change = change.normalize(false);
        }
        self.update(Some(subject), change).await
    }

    async fn close(&self, Opened { subject, settings }: &Opened<'_>) -> Result<(), Failure> {
        if self.normalizes(*settings) && settings.normalize.is_none() {
            // Only the removal of the level removes the `normalize` setting.
            self.update(Some(subject), SettingsChange::default().compatibility(None)).await?;
        }
        self.update(Some(subject), change_to(*settings)).await
    }

    async fn soft_delete(&self, subject: &str, version: i32) -> Result<(), Failure> {
        match self.schemas.delete(subject, Some(version)).await {
            Err(error) if error.reason() == reason::SCHEMA_VERSION_DELETED => Ok(()),
            Err(error) if error.reason() == reason::SCHEMA_REFERENCED => {
                notice(&format!("warning: a deleted version stays active: {error}"));
                Ok(())
            }
            deleted => deleted.map(drop).map_err(failed(&format!("deleting from '{subject}'"))),
        }
    }

    async fn set_registry_settings(&self) -> Result<(), Failure> {
        let Some(settings) = self.plan.registry else { return Ok(()) };
        if self.registry.mode == Some(Mode::ReadOnly) {
            // A registry that stays READONLY accepts no other change.
            self.update(None, change_to(settings).mode(Mode::ReadWrite)).await?;
        }
        self.update(None, change_to(settings)).await
    }

    async fn update(&self, subject: Option<&str>, change: SettingsChange) -> Result<(), Failure> {
        let scope = subject.map_or("the registry".to_owned(), |subject| format!("'{subject}'"));
        let updated = self.schemas.update_settings(subject, change).await;
        updated.map(drop).map_err(failed(&format!("changing the settings of {scope}")))
    }
}

/// Reserves IDs, or warns if the caller or the registry does not permit that.
pub(crate) async fn reserve_ids(schemas: &Schemas, ids: &UsedIds) -> Result<(), Failure> {
    match schemas.reserve_ids(ids).await {
        Err(error)
            if error.reason() == reason::NOT_ALLOWED
                || error.reason() == reason::SCHEMA_OPERATION_NOT_PERMITTED =>
        {
            notice(&format!(
                "warning: a new schema may get an ID that the original registry used: {error}"
            ));
            Ok(())
        }
        reserved => reserved.map_err(failed("reserving schema IDs")),
    }
}

/// Runs requests concurrently, and returns the first failure. It starts none after a failure or
/// once `must_stop` is set, but completes those in flight.
async fn for_each<T, F: Future<Output = Result<(), Failure>>>(
    items: impl IntoIterator<Item = T>,
    must_stop: &Cell<bool>,
    request: impl FnMut(T) -> F,
) -> Result<(), Failure> {
    let items = items.into_iter().take_while(|_| !must_stop.get());
    let mut results = stream::iter(items).map(request).buffer_unordered(CONCURRENT_REQUESTS);
    let mut outcome = Ok(());
    while let Some(result) = results.next().await {
        must_stop.set(must_stop.get() || result.is_err());
        outcome = outcome.and(result);
    }
    outcome
}
