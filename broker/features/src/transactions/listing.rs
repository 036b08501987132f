//! Describes and lists transactional IDs, on this node or in the whole cluster.

use futures::future::join_all;
use highwater_wire::internal::call_transaction_coordinator_request::Request as PeerRequest;
use highwater_wire::internal::call_transaction_coordinator_response::Response as PeerResponse;
use highwater_wire::v1::TransactionDescription;
use highwater_wire::{internal, v1};
use tokio::sync::mpsc;

use super::machine::{Snapshot, unknown_name};
use super::shard::{Command, Coordinator};
use super::wire::unexpected;
use super::{TRANSACTIONS_TOPIC, Transactions};
use crate::access::rights::Operation;
use crate::access::{Requester, Resource};
use crate::coordinator::{Now, call};
use crate::error::BrokerError;

/// The most IDs in one page of a list.
pub const PAGE_MAX: u32 = 1_000;

impl Transactions {
    /// Describes an ID, wherever its coordinator is.
    pub async fn describe(&self, name: &str) -> Result<TransactionDescription, BrokerError> {
        self.check_usable(name)?;
        if self.partition_count()? == 0 {
            return Err(unknown_name(name));
        }
        let request = v1::TransactionServiceDescribeRequest { name: name.to_owned() };
        let described = descriptions(self.call(name, PeerRequest::Describe(request)).await?)?;
        described.into_iter().next().ok_or_else(|| unknown_name(name))
    }

    /// Describes an ID whose coordinator runs on this node.
    pub async fn describe_here(&self, name: &str) -> Result<TransactionDescription, BrokerError> {
        self.check_usable(name)?;
        let (queue, owned) = (self.coordinators.queue_for(name).await?, name.to_owned());
        let snapshot = query(&queue, move |machine, now| machine.describe(now, &owned)).await?;
        Ok(self.resolve(snapshot.ok_or_else(|| unknown_name(name))?))
    }

    /// Describes the unfinished transactions of this node's coordinators. It omits a coordinator
    /// that has just been replaced.
    pub async fn open_here(&self) -> Vec<TransactionDescription> {
        let queues = self.coordinators.local_queues().unwrap_or_default();
        let queries = queues.iter().map(|queue| query(queue, Coordinator::describe_unfinished));
        let snapshots = join_all(queries).await.into_iter().flatten().flatten();
        snapshots.map(|snapshot| self.resolve(snapshot)).collect()
    }

    /// Returns a page of the cluster's IDs. Fails unless every coordinator responds.
    ///
    /// Each coordinator skips the IDs that `viewer` may not see, so that pages are full; the caller
    /// must still authorize the result.
    pub async fn list(
        &self,
        mut page: v1::TransactionServiceListRequest,
        viewer: Option<Requester<'_>>,
    ) -> Result<v1::TransactionServiceListResponse, BrokerError> {
        let count = if page.count_max == 0 { PAGE_MAX } else { page.count_max.min(PAGE_MAX) };
        // One more shows whether another page follows.
        page.count_max = count + 1;
        let viewer = viewer.unwrap_or_default();
        let groups = viewer.groups.to_vec();
        let (principal, host) = (viewer.principal.to_owned(), viewer.host.to_owned());
        let request = internal::ListTransactions { query: Some(page), principal, host, groups };
        let calls = (0..self.partition_count()?).map(|partition| {
            self.call_partition(partition, "", PeerRequest::List(request.clone()))
        });
        let mut transactions = Vec::new();
        for response in join_all(calls).await {
            transactions.extend(descriptions(response?)?);
        }
        transactions.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        let has_more = transactions.len() > count as usize;
        transactions.truncate(count as usize);
        Ok(v1::TransactionServiceListResponse { transactions, has_more })
    }

    /// Returns all matching IDs of this node's coordinators. It reads them in pages, so that other
    /// requests need not wait.
    pub async fn list_here(
        &self,
        filter: &v1::TransactionServiceListRequest,
    ) -> Result<Vec<TransactionDescription>, BrokerError> {
        let mut all: Vec<TransactionDescription> = Vec::new();
        for queue in self.coordinators.local_queues()? {
            let mut after = Some(String::new());
            while let Some(last) = after {
                let page = v1::TransactionServiceListRequest {
                    after: last,
                    count_max: PAGE_MAX,
                    ..filter.clone()
                };
                let listed = query(&queue, move |it, now| it.list(now, &page, |_| true)).await?;
                after = listed.get(PAGE_MAX as usize - 1).map(|last| last.name.clone());
                all.extend(listed);
            }
        }
        Ok(all)
    }

    pub(super) async fn list_partition_here(
        &self,
        partition: u32,
        request: internal::ListTransactions,
    ) -> Result<Vec<TransactionDescription>, BrokerError> {
        let internal::ListTransactions { query: page, principal, host, groups } = request;
        let view = self.deps.node.shared_view();
        let is_visible = move |name: &str| {
            let (acls, resource) = (&view.access.acls, Resource::Transaction(name));
            let viewer = Requester { principal: &principal, groups: &groups, host: &host };
            principal.is_empty() || acls.decide(viewer, Operation::DESCRIBE, resource).is_ok()
        };
        let (queue, page) = (self.coordinators.queue(partition)?, page.unwrap_or_default());
        let mut listed = query(&queue, move |it, now| it.list(now, &page, is_visible)).await?;
        for description in &mut listed {
            description.coordinator_node_id = self.deps.node.id();
        }
        Ok(listed)
    }

    /// Returns the number of coordinators, which is 0 until the first transaction.
    pub(super) fn partition_count(&self) -> Result<u32, BrokerError> {
        let view = self.deps.node.shared_member_view()?;
        let partitions = view.topics.get(TRANSACTIONS_TOPIC).map_or(0, |it| it.partitions.len());
        Ok(u32::try_from(partitions).unwrap_or(u32::MAX))
    }

    /// Completes a description with the names of its partitions.
    fn resolve(&self, Snapshot { description, participants }: Snapshot) -> TransactionDescription {
        let view = self.deps.node.shared_view();
        let located = participants.into_iter().filter_map(|group| view.topics.locate(group));
        let mut partitions: Vec<_> = located
            .map(|(topic, partition, _)| v1::TransactionPartition {
                topic: topic.name.clone(),
                partition,
            })
            .collect();
        partitions.sort_unstable_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        TransactionDescription {
            partitions,
            coordinator_node_id: self.deps.node.id(),
            ..description
        }
    }
}

/// Reads a coordinator. The result is returned only once it is committed and known to be current.
async fn query<T: Send + 'static>(
    queue: &mpsc::Sender<Command>,
    read: impl FnOnce(&Coordinator, Now) -> T + Send + 'static,
) -> Result<T, BrokerError> {
    call(queue, |reply_to| {
        Command::Query(Box::new(move |machine, now, output| {
            output.respond(reply_to, Ok(read(machine, now)));
        }))
    })
    .await
}

fn descriptions(response: PeerResponse) -> Result<Vec<TransactionDescription>, BrokerError> {
    match response {
        PeerResponse::Described(described) => Ok(described.transactions),
        other => Err(unexpected(&other)),
    }
}
