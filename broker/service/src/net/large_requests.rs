//! Limits the memory of large publish requests, from their first bytes until they count as in
//! flight.
//!
//! A request must be received in full before it can wait for an in-flight permit, so each
//! connection could otherwise hold one outside any limit. Like the in-flight limits, this one only
//! stops reading, and never rejects a request.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use highwater_wire::batch::BATCH_BYTES_MAX;
use tokio::sync::{oneshot, watch};
use tokio_util::task::AbortOnDropHandle;

use super::ByteBudget;
use crate::env::Tasks;

/// Requests up to this size are read without admission.
const SMALL_BYTES_MAX: usize = BATCH_BYTES_MAX;

/// How long a request may keep its share of the budget while it arrives, and again while it waits
/// for a quota. It then continues without one, so that a slow client cannot block the others.
const LEASE: Duration = Duration::from_secs(5);

/// A node's budget for large requests.
#[derive(Debug)]
pub struct LargeRequests {
    budget: ByteBudget,
    /// The node's in-flight limit, which admitted requests wait for next.
    in_flight: Arc<ByteBudget>,
    tasks: Tasks,
    lease: Duration,
}

impl LargeRequests {
    pub fn new(bytes_max: u64, in_flight: Arc<ByteBudget>, tasks: Tasks) -> Self {
        Self { budget: ByteBudget::new(bytes_max), in_flight, tasks, lease: LEASE }
    }
}

/// One connection's access to [`LargeRequests`].
#[derive(Debug)]
pub struct RequestGate {
    node: Arc<LargeRequests>,
    /// The number of this connection's requests that hold a share and are still arriving.
    arriving: watch::Sender<usize>,
}

impl RequestGate {
    pub(crate) fn new(node: Arc<LargeRequests>) -> Self {
        Self { node, arriving: watch::Sender::new(0) }
    }

    /// Acquires and holds one request's share. Dropping a channel's sender signals its event.
    ///
    /// This runs as a task, so that the lease expires even if the connection is not polled.
    async fn hold(
        self: Arc<Self>,
        bytes: usize,
        admitted: oneshot::Sender<()>,
        arrived: oneshot::Receiver<()>,
    ) {
        let sibling_is_arriving = async {
            _ = self.arriving.subscribe().wait_for(|count| *count > 0).await;
        };
        let _share = tokio::select! {
            biased;
            share = self.node.budget.acquire(bytes) => share,
            // The streams of an HTTP/2 connection share a window. This request's unread data could
            // fill it, and block the very request whose share it is waiting for.
            () = sibling_is_arriving => return,
        };
        let arriving = Arriving::new(&self.arriving);
        drop(admitted);
        if tokio::time::timeout(self.node.lease, arrived).await.is_err() {
            return;
        }
        drop(arriving);
        tokio::time::sleep(self.node.lease).await;
        // Waiting for an in-flight permit is not the client's fault, and is when the limit matters.
        while self.node.in_flight.is_exhausted() {
            tokio::time::sleep(self.node.lease).await;
        }
    }
}

/// Counts a request as arriving until it is dropped.
struct Arriving<'a>(&'a watch::Sender<usize>);

impl<'a> Arriving<'a> {
    fn new(count: &'a watch::Sender<usize>) -> Self {
        count.send_modify(|count| *count += 1);
        Self(count)
    }
}

impl Drop for Arriving<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

/// Admits the consecutive requests of one Kafka connection or gRPC call.
#[derive(Debug)]
pub struct RequestAdmission {
    /// `None` admits every request.
    gate: Option<Arc<RequestGate>>,
    current: Option<LargeRequest>,
}

#[derive(Debug)]
struct LargeRequest {
    /// `None` once the request is admitted.
    admitted: Option<oneshot::Receiver<()>>,
    /// `None` once the request has arrived.
    arrived: Option<oneshot::Sender<()>>,
    _share: AbortOnDropHandle<()>,
}

impl RequestAdmission {
    pub fn new(gate: Option<Arc<RequestGate>>) -> Self {
        Self { gate, current: None }
    }

