//! Joins and describes share groups.

use std::sync::Arc;
use std::time::Duration;

use super::ShareService;
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::error::BrokerError;
use crate::groups::{
    DescribedShareGroup, JoinRejection, MemberError, ShareAssignment, ShareHeartbeat,
    ShareHeartbeatResponse,
};
use crate::service::CallError;
use crate::service::authorizer::groups::memoize;
use crate::service::share_queues::find_queue;

/// The longest time that a heartbeat spends creating queues. The next request continues.
const CREATION_WAIT_MAX: Duration = Duration::from_secs(5);

impl ShareService {
    /// Handles a member's heartbeat. Requires `consume` on the group, and `see` on the subscribed
    /// topics; ShareFetch checks `consume` on those.
    pub async fn heartbeat(
        self: &Arc<Self>,
        principal: &Principal,
        request: ShareHeartbeat,
    ) -> Result<ShareHeartbeatResponse, MemberError> {
        let group = request.group.clone();
        self.authorizer.authorize(principal, Right::Consume, Resource::Group(&group))?;
        for topic in request.topics.iter().flatten() {
            self.authorizer
                .authorize(principal, Right::See, Resource::Topic(topic))
                .map_err(|_| MemberError::HiddenTopic)?;
        }
        self.node.shared_member_view()?;
        let (service, caller) = (Arc::clone(self), principal.clone());
        let is_visible =
            memoize(move |topic| service.authorizer.may_see(&caller, Resource::Topic(topic)));
        let response = self.groups.share_heartbeat(request, Box::new(is_visible)).await?;
        let created = self.create_share_queues(principal, &group, &response.assignment);
        let wait_max = CREATION_WAIT_MAX.min(response.interval);
        tokio::time::timeout(wait_max, created).await.unwrap_or(Ok(()))?;
        Ok(response)
    }

    /// Creates the missing queues of an assignment, and fails if that can never succeed. ShareFetch
    /// creates queues too, but has no error that a client would report.
    async fn create_share_queues(
        &self,
        principal: &Principal,
        group: &str,
        assignment: &ShareAssignment,
    ) -> Result<(), MemberError> {
        let view = self.node.shared_view();
        for topic in assignment.keys().filter_map(|name| view.topics.get(name)) {
            if find_queue(&view, group, topic).is_some()
                || !self.authorizer.is_allowed(
                    principal,
                    Operation::READ,
                    Resource::Topic(&topic.name),
                )
                || self
                    .authorizer
                    .check_share_queue(principal, Operation::READ, group, topic)
                    .is_err()
            {
                continue;
            }
            match self.ensure_share_queue(group, topic).await {
                Err(CallError::Local(error @ BrokerError::Capacity { .. })) => {
                    return Err(JoinRejection::Full(error).into());
                }
                Err(CallError::Local(error)) if error.is_invalid_argument() => {
                    let field = format!("topic '{}'", topic.name);
                    let why = format!("a share group cannot read it: {error}");
                    return Err(BrokerError::InvalidArgument { field, why }.into());
                }
                Err(error) => tracing::debug!(group, %error, "cannot create a queue yet"),
                Ok(_) => {}
            }
        }
        Ok(())
    }

    /// Describes a share group that this node coordinates, without the topics that `principal` may
    /// not see. Requires `see` on the group.
    pub async fn describe_group(
        &self,
        principal: &Principal,
        group: &str,
    ) -> Result<DescribedShareGroup, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Group(group))?;
        let mut described = self.groups.describe_share_group(group).await?;
        let mut is_visible = self.authorizer.topic_filter(principal);
        for member in &mut described.members {
            member.topics.retain(|topic| is_visible(topic));
            member.assignment.retain(|topic, _| is_visible(topic));
        }
        Ok(described)
    }
}
