//! A `join_all` that is compiled only once. The one in `futures` generates 4,000 lines of code per
//! future type, so it is reserved for hot paths.

use futures::FutureExt;

/// Runs the futures concurrently, and returns their outputs in order.
pub async fn join_all<F>(futures: impl IntoIterator<Item = F>) -> Vec<F::Output>
where
    F: Future<Output: Send> + Send,
{
    let futures: Vec<F> = futures.into_iter().collect();
    let mut outputs: Vec<Option<F::Output>> = futures.iter().map(|_| None).collect();
    let tasks = outputs.iter_mut().zip(futures);
    let tasks = tasks.map(|(slot, future)| future.map(|output| *slot = Some(output)).boxed());
    futures::future::join_all(tasks.collect::<Vec<_>>()).await;
    outputs.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn outputs_keep_input_order() {
        let (sender, receiver) = oneshot::channel();
        let first = async { receiver.await.unwrap_or(0) }.boxed();
        let second = async move { sender.send(7).map_or(0, |()| 8) }.boxed();
        assert_eq!(join_all([first, second]).await, [7, 8]);
        assert!(join_all(Vec::<std::future::Ready<i32>>::new()).await.is_empty());
    }
}
