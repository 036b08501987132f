//! The cluster in ordinary maps, for programs that embed the broker.
//!
//! Owns: that such a copy is made only for whoever asks. Never: serves the broker itself, which reads the shared view: a copy takes as long
//! as there are partitions.

use std::sync::Arc;

use tokio::sync::watch;

use super::metadata_client::MetadataClient;
use super::node::Node;
use super::shared_view::SharedView;
use super::view::ClusterView;
use crate::error::BrokerError;

impl Node {
    /// The cluster as this node knows it. The first call after a change copies the lists of topics and leaders.
    pub fn view(&self) -> Arc<ClusterView> {
        self.shared_view().copied()
    }

    /// The same, for answers about the cluster: once the node belongs to one, and knows what there was when it started. Until then
    /// `NotReady` with what it waits for; the view may be as old as the node's last stop.
    pub fn member_view(&self) -> Result<Arc<ClusterView>, BrokerError> {
        Ok(self.shared_member_view()?.copied())
    }

    /// Changes whenever [`Node::view`] does. While a receiver lives, every change of the cluster makes that copy.
    pub fn watch_view(&self) -> watch::Receiver<Arc<ClusterView>> {
        let MetadataClient { view, copied_view, subscribing, .. } = &self.inner.metadata;
        let _one_at_a_time = subscribing.lock();
        let mut views = copied_view.subscribe();
        // Only the first one takes the channel's lock: a later one may be reading through another receiver.
        if copied_view.receiver_count() == 1 {
            // While this is held no view is made, and those after it find the receiver.
            let current = view.borrow();
            copied_view.send_replace(current.copied());
            views.mark_unchanged();
        }
        views
    }

    /// Tells whoever watches of a new view. Called under the lock of the shared view, so that they are never behind it.
    pub(super) fn publish_copy(&self, view: &SharedView) {
        let copied_view = &self.inner.metadata.copied_view;
        if !copied_view.is_closed() {
            copied_view.send_replace(view.copied());
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::Broker;
    use crate::config::Config;

    #[tokio::test(flavor = "multi_thread")]
    async fn topics_are_copied_for_whoever_watches_and_only_then() {
        let dir = tempfile::tempdir().unwrap();
        let broker = Broker::start(Config::in_process(dir.path())).await.unwrap();
        broker.wait_ready().await;
        let node = broker.node();
        let create = async |name| node.create_topic(name, 1, 1, Default::default()).await.unwrap();

        let orders = create("orders").await;
        assert!(node.inner.metadata.copied_view.borrow().topics.is_empty());
        assert!(node.member_view().unwrap().leaders.contains_key(&orders.partitions[0].group));

        let mut views = node.watch_view();
        assert!(views.borrow().topics.keys().eq(["orders"]), "what was before it watched");
        let bills = create("bills").await;
        assert!(views.has_changed().unwrap());
        assert!(views.borrow_and_update().topics.keys().eq(["bills", "orders"]));
        assert!(views.borrow().leaders.contains_key(&bills.partitions[0].group));
        broker.stop().await;
    }
}
