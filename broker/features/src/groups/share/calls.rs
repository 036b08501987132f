//! Routes the requests for a share group to its coordinator.

use super::super::commands::{Command, ResponseSender};
use super::super::consumer_protocol::{JOIN_EPOCH, LEAVE_EPOCH, MemberError, TopicFilter};
use super::super::coordinator::{
    Groups, check_group_name, check_member_id, check_name, truncate_client_id,
};
use super::{DescribedShareGroup, ShareHeartbeat, ShareHeartbeatResponse};
use crate::coordinator::call;
use crate::error::BrokerError;

/// A request for a share group.
pub(in crate::groups) enum ShareCall {
    Heartbeat {
        request: Box<ShareHeartbeat>,
        is_visible: TopicFilter,
        reply_to: ResponseSender<Result<ShareHeartbeatResponse, MemberError>>,
    },
    Describe {
        reply_to: ResponseSender<DescribedShareGroup>,
    },
    CheckEmpty {
        may_create: bool,
        reply_to: ResponseSender<()>,
    },
}

impl Groups {
    /// Handles a heartbeat of a share group's member. Its assignment covers only the topics that
    /// `is_visible` accepts.
    pub async fn share_heartbeat(
        &self,
        mut request: ShareHeartbeat,
        is_visible: TopicFilter,
    ) -> Result<ShareHeartbeatResponse, MemberError> {
        check_heartbeat(&request)?;
        truncate_client_id(&mut request.client_id);
        let (group, request) = (request.group.clone(), Box::new(request));
        self.call_share(&group, |reply_to| ShareCall::Heartbeat { request, is_visible, reply_to })
            .await?
    }

    pub async fn describe_share_group(
        &self,
        group: &str,
    ) -> Result<DescribedShareGroup, BrokerError> {
        self.call_share(group, |reply_to| ShareCall::Describe { reply_to }).await
    }

    /// Fails unless a share group of this name exists and has no members. With `may_create`, a
    /// missing group is created.
    pub async fn check_share_group_is_empty(
        &self,
        group: &str,
        may_create: bool,
    ) -> Result<(), BrokerError> {
        self.call_share(group, |reply_to| ShareCall::CheckEmpty { may_create, reply_to }).await
    }

    async fn call_share<T>(
        &self,
        group: &str,
        request: impl FnOnce(ResponseSender<T>) -> ShareCall,
    ) -> Result<T, BrokerError> {
        check_group_name(group)?;
        let commands = self.coordinators().queue_for(group).await?;
        let group = group.to_owned();
        call(&commands, |reply_to| Command::Share { group, call: request(reply_to) }).await
    }
}

fn check_heartbeat(request: &ShareHeartbeat) -> Result<(), BrokerError> {
    check_member_id(&request.member_id)?;
    request.rack.iter().try_for_each(|rack| check_name("rack_id", rack))?;
    let has_topics = request.topics.as_ref().is_some_and(|topics| !topics.is_empty());
    let (field, why) = match request.epoch {
        JOIN_EPOCH if !has_topics => ("subscribed_topic_names", "must be set when a member joins"),
        LEAVE_EPOCH.. => return Ok(()),
        _ => ("member_epoch", "must be -1 to leave, 0 to join, or the member's epoch"),
    };
    Err(BrokerError::InvalidArgument { field: field.to_owned(), why: why.to_owned() })
}
