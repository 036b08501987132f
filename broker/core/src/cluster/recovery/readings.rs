//! The descriptions of its copies on which a node is working. A reading outlives the request that
//! started it, because a large copy takes longer than any request may.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::internal::GetCopiesResponse;

use crate::cluster::GroupId;

/// A description once it is complete, with that monotonic time.
pub(super) type Reading = tokio::sync::watch::Receiver<Option<(GetCopiesResponse, Duration)>>;
pub(crate) type Readings = parking_lot::Mutex<BTreeMap<GroupId, Reading>>;
