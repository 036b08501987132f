//! The connection quota, and quotas as text. `throttle` enforces the rate limits.

pub(super) mod admin;
pub(super) mod buckets;
pub(super) mod throttle;
mod token_bucket;

use std::sync::Arc;

use highwater_wire::v1;

use self::buckets::QuotaBuckets;
use super::authorizer::Authorizer;
use super::shared::Shared;
use crate::access::{AuthMethod, Principal};
use crate::cluster::Node;
use crate::env::Clock;
use crate::error::BrokerError;
use crate::metrics::Metrics;
use crate::net::{ConnectionCounts, ConnectionSlot};

/// Formats a quota in the syntax of `broker-cli quota set`.
pub fn format_quota(quota: &v1::Quota) -> String {
    let limits = [
        ("publish_bytes_per_s", quota.publish_bytes_per_s),
        ("consume_bytes_per_s", quota.consume_bytes_per_s),
        ("requests_per_s", quota.requests_per_s),
        ("connections", quota.connections),
    ];
    let limits = limits.into_iter().filter(|(_, limit)| *limit > 0);
    let settings: Vec<String> = limits.map(|(name, limit)| format!("{name}={limit}")).collect();
    if settings.is_empty() {
        "no quota".to_owned()
    } else {
        format!("quota {}", settings.join(" "))
    }
}

/// Enforces and administers the quotas of users and client IDs.
pub struct QuotaService {
    node: Node,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    authorizer: Arc<Authorizer>,
    quota_buckets: QuotaBuckets,
    connection_counts: Arc<ConnectionCounts>,
}

impl QuotaService {
    pub(super) fn new(shared: &Shared) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            clock: Arc::clone(&shared.clock),
            metrics: Arc::clone(&shared.metrics),
            authorizer: Arc::clone(&shared.authorizer),
            quota_buckets: QuotaBuckets::default(),
            connection_counts: Arc::default(),
        })
    }

    /// Counts a connection against the caller's quota, and fails if that is exhausted. Anonymous
    /// callers are counted by address.
    pub fn take_connection_slot(
        &self,
        caller: &Principal,
        slot: &ConnectionSlot,
    ) -> Result<(), BrokerError> {
        let view = self.node.shared_view();
        let limit = view.access.quotas.limit(caller.name(), "", |quota| quota.connections);
        let is_exempt = *caller.auth_method() == AuthMethod::AdminSocket;
        let Some((limit, _)) = limit.filter(|_| !is_exempt) else { return Ok(()) };
        let key = if *caller.auth_method() == AuthMethod::Anonymous {
            caller.host()
        } else {
            caller.name()
        };
        match slot.take(key, &self.connection_counts, limit) {
            true => Ok(()),
            false => Err(BrokerError::Overloaded {
                what: "the number of this user's connections to a node (broker-cli quota)",
                limit: limit.to_string(),
            }),
        }
    }
}
