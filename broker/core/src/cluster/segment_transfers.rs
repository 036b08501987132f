//! Transfers the compacted segments that a snapshot refers to, from the node that sent it.
//!
//! Transfers for a few Raft groups run concurrently, each with one chunk in flight. The replica
//! installs the result. After a failure the leader sends a newer snapshot, whose transfer keeps the
//! files that have not changed.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::{FutureExt, StreamExt};
use highwater_storage::{CompactedReceiver, StagedCompaction};
use highwater_wire::internal::{ReadCompactedRequest, ReadCompactedResponse};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::node::Node;
use super::{GroupId, NodeId};
use crate::error::BrokerError;
use crate::replica::SegmentTransfer;

/// Maximum size of a requested or served chunk.
const CHUNK_BYTES: u64 = 1 << 20;
/// Maximum number of concurrent transfers.
const PULLS_MAX: usize = 4;
/// How long the files of an interrupted transfer wait for the next. They may have erased events.
const RESUME_WAIT: Duration = Duration::from_secs(30);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
struct Transfers {
    running: AtomicUsize,
    interrupted: Mutex<HashMap<GroupId, Interrupted>>,
}

struct Interrupted {
    receiver: CompactedReceiver,
    from_node: NodeId,
    /// The position up to which this node has had the partition's data.
    paced_to: f64,
    /// The monotonic time at which its files are removed.
    expires_at: Duration,
}

/// One node's part in the transfers, as a sender and as a receiver.
#[derive(Clone, Copy)]
pub struct SegmentTransfers<'a> {
    pub node: &'a Node,
}

impl SegmentTransfers<'_> {
    /// Runs requested transfers until the node stops.
    pub(crate) async fn pull_loop(self, mut requests: mpsc::UnboundedReceiver<SegmentTransfer>) {
        let transfers = &Transfers::default();
        let requests = futures::stream::poll_fn(|context| requests.poll_recv(context));
        let pulls = requests.for_each_concurrent(PULLS_MAX, |it| self.pull(it, transfers));
        let both = futures::future::join(pulls, self.expire_interrupted(transfers));
        self.node.inner.cancel.run_until_cancelled(both.boxed()).await;
    }

    async fn expire_interrupted(self, transfers: &Transfers) {
        loop {
            tokio::time::sleep(EXPIRY_INTERVAL).await;
            let now = self.node.inner.deps.clock.monotonic();
            let expired = Vec::from_iter(
                transfers.interrupted.lock().extract_if(|_, it| it.expires_at <= now),
            );
            if !expired.is_empty() {
                self.node.run_blocking(|| drop(expired)).await;
            }
        }
    }

    async fn pull(self, transfer: SegmentTransfer, transfers: &Transfers) {
        let SegmentTransfer { group, from_node, receiver, done } = transfer;
        transfers.running.fetch_add(1, Ordering::Relaxed);
        done(self.receive(group, from_node, receiver, transfers).await);
        transfers.running.fetch_sub(1, Ordering::Relaxed);
    }

    async fn receive(
        self,
        group_id: GroupId,
        from_node: NodeId,
        mut receiver: CompactedReceiver,
        transfers: &Transfers,
    ) -> Result<StagedCompaction, String> {
        let unknown = || format!("the address of node {from_node} is unknown");
        let address = self.node.other_nodes().remove(&from_node).ok_or_else(unknown)?;
        let listed = Vec::from_iter(receiver.manifest().segments.iter().map(|it| it.file));
        let interrupted = transfers.interrupted.lock().remove(&group_id);
        // What compaction makes a replica fetch again is not throttled, or erasures would have to wait
        // for as long as the copy has taken so far.
        let local = self.node.replica(group_id);
        let mut paced_to = local.map_or(0, |it| it.shared.reader.log.next_offset()) as f64;
        if let Some(interrupted) = interrupted {
            if interrupted.from_node == from_node {
                paced_to = paced_to.max(interrupted.paced_to);
            }
            receiver = self.node.run_blocking(|| receiver.resume(interrupted.receiver)).await;
        }
        while let Some(wanted) = receiver.wanted() {
            let bytes_max = match receiver.bytes_before(paced_to).min(CHUNK_BYTES) {
                0 => {
                    let running = transfers.running.load(Ordering::Relaxed);
                    let bytes = wanted.bytes.min(CHUNK_BYTES);
                    self.node.placement().pace_transfer(group_id, from_node, bytes, running).await
                }
                repeated => repeated,
            };
            let request =
                ReadCompactedRequest { group_id, file: wanted.file, from: wanted.from, bytes_max };
            let why = match self.node.inner.deps.calls.read_compacted(&address, request).await {
                Ok(ReadCompactedResponse { data, files })
                    if files.is_empty() || files.starts_with(&listed) =>
                {
                    let write = move || receiver.take(&data).map(|()| receiver);
                    receiver = self.node.run_blocking(write).await.map_err(|it| it.to_string())?;
                    continue;
                }
                Ok(_) => "a file may have events that the sender has erased".to_owned(),
                Err(error) => error.to_string(),
            };
            let expires_at = self.node.inner.deps.clock.monotonic() + RESUME_WAIT;
            let paced_to = paced_to.max(receiver.position());
            let interrupted = Interrupted { receiver, from_node, paced_to, expires_at };
            transfers.interrupted.lock().insert(group_id, interrupted);
            return Err(why);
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
        let segments =
            handle.shared.reader.compacted.manifest().map_or(Vec::new(), |it| it.segments);
        if let Some(segment) = segments.iter().find(|it| it.file == request.file) {
            let position = segment.position_at(request.from + data.len() as u64);
            let mut transfer = handle.shared.transfer.lock();
            let now = self.node.inner.deps.clock.monotonic();
            self.node.inner.moves.record_copy(group, transfer.record_request(now, position), now);
        }
        Ok(ReadCompactedResponse { data, files: segments.iter().map(|it| it.file).collect() })
    }
}
