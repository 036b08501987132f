//! Queues audit events, which `service/audit/` writes.

use highwater_wire::v1;

use super::Authorizer;
use super::audit_queue::AuditEvent;
use crate::access::rights::Operation;
use crate::access::{Principal, Resource};
use crate::error::BrokerError;

/// The audit topic. Clients cannot write to it.
pub(crate) const AUDIT_TOPIC: &str = "__audit";

impl Authorizer {
    /// Queues an event for the topic.
    pub(in crate::service) fn record_event(&self, event: AuditEvent) {
        if !self.audit_queue.record(self.clock.wall_ms(), event) {
            self.metrics.audit_lost(1);
        }
    }

    /// Records a change to users or permissions. `on` names a user or the cluster.
    pub(crate) fn audit_change(&self, caller: &Principal, on: String, change: String) {
        if self.auth_state() != v1::AuthState::Open {
            let event = AuditEvent::new(caller, Operation::ALTER, Resource::Cluster, None);
            self.record_event(event.with_change(on, change));
        }
    }

    /// Audits wrong credentials that `auth observe` accepted as an anonymous caller.
    /// `user` is the name that they claimed, if any.
    pub fn audit_tolerated_login(&self, user: &str, host: &str, call: &'static str) {
        if self.auth_state() == v1::AuthState::Observe {
            let why = "'auth on' would reject these credentials".to_owned();
            self.audit_failed_login(user, host, call, &BrokerError::NotAuthenticated { why });
        }
    }

    /// Counts and audits a rejected or throttled login. Other errors, such as an outage, are not
    /// the client's fault and are ignored.
    pub fn audit_failed_login(
        &self,
        user: &str,
        host: &str,
        call: &'static str,
        error: &BrokerError,
    ) {
        if matches!(error, BrokerError::NotAuthenticated { .. } | BrokerError::Overloaded { .. }) {
            self.metrics.denied("proof");
            self.record_event(AuditEvent::failed_login(user, host, call, error.to_string()));
        }
    }
}

/// Returns a user's name as it appears in rules and audit records.
pub(in crate::service) fn qualified(user: &str) -> String {
    format!("User:{user}")
}
