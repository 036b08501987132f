//! The cluster's mirrors, and the states of their topics. `metadata/mirrors.rs` changes them.

use std::sync::Arc;

use highwater_wire::internal::{
    MirrorImage, MirrorSurvey, MirrorSwitch, MirroredTopicImage, StopMirroredTopics,
    SuspendedSetting,
};
use highwater_wire::shell;

use crate::cluster::settings::topic_patterns::TopicPatterns;
use crate::error::{BrokerError, MirrorErrorKind};
use crate::shared_map::SharedMap;

/// The most switches that a mirror remembers. A verification assumes the worst about older ones.
const SWITCHES_MAX: usize = 256;

/// A mirror, which copies topics from the source of the same name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MirrorView {
    /// Never 0, and never reused.
    pub id: u64,
    pub name: String,
    pub patterns: TopicPatterns,
    /// The id of the only cluster that it may copy.
    pub source_cluster_id: String,
    /// Whether matching topics that appear in the source are added.
    pub is_discovering: bool,
    /// Whether it is the schema registry's only writer.
    pub copies_schemas: bool,
    /// Whether a failover has stopped any part of it.
    pub has_failed_over: bool,
    /// The start of a recently completed round, in milliseconds since the Unix epoch.
    pub recovery_point_ms: Option<i64>,
    /// What was last stored of the source.
    pub survey: Option<Arc<MirrorSurvey>>,
    /// Its promotions and failovers, oldest first.
    pub switches: Vec<Arc<MirrorSwitch>>,
    /// The topic settings that they replaced.
    pub suspended: Arc<Vec<SuspendedSetting>>,
}

/// The state of a mirrored topic. It only advances, and the numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MirrorState {
    Mirroring = 0,
    /// Copying cannot continue.
    Failed = 1,
    /// The partitions' leaders are recording the end of mirroring in their logs.
    Stopping = 2,
    /// An ordinary topic.
    Stopped = 3,
}

/// An existing topic that an existing mirror created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirroredTopic {
    pub name: String,
    /// Its id in this cluster.
    pub topic_id: String,
    /// The mirror's name.
    pub mirror: String,
    /// Its id in the source.
    pub source_id: [u8; 16],
    pub state: MirrorState,
    /// Why copying failed; empty if it did not.
    pub failure: String,
}

/// Mirrors and their topics, both by name. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct MirrorCatalog {
    pub(in crate::cluster) by_name: SharedMap<String, Arc<MirrorView>>,
    pub(in crate::cluster) by_topic: SharedMap<String, Arc<MirroredTopic>>,
}

impl MirrorCatalog {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.by_name.len() == 0
    }

    pub fn get(&self, name: &str) -> Option<&Arc<MirrorView>> {
        self.by_name.get(name)
    }

    /// Returns all mirrors, ordered by name.
    pub fn values(&self) -> impl Iterator<Item = &Arc<MirrorView>> {
        self.by_name.iter().map(|(_, mirror)| mirror)
    }

    /// Returns the mirror that is the schema registry's only writer, if any.
    pub fn schema_mirror(&self) -> Option<&Arc<MirrorView>> {
        self.values().find(|mirror| mirror.copies_schemas)
    }

    pub fn topic(&self, name: &str) -> Option<&Arc<MirroredTopic>> {
        self.by_topic.get(name)
    }

    /// Returns the topics of all mirrors, ordered by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<MirroredTopic>> {
        self.by_topic.iter().map(|(_, topic)| topic)
    }

    pub fn topics_of<'a>(&'a self, mirror: &str) -> impl Iterator<Item = &'a Arc<MirroredTopic>> {
        self.topics().filter(move |topic| topic.mirror == mirror)
    }

    /// Whether a mirror would copy a topic of this name, which is then not created on first use.
    pub fn reserves(&self, topic: &str) -> bool {
        self.values().any(|mirror| mirror.is_discovering && mirror.patterns.matches(topic))
    }

    pub fn is_read_only(&self, topic: &str) -> bool {
        self.topic(topic).is_some_and(|topic| topic.state != MirrorState::Stopped)
    }

    /// Fails unless clients may change the topic. The error is retriable while the topic stops.
    #[inline]
    pub fn check_writable(&self, topic: &str) -> Result<(), BrokerError> {
        if self.is_empty() {
            return Ok(());
        }
        self.topic(topic).map_or(Ok(()), |topic| topic.check_writable())
    }

    pub(crate) fn from_images(mirrors: Vec<MirrorImage>, topics: Vec<MirroredTopicImage>) -> Self {
        let mirrors = mirrors.into_iter().map(MirrorView::from_image);
        let topics = topics.into_iter().map(MirroredTopic::from_image);
        Self {
            by_name: mirrors.map(|it| (it.name.clone(), Arc::new(it))).collect(),
            by_topic: topics.map(|it| (it.name.clone(), Arc::new(it))).collect(),
        }
    }
}

