//! Lets only one of a cluster and its copies change their objects.
//! docs/adr/0101-a-prefix-has-one-owner.md explains the design.
//!
//! [`verdict`] decides, and [`keeper`] holds the protocol. This file runs it on a node.

pub(super) mod keeper;
mod take_over;
#[cfg(test)]
mod tests;
mod verdict;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use rand::RngExt;

use self::keeper::{ClaimHost, Intent, Keeper, KeeperConfig, Standing};
use super::{RECONCILE_INTERVAL_MIN, Shared, Tiering, TieringError};
use crate::cluster::{Node, Ownership, OwnershipChange};
use crate::env::Clock;
use crate::error::BrokerError;

/// For how long one listing of the claims stands for the checks of all partitions.
pub(super) const LISTING_AGE_MAX: Duration = Duration::from_millis(500);
/// The bounds of the interval at which the metadata leader looks for challenges.
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// The other nodes look this many times less often.
const FOLLOWER_INTERVALS: u64 = 6;

/// Describes a cluster that is not the owner.
pub const NOT_OWNER: &str = "another cluster owns this cluster's objects in the store, because one \
    is a copy of the other, so this one uploads and deletes nothing there; if this one is meant to \
    own them, run 'broker-cli remote take-over'";
const CLAIM_MISSING: &str = "the store lacks this cluster's claim, so the node uploads and deletes \
    nothing there; check its remote.endpoint, or if that is right and the claim was deleted, run \
    'broker-cli remote take-over'";

/// What an uploader has to know about its cluster's claim.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tenure {
    /// How often the objects have been handed over.
    pub(super) handovers: u64,
    /// The Unix time of the last of those, in milliseconds.
    pub(super) handed_over_ms: i64,
}

impl Tenure {
    pub(super) fn new(ownership: &Ownership) -> Self {
        Self { handovers: ownership.handovers(), handed_over_ms: ownership.handed_over_ms }
    }
}

/// A node's keeper, and its last result.
#[derive(Default)]
pub(super) struct Claims {
    /// `None` until the node has caught up.
    keeper: tokio::sync::Mutex<Option<Keeper>>,
    /// The last step's result, and the monotonic time as of which it holds.
    last_step: Mutex<Option<(Duration, Result<Standing, TieringError>)>>,
    /// The result of the last step that did not fail.
    standing: Mutex<Option<Standing>>,
}

/// Connects a keeper to the metadata. The node handle may carry an operator's authorization.
struct NodeClaimHost<'a> {
    node: &'a Node,
    clock: &'a dyn Clock,
}

impl ClaimHost for NodeClaimHost<'_> {
    fn now(&self) -> Duration {
        self.clock.monotonic()
    }

    fn ownership(&self) -> Arc<Ownership> {
        Arc::clone(self.node.shared_view().tiering.ownership())
    }

    fn confirm(&self) -> BoxFuture<'_, Result<(), BrokerError>> {
        Box::pin(self.node.confirm_metadata())
    }

    fn change(&self, change: OwnershipChange) -> BoxFuture<'_, Result<(), BrokerError>> {
        Box::pin(self.node.change_remote_ownership(change))
    }
}

/// Obtains and defends the claim for as long as the cluster may have objects.
pub(super) async fn run(shared: &Shared) {
    // The sooner the keeper exists, the fewer of its peers' claims it has to treat as inherited.
    loop {
        let mut slot = shared.claims.keeper.lock().await;
        if shared.keeper(&mut slot).await.is_ok() {
            break;
        }
        drop(slot);
        tokio::time::sleep(RECONCILE_INTERVAL_MIN).await;
    }
    let interval = shared.check_interval();
    for round in (0..FOLLOWER_INTERVALS).cycle() {
        let standing = *shared.claims.standing.lock();
        let is_due = shared.node.metadata_leader() == shared.node.id()
            || !matches!(standing, Some(Standing::Owner | Standing::Lost))
            || round == 0;
        if shared.node.shared_view().tiering.url().is_none() {
            *shared.claims.standing.lock() = None;
        } else if is_due && let Err(error) = shared.standing(LISTING_AGE_MAX).await {
            tracing::debug!(%error, "cannot check the claim to the object store");
        }
        let is_barred = shared.is_disowned() || shared.node_problem().is_some();
        shared.metrics.set_remote_not_owner(is_barred);
        tokio::time::sleep(interval).await;
    }
}

impl Shared {
    /// Fails unless this node may change the store now. Waits while that is being decided.
    pub(super) async fn check_owner(&self) -> Result<(), TieringError> {
        self.claim_store().await?;
        loop {
            if self.is_disowned() {
                return Err(TieringError::NotOwner);
            }
            match self.standing(LISTING_AGE_MAX).await? {
                Standing::Owner => break,
                Standing::Claimed | Standing::Waiting => tokio::time::sleep(LISTING_AGE_MAX).await,
                Standing::Lost => return Err(TieringError::NotOwner),
                Standing::Missing => return Err(TieringError::Blocked(CLAIM_MISSING.to_owned())),
            }
        }
        // If the keeper is busy, the next change marks it.
        if let Ok(Some(keeper)) = self.claims.keeper.try_lock().as_deref_mut() {
            keeper.mark_used();
        }
        Ok(())
    }

