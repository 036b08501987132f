//! Lets the cluster forget the ids of topics that were deleted long ago. Each is in the memory and in every snapshot of every node.
//!
//! Owns: when that is safe. A node that still has data of a topic needs the id to know that it may go, and who created the topic may ask for
//! it again for a while. Never: deletes data; that an id is missing is no reason to.

use std::time::Duration;

use highwater_proto::internal::metadata_command::Command;
use highwater_proto::internal::{ForgetTopics, GetFoundingStateRequest};
use litemap::LiteMap;

use super::commands::command;
use super::metadata::Metadata;
use super::node::Node;
use crate::maps::IntoMap;
use crate::together::join_all;

/// How long an id is kept at least. Nobody asks for a topic again after so long.
const KEPT_MIN: Duration = Duration::from_secs(3_600);
/// Pause between two looks.
const LOOK_PAUSE: Duration = Duration::from_secs(5);
/// Ids that go by one command.
const TOGETHER_MAX: usize = 10_000;

/// Deleted topics, by id, since this node noticed.
#[derive(Default)]
struct Deletions(LiteMap<String, Noticed>);

#[derive(Clone, Copy)]
struct Noticed {
    /// By the monotonic clock.
    at: Duration,
    /// The index of the metadata then: the deletion comes no later.
    index: u64,
}

impl Deletions {
    /// Takes in what is deleted by now. Answers what has been for long enough, with an index by which it was.
    fn look(&mut self, metadata: &Metadata, now: Duration) -> Vec<(String, u64)> {
        let just_now = Noticed { at: now, index: metadata.applied_index };
        let noticed = |id: &String| (id.clone(), self.0.get(id).copied().unwrap_or(just_now));
        self.0 = metadata.deleted_topic_ids.keys().map(noticed).into_lite_map();
        let is_old = |noticed: &Noticed| now.saturating_sub(noticed.at) >= KEPT_MIN;
        let old = self.0.iter().filter(|(_, noticed)| is_old(noticed));
        old.take(TOGETHER_MAX).map(|(id, noticed)| (id.clone(), noticed.index)).collect()
    }
}

impl Node {
    /// Runs until the node stops. Every node keeps the time, so that another leader need not begin anew.
    pub(super) async fn forget_loop(self) {
        let mut deletions = Deletions::default();
        loop {
            tokio::select! {
                () = self.inner.cancel.cancelled() => return,
                () = tokio::time::sleep(LOOK_PAUSE) => {}
            }
            let metadata = self.metadata();
            let old = deletions.look(&metadata, self.inner.deps.clock.monotonic());
            // While a node is down nobody need be asked: all have to answer.
            let is_whole = || metadata.nodes.keys().all(|node| self.is_alive(*node));
            if old.is_empty() || self.settled_metadata_replica().is_none() || !is_whole() {
                continue;
            }
            tokio::select! {
                () = self.inner.cancel.cancelled() => return,
                () = self.forget(old) => {}
            }
        }
    }

    async fn forget(&self, old: Vec<(String, u64)>) {
        let clean_index = self.clean_index_of_all().await;
        let gone = old.into_iter().filter(|(_, index)| *index <= clean_index);
        let topic_ids: Vec<String> = gone.map(|(id, _)| id).collect();
        if topic_ids.is_empty() {
            return;
        }
        let count = topic_ids.len();
        let forget = Command::ForgetTopics(ForgetTopics { topic_ids });
        match self.propose_metadata(command(forget)).await {
            Ok(_) => tracing::debug!(count, "the ids of topics deleted long ago are forgotten"),
            Err(error) => tracing::debug!(%error, "deleted topics are not forgotten yet"),
        }
    }

    /// What was deleted up to this index of the metadata is gone from the disks of all nodes; 0 if one of them does not say so.
    async fn clean_index_of_all(&self) -> u64 {
        let cluster_id = self.inner.membership.cluster_id();
        let asked = self.other_nodes().into_values().map(|address| {
            let cluster_id = &cluster_id;
            async move {
                let request = GetFoundingStateRequest::default();
                let answer = self.inner.deps.calls.get_founding_state(&address, request).await;
                let answer = answer.ok().filter(|answer| answer.cluster_id == *cluster_id);
                answer.map_or(0, |answer| answer.clean_index)
            }
        });
        let others = join_all(asked).await.into_iter().min().unwrap_or(u64::MAX);
        others.min(self.inner.replicas.clean_index())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_proto::internal::DeleteTopic;
    use parking_lot::Mutex;

    use super::*;
    use crate::cluster::METADATA_GROUP;
    use crate::config::Config;
    use crate::env::{Clock, SystemClock};
    use crate::{Broker, BrokerOptions};

    fn metadata(applied_index: u64, deleted: &[&str]) -> Metadata {
        let deleted_topic_ids = deleted.iter().map(|id| (id.to_string(), ())).collect();
        Metadata { applied_index, deleted_topic_ids, ..Metadata::default() }
    }

    #[test]
    fn an_id_is_old_an_hour_after_it_was_noticed_with_the_index_of_then() {
        let mut deletions = Deletions::default();
        let minutes = |count: u64| Duration::from_secs(60 * count);
        assert_eq!(deletions.look(&metadata(7, &["a"]), minutes(0)), []);
        assert_eq!(deletions.look(&metadata(9, &["a", "b"]), minutes(30)), []);
        let a = ("a".to_owned(), 7);
        assert_eq!(deletions.look(&metadata(11, &["a", "b"]), minutes(60)), [a]);
        // Forgotten by the cluster: if it is there again, that is another deletion.
        assert_eq!(deletions.look(&metadata(12, &["b"]), minutes(61)), []);
        let b = ("b".to_owned(), 9);
        assert_eq!(deletions.look(&metadata(13, &["a", "b"]), minutes(90)), [b]);
    }

    #[derive(Debug, Default)]
    struct ClockAhead {
        machine: SystemClock,
        ahead: Mutex<Duration>,
    }

    impl Clock for ClockAhead {
        fn monotonic(&self) -> Duration {
            self.machine.monotonic() + *self.ahead.lock()
        }

        fn wall_ms(&self) -> i64 {
            self.machine.wall_ms()
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_deleted_topic_is_forgotten_once_its_data_is_gone_and_nobody_asks_for_it() {
        let dir = tempfile::tempdir().unwrap();
        let clock = Arc::new(ClockAhead::default());
        let options = BrokerOptions { clock: clock.clone(), ..BrokerOptions::default() };
        let broker = Broker::start_with(Config::in_process(dir.path()), options).await.unwrap();
        broker.wait_ready().await;
        let node = broker.node();
        let topic = node.create_topic("orders", 2, 1, Default::default()).await.unwrap();
        let delete = DeleteTopic { name: topic.name.clone(), id: topic.id.clone() };
        node.propose_metadata(command(Command::DeleteTopic(delete))).await.unwrap();
        assert_eq!(node.metadata().deleted_topic_ids.len(), 1);
        // Two looks: the first one notices it.
        tokio::time::sleep(LOOK_PAUSE + Duration::from_secs(1)).await;
        assert_eq!(node.metadata().deleted_topic_ids.len(), 1, "it is not an hour old");
        *clock.ahead.lock() += KEPT_MIN;
        let forgotten = async {
            while node.metadata().deleted_topic_ids.len() > 0 {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), forgotten).await.expect("it is forgotten");
        let groups = node.engine().groups_on_disk().unwrap();
        assert_eq!(groups, [METADATA_GROUP], "nothing of it is left");
        broker.stop().await;
    }
}
