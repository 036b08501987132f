//! What a backup needs for a cut in which transactions are whole (ADR 25).

mod capacity;
mod visibility;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::internal::forwarded_request::Call;
use highwater_wire::v1;

use super::authorizer::Authorizer;
use super::forwarding::Forwarding;
use super::groups::GroupService;
use super::shared::Shared;
use super::{CallError, run_blocking, wire_offset};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::Node;
use crate::config::Config;
use crate::env::Tasks;
use crate::error::BrokerError;
use crate::transactions::Transactions;

/// The most open and aborted transactions in a cut, which keeps a response below 4 MiB.
const UNCOMMITTED_MAX: usize = 100_000;

/// Takes a backup's cut, and checks the capacity for a restore.
pub struct BackupService {
    node: Node,
    tasks: Tasks,
    config: Arc<Config>,
    transactions: Transactions,
    authorizer: Arc<Authorizer>,
    group_service: Arc<GroupService>,
}

impl BackupService {
    pub(super) fn new(shared: &Shared, group_service: &Arc<GroupService>) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            tasks: shared.tasks.clone(),
            config: Arc::clone(&shared.config),
            transactions: shared.transactions.clone(),
            authorizer: Arc::clone(&shared.authorizer),
            group_service: Arc::clone(group_service),
        })
    }

    /// Pauses a coordinator. That delays every user, so it requires `admin cluster`.
    pub async fn pause_commits(
        &self,
        principal: &Principal,
        request: v1::PauseCommitsRequest,
        timeout: Option<Duration>,
    ) -> Result<v1::PauseCommitsResponse, CallError> {
        self.authorizer.authorize_admin(principal, Operation::ALTER, Resource::Cluster).await?;
        let local = || self.transactions.pause_commits(request);
        let call = Call::PauseCommits(request);
        Forwarding::repeatable(&self.node, timeout).call(call, local).await
    }

    pub async fn resume_commits(
        &self,
        principal: &Principal,
        request: v1::ResumeCommitsRequest,
        timeout: Option<Duration>,
    ) -> Result<v1::ResumeCommitsResponse, CallError> {
        self.authorizer.authorize_admin(principal, Operation::ALTER, Resource::Cluster).await?;
        let local = || self.transactions.resume_commits(request);
        let call = Call::ResumeCommits(request);
        Forwarding::repeatable(&self.node, timeout).call(call, local).await
    }

    /// Describes the committed records of a partition. Requires `consume` on the topic.
    pub async fn partition_cut(
        &self,
        principal: &Principal,
        request: v1::GetPartitionCutRequest,
        timeout: Option<Duration>,
    ) -> Result<v1::GetPartitionCutResponse, CallError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Topic(&request.topic))?;
        let local = || self.partition_cut_here(&request);
        let call = Call::GetPartitionCut(request.clone());
        Forwarding::repeatable(&self.node, timeout).call(call, local).await
    }

    /// Describes the committed records of a partition that this node leads.
    pub async fn partition_cut_here(
        &self,
        request: &v1::GetPartitionCutRequest,
    ) -> Result<v1::GetPartitionCutResponse, BrokerError> {
        let route = || self.node.route(&request.topic, &request.topic_id, request.partition);
        if !matches!(route(), Ok(_) | Err(BrokerError::NotLeader { .. })) {
            // Another node may only just have created the partition.
            self.node.confirm_metadata().await?;
        }
        let (_, handle) = route()?;
        let cut = handle.read_index().await?;
        let (stable, end) = (cut.stable_offset, cut.high_watermark);
        let mut uncommitted = Vec::new();
        if stable < end {
            // In this order, a transaction that is aborted meanwhile is in at least one list.
            let open = handle.open_transactions_since(&cut).await;
            let later = handle.read_index().await?;
            if later.term != cut.term {
                return Err(BrokerError::NotLeader { leader: None });
            }
            let aborted = move || {
                handle.aborted_transactions(stable..end, &later).map_err(|error| {
                    BrokerError::NotReady { why: format!("cannot list aborted events: {error}") }
                })
            };
            uncommitted =
                run_blocking(&self.tasks, "listing aborted transactions", aborted).await?;
            let open = open.into_iter().filter(|it| it.first_offset < end);
            uncommitted.extend(open.map(|it| (it.producer.id, it.first_offset..end)));
        }
        if uncommitted.len() > UNCOMMITTED_MAX {
            let what = "the number of aborted transactions after an open one";
            return Err(BrokerError::Overloaded { what, limit: UNCOMMITTED_MAX.to_string() });
        }
        let to_wire = |(producer_id, Range { start, end })| v1::UncommittedRange {
            producer_id,
            start: wire_offset(start),
            end: wire_offset(end),
        };
        Ok(v1::GetPartitionCutResponse {
            log_start_offset: wire_offset(cut.log_start_offset),
            stable_offset: wire_offset(stable),
            high_watermark: wire_offset(end),
            uncommitted: uncommitted.into_iter().map(to_wire).collect(),
            leader_epoch: cut.term,
        })
    }
}
