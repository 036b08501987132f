//! The definitions of the cluster's queues. Their messages' state is in the partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_wire::dead_letter::is_dead_letter_topic;
use highwater_wire::feature_level::SAFE_QUEUES;
use highwater_wire::internal::update_queue::Kept;
use highwater_wire::internal::{DeadLetterUsers, QueueImage};
use highwater_wire::typed::excerpt;
use highwater_wire::v1::{self, position::At};

use super::kept_filters::KeptFilters;
use crate::access::dead_letters::DeadLetterFlow;
use crate::cluster::settings::names::{ILLEGAL_CHARACTER_MESSAGE, is_legal};
use crate::cluster::settings::queue_settings::QueueSettings;
use crate::cluster::topic_config::ACCEPTS_DEAD_LETTERS;
use crate::cluster::{OnFailure, QueueRetention, TopicView};
use crate::error::check_feature_level;
use crate::error::{BrokerError, CapacityLimit};
use crate::shared_map::SharedMap;

/// The metadata index of the command that created a queue. IDs only grow, and are never 0.
pub type QueueId = u64;

pub const QUEUES_MAX: usize = if cfg!(test) { 150 } else { 10_000 };
const QUEUES_PER_TOPIC_MAX: usize = 100;
/// Leaves room for the suffix of the dead-letter topic.
const NAME_BYTES_MAX: usize = 237;
/// The limit on the group in the name of a share group's queue.
const GROUP_BYTES_MAX: usize = 512;

/// Where a queue starts in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueStart {
    Earliest,
    Latest,
    /// This offset, or the nearest end of the log.
    Offset(u64),
    /// The first record at or after this time, in milliseconds since the Unix epoch.
    Timestamp(i64),
}

/// A queue's definition.
#[derive(Clone, Debug, PartialEq)]
pub struct QueueView {
    pub name: String,
    pub id: QueueId,
    pub topic: String,
    pub topic_id: String,
    /// The settings that were set explicitly, in canonical form.
    pub overrides: BTreeMap<String, String>,
    pub settings: QueueSettings,
    pub kept_filters: KeptFilters,
    pub dead_letter_users: DeadLetterUsers,
    start: Option<v1::Position>,
    start_offsets: BTreeMap<u32, i64>,
    /// The topic's partition count when the queue was created.
    initial_partitions: u32,
    /// The cluster's feature level, on which the defaults depend.
    feature_level: u32,
}

impl QueueView {
    /// Validates a definition.
    pub fn new(image: QueueImage, feature_level: u32) -> Result<Self, BrokerError> {
        check_queue_name(&image.name, &image.topic)?;
        let settings = QueueSettings::parse(&image.name, &image.topic, &image.settings)?;
        if settings.on_failure == OnFailure::DropRejected {
            check_feature_level("on_failure=drop-rejected", SAFE_QUEUES, feature_level)?;
        }
        Ok(Self::with_settings(image, settings, feature_level))
    }

    fn with_settings(image: QueueImage, mut settings: QueueSettings, feature_level: u32) -> Self {
        // Older nodes, which may still lead the queue's partitions, have this default.
        if feature_level < SAFE_QUEUES && !image.settings.contains_key("retention") {
            settings.retention = QueueRetention::Topic;
        }
        let mut overrides = settings.to_map();
        overrides.retain(|key, _| image.settings.contains_key(key));
        Self {
            name: image.name,
            id: image.id,
            topic: image.topic,
            topic_id: image.topic_id,
            overrides,
            settings,
            // They were valid when they were stored.
            kept_filters: KeptFilters::from_wire(&image.kept_filters).unwrap_or_default(),
            dead_letter_users: image.dead_letter_users.unwrap_or_default(),
            start: image.start,
            start_offsets: image.start_offsets,
            initial_partitions: image.initial_partitions,
            feature_level,
        }
    }

    pub fn to_image(&self) -> QueueImage {
        QueueImage {
            name: self.name.clone(),
            id: self.id,
            topic: self.topic.clone(),
            topic_id: self.topic_id.clone(),
            settings: self.overrides.clone(),
            start: self.start,
            start_offsets: self.start_offsets.clone(),
            initial_partitions: self.initial_partitions,
            dead_letter_users: users_to_image(&self.dead_letter_users),
            kept_filters: self.kept_filters.to_wire(),
        }
    }

    /// Returns this queue with changed settings, if they are valid. A new filter replaces the kept
    /// ones too.
    pub fn updated(
        &self,
        set: &BTreeMap<String, String>,
        unset: &[String],
    ) -> Result<Self, BrokerError> {
        let mut image = self.to_image();
        for key in unset {
            self.settings.check_key(key)?;
            image.settings.remove(key);
        }
        image.settings.extend(set.clone());
        let mut next = Self::new(image, self.feature_level)?;
        self.settings.check_change(&next.settings)?;
        if next.settings.filter != self.settings.filter {
            next.kept_filters = KeptFilters::default();
        }
        Ok(next)
    }

