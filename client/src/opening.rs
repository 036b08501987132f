//! Opens streams that any node can serve, failing over from node to node.

use std::sync::Arc;

use crate::client::Shared;
use crate::config::Backoff;
use crate::error::Refusal;
use crate::metadata::{ATTEMPT_MAX, NodeOrder};

/// Tries each node once, until one opens the stream. `what` completes the error message "ADDRESS
/// did not ...".
pub(crate) async fn open_once<T, Opening>(
    shared: &Shared,
    what: &str,
    open_at: impl Fn(Arc<str>) -> Opening,
) -> Result<T, Refusal>
where
    Opening: Future<Output = Result<T, Refusal>>,
{
    let metadata = &shared.metadata;
    let mut last = Refusal::connection("no broker address is known");
    for address in metadata.candidates(NodeOrder::RoundRobin) {
        last = match tokio::time::timeout(ATTEMPT_MAX, open_at(Arc::clone(&address))).await {
            Ok(Ok(opened)) => {
                metadata.record_reachability(&address, true);
                return Ok(opened);
            }
            Ok(Err(refusal)) => refusal,
            Err(_late) => {
                Refusal::connection(format!("{address} did not {what} within {ATTEMPT_MAX:?}"))
            }
        };
        metadata.record_reachability(&address, last.is_broker_response());
        if !last.is_retriable() {
            break;
        }
    }
    Err(last)
}

/// Repeats [`open_once`] with backoff, up to the request timeout.
pub(crate) async fn open_in_time<T, Opening>(
    shared: &Shared,
    what: &str,
    open_at: impl Fn(Arc<str>) -> Opening,
) -> Result<T, Refusal>
where
    Opening: Future<Output = Result<T, Refusal>>,
{
    let deadline = shared.env.now() + shared.config.request_timeout;
    let mut backoff = Backoff::default();
    loop {
        let opening = tokio::time::timeout_at(deadline, open_once(shared, what, &open_at));
        let refusal = match opening.await {
            Ok(Ok(opened)) => return Ok(opened),
            Ok(Err(refusal)) => refusal,
            Err(_late) => Refusal::connection(format!("no node could {what} in time")),
        };
        let next = backoff.failed(&shared.config.retry, &shared.env);
        if !refusal.is_retriable() || next >= deadline {
            return Err(refusal);
        }
        tokio::time::sleep_until(next).await;
    }
}
