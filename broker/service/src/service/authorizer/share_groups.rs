//! Applies deny rules on queues to share groups.
//!
//! Kafka's tools cannot grant a permission on a queue, so none is required. A deny rule still wins.

use super::Authorizer;
use super::checks::decide;
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::TopicView;
use crate::error::BrokerError;
use crate::service::share_queues::{find_queue, own_queue_name};

impl Authorizer {
    /// Fails if a deny rule forbids `operation` on a queue.
    pub(in crate::service) fn check_queue_not_denied(
        &self,
        principal: &Principal,
        operation: Operation,
        queue: &str,
    ) -> Result<(), BrokerError> {
        if !self.has_queue_deny_rule(principal, operation, queue) {
            return Ok(());
        }
        let right = match operation {
            Operation::DESCRIBE => Right::See,
            Operation::READ => Right::Consume,
            _ => Right::Admin,
        };
        self.authorize_operation(principal, operation, Resource::Queue(queue), right)
    }

    pub(in crate::service) fn has_queue_deny_rule(
        &self,
        principal: &Principal,
        operation: Operation,
        queue: &str,
    ) -> bool {
        matches!(decide(&self.access(), principal, operation, Resource::Queue(queue)), Err(Some(_)))
    }

    /// Fails if a deny rule forbids `operation` on the queue through which `group` reads `topic`,
    /// or the creation of that queue if it is missing.
    pub(in crate::service) fn check_share_queue(
        &self,
        principal: &Principal,
        operation: Operation,
        group: &str,
        topic: &TopicView,
    ) -> Result<(), BrokerError> {
        if let Some(queue) = find_queue(&self.node.shared_view(), group, topic) {
            return self.check_queue_not_denied(principal, operation, &queue.name);
        }
        let name = own_queue_name(group, topic);
        self.check_queue_not_denied(principal, operation, &name)?;
        self.check_queue_not_denied(principal, Operation::CREATE, &name)
    }

    /// Authorizes the deletion of a group of any type, with the queues that it owns.
    pub(in crate::service) async fn authorize_group_deletion(
        &self,
        principal: &Principal,
        group: &str,
    ) -> Result<(), BrokerError> {
        self.authorize_admin(principal, Operation::DELETE, Resource::Group(group)).await?;
        self.node.shared_view().queues.of_share_group(group).try_for_each(|queue| {
            self.check_queue_not_denied(principal, Operation::DELETE, &queue.name)
                .map_err(|error| self.hide_topic(principal, &queue.topic, error))
        })
    }

    /// Rewords a denial that would reveal the name of one of a group's topics.
    pub(in crate::service) fn hide_topic(
        &self,
        principal: &Principal,
        topic: &str,
        error: BrokerError,
    ) -> BrokerError {
        if !matches!(error, BrokerError::NotAllowed { .. })
            || self.may_see(principal, Resource::Topic(topic))
        {
            return error;
        }
        let why = format!(
            "{principal} lacks a permission on a topic that the group reads, or on its queue. The \
             audit log names it"
        );
        BrokerError::NotAllowed { why }
    }
}
