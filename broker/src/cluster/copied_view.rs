//! The cluster in ordinary maps, for programs that embed the broker.
//!
//! Owns: that such a copy is made only for whoever asks. Never: serves the broker itself, which reads the shared view: a copy takes as long
//! as there are partitions.

use std::sync::Arc;

use tokio::sync::watch;

use super::node::Node;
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
        // Subscribed first: a change that does not see this receiver yet is seen by the refresh.
        let mut views = self.inner.metadata.copied_view.subscribe();
        self.refresh_copied_view();
        views.mark_unchanged();
        views
    }

    /// Tells whoever watches of the newest view.
    pub(super) fn refresh_copied_view(&self) {
        let sender = &self.inner.metadata.copied_view;
        if sender.is_closed() {
            return;
        }
        let newest = self.view();
        // Without the write lock where nothing is new: the caller may be reading through another receiver.
        if sender.borrow().version >= newest.version {
            return;
        }
        sender.send_if_modified(|told| {
            let is_newer = newest.version > told.version;
            if is_newer {
                *told = newest;
            }
            is_newer
        });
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
        create("bills").await;
        assert!(views.has_changed().unwrap());
        assert!(views.borrow_and_update().topics.keys().eq(["bills", "orders"]));
        broker.stop().await;
    }
}