    /// Like [`Self::updated`], and also changes the kept filters.
    pub fn updated_keeping(
        &self,
        set: &BTreeMap<String, String>,
        unset: &[String],
        kept: Option<&Kept>,
    ) -> Result<Self, BrokerError> {
        let mut next = self.updated(set, unset)?;
        match kept {
            None => {}
            Some(Kept::Keep(waiting)) => {
                let waiting = KeptFilters::offsets_from_wire(&waiting.offsets)?;
                let (old, new) = (self.settings.filter.as_ref(), next.settings.filter.as_ref());
                next.kept_filters = self.kept_filters.after_change(old, new, &waiting)?;
            }
            Some(Kept::Replace(list)) => next.kept_filters = KeptFilters::from_wire(&list.filters)?,
        }
        Ok(next)
    }

    /// Replaces the start by `offsets`, except in the partitions that have an offset already.
    pub fn pin_start(&mut self, offsets: BTreeMap<u32, i64>) {
        self.start = None;
        for (partition, offset) in offsets {
            self.start_offsets.entry(partition).or_insert(offset);
        }
    }

    /// Returns where the queue starts in a partition. It misses nothing in one that was added later.
    pub fn start_in(&self, partition: u32) -> QueueStart {
        if partition >= self.initial_partitions {
            return QueueStart::Offset(0);
        }
        let offset = self.start_offsets.get(&partition).copied().map(At::Offset);
        match offset.or(self.start.and_then(|start| start.at)) {
            None | Some(At::Start(_)) => QueueStart::Earliest,
            Some(At::End(_)) => QueueStart::Latest,
            Some(At::Offset(offset)) => QueueStart::Offset(u64::try_from(offset).unwrap_or(0)),
            Some(At::TimestampMs(time_ms)) => QueueStart::Timestamp(time_ms),
        }
    }

    pub fn dead_letter_flow(&self) -> DeadLetterFlow<'_> {
        DeadLetterFlow {
            queue: &self.name,
            source: &self.topic,
            target: &self.settings.dead_letter_topic,
            users: &self.dead_letter_users,
        }
    }

    /// Whether the queue keeps its topic from deleting its unfinished messages.
    pub fn holds_topic(&self) -> bool {
        self.settings.retention != QueueRetention::Topic
    }

    /// The share group that owns this queue, if its name has the form `GROUP:TOPIC`.
    pub fn share_group(&self) -> Option<&str> {
        share_group_of(&self.name, &self.topic)
    }
}

/// Omits unknown users, so that nothing is stored below their feature level.
pub(crate) fn users_to_image(users: &DeadLetterUsers) -> Option<DeadLetterUsers> {
    (*users != DeadLetterUsers::default()).then(|| users.clone())
}

fn share_group_of<'a>(name: &'a str, topic: &str) -> Option<&'a str> {
    name.strip_suffix(topic)?.strip_suffix(':').filter(|group| !group.is_empty())
}

fn check_queue_name(name: &str, topic: &str) -> Result<(), BrokerError> {
    let too_long = |text: &str, max| format!("is {} bytes long; the maximum is {max}", text.len());
    let why = match share_group_of(name, topic) {
        Some(group) if group.len() > GROUP_BYTES_MAX => too_long(group, GROUP_BYTES_MAX),
        Some(group) if group.contains(char::is_control) => "has a control character".to_owned(),
        Some(_) => return Ok(()),
        None if name.is_empty() => "must not be empty".to_owned(),
        None if name.len() > NAME_BYTES_MAX => too_long(name, NAME_BYTES_MAX),
        None if !name.bytes().all(is_legal) => ILLEGAL_CHARACTER_MESSAGE.to_owned(),
        None if name == "." || name == ".." => "'.' and '..' are not valid names".to_owned(),
        None if name.starts_with("__") => "names that start with '__' are reserved".to_owned(),
        None => return Ok(()),
    };
    Err(BrokerError::InvalidArgument { field: format!("queue name '{}'", excerpt(name)), why })
}

/// All queues. Clones share their entries.
#[derive(Clone, Debug, Default)]
pub struct QueueCatalog {
    by_name: SharedMap<String, Arc<QueueView>>,
    /// By topic ID, in the order of their IDs. No list is empty.
    by_topic: SharedMap<String, Arc<[Arc<QueueView>]>>,
    /// The number of queues that write their dead letters to each topic, by its name. None is 0.
    letter_writers: SharedMap<String, usize>,
}

