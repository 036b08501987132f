//! Creates, changes and deletes queues.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{FutureExt, TryStreamExt};
use highwater_wire::deletion::DEAD_LETTER_KEYS;
use highwater_wire::internal::call_queue_request::Request;
use highwater_wire::internal::update_queue::Kept;
use highwater_wire::internal::{AwaitStarted, PinSettings, QueueImage};
use highwater_wire::v1::{self, position::At};

use super::kept_filters::Waiting;
use super::{DeadLetterRole, QueueService, parse_offset, select_partitions};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::{Node, QueueRetention, QueueSettings, QueueView};
use crate::error::{BrokerError, QueueErrorKind};
use crate::queues::create_dead_letter_topic;
use crate::service::{CallError, Isolation, reject_internal_topic};

/// A validated request to create a queue.
enum Creation {
    /// `if_not_exists` found the queue.
    Exists(Arc<QueueView>),
    New(Arc<QueueView>),
}

/// A validated and authorized update of a queue.
pub(in crate::service) struct CheckedUpdate {
    pub(in crate::service) after: QueueView,
    sets_filter: bool,
    /// What the update makes its caller for the queue's dead letters.
    pub(in crate::service) role: Option<DeadLetterRole>,
}

impl QueueService {
    pub async fn create(
        &self,
        principal: &Principal,
        request: v1::QueueServiceCreateRequest,
    ) -> Result<v1::QueueServiceCreateResponse, CallError> {
        let (queue, is_new) = self.define(principal, &request).await?;
        self.started_queue(&queue, is_new, request.if_not_exists).await
    }

    /// Creates a queue and its dead-letter topic, and does not wait for the partitions to start it.
    /// Also returns whether the queue is new.
    pub(in crate::service) async fn define(
        &self,
        principal: &Principal,
        request: &v1::QueueServiceCreateRequest,
    ) -> Result<(Arc<QueueView>, bool), CallError> {
        let node = self.authorize_creation(principal, request).await?;
        let mut creation = self.validate_new_queue(request).await?;
        if let Creation::New(queue) = &mut creation {
            let queue = Arc::make_mut(queue);
            queue.dead_letter_users = DeadLetterRole::Owner.given_to(principal);
            self.authorize_retention(principal, queue)?;
            if !request.validate_only {
                self.pin_start(principal, queue, request.start.and_then(|it| it.at))
                    .boxed()
                    .await?;
            }
            self.prepare_dead_letter_topic(principal, queue, request.validate_only).await?;
        }
        let (queue, is_new) = self.store_queue(&node, creation, request).await?;
        if is_new && !request.validate_only {
            let settings = queue.overrides.iter().map(|(key, value)| format!(", {key} {value}"));
            let change = format!("created on topic {}{}", queue.topic, String::from_iter(settings));
            self.audit_queue(principal, Operation::CREATE, &queue.name, change);
        }
        Ok((queue, is_new))
    }

    /// Replaces a start that may be the end of a log by offsets. A leader that looked the end up when
    /// it starts the queue would skip what it has appended since the queue was created.
    async fn pin_start(
        &self,
        principal: &Principal,
        queue: &mut QueueView,
        start: Option<At>,
    ) -> Result<(), CallError> {
        let (at, offset_max) = match start {
            Some(at @ At::End(_)) => (at, i64::MAX),
            Some(at @ At::TimestampMs(time_ms)) if time_ms > self.clock.wall_ms() => (at, i64::MAX),
            Some(At::Offset(offset)) => (At::End(v1::position::End {}), offset),
            _ => return Ok(()),
        };
        // An offset may be behind an open transaction.
        let isolation = match queue.settings.is_uncommitted || offset_max < i64::MAX {
            true => Isolation::Uncommitted,
            false => Isolation::Committed,
        };
        let position = v1::Position { at: Some(at) };
        let found = self.cursors.open_with(principal, &queue.topic, None, position, isolation);
        let mut offsets = found.await?.next;
        offsets.values_mut().for_each(|offset| *offset = offset_max.min(*offset));
        queue.pin_start(offsets);
        Ok(())
    }

    /// Creates a queue without checking permissions, and without its dead-letter topic.
    pub(in crate::service) async fn create_unchecked(
        &self,
        node: &Node,
        request: v1::QueueServiceCreateRequest,
    ) -> Result<v1::QueueServiceCreateResponse, CallError> {
        let creation = self.validate_new_queue(&request).await?;
        let (queue, is_new) = self.store_queue(node, creation, &request).await?;

        self.started_queue(&queue, is_new, request.if_not_exists).await
    }

