//! Authorization and audit events, for all other areas.

pub(super) mod actions;
mod admin;
pub(super) mod audit;
pub(super) mod audit_queue;
pub(super) mod checks;
pub(super) mod groups;
pub(super) mod principals;
pub(super) mod reauthorize;
pub(super) mod revocation;
mod share_groups;
pub(super) mod subjects;
pub(super) mod topics;

use std::sync::Arc;

use self::audit_queue::AuditQueue;
use crate::cluster::Node;
use crate::config::Config;
use crate::env::Clock;
use crate::log_throttle::LogThrottle;
use crate::metrics::Metrics;

/// Decides what a principal may do from this node's metadata, and audits the decisions.
pub struct Authorizer {
    node: Node,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    config: Arc<Config>,
    audit_queue: Arc<AuditQueue>,
    /// Limits the log lines of `auth observe`.
    observed_denials: LogThrottle,
}

impl Authorizer {
    pub(super) fn new(
        node: &Node,
        clock: &Arc<dyn Clock>,
        metrics: &Arc<Metrics>,
        config: &Arc<Config>,
        audit_queue: &Arc<AuditQueue>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            clock: Arc::clone(clock),
            metrics: Arc::clone(metrics),
            config: Arc::clone(config),
            audit_queue: Arc::clone(audit_queue),
            observed_denials: LogThrottle::new(Arc::clone(clock)),
        })
    }
}
