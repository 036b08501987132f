//! Extends the retention of dead-letter topics, so that a letter lasts as long as its original.
//!
//! A change that causes an extension succeeds even if the extension fails, and health reports what
//! remains to be done.

use std::collections::BTreeMap;

use highwater_wire::dead_letter::retention_changes;
use highwater_wire::internal::UpdateTopic;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::v1;

use super::TopicService;
use crate::access::rights::Operation;
use crate::access::{Principal, Resource};
use crate::cluster::topic_config::{complete, is_being_restored};
use crate::cluster::{QueueView, SharedView, TopicView, command};
use crate::groups::group_of_dead_letter_topic;
use crate::queues::missing_retention;

type Config = BTreeMap<String, String>;

/// The most queues that health reports.
const NOTICES_MAX: usize = 20;

/// Returns a queue's dead-letter topic and the settings that it lacks, if there are any.
fn shortfall<'a>(view: &SharedView, queue: &'a QueueView) -> Option<(&'a str, Config)> {
    let name = queue.settings.dead_letter_target().filter(|it| !view.mirrors.is_read_only(it))?;
    let source = view.topic_of(queue).filter(|it| !is_being_restored(&it.config))?;
    let set = missing_retention(queue, source, &view.topics.get(name)?.config);
    (!set.is_empty()).then_some((name, set))
}

/// Returns the settings that `topic` lacks to keep events as long as `source` does.
pub(in crate::service) fn retention_shortfall(source: &TopicView, topic: &TopicView) -> Config {
    retention_changes(&complete(&source.config), 1, &complete(&topic.config))
}

/// Whether a change has made a topic keep its events longer than `before`.
pub(in crate::service) fn keeps_longer(topic: &TopicView, before: &TopicView) -> bool {
    !is_being_restored(&topic.config)
        && retention_shortfall(topic, before).contains_key("retention.ms")
}

fn describe(set: &Config) -> String {
    Vec::from_iter(set.iter().map(|(key, value)| format!("{key}={value}"))).join(" and ")
}

impl TopicService {
    /// Extends a queue's dead-letter topic, if `principal` or the letters' owner may configure it.
    pub(in crate::service) async fn retain_letters_of_queue(
        &self,
        principal: Option<&Principal>,
        queue: &QueueView,
    ) {
        let view = self.node.shared_view();
        if let Some((name, set)) = self.letter_extension(&view, principal, queue) {
            self.extend_retention(principal, name, set).await;
        }
    }

    /// Returns the topic that [`Self::retain_letters_of_queue`] extends, and its new settings.
    pub(in crate::service) fn letter_extension<'a>(
        &self,
        view: &SharedView,
        principal: Option<&Principal>,
        queue: &'a QueueView,
    ) -> Option<(&'a str, Config)> {
        shortfall(view, queue).filter(|(name, _)| {
            principal.is_some_and(|it| self.may_configure(it, name))
                || queue.dead_letter_flow().owner_may_configure(&view.access)
        })
    }

    /// Extends the dead-letter topics of a topic's queues and groups, if it now keeps events longer
    /// than `before`.
    pub(super) async fn retain_letters_of_topic(&self, principal: &Principal, before: &TopicView) {
        let view = self.node.shared_view();
        let Some(source) = view.topics.get(&before.name) else { return };
        if !keeps_longer(source, before) {
            return;
        }
        for queue in view.queues.of_topic(&source.id) {
            self.retain_letters_of_queue(Some(principal), queue).await;
        }
        for name in self.letter_topics_of_groups(principal, source).await {
            if let Ok(topic) = self.node.topic(&name, "") {
                let set = retention_shortfall(source, &topic);
                self.extend_retention(Some(principal), &name, set).await;
            }
        }
    }

    /// Returns the dead-letter topics of the groups that read `source`, if they keep events less
    /// long than it does and `principal` may configure them.
    pub(in crate::service) async fn letter_topics_of_groups(
        &self,
        principal: &Principal,
        source: &TopicView,
    ) -> Vec<String> {
        let (view, mut names) = (self.node.shared_view(), Vec::new());
        for topic in Vec::from_iter(view.topics.values()) {
            let Some(group) = group_of_dead_letter_topic(&topic.name) else { continue };
            if !retention_shortfall(source, topic).is_empty()
                && !view.mirrors.is_read_only(&topic.name)
                && self.may_configure(principal, &topic.name)
                && let Ok(fetched) = self.offsets.fetch_anywhere(group).await
                && fetched.offsets.iter().any(|it| it.topic == source.name)
            {
                names.push(topic.name.clone());
            }
        }
        names
    }

    fn may_configure(&self, principal: &Principal, topic: &str) -> bool {
        self.authorizer.has_permission(principal, Operation::ALTER_CONFIGS, Resource::Topic(topic))
    }

    async fn extend_retention(&self, principal: Option<&Principal>, topic: &str, set: Config) {
        let change = format!("set {} to keep dead letters", describe(&set));
        let updated = async {
            let name = topic.to_owned();
            let mut request = v1::TopicServiceUpdateRequest { name, set, ..Default::default() };
            let id = self.check_update(&mut request)?.id.clone();
            let v1::TopicServiceUpdateRequest { name, set, unset, .. } = request;
            let update = Command::UpdateTopic(UpdateTopic { name, set, unset, id });
            self.node.propose_command(command(update)).await
        };
        if let Err(error) = updated.await {
            return tracing::warn!(topic, %error, "cannot extend the retention of dead letters");
        }
        tracing::info!(topic, change, "changed a topic");
        if let Some(principal) = principal {
            self.authorizer.audit_change(principal, Resource::Topic(topic).to_string(), change);
        }
    }

    /// Returns health notices about the visible queues whose letters can expire too early.
    pub(in crate::service) fn short_lived_dead_letters(
        &self,
        principal: &Principal,
    ) -> Vec<String> {
        let view = self.node.shared_view();
        let notice = |queue: &QueueView| {
            let (name, set) = shortfall(&view, queue)?;
            let is_visible = self.authorizer.may_see(principal, Resource::Queue(&queue.name))
                && self.authorizer.may_see_config(principal, &queue.topic);
            is_visible.then(|| {
                format!(
                    "the dead letters of queue '{}' can expire before their events: set {} on topic '{name}'",
                    queue.name,
                    describe(&set)
                )
            })
        };
        view.queues.values().filter_map(|it| notice(it)).take(NOTICES_MAX).collect()
    }
}
