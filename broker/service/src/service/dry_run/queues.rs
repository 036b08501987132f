//! Dry runs of changes to queues and share groups.

use std::sync::Arc;

use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{DeleteQueue, SetGroupConfig, UpdateQueue};
use highwater_wire::v1;

use super::{DryRunService, Run};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource};
use crate::cluster::QueueView;
use crate::error::{BrokerError, QueueErrorKind};
use crate::queues::{dead_letter_replicas, dead_letter_topic_config};
use crate::service::queues::DeadLetterRole;
use crate::service::queues::definitions::CheckedUpdate;
use crate::service::{CallError, replication_factor};

fn find(run: &Run, name: &str) -> Result<Arc<QueueView>, BrokerError> {
    run.state.shared_view().queues.get(name).cloned().ok_or_else(|| QueueErrorKind::unknown(name))
}

impl DryRunService {
    pub(super) async fn create_queue(
        &self,
        principal: &Principal,
        run: &mut Run,
        request: v1::QueueServiceCreateRequest,
    ) -> Result<(), BrokerError> {
        let node = self.queue_service.authorize_creation(principal, &request).await?;
        let mut requested = self.queue_service.requested_queue(&request)?;
        self.queue_service.authorize_retention(principal, &requested)?;
        let source = run.state.topic(&requested.topic);
        if source.is_err() && run.state.shared_view().mirrors.reserves(&requested.topic) {
            // A mirror creates the topic later, with settings that are not known yet.
            return self.create_letter_topic(principal, run, &requested).await;
        }
        requested.topic_id.clone_from(&source?.id);
        self.create_letter_topic(principal, run, &requested).await?;
        run.state.apply(&node, Command::CreateQueue(requested.to_image()))?;
        // The configuration of a share group overrides the settings of its new queue.
        self.record_queue(principal, run, &requested);

        Ok(())
    }

    pub(super) async fn update_queue(
        &self,
        principal: &Principal,
        run: &mut Run,
        request: v1::QueueServiceUpdateRequest,
    ) -> Result<(), BrokerError> {
        let node = self.queue_service.authorize_update(principal, &request).await?;
        let v1::QueueServiceUpdateRequest { name, mut set, unset, .. } = request;
        let before = find(run, &name)?;
        let CheckedUpdate { after, role, .. } =
            self.queue_service.check_update(principal, &before, &set, &unset)?;
        if role == Some(DeadLetterRole::Owner) {
            self.create_letter_topic(principal, run, &after).await?;
        }
        set.iter_mut().for_each(|(key, value)| value.clone_from(&after.overrides[key]));
        let update = UpdateQueue { name, id: before.id, set, unset, ..UpdateQueue::default() };
        run.state.apply(&node, Command::UpdateQueue(update))?;

        Ok(())
    }

    pub(super) async fn delete_queue(
        &self,
        principal: &Principal,
        run: &mut Run,
        name: String,
    ) -> Result<(), BrokerError> {
        let resource = Resource::Queue(&name);
        let node = self.authorizer.authorize_admin(principal, Operation::DELETE, resource).await?;
        let id = find(run, &name)?.id;
        run.state.apply(&node, Command::DeleteQueue(DeleteQueue { name, id }))
    }

    pub(super) async fn update_share_group(
        &self,
        principal: &Principal,
        run: &mut Run,
        mut request: v1::ShareGroupServiceUpdateConfigRequest,
    ) -> Result<(), CallError> {
        request.validate_only = true;
        self.configs.update_group_config(principal, request.clone()).await?;
        let v1::ShareGroupServiceUpdateConfigRequest { group, set, unset, .. } = request;
        let before = run.state.shared_view();
        let change = SetGroupConfig { group: group.clone(), set, unset, dead_letter_users: None };
        run.state.apply(&self.node, Command::SetGroupConfig(change))?;
        for queue in before.queues.of_share_group(&group) {
            self.record_queue(principal, run, queue);
        }
        Ok(())
    }

    /// Records how the current change has altered or deleted a queue.
    pub(super) fn record_queue(&self, principal: &Principal, run: &mut Run, before: &QueueView) {
        if self.authorizer.may_see(principal, Resource::Queue(&before.name)) {
            let after = find(run, &before.name).ok().map(|queue| queue.settings.to_map());
            run.record("queue", &before.name, Some(before.settings.to_map()), after);
        }
    }

    /// Creates a queue's dead-letter topic, if it needs one that does not exist.
    async fn create_letter_topic(
        &self,
        principal: &Principal,
        run: &mut Run,
        queue: &QueueView,
    ) -> Result<(), BrokerError> {
        self.queue_service.prepare_dead_letter_topic(principal, queue, true).await?;
        let target = queue.settings.dead_letter_target();
        let Some(name) = target.filter(|name| run.state.topic(name).is_err()) else {
            return Ok(());
        };
        let source = run.state.topic(&queue.topic).ok();
        let config = dead_letter_topic_config(source.as_deref());
        let view = run.state.shared_view();
        let replicas = source.map_or(0, |it| dead_letter_replicas(&self.node, &view, name, &it));
        run.state.create_topic(&self.node, name, 1, replicas, config.clone())?;
        let mut shown = config;
        let replicas = replication_factor(&*run.state.topic(name)?);
        shown.insert("partitions".to_owned(), 1.to_string());
        shown.insert("replicas".to_owned(), replicas.to_string());
        run.record("topic", name, None, Some(shown));
        Ok(())
    }
}