    pub(in crate::service) async fn authorize_creation(
        &self,
        principal: &Principal,
        request: &v1::QueueServiceCreateRequest,
    ) -> Result<Node, BrokerError> {
        let resource = Resource::Queue(&request.name);
        let node = self.authorizer.authorize_admin(principal, Operation::CREATE, resource).await?;
        self.authorizer.authorize(principal, Right::Consume, Resource::Topic(&request.topic))?;
        Ok(node)
    }

    /// Returns the queue that `request` describes, after the checks that do not need its topic.
    pub(in crate::service) fn requested_queue(
        &self,
        request: &v1::QueueServiceCreateRequest,
    ) -> Result<QueueView, BrokerError> {
        self.node.shared_member_view()?;
        reject_internal_topic(&request.topic)?;
        QueueView::new(
            QueueImage {
                name: request.name.clone(),
                topic: request.topic.clone(),
                settings: request.settings.clone(),
                start: request.start,
                start_offsets: request.start_offsets.clone(),
                ..QueueImage::default()
            },
            self.node.feature_level(),
        )
    }

    async fn validate_new_queue(
        &self,
        request: &v1::QueueServiceCreateRequest,
    ) -> Result<Creation, BrokerError> {
        // This precedes the topic's lookup, so that a plan can check a queue of a future topic.
        let mut queue = self.requested_queue(request)?;
        // Another node may only just have created the topic, or deleted a queue of this name.
        self.node.confirm_metadata().await?;
        let topic = self.node.topic(&request.topic, "")?;
        if let Some(At::Offset(offset)) = request.start.and_then(|start| start.at) {
            parse_offset("start", offset)?;
        }
        for (partition, offset) in &request.start_offsets {
            select_partitions(&topic, Some(*partition))?;
            parse_offset("start_offsets", *offset)?;
        }
        queue.topic_id.clone_from(&topic.id);
        let view = self.node.shared_member_view()?;
        match view.queues.get(&request.name) {
            Some(found) if request.if_not_exists && found.topic == topic.name => {
                Ok(Creation::Exists(Arc::clone(found)))
            }
            Some(found) => Err(QueueErrorKind::exists(&found.name, &found.topic)),
            None => view.queues.check_room(&topic.id).map(|()| Creation::New(Arc::new(queue))),
        }
    }

    /// Returns the queue, and whether this request created it.
    async fn store_queue(
        &self,
        node: &Node,
        creation: Creation,
        request: &v1::QueueServiceCreateRequest,
    ) -> Result<(Arc<QueueView>, bool), BrokerError> {
        let queue = match creation {
            Creation::Exists(queue) => return Ok((queue, false)),
            Creation::New(queue) if request.validate_only => return Ok((queue, true)),
            Creation::New(queue) => queue,
        };
        let Err(error) = node.create_queue(&queue).await else {
            return Ok((self.queue(&queue.name, 0)?, true));
        };
        if request.if_not_exists
            && QueueErrorKind::from_error(&error) == Some(QueueErrorKind::Exists)
            && let Creation::Exists(queue) = self.validate_new_queue(request).await?
        {
            return Ok((queue, false));
        }
        Err(error)
    }

    /// Waits until every partition has stored the queue's start, so that the queue misses nothing
    /// that is published afterwards.
    async fn started_queue(
        &self,
        queue: &QueueView,
        is_new: bool,
        is_repeatable: bool,
    ) -> Result<v1::QueueServiceCreateResponse, CallError> {
        // A queue that was only validated has no ID.
        if queue.id != 0 {
            let partitions = select_partitions(&*self.queue_topic(queue)?, None)?;
            let request = Request::AwaitStarted(AwaitStarted {});
            let started = self.call_partitions(queue, partitions, &request);
            started.try_for_each(|_| std::future::ready(Ok(()))).await.map_err(|error| {
                if !is_repeatable {
                    let why = "the queue was created, but has not started on every partition";
                    return BrokerError::OutcomeUnknown { why };
                }
                let name = &queue.name;
                let why = format!("queue '{name}' exists, but has not started everywhere: {error}");
                BrokerError::NotReady { why }
            })?;
        }
        Ok(v1::QueueServiceCreateResponse { queue: Some(self.queue_message(queue)), is_new })
    }

