//! Tests the object store from every node, and reports the state of tiered partitions.

mod check;
mod owner;
mod scrubs;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use highwater_wire::internal::{CallRemoteRequest, CallRemoteResponse, RemoteCall};
use highwater_wire::v1;

use super::authorizer::Authorizer;
use super::shared::Shared;
use crate::access::{Principal, Resource, Right};
use crate::cluster::peer::PeerCalls;
use crate::cluster::topic_config::TieringConfig;
use crate::cluster::{Node, NodeId};
use crate::env::Clock;
use crate::error::BrokerError;
use crate::tiering::{NOT_OWNER, Tiering};

/// How long a node has to respond, in addition to the time of a check.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The longest that a request scrubs.
const SCRUB_TIMEOUT: Duration = Duration::from_secs(8);
/// The most damaged or failed partitions that a node reports to health.
const TROUBLED_SCRUBS_MAX: usize = 500;
/// Replaces an error, which can name the store.
const HIDDEN_ERROR: &str = "the last attempt failed; details require 'see cluster'";

/// Diagnoses tiered storage.
pub struct RemoteService {
    node: Node,
    calls: Arc<dyn PeerCalls>,
    clock: Arc<dyn Clock>,
    tiering: Tiering,
    authorizer: Arc<Authorizer>,
}

