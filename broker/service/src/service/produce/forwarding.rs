//! Takes a request's batches to the leaders of their partitions, on this node or on others.
//!
//! The first attempt sends all batches for one node in one call. A batch that fails is then retried
//! by itself, so that it does not wait for other partitions.

use std::collections::BTreeMap;
use std::slice;
use std::time::Duration;

use futures::future::{join, join_all};
use highwater_wire::batch::BATCH_BYTES_MAX;
use highwater_wire::{internal, v1};

use super::ProduceService;
use super::append::AppendMode;
use crate::cluster::forwarding::{ATTEMPT_TIMEOUT, Deadline, RetryMode};
use crate::cluster::peer::PeerError;
use crate::cluster::{NodeId, SharedView};
use crate::error::{BrokerError, Reason};
use crate::net::InFlight;
use crate::service::cursors::read::leader_of;
use crate::service::error::{CallError, from_leader};
use crate::service::{BatchOrigin, RequestConditions, with_deferred_inputs};
use crate::traces;

/// How long a forwarded call may take before this node starts to watch for a new leader.
const STALL_TIMEOUT: Duration = Duration::from_millis(500);

/// The result of one partition's batch.
pub(super) type BatchResult = Result<v1::ProduceResponse, CallError>;

/// What all batches of a request are sent with.
#[derive(Clone, Copy)]
pub(super) struct Dispatch<'a> {
    pub(super) in_flight: &'a InFlight,
    pub(super) required: Option<&'a RequestConditions>,
    pub(super) mode: RetryMode,
    /// When retries end. `None` selects the default, which starts with each batch.
    pub(super) deadline: Option<Deadline>,
}

impl<'a> Dispatch<'a> {
    /// Repeats only the attempts that found no leader.
    pub(super) fn at_most_once(
        in_flight: &'a InFlight,
        required: Option<&'a RequestConditions>,
    ) -> Self {
        Self { in_flight, required, mode: RetryMode::AtMostOnce, deadline: None }
    }
}

/// Batches for partitions that one other node leads.
struct Bundle {
    leader: NodeId,
    /// The position of each request among all that are sent.
    indexes: Vec<usize>,
    requests: Vec<v1::ProduceRequest>,
    bytes: usize,
}

impl ProduceService {
    /// Appends one batch to each of several partitions of a topic. Returns their results in order.
    pub(super) async fn send_each(
        &self,
        dispatch: Dispatch<'_>,
        requests: &[v1::ProduceRequest],
    ) -> Vec<BatchResult> {
        if let [request] = requests {
            return vec![with_deferred_inputs(self.send(dispatch, request, None)).await];
        }
        let (bundles, singles) = self.bundle(requests);
        let is_forwarding = !bundles.is_empty();
        let mut forwarded = Vec::with_capacity(bundles.len());
        for bundle in &bundles {
            forwarded.push(self.send_bundle(dispatch, bundle));
        }
        let mut others = Vec::with_capacity(singles.len());
        for &index in &singles {
            others.push(self.send(dispatch, &requests[index], None));
        }
        let others = async {
            if is_forwarding {
                // A local append may sync on this thread, so let the calls go out first.
                tokio::task::yield_now().await;
            }
            join_all(others).await
        };
        let (forwarded, others) = with_deferred_inputs(join(join_all(forwarded), others)).await;
        let indexes = bundles.into_iter().flat_map(|bundle| bundle.indexes).chain(singles);
        let mut results: Vec<_> =
            indexes.zip(forwarded.into_iter().flatten().chain(others)).collect();
        debug_assert_eq!(results.len(), requests.len());
        results.sort_unstable_by_key(|(index, _)| *index);
        results.into_iter().map(|(_, result)| result).collect()
    }

