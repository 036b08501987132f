//! Transfers the compacted segments that a snapshot refers to, from the node that sent it.
//!
//! Transfers for a few Raft groups run concurrently, each with one chunk in flight. The replica
//! installs the result. A failed transfer is not retried, because the leader sends a newer
//! snapshot.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use highwater_storage::{CompactedReceiver, StagedCompaction};
use highwater_wire::internal::{ReadCompactedRequest, ReadCompactedResponse};
use tokio::sync::{Semaphore, mpsc};

use super::Repairs;
use crate::cluster::NodeId;
use crate::error::BrokerError;
use crate::replica::SegmentTransfer;

/// Maximum size of a requested or served chunk.
const CHUNK_BYTES: u64 = 1 << 20;
/// Maximum number of concurrent transfers.
const PULLS_MAX: usize = 4;

impl Repairs<'_> {
    /// Runs requested transfers until the node stops.
    pub(crate) async fn pull_loop(self, mut transfers: mpsc::UnboundedReceiver<SegmentTransfer>) {
        let slots = Arc::new(Semaphore::new(PULLS_MAX));
        let mut pulls = FuturesUnordered::new();
        loop {
            tokio::select! {
                () = self.node.inner.cancel.cancelled() => return,
                pull = transfers.recv() => match pull {
                    Some(pull) => pulls.push(self.pull(pull, &slots)),
                    None => return,
                },
                Some(()) = pulls.next() => {}
            }
        }
    }

    async fn pull(self, pull: SegmentTransfer, slots: &Semaphore) {
        let SegmentTransfer { group, from_node, receiver, done } = pull;
        let Ok(_slot) = slots.acquire().await else { return };
        done(self.receive(group, from_node, receiver, slots).await);
    }

    async fn receive(
        self,
        group_id: u64,
        from_node: NodeId,
        mut receiver: CompactedReceiver,
        slots: &Semaphore,
    ) -> Result<StagedCompaction, String> {
        while let Some(wanted) = receiver.wanted() {
            let address = self
                .node
                .shared_view()
                .nodes
                .get(&from_node)
                .map(|node| node.internal_address.clone());
            let address =
                address.ok_or_else(|| format!("the address of node {from_node} is unknown"))?;
            let request = ReadCompactedRequest {
                group_id,
                file: wanted.file,
                from: wanted.from,
                bytes_max: wanted.bytes.min(CHUNK_BYTES),
            };
            let transfers = || PULLS_MAX - slots.available_permits();
            self.node.pace_transfer(group_id, from_node, request.bytes_max, transfers).await;
            let response = self.node.inner.deps.calls.read_compacted(&address, request).await;
            let data = response.map_err(|error| error.to_string())?.data;
            let written =
                self.node.run_blocking(move || receiver.take(&data).map(|()| receiver)).await;
            receiver = written.map_err(|error| error.to_string())?;
        }
        self.node.run_blocking(|| receiver.finish()).await.map_err(|error| error.to_string())
    }

    /// Handles `NodeService.ReadCompacted`.
    pub fn read_compacted(
        self,
        request: &ReadCompactedRequest,
    ) -> Result<ReadCompactedResponse, BrokerError> {
        let not_ready = |why: String| BrokerError::NotReady { why };
        let group = request.group_id;
        let handle =
            self.node.engine().get(group).ok_or_else(|| {
                not_ready(format!("no replica of group {group} is in service here"))
            })?;
        let bytes_max = request.bytes_max.min(CHUNK_BYTES);
        let data = handle.read_compacted(request.file, request.from, bytes_max)?;
        let replaced_error =
            || not_ready(format!("file {} of group {group} was replaced", request.file));
        let data = data.ok_or_else(replaced_error)?;
        let now = self.node.inner.deps.clock.monotonic();
        *handle.shared.compacted_fetched_at.lock() = Some(now);
        let segments =
            handle.shared.reader.compacted.manifest().into_iter().flat_map(|it| it.segments);
        let earlier: u64 =
            segments.take_while(|it| it.file != request.file).map(|it| it.bytes).sum();
        self.node.inner.moves.record_copy(group, earlier + request.from + data.len() as u64, now);
        Ok(ReadCompactedResponse { data })
    }
}
