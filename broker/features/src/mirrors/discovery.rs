//! Compares the source's topics with their copies: creates and grows them, finds their changed
//! settings, and fails those that the source has deleted, re-created or shrunk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::v1::MirrorFinding;

use super::findings::{Interruption, Kind, SETTING, TOPIC, blocking_if};
use super::reconfiguration::{Reconfiguration, settings_not_copied};
use super::settings::{Translation, difference, remove_compaction, translate};
use super::source::{SourceCluster, SourceErrorKind, SourceResult, SourceTopic};
use super::target::{LocalMirror, LocalTopic, MetadataChange, Settings, Target};
use crate::cluster::{MirrorState, TopicPatterns, check_topic_name};

/// A topic setting that every Highwater version with schedules reports, and Kafka does not.
const HIGHWATER_KEY: &str = "schema.validation";

type SourceTopics = BTreeMap<String, SourceResult<SourceTopic>>;

/// The result of one comparison.
#[derive(Debug, Default)]
pub(super) struct Discovered {
    /// The source's topics that have a copy, and still have the ID that the copy was made from.
    pub(super) verified: BTreeMap<String, SourceTopic>,
    pub(super) findings: Vec<MirrorFinding>,
    pub(super) reconfigurations: Vec<Reconfiguration>,
    /// Whether the source has a topic setting that only Highwater has.
    pub(super) is_highwater: bool,
}

#[derive(Debug)]
pub(super) struct Discovery {
    /// How long a topic must be missing before it fails. One broker's metadata may be stale, and a
    /// failure is permanent.
    grace: Duration,
    /// Since when every comparison has missed a topic, by the ID of its copy.
    missing_since: BTreeMap<String, Duration>,
}

impl Discovery {
    pub(super) fn new(grace: Duration) -> Self {
        Self { grace, missing_since: BTreeMap::new() }
    }

    /// Without `reconfigure`, only the settings of new topics are read.
    pub(super) async fn run(
        &mut self,
        source: &dyn SourceCluster,
        target: &dyn Target,
        now: Duration,
        reconfigure: bool,
    ) -> Result<Discovered, Interruption> {
        let missing_since = std::mem::take(&mut self.missing_since);
        let local = target.local();
        let topics = read_topics(source, &local).await?;
        let mut found =
            Discovered { findings: unmatched_patterns(&local, &topics), ..Discovered::default() };
        found.findings.extend(omitted_internal_topics(&local, &topics));
        let (mut to_configure, mut originals) = (Vec::new(), Vec::new());
        for (name, topic) in topics {
            let Some(copy) = local.topics.get(&name) else {
                if let Some(topic) = found.check_new(&local, &name, topic) {
                    to_configure.push(name);
                    originals.push(topic);
                }
                continue;
            };
            let is_mirroring = copy.mirrored.state == MirrorState::Mirroring;
            let fate = match topic {
                Ok(topic)
                    if is_mirroring
                        && topic.id == copy.mirrored.source_id
                        && topic.leaders.len() < copy.view.partitions.len() =>
                {
                    "rolled back to fewer partitions"
                }
                Ok(topic) if topic.id == copy.mirrored.source_id => {
                    if is_mirroring && reconfigure {
                        to_configure.push(name.clone());
                        originals.push(topic.clone());
                    }
                    if found.grow(target, copy, &topic).await? || !is_mirroring {
                        found.verified.insert(name, topic);
                    }
                    continue;
                }
                Ok(_) if copy.is_switched() => {
                    let predicate = "was created again at the source, and its events there are \
                                     not copied; a producer may still use the source";
                    found.findings.push(Kind::TopicRecreated.about(TOPIC, &name, predicate));
                    continue;
                }
                _ if !is_mirroring => continue,
                Ok(_) => "re-created",
                Err(error) if error.kind == SourceErrorKind::UnknownTopic => "deleted",
                Err(error) => {
                    let predicate = format!("cannot be read: {error}");
                    found.findings.push(Kind::TopicUnreadable.about(TOPIC, &name, predicate));
                    continue;
                }
            };
            let since = missing_since.get(&copy.view.id).copied().unwrap_or(now);
            self.missing_since.insert(copy.view.id.clone(), since);
            if now < since + self.grace {
                let predicate = format!("appears to have been {fate} at the source");
                found.findings.push(Kind::TopicUnreadable.about(TOPIC, &name, predicate));
            } else {
                let (topic, why) =
                    (Arc::clone(&copy.mirrored), format!("it was {fate} at the source"));
                target.change(MetadataChange::FailTopic { topic, why }).await?;
            }
        }
        if !to_configure.is_empty() {
            found.copy_settings(source, target, &local, to_configure, originals).await?;
        }
        Ok(found)
    }
}

