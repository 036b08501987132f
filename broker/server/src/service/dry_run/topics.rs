//! Dry runs of changes to topics, and of the extensions of dead-letter topics that follow them.

use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{DeleteTopic, UpdateTopic};
use highwater_wire::v1;
use highwater_wire::v1::topic_service_plan_request::Change;

use super::{DryRunService, Run, Settings};
use crate::access::Principal;
use crate::access::rights::Operation;
use crate::cluster::{QueueView, topic_config};
use crate::error::BrokerError;
use crate::service::reject_internal_topic;
use crate::service::topics::dead_letter_retention::{keeps_longer, retention_shortfall};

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
        let update = UpdateTopic { name: name.clone(), set, unset, id: before.id.clone() };
        run.state.apply(&self.node, Command::UpdateTopic(update))?;
        if partitions > 0 {
            run.state.add_partitions(&self.node, &before, partitions)?;
        }
        let after = run.state.topic(&name)?;
        if !keeps_longer(&after, &before) {
            return Ok(());
        }
        for queue in run.state.shared_view().queues.of_topic(&after.id) {
            self.retain_letters(principal, run, queue);
        }
        for letters in self.topics.letter_topics_of_groups(principal, &after).await {
            if let Ok(letters) = run.state.topic(&letters) {
                self.extend(principal, run, &letters.name, retention_shortfall(&after, &letters));
            }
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

    /// Extends the retention of a queue's dead-letter topic, if the real change would.
    pub(super) fn retain_letters(&self, principal: &Principal, run: &mut Run, queue: &QueueView) {
        let view = run.state.shared_view();
        if let Some((name, set)) = self.topics.letter_extension(&view, Some(principal), queue) {
            self.extend(principal, run, name, set);
        }
    }

    /// Like the real extension, this may fail without failing the change that causes it.
    fn extend(&self, principal: &Principal, run: &mut Run, name: &str, set: Settings) {
        let Ok(topic) = run.state.topic(name) else { return };
        let before = topic_config::complete(&topic.config);
        let after = topic_config::changed(&before, &set, &[]);
        let update =
            UpdateTopic { name: name.to_owned(), set, unset: Vec::new(), id: topic.id.clone() };
        if run.state.apply(&self.node, Command::UpdateTopic(update)).is_ok()
            && self.authorizer.may_see_config(principal, name)
        {
            run.record("topic", name, Some(before), Some(after));
        }
    }
}