impl RemoteService {
    pub(super) fn new(shared: &Shared) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            calls: Arc::clone(&shared.calls),
            clock: Arc::clone(&shared.clock),
            tiering: shared.tiering.clone(),
            authorizer: Arc::clone(&shared.authorizer),
        })
    }

    /// Describes the partitions of a tiered topic, or of all that `principal` may see if `topic` is
    /// empty. Anything that names the store requires `see cluster`.
    pub async fn status(
        &self,
        principal: &Principal,
        topic: &str,
    ) -> Result<v1::GetRemoteStatusResponse, BrokerError> {
        let view = self.node.shared_member_view()?;
        if !topic.is_empty() {
            self.authorizer.authorize(principal, Right::See, Resource::Topic(topic))?;
            self.node.topic(topic, "")?;
            if !view.tiering.was_tiered(topic) {
                return Ok(v1::GetRemoteStatusResponse::default());
            }
        }
        let request = CallRemoteRequest { topic: topic.to_owned(), ..Default::default() };
        let (mut status, _) = self.gather(&request).await;
        let tiered = view.tiering.topics().filter_map(|name| view.topics.get(name));
        // Whether tiering is on, for each topic that the caller may see.
        let mut visible = BTreeMap::new();
        for found in tiered.filter(|it| topic.is_empty() || it.name == topic) {
            if self.authorizer.may_see(principal, Resource::Topic(&found.name)) {
                visible.insert(found.name.as_str(), TieringConfig::read(&found.config).is_enabled);
            }
            // These rows remain for the partitions that no leader has reported.
            status.partitions.extend((0..).take(found.partitions.len()).map(|partition| {
                let topic = found.name.clone();
                v1::RemotePartitionStatus { topic, partition, ..Default::default() }
            }));
        }
        status.partitions.retain(|it| {
            visible.get(it.topic.as_str()).is_some_and(|is_on| *is_on || it.remote_bytes > 0)
        });
        status.partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        status.partitions.dedup_by(|a, b| a.topic == b.topic && a.partition == b.partition);
        if self.authorizer.may_see(principal, Resource::Cluster) {
            status.deleted_topic_ids = view.tiering.deleted().map(|it| it.0.to_owned()).collect();
            if view.tiering.ownership().lost_to.is_some() {
                let (node_id, message) = (self.node.id(), NOT_OWNER.to_owned());
                status.problems.insert(0, v1::RemoteNodeProblem { node_id, message });
            }
            return Ok(status);
        }
        for failed in status.partitions.iter_mut().filter(|it| !it.error.is_empty()) {
            failed.error = HIDDEN_ERROR.to_owned();
        }
        Ok(v1::GetRemoteStatusResponse { partitions: status.partitions, ..Default::default() })
    }

    /// Returns the stalled partitions, oldest first, and the nodes' problems. Also returns the
    /// scrubs that have found damage or have failed.
    pub(in crate::service) async fn troubles(
        &self,
    ) -> (v1::GetRemoteStatusResponse, Vec<v1::PartitionScrub>) {
        let request = CallRemoteRequest { only_stalled: true, ..Default::default() };
        let (mut status, scrubs) = self.gather(&request).await;
        status.partitions.sort_by_key(|it| Reverse(it.pending_age_ms));
        (status, scrubs)
    }

    /// Handles `NodeService.CallRemote`.
    pub async fn call_here(&self, request: CallRemoteRequest) -> CallRemoteResponse {
        if request.check {
            return self.tiering.check(request.check_id).await;
        }
        let (tiering, mut response) = (&self.tiering, CallRemoteResponse::default());
        match request.call() {
            RemoteCall::Unspecified => {
                response.status = Some(tiering.status(&request.topic, request.only_stalled));
                if request.only_stalled {
                    response.scrubs = tiering.scrubs(&[]);
                    response.scrubs.retain(|it| !it.damage.is_empty() || !it.error.is_empty());
                    response.scrubs.sort_by_key(|it| Reverse(it.damaged_objects));
                    response.scrubs.truncate(TROUBLED_SCRUBS_MAX);
                }
            }
            RemoteCall::FindProbes => {
                response = tiering.find_probes(request.check_id, &request.probe_node_ids).await;
            }
            RemoteCall::DeleteProbe => {
                if let Err(error) = tiering.delete_probe(request.check_id).await {
                    response.error = error.message;
                }
            }
            RemoteCall::ListScrubs => response.scrubs = tiering.scrubs(&request.topics),
            call @ (RemoteCall::Scrub | RemoteCall::ScrubWithChecksums) => {
                let limit = Duration::from_millis(request.wait_ms.into()).min(SCRUB_TIMEOUT);
                let reads_checksums = call == RemoteCall::ScrubWithChecksums;
                let unfinished = tiering.scrub(&request.topics, reads_checksums, limit).await;
                response.unfinished_scrubs = unfinished as u64;
                response.scrubs = tiering.scrubs(&request.topics);
            }
        }
        response
    }

    pub fn lacks_store(&self) -> bool {
        self.tiering.lacks_store()
    }

    /// Merges the nodes' reports. A cluster that has never tiered a topic sends no requests.
    async fn gather(
        &self,
        request: &CallRemoteRequest,
    ) -> (v1::GetRemoteStatusResponse, Vec<v1::PartitionScrub>) {
        let view = self.node.shared_view();
        let url = view.tiering.url().or(self.tiering.url()).unwrap_or_default().to_owned();
        let mut merged = v1::GetRemoteStatusResponse { url, ..Default::default() };
        if view.tiering.url().is_none() && view.tiering.topics().next().is_none() {
            return (merged, Vec::new());
        }
        let mut all_scrubs = Vec::new();
        for (node, response) in self.call_all(request, RESPONSE_TIMEOUT).await {
            let Ok(CallRemoteResponse { status: Some(status), scrubs, .. }) = response else {
                merged.silent_node_ids.push(node);
                continue;
            };
            merged.partitions.extend(status.partitions);
            merged.problems.extend(status.problems);
            merged.unknown_topic_ids.extend(status.unknown_topic_ids);
            all_scrubs.extend(scrubs);
        }
        (merged, all_scrubs)
    }

    async fn call_all(
        &self,
        request: &CallRemoteRequest,
        timeout: Duration,
    ) -> Vec<(NodeId, Result<CallRemoteResponse, String>)> {
        let nodes: Vec<NodeId> = self.node.shared_view().nodes.keys().copied().collect();
        self.call_each(&nodes, request, timeout).await
    }

    async fn call_each(
        &self,
        nodes: &[NodeId],
        request: &CallRemoteRequest,
        timeout: Duration,
    ) -> Vec<(NodeId, Result<CallRemoteResponse, String>)> {
        let calls = nodes.iter().copied().map(|node| async move {
            let result = match tokio::time::timeout(timeout, self.call(node, request.clone())).await
            {
                Ok(Ok(response)) if !response.error.is_empty() => Err(response.error),
                Ok(result) => result,
                Err(_) => Err(format!("no response within {timeout:.1?}")),
            };
            (node, result)
        });
        join_all(calls).await
    }

    async fn call(
        &self,
        node: NodeId,
        request: CallRemoteRequest,
    ) -> Result<CallRemoteResponse, String> {
        if node == self.node.id() {
            return Ok(self.call_here(request).await);
        }
        if !self.node.is_alive(node) {
            return Err("the node is down".to_owned());
        }
        let address = self.node.internal_address_of(node).map_err(|error| error.to_string())?;
        self.calls.call_remote(&address, request).await.map_err(|error| error.to_string())
    }
}
