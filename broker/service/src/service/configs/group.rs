//! The configuration of groups, which can be set before the group exists.

use std::time::Duration;

use highwater_wire::internal::SetGroupConfig;
use highwater_wire::v1;

use super::{ConfigChange, ConfigService, Setting};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::GroupConfig;
use crate::cluster::group_config::DEAD_LETTER_TOPIC;
use crate::error::BrokerError;
use crate::groups::check_group_name;
use crate::service::CallError;
use crate::service::queues::DeadLetterRole;
use crate::service::queues::risks::{MessageCount, Risk, risks};

/// The most configurations in one response.
const PAGE_MAX: usize = 1_000;

impl ConfigService {
    /// Returns one page of the configurations that the caller may read.
    pub fn list_group_configs(
        &self,
        principal: &Principal,
        after: &str,
    ) -> Result<v1::ShareGroupServiceListConfigsResponse, CallError> {
        self.authorizer.check_authenticated(principal)?;
        let view = self.node.shared_member_view()?;
        let may_read = |resource| {
            let operation = self.config_operation(principal, Right::See, resource);
            self.authorizer.is_allowed(principal, operation, resource)
        };
        let mut groups = view
            .configured_groups()
            .filter(|group| group.as_str() > after && may_read(Resource::Group(group.as_str())));
        let configs = groups.by_ref().take(PAGE_MAX).map(|group| v1::ShareGroupConfig {
            group: group.clone(),
            config: view.group_config(group).overrides(),
        });
        let configs = configs.collect();
        Ok(v1::ShareGroupServiceListConfigsResponse { configs, has_more: groups.next().is_some() })
    }

    pub async fn update_group_config(
        &self,
        principal: &Principal,
        request: v1::ShareGroupServiceUpdateConfigRequest,
    ) -> Result<v1::ShareGroupServiceUpdateConfigResponse, CallError> {
        let v1::ShareGroupServiceUpdateConfigRequest { group, set, unset, validate_only } = request;
        self.node.shared_member_view()?;
        let change = ConfigChange { set, unset, ..ConfigChange::default() };
        let changed = self.alter_group_config(principal, &group, change, validate_only).await?;
        Ok(v1::ShareGroupServiceUpdateConfigResponse { config: changed.overrides() })
    }

    pub(super) fn group_settings(&self, group: &str) -> Result<Vec<Setting>, BrokerError> {
        check_group_name(group)?;
        Ok(self
            .node
            .shared_member_view()?
            .group_config(group)
            .settings(self.consumer_timeout(), self.node.feature_level()))
    }

    fn consumer_timeout(&self) -> Duration {
        self.config.to_group_options().consumer_session_timeout
    }

    /// Returns the changed configuration. Requires ALTER_CONFIGS or `admin` on the group.
    pub(super) async fn alter_group_config(
        &self,
        principal: &Principal,
        group: &str,
        change: ConfigChange,
        validate_only: bool,
    ) -> Result<GroupConfig, BrokerError> {
        let resource = Resource::Group(group);
        let checked = self.config_operation(principal, Right::Admin, resource);
        let node = self.authorizer.authorize_admin(principal, checked, resource).await?;
        // `authorize_admin` may have brought a new deny rule into this node's metadata.
        let operation = self.config_operation(principal, Right::Admin, resource);
        if operation != checked {
            self.authorizer.authorize_operation(principal, operation, resource, Right::Admin)?;
        }
        check_group_name(group)?;
        let ConfigChange { set, mut unset, list_changes, is_replacement } = change;
        if let Some(change) = list_changes.first() {
            return Err(change.not_a_list());
        }
        if is_replacement {
            unset = GroupConfig::key_names().map(str::to_owned).collect();
        }
        let mut change =
            SetGroupConfig { group: group.to_owned(), set, unset, dead_letter_users: None };
        // The change may depend on one that was just made through another node.
        node.confirm_metadata().await?;
        let current = node.shared_view().group_config(group);
        let changed = current.changed(&change)?;
        changed.check_consumer_interval(self.consumer_timeout())?;
        let role = self.authorize_group_queues(principal, &change, &current, &changed)?;
        change.dead_letter_users = role.map(|role| role.given_to(principal));
        if !validate_only {
            let description = format!("set {:?}, unset {:?}", change.set, change.unset);
            let losses = Box::pin(self.queue_losses(&change, &changed)).await;
            node.set_group_config(change).await?;
            for (queue, risk, count) in losses {
                count.log_loss(&queue, &format!("a group's new configuration {}", risk.effect()));
            }
            self.authorizer.audit_change(
                principal,
                format!("configuration of group '{group}'"),
                description,
            );
        }
        Ok(changed)
    }

