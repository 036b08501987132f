//! The listening end of a link: performs the handshake, delivers the batches in order, and responds
//! to forwarded publishes.

use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use highwater_wire::internal::{
    ForwardBatchesRequest, ForwardBatchesResponse, PeerBatch, PeerHello,
};
use tokio::io::AsyncReadExt;
use tokio::time::Instant;

use super::framed::Framed;
use super::{CALLS_MAX, HELLO_BYTES_MAX, HELLO_TIMEOUT, HelloResponse, PREFACE, Request, Response};
use crate::cluster::NodeId;
use crate::rpc::INTERNAL_MESSAGE_BYTES_MAX;
use crate::rpc::peers::pieces::Joiner;
use crate::rpc::peers::routes::Wire;

/// How long a node that stops waits for its peer to close the link.
const CLOSE_WAIT_MAX: Duration = Duration::from_secs(1);

/// What a node does with the input of its links.
pub(in crate::rpc::peers) trait Listener: Sync {
    /// Returns this node's hello, or the reason to reject the peer.
    fn accept(&self, hello: &PeerHello) -> Result<PeerHello, String>;
    fn deliver(&self, from: NodeId, batch: PeerBatch);
    fn publish(&self, from: NodeId, request: ForwardBatchesRequest) -> Call<'_>;
}

pub(in crate::rpc::peers) type Call<'a> = BoxFuture<'a, ForwardBatchesResponse>;

/// Serves a connection that begins with [`PREFACE`]. Once `closing` completes, it lets the calls in
/// flight finish.
pub(in crate::rpc::peers) async fn serve(
    mut wire: Box<dyn Wire>,
    listener: &dyn Listener,
    closing: impl Future<Output = ()>,
) -> io::Result<()> {
    wire.read_exact(&mut [0; PREFACE.len()]).await?;
    let mut framed = Framed::new(wire);
    let hello = tokio::time::timeout(HELLO_TIMEOUT, framed.receive(HELLO_BYTES_MAX)).await??;
    match listener.accept(&hello) {
        Ok(own) => framed.send(&HelloResponse { hello: Some(own), ..Default::default() }).await?,
        Err(rejection) => return framed.send(&HelloResponse { hello: None, rejection }).await,
    }
    let mut link = Inbound {
        framed,
        listener,
        from: hello.node_id,
        joiner: Joiner::default(),
        calls: Vec::new(),
    };
    tokio::select! {
        biased;
        () = closing => {}
        ended = poll_fn(|context| link.poll(context)) => return ended,
    }
    link.framed.push(&Response { is_closing: true, ..Response::default() });
    tokio::time::timeout(CLOSE_WAIT_MAX, poll_fn(|context| link.poll(context))).await?
}

struct Inbound<'a> {
    framed: Framed,
    listener: &'a dyn Listener,
    from: NodeId,
    joiner: Joiner,
    /// Few enough to poll them all. `FuturesUnordered` would wake another thread for each.
    calls: Vec<RunningCall<'a>>,
}

struct RunningCall<'a> {
    id: u64,
    call: Call<'a>,
    received_at: Instant,
    /// Needs no timer: a late call is not polled again, and the next keepalive removes it.
    timeout: Duration,
}

impl Inbound<'_> {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // Output comes first, because the input of a busy link uses up the task's budget.
        while let Poll::Ready(had_input) = self.framed.keepalive.poll_interval(context)? {
            if had_input {
                self.framed.push(&Response::default());
            }
        }
        // A peer that reads no responses cannot make them pile up.
        ready!(self.respond(0, context))?;
        let earlier_calls = self.calls.len();
        while let Poll::Ready(request) =
            self.framed.poll_receive(INTERNAL_MESSAGE_BYTES_MAX, context)?
        {
            let Some(Request { batch, call_id, publish, timeout_ms, is_ping }) = request else {
                return Poll::Ready(Ok(()));
            };
            if is_ping {
                self.framed.push(&Response { is_pong: true, ..Response::default() });
            }
            if let Some(batch) = batch {
                self.listener.deliver(self.from, self.joiner.join(batch));
            }
            if let Some(request) = publish {
                if self.calls.len() == CALLS_MAX {
                    return Poll::Ready(Err(io::Error::other("too many calls are in flight")));
                }
                #[expect(clippy::disallowed_methods, reason = "timeouts follow Tokio's clock")]
                let received_at = Instant::now();
                self.calls.push(RunningCall {
                    id: call_id,
                    call: self.listener.publish(self.from, request),
                    received_at,
                    timeout: Duration::from_millis(timeout_ms),
                });
            }
        }
        ready!(self.respond(earlier_calls, context))?;
        Poll::Pending
    }

    /// Polls the calls after the first `skipped`, and writes the responses of those that finish.
    fn respond(&mut self, skipped: usize, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let finished = self.calls.extract_if(skipped.., |running| {
            let is_awaited = running.received_at.elapsed() < running.timeout;
            let published = match is_awaited.then(|| running.call.poll_unpin(context)) {
                Some(Poll::Pending) => return false,
                Some(Poll::Ready(published)) => Some(published),
                None => None,
            };
            self.framed.push(&Response { call_id: running.id, published, ..Response::default() });
            true
        });
        finished.for_each(drop);
        self.framed.poll_flush(context)
    }
}