    /// Polls for permission to read more of a request of `bytes`, which is 0 while the size is not
    /// known. Releases the share of an earlier request that has arrived.
    pub fn poll_admit(&mut self, context: &mut Context<'_>, bytes: usize) -> Poll<()> {
        self.current.take_if(|request| request.arrived.is_none());
        let Some(gate) = self.gate.as_ref().filter(|_| bytes > SMALL_BYTES_MAX) else {
            return Poll::Ready(());
        };
        let request = self.current.get_or_insert_with(|| {
            let ((admit, admitted), (arrived, arrival)) = (oneshot::channel(), oneshot::channel());
            let task = gate.node.tasks.spawn(Arc::clone(gate).hold(bytes, admit, arrival));
            let _share = AbortOnDropHandle::new(task);
            LargeRequest { admitted: Some(admitted), arrived: Some(arrived), _share }
        });
        if let Some(admitted) = &mut request.admitted {
            _ = ready!(Pin::new(admitted).poll(context));
            request.admitted = None;
        }
        Poll::Ready(())
    }

    /// Records that the current request is complete. It keeps its share until the next poll.
    pub fn mark_arrived(&mut self) {
        if let Some(request) = &mut self.current {
            request.arrived = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures::FutureExt;

    use super::*;

    const REQUEST_BYTES: usize = 10 << 20;
    const ENDLESS: Duration = Duration::from_secs(3_600);
    const BRIEF: Duration = Duration::from_millis(1);

    /// Returns a budget with room for one request.
    fn node(lease: Duration) -> Arc<LargeRequests> {
        let (budget, in_flight) = (ByteBudget::new(REQUEST_BYTES as u64), ByteBudget::new(1));
        let tasks = Tasks::new(tokio::runtime::Handle::current());
        Arc::new(LargeRequests { budget, in_flight: Arc::new(in_flight), tasks, lease })
    }

    fn connection(node: &Arc<LargeRequests>) -> RequestAdmission {
        RequestAdmission::new(Some(Arc::new(RequestGate::new(Arc::clone(node)))))
    }

    async fn admit(admission: &mut RequestAdmission, bytes: usize) {
        let admitted = poll_fn(|context| admission.poll_admit(context, bytes));
        tokio::time::timeout(Duration::from_secs(60), admitted).await.unwrap();
    }

    /// Whether a large request is still waiting after many brief leases.
    async fn waits(admission: &mut RequestAdmission) -> bool {
        for _ in 0..20 {
            if admit(admission, REQUEST_BYTES).now_or_never().is_some() {
                return false;
            }
            tokio::time::sleep(BRIEF).await;
        }
        true
    }

    #[tokio::test]
    async fn large_request_waits_until_the_previous_one_is_handled() {
        let node = node(ENDLESS);
        let (mut first, mut second) = (connection(&node), connection(&node));
        admit(&mut first, REQUEST_BYTES).await;
        assert!(waits(&mut second).await);
        admit(&mut connection(&node), SMALL_BYTES_MAX).await;
        first.mark_arrived();
        assert!(waits(&mut second).await);
        admit(&mut first, 0).await;
        admit(&mut second, REQUEST_BYTES).await;
    }

    #[tokio::test]
    async fn request_never_waits_for_one_that_is_arriving_on_its_connection() {
        let mut first = connection(&node(ENDLESS));
        let mut siblings = [(); 2].map(|()| RequestAdmission::new(first.gate.clone()));
        admit(&mut first, REQUEST_BYTES).await;
        admit(&mut siblings[0], REQUEST_BYTES).await;
        first.mark_arrived();
        tokio::time::sleep(BRIEF).await;
        assert!(waits(&mut siblings[1]).await);
    }

    #[tokio::test]
    async fn stalled_client_loses_its_share() {
        let node = node(BRIEF);
        let mut stalled = connection(&node);
        admit(&mut stalled, REQUEST_BYTES).await;
        admit(&mut connection(&node), REQUEST_BYTES).await;
    }

    #[tokio::test]
    async fn request_keeps_its_share_while_the_node_has_no_room_for_it() {
        let node = node(BRIEF);
        let unacknowledged = node.in_flight.acquire(1).await;
        let (mut first, mut second) = (connection(&node), connection(&node));
        assert!(admit(&mut first, REQUEST_BYTES).now_or_never().is_none());
        first.mark_arrived();
        assert!(waits(&mut second).await);
        drop(unacknowledged);
        admit(&mut second, REQUEST_BYTES).await;
    }
}
