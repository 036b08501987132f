//! Lists and creates the queues through which share groups read topics.

use std::sync::Arc;

use highwater_wire::v1::{self, position};

use super::ShareService;
use crate::access::rights::Operation;
use crate::access::{Principal, Resource};
use crate::cluster::forwarding::prerequisite_failed;
use crate::cluster::group_config::OffsetReset;
use crate::cluster::{GroupConfig, QueueView, TopicView};
use crate::error::QueueErrorKind;
use crate::service::CallError;
use crate::service::share_queues::{find_queue, own_queue_name};

impl ShareService {
    /// Returns the native queues whose offsets `principal` may describe as a share group's.
    pub fn native_queues(&self, principal: &Principal) -> Vec<String> {
        let view = self.node.shared_view();
        let visible = view.queues.values().filter(|queue| {
            queue.share_group().is_none()
                && self.authorizer.may_see(principal, Resource::Group(&queue.name))
                && self.authorizer.may_see(principal, Resource::Topic(&queue.topic))
                && !self.authorizer.has_queue_deny_rule(principal, Operation::DESCRIBE, &queue.name)
        });
        visible.map(|queue| queue.name.clone()).collect()
    }

    /// Returns the group's queue of a topic, and creates it on first use.
    pub(super) async fn ensure_share_queue(
        &self,
        group: &str,
        topic: &TopicView,
    ) -> Result<Arc<QueueView>, CallError> {
        let find = || find_queue(&self.node.shared_view(), group, topic);
        if let Some(queue) = find() {
            return Ok(queue);
        }
        // The group's configuration, or a queue of its name, may just have been created through
        // another node. Missing it would skip records for good.
        self.node.confirm_metadata().await?;
        if let Some(queue) = find() {
            return Ok(queue);
        }
        let config = self.node.shared_view().group_config(group);
        let start = match config.offset_reset() {
            OffsetReset::Earliest => position::At::Start(position::Start {}),
            OffsetReset::Latest => position::At::End(position::End {}),
            OffsetReset::ByDuration(age) => {
                let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
                position::At::TimestampMs(self.clock.wall_ms().saturating_sub(age_ms).max(0))
            }
        };
        let name = own_queue_name(group, topic);
        let request = v1::QueueServiceCreateRequest {
            name: name.clone(),
            topic: topic.name.clone(),
            settings: GroupConfig::default_queue_settings(self.node.feature_level()),
            start: Some(v1::Position { at: Some(start) }),
            if_not_exists: true,
            ..Default::default()
        };
        // Boxed, so that this rare path does not enlarge the future of every request.
        let created = Box::pin(self.queue_service.create_unchecked(&self.node, request)).await;
        created.map_err(|error| match error {
            CallError::Local(error) => prerequisite_failed(error).into(),
            error => error,
        })?;
        Ok(find().ok_or_else(|| QueueErrorKind::unknown(&name))?)
    }
}
