//! Stops a node that starts on a stale copy of its data directory, before it votes (ADR 126).
//!
//! A directory's counter is durable before a start uses it, so no peer can know a counter above the
//! previous start's. If one does, another copy of the directory has run since, and may have voted
//! and acknowledged events that this one lacks.

use crate::cluster::node::Node;

impl Node {
    /// Returns the boot counter that peers may record. Until the startup check has passed, that is
    /// the previous start's, so that the check never finds this start's own counter.
    pub(crate) fn reported_boot_counter(&self) -> u64 {
        let current = self.inner.membership.identity().boot_counter;
        if self.inner.fences.is_checked() {
            return current;
        }
        // 0 would mean an older version, whose address is accepted without a comparison.
        current.saturating_sub(1).max(1)
    }

    /// Returns an error message if a peer has reported a start that this directory did not make.
    pub(crate) fn stale_copy_error(&self) -> Option<String> {
        debug_assert!(!self.inner.fences.is_checked(), "peers may know this start by now");
        let own = self.inner.membership.identity();
        let known = self.inner.addresses.nodes(&self.metadata()).remove(&own.node_id)?;
        let is_stale =
            known.incarnation == own.incarnation && known.boot_counter >= own.boot_counter;
        is_stale.then(|| {
            format!(
                "the data directory of node {} is an old copy: the node has since run on another \
                 copy, last at {}. Start that copy instead; if it is lost, delete this one and run \
                 'broker-cli cluster add-node {0}'",
                own.node_id, known.internal_address
            )
        })
    }

    /// Fails the node, and resets its boot counter on disk. Rejected starts increment the counter
    /// too, so a stale copy that a supervisor keeps restarting would otherwise overtake the current
    /// one, and then vote despite its missing data.
    pub(crate) async fn fail_stale_copy(&self, why: &str) {
        let node = self.clone();
        let reset = self.run_blocking(move || node.inner.membership.reset_boot_counter());
        if let Err(error) = reset.await {
            tracing::warn!(%error, "cannot reset the boot counter of this stale copy");
        }
        self.fail_data_dir_mismatch(why);
    }
}