    /// Groups batches by the other node that leads their partitions. Also returns the indexes of
    /// those that are sent by themselves.
    fn bundle(&self, requests: &[v1::ProduceRequest]) -> (Vec<Bundle>, Vec<usize>) {
        let view = self.node.shared_view();
        let (mut full, mut singles) = (Vec::new(), Vec::new());
        let mut open: BTreeMap<NodeId, Bundle> = BTreeMap::new();
        for (index, request) in requests.iter().enumerate() {
            let leader = leader_for(&view, request)
                .filter(|leader| *leader != self.node.id() && view.nodes.contains_key(leader));
            let Some(leader) = leader else {
                singles.push(index);
                continue;
            };
            let empty = || Bundle { leader, indexes: Vec::new(), requests: Vec::new(), bytes: 0 };
            let bundle = open.entry(leader).or_insert_with(empty);
            // A call must fit into a message, whatever the size of the request.
            if bundle.bytes > 0 && bundle.bytes + request.batch.len() > BATCH_BYTES_MAX {
                full.push(std::mem::replace(bundle, empty()));
            }
            bundle.indexes.push(index);
            bundle.requests.push(request.clone());
            bundle.bytes += request.batch.len();
        }
        full.extend(open.into_values());
        (full, singles)
    }

    async fn send_bundle(&self, dispatch: Dispatch<'_>, bundle: &Bundle) -> Vec<BatchResult> {
        let Bundle { leader, requests, .. } = bundle;
        let first_attempts = self.forward_bundle(dispatch, *leader, requests).await;
        let mut sends = Vec::with_capacity(requests.len());
        for (request, first_attempt) in requests.iter().zip(first_attempts) {
            sends.push(self.send(dispatch, request, Some(first_attempt)));
        }
        join_all(sends).await
    }

    /// Forwards batches in one call, and returns a result for each.
    async fn forward_bundle(
        &self,
        dispatch: Dispatch<'_>,
        leader: NodeId,
        requests: &[v1::ProduceRequest],
    ) -> Vec<BatchResult> {
        let request = internal::ForwardBatchesRequest {
            requests: requests.to_vec(),
            conditions: dispatch.required.map(|it| it.conditions.clone()),
            topic_id: dispatch.required.map(|it| it.topic_id.clone()).unwrap_or_default(),
        };
        let response = match self.node.internal_address_of(leader) {
            Ok(address) => {
                let call = self.calls.forward_batches(&address, request);
                self.unless_replaced(dispatch, leader, requests, call).await
            }
            Err(error) => Err(error.into()),
        };
        let results = match response {
            Ok(response) if response.results.len() == requests.len() => response.results,
            Ok(_) => return requests.iter().map(|_| Err(missing_result())).collect(),
            Err(error) => return requests.iter().map(|_| Err(error.duplicate())).collect(),
        };
        let convert = |result: internal::ForwardedBatchResult| match result {
            internal::ForwardedBatchResult { response: Some(response), .. } => Ok(response),
            internal::ForwardedBatchResult { error: Some(error), .. } => Err(error.into()),
            _ => Err(missing_result()),
        };
        results.into_iter().map(|result| self.conclude_forwarded(convert(result))).collect()
    }

    /// Appends one batch, and retries as the request allows. `first_attempt` is the result of an
    /// attempt that has already been made.
    async fn send(
        &self,
        dispatch: Dispatch<'_>,
        request: &v1::ProduceRequest,
        first_attempt: Option<BatchResult>,
    ) -> BatchResult {
        let mut retries = self.node.retries(dispatch.mode, dispatch.deadline);
        match first_attempt {
            Some(Ok(response)) => return Ok(response),
            Some(Err(error)) => retries.back_off(error).await?,
            None => {}
        }
        retries.run(|| self.attempt(dispatch, request.clone(), BatchOrigin::Native)).await
    }

    /// Appends one batch to one partition, locally or by forwarding it once.
    pub(in crate::service) async fn produce_at_leader(
        &self,
        in_flight: &InFlight,
        request: v1::ProduceRequest,
        origin: BatchOrigin,
    ) -> Result<v1::ProduceResponse, CallError> {
        self.attempt(Dispatch::at_most_once(in_flight, None), request, origin).await
    }

