//! Asks the other nodes about a group, without taking a missing response for a negative one.

use std::time::Duration;

use crate::cluster::NodeId;
use crate::cluster::peer::PeerError;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);

/// Returns the response of `node`, or `None` if it is dead. Fails with its ID if it is running, but
/// has not responded.
pub(super) async fn ask<T>(
    node: NodeId,
    call: impl Future<Output = Result<T, PeerError>>,
    is_alive: impl FnOnce(NodeId) -> bool,
) -> Result<Option<T>, NodeId> {
    match tokio::time::timeout(RESPONSE_TIMEOUT, call).await {
        Ok(Ok(response)) => Ok(Some(response)),
        _ if is_alive(node) => Err(node),
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_dead_node_may_fail_to_respond() {
        let unreachable = || PeerError::Unreachable { address: String::new(), why: String::new() };
        for (is_alive, silent) in [(true, Err(2)), (false, Ok(None))] {
            assert_eq!(ask::<()>(2, pending(), |_| is_alive).await, silent);
            assert_eq!(ask::<()>(2, ready(Err(unreachable())), |_| is_alive).await, silent);
            assert_eq!(ask(2, ready(Ok(7)), |_| is_alive).await, Ok(Some(7)));
        }
    }
}
