//! The [`Admin`] calls for operators: safety checks before maintenance, changes of the replication
//! factor, and upgrades.

use highwater_wire::v1;

use crate::admin::Admin;
use crate::error::AdminError;
use crate::unary::RetryMode;

/// The result of [`Admin::finalize_upgrade`]. The levels are equal if there was nothing to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FeatureLevelChange {
    /// The cluster's feature level before.
    pub from: u32,
    /// Its feature level afterwards.
    pub to: u32,
}

/// Whether maintenance can proceed safely, as returned by [`Admin::check_health`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HealthCheck {
    /// Whether it is safe to proceed.
    pub is_safe: bool,
    /// The problems that make it unsafe.
    pub problems: Vec<HealthProblem>,
    /// Human-readable descriptions of operations in progress. The cluster as a whole is not safe
    /// until they finish.
    pub in_progress: Vec<String>,
    /// Information for the operator that does not affect safety.
    pub notices: Vec<String>,
}

/// A problem with the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HealthProblem {
    /// A human-readable description of the problem and how to fix it.
    pub text: String,
    /// Whether the problem persists until an operator acts.
    pub needs_operator: bool,
}

impl HealthCheck {
    pub(crate) fn from_wire(response: v1::CheckHealthResponse) -> Self {
        let problem = |problem: v1::HealthProblem| HealthProblem {
            text: problem.text,
            needs_operator: problem.needs_operator,
        };
        Self {
            is_safe: response.is_safe,
            problems: response.problems.into_iter().map(problem).collect(),
            in_progress: response.in_progress,
            notices: response.notices,
        }
    }
}

impl Admin {
    /// Checks that the cluster has no problems and no operations in progress, so that maintenance
    /// can move to the next node. With `without_node`, checks whether that node can be stopped now.
    pub async fn check_health(&self, without_node: Option<u64>) -> Result<HealthCheck, AdminError> {
        let request = v1::CheckHealthRequest { without_node_id: without_node.unwrap_or(0) };
        Ok(HealthCheck::from_wire(self.call_hedged(request).await?))
    }

    /// Gives every partition of a topic `replication_factor` replicas, and returns how many
    /// partitions had another number. Needs admin permission on the cluster.
    ///
    /// Returns once the change is committed. The data moves in the background, which
    /// [`Admin::check_health`] reports.
    pub async fn set_replication_factor(
        &self,
        topic: &str,
        replication_factor: u32,
    ) -> Result<u32, AdminError> {
        self.call_set_replication_factor(topic, replication_factor, false).await
    }

    /// Validates a call of [`Admin::set_replication_factor`], and returns how many partitions it
    /// would change.
    pub async fn plan_replication_factor(
        &self,
        topic: &str,
        replication_factor: u32,
    ) -> Result<u32, AdminError> {
        self.call_set_replication_factor(topic, replication_factor, true).await
    }

    async fn call_set_replication_factor(
        &self,
        topic: &str,
        replication_factor: u32,
        validate_only: bool,
    ) -> Result<u32, AdminError> {
        let topic = topic.to_owned();
        let request = v1::SetReplicationFactorRequest { topic, replication_factor, validate_only };
        Ok(self.call(RetryMode::Always, request).await?.changed_partitions)
    }

    /// Raises the cluster's feature level to the one that its nodes support, which rules out a
    /// downgrade. Fails if a node is unreachable or has not been upgraded.
    pub async fn finalize_upgrade(&self) -> Result<FeatureLevelChange, AdminError> {
        self.call_finalize_upgrade(false).await
    }

    /// Returns what [`Admin::finalize_upgrade`] would do. Changes nothing.
    pub async fn validate_finalize_upgrade(&self) -> Result<FeatureLevelChange, AdminError> {
        self.call_finalize_upgrade(true).await
    }

    async fn call_finalize_upgrade(
        &self,
        validate_only: bool,
    ) -> Result<FeatureLevelChange, AdminError> {
        let request = v1::FinalizeUpgradeRequest { validate_only };
        let response = self.call(RetryMode::Always, request).await?;
        Ok(FeatureLevelChange { from: response.previous_feature_level, to: response.feature_level })
    }
}
