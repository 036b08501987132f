//! Compares the mirrors that files declare with those of the cluster, and sets aside the
//! declarations that a mirror controls. A cluster and its standby can therefore share their files.

use std::collections::BTreeMap;

use highwater_client::mirror::{Mirror, MirroredTopic};
use highwater_client::{Admin, TopicListing, reason, topic_patterns};

use super::dry_run::Checks;
use crate::commands::Session;
use crate::commands::mirror::list_active;
use crate::failure::Failure;
use crate::manifest::{Manifest, matches_any};
use crate::output::{count, notice};
use crate::plan::{Action, Step};

/// The prefixes of the topic settings that a mirror does not copy.
const TIERING_SETTINGS: [&str; 2] = ["remote.", "local.retention."];
const REPLICATION_SETTING: &str = "min.insync.replicas";

/// What mirrors control once the planned steps have run.
#[derive(Default)]
pub(super) struct Mirrored {
    /// The mirror of each read-only topic.
    read_only: BTreeMap<String, String>,
    /// The patterns of each mirror that will create topics.
    patterns: Vec<Vec<String>>,
    has_schemas: bool,
    /// Whether the files tier a read-only topic, and the cluster has no object store.
    lacks_store: bool,
}

pub(super) async fn plan(
    session: &Session,
    admin: &Admin,
    manifest: &Manifest,
    with_removals: bool,
) -> Result<(Vec<Step>, Mirrored), Failure> {
    let context = "listing mirrors";
    let prune = if with_removals { &manifest.prune.mirrors[..] } else { &[] };
    let is_mentioned = !manifest.mirrors.is_empty() || !prune.is_empty();
    let read_only = session.with_timeout(context, admin.read_only_topics()).await?;
    let (mut steps, mut mirrored) = (Vec::new(), Mirrored { read_only, ..Mirrored::default() });
    if !is_mentioned && mirrored.read_only.is_empty() {
        return Ok((steps, mirrored));
    }
    let existing = match session.with_timeout(context, admin.list_mirrors()).await {
        // A team's own topics need no permission on the cluster.
        Err(failure) if !is_mentioned && failure.has_reason(reason::NOT_ALLOWED) => Vec::new(),
        listed => listed?,
    };
    mirrored.has_schemas = existing.iter().any(|it| it.copies_schemas && !it.is_stopped());
    let tiers_copy = manifest.topics.iter().any(|(name, entry)| {
        mirrored.is_read_only(name) && entry.config.contains_key("remote.storage.enable")
    });
    // The store's URL is visible with the same permission as the mirrors.
    if tiers_copy && !existing.is_empty() {
        let status =
            session.with_timeout("reading the object store's status", admin.remote_status(None));
        mirrored.lacks_store = status.await?.url.is_none();
    }
    for (name, entry) in &manifest.mirrors {
        let current = existing.iter().find(|it| it.name == *name);
        // A file must not resume copying after a switch.
        if current.is_none_or(|it| it.is_discovering) {
            steps.extend(Step::declare_mirror(name, &entry.topics, current));
            mirrored.patterns.push(entry.topics.clone());
        } else {
            notice(&format!(
                "note: mirror '{name}' has been switched over; remove it from the files"
            ));
        }
    }
    for mirror in existing.iter().filter(|it| !manifest.mirrors.contains_key(&it.name)) {
        if matches_any(prune, &mirror.name) {
            steps.extend(plan_removal(mirror));
        }
        if mirror.is_discovering {
            mirrored.patterns.push(mirror.patterns.clone());
        }
    }
    Ok((steps, mirrored))
}

fn plan_removal(Mirror { name, topics, .. }: &Mirror) -> Option<Step> {
    if topics.iter().all(MirroredTopic::is_stopped) {
        return Some(Step::delete_mirror(name));
    }
    notice(&format!("note: mirror '{name}' is not pruned until it is promoted or failed over"));
    None
}

fn changes_registry(step: &Step) -> bool {
    use Action::{DeleteSubject, RegisterSchema, SetSchemaSettings};
    matches!(step.action, RegisterSchema(_) | SetSchemaSettings(..) | DeleteSubject(_))
}

/// Removes the steps that change the registry, because a new mirror will control it.
pub(super) fn hold_back_subjects(steps: &mut Vec<Step>) {
    for step in steps.extract_if(.., |step| changes_registry(step)) {
        note_held_back(&step.what);
    }
}

/// Whether `step` changes the registry, and a mirror among the `applied` steps now controls that.
/// Without a dry run the plan cannot know, because it depends on the brokers' configuration.
pub(super) async fn holds_back(
    session: &Session,
    admin: &Admin,
    applied: &[&Step],
    step: &Step,
) -> Result<bool, Failure> {
    let is_held = changes_registry(step)
        && applied.iter().any(|it| matches!(it.action, Action::CreateMirror { .. }))
        && list_active(session, admin).await?.iter().any(|it| it.copies_schemas);
    if is_held {
        note_held_back(&step.what);
    }
    Ok(is_held)
}

fn note_held_back(what: &str) {
    notice(&format!("note: a mirror holds back {what} until the switch"));
}

impl Mirrored {
    pub(super) fn is_read_only(&self, topic: &str) -> bool {
        self.read_only.contains_key(topic)
    }

    /// Whether a mirror would create a topic of this name.
    pub(super) fn matches(&self, topic: &str) -> bool {
        self.patterns.iter().any(|patterns| topic_patterns::adds(patterns, topic))
    }

    /// Removes the declarations that must wait for a promotion or a failover.
    pub(super) fn set_aside(
        &self,
        manifest: &mut Manifest,
        existing: &BTreeMap<&str, &TopicListing>,
        checks: &mut Checks,
    ) {
        let is_awaited = |topic: &str| !existing.contains_key(topic) && self.matches(topic);
        let is_mirrored = |topic: &str| is_awaited(topic) || self.is_read_only(topic);
        let topics = manifest.topics.keys().filter(|name| is_mirrored(name)).count();
        let schedules = manifest.schedules.values().filter(|it| is_mirrored(&it.topic)).count();
        let subjects = if self.has_schemas { manifest.subjects.len() } else { 0 };
        for (number, noun) in [(topics, "topic"), (schedules, "schedule"), (subjects, "subject")] {
            if number > 0 {
                note_held_back(&count(number, noun));
            }
        }
        for (name, entry) in manifest.topics.iter().filter(|(name, _)| is_mirrored(name)) {
            let keys = entry.config.keys().map(|key| (format!("topic {name}"), key.clone()));
            checks.topic_keys.extend(keys);
        }
        manifest.topics.retain(|name, _| !is_awaited(name));
        for (_, entry) in manifest.topics.iter_mut().filter(|(name, _)| self.is_read_only(name)) {
            entry.partitions = None;
            entry.config.retain(|key, _| {
                let is_tiering = TIERING_SETTINGS.iter().any(|it| key.starts_with(it));
                key == REPLICATION_SETTING || (is_tiering && !self.lacks_store)
            });
        }
        if self.lacks_store {
            notice("note: this cluster has no remote.url, so its mirrored topics are not tiered");
        }
        manifest.schedules.retain(|_, entry| !is_mirrored(&entry.topic));
        if self.has_schemas {
            manifest.subjects.clear();
            manifest.prune.subjects.clear();
            manifest.schema_registry = None;
        }
    }
}
