//! A node's coordinators for one internal topic.
//!
//! Creates the topic on demand, and runs a coordinator for each of its partitions that this node
//! leads. A key belongs to the partition that it hashes to.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::partitioner::partition_for_key;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tracing::Instrument;

use super::driver::Driver;
use super::{ResponseSender, Startup, StateMachine, WeakQueue, call};
use crate::cluster::forwarding::prerequisite_failed;
use crate::cluster::{Node, NodeId};
use crate::env::{Clock, Tasks};
use crate::error::BrokerError;
use crate::replica::PartitionHandle;

/// Capacity of a coordinator's command queue. Senders wait when it is full.
const COMMANDS_MAX: usize = 1_024;
/// Interval between checks for coordinators that stopped although this node is still the leader.
const RESTART_INTERVAL: Duration = Duration::from_secs(5);
/// Backoff after a coordinator could not be started on a partition's new leader.
const START_BACKOFF: Duration = Duration::from_millis(100);
/// `segment.bytes` of the topic. Small segments bound the uncompacted tail that a new coordinator
/// must read.
const SEGMENT_BYTES: &str = "8388608";

/// The compacted topic that stores the coordinators' state, and how to create it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InternalTopic {
    pub(crate) name: &'static str,
    pub(crate) partitions: u32,
    /// Capped at the number of nodes.
    pub(crate) replication_factor: u32,
}

/// Where the coordinator of a partition runs.
pub(crate) enum Location {
    Local,
    /// The internal address of another node.
    Remote(String),
}

/// A handle to a running coordinator.
struct Running<C> {
    leader_epoch: u64,
    queue: mpsc::Sender<C>,
}

type NewMachine<M> = Box<dyn Fn(Startup<<M as StateMachine>::Command>) -> M + Send + Sync>;

/// The coordinators of one feature on this node.
pub(crate) struct Coordinators<M: StateMachine> {
    topic: InternalTopic,
    node: Node,
    clock: Arc<dyn Clock>,
    tasks: Tasks,
    new_machine: NewMachine<M>,
    running: Mutex<HashMap<u32, Running<M::Command>>>,
}

impl<M: StateMachine> Coordinators<M> {
    /// Starts coordinating the partitions of `topic` that this node leads, now or later.
    pub(crate) fn start(
        topic: InternalTopic,
        node: Node,
        clock: Arc<dyn Clock>,
        tasks: Tasks,
        new_machine: impl Fn(Startup<M::Command>) -> M + Send + Sync + 'static,
    ) -> Arc<Self> {
        let (new_machine, running) = (Box::new(new_machine), Mutex::default());
        let coordinators = Arc::new(Self { topic, node, clock, tasks, new_machine, running });
        coordinators.tasks.spawn(Arc::clone(&coordinators).follow_leadership());
        coordinators
    }

    /// Starts a coordinator as soon as this node becomes a partition's leader, so that timeouts run
    /// even if no request arrives.
    async fn follow_leadership(self: Arc<Self>) {
        let mut stopping = self.node.watch_stopping();
        let mut views = self.node.watch_shared_view();
        loop {
            let wait = if self.start_led_partitions() { RESTART_INTERVAL } else { START_BACKOFF };
            tokio::select! {
                _ = stopping.wait_for(|it| *it) => return,
                Ok(()) = views.changed() => {}
                () = tokio::time::sleep(wait) => {}
            }
        }
    }

    /// Returns whether every partition that this node leads now has a coordinator.
    fn start_led_partitions(&self) -> bool {
        let view = self.node.shared_view();
        let Some(topic) = view.topics.get(self.topic.name) else { return true };
        let mut are_all_running = true;
        for (partition, placement) in (0..).zip(&topic.partitions) {
            if view.leaders.get(&placement.group).is_some_and(|(id, _)| *id == self.node.id()) {
                are_all_running &= self.queue(partition).is_ok();
            }
        }
        are_all_running
    }

    /// Sends a command to the coordinator of `key`, and waits for the response.
    pub(crate) async fn call<T>(
        &self,
        key: &str,
        command: impl FnOnce(ResponseSender<T>) -> M::Command,
    ) -> Result<T, BrokerError> {
        call(&self.queue_for(key).await?, command).await
    }

    /// Returns the node that coordinates `key`.
    pub(crate) async fn find(&self, key: &str) -> Result<NodeId, BrokerError> {
        match self.queue_for(key).await {
            Ok(_) => Ok(self.node.id()),
            Err(BrokerError::NotCoordinator { leader: Some(leader) }) => Ok(leader),
            Err(error) => Err(error),
        }
    }

    /// Returns the command queue of the coordinator of `key`, or `NotCoordinator` with a hint.
    pub(crate) async fn queue_for(
        &self,
        key: &str,
    ) -> Result<mpsc::Sender<M::Command>, BrokerError> {
        self.queue(self.partition_for(key).await?)
    }

