//! This node's applied metadata, and the local state derived from it.
//!
//! `metadata` defines the commands, and `commands` proposes them.

use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::shared_view::SharedView;
use crate::cluster::metadata::Metadata;
use crate::cluster::registry::leases::Leases;

/// The channels that publish the applied metadata, and related local state.
#[derive(Default)]
pub(crate) struct MetadataClient {
    /// Written by the state machine.
    pub(crate) applied: watch::Sender<Arc<Metadata>>,
    /// The metadata with leaders and newer addresses added, for the layers above.
    pub(crate) view: watch::Sender<Arc<SharedView>>,
    /// Lease deadlines of service instances, tracked while this node is the metadata leader.
    pub(crate) leases: Mutex<Leases>,
    /// The rest of this node's lease of producer IDs.
    pub(crate) unused_producer_ids: Mutex<Range<i64>>,
    /// Held while the next lease is proposed.
    pub(crate) producer_id_lease: tokio::sync::Mutex<()>,
}
