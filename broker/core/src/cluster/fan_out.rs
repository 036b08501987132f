//! Sends one request to each node for all of the partitions that it leads or holds.
//!
//! The caller chooses each item's node, and limits the duration of a call.

use std::collections::BTreeMap;

use futures::future::{BoxFuture, join_all};

use super::NodeId;

/// Groups items by their node, and keeps their order.
pub fn group_by_node<T>(items: impl IntoIterator<Item = (NodeId, T)>) -> BTreeMap<NodeId, Vec<T>> {
    let mut by_node: BTreeMap<NodeId, Vec<T>> = BTreeMap::new();
    for (node, item) in items {
        by_node.entry(node).or_default().push(item);
    }
    by_node
}

/// Calls all nodes concurrently, each with its items, and returns the responses in node order.
///
/// A call that returns `None` does not affect the others. The caller must treat its items as
/// unknown, like those that have no node.
pub fn fan_out<'a, T, R, F>(
    items: impl IntoIterator<Item = (NodeId, T)>,
    mut call: impl FnMut(NodeId, Vec<T>) -> F,
) -> BoxFuture<'a, Vec<R>>
where
    R: Send + 'a,
    F: Future<Output = Option<R>> + Send + 'a,
{
    let calls = join_all(group_by_node(items).into_iter().map(|(node, items)| call(node, items)));
    Box::pin(async move { calls.await.into_iter().flatten().collect() })
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::sync::Barrier;

    use super::*;

    const ITEMS: [(NodeId, char); 5] = [(3, 'e'), (1, 'd'), (2, 'c'), (3, 'b'), (1, 'a')];

    #[tokio::test(start_paused = true)]
    async fn each_node_is_called_once_and_concurrently() {
        let all_called = &Barrier::new(3);
        let responses = fan_out(ITEMS, |node, items| async move {
            all_called.wait().await;
            Some((node, String::from_iter(items)))
        });
        let responses = tokio::time::timeout(std::time::Duration::from_secs(1), responses).await;
        assert_eq!(responses.unwrap(), [(1, "da".into()), (2, "c".into()), (3, "eb".into())]);
    }

    #[test]
    fn failed_call_omits_only_its_own_response() {
        let responses = fan_out(ITEMS, |node, _| async move { (node != 2).then_some(node) });
        assert_eq!(responses.now_or_never(), Some(vec![1, 3]));
    }
}
