//! Bounds the staleness of the metadata that a node uses to authenticate and authorize (ADR 29),
//! and to delete events by retention (ADR 32).
//!
//! A node *confirms* its metadata with a read-index request: the metadata leader proves its
//! leadership and returns its applied index, and the node catches up to that index. The validity
//! period starts when the request is sent, on this node's clock, so a slow response can only
//! shorten the period.

use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_wire::internal::GetMembersRequest;
use highwater_wire::v1::AuthState;

use crate::backoff::Backoff;
use crate::cluster::METADATA_GROUP;
use crate::cluster::forwarding::{ATTEMPT_TIMEOUT, REQUEST_TIMEOUT, RetryMode};
use crate::cluster::node::Node;
use crate::error::BrokerError;

/// Number of renewals per `age_max`.
const RENEWALS: u32 = 10;
/// The backoff between background attempts while they fail.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(400));

impl Node {
    /// Returns a retriable error if this node's users and permissions may be too stale to serve
    /// clients. Call it before reading them.
    pub fn check_confirmed(&self) -> Result<(), BrokerError> {
        match self.unconfirmed_reason() {
            None => Ok(()),
            Some(why) => Err(BrokerError::NotReady { why }),
        }
    }

    /// Whether the latest confirmation is still valid.
    pub fn is_metadata_confirmed(&self) -> bool {
        self.inner.deps.clock.monotonic() < self.inner.confirmation.expires_at()
    }

    /// Returns the reason why [`Self::check_confirmed`] fails, if it does.
    pub(crate) fn unconfirmed_reason(&self) -> Option<String> {
        let confirmation = &self.inner.confirmation;
        // It receives no metadata, so it would even accept events for topics that were deleted.
        if self.was_replaced() {
            return Some("the node was replaced while it was away, and is rejoining".to_owned());
        }
        if self.is_metadata_confirmed() || !self.may_enforce_access() {
            return None;
        }
        if !self.inner.membership.is_member() {
            return Some(self.inner.membership.waiting_reason());
        }
        if self.inner.replicas.lasting_failure(METADATA_GROUP).is_some() {
            return Some(
                "the node cannot read users and permissions from its damaged metadata, so it serves \
                 only its admin socket; on its machine, run 'broker-cli --server \
                 unix:DATA_DIR/admin.sock cluster health'"
                    .to_owned(),
            );
        }
        let period = match confirmation.expires_at().is_zero() {
            true => "since it started".to_owned(),
            false => format!("for {:?} (auth.metadata_age_ms_max)", confirmation.policy.age_max),
        };
        Some(format!(
            "the node has not confirmed users and permissions with a majority {period}, so it \
             serves only its admin socket"
        ))
    }

    /// Whether this node has learned that it stopped being a member, and has not caught up since.
    pub(crate) fn was_replaced(&self) -> bool {
        self.inner.confirmation.was_replaced.load(Ordering::Acquire)
    }

    /// Whether authorization is on, or could have been turned on without this node noticing. If
    /// not, the node keeps serving clients even without a metadata majority.
    pub fn may_enforce_access(&self) -> bool {
        let view = self.shared_view();
        let confirmation = &self.inner.confirmation;
        let has_internal_tls = confirmation.policy.has_internal_tls;
        if view.access.state() == AuthState::On {
            true
        } else if confirmation.expires_at().is_zero() {
            // Not confirmed since startup: authorization may have been enabled while the node was
            // down, in the part of the log that it has not replayed yet, or before it joins.
            confirmation.had_authorization || view.nodes.len() == 1 || has_internal_tls
        } else {
            has_internal_tls && view.access.acls.has_administrator()
        }
    }

    /// Records that the view holds every change that was acknowledged before `requested_at`.
    pub(crate) fn record_confirmation(&self, requested_at: Duration) {
        if !self.has_abandoned_metadata() {
            self.inner.confirmation.renew(requested_at);
        }
    }

    /// Waits until the view holds every change that was acknowledged before this call.
    pub async fn confirm_metadata(&self) -> Result<(), BrokerError> {
        let no_leader = || BrokerError::NotReady {
            why: "the metadata group has no leader to confirm users and permissions with; a \
                  majority of the nodes must be up, or use the admin socket"
                .to_owned(),
        };
        let attempt = || async { self.try_confirm().await.ok_or_else(no_leader) };
        let mut retries = self.retries(RetryMode::Read("the metadata leader"), None);
        retries.run_with_timeout(REQUEST_TIMEOUT, attempt).await
    }

    /// Makes one attempt of [`Self::confirm_metadata`].
    pub(crate) async fn try_confirm(&self) -> Option<()> {
        let requested_at = self.inner.deps.clock.monotonic();
        let index = tokio::time::timeout(ATTEMPT_TIMEOUT, self.read_index()).await.ok()??;
        // Skip this if already up to date: `wait_applied` publishes a view, which wakes all
        // watchers.
        if self.shared_view().metadata_index < index {
            self.wait_applied(index).await.ok()?;
        }
        self.record_confirmation(requested_at);
        (!self.has_abandoned_metadata()).then_some(())
    }

    /// Returns the metadata leader's applied index, after the leader has proved its leadership.
    async fn read_index(&self) -> Option<u64> {
        let request = GetMembersRequest {
            group_ids: vec![METADATA_GROUP],
            wants_proof: true,
            ..Default::default()
        };
        let (leader, view) = (self.metadata_leader(), self.shared_view());
        let response = if leader == self.id() {
            self.members().led_group_members(&request).await
        } else {
            let leader = view.nodes.get(&leader).filter(|node| self.is_alive(node.id))?;
            self.inner.deps.calls.get_members(&leader.internal_address, request).await.ok()?
        };
        (!response.groups.is_empty()).then_some(response.metadata_index)
    }

    /// Renews the confirmation until the node stops.
    pub(crate) async fn confirmation_loop(self) {
        let interval = self.inner.confirmation.policy.age_max / RENEWALS;
        let work = async {
            let mut backoff = BACKOFF;
            let mut has_warned = false;
            loop {
                if self.try_confirm().await.is_some() {
                    if std::mem::take(&mut has_warned) {
                        tracing::info!(
                            "users and permissions are confirmed; serving clients again"
                        );
                    }
                    backoff.reset();
                    tokio::time::sleep(interval).await;
                    continue;
                }
                let has_served = !self.inner.confirmation.expires_at().is_zero();
                if let Some(why) = self.unconfirmed_reason().filter(|_| has_served && !has_warned) {
                    tracing::warn!("{why}");
                    has_warned = true;
                }
                tokio::time::sleep(backoff.next_delay()).await;
            }
        };
        tokio::select! {
            () = work => {}
            () = self.inner.cancel.cancelled() => {}
        }
    }
}