    pub async fn update(
        &self,
        principal: &Principal,
        request: v1::QueueServiceUpdateRequest,
    ) -> Result<v1::QueueServiceUpdateResponse, CallError> {
        // Keeping asks every leader for its offsets, which a validation does not need.
        let waiting = if request.validate_only { Waiting::Discard } else { Waiting::Keep };
        self.update_with(principal, request, waiting).await
    }

    pub(super) async fn update_with(
        &self,
        principal: &Principal,
        request: v1::QueueServiceUpdateRequest,
        waiting: Waiting,
    ) -> Result<v1::QueueServiceUpdateResponse, CallError> {
        let node = self.authorize_update(principal, &request).await?;
        let v1::QueueServiceUpdateRequest { name, set, unset, validate_only } = request;
        let before = self.latest_queue(&name, 0).await?;
        let CheckedUpdate { after, sets_filter, role } =
            self.check_update(principal, &before, &set, &unset)?;
        let kept = match sets_filter {
            true => self.change_of_kept(&before, &after, waiting).boxed().await?,
            false => None,
        };
        if role == Some(DeadLetterRole::Owner) {
            self.prepare_dead_letter_topic(principal, &after, validate_only).await?;
        }
        if validate_only {
            return Ok(v1::QueueServiceUpdateResponse { queue: Some(self.queue_message(&after)) });
        }
        let users = role.map(|role| role.given_to(principal));
        let mut change = describe_change(&before.settings, &after.settings);
        match &kept {
            Some(Kept::Keep(_)) if before.settings.filter != after.settings.filter => {
                change += ", keeping waiting events"
            }
            Some(Kept::Replace(_)) if change.is_empty() && !before.kept_filters.is_empty() => {
                change += "discarded the kept events";
            }
            _ => {}
        }
        node.update_queue(&before, set, unset, users, kept).await?;
        if !change.is_empty() {
            self.audit_queue(principal, Operation::ALTER, &name, change);
        }
        let stored = self.queue(&name, before.id)?;

        if sets_filter {
            self.pin_settings(&stored).await?;
        }
        Ok(v1::QueueServiceUpdateResponse { queue: Some(self.queue_message(&stored)) })
    }

    /// Validates and authorizes an update, except for what [`Self::prepare_dead_letter_topic`]
    /// checks for a new owner.
    pub(in crate::service) fn check_update(
        &self,
        principal: &Principal,
        before: &QueueView,
        set: &BTreeMap<String, String>,
        unset: &[String],
    ) -> Result<CheckedUpdate, BrokerError> {
        let after = before.updated(set, unset)?;
        let (old, new) = (&before.settings, &after.settings);
        let sets_filter = set.keys().chain(unset).any(|key| key == QueueSettings::FILTER);
        if sets_filter {
            // The counts show whether any event has a given key or header.
            self.authorizer.authorize(principal, Right::Consume, Resource::Topic(&after.topic))?;
        }
        if new.retention != old.retention {
            self.authorize_retention(principal, &after)?;
        }
        let target = new.dead_letter_target();
        let only_retention = QueueSettings { retention: old.retention, ..new.clone() } == *old;
        let role = if changes_dead_letter_owner(old, new, set) {
            Some(DeadLetterRole::Owner)
        } else if !only_retention
            && self.edits_dead_letters(principal, target, &old.to_map(), &new.to_map())
        {
            self.authorizer.authorize(principal, Right::Consume, Resource::Topic(&after.topic))?;
            Some(DeadLetterRole::Editor)
        } else {
            None
        };

        Ok(CheckedUpdate { after, sets_filter, role })
    }

    /// Waits until every partition uses the queue's filter, so that the previous one passes over
    /// nothing that is published afterwards.
    pub(super) async fn pin_settings(&self, queue: &QueueView) -> Result<(), BrokerError> {
        let Ok(topic) = self.queue_topic(queue) else { return Ok(()) };
        let request = Request::PinSettings(PinSettings {});
        let pinned = self.call_partitions(queue, select_partitions(&topic, None)?, &request);
        pinned.try_for_each(|_| std::future::ready(Ok(()))).await.map_err(|_| {
            let why = "the filter was changed, but not every partition has confirmed it";
            BrokerError::OutcomeUnknown { why }
        })
    }