impl Discovered {
    /// Returns a topic without a copy if it should get one.
    fn check_new(
        &mut self,
        local: &LocalMirror,
        name: &str,
        topic: SourceResult<SourceTopic>,
    ) -> Option<SourceTopic> {
        if !local.mirror.patterns.adds(name) {
            return None;
        }
        let why = match (topic, check_topic_name(name)) {
            (Ok(topic), _) if topic.is_internal => return None,
            (Err(error), _) if error.kind == SourceErrorKind::UnknownTopic => return None,
            _ if !local.mirror.is_discovering => {
                "only the source has it, and the mirror has stopped".to_owned()
            }
            (Err(error), _) => error.message,
            (_, Err(_)) => "its name is not valid here".to_owned(),
            (Ok(topic), _) if topic.leaders.is_empty() => "it has no partitions".to_owned(),
            (Ok(topic), _) => return Some(topic),
        };
        self.findings.push(Kind::TopicNotCopied.about(
            TOPIC,
            name,
            format!("is not copied: {why}"),
        ));
        None
    }

    /// Returns whether the copy now has all of the original's partitions.
    async fn grow(
        &mut self,
        target: &dyn Target,
        copy: &LocalTopic,
        original: &SourceTopic,
    ) -> Result<bool, Interruption> {
        if original.leaders.len() <= copy.view.partitions.len() {
            return Ok(true);
        }
        let (name, partitions) = (&copy.view.name, partition_count(original));
        let predicate = format!("lacks some of the source's {partitions} partitions");
        let finding = Kind::TopicNotCopied.about(TOPIC, name, predicate);
        if copy.mirrored.state != MirrorState::Mirroring {
            self.findings.push(blocking_if(false, finding));
            return Ok(false);
        }
        let change = MetadataChange::GrowTopic { topic: Arc::clone(&copy.mirrored), partitions };
        self.apply(target, change, finding).await
    }

