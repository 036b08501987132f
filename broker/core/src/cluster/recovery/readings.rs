//! The descriptions of its copies on which a node is working.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::internal::GetCopiesResponse;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::cluster::GroupId;

/// A description once it is complete, with that monotonic time.
pub(super) type Reading = watch::Receiver<Option<(GetCopiesResponse, Duration)>>;

/// A reading outlives the request that started it, because a large copy takes longer than any
/// request may.
#[derive(Default)]
pub(crate) struct Readings(pub(super) Mutex<BTreeMap<GroupId, Reading>>);
