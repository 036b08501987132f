//! The route to each other node: direct, or through a relay (ADR 117).
//!
//! `route_finder` chooses the routes, and `dial` takes them.

use std::collections::HashMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::FutureExt;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::cluster::NodeId;

/// The byte stream of a connection to another node.
pub(in crate::rpc) trait Wire: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Wire for T {}

/// A node that connects this one to a peer.
pub(super) struct RelayNode {
    pub(super) id: NodeId,
    pub(super) address: String,
    pub(super) peer: NodeId,
    /// This node's identity, which the relay checks.
    pub(super) cluster_id: String,
    pub(super) own_id: NodeId,
}

/// A way to reach one address. Clones share their state.
#[derive(Clone)]
pub(super) struct Route {
    relay: Option<Arc<RelayNode>>,
    /// Cancelled once new connections take another route.
    replaced: CancellationToken,
    /// Cancelled to break the route's connections.
    closed: CancellationToken,
}

impl Route {
    pub(super) fn direct() -> Self {
        Self { relay: None, replaced: CancellationToken::new(), closed: CancellationToken::new() }
    }

    pub(super) fn through(relay: RelayNode) -> Self {
        Self { relay: Some(Arc::new(relay)), ..Self::direct() }
    }

    pub(super) fn relay(&self) -> Option<&RelayNode> {
        self.relay.as_deref()
    }

    pub(super) fn relay_id(&self) -> Option<NodeId> {
        self.relay().map(|relay| relay.id)
    }

    pub(super) fn is_replaced(&self) -> bool {
        self.replaced.is_cancelled()
    }

    /// Completes once new connections take another route.
    pub(super) async fn replaced(&self) {
        self.replaced.cancelled().await;
    }

    /// Breaks the route's connections. Over a silent link they would hang until a keepalive fails.
    pub(super) fn close(&self) {
        self.closed.cancel();
    }

    /// Makes `stream` one of the route's connections.
    pub(super) fn attach(&self, stream: impl Wire + 'static) -> Box<dyn Wire> {
        Box::new(RoutedStream { stream, closed: Box::pin(self.closed.clone().cancelled_owned()) })
    }
}

/// The current routes, by internal address.
#[derive(Default)]
pub(super) struct RouteTable(Mutex<HashMap<String, Route>>);

impl RouteTable {
    pub(super) fn to(&self, address: &str) -> Route {
        self.0.lock().entry(address.to_owned()).or_insert_with(Route::direct).clone()
    }

    /// Sets the route for new connections. Returns the previous one, whose connections stay open.
    pub(super) fn replace(&self, address: &str, route: Route) -> Route {
        let previous = self.0.lock().insert(address.to_owned(), route);
        let previous = previous.unwrap_or_else(Route::direct);
        previous.replaced.cancel();
        previous
    }

    /// Returns the peers whose route has a relay, sorted by id.
    pub(super) fn relayed_peers(&self) -> Vec<NodeId> {
        let routes = self.0.lock();
        let mut peers: Vec<_> =
            routes.values().filter_map(Route::relay).map(|it| it.peer).collect();
        peers.sort_unstable();
        peers
    }
}

/// A stream that fails instead of waiting once its route is closed.
struct RoutedStream<S> {
    stream: S,
    closed: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl<S: Unpin> RoutedStream<S> {
    fn poll_unless_closed<T>(
        &mut self,
        context: &mut Context<'_>,
        poll: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if let Poll::Ready(outcome) = poll(Pin::new(&mut self.stream), context) {
            return Poll::Ready(outcome);
        }
        ready!(self.closed.poll_unpin(context));
        let why = "the route to the node has changed";
        Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, why)))
    }
}

impl<S: Wire> AsyncRead for RoutedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll_unless_closed(context, |stream, context| stream.poll_read(context, buffer))
    }
}

impl<S: Wire> AsyncWrite for RoutedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_unless_closed(context, |stream, context| stream.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_unless_closed(context, |stream, context| {
            stream.poll_write_vectored(context, parts)
        })
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_unless_closed(context, S::poll_flush)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_unless_closed(context, S::poll_shutdown)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    fn relayed(peer: NodeId) -> Route {
        let (address, cluster_id) = (String::new(), String::new());
        Route::through(RelayNode { id: 9, address, peer, cluster_id, own_id: 1 })
    }

    #[test]
    fn peer_is_listed_while_its_route_has_a_relay() {
        let routes = RouteTable::default();
        let direct = routes.to("c");
        assert!(routes.relayed_peers().is_empty());
        routes.replace("c", relayed(3));
        routes.replace("b", relayed(2));
        assert!(direct.is_replaced() && !routes.to("c").is_replaced());
        assert_eq!(routes.relayed_peers(), [2, 3]);
        routes.replace("b", Route::direct());
        assert_eq!(routes.relayed_peers(), [3]);
    }

    #[tokio::test]
    async fn connection_outlasts_a_replacement_and_fails_once_its_route_is_closed() {
        let routes = RouteTable::default();
        let (near, _far) = tokio::io::duplex(1);
        let mut stream = routes.to("b").attach(near);
        let previous = routes.replace("b", relayed(2));
        assert!(stream.read_u8().now_or_never().is_none());
        let (written, ()) = tokio::join!(stream.write_all(b"too long"), async { previous.close() });
        assert_eq!(written.unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
        assert_eq!(stream.read_u8().await.unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
    }
}
