//! Automatic balancing, and the maintenance of nodes.
//!
//! Reading needs `see` on the cluster, and changes need `admin`.

use std::time::Duration;

#[doc(hidden)]
pub use highwater_wire::balance::describe_reason;
use highwater_wire::v1;
pub use highwater_wire::v1::{
    CancelMovesResponse as CancelledMoves, GetBalanceResponse as Balance, MoveProgress, MoveReason,
    MoveTotal, NodeCondition,
};

use crate::admin::Admin;
use crate::error::AdminError;
use crate::operate::HealthCheck;
use crate::unary::RetryMode;

impl Admin {
    /// Reports what is moving and why, what is planned, and what the cluster cannot fix by itself.
    pub async fn balance(&self) -> Result<Balance, AdminError> {
        self.call(RetryMode::Always, v1::GetBalanceRequest::default()).await
    }

    /// Turns automatic balancing and the replacement of dead nodes on or off. Moves in progress
    /// finish in either case. Fails with `NOT_READY` below feature level 8.
    pub async fn set_balance(&self, is_on: bool) -> Result<(), AdminError> {
        let request = v1::SetBalanceRequest { is_on };
        self.call(RetryMode::Always, request).await.map(drop)
    }

    /// Returns each partition that is moving for balance, or to nodes that a user has chosen, to
    /// the nodes that it came from. Repairs and the removal of a node continue.
    pub async fn cancel_moves(&self) -> Result<CancelledMoves, AdminError> {
        // A repeated call would report that it has cancelled nothing.
        self.call_waiting(v1::CancelMovesRequest::default()).await
    }

    /// Drains a node for `duration` from now, at most 30 days: it hands over its leaderships in the
    /// background, and is not replaced if it stops. [`Duration::ZERO`] ends the drain.
    ///
    /// Returns when the drain ends, in milliseconds since the Unix epoch, or `None` if it has ended.
    /// Fails with `NOT_READY` below feature level 8.
    pub async fn drain_node(
        &self,
        node: u64,
        duration: Duration,
    ) -> Result<Option<i64>, AdminError> {
        let request = v1::DrainNodeRequest {
            node_id: node,
            duration_ms: u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX),
        };
        Ok(self.call(RetryMode::Always, request).await?.until_ms)
    }

    /// Returns each node's vote, disk and drain, sorted by ID.
    pub async fn node_conditions(&self) -> Result<Vec<NodeCondition>, AdminError> {
        Ok(self.call(RetryMode::Always, v1::ListNodeStatesRequest::default()).await?.nodes)
    }

    /// Checks whether all nodes of a rack can be stopped now.
    pub async fn check_health_without_rack(&self, rack: &str) -> Result<HealthCheck, AdminError> {
        let request = v1::CheckRackRequest { rack: rack.to_owned() };
        Ok(HealthCheck::from_wire(self.call_hedged(request).await?))
    }
}