    pub async fn delete(
        &self,
        principal: &Principal,
        request: v1::QueueServiceDeleteRequest,
    ) -> Result<v1::QueueServiceDeleteResponse, CallError> {
        let resource = Resource::Queue(&request.name);
        let node = self.authorizer.authorize_admin(principal, Operation::DELETE, resource).await?;
        let queue = self.latest_queue(&request.name, request.queue_id).await?;
        node.delete_queue(&queue).await?;
        self.audit_queue(principal, Operation::DELETE, &queue.name, "deleted".to_owned());
        Ok(v1::QueueServiceDeleteResponse {})
    }

    /// Returns a queue with every change that was acknowledged before this call.
    pub(super) async fn latest_queue(
        &self,
        name: &str,
        id: u64,
    ) -> Result<Arc<QueueView>, BrokerError> {
        self.node.shared_member_view()?;
        self.node.confirm_metadata().await?;
        self.queue(name, id)
    }

    /// Requires the permission to delete the topic's events, if the queue would delete some.
    pub(in crate::service) fn authorize_retention(
        &self,
        principal: &Principal,
        queue: &QueueView,
    ) -> Result<(), BrokerError> {
        if queue.settings.retention != QueueRetention::Acknowledged {
            return Ok(());
        }
        let topic = Resource::Topic(&queue.topic);
        self.authorizer.authorize_operation(principal, Operation::DELETE, topic, Right::Admin)
    }

    /// Authorizes an update of a queue. The admin of its topic may end its hold, because the queue
    /// needed no permission to fill that topic's disk.
    pub(in crate::service) async fn authorize_update(
        &self,
        principal: &Principal,
        request: &v1::QueueServiceUpdateRequest,
    ) -> Result<Node, BrokerError> {
        let resource = Resource::Queue(&request.name);
        let only_ends_hold = request.unset.is_empty()
            && request.set.iter().all(|(key, value)| key == "retention" && value.trim() == "topic");
        if only_ends_hold
            && !self.authorizer.has_permission(principal, Operation::ALTER, resource)
            && let Some(topic) = self.authorizer.held_topic_of_admin(principal, &request.name)
        {
            return self
                .authorizer
                .authorize_on_topic(principal, &[Operation::ALTER_CONFIGS], &topic)
                .await;
        }
        self.authorizer.authorize_admin(principal, Operation::ALTER, resource).await
    }

    /// Checks that `principal` could write the queue's dead letters itself, and creates their topic
    /// if it is missing.
    pub(in crate::service) async fn prepare_dead_letter_topic(
        &self,
        principal: &Principal,
        queue: &QueueView,
        validate_only: bool,
    ) -> Result<(), BrokerError> {
        let Some(name) = queue.settings.dead_letter_target() else { return Ok(()) };
        self.authorizer.authorize(principal, Right::Consume, Resource::Topic(&queue.topic))?;
        self.authorizer.authorize(principal, Right::Publish, Resource::Topic(name))?;
        if self.node.shared_view().topics.contains_key(name) {
            return Ok(());
        }
        let node = if self.config.topics.auto_create {
            self.authorizer.authorize_auto_creation(principal, name)?;
            self.node.clone()
        } else {
            self.authorizer
                .authorize_on_topic_or_cluster(principal, &[Operation::CREATE], name)
                .await?
                .node
        };
        if validate_only {
            return Ok(());
        }
        create_dead_letter_topic(&node, name, &*self.queue_topic(queue)?).await
    }
}

/// Whether an update makes its caller the owner of the queue's dead letters. Setting either key
/// again does, and recreates a deleted dead-letter topic.
fn changes_dead_letter_owner(
    old: &QueueSettings,
    new: &QueueSettings,
    set: &BTreeMap<String, String>,
) -> bool {
    new.dead_letter_target() != old.dead_letter_target()
        || new.dead_letter_topic != old.dead_letter_topic
        || DEAD_LETTER_KEYS.iter().any(|key| set.contains_key(*key))
}

/// The old and the new value of every changed setting, for the audit log.
fn describe_change(before: &QueueSettings, after: &QueueSettings) -> String {
    let values = before.to_map().into_iter().zip(after.to_map().into_values());
    let changed = values.filter(|((_, old), new)| old != new);
    let shown = |value: String| if value.is_empty() { "none".to_owned() } else { value };
    let changes: Vec<_> = changed
        .map(|((key, old), new)| format!("{key} {} -> {}", shown(old), shown(new)))
        .collect();
    changes.join(", ")
}
