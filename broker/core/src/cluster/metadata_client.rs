//! This node's applied metadata, and the local state derived from it.
//!
//! `metadata` defines the commands, and `commands` proposes them.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::leases::Leases;
use super::metadata::Metadata;
use super::shared_view::SharedView;
use super::view::ClusterView;

/// The channels that publish the applied metadata, and related local state.
#[derive(Default)]
pub(super) struct MetadataClient {
    /// Written by the state machine.
    pub(super) applied: watch::Sender<Arc<Metadata>>,
    /// The metadata with leaders and newer addresses added, for the layers above.
    pub(super) view: watch::Sender<Arc<SharedView>>,
    /// A copy of `view` for programs that embed the broker; current only while it has a subscriber.
    pub(super) copied_view: watch::Sender<Arc<ClusterView>>,
    /// Held while subscribing to `copied_view`, so that a second subscriber cannot see a stale
    /// copy.
    pub(super) subscribing: Mutex<()>,
    /// Lease deadlines of service instances, tracked while this node is the metadata leader.
    pub(super) leases: Mutex<Leases>,
    /// Held during an edit of users, rules or quotas below feature level 6.
    pub(super) access_edit: tokio::sync::Mutex<()>,
    /// The unused part of this node's lease of producer ids: next and end.
    pub(super) producer_ids: tokio::sync::Mutex<(i64, i64)>,
}
