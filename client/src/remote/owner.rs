//! Hands the objects of tiered storage over between a cluster and a copy of its data directories.

use std::time::Duration;

use highwater_wire::v1;
use serde::Serialize;

use super::non_empty;
use crate::admin::Admin;
use crate::error::AdminError;
use crate::unary::CallOptions;

/// The least time allowed for a plan, which lists every tiered partition's objects.
const PLAN_TIMEOUT_MIN: Duration = Duration::from_secs(120);

/// The result of [`Admin::plan_remote_take_over`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct TakeOverPlan {
    /// The store's URL.
    pub url: String,
    /// Whether the cluster is the owner already, so that nothing would change.
    pub was_owner: bool,
    /// The objects that the cluster does not use, and would delete.
    pub unused: Vec<UnusedObjects>,
    /// The partitions that could not be counted.
    pub unknown_partitions: u32,
    /// How long those objects would stay.
    pub delete_after_ms: u64,
}

/// The objects of one topic that a cluster does not use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct UnusedObjects {
    /// The topic's name, unless it is deleted and has no manifest.
    pub topic: Option<String>,
    /// The topic's ID.
    pub topic_id: String,
    /// A lower bound of the events that the owner has in the store, and this cluster does not.
    pub events: u64,
    /// The size of the objects.
    pub bytes: u64,
}

impl Admin {
    /// Counts what [`Self::take_over_remote`] would delete, and changes nothing. It needs `admin` on
    /// the cluster, and waits at least two minutes for the result.
    pub async fn plan_remote_take_over(&self) -> Result<TakeOverPlan, AdminError> {
        let timeout = self.client.shared.config.request_timeout.max(PLAN_TIMEOUT_MIN);
        let request = v1::PlanRemoteTakeOverRequest::default();
        let plan = self.call_with(CallOptions::waiting(timeout), request).await?.into_inner();
        let unused = plan.unused.into_iter().map(|it| UnusedObjects {
            topic: non_empty(it.topic),
            topic_id: it.topic_id,
            events: it.events,
            bytes: it.bytes,
        });
        Ok(TakeOverPlan {
            url: plan.url,
            was_owner: plan.is_owner,
            unused: unused.collect(),
            unknown_partitions: plan.unknown_partitions,
            delete_after_ms: plan.delete_after_ms,
        })
    }

    /// Makes the cluster the owner of its objects in the store, which stops the former owner.
    /// Returns `false` if it was the owner already. It needs `admin` on the cluster, and feature
    /// level 8.
    pub async fn take_over_remote(&self) -> Result<bool, AdminError> {
        Ok(!self.call_waiting(v1::TakeOverRemoteRequest::default()).await?.was_owner)
    }
}
