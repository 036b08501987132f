//! Checks a sequence of administrative changes without making any (ADR 100).
//!
//! Each change passes the permission checks and the validation of its area, and is then applied to
//! a copy of the metadata by the real state machine.

mod access;
mod queues;
mod topics;

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_wire::internal::change_mirror::Change;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{ChangeMirror, MirrorImage, SetMirrorPatterns};
use highwater_wire::v1;
use highwater_wire::v1::dry_run_change::Request;

use super::authorizer::Authorizer;
use super::cluster::ClusterService;
use super::configs::ConfigService;
use super::error::invalid;
use super::mirrors::MirrorService;
use super::queues::QueueService;
use super::schedules::ScheduleService;
use super::shared::Shared;
use super::topics::TopicService;
use super::{CallError, count};
use crate::access::Principal;
use crate::cluster::{DryRun, Node, NodeId, QueueSettings, TopicPatterns, topic_config};
use crate::error::{BrokerError, MirrorErrorKind};

type Settings = BTreeMap<String, String>;

/// Checks changes across all areas.
pub struct DryRunService {
    node: Node,
    authorizer: Arc<Authorizer>,
    cluster: Arc<ClusterService>,
    schedule_service: Arc<ScheduleService>,
    topics: Arc<TopicService>,
    queue_service: Arc<QueueService>,
    configs: Arc<ConfigService>,
    mirrors: Arc<MirrorService>,
}

/// The state of one dry run.
struct Run {
    state: DryRun,
    registers_schemas: bool,
    /// The number of changes that have been applied, which is the position of the current one.
    accepted: u32,
    side_effects: Vec<v1::SideEffect>,
}

impl Run {
    /// Records a side effect of the current change. `None` means that the resource does not exist.
    fn record(
        &mut self,
        resource: &str,
        name: &str,
        before: Option<Settings>,
        after: Option<Settings>,
    ) {
        if before == after {
            return;
        }
        let mut effect = v1::SideEffect {
            change_index: self.accepted,
            resource: resource.to_owned(),
            name: name.to_owned(),
            is_created: before.is_none(),
            is_deleted: after.is_none(),
            ..Default::default()
        };
        let before = before.unwrap_or_default();
        effect.after = after.unwrap_or_default();
        effect.after.retain(|key, value| before.get(key) != Some(&*value));
        effect.before = before;
        effect.before.retain(|key, _| effect.after.contains_key(key));
        self.side_effects.push(effect);
    }
}

