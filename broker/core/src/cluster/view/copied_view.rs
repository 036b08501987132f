//! Copies the cluster view into ordinary maps, for programs that embed the broker.
//!
//! A copy takes time linear in the number of partitions, so it is made only on demand. The broker
//! itself reads the shared view.

use std::sync::Arc;

use tokio::sync::watch;

use super::ClusterView;
use super::metadata_client::MetadataClient;
use super::shared_view::SharedView;
use crate::cluster::node::Node;
use crate::error::BrokerError;

impl Node {
    /// Returns this node's view of the cluster. The first call after a change copies the lists of
    /// topics and leaders.
    pub fn view(&self) -> Arc<ClusterView> {
        self.shared_view().copied()
    }

    /// Returns the view once this node is a member and has caught up with the metadata since it
    /// started. Until then the view may be stale, and this fails with `NotReady` and the reason.
    pub fn member_view(&self) -> Result<Arc<ClusterView>, BrokerError> {
        Ok(self.shared_member_view()?.copied())
    }

    /// Subscribes to changes of [`Node::view`]. While a receiver exists, every change copies the
    /// view.
    pub fn watch_view(&self) -> watch::Receiver<Arc<ClusterView>> {
        let MetadataClient { view, copied_view, subscribing, .. } = &self.inner.metadata;
        let _one_at_a_time = subscribing.lock();
        let mut views = copied_view.subscribe();
        // Only the first subscriber calls `send_replace`, which takes the channel's write lock. A
        // later subscriber could deadlock there if it holds a borrow from another receiver.
        if copied_view.receiver_count() == 1 {
            // This borrow blocks publication of a new view. Any later publication sees the
            // receiver.
            let current = view.borrow();
            copied_view.send_replace(current.copied());
            views.mark_unchanged();
        }
        views
    }

    /// Publishes a copy to subscribers, if any. Called under the shared view's lock, so that the
    /// copy never lags behind the shared view.
    pub(crate) fn publish_copy(&self, view: &SharedView) {
        let copied_view = &self.inner.metadata.copied_view;
        if !copied_view.is_closed() {
            copied_view.send_replace(view.copied());
        }
    }
}
