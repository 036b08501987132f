//! Dry runs of changes to topics.

use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{DeleteTopic, UpdateTopic};
use highwater_wire::v1;
use highwater_wire::v1::topic_service_plan_request::Change;

use super::{DryRunService, Run};
use crate::access::Principal;
use crate::access::rights::Operation;
use crate::error::BrokerError;
use crate::service::reject_internal_topic;

impl DryRunService {
    pub(super) async fn create_topic(
        &self,
        principal: &Principal,
        run: &mut Run,
        request: v1::TopicServiceCreateRequest,
    ) -> Result<(), BrokerError> {
        let (topic, _) = self.topics.plan(principal, Change::Create(request)).await?;
        let v1::TopicSummary { name, partitions, replication_factor, config, .. } = topic;
        run.state.create_topic(&self.node, &name, partitions, replication_factor, config)
    }

    pub(super) async fn update_topic(
        &self,
        principal: &Principal,
        run: &mut Run,
        mut request: v1::TopicServiceUpdateRequest,
    ) -> Result<(), BrokerError> {
        self.topics.begin_update(principal, request.clone()).await?;
        reject_internal_topic(&request.name)?;
        let before = run.state.topic(&request.name)?;
        self.topics.check_update_of(&before, &mut request)?;
        let v1::TopicServiceUpdateRequest { name, set, unset, partitions } = request;
        let update = UpdateTopic { name, set, unset, id: before.id.clone() };
        run.state.apply(&self.node, Command::UpdateTopic(update))?;
        if partitions > 0 {
            run.state.add_partitions(&self.node, &before, partitions)?;
        }
        Ok(())
    }

    pub(super) async fn set_replicas(
        &self,
        principal: &Principal,
        run: &mut Run,
        request: v1::SetReplicationFactorRequest,
    ) -> Result<(), BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        run.state.set_replication_factor(&node, &request.topic, request.replication_factor)
    }

    pub(super) async fn delete_topic(
        &self,
        principal: &Principal,
        run: &mut Run,
        name: String,
    ) -> Result<(), BrokerError> {
        let operations = [Operation::DELETE, Operation::DESCRIBE];
        let grant =
            self.authorizer.authorize_on_topic_or_cluster(principal, &operations, &name).await?;
        reject_internal_topic(&name)?;
        let (id, before) = (run.state.topic(&name)?.id.clone(), run.state.shared_view());
        run.state.apply(&grant.node, Command::DeleteTopic(DeleteTopic { name, id: id.clone() }))?;
        for queue in before.queues.of_topic(&id) {
            self.record_queue(principal, run, queue);
        }
        Ok(())
    }
}
