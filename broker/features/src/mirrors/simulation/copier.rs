//! Runs a node's real copier on a single-threaded tokio runtime whose clock the simulator advances.

use std::any::Any;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rand::RngExt;
use tokio::runtime::{Builder, Runtime};

use super::Handle;
use crate::cluster::NodeId;
use crate::env::Tasks;
use crate::error::BrokerError;
use crate::mirrors::copy::host::Host;
use crate::mirrors::copy::{Copier, LedPartition};
use crate::replica::PartitionHandle;
use crate::replica::simulation::Cluster;

/// The resolution of tokio's timers.
const TICK: Duration = Duration::from_millis(1);

/// One process's copier. Dropping it cancels all its tasks, as a crash does.
pub(super) struct CopierProcess {
    /// The value of [`Cluster::process`].
    pub(super) id: u64,
    pub(super) copier: Arc<Copier>,
    host: Arc<SimulatedHost>,
    runtime: Runtime,
    ran_at: Duration,
    next_update_at: Duration,
}

impl CopierProcess {
    pub(super) fn start(world: &Handle, node: NodeId, id: u64, now: Duration) -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.expect("a runtime without I/O starts");
        let tasks = Tasks::new(runtime.handle().clone());
        let host =
            Arc::new(SimulatedHost { node, world: world.clone(), tasks, panic: Arc::default() });
        world.lock().requests.remove(&node);
        let sources = Arc::new(Handle { node: Some(node), ..world.clone() });
        let copier = Copier::new(host.clone(), sources, Arc::new(world.clone()));
        Self { id, copier, host, runtime, ran_at: now, next_update_at: now }
    }

    /// Runs the tasks until all of them wait for a later slice.
    pub(super) fn step(&mut self, cluster: &mut Cluster<'_>) {
        let now = cluster.now();
        if now >= self.next_update_at {
            self.copier.update(self.led_partitions(cluster));
            let delay_ms_max = if cluster.fault_chance(10) { 2_000 } else { 150 };
            self.next_update_at = cluster.after(50..delay_ms_max);
        }
        let elapsed = now - std::mem::replace(&mut self.ran_at, now);
        if self.runtime.metrics().num_alive_tasks() == 0 {
            return;
        }
        self.runtime.block_on(async {
            tokio::time::advance(elapsed.saturating_sub(TICK)).await;
            // A paused clock advances by itself only once no task can run.
            tokio::time::sleep(TICK).await;
        });
        if let Some(panic) = self.host.panic.lock().take() {
            resume_unwind(panic);
        }
        self.copier.check_invariants();
    }

    /// Ignores the topics' states, so that copying continues until the log rejects it (M2).
    fn led_partitions(&self, cluster: &Cluster<'_>) -> Vec<LedPartition> {
        let world = self.host.world.lock();
        let local = &world.target.local;
        let mut led = Vec::new();
        for topic in local.topics.values() {
            for (index, raft_group) in topic.partitions() {
                let replica = cluster.partition(self.host.node, raft_group);
                let Some(handle) = replica.filter(PartitionHandle::is_leader) else { continue };
                led.push(LedPartition {
                    mirror: Arc::clone(&local.mirror),
                    topic: Arc::clone(&topic.mirrored),
                    index,
                    handle,
                    delete_retention_ms: None,
                });
            }
        }
        led
    }
}

#[derive(Debug)]
struct SimulatedHost {
    node: NodeId,
    world: Handle,
    tasks: Tasks,
    /// The first panic of a task, which tokio would discard.
    panic: Arc<Mutex<Option<Box<dyn Any + Send>>>>,
}

#[async_trait]
impl Host for SimulatedHost {
    fn node_id(&self) -> NodeId {
        self.node
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        let first_panic = Arc::clone(&self.panic);
        self.tasks.spawn(async move {
            if let Err(panic) = AssertUnwindSafe(task).catch_unwind().await {
                first_panic.lock().get_or_insert(panic);
            }
        });
    }

    /// The simulated source has no such gaps.
    fn record_gap(&self, group: crate::cluster::GroupId, _end_offset: u64) {
        unreachable!("a gap in group {group}");
    }

    async fn run_decoding(
        &self,
        _mirror: &str,
        _partition: &PartitionHandle,
        work: Box<dyn FnOnce() + Send>,
    ) -> Result<(), BrokerError> {
        let delay_ms = self.world.lock().random.random_range(0..2);
        self.world.sleep(delay_ms).await;
        if self.world.lock().fault_chance(5) {
            return Err(BrokerError::Internal("decoding a batch failed".into()));
        }
        work();
        Ok(())
    }
}
