//! Expires the tombstones (ids) of deleted topics, which every node keeps in memory and in
//! snapshots.
//!
//! A tombstone is needed while any node still has the topic's data, and while the command that
//! created the topic may be retried. Expiry cannot cause a deletion, because a node never deletes
//! data merely because the topic's id is unknown.

use std::time::Duration;

use futures::future::join_all;
use highwater_wire::internal::ForgetTopics;
use highwater_wire::internal::metadata_command::Command;
use litemap::LiteMap;

use super::commands::command;
use crate::cluster::metadata::Metadata;
use crate::cluster::node::Node;

/// Minimum age at which a tombstone may expire. No `CreateTopic` is retried for this long.
pub(crate) const TOMBSTONE_AGE_MIN: Duration = Duration::from_secs(3_600);
pub(crate) const TOMBSTONE_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum number of ids in one command.
const IDS_PER_COMMAND_MAX: usize = 10_000;

/// When this node first saw each tombstone, by topic id.
#[derive(Default)]
struct TombstoneAges(LiteMap<String, FirstSeen>);

#[derive(Clone, Copy)]
struct FirstSeen {
    /// Monotonic time.
    at: Duration,
    /// The applied metadata index at that time: an upper bound on the index of the deletion.
    index: u64,
}

impl TombstoneAges {
    /// Records new tombstones. Returns those old enough to expire, each with an upper bound on the
    /// index of its deletion.
    fn update(&mut self, metadata: &Metadata, now: Duration) -> Vec<(String, u64)> {
        let just_now = FirstSeen { at: now, index: metadata.applied_index };
        let first_seen = |id: &String| (id.clone(), self.0.get(id).copied().unwrap_or(just_now));
        self.0 = metadata.deleted_topic_ids.keys().map(first_seen).collect();
        let is_old =
            |first_seen: &FirstSeen| now.saturating_sub(first_seen.at) >= TOMBSTONE_AGE_MIN;
        let old = self.0.iter().filter(|(_, first_seen)| is_old(first_seen));
        old.take(IDS_PER_COMMAND_MAX)
            .map(|(id, first_seen)| (id.clone(), first_seen.index))
            .collect()
    }
}

impl Node {
    /// Expires tombstones until the node stops. Every node tracks their age, so that a new leader
    /// need not restart the timers.
    pub(crate) async fn tombstone_expiry_loop(self) {
        let mut ages = TombstoneAges::default();
        loop {
            tokio::select! {
                () = self.inner.cancel.cancelled() => return,
                () = tokio::time::sleep(TOMBSTONE_POLL_INTERVAL) => {}
            }
            let metadata = self.metadata();
            let old = ages.update(&metadata, self.inner.deps.clock.monotonic());
            // Every node must respond, so skip the round while one is down.
            let all_alive = || metadata.nodes.keys().all(|node| self.is_alive(*node));
            if old.is_empty() || self.active_metadata_leader().is_none() || !all_alive() {
                continue;
            }
            tokio::select! {
                () = self.inner.cancel.cancelled() => return,
                () = self.expire_tombstones(old) => {}
            }
        }
    }

    async fn expire_tombstones(&self, old: Vec<(String, u64)>) {
        let clean_index = self.cluster_clean_index().await;
        let expired = old.into_iter().filter(|(_, index)| *index <= clean_index);
        let topic_ids: Vec<String> = expired.map(|(id, _)| id).collect();
        if topic_ids.is_empty() {
            return;
        }
        let count = topic_ids.len();
        let expire = Command::ForgetTopics(ForgetTopics { topic_ids });
        match self.propose_command(command(expire)).await {
            Ok(_) => tracing::debug!(count, "expired the tombstones of deleted topics"),
            Err(error) => tracing::debug!(%error, "cannot expire the tombstones of deleted topics"),
        }
    }

    /// Returns the metadata index up to which every node has removed the data of deleted topics; 0
    /// if any node does not report one.
    async fn cluster_clean_index(&self) -> u64 {
        let cluster_id = self.inner.membership.cluster_id();
        let requests = self.other_nodes().into_values().map(|address| {
            let cluster_id = &cluster_id;
            async move {
                let response = self.identify_peer(&address).await;
                let response = response.ok().filter(|response| response.cluster_id == *cluster_id);
                response.map_or(0, |response| response.clean_index)
            }
        });
        let others = join_all(requests).await.into_iter().min().unwrap_or(u64::MAX);
        others.min(self.inner.replicas.clean_index())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metadata(applied_index: u64, deleted: &[&str]) -> Metadata {
        let deleted_topic_ids = deleted.iter().map(|id| (id.to_string(), None)).collect();
        Metadata { applied_index, deleted_topic_ids, ..Metadata::default() }
    }

    #[test]
    fn tombstone_can_expire_an_hour_after_it_was_first_seen() {
        let mut ages = TombstoneAges::default();
        let minutes = |count: u64| Duration::from_secs(60 * count);
        assert_eq!(ages.update(&metadata(7, &["a"]), minutes(0)), []);
        assert_eq!(ages.update(&metadata(9, &["a", "b"]), minutes(30)), []);
        let a = ("a".to_owned(), 7);
        assert_eq!(ages.update(&metadata(11, &["a", "b"]), minutes(60)), [a]);
        // An expired id that reappears is a new deletion.
        assert_eq!(ages.update(&metadata(12, &["b"]), minutes(61)), []);
        let b = ("b".to_owned(), 9);
        assert_eq!(ages.update(&metadata(13, &["a", "b"]), minutes(90)), [b]);
    }
}