impl crate::cluster::SharedView {
    /// Returns the queues that write their dead letters to `topic`, unless their own topic is deleted.
    pub fn letter_queues(&self, topic: &str) -> Vec<Arc<QueueView>> {
        let writes_here = |queue: &&Arc<QueueView>| {
            queue.settings.dead_letter_target() == Some(topic) && self.topic_of(queue).is_some()
        };
        self.queues.values().filter(writes_here).cloned().collect()
    }
}

impl TopicView {
    /// Whether its name or its settings make it a dead-letter topic, which any group may write to.
    pub fn has_group_letters(&self) -> bool {
        is_dead_letter_topic(&self.name)
            || self.config.get(ACCEPTS_DEAD_LETTERS).is_some_and(|value| value == "true")
    }
}

impl QueueCatalog {
    pub fn get(&self, name: &str) -> Option<&Arc<QueueView>> {
        self.by_name.get(name)
    }

    /// All queues, by name.
    pub fn values(&self) -> impl Iterator<Item = &Arc<QueueView>> {
        self.by_name.iter().map(|(_, queue)| queue)
    }

    /// The queues of the topic with this ID, oldest first.
    pub fn of_topic(&self, topic_id: &str) -> &[Arc<QueueView>] {
        self.by_topic.get(topic_id).map_or(&[], |queues| queues)
    }

    /// The queues that a share group owns, by name.
    pub fn of_share_group(&self, group: &str) -> impl Iterator<Item = &Arc<QueueView>> {
        self.values().filter(move |queue| queue.share_group() == Some(group))
    }

    /// The IDs of the topics that have queues, including deleted topics.
    pub fn topic_ids(&self) -> impl Iterator<Item = &String> {
        self.by_topic.keys()
    }

    /// Whether `topic` is a dead-letter topic, of groups or as a queue's choice.
    pub fn receives_dead_letters(&self, topic: &TopicView) -> bool {
        topic.has_group_letters() || self.letter_writers.contains_key(&topic.name)
    }

    /// Fails if the topic cannot have another queue.
    pub fn check_room(&self, topic_id: &str) -> Result<(), BrokerError> {
        if self.of_topic(topic_id).len() >= QUEUES_PER_TOPIC_MAX {
            return Err(CapacityLimit::TopicQueues.exceeded(QUEUES_PER_TOPIC_MAX.to_string()));
        }
        if self.by_name.len() >= QUEUES_MAX {
            return Err(CapacityLimit::Queues.exceeded(QUEUES_MAX.to_string()));
        }
        Ok(())
    }

    /// Adds a queue, or replaces the one with its name.
    pub(crate) fn insert(&mut self, queue: QueueView) {
        self.remove(&queue.name);
        let queue = Arc::new(queue);
        let mut siblings = self.of_topic(&queue.topic_id).to_vec();
        siblings.insert(siblings.partition_point(|it| it.id < queue.id), Arc::clone(&queue));
        self.by_topic.insert(queue.topic_id.clone(), siblings.into());
        if let Some(target) = queue.settings.dead_letter_target() {
            let writers = self.letter_writers.get(target).map_or(1, |others| others + 1);
            self.letter_writers.insert(target.to_owned(), writers);
        }
        self.by_name.insert(queue.name.clone(), queue);
    }

    pub(crate) fn remove(&mut self, name: &str) {
        let Some(queue) = self.by_name.remove(name) else { return };
        if let Some(target) = queue.settings.dead_letter_target()
            && let Some(writers @ 2..) = self.letter_writers.remove(target)
        {
            self.letter_writers.insert(target.to_owned(), writers - 1);
        }
        let mut siblings = self.of_topic(&queue.topic_id).to_vec();
        siblings.retain(|it| it.id != queue.id);
        match siblings.is_empty() {
            true => drop(self.by_topic.remove(&queue.topic_id)),
            false => self.by_topic.insert(queue.topic_id.clone(), siblings.into()),
        }
    }

    pub(crate) fn to_image(&self) -> Vec<QueueImage> {
        self.values().map(|queue| queue.to_image()).collect()
    }

    pub(crate) fn from_image(images: Vec<QueueImage>, feature_level: u32) -> Self {
        let mut catalog = Self::default();
        for image in images {
            // The settings were valid when they were stored.
            let settings = QueueSettings::parse(&image.name, &image.topic, &image.settings);
            let settings = settings.unwrap_or_else(|_| QueueSettings::defaults(&image.name));
            catalog.insert(QueueView::with_settings(image, settings, feature_level));
        }
        catalog
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_topic_names_or_belong_to_a_share_group() {
        for good in ["charges", "a.b_c-D9", "my group/1:orders", "a:b:orders", &"x".repeat(237)] {
            assert!(check_queue_name(good, "orders").is_ok(), "{good}");
        }
        let long = "x".repeat(238);
        for bad in ["", "..", "__q", "a b", "g:other", ":orders", "a\n:orders", &long] {
            assert!(check_queue_name(bad, "orders").is_err(), "{bad}");
        }
    }
}
