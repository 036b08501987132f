//! Executes the requests for share groups, which have the same namespace as consumer groups.

use super::super::consumer_protocol::{JOIN_EPOCH, JoinRejection, MemberError, TopicFilter};
use super::super::context::Context;
use super::super::records;
use super::super::share::{ShareCall, ShareGroup, ShareHeartbeat, ShareHeartbeatResponse};
use super::Shard;
use crate::error::{Argument, BrokerError};

impl Shard {
    pub(super) fn handle_share(&mut self, group: String, call: ShareCall) {
        match call {
            ShareCall::Heartbeat { request, is_visible, reply_to } => {
                let response = self.share_heartbeat(&group, *request, is_visible);
                if let Err(MemberError::Rejected(JoinRejection::Full(limit))) = &response {
                    self.record_rejected_join(&group, limit);
                }
                self.respond(reply_to, Ok(response));
            }
            ShareCall::Describe { reply_to } => {
                let described = self.share_group(&group).map(|it| it.describe(&*self.view));
                self.respond(reply_to, described);
            }
            ShareCall::CheckEmpty { may_create, reply_to } => {
                let created = if may_create { self.create_share_group(&group) } else { Ok(()) };
                let result = created.and_then(|()| self.check_share_group_is_empty(&group));
                self.respond(reply_to, result);
            }
        }
    }

    fn share_heartbeat(
        &mut self,
        name: &str,
        request: ShareHeartbeat,
        is_visible: TopicFilter,
    ) -> Result<ShareHeartbeatResponse, MemberError> {
        if request.epoch == JOIN_EPOCH {
            self.create_share_group(name).map_err(|error| match error {
                error if error.is_at_limit() => MemberError::Rejected(JoinRejection::Full(error)),
                error => error.into(),
            })?;
        }
        let context = Context { name, now: self.now(), catalog: &*self.view };
        let Some(group) = self.share_groups.get_mut(name) else {
            return Err(self.missing_share_group(name).into());
        };
        let limits = (&self.view.group_config(name), self.deps.options.members_max);
        group.heartbeat(context, request, is_visible, limits, &mut self.output.records)
    }

    fn share_group(&self, name: &str) -> Result<&ShareGroup, BrokerError> {
        self.share_groups.get(name).ok_or_else(|| self.missing_share_group(name))
    }

    fn missing_share_group(&self, name: &str) -> BrokerError {
        match self.groups.contains_key(name) {
            true => Argument::GroupType
                .error(format!("'{name}' is a consumer group, not a share group")),
            false => BrokerError::UnknownGroup { group: name.to_owned() },
        }
    }

    /// Creates a share group unless it exists.
    fn create_share_group(&mut self, name: &str) -> Result<(), BrokerError> {
        match self.share_group(name).map(drop) {
            Err(BrokerError::UnknownGroup { .. }) => self.check_group_count()?,
            found => return found,
        }
        let group = ShareGroup::default();
        self.output.records.push(group.record(name));
        self.share_groups.insert(name.to_owned(), group);
        Ok(())
    }

    fn check_share_group_is_empty(&self, name: &str) -> Result<(), BrokerError> {
        match self.share_group(name)?.members() {
            0 => Ok(()),
            members => Err(BrokerError::GroupNotEmpty { group: name.to_owned(), members }),
        }
    }

    /// Rejects a request for a consumer group if a share group has the name.
    pub(super) fn check_not_share_group(&self, name: &str) -> Result<(), BrokerError> {
        if !self.share_groups.contains_key(name) {
            return Ok(());
        }
        Err(Argument::GroupType.error(format!(
            "'{name}' is a share group, not a consumer group; 'broker-cli queue list' shows its queues"
        )))
    }

    pub(super) fn delete_share_group(&mut self, name: &str) -> Result<(), BrokerError> {
        self.check_share_group_is_empty(name)?;
        self.share_groups.remove(name);
        self.output.records.push(records::share_group(name, None));
        Ok(())
    }

    /// Processes session timeouts. As in Kafka, an empty share group never expires.
    pub(super) fn tick_share_groups(&mut self) {
        let now = self.now();
        for (name, group) in self.share_groups.iter_mut().filter(|(_, group)| group.due <= now) {
            let session_timeout = self.view.group_config(name).session_timeout();
            group.tick(name, now, session_timeout, &mut self.output.records);
        }
    }
}
