//! Runs accepted connections of any protocol, and drains them at shutdown.

use std::pin::pin;

use futures::{FutureExt, StreamExt};
use hyper_util::server::graceful::GracefulConnection;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::{ConnectionStream, Socket, wait_until_set};

/// Serves each connection in its own task. Once `closing` is set, stops accepting and waits for the
/// open connections. Dropping the future aborts them.
pub async fn serve_each<Info, F>(
    mut sockets: ConnectionStream<Info>,
    mut closing: watch::Receiver<bool>,
    serve: impl Fn((Info, Socket)) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            () = wait_until_set(&mut closing) => break,
            // Reap finished tasks.
            Some(_) = connections.join_next() => continue,
            accepted = sockets.next() => accepted,
        };
        let Some(accepted) = accepted else { break };
        let eviction = accepted.1.eviction();
        // Boxed, so that all protocols share one task type.
        let task = connections.spawn(serve(accepted).boxed());
        eviction.close_with(move || task.abort());
    }
    // Close the listener, so that new clients are refused instead of left waiting.
    drop(sockets);
    while connections.join_next().await.is_some() {}
}

/// Drives an HTTP connection to completion. Once `shutdown` completes, it finishes only the
/// requests in flight. HTTP/2 announces that with two GOAWAY frames (RFC 9113, section 6.8).
pub async fn run_http<C>(connection: C, shutdown: impl Future<Output = ()>)
where
    C: GracefulConnection,
    C::Error: std::fmt::Display,
{
    let mut connection = pin!(connection);
    let outcome = tokio::select! {
        outcome = &mut connection => outcome,
        () = shutdown => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = outcome {
        tracing::debug!(%error, "a connection closed with an error");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::env::{SystemClock, Tasks};
    use crate::metrics::Metrics;
    use crate::net::{ConnectionLimiter, ProtocolStart, accept_probes};

    #[tokio::test]
    async fn shutdown_refuses_new_connections_and_drains_open_ones() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (closing, is_closing) = watch::channel(false);
        let (begun, mut has_begun) = tokio::sync::mpsc::unbounded_channel();
        let serve = move |connection| {
            begun.send(()).unwrap();
            async move {
                let _held = connection;
                std::future::pending::<()>().await;
            }
        };
        let tasks = Tasks::new(tokio::runtime::Handle::current());
        let limiter =
            ConnectionLimiter::new(1, Arc::new(Metrics::new()), Arc::new(SystemClock::new()));
        let start = ProtocolStart { protocol: b"", greeting_bytes: 0, rejection: |_| Vec::new() };
        let sockets = accept_probes(listener, Arc::new(limiter), start);
        let serving = tasks.spawn(serve_each(sockets, is_closing, serve));
        let _served = TcpStream::connect(address).await.unwrap();
        has_begun.recv().await.unwrap();
        closing.send_replace(true);
        let refused = async {
            while TcpStream::connect(address).await.is_ok() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(10), refused).await.expect("the listener closes");
        assert!(!serving.is_finished());
    }
}
