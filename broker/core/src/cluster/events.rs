//! Handles events from peer streams: validates handshakes (cluster, node, incarnation, boot
//! counter), tracks liveness and delivers batches.

use highwater_wire::feature_level;
use highwater_wire::internal::{NodeImage, PeerBatch, PeerHello};

use super::NodeId;
use super::metadata::{removed_message, too_old_message};
use super::node::Node;
use super::peer::PeerEvents;
use crate::error::BrokerError;
use crate::time::TimeReport;

impl Node {
    /// Validates a peer's handshake against the cluster's record of that node.
    fn validate_hello(&self, hello: &PeerHello) -> Result<(), BrokerError> {
        let reject = |why: String| Err(BrokerError::InvalidArgument { field: "hello".into(), why });
        let inner = &self.inner;
        let cluster_id = inner.membership.cluster_id();
        if cluster_id.is_empty() {
            return Err(BrokerError::NotReady { why: inner.membership.waiting_reason() });
        }
        if hello.cluster_id != cluster_id {
            return reject(format!(
                "the peer belongs to cluster {}, but this node belongs to cluster {cluster_id}",
                hello.cluster_id
            ));
        }
        if hello.to_node_id != self.id() {
            return reject(format!("this is node {}, not {}", self.id(), hello.to_node_id));
        }
        hello.receiver_run.iter().for_each(|remembered| inner.runs.check(remembered));
        if inner.runs.has_gone_back() {
            return reject(format!("the data directory of node {} is an old copy", self.id()));
        }
        let metadata = self.metadata();
        if metadata.removed_nodes.contains(&hello.node_id) {
            return reject(removed_message(hello.node_id));
        }
        // Reject every peer until there is metadata: stale copies of a data directory cannot be
        // detected without it.
        if metadata.nodes.is_empty() {
            return reject(format!("node {} is still loading the cluster's metadata", self.id()));
        }
        let known = inner.addresses.nodes(&metadata).remove(&hello.node_id);
        let Some(known) = known else {
            return reject(format!("node {} is not in this cluster", hello.node_id));
        };
        check_incarnation(&known, hello)?;
        let (level, cluster) = (hello.feature_level, metadata.feature_level);
        if level < cluster {
            return reject(too_old_message(hello.node_id, &hello.version, level, cluster));
        }
        if level < feature_level::MIN {
            let PeerHello { node_id, version, .. } = hello;
            return reject(format!(
                "node {node_id} runs version {version}, and only 0.6.0 can run beside this one; stop or upgrade it"
            ));
        }
        if hello.boot_counter < known.boot_counter {
            return reject(format!(
                "the data directory of node {} is an old copy: its boot counter is {}, but {} was already seen",
                hello.node_id, hello.boot_counter, known.boot_counter
            ));
        }
        if hello.known_runs.iter().any(|report| inner.runs.shows_fork(report)) {
            // A leader that an old copy has helped to elect may lack what this node has acknowledged.
            self.engine().defend_logs();
        }
        self.fencing().learn_fences(&hello.fences);
        inner.peers.record_level(hello.node_id, hello.feature_level);
        let PeerHello { clock_ms, cluster_time_ms, .. } = *hello;
        inner.cluster_clock.record_peer(hello.node_id, TimeReport { clock_ms, cluster_time_ms });
        inner.peers.record_handshake(hello.node_id);
        Ok(())
    }
}

fn check_incarnation(known: &NodeImage, hello: &PeerHello) -> Result<(), BrokerError> {
    if known.incarnation == hello.incarnation {
        return Ok(());
    }
    Err(BrokerError::InvalidArgument {
        field: "hello".into(),
        why: format!(
            "node {} has a different data directory than the one it joined with, so it is not recognized as a member",
            hello.node_id
        ),
    })
}

impl PeerEvents for Node {
    fn hello(&self, from: &PeerHello) -> Result<PeerHello, BrokerError> {
        self.validate_hello(from)?;
        Ok(self.own_hello(from.node_id))
    }

    fn own_hello(&self, to: NodeId) -> PeerHello {
        let identity = self.inner.membership.identity();
        let TimeReport { clock_ms, cluster_time_ms } = self.inner.cluster_clock.report();
        let receiver = self.inner.addresses.nodes(&self.metadata()).remove(&to);
        PeerHello {
            cluster_id: identity.cluster_id.clone(),
            node_id: self.id(),
            incarnation: identity.incarnation.clone(),
            boot_counter: identity.boot_counter,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            feature_level: self.inner.deps.feature_level,
            to_node_id: to,
            fences: self.inner.fences.all(),
            clock_ms,
            cluster_time_ms,
            receiver_run: receiver.and_then(|node| self.inner.runs.report_of(&node.incarnation)),
            known_runs: self.inner.runs.all_reports(),
        }
    }

    fn hello_answered(&self, response: &PeerHello) -> Result<(), BrokerError> {
        self.validate_hello(response)?;
        // A peer that has just connected does not know the current leaders.
        self.schedule_announcement(response.node_id);
        Ok(())
    }

    fn deliver(&self, from: NodeId, mut batch: PeerBatch) {
        self.inner.peers.record_message(from);
        if self.inner.runs.has_gone_back() {
            return;
        }
        batch.run.iter().for_each(|report| self.inner.runs.record(report));
        self.fencing().learn_fences(&batch.fences);
        self.inner.fences.filter(&mut batch);
        self.learn_announcements(from, &batch);
        if let Some(status) = batch.status.take() {
            self.inner.statuses.record(from, *status);
        }
        self.engine().deliver(from, batch);
    }

    fn unreachable(&self, node: NodeId) {
        self.engine().unreachable(node);
    }

    fn broke(&self, node: NodeId) {
        self.inner.peers.record_disconnect(node);
        self.engine().connection_lost(node);
    }
}
