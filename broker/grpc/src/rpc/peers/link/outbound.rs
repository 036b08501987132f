//! The dialing end of a link.
//!
//! Waking a task costs more than writing a small frame does, so the sender itself writes to an idle
//! link. The link's task takes over whatever would block, and everything that is queued behind it.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use futures::{FutureExt, StreamExt};
use highwater_wire::internal::{
    ForwardBatchesRequest, ForwardBatchesResponse, PeerBatch, PeerHello,
};
use parking_lot::{Mutex, MutexGuard};
use prost::Message;
use tokio::io::AsyncWriteExt;
use tokio::sync::oneshot;

use super::framed::Framed;
use super::round_trips::RoundTrips;
use super::{CALLS_MAX, HELLO_BYTES_MAX, HelloResponse, PREFACE, Request, Response};
use crate::rpc::INTERNAL_MESSAGE_BYTES_MAX;
use crate::rpc::peers::batches::batch_bytes;
use crate::rpc::peers::queue::QueuedBatches;
use crate::rpc::peers::routes::Wire;

/// The sender writes a frame up to this size. A larger batch is encoded and written on the runtime,
/// while its worker continues. Queued batches are written together up to the same size.
const SMALL_BYTES_MAX: u64 = 32 << 10;

/// The response to a forwarded publish. It fails if the link ends or the call times out first.
pub(in crate::rpc::peers) type PendingResponse = oneshot::Receiver<ForwardBatchesResponse>;

pub(in crate::rpc::peers) struct Link(Mutex<State>);

struct State {
    framed: Framed,
    queued: QueuedBatches,
    /// The link's task, while it has nothing to write.
    idle_task: Option<Waker>,
    /// The calls without a response, by ID. Abandoned ones stay, because the peer counts them too.
    calls: BTreeMap<u64, oneshot::Sender<ForwardBatchesResponse>>,
    last_call_id: u64,
    is_closing: bool,
    round_trips: RoundTrips,
}

impl Link {
    /// Performs the handshake. Returns the link, which will send `queued`, and the peer's hello.
    /// A rejection by the peer has the kind `PermissionDenied`.
    pub(in crate::rpc::peers) async fn open(
        mut wire: Box<dyn Wire>,
        own_hello: &PeerHello,
        queued: QueuedBatches,
    ) -> io::Result<(Self, PeerHello)> {
        wire.write_all(PREFACE).await?;
        let mut framed = Framed::new(wire);
        framed.send(own_hello).await?;
        let HelloResponse { hello, rejection } = framed.receive(HELLO_BYTES_MAX).await?;
        let hello =
            hello.ok_or_else(|| io::Error::new(io::ErrorKind::PermissionDenied, rejection))?;
        let (idle_task, calls, last_call_id, is_closing, round_trips) = Default::default();
        let state =
            State { framed, queued, idle_task, calls, last_call_id, is_closing, round_trips };
        Ok((Self(Mutex::new(state)), hello))
    }

    /// Sends a small batch on this thread, if the link is idle. Otherwise returns it, to be queued.
    pub(in crate::rpc::peers) fn try_send(&self, batch: PeerBatch) -> Option<PeerBatch> {
        let Some(mut state) = self.lock_if_idle(batch_bytes(&batch)) else { return Some(batch) };
        state.write(&Request { batch: Some(batch), ..Request::default() });
        None
    }

    /// Forwards a small publish, if the link is idle. Otherwise sends nothing, so that a publish
    /// never waits behind replication.
    pub(in crate::rpc::peers) fn try_publish(
        &self,
        request: &ForwardBatchesRequest,
        timeout: Duration,
    ) -> Option<PendingResponse> {
        let state = self.lock_if_idle(request.encoded_len() as u64);
        let mut state = state.filter(|it| it.calls.len() < CALLS_MAX)?;
        state.last_call_id += 1;
        let (call_id, (responder, response)) = (state.last_call_id, oneshot::channel());
        state.calls.insert(call_id, responder);
        let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        let publish = Some(request.clone());
        state.write(&Request { call_id, publish, timeout_ms, ..Request::default() });
        Some(response)
    }

    /// Returns the median of the recent round trips.
    pub(in crate::rpc::peers) fn round_trip(&self) -> Duration {
        self.0.lock().round_trips.median()
    }

    fn lock_if_idle(&self, frame_bytes: u64) -> Option<MutexGuard<'_, State>> {
        let state = (frame_bytes <= SMALL_BYTES_MAX).then(|| self.0.try_lock())?;
        state.filter(|state| state.idle_task.is_some() && state.queued.is_empty())
    }

    /// Runs the link until it fails. Once `closing` completes or the peer is stopping, the link takes
    /// nothing more, and ends when no caller waits for a response.
    pub(in crate::rpc::peers) async fn run(&self, closing: impl Future) -> io::Result<()> {
        let mut closing = pin!(closing.fuse());
        let ended = poll_fn(|context| {
            let mut state = self.0.lock();
            state.is_closing |= closing.poll_unpin(context).is_ready();
            state.poll(context)
        });
        let ended = ended.await;
        let mut state = self.0.lock();
        (state.idle_task, state.calls) = (None, BTreeMap::new());
        ended
    }
}

impl State {
    /// Writes to an idle link.
    fn write(&mut self, request: &Request) {
        let task = self.idle_task.take().expect("the link is idle");
        self.framed.push(request);
        match self.framed.poll_flush(&mut Context::from_waker(&task)) {
            Poll::Ready(Ok(())) => self.idle_task = Some(task),
            // The task writes the rest, or finds the error.
            Poll::Ready(Err(_)) | Poll::Pending => task.wake(),
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.idle_task = None;
        while let Poll::Ready(response) =
            self.framed.poll_receive(INTERNAL_MESSAGE_BYTES_MAX, context)?
        {
            let Response { call_id, published, is_closing, is_pong } =
                response.ok_or_else(|| io::Error::other("the peer closed the stream"))?;
            if let Some((responder, published)) = self.calls.remove(&call_id).zip(published) {
                _ = responder.send(published);
            }
            if is_pong {
                self.round_trips.record_pong();
            }
            self.is_closing |= is_closing;
        }
        if self.is_closing && self.calls.values_mut().all(|it| it.poll_closed(context).is_ready()) {
            return Poll::Ready(Ok(()));
        }
        while self.framed.keepalive.poll_interval(context)?.is_ready() {
            self.round_trips.record_ping();
            self.framed.push(&Request { is_ping: true, ..Request::default() });
        }
        loop {
            ready!(self.framed.poll_flush(context))?;
            if self.is_closing {
                return Poll::Pending;
            }
            let mut bytes = 0;
            while bytes < SMALL_BYTES_MAX
                && let Poll::Ready(Some(batch)) = self.queued.poll_next_unpin(context)
            {
                bytes += batch_bytes(&batch).max(1);
                self.framed.push(&Request { batch: Some(batch), ..Request::default() });
            }
            if bytes == 0 {
                self.idle_task = Some(context.waker().clone());
                return Poll::Pending;
            }
        }
    }
}
