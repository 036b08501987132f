//! Extends the retention of dead-letter topics, so that a letter lasts as long as its original.
//!
//! A change that causes an extension succeeds even if the extension fails, and health reports what
//! remains to be done.

use std::collections::BTreeMap;

use highwater_proto::dead_letter::retention_changes;
use highwater_proto::internal::UpdateTopic;
use highwater_proto::internal::metadata_command::Command;
use highwater_proto::v1;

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
        if let Some((name, set)) = shortfall(&view, queue)
            && (principal.is_some_and(|it| self.may_configure(it, name))
                || queue.dead_letter_flow().owner_may_configure(&view.access))
        {
            self.extend_retention(principal, name, set).await;
        }
    }

    /// Extends the dead-letter topics of a topic's queues and groups, if it now keeps events longer
    /// than `before`.
    pub(super) async fn retain_letters_of_topic(&self, principal: &Principal, before: &TopicView) {
        let view = self.node.shared_view();
        let Some(source) = view.topics.get(&before.name) else { return };
        let lacks =
            |it: &TopicView| retention_changes(&complete(&source.config), 1, &complete(&it.config));
        if is_being_restored(&source.config) || !lacks(before).contains_key("retention.ms") {
            return;
        }
        for queue in view.queues.of_topic(&source.id) {
            self.retain_letters_of_queue(Some(principal), queue).await;
        }
        for topic in Vec::from_iter(view.topics.values()) {
            let Some(group) = group_of_dead_letter_topic(&topic.name) else { continue };
            // A queue may share the topic, and have extended it just now.
            let set = self.node.topic(&topic.name, "").map(|it| lacks(&it)).unwrap_or_default();
            if !set.is_empty()
                && !view.mirrors.is_read_only(&topic.name)
                && self.may_configure(principal, &topic.name)
                && let Ok(fetched) = self.offsets.fetch_anywhere(group).await
                && fetched.offsets.iter().any(|it| it.topic == source.name)
            {
                self.extend_retention(Some(principal), &topic.name, set).await;
            }
        }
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
