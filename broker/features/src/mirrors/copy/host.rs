//! Connects the copier to its node: the partitions that the node leads, its tasks and its threads.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;

use super::{Copier, LedPartition};
use crate::cluster::topic_config::TopicConfig;
use crate::cluster::{GroupId, MirrorState, Node, NodeId, SharedView};
use crate::env::Tasks;
use crate::error::BrokerError;
use crate::replica::PartitionHandle;

/// The shortest interval between passes over the mirrored partitions. Elections come in bursts.
const PASS_INTERVAL_MIN: Duration = Duration::from_millis(50);
/// The longest interval. A replica can come into service without a change of the metadata.
const PASS_INTERVAL_MAX: Duration = Duration::from_secs(2);

/// The process in which a copier runs: a node, or the simulator's model of one.
#[async_trait]
pub(in crate::mirrors) trait Host: Debug + Send + Sync {
    fn node_id(&self) -> NodeId;

    /// Starts a task, which is cancelled when the node stops.
    fn spawn(&self, task: BoxFuture<'static, ()>);

    /// Starts recording in the metadata that a partition has a salvage's gap before `end_offset`.
    fn record_gap(&self, group: GroupId, end_offset: u64);

    /// Runs `work` on a thread that may decompress batches. `Ok` means that it has completed.
    async fn run_decoding(
        &self,
        mirror: &str,
        partition: &PartitionHandle,
        work: Box<dyn FnOnce() + Send>,
    ) -> Result<(), BrokerError>;
}

#[derive(Debug)]
pub(super) struct NodeHost {
    pub(super) node: Node,
    pub(super) tasks: Tasks,
}

#[async_trait]
impl Host for NodeHost {
    fn node_id(&self) -> NodeId {
        self.node.id()
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        let node = self.node.clone();
        self.tasks.spawn(async move {
            tokio::select! {
                () = node.stopped() => {}
                () = task => {}
            }
        });
    }

    fn record_gap(&self, group: GroupId, end_offset: u64) {
        let (node, mut backoff) = (self.node.clone(), super::BACKOFF);
        self.spawn(Box::pin(async move {
            let record = || node.record_copied_gap(group, end_offset.cast_signed());
            while record().await.is_err_and(|error| error.is_retriable()) {
                tokio::time::sleep(backoff.next_delay()).await;
            }
        }));
    }

    async fn run_decoding(
        &self,
        mirror: &str,
        partition: &PartitionHandle,
        work: Box<dyn FnOnce() + Send>,
    ) -> Result<(), BrokerError> {
        let check = move || {
            work();
            Ok(())
        };
        partition.decompressor().check_restored(&self.tasks, mirror, check).await
    }
}

/// Gives `copier` the partitions that `node` must copy, until the node stops.
pub(super) async fn follow_metadata(node: Node, copier: Arc<Copier>) {
    let mut views = node.watch_shared_view();
    loop {
        let view = Arc::clone(&views.borrow_and_update());
        copier.update(led_partitions(&node, &view));
        let has_mirrors = !view.mirrors.is_empty();
        if has_mirrors {
            tokio::time::sleep(PASS_INTERVAL_MIN).await;
        }
        tokio::select! {
            () = node.stopped() => break,
            Ok(()) = views.changed() => {}
            () = tokio::time::sleep(PASS_INTERVAL_MAX), if has_mirrors => {}
        }
    }
    copier.update(Vec::new());
}

fn led_partitions(node: &Node, view: &SharedView) -> Vec<LedPartition> {
    let mut led = Vec::new();
    for mirrored in view.mirrors.topics().filter(|topic| topic.state == MirrorState::Mirroring) {
        let Some(mirror) = view.mirrors.get(&mirrored.mirror) else { continue };
        let Some(topic) = view.topics.get(mirrored.name.as_str()) else { continue };
        // This fails while the node's metadata cannot be trusted.
        if node.topic(&topic.name, &topic.id).is_err() {
            continue;
        }
        let config = TopicConfig::read(&topic.config);
        for (index, _) in (0..).zip(&topic.partitions) {
            let Ok(handle) = node.route_partition(topic, &mirrored.topic_id, index) else {
                continue;
            };
            led.push(LedPartition {
                mirror: Arc::clone(mirror),
                topic: Arc::clone(mirrored),
                index,
                handle,
                delete_retention_ms: config.compact.then_some(config.delete_retention_ms),
            });
        }
    }
    led
}