    /// Creates the named topics, or records how their settings differ.
    async fn copy_settings(
        &mut self,
        source: &dyn SourceCluster,
        target: &dyn Target,
        local: &LocalMirror,
        names: Vec<String>,
        originals: Vec<SourceTopic>,
    ) -> Result<(), Interruption> {
        let configs = source.topic_configs(&names).await?;
        debug_assert_eq!([originals.len(), configs.len()], [names.len(); 2]);
        let mut changes = Vec::new();
        for ((name, original), config) in names.into_iter().zip(originals).zip(configs) {
            self.is_highwater |= config.iter().flatten().any(|it| it.name == HIGHWATER_KEY);
            let translation = config.map_err(|error| error.message).and_then(|it| translate(&it));
            let copy = local.topics.get(&name);
            let finding = match copy {
                Some(_) => settings_not_copied(&name),
                None => Kind::TopicNotCopied.about(TOPIC, &name, "is not copied"),
            };
            match translation {
                Ok(Translation { mut settings, unsupported }) => {
                    if copy.is_some_and(|it| it.was_tiered) && remove_compaction(&mut settings) {
                        let predicate = "is compacted at the source, but keeps superseded events \
                                         here, because it is tiered";
                        self.findings.push(Kind::SettingDiffers.about(SETTING, &name, predicate));
                    }
                    if !unsupported.is_empty() {
                        let list = unsupported.join(", ");
                        let predicate = format!("has settings that are not supported here: {list}");
                        self.findings.push(Kind::SettingDiffers.about(SETTING, &name, predicate));
                    }
                    if let Some(change) = settings_change(&name, copy, &original, settings) {
                        changes.push((name, original, change, finding));
                    }
                }
                Err(why) => self.report(finding, &why),
            }
        }
        if changes.is_empty() {
            return Ok(());
        }
        // Settings are read by name, and those of a re-created topic could compact the copy.
        let names: Vec<String> = changes.iter().map(|it| it.0.clone()).collect();
        let current = source.metadata(Some(&names)).await?.topics;
        for (name, original, change, finding) in changes {
            if !matches!(current.get(&name), Some(Ok(topic)) if topic.id == original.id) {
                self.report(finding, "it is changing at the source");
                continue;
            }
            match change {
                SettingsChange::Update(update) => self.reconfigurations.push(update),
                SettingsChange::Create(creation) => {
                    if self.apply(target, creation, finding).await? {
                        self.verified.insert(name, original);
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns whether the change was made. If it is rejected, reports `finding` with the reason.
    async fn apply(
        &mut self,
        target: &dyn Target,
        change: MetadataChange,
        finding: MirrorFinding,
    ) -> Result<bool, Interruption> {
        match target.change(change).await {
            Ok(()) => Ok(true),
            Err(error) if error.is_transient => Err(error.into()),
            Err(error) => {
                self.report(finding, &error.message);
                Ok(false)
            }
        }
    }

    fn report(&mut self, mut finding: MirrorFinding, why: &str) {
        finding.text = format!("{}: {why}", finding.text);
        self.findings.push(finding);
    }
}

async fn read_topics(
    source: &dyn SourceCluster,
    local: &LocalMirror,
) -> SourceResult<SourceTopics> {
    let mut topics = source.metadata(None).await?.topics;
    let mut names: Vec<String> = local.topics.keys().cloned().collect();
    if local.mirror.is_discovering {
        let patterns = local.mirror.patterns.inclusions();
        let exact = patterns.filter(|it| !it.ends_with('*') && !local.topics.contains_key(*it));
        names.extend(exact.cloned());
    }
    // Only a request by name distinguishes a deleted topic from a missing permission.
    names.retain(|name| !topics.contains_key(name));
    if !names.is_empty() {
        let named = source.metadata(Some(&names)).await?;
        topics.extend(named.topics);
    }
    Ok(topics)
}

fn unmatched_patterns(local: &LocalMirror, topics: &SourceTopics) -> Vec<MirrorFinding> {
    let is_unmatched = |pattern: &&String| {
        let matcher = TopicPatterns::new(vec![(*pattern).clone()]).unwrap_or_default();
        let mut candidates = topics.range(pattern.trim_end_matches('*').to_owned()..);
        local.mirror.is_discovering
            && !local.topics.contains_key(*pattern)
            && !candidates.any(|(name, topic)| topic.is_ok() && matcher.matches(name))
    };
    let unmatched = local.mirror.patterns.inclusions().filter(is_unmatched);
    let text = |pattern| format!("'{pattern}' matches no topic that the source's user may see");
    unmatched.map(|pattern| Kind::Note.general(text(pattern))).collect()
}

/// Names the topics that are left out only because they look internal, in case one is not.
fn omitted_internal_topics(local: &LocalMirror, topics: &SourceTopics) -> Option<MirrorFinding> {
    const NAMES_MAX: usize = 5;
    let patterns = &local.mirror.patterns;
    let mut omitted = topics.iter().filter(|(name, topic)| {
        topic.as_ref().is_ok_and(|topic| !topic.is_internal)
            && patterns.matches(name)
            && !patterns.adds(name)
            && !local.topics.contains_key(*name)
    });
    let names: Vec<&str> =
        omitted.by_ref().take(NAMES_MAX).map(|(name, _)| name.as_str()).collect();
    let (list, more) = (names.join(", "), if omitted.next().is_some() { " and more" } else { "" });
    let text = format!("internal topics are not copied unless a pattern names them: {list}{more}");
    (local.mirror.is_discovering && !names.is_empty()).then(|| Kind::Note.general(text))
}

enum SettingsChange {
    Create(MetadataChange),
    Update(Reconfiguration),
}

fn settings_change(
    name: &str,
    copy: Option<&LocalTopic>,
    original: &SourceTopic,
    settings: Settings,
) -> Option<SettingsChange> {
    let Some(copy) = copy else {
        let (name, partitions) = (name.to_owned(), partition_count(original));
        let source_id = original.id;
        let creation = MetadataChange::CreateTopic { name, source_id, partitions, settings };
        return Some(SettingsChange::Create(creation));
    };
    debug_assert_eq!(copy.mirrored.state, MirrorState::Mirroring, "the copy follows the source");
    debug_assert_eq!(copy.mirrored.source_id, original.id, "the settings are another topic's");
    let (set, unset) = difference(&copy.view.config, settings);
    let differs = !set.is_empty() || !unset.is_empty();
    differs.then(|| SettingsChange::Update(Reconfiguration { topic: copy.clone(), set, unset }))
}

fn partition_count(topic: &SourceTopic) -> u32 {
    u32::try_from(topic.leaders.len()).unwrap_or(u32::MAX)
}
