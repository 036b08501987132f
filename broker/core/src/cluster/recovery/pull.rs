//! Transfers the compacted segments that a snapshot refers to, from the node that sent it.
//!
//! Transfers for a few Raft groups run concurrently, each with one chunk in flight. The replica
//! installs the result. A failed transfer is not retried, because the leader sends a newer
//! snapshot.

use std::sync::atomic::{AtomicUsize, Ordering};

use futures::{FutureExt, StreamExt};
use highwater_storage::{CompactedReceiver, StagedCompaction};
use highwater_wire::internal::{ReadCompactedRequest, ReadCompactedResponse};
use tokio::sync::mpsc;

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
        let running = &AtomicUsize::new(0);
        let requests = futures::stream::poll_fn(|context| transfers.poll_recv(context));
        let pulls = requests.for_each_concurrent(PULLS_MAX, |it| self.pull(it, running));
        self.node.inner.cancel.run_until_cancelled(pulls.boxed()).await;
    }

    async fn pull(self, transfer: SegmentTransfer, running: &AtomicUsize) {
        let SegmentTransfer { group, from_node, receiver, done } = transfer;
        running.fetch_add(1, Ordering::Relaxed);
        done(self.receive(group, from_node, receiver, running).await);
        running.fetch_sub(1, Ordering::Relaxed);
    }

    async fn receive(
        self,
        group_id: u64,
        from_node: NodeId,
        mut receiver: CompactedReceiver,
        running: &AtomicUsize,
    ) -> Result<StagedCompaction, String> {
        let first = receiver.wanted().map(|wanted| wanted.file);
        while let Some(wanted) = receiver.wanted() {
            let unknown = || format!("the address of node {from_node} is unknown");
            let address = self.node.other_nodes().remove(&from_node).ok_or_else(unknown)?;
            let request = ReadCompactedRequest {
                group_id,
                file: wanted.file,
                from: wanted.from,
                bytes_max: wanted.bytes.min(CHUNK_BYTES),
            };
            let transfers = || running.load(Ordering::Relaxed);
            self.node.pace_transfer(group_id, from_node, request.bytes_max, transfers).await;
            let response = self.node.inner.deps.calls.read_compacted(&address, request).await;
            let ReadCompactedResponse { data, first_file } =
                response.map_err(|it| it.to_string())?;
            if first_file.is_some() && first_file != first {
                return Err("the received files may have events that a trim has erased".to_owned());
            }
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
        let absent = || not_ready(format!("no replica of group {group} is in service here"));
        let handle = self.node.engine().get(group).ok_or_else(absent)?;
        let bytes_max = request.bytes_max.min(CHUNK_BYTES);
        let data = handle.read_compacted(request.file, request.from, bytes_max)?;
        let replaced_error =
            || not_ready(format!("file {} of group {group} was replaced", request.file));
        let data = data.ok_or_else(replaced_error)?;
        let now = self.node.inner.deps.clock.monotonic();
        handle.record_transfer(now);
        let segments =
            handle.shared.reader.compacted.manifest().map_or(Vec::new(), |it| it.segments);
        let earlier = segments.iter().take_while(|it| it.file != request.file);
        let earlier: u64 = earlier.map(|it| it.bytes).sum();
        self.node.inner.moves.record_copy(group, earlier + request.from + data.len() as u64, now);
        Ok(ReadCompactedResponse { data, first_file: segments.first().map(|it| it.file) })
    }
}