    /// Returns the partition that stores `key`. The first request for any key creates the topic.
    pub(crate) async fn partition_for(&self, key: &str) -> Result<u32, BrokerError> {
        let partitions = match self.node.shared_member_view()?.topics.get(self.topic.name) {
            Some(topic) => topic.partitions.len(),
            None => self.create_topic().await.map_err(prerequisite_failed)?,
        };
        let partitions = u32::try_from(partitions).unwrap_or(u32::MAX).max(1);
        Ok(partition_for_key(key.as_bytes(), partitions))
    }

    /// Returns the command queues of all coordinators on this node.
    pub(crate) fn local_queues(&self) -> Result<Vec<mpsc::Sender<M::Command>>, BrokerError> {
        let view = self.node.shared_member_view()?;
        let partitions = view.topics.get(self.topic.name).map_or(0, |topic| topic.partitions.len());
        let all = (0..u32::try_from(partitions).unwrap_or(u32::MAX)).map(|it| self.queue(it));
        let is_remote =
            |found: &Result<_, _>| matches!(found, Err(BrokerError::NotCoordinator { .. }));
        all.filter(|found| !is_remote(found)).collect()
    }

    /// Returns a partition's replica if this node leads it, or `NotCoordinator` with a hint.
    pub(crate) fn leader_replica(&self, partition: u32) -> Result<PartitionHandle, BrokerError> {
        match self.node.route(self.topic.name, "", partition) {
            Ok((_, handle)) => Ok(handle),
            Err(BrokerError::NotLeader { leader }) => Err(BrokerError::NotCoordinator { leader }),
            Err(error) => Err(error),
        }
    }

    /// Returns where a partition's coordinator runs. Fails if the partition has no known leader.
    pub(crate) fn locate(&self, partition: u32) -> Result<Location, BrokerError> {
        let leader = match self.leader_replica(partition) {
            Ok(_) => return Ok(Location::Local),
            Err(BrokerError::NotCoordinator { leader }) => leader,
            Err(error) => return Err(error),
        };
        let view = self.node.shared_view();
        match leader.and_then(|leader| view.nodes.get(&leader)) {
            Some(leader) => Ok(Location::Remote(leader.internal_address.clone())),
            None => Err(BrokerError::NotReady { why: "the partition has no leader".to_owned() }),
        }
    }

    /// Returns the command queue of one partition's coordinator, starting one if none runs in the
    /// current leader epoch.
    pub(crate) fn queue(&self, partition: u32) -> Result<mpsc::Sender<M::Command>, BrokerError> {
        let topic = self.topic.name;
        let handle = self.leader_replica(partition)?;
        if self.node.is_stopping() {
            return Err(BrokerError::NotCoordinator { leader: None });
        }
        let leader_epoch = handle.leader_epoch();
        let mut running = self.running.lock();
        if let Some(existing) = running.get(&partition)
            && existing.leader_epoch == leader_epoch
            && !existing.queue.is_closed()
        {
            return Ok(existing.queue.clone());
        }
        let (queue, commands) = mpsc::channel(COMMANDS_MAX);
        let machine = (self.new_machine)(Startup {
            leader_epoch,
            handle: handle.clone(),
            queue: WeakQueue(queue.downgrade()),
        });
        let (node, clock) = (self.node.clone(), Arc::clone(&self.clock));
        let driver = Driver::new(machine, node, clock, handle, leader_epoch);
        self.tasks.spawn(async move {
            let span = tracing::info_span!("coordinator", topic, partition);
            if let Err(error) = driver.run(commands).instrument(span).await {
                tracing::info!(%error, topic, partition, "a coordinator stopped");
            }
        });
        running.insert(partition, Running { leader_epoch, queue: queue.clone() });
        Ok(queue)
    }

    /// Creates the topic, and returns its number of partitions.
    async fn create_topic(&self) -> Result<usize, BrokerError> {
        let InternalTopic { name, partitions, replication_factor } = self.topic;
        let nodes = u32::try_from(self.node.shared_view().nodes.len()).unwrap_or(u32::MAX);
        let config = [("cleanup.policy", "compact"), ("segment.bytes", SEGMENT_BYTES)]
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into();
        let replicas = replication_factor.min(nodes);
        match self.node.create_assigned_topic(name, partitions, replicas, Vec::new(), config).await
        {
            Ok(topic) => Ok(topic.partitions.len()),
            // A concurrent request created it.
            Err(BrokerError::TopicExists { .. }) => {
                let created =
                    self.node.shared_view().topics.get(name).map(|it| it.partitions.len());
                let why = format!("the internal topic '{name}' is being created");
                created.ok_or(BrokerError::NotReady { why })
            }
            Err(error) => Err(error),
        }
    }
}
