//! Finalizes an upgrade by raising the cluster's feature level, which rules out a downgrade
//! (ADR 58). An operator requests it, or the metadata leader does it when the rollback window ends.

use std::time::Duration;

use highwater_wire::internal::RaiseFeatureLevel;
use highwater_wire::internal::metadata_command::Command;

use super::ClusterMembers;
use crate::cluster::NodeId;
use crate::cluster::proposals::commands::command;
use crate::error::BrokerError;
use crate::time::rounded;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

impl ClusterMembers<'_> {
    /// Raises the feature level to the one that all nodes support, and returns the levels before
    /// and after. Fails if a node is down or has not been upgraded.
    pub async fn finalize(self, validate_only: bool) -> Result<(u32, u32), BrokerError> {
        let from = self.node.shared_member_view()?.feature_level;
        let node_ids = self.node.metadata().nodes.keys().copied().collect();
        let levels = self.supported_levels();
        let to = levels.iter().filter_map(|(_, level)| *level).max().unwrap_or(0);
        if to <= from {
            return Ok((from, from));
        }
        if let Some((node, level)) = levels.iter().find(|(_, level)| *level != Some(to)) {
            let why = match level {
                Some(level) => format!("node {node} supports only level {level}; upgrade it first"),
                None => format!("node {node} is unreachable; start or remove it first"),
            };
            let why = format!("cannot rise to {to}, because {why}");
            return Err(BrokerError::InvalidArgument { field: "feature level".into(), why });
        }
        if !validate_only {
            let raise = RaiseFeatureLevel { to, node_ids };
            self.node.propose_command(command(Command::RaiseFeatureLevel(raise))).await?;
            tracing::info!(from, to, "finalized the upgrade: raised the cluster's feature level");
        }
        Ok((from, to))
    }

    /// Describes the open rollback window, if any.
    pub fn rollback_notice(self) -> Option<String> {
        let level = self.node.feature_level();
        let remaining_ms = self.node.inner.rollback_timer.remaining_ms()?;
        (level < self.node.inner.deps.feature_level).then(|| {
            format!(
                "the upgrade can still be rolled back: the cluster stays at feature level {level} \
                 for about {}, or until 'broker-cli cluster finalize'",
                rounded(remaining_ms)
            )
        })
    }

    /// Returns the feature level that each node supports. That of an unreachable node is unknown,
    /// because it may have been stopped for a downgrade. A dead node that has been replaced is omitted.
    fn supported_levels(self) -> Vec<(NodeId, Option<u32>)> {
        let peers = &self.node.inner.peers;
        let level = |node: NodeId| match node == self.node.id() {
            true => Some(self.node.inner.deps.feature_level),
            false => (self.node.is_alive(node) && !peers.is_disconnected(node))
                .then(|| peers.level(node)),
        };
        let state = self.node.cluster_state();
        let needed = state.nodes.iter().filter(|node| !state.is_rebuilt(node.id));
        needed.map(|node| (node.id, level(node.id))).collect()
    }

    /// Runs the rollback timer until the node stops.
    pub(crate) async fn finalization_loop(self) {
        let clock = &self.node.inner.deps.clock;
        let work = async {
            let mut now = clock.monotonic();
            loop {
                // A recovery by 0.6.0 from an old copy of the metadata lowers the level.
                if self.node.is_caught_up() {
                    super::migration::migrate(self.node).await;
                }
                self.save_rollback_window().await;
                tokio::time::sleep(POLL_INTERVAL).await;
                let before = std::mem::replace(&mut now, clock.monotonic());
                if let Err(error) = self.advance_rollback_window(now - before).await {
                    tracing::debug!(%error, "cannot finalize the upgrade; retrying");
                }
            }
        };
        tokio::select! {
            () = work => {}
            () = self.node.inner.cancel.cancelled() => {}
        }
    }

    async fn advance_rollback_window(self, time: Duration) -> Result<(), BrokerError> {
        let (timer, own) = (&self.node.inner.rollback_timer, self.node.inner.deps.feature_level);
        if self.node.shared_view().feature_level >= own {
            timer.advance(0, time);
            return Ok(());
        }
        let levels = self.supported_levels();
        if levels.iter().any(|(_, level)| level.is_some_and(|level| level != own)) {
            timer.advance(0, time);
        } else if self.node.is_caught_up() && levels.iter().all(|(_, level)| level.is_some()) {
            timer.advance(own, time);
            if timer.remaining_ms() == Some(0) && self.node.metadata_leader() == self.node.id() {
                self.finalize(false).await?;
            }
        }
        Ok(())
    }

    async fn save_rollback_window(self) {
        let Some(window) = self.node.inner.rollback_timer.unsaved() else { return };
        let node = self.node.clone();
        let save = move || node.inner.rollback_timer.save(window);
        if let Ok(Err(error)) = self.node.inner.deps.tasks.run_blocking(save).await {
            tracing::debug!(%error, "cannot save the rollback window; retrying");
        }
    }
}