impl DryRunService {
    pub(super) fn new(
        shared: &Shared,
        cluster: &Arc<ClusterService>,
        schedule_service: &Arc<ScheduleService>,
        topics: &Arc<TopicService>,
        queue_service: &Arc<QueueService>,
        configs: &Arc<ConfigService>,
        mirrors: &Arc<MirrorService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            authorizer: Arc::clone(&shared.authorizer),
            cluster: Arc::clone(cluster),
            schedule_service: Arc::clone(schedule_service),
            topics: Arc::clone(topics),
            queue_service: Arc::clone(queue_service),
            configs: Arc::clone(configs),
            mirrors: Arc::clone(mirrors),
        })
    }

    /// Checks changes until one is rejected, and returns that error beside the response.
    pub async fn check_changes(
        &self,
        principal: &Principal,
        request: v1::DryRunRequest,
    ) -> Result<(v1::DryRunResponse, Option<CallError>), BrokerError> {
        self.authorizer.check_authenticated(principal)?;
        if request.changes.is_empty() {
            return Err(invalid("changes", "must not be empty"));
        }
        self.node.confirm_metadata().await?;
        let mut run = Run {
            state: DryRun::new(&self.node),
            registers_schemas: request.registers_schemas,
            accepted: 0,
            side_effects: Vec::new(),
        };
        let (changes, mut rejection) = (count(request.changes.len()), None);
        for change in request.changes {
            if let Err(error) = self.check_change(principal, &mut run, change).await {
                rejection = Some(error);
                break;
            }
            run.accepted += 1;
            // Most checks never wait, and a request can have tens of thousands.
            tokio::task::yield_now().await;
        }
        debug_assert_eq!(run.accepted == changes, rejection.is_none());
        if rejection.is_none() {
            run.state.check_open_files(&self.node)?;
        }
        run.side_effects.retain(|effect| effect.change_index < run.accepted);
        let response = v1::DryRunResponse {
            accepted: run.accepted,
            side_effects: run.side_effects,
            mirrors_schemas: run.state.shared_view().mirrors.schema_mirror().is_some(),
            ..Default::default()
        };
        Ok((response, rejection))
    }

    async fn check_change(
        &self,
        principal: &Principal,
        run: &mut Run,
        change: v1::DryRunChange,
    ) -> Result<(), CallError> {
        let checked = match change.request {
            Some(Request::CreateTopic(it)) => self.create_topic(principal, run, it).await,
            Some(Request::UpdateTopic(it)) => self.update_topic(principal, run, it).await,
            Some(Request::SetReplicationFactor(it)) => self.set_replicas(principal, run, it).await,
            Some(Request::DeleteTopic(name)) => self.delete_topic(principal, run, name).await,
            Some(Request::CreateQueue(it)) => self.create_queue(principal, run, it).await,
            Some(Request::UpdateQueue(it)) => self.update_queue(principal, run, it).await,
            Some(Request::DeleteQueue(name)) => self.delete_queue(principal, run, name).await,
            Some(Request::UpdateShareGroup(it)) => {
                return self.update_share_group(principal, run, it).await;
            }
            Some(Request::CreateMirror(it)) => self.create_mirror(principal, run, it).await,
            Some(Request::AlterMirror(it)) => {
                let patterns = TopicPatterns::new(it.patterns)?.as_slice().to_vec();
                let change = Change::SetPatterns(SetMirrorPatterns { patterns });
                self.change_mirror(principal, run, it.name, change).await
            }
            Some(Request::DeleteMirror(name)) => {
                self.change_mirror(principal, run, name, Change::Delete(true)).await
            }
            Some(Request::DeclareSchedule(it)) => {
                let (state, registers_schemas) = (&run.state, run.registers_schemas);
                self.schedule_service
                    .check_declaration(principal, state, it, registers_schemas)
                    .await
            }
            Some(Request::PutUser(it)) => self.put_user(principal, run, it).await,
            Some(Request::RemoveUser(name)) => self.remove_user(principal, run, name).await,
            Some(Request::ChangeRight(it)) => self.change_right(principal, run, it).await,
            Some(Request::CreateAcls(it)) => self.create_acls(principal, run, it.acls).await,
            Some(Request::DeleteAcls(it)) => self.delete_acls(principal, run, it.acls).await,
            Some(Request::SetQuota(it)) => self.set_quota(principal, run, it.quota, None).await,
            Some(Request::SetClientQuota(it)) => {
                let v1::ClientQuota { client_id, quota } = it.quota.unwrap_or_default();
                self.set_quota(principal, run, quota, Some(client_id)).await
            }
            Some(Request::SetAuth(it)) => self.set_auth(principal, run, it.state()).await,
            Some(Request::TopicKey(key)) => topic_config::check_names(&[key]),
            Some(Request::QueueKey(key)) => QueueSettings::defaults("").check_key(&key),
            Some(Request::RemoveNode(it)) => self.remove_node(principal, run, it.node_id).await,
            Some(Request::ReassignPartition(it)) => self.reassign(principal, run, it).await,
            _ => Err(invalid("request", "is missing, or this version does not support it")),
        };
        Ok(checked?)
    }

    async fn remove_node(
        &self,
        principal: &Principal,
        run: &mut Run,
        node_id: NodeId,
    ) -> Result<(), BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        run.state.apply(&node, node.members().removal_command(node_id)?)
    }

    async fn reassign(
        &self,
        principal: &Principal,
        run: &mut Run,
        request: v1::ReassignPartitionRequest,
    ) -> Result<(), BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let v1::ReassignPartitionRequest { topic, partition, node_ids, replace_node_ids } = request;
        let reassign =
            node.placement().reassignment_command(&topic, partition, node_ids, replace_node_ids);
        run.state.apply(&node, reassign.await?)
    }

    async fn create_mirror(
        &self,
        principal: &Principal,
        run: &mut Run,
        request: v1::CreateMirrorRequest,
    ) -> Result<(), BrokerError> {
        let v1::CreateMirrorRequest { name, patterns } = request;
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let (patterns, source_cluster_id, copies_schemas) =
            self.mirrors.validate_new(&name, patterns).await?;
        let image = MirrorImage {
            name,
            patterns: patterns.as_slice().to_vec(),
            source_cluster_id,
            is_discovering: true,
            copies_schemas,
            ..MirrorImage::default()
        };
        run.state.apply(&node, Command::CreateMirror(image))
    }

    async fn change_mirror(
        &self,
        principal: &Principal,
        run: &mut Run,
        name: String,
        change: Change,
    ) -> Result<(), BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let id = run.state.shared_view().mirrors.get(&name).map(|mirror| mirror.id);
        let id = id.ok_or_else(|| MirrorErrorKind::unknown(&name))?;
        let change = ChangeMirror { name, id, change: Some(change) };
        run.state.apply(&node, Command::ChangeMirror(change))
    }
}
