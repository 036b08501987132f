//! Compares the source's topics with their copies: creates, grows and configures them, and fails
//! those that the source has deleted or re-created.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::v1::MirrorProblem;

use super::problems::{Interruption, SETTING, TOPIC, blocking, general, notice};
use super::settings::{Translation, difference, translate};
use super::source::{SourceCluster, SourceErrorKind, SourceResult, SourceTopic};
use super::target::{LocalMirror, LocalTopic, MetadataChange, Settings, Target};
use crate::cluster::{MirrorState, TopicPatterns, check_topic_name};

type SourceTopics = BTreeMap<String, SourceResult<SourceTopic>>;

/// The result of one comparison.
#[derive(Debug, Default)]
pub(super) struct Discovered {
    /// The source's topics that have a copy, and still have the ID that the copy was made from.
    pub(super) verified: BTreeMap<String, SourceTopic>,
    pub(super) problems: Vec<MirrorProblem>,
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
            Discovered { problems: unmatched_patterns(&local, &topics), ..Discovered::default() };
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
                _ if !is_mirroring => continue,
                Ok(_) => "re-created",
                Err(error) if error.kind == SourceErrorKind::UnknownTopic => "deleted",
                Err(error) => {
                    found.problems.push(blocking(TOPIC, &name, format!("cannot be read: {error}")));
                    continue;
                }
            };
            let since = missing_since.get(&copy.view.id).copied().unwrap_or(now);
            self.missing_since.insert(copy.view.id.clone(), since);
            if now < since + self.grace {
                let predicate = format!("appears to have been {fate} at the source");
                found.problems.push(blocking(TOPIC, &name, predicate));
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
        if !local.mirror.patterns.matches(name) {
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
        self.problems.push(blocking(TOPIC, name, format!("is not copied: {why}")));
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
        if copy.mirrored.state != MirrorState::Mirroring {
            self.problems.push(notice(TOPIC, name, predicate));
            return Ok(false);
        }
        let change = MetadataChange::GrowTopic { topic: Arc::clone(&copy.mirrored), partitions };
        self.apply(target, change, blocking(TOPIC, name, predicate)).await
    }

    /// Creates the named topics, or updates their settings.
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
            let translation = config.map_err(|error| error.message).and_then(|it| translate(&it));
            let copy = local.topics.get(&name);
            let problem = match copy {
                Some(_) => blocking(SETTING, &name, "does not follow the source's settings"),
                None => blocking(TOPIC, &name, "is not copied"),
            };
            match translation {
                Ok(Translation { settings, unsupported }) => {
                    if !unsupported.is_empty() {
                        let list = unsupported.join(", ");
                        let predicate = format!("has settings that are not supported here: {list}");
                        self.problems.push(notice(SETTING, &name, predicate));
                    }
                    if let Some(change) = settings_change(&name, copy, &original, settings) {
                        changes.push((name, original, change, problem));
                    }
                }
                Err(why) => self.report(problem, &why),
            }
        }
        if changes.is_empty() {
            return Ok(());
        }
        // Settings are read by name, and those of a re-created topic could compact the copy.
        let names: Vec<String> = changes.iter().map(|it| it.0.clone()).collect();
        let current = source.metadata(Some(&names)).await?.topics;
        for (name, original, change, problem) in changes {
            if !matches!(current.get(&name), Some(Ok(topic)) if topic.id == original.id) {
                self.report(problem, "it is changing at the source");
            } else if self.apply(target, change, problem).await?
                && !local.topics.contains_key(&name)
            {
                self.verified.insert(name, original);
            }
        }
        Ok(())
    }

    /// Returns whether the change was made. If it is rejected, reports `problem` with the reason.
    async fn apply(
        &mut self,
        target: &dyn Target,
        change: MetadataChange,
        problem: MirrorProblem,
    ) -> Result<bool, Interruption> {
        match target.change(change).await {
            Ok(()) => Ok(true),
            Err(error) if error.is_transient => Err(error.into()),
            Err(error) => {
                self.report(problem, &error.message);
                Ok(false)
            }
        }
    }

    fn report(&mut self, problem: MirrorProblem, why: &str) {
        self.problems.push(MirrorProblem { text: format!("{}: {why}", problem.text), ..problem });
    }
}

async fn read_topics(
    source: &dyn SourceCluster,
    local: &LocalMirror,
) -> SourceResult<SourceTopics> {
    let mut topics = source.metadata(None).await?.topics;
    let mut names: Vec<String> = local.topics.keys().cloned().collect();
    if local.mirror.is_discovering {
        let patterns = local.mirror.patterns.as_slice().iter();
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

fn unmatched_patterns(local: &LocalMirror, topics: &SourceTopics) -> Vec<MirrorProblem> {
    let is_unmatched = |pattern: &&String| {
        let matcher = TopicPatterns::new(vec![(*pattern).clone()]).unwrap_or_default();
        let mut candidates = topics.range(pattern.trim_end_matches('*').to_owned()..);
        local.mirror.is_discovering
            && !local.topics.contains_key(*pattern)
            && !candidates.any(|(name, topic)| topic.is_ok() && matcher.matches(name))
    };
    let unmatched = local.mirror.patterns.as_slice().iter().filter(is_unmatched);
    let text = |pattern| format!("'{pattern}' matches no topic that the source's user may see");
    unmatched.map(|pattern| general(text(pattern), false)).collect()
}

fn settings_change(
    name: &str,
    copy: Option<&LocalTopic>,
    original: &SourceTopic,
    settings: Settings,
) -> Option<MetadataChange> {
    let Some(copy) = copy else {
        let (name, partitions) = (name.to_owned(), partition_count(original));
        return Some(MetadataChange::CreateTopic {
            name,
            source_id: original.id,
            partitions,
            settings,
        });
    };
    debug_assert_eq!(copy.mirrored.state, MirrorState::Mirroring, "the copy follows the source");
    debug_assert_eq!(copy.mirrored.source_id, original.id, "the settings are another topic's");
    let (set, unset) = difference(&copy.view.config, settings);
    let differs = !set.is_empty() || !unset.is_empty();
    differs.then(|| MetadataChange::ConfigureTopic {
        topic: Arc::clone(&copy.mirrored),
        set,
        unset,
    })
}

fn partition_count(topic: &SourceTopic) -> u32 {
    u32::try_from(topic.leaders.len()).unwrap_or(u32::MAX)
}