    /// Counts what a change destroys in the group's queues. Each loss has its queue's name.
    async fn queue_losses(
        &self,
        change: &SetGroupConfig,
        changed: &GroupConfig,
    ) -> Vec<(String, Risk, MessageCount)> {
        let settings = changed
            .queue_settings_for(change.set.keys().chain(&change.unset), self.node.feature_level());
        let view = self.node.shared_view();
        let mut losses = Vec::new();
        for queue in Vec::from_iter(view.queues.of_share_group(&change.group)) {
            let Ok(updated) = queue.updated(&settings, &[]) else { continue };
            for risk in risks(&queue.settings, &updated.settings) {
                let count = self.queue_service.count_at_risk(queue, &updated.settings, risk).await;
                losses.push((queue.name.clone(), risk, count));
            }
        }
        losses
    }

    /// Authorizes what a change does to the group's queues and their dead letters. A topic that the
    /// group reads only later is checked when one of its messages fails.
    fn authorize_group_queues(
        &self,
        principal: &Principal,
        change: &SetGroupConfig,
        current: &GroupConfig,
        changed: &GroupConfig,
    ) -> Result<Option<DeadLetterRole>, BrokerError> {
        let keys = || change.set.keys().chain(&change.unset);
        let settings = changed.queue_settings_for(keys(), self.node.feature_level());
        // Adding the records' contents discloses as much as choosing the topic does.
        let starts_copying = changed.copies_records() && !current.copies_records();
        if settings.is_empty() && !starts_copying {
            return Ok(None);
        }
        let (target, before) = (
            changed.dead_letter_topic(),
            current.queue_settings_for(keys(), self.node.feature_level()),
        );
        let chooses_topic = starts_copying || change.set.contains_key(DEAD_LETTER_TOPIC);
        let mut role = match target.filter(|_| chooses_topic) {
            Some(topic) => {
                self.authorizer.authorize(principal, Right::Publish, Resource::Topic(topic))?;
                Some(DeadLetterRole::Owner)
            }
            None => self
                .queue_service
                .edits_dead_letters(principal, target, &before, &settings)
                .then_some(DeadLetterRole::Editor),
        };
        for queue in self.node.shared_view().queues.of_share_group(&change.group) {
            let hide = |error| self.authorizer.hide_topic(principal, &queue.topic, error);
            self.authorizer
                .check_queue_not_denied(principal, Operation::ALTER, &queue.name)
                .map_err(hide)?;
            // `queue alter` may have given the queue other settings than the group's. If those
            // conflict with the change, the metadata group rejects it.
            let updated = queue.updated(&settings, &[]).map(|it| it.settings);
            let edits = updated.is_ok_and(|new| {
                let (old, target) = (queue.settings.to_map(), new.dead_letter_target());
                self.queue_service.edits_dead_letters(principal, target, &old, &new.to_map())
            });
            if edits || starts_copying || role == Some(DeadLetterRole::Owner) {
                self.authorizer
                    .authorize(principal, Right::Consume, Resource::Topic(&queue.topic))
                    .map_err(hide)?;
                role = role.or(Some(DeadLetterRole::Editor));
            }
        }
        Ok(role)
    }
}
