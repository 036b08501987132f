//! Copies a source's schemas with their IDs, once in every round.
//!
//! A pass compares the source's list of versions with the registry, one page at a time. It never
//! deletes a version permanently, because mirrored records may still carry its ID.

mod source;

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::error::Error;
use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::Duration;

use highwater_schemas::confluent::{LISTED_MAX, Reader, VersionBody};
use highwater_wire::typed::excerpt;
use highwater_wire::v1;
use prost::Message;

use self::source::{Listing, SourceRegistry, to_version};
use crate::cluster::MirrorView;
use crate::config::Config;
use crate::env::Tasks;
use crate::error::BrokerError;
use crate::schemas::Schemas;
use crate::service::run_blocking;
use crate::service::shared::Shared;

/// The longest that a pass delays its round. The next one skips what this one has copied.
const PASS_TIMEOUT: Duration = Duration::from_secs(60);
/// Settings take a request for each subject, so a pass rereads only this many, in turn.
const SETTINGS_PER_PASS: usize = 16;
const PROBLEMS_MAX: usize = 100;

/// Why a whole pass failed. The next one may succeed.
type PassError = Box<dyn Error + Send + Sync>;

/// Copies the schemas of the one mirror that has any.
pub(super) struct SchemaImporter {
    schemas: Arc<Schemas>,
    config: Arc<Config>,
    tasks: Tasks,
    progress: tokio::sync::Mutex<Progress>,
}

/// What earlier passes on this node have done. Losing it only repeats work.
#[derive(Default)]
struct Progress {
    mirror_id: u64,
    /// Dropped after a failure, so that the next pass uses another URL and renewed certificates.
    source: Option<SourceRegistry>,
    sources_opened: usize,
    /// Hashes of the versions that were parsed, and found equal to the registry's.
    verified: HashSet<u64>,
    /// The subjects whose settings were copied, least recently first, each with the names of its
    /// unsupported settings. The empty subject is the registry.
    settings: VecDeque<(String, Vec<&'static str>)>,
}

/// The result of going through the source's versions once.
#[derive(Default)]
struct Scan {
    /// The subjects that have a copied version.
    subjects: BTreeSet<String>,
    highest_id: i32,
    has_written: bool,
    problems: Vec<v1::MirrorProblem>,
}

struct Pass<'a> {
    schemas: &'a Schemas,
    source: &'a SourceRegistry,
    progress: &'a mut Progress,
}

impl SchemaImporter {
    pub(super) fn new(shared: &Shared) -> Self {
        Self {
            schemas: Arc::clone(&shared.schemas),
            config: Arc::clone(&shared.config),
            tasks: shared.tasks.clone(),
            progress: tokio::sync::Mutex::default(),
        }
    }

    /// Returns what is not copied. Without a blocking problem, the registry has every schema that
    /// the source had before the call. A problem without a name means that the whole pass failed.
    pub(super) async fn import(&self, mirror: &MirrorView) -> Vec<v1::MirrorProblem> {
        let text = match tokio::time::timeout(PASS_TIMEOUT, Box::pin(self.run_pass(mirror))).await {
            Ok(Ok(problems)) => return problems,
            Ok(Err(error)) => format!("cannot copy schemas: {error}"),
            Err(_) => "schemas are still being copied".to_owned(),
        };
        vec![problem("", text)]
    }

    /// Skips the IDs that the source may have assigned since the last pass.
    pub(super) async fn skip_ids(&self) -> Result<(), BrokerError> {
        self.schemas.skip_ids().await
    }

    async fn run_pass(&self, mirror: &MirrorView) -> Result<Vec<v1::MirrorProblem>, PassError> {
        let mut progress = self.progress.lock().await;
        if progress.mirror_id != mirror.id || progress.verified.len() > 2 * LISTED_MAX {
            *progress = Progress { mirror_id: mirror.id, ..Progress::default() };
        }
        let source = match progress.source.take() {
            Some(source) => source,
            None => {
                let config = self.config.mirrors.sources.get(&mirror.name).cloned();
                let attempt = progress.sources_opened;
                progress.sources_opened += 1;
                let open = move || Ok(SourceRegistry::new(&config.unwrap_or_default(), attempt));
                run_blocking(&self.tasks, "reading certificates", open).await??
            }
        };
        let pass = Pass { schemas: &self.schemas, source: &source, progress: &mut progress };
        let problems = pass.run().await?;
        progress.source = Some(source);
        Ok(problems)
    }
}

