//! The life of accepted connections, whatever is spoken on them.
//!
//! Owns: that each is served as it comes, and that closing ends all. Never: accepts, or speaks.

use std::pin::pin;

use futures::{FutureExt, StreamExt};
use hyper_util::server::graceful::GracefulConnection;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::{Accepted, Socket, turned_on};

/// Serves connections as they come in, until closing: then none is accepted any more, and those there are are waited for. If this is dropped they
/// end at once.
pub(crate) async fn serve_each<I, F>(
    mut sockets: Accepted<I>,
    mut closing: watch::Receiver<bool>,
    serve: impl Fn((I, Socket)) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let mut connections = JoinSet::new();
    loop {
        let socket = tokio::select! {
            () = turned_on(&mut closing) => break,
            // What has ended is let go.
            Some(_) = connections.join_next() => continue,
            socket = sockets.next() => socket,
        };
        let Some(socket) = socket else { break };
        // Boxed, the connections of all doors are one type of task.
        connections.spawn(serve(socket).boxed());
    }
    // Whoever comes now is refused at once, instead of waiting for nothing.
    drop(sockets);
    while connections.join_next().await.is_some() {}
}

/// Lets a connection of HTTP run to its end: from closing on, to that of the requests it is at.
pub(crate) async fn run_http<C>(connection: C, mut closing: watch::Receiver<bool>)
where
    C: GracefulConnection,
    C::Error: std::fmt::Display,
{
    let mut connection = pin!(connection);
    let ended = tokio::select! {
        ended = &mut connection => ended,
        () = turned_on(&mut closing) => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection broke off");
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::env::Tasks;
    use crate::net::from_probes;

    #[tokio::test]
    async fn who_comes_after_closing_is_refused_while_others_are_still_served() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (closing, seen) = watch::channel(false);
        let (begun, mut has_begun) = tokio::sync::mpsc::unbounded_channel();
        let serve = move |connection| {
            begun.send(()).unwrap();
            async move {
                let _held = connection;
                std::future::pending::<()>().await;
            }
        };
        let tasks = Tasks::new(tokio::runtime::Handle::current());
        let serving = tasks.spawn(serve_each(from_probes(listener), seen, serve));
        let _served = TcpStream::connect(address).await.unwrap();
        has_begun.recv().await.unwrap();
        closing.send_replace(true);
        let refused = async {
            while TcpStream::connect(address).await.is_ok() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(10), refused).await.expect("it still listens");
        assert!(!serving.is_finished());
    }
}
