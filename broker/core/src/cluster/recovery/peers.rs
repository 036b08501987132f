//! Asks the other nodes about a group, without taking a missing response for a negative one.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster::node::Node;
use crate::cluster::peer::PeerError;
use crate::cluster::{GroupId, METADATA_GROUP, NodeId};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);

impl Node {
    /// Returns the other nodes that may be recovering `group`. Nodes without metadata send no
    /// heartbeats, so for that group they need not count as alive.
    pub(super) fn recovery_peers(&self, group: GroupId) -> BTreeMap<NodeId, String> {
        let nodes = self.other_nodes().into_iter();
        nodes.filter(|(id, _)| group == METADATA_GROUP || self.is_alive(*id)).collect()
    }
}

/// Returns the response of `node`, or `None` if it is dead or too old for the call. Fails with its ID
/// if it is running, but has not responded.
pub(super) async fn ask<T>(
    node: NodeId,
    call: impl Future<Output = Result<T, PeerError>>,
    is_alive: impl FnOnce(NodeId) -> bool,
) -> Result<Option<T>, NodeId> {
    match tokio::time::timeout(RESPONSE_TIMEOUT, call).await {
        Ok(Ok(response)) => Ok(Some(response)),
        Ok(Err(error)) if error.is_unimplemented() => Ok(None),
        _ if is_alive(node) => Err(node),
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_dead_or_older_node_may_fail_to_respond() {
        let unreachable = || PeerError::Unreachable { address: String::new(), why: String::new() };
        for (is_alive, silent) in [(true, Err(2)), (false, Ok(None))] {
            assert_eq!(ask::<()>(2, pending(), |_| is_alive).await, silent);
            assert_eq!(ask::<()>(2, ready(Err(unreachable())), |_| is_alive).await, silent);
            let older = ready(Err(PeerError::unimplemented("")));
            assert_eq!(ask::<()>(2, older, |_| is_alive).await, Ok(None));
            assert_eq!(ask(2, ready(Ok(7)), |_| is_alive).await, Ok(Some(7)));
        }
    }
}
