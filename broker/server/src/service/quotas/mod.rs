//! The connection quota, and quotas as text. `throttle` enforces the rate limits.

mod admin;
pub(super) mod buckets;
pub(super) mod throttle;
mod token_bucket;

use highwater_proto::v1;

use super::Service;
use crate::access::{AuthMethod, Principal};
use crate::error::BrokerError;
use crate::net::ConnectionSlot;

/// Formats a quota in the syntax of `broker-cli quota set`.
pub(crate) fn format_quota(quota: &v1::Quota) -> String {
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

impl Service {
    /// Counts a connection against the caller's quota, and fails if that is exhausted. Anonymous
    /// callers are counted by address.
    pub(crate) fn take_connection_slot(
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