    async fn attempt(
        &self,
        dispatch: Dispatch<'_>,
        request: v1::ProduceRequest,
        origin: BatchOrigin,
    ) -> BatchResult {
        let (topic_id, mode) = match dispatch.required {
            Some(RequestConditions { conditions, topic_id }) => {
                (topic_id.clone(), AppendMode::Conditional(Box::new(conditions.clone())))
            }
            None => (String::new(), AppendMode::Plain),
        };
        let here = self.produce_here(dispatch.in_flight, request.clone(), topic_id, origin, mode);
        let leader = match here.await {
            Ok(response) => return Ok(response),
            Err(BrokerError::NotLeader { leader: Some(id) }) if id != self.node.id() => id,
            Err(error) => return Err(error.into()),
        };
        let results = self.forward_bundle(dispatch, leader, slice::from_ref(&request)).await;
        results.into_iter().next().unwrap_or_else(|| Err(missing_result()))
    }

    fn conclude_forwarded(&self, result: BatchResult) -> BatchResult {
        match result {
            Ok(response) => {
                for ack in &response.acks {
                    traces::record_publish_events(ack.append_time_ms, &*self.clock);
                }
                Ok(response)
            }
            // This node knows the partition, so one of the two is behind with the metadata. The
            // next attempt starts here again, and reports a deleted topic.
            Err(error)
                if matches!(error.reason(), Reason::UnknownTopic | Reason::UnknownPartition) =>
            {
                Err(BrokerError::NotLeader { leader: None }.into())
            }
            Err(error) => Err(error),
        }
    }

    /// Waits for a call to `leader`, unless other nodes take over all its partitions. A frozen
    /// leader would otherwise hold the request until its timeout, long after the election.
    async fn unless_replaced<T>(
        &self,
        dispatch: Dispatch<'_>,
        leader: NodeId,
        requests: &[v1::ProduceRequest],
        call: impl Future<Output = Result<T, PeerError>>,
    ) -> Result<T, CallError> {
        let replaced = async {
            tokio::time::sleep(STALL_TIMEOUT).await;
            let mut views = self.node.watch_shared_view();
            while !is_replaced(&views.borrow_and_update(), leader, requests) {
                views.changed().await.ok()?;
            }
            if matches!(dispatch.mode, RetryMode::AtMostOnce) {
                // Only the former leader can tell the outcome, and it may merely be slow.
                tokio::time::sleep(ATTEMPT_TIMEOUT).await;
            }
            Some(())
        };
        tokio::select! {
            biased;
            response = call => response.map_err(from_leader),
            Some(()) = replaced => {
                let why = "the leader was replaced before it responded to the forwarded request";
                Err(BrokerError::OutcomeUnknown { why }.into())
            }
        }
    }

    /// Appends batches that another node has authorized and forwarded together. Returns their
    /// results in order. Call it with deferred inputs, so that they share a sync.
    pub async fn produce_bundle_for_node(
        &self,
        in_flight: &InFlight,
        bundle: internal::ForwardBatchesRequest,
    ) -> Vec<Result<v1::ProduceResponse, BrokerError>> {
        let internal::ForwardBatchesRequest { requests, conditions, topic_id } = bundle;
        let mut appends = Vec::with_capacity(requests.len());
        for request in requests {
            let (conditions, topic_id) = (conditions.clone(), topic_id.clone());
            appends.push(async move {
                if conditions.is_none() {
                    return self.produce_for_node(in_flight, request).await;
                }
                let request = Some(request);
                let request = v1::ConditionalProduceRequest { request, conditions, topic_id };
                self.produce_if_for_node(in_flight, request).await
            });
        }
        join_all(appends).await
    }
}

/// Returns the last known leader of a request's partition.
fn leader_for(view: &SharedView, request: &v1::ProduceRequest) -> Option<NodeId> {
    leader_of(view, view.topics.get(&request.topic)?, request.partition?)
}

/// Whether the partitions of all requests have another leader than `former`.
fn is_replaced(view: &SharedView, former: NodeId, requests: &[v1::ProduceRequest]) -> bool {
    requests.iter().all(|request| leader_for(view, request).is_some_and(|leader| leader != former))
}

fn missing_result() -> CallError {
    BrokerError::Internal("the leader returned no result for a forwarded batch".to_owned()).into()
}