    /// Whether the metadata says that another cluster is the owner.
    pub(super) fn is_disowned(&self) -> bool {
        self.node.shared_view().tiering.ownership().lost_to.is_some()
    }

    pub(super) fn tenure(&self) -> Tenure {
        Tenure::new(self.node.shared_view().tiering.ownership())
    }

    /// Describes what bars this node from changing the store, unless the metadata says it.
    pub(super) fn node_problem(&self) -> Option<&'static str> {
        let standing = *self.claims.standing.lock();
        (matches!(standing?, Standing::Missing) && !self.is_disowned()).then_some(CLAIM_MISSING)
    }

    fn check_interval(&self) -> Duration {
        let timing = self.options.timing;
        let shortest = timing.upload_wait_max.min(timing.retention_check);
        shortest.clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX)
    }

    /// Returns the standing as of at most `age_max` before this call. Concurrent callers share one
    /// step, and its failure.
    async fn standing(&self, age_max: Duration) -> Result<Standing, TieringError> {
        let since = self.clock.monotonic().saturating_sub(age_max);
        let recent = || match &*self.claims.last_step.lock() {
            Some((at, result)) if *at >= since => {
                Some(result.as_ref().copied().map_err(TieringError::duplicate))
            }
            _ => None,
        };
        if let Some(result) = recent() {
            return result;
        }
        let mut slot = self.claims.keeper.lock().await;
        if let Some(result) = recent() {
            return result;
        }
        let keeper = self.keeper(&mut slot).await?;
        match self.step(keeper, &self.node, Intent::Keep).await? {
            Standing::Claimed => self.step(keeper, &self.node, Intent::Keep).await,
            standing => Ok(standing),
        }
    }

    /// Runs one step, and publishes its result.
    async fn step(
        &self,
        keeper: &mut Keeper,
        node: &Node,
        intent: Intent,
    ) -> Result<Standing, TieringError> {
        self.check_url()?;
        if intent == Intent::Keep {
            self.check_agreement().await?;
        }
        let started_at = self.clock.monotonic();
        let result = keeper.step(&NodeClaimHost { node, clock: &*self.clock }, intent).await;
        let last_step = match &result {
            Ok(standing) => {
                let previous = self.claims.standing.lock().replace(*standing);
                if previous != Some(*standing) {
                    log_standing(*standing);
                }
                (started_at, Ok(*standing))
            }
            // Otherwise each caller that has waited for a slow failure would repeat it.
            Err(error) => (self.clock.monotonic(), Err(error.duplicate())),
        };
        *self.claims.last_step.lock() = Some(last_step);
        result
    }

    /// Returns the keeper, which is created once the node has all metadata from before its start.
    async fn keeper<'a>(
        &self,
        slot: &'a mut Option<Keeper>,
    ) -> Result<&'a mut Keeper, BrokerError> {
        if !self.node.is_caught_up() {
            let why = "the node is still catching up with the cluster's metadata".to_owned();
            return Err(BrokerError::NotReady { why });
        }
        if slot.is_none() {
            self.node.confirm_metadata().await?;
        }
        Ok(slot.get_or_insert_with(|| {
            let view = self.node.shared_view();
            Keeper::new(KeeperConfig {
                store: Arc::clone(&self.options.store),
                cluster_id: view.cluster_id.clone(),
                node_id: self.node.id(),
                start_index: view.metadata_index,
                check_interval: self.check_interval(),
                seed: self.random.lock().random(),
            })
        }))
    }
}

fn log_standing(standing: Standing) {
    match standing {
        Standing::Owner => tracing::info!("this cluster owns its objects in the store"),
        Standing::Claimed => {}
        Standing::Waiting => tracing::info!(
            "waiting to see whether another cluster uses this cluster's objects in the store"
        ),
        Standing::Lost => tracing::error!("{NOT_OWNER}"),
        Standing::Missing => tracing::error!("{CLAIM_MISSING}"),
    }
}

impl Tiering {
    /// Lists the claims, and describes what bars this node from changing the store, if anything.
    pub(super) async fn check_ownership(&self) -> Option<String> {
        let shared = self.shared.as_ref()?;
        // A cluster claims the store only when it first needs it.
        self.node.shared_view().tiering.url()?;
        match shared.standing(Duration::ZERO).await {
            Ok(Standing::Owner | Standing::Claimed | Standing::Waiting) => None,
            Ok(Standing::Lost) => Some(NOT_OWNER.to_owned()),
            Ok(Standing::Missing) => Some(CLAIM_MISSING.to_owned()),
            Err(error) => Some(format!("cannot check the cluster's claim: {error}")),
        }
    }
}