impl MirrorView {
    /// Remembers a command that has stopped topics, or their discovery.
    pub fn record_stop(&mut self, stop: &StopMirroredTopics) {
        self.has_failed_over |= stop.is_failover;
        self.recovery_point_ms = self.recovery_point_ms.max(stop.recovery_point_ms);
        if let Some(survey) = &stop.survey {
            self.survey = Some(Arc::new(survey.clone()));
        }
        self.switches.extend(stop.record.clone().map(Arc::new));
        if self.switches.len() > SWITCHES_MAX {
            self.switches.remove(0);
        }
    }

    pub(crate) fn to_image(&self) -> MirrorImage {
        MirrorImage {
            name: self.name.clone(),
            id: self.id,
            patterns: self.patterns.0.clone(),
            source_cluster_id: self.source_cluster_id.clone(),
            is_discovering: self.is_discovering,
            copies_schemas: self.copies_schemas,
            has_failed_over: self.has_failed_over,
            recovery_point_ms: self.recovery_point_ms,
            survey: self.survey.as_deref().cloned(),
            switches: self.switches.iter().map(|switch| MirrorSwitch::clone(switch)).collect(),
            suspended: self.suspended.to_vec(),
        }
    }

    pub(crate) fn from_image(image: MirrorImage) -> Self {
        Self {
            id: image.id,
            name: image.name,
            patterns: TopicPatterns(image.patterns),
            source_cluster_id: image.source_cluster_id,
            is_discovering: image.is_discovering,
            copies_schemas: image.copies_schemas,
            has_failed_over: image.has_failed_over,
            recovery_point_ms: image.recovery_point_ms,
            survey: image.survey.map(Arc::new),
            switches: image.switches.into_iter().map(Arc::new).collect(),
            suspended: Arc::new(image.suspended),
        }
    }
}

impl MirroredTopic {
    fn check_writable(&self) -> Result<(), BrokerError> {
        let Self { name, mirror, .. } = self;
        let command = match self.state {
            MirrorState::Mirroring => "promote",
            MirrorState::Failed => "failover",
            MirrorState::Stopping => {
                let why = format!("topic '{name}' is about to stop mirroring");
                return Err(BrokerError::NotReady { why });
            }
            MirrorState::Stopped => return Ok(()),
        };
        Err(MirrorErrorKind::ReadOnlyTopic.error(format!(
            "topic '{name}' is a read-only copy in mirror '{mirror}'; use the source cluster, or \
             switch to this one with '{}'",
            shell::command(&format!("broker-cli mirror {command}"), mirror, "")
        )))
    }

    pub(crate) fn to_image(&self) -> MirroredTopicImage {
        MirroredTopicImage {
            name: self.name.clone(),
            topic_id: self.topic_id.clone(),
            mirror: self.mirror.clone(),
            source_id: self.source_id.to_vec().into(),
            state: self.state as u32,
            failure: self.failure.clone(),
        }
    }

    fn from_image(image: MirroredTopicImage) -> Self {
        Self {
            name: image.name,
            topic_id: image.topic_id,
            mirror: image.mirror,
            source_id: image.source_id[..].try_into().unwrap_or_default(),
            state: match image.state {
                0 => MirrorState::Mirroring,
                2 => MirrorState::Stopping,
                3 => MirrorState::Stopped,
                _ => MirrorState::Failed,
            },
            failure: image.failure,
        }
    }
}
