//! Where a worker sends the result of a request: to a channel of its own, or to a mailbox that
//! many requests share.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::error::BrokerError;
use crate::replica::core::CoreResponse;

type Response = Result<CoreResponse, BrokerError>;

/// The destination of one response. Dropping it reports an unknown outcome.
#[derive(Debug)]
pub struct Responder(Option<Destination>);

#[derive(Debug)]
enum Destination {
    Channel(oneshot::Sender<Response>),
    Mailbox { mailbox: Arc<Mailbox>, tag: usize },
}

impl From<oneshot::Sender<Response>> for Responder {
    fn from(sender: oneshot::Sender<Response>) -> Self {
        Self(Some(Destination::Channel(sender)))
    }
}

impl Responder {
    /// Delivers the response, whether or not the caller still waits for it.
    pub(crate) fn send(mut self, response: Response) {
        match self.0.take() {
            Some(Destination::Channel(sender)) => _ = sender.send(response),
            Some(Destination::Mailbox { mailbox, tag }) => mailbox.deliver(tag, response),
            None => {}
        }
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        if let Some(Destination::Mailbox { mailbox, tag }) = self.0.take() {
            mailbox.deliver(tag, Err(BrokerError::OutcomeUnknown { why: "the replica stopped" }));
        }
    }
}

/// Collects tagged responses, and wakes its one reader only when enough have arrived.
#[derive(Debug, Default)]
pub(crate) struct Mailbox(Mutex<MailboxState>);

#[derive(Debug, Default)]
struct MailboxState {
    responses: Vec<(usize, Response)>,
    /// The reader, and the number of responses that it waits for.
    reader: Option<(Waker, usize)>,
}

impl Mailbox {
    /// Returns a responder that delivers exactly one response with `tag`.
    pub(crate) fn responder(self: &Arc<Self>, tag: usize) -> Responder {
        Responder(Some(Destination::Mailbox { mailbox: Arc::clone(self), tag }))
    }

    fn deliver(&self, tag: usize, response: Response) {
        let mut state = self.0.lock();
        state.responses.push((tag, response));
        let arrived = state.responses.len();
        let reader = state.reader.take_if(|(_, wanted)| arrived >= *wanted);
        drop(state);
        if let Some((waker, _)) = reader {
            waker.wake();
        }
    }

    /// Takes all responses, once there are at least `wanted`.
    pub(crate) fn poll_take(
        &self,
        context: &Context<'_>,
        wanted: usize,
    ) -> Poll<Vec<(usize, Response)>> {
        let mut state = self.0.lock();
        let missing = wanted.saturating_sub(state.responses.len());
        if missing == 0 {
            return Poll::Ready(std::mem::take(&mut state.responses));
        }
        state.responses.reserve(missing);
        state.reader = Some((context.waker().clone(), wanted));
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct WakeCount(AtomicUsize);

    impl Wake for WakeCount {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn reader_is_woken_once_when_the_last_responder_is_used_or_dropped() {
        let (mailbox, wakes) = (Arc::<Mailbox>::default(), Arc::<WakeCount>::default());
        let waker = Waker::from(Arc::clone(&wakes));
        let context = Context::from_waker(&waker);
        let [first, second, third] = [0, 1, 2].map(|tag| mailbox.responder(tag));
        third.send(Ok(CoreResponse::LogStart(7)));
        assert!(mailbox.poll_take(&context, 3).is_pending());
        first.send(Err(BrokerError::DiskFull));
        assert_eq!(wakes.0.load(Ordering::Relaxed), 0);
        drop(second);
        assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
        let Poll::Ready(responses) = mailbox.poll_take(&context, 3) else { panic!("pending") };
        assert!(matches!(
            responses[..],
            [
                (2, Ok(CoreResponse::LogStart(7))),
                (0, Err(BrokerError::DiskFull)),
                (1, Err(BrokerError::OutcomeUnknown { .. })),
            ]
        ));
    }
}
