//! The cluster's metadata as this node has applied them, and what it holds because of them.
//!
//! Owns: both, for whoever asks or waits for a change. Never: what a command does (`metadata`), or how one is proposed (`commands`).

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::leases::Leases;
use super::metadata::Metadata;
use super::shared_view::SharedView;
use super::view::ClusterView;

/// See the module.
#[derive(Default)]
pub(super) struct MetadataClient {
    /// Written by the state machine.
    pub(super) applied: watch::Sender<Arc<Metadata>>,
    /// The same with leaders and newer addresses, for the layers above.
    pub(super) view: watch::Sender<Arc<SharedView>>,
    /// A copy of it for programs that embed the broker; current only while one of them watches.
    pub(super) copied_view: watch::Sender<Arc<ClusterView>>,
    /// Held while one of them begins to watch, so that the next does not see the copy before it is current.
    pub(super) subscribing: Mutex<()>,
    /// Renewals of services' leases, heard while this node leads the metadata group.
    pub(super) leases: Mutex<Leases>,
    /// Held during an edit of users, rules or quotas below feature level 6.
    pub(super) access_edit: tokio::sync::Mutex<()>,
    /// Producer ids left of this node's lease: next and end.
    pub(super) producer_ids: tokio::sync::Mutex<(i64, i64)>,
}