impl Pass<'_> {
    async fn run(mut self) -> Result<Vec<v1::MirrorProblem>, PassError> {
        let source = self.source;
        self.schemas.catch_up().await?;
        let mut live = source.list(false);
        while live.next_page().await?.is_some() {}
        let mut scan = self.scan(&live).await?;
        // A version may be listed before the ones that it refers to.
        while scan.has_written && !scan.problems.is_empty() {
            scan = self.scan(&live).await?;
        }
        let Scan { mut subjects, highest_id, mut problems, .. } = scan;
        if highest_id > 0 {
            let highest_id = Reader(source).highest_id(highest_id).await?;
            if highest_id > self.schemas.highest_id().await? {
                self.schemas
                    .reserve_ids(v1::UsedSchemaIds { highest_id, ..Default::default() })
                    .await?;
            }
        }
        for context in Reader(source).contexts().await?.iter().take(PROBLEMS_MAX) {
            let name = format!(":{}:", excerpt(context));
            problems.push(problem(&name, format!("schema context '{name}' is not supported")));
        }
        subjects.insert(String::new());
        self.copy_due_settings(subjects).await?;
        let incomplete = self.progress.settings.iter().filter(|(_, names)| !names.is_empty());
        for (subject, names) in incomplete.take(PROBLEMS_MAX) {
            let subject = if subject.is_empty() { "*" } else { subject.as_str() };
            let text =
                format!("settings of subject '{subject}' are not copied: {}", names.join(", "));
            problems.push(v1::MirrorProblem { is_blocking: false, ..problem(subject, text) });
        }
        Ok(problems)
    }

    async fn scan(&mut self, live: &Listing<'_>) -> Result<Scan, PassError> {
        let source = self.source;
        let (mut scan, mut all) = (Scan::default(), source.list(true));
        while let Some(mut page) = all.next_page().await? {
            // References usually point to lower IDs.
            page.sort_by_key(|listed| listed.id);
            for listed in page {
                let copied = self.copy_version(&listed, !live.contains(&listed)).await?;
                let VersionBody { subject, version, id, .. } = listed;
                scan.highest_id = scan.highest_id.max(id);
                match copied {
                    Ok(is_written) => {
                        scan.has_written |= is_written;
                        scan.subjects.insert(subject);
                    }
                    Err(why) if scan.problems.len() < PROBLEMS_MAX => {
                        let subject = excerpt(&subject);
                        let text = format!(
                            "version {version} of subject '{subject}' (ID {id}) is not copied: {why}"
                        );
                        scan.problems.push(problem(&subject, text));
                    }
                    Err(_) => {}
                }
            }
        }
        Ok(scan)
    }

    /// Returns whether the registry has changed, or why it cannot have this version.
    async fn copy_version(
        &mut self,
        listed: &VersionBody,
        seems_deleted: bool,
    ) -> Result<Result<bool, String>, PassError> {
        let (schemas, source) = (self.schemas, Reader(self.source));
        let copied = |name: &str| schemas.referenced_version(listed.id, name);
        let references = source.references(listed, copied).await?;
        let mut version = match to_version(listed, references, seems_deleted) {
            Ok(version) => version,
            Err(why) => return Ok(Err(why)),
        };
        if seems_deleted && !self.schemas.has_version(&version) {
            // It may have been registered after the live versions were listed.
            version.is_deleted = !source.is_live(&version.subject, version.version).await?;
        }
        let verified = &mut self.progress.verified;
        let hash = verified.hasher().hash_one(version.encode_to_vec());
        let exists = self.schemas.has_version(&version);
        if !exists || !verified.contains(&hash) {
            match self.schemas.mirror_version(version).await {
                Ok(()) => _ = verified.insert(hash),
                Err(error) if error.is_retriable() => return Err(error.into()),
                Err(error) => return Ok(Err(error.to_string())),
            }
        }
        Ok(Ok(!exists))
    }

    /// Copies the settings of new subjects, and of those that have waited longest.
    async fn copy_due_settings(&mut self, mut subjects: BTreeSet<String>) -> Result<(), PassError> {
        let copied = &mut self.progress.settings;
        copied.drain(..copied.len().min(SETTINGS_PER_PASS));
        copied.retain(|(subject, _)| subjects.remove(subject));
        for subject in subjects {
            // The mode is not copied: operators freeze a source before they leave it.
            let body = Reader(self.source).settings(&subject).await?;
            let mut unsupported = [body.unsupported, body.rules].concat();
            let level = body.compatibility.as_deref().map(v1::CompatibilityLevel::from_name);
            unsupported.extend((level == Some(None)).then_some("compatibilityLevel"));
            let settings = v1::SchemaSettings {
                compatibility: level.flatten().unwrap_or_default().into(),
                normalize: body.normalize,
                ..Default::default()
            };
            match self.store_settings(&subject, settings).await {
                // The subject is in READONLY mode here.
                Err(BrokerError::Schema { .. }) => unsupported.push("compatibility"),
                stored => stored?,
            }
            self.progress.settings.push_back((subject, unsupported));
        }
        Ok(())
    }

    async fn store_settings(
        &self,
        subject: &str,
        wanted: v1::SchemaSettings,
    ) -> Result<(), BrokerError> {
        let current = self.schemas.settings(subject).await?;
        // A registry reports its default as if it had been set.
        let current = if subject.is_empty() { current.effective } else { current.own };
        let current = current.unwrap_or_default();
        if (current.compatibility, current.normalize())
            == (wanted.compatibility, wanted.normalize())
            && wanted.normalize.is_none_or(|_| current.normalize.is_some())
        {
            return Ok(());
        }
        let update = v1::SchemaServiceUpdateSettingsRequest {
            subject: subject.to_owned(),
            compatibility: Some(wanted.compatibility),
            normalize: wanted.normalize.or(current.normalize.and(Some(false))),
            ..Default::default()
        };
        self.schemas.update_settings(update).await.map(drop)
    }
}

fn problem(name: &str, text: String) -> v1::MirrorProblem {
    v1::MirrorProblem {
        resource: "schema".to_owned(),
        name: name.to_owned(),
        text,
        is_blocking: true,
    }
}
