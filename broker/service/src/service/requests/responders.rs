//! The service instances that are connected to this node.
//!
//! Tracks each instance's capacity, and matches replies to requests. Routing between nodes is in
//! `ask`.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use highwater_wire::v1;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use v1::serve_response::Message as ServeMessage;

use crate::error::BrokerError;
use crate::service::millis;

/// Maximum size of a request or reply, including headers.
const BYTES_MAX: usize = 1 << 20;
/// Allowance above [`BYTES_MAX`] for the enclosing message.
const OVERHEAD_BYTES: usize = 4 << 10;

/// An instance's reply, or why it was rejected.
type ReplyResult = Result<v1::Answer, BrokerError>;

/// The instances with a stream to this node, by service.
#[derive(Debug, Default)]
pub(crate) struct Responders {
    services: Mutex<HashMap<String, Vec<Arc<Responder>>>>,
    /// For each service with waiting requests, notified when an instance has capacity, joins or
    /// leaves.
    notifiers: Mutex<HashMap<String, Arc<Notify>>>,
}

/// One instance.
#[derive(Debug)]
struct Responder {
    id: String,
    capacity: Arc<Semaphore>,
    /// Bounded by the instance's capacity: at most one request and one withdrawal per slot.
    outbox: mpsc::UnboundedSender<ResponderMessage>,
    next_request_id: AtomicU64,
}

/// A message for an instance's stream.
#[derive(Debug)]
enum ResponderMessage {
    Question(v1::Question, InFlightRequest),
    Withdrawn(u64),
}

/// A request that an instance has not yet replied to.
#[derive(Debug)]
struct InFlightRequest {
    reply_sender: oneshot::Sender<ReplyResult>,
    _capacity: Capacity,
}

/// Capacity for one request. Dropping it wakes a waiting request.
#[derive(Debug)]
struct Capacity {
    permit: Option<OwnedSemaphorePermit>,
    freed: Arc<Notify>,
}

impl Drop for Capacity {
    fn drop(&mut self) {
        // Release the permit first, because the woken request tries to take it immediately.
        drop(self.permit.take());
        self.freed.notify_one();
    }
}

/// The outcome of dispatching a request to any local instance.
#[derive(Debug)]
pub(super) enum Dispatch {
    To(PendingReply),
    /// Every instance is at capacity.
    AllBusy,
    NoInstance,
}

impl Responders {
    /// Adds an instance, replacing any with the same ID.
    pub(in crate::service) fn register(
        self: &Arc<Self>,
        service: &str,
        id: &str,
        concurrency_max: usize,
    ) -> ResponderSession {
        let (outbox, inbox) = mpsc::unbounded_channel();
        let capacity = Arc::new(Semaphore::new(concurrency_max));
        let next_request_id = AtomicU64::new(1);
        let responder =
            Arc::new(Responder { id: id.to_owned(), capacity, outbox, next_request_id });
        let mut services = self.services.lock();
        let instances = services.entry(service.to_owned()).or_default();
        instances.retain(|it| it.id != id);
        instances.push(Arc::clone(&responder));
        drop(services);
        self.capacity_notifier(service).notify_waiters();
        ResponderSession {
            responders: Arc::clone(self),
            service: service.to_owned(),
            responder,
            inbox,
            in_flight: HashMap::new(),
        }
    }

    /// Returns the notifier that fires when an instance of a service may have capacity.
    pub(super) fn capacity_notifier(&self, service: &str) -> Arc<Notify> {
        let mut notifiers = self.notifiers.lock();
        if let Some(freed) = notifiers.get(service) {
            return Arc::clone(freed);
        }
        // Drop the notifiers that only this map still references.
        notifiers.retain(|_, freed| Arc::strong_count(freed) > 1);
        Arc::clone(notifiers.entry(service.to_owned()).or_default())
    }

    /// Dispatches a request to the local instance with the most free capacity.
    pub(super) fn dispatch(&self, request: &v1::AskRequest, time_left: Duration) -> Dispatch {
        let instances = self.services.lock().get(&request.service).cloned().unwrap_or_default();
        if instances.is_empty() {
            return Dispatch::NoInstance;
        }
        let freed = self.capacity_notifier(&request.service);
        let mut by_capacity = instances;
        // Capacity changes concurrently, so a sort that read it at each comparison could panic.
        by_capacity.sort_by_cached_key(|it| std::cmp::Reverse(it.capacity.available_permits()));
        for responder in by_capacity {
            let Ok(permit) = Arc::clone(&responder.capacity).try_acquire_owned() else { continue };
            let capacity = Capacity { permit: Some(permit), freed: Arc::clone(&freed) };
            if let Some(pending) = responder.enqueue(request, time_left, capacity) {
                return Dispatch::To(pending);
            }
        }
        Dispatch::AllBusy
    }

    /// Dispatches a request to one instance once it has capacity. Returns `None` if the instance is
    /// not connected here.
    pub(super) async fn dispatch_to(
        &self,
        id: &str,
        request: &v1::AskRequest,
        time_left: impl Fn() -> Duration,
    ) -> Option<PendingReply> {
        let responder = {
            let services = self.services.lock();
            services.get(&request.service)?.iter().find(|it| it.id == id).cloned()?
        };
        let freed = self.capacity_notifier(&request.service);
        // The semaphore is closed when the instance leaves.
        let permit = Arc::clone(&responder.capacity).acquire_owned().await.ok()?;
        responder.enqueue(request, time_left(), Capacity { permit: Some(permit), freed })
    }

    /// Returns the IDs of a service's local instances.
    pub(in crate::service) fn ids(&self, service: &str) -> Vec<String> {
        let services = self.services.lock();
        services.get(service).into_iter().flatten().map(|it| it.id.clone()).collect()
    }

    fn leave(&self, service: &str, responder: &Arc<Responder>) {
        responder.capacity.close();
        let mut services = self.services.lock();
        let Some(instances) = services.get_mut(service) else { return };
        instances.retain(|it| !Arc::ptr_eq(it, responder));
        if instances.is_empty() {
            services.remove(service);
        }
        drop(services);
        self.capacity_notifier(service).notify_waiters();
    }
}

impl Responder {
    /// Queues a request for the instance. Returns `None` if its stream has just ended.
    fn enqueue(
        &self,
        request: &v1::AskRequest,
        time_left: Duration,
        capacity: Capacity,
    ) -> Option<PendingReply> {
        let id = self.next_request_id.fetch_add(1, Ordering::Relaxed);
        let question = v1::Question {
            id,
            value: request.value.clone(),
            headers: request.headers.clone(),
            timeout_ms: millis(time_left),
        };
        let (reply_sender, received) = oneshot::channel();
        let in_flight = InFlightRequest { reply_sender, _capacity: capacity };
        self.outbox.send(ResponderMessage::Question(question, in_flight)).ok()?;
        Some(PendingReply {
            instance_id: self.id.clone(),
            id,
            received,
            outbox: self.outbox.clone(),
        })
    }
}

/// A dispatched request. Dropping it before the reply arrives withdraws the request.
#[derive(Debug)]
pub(super) struct PendingReply {
    instance_id: String,
    id: u64,
    received: oneshot::Receiver<ReplyResult>,
    outbox: mpsc::UnboundedSender<ResponderMessage>,
}

impl PendingReply {
    /// Waits for the reply. Returns `None` if the instance disconnected.
    pub(super) async fn reply(mut self) -> Option<Result<v1::AskResponse, BrokerError>> {
        let received = (&mut self.received).await.ok()?;
        let instance_id = self.instance_id.clone();
        Some(received.map(|answer| v1::AskResponse { instance_id, answer: Some(answer) }))
    }
}

impl Drop for PendingReply {
    fn drop(&mut self) {
        if !self.received.is_terminated() {
            // This fails only if the stream has ended.
            _ = self.outbox.send(ResponderMessage::Withdrawn(self.id));
        }
    }
}

/// The handle through which an instance's stream receives requests and returns replies. Dropping it
/// removes the instance.
#[derive(Debug)]
pub struct ResponderSession {
    responders: Arc<Responders>,
    service: String,
    responder: Arc<Responder>,
    inbox: mpsc::UnboundedReceiver<ResponderMessage>,
    in_flight: HashMap<u64, InFlightRequest>,
}

impl ResponderSession {
    /// Returns the next message for the instance. Cancel safe.
    pub async fn next(&mut self) -> ServeMessage {
        loop {
            match self.inbox.recv().await {
                Some(ResponderMessage::Question(question, in_flight)) => {
                    self.in_flight.insert(question.id, in_flight);
                    return ServeMessage::Question(question);
                }
                // The instance may have replied in the meantime.
                Some(ResponderMessage::Withdrawn(question_id)) => {
                    if self.in_flight.contains_key(&question_id) {
                        return ServeMessage::Withdrawn(v1::Withdrawn { question_id });
                    }
                }
                // Unreachable: `self.responder` holds a sender.
                None => std::future::pending().await,
            }
        }
    }

    /// Delivers a reply and frees its capacity, even if the client is no longer waiting.
    pub fn deliver_reply(&mut self, received: v1::ServeAnswer) {
        let Some(InFlightRequest { reply_sender, .. }) =
            self.in_flight.remove(&received.question_id)
        else {
            return;
        };
        let received = received.answer.unwrap_or_default();
        let size = received.encoded_len();
        let received = match &received.outcome {
            Some(_) => check_size("answer", size).map(|()| received),
            None => Err(BrokerError::Internal("the instance's reply is empty".to_owned())),
        };
        _ = reply_sender.send(received);
    }

    /// Stops new requests from being dispatched to the instance.
    pub fn leave(&self) {
        self.responders.leave(&self.service, &self.responder);
    }

    /// Whether the instance has replied to all of its requests.
    pub fn is_done(&self) -> bool {
        self.in_flight.is_empty() && self.inbox.is_empty()
    }
}

impl Drop for ResponderSession {
    fn drop(&mut self) {
        self.leave();
    }
}

/// Rejects an oversized request or reply.
pub(super) fn check_size(what: &'static str, size: usize) -> Result<(), BrokerError> {
    if size <= BYTES_MAX + OVERHEAD_BYTES {
        return Ok(());
    }
    let (bytes, bytes_max) = (size as u64, BYTES_MAX as u64);
    Err(BrokerError::TooLarge { what, bytes, bytes_max, setting: "fixed" })
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const TIME_LEFT: Duration = Duration::from_secs(5);

    fn question(value: &'static str) -> v1::AskRequest {
        v1::AskRequest { service: "pricing".into(), value: value.into(), ..Default::default() }
    }

    fn reply(question_id: u64, value: &'static str) -> v1::ServeAnswer {
        let reply = v1::Reply { value: value.into(), headers: Vec::new() };
        let outcome = Some(v1::answer::Outcome::Reply(reply));
        v1::ServeAnswer { question_id, answer: Some(v1::Answer { outcome }) }
    }

    fn dispatched(responders: &Responders, value: &'static str) -> PendingReply {
        match responders.dispatch(&question(value), TIME_LEFT) {
            Dispatch::To(pending) => pending,
            other => panic!("{other:?}"),
        }
    }

    fn next_message(session: &mut ResponderSession) -> Option<ServeMessage> {
        session.next().now_or_never()
    }

    #[test]
    fn instance_is_limited_to_its_capacity_and_replies_free_it() {
        let responders = Arc::new(Responders::default());
        assert!(matches!(responders.dispatch(&question("?"), TIME_LEFT), Dispatch::NoInstance));
        let mut session = responders.register("pricing", "a", 1);
        let first = dispatched(&responders, "1");
        assert!(matches!(responders.dispatch(&question("2"), TIME_LEFT), Dispatch::AllBusy));
        let freed = responders.capacity_notifier("pricing");
        let mut notified = Box::pin(freed.notified());
        assert!(notified.as_mut().now_or_never().is_none());
        let Some(ServeMessage::Question(delivered)) = next_message(&mut session) else {
            panic!("no request was delivered")
        };
        assert_eq!((&delivered.value[..], delivered.timeout_ms), (&b"1"[..], 5_000));
        session.deliver_reply(reply(delivered.id, "7"));
        let answer = first.reply().now_or_never().unwrap().unwrap().unwrap();
        assert_eq!(answer.instance_id, "a");
        assert_eq!(answer.answer, reply(0, "7").answer);
        assert!(notified.now_or_never().is_some(), "the waiting request is woken");
        assert!(next_message(&mut session).is_none() && session.is_done());
        assert!(matches!(responders.dispatch(&question("2"), TIME_LEFT), Dispatch::To(_)));
    }

    #[test]
    fn abandoned_request_is_withdrawn_and_holds_capacity_until_the_reply() {
        let responders = Arc::new(Responders::default());
        let mut session = responders.register("pricing", "a", 1);
        let first = dispatched(&responders, "1");
        let Some(ServeMessage::Question(delivered)) = next_message(&mut session) else {
            panic!("no request was delivered")
        };
        drop(first);
        let withdrawn = v1::Withdrawn { question_id: delivered.id };
        assert_eq!(next_message(&mut session), Some(ServeMessage::Withdrawn(withdrawn)));
        assert!(matches!(responders.dispatch(&question("2"), TIME_LEFT), Dispatch::AllBusy));
        session.deliver_reply(reply(delivered.id, "late"));
        assert!(matches!(responders.dispatch(&question("2"), TIME_LEFT), Dispatch::To(_)));
    }

    #[test]
    fn pending_requests_fail_when_the_instance_disconnects() {
        let responders = Arc::new(Responders::default());
        let mut session = responders.register("pricing", "a", 2);
        let (taken, queued) = (dispatched(&responders, "1"), dispatched(&responders, "2"));
        assert!(next_message(&mut session).is_some());
        drop(session);
        assert!(taken.reply().now_or_never().unwrap().is_none());
        assert!(queued.reply().now_or_never().unwrap().is_none());
        assert!(matches!(responders.dispatch(&question("3"), TIME_LEFT), Dispatch::NoInstance));
        assert_eq!(responders.ids("pricing"), [""; 0]);
    }

    #[test]
    fn reconnecting_instance_replaces_its_old_session() {
        let responders = Arc::new(Responders::default());
        let old = responders.register("pricing", "a", 1);
        let mut new = responders.register("pricing", "a", 1);
        drop(old);
        assert_eq!(responders.ids("pricing"), ["a"]);
        let pending =
            responders.dispatch_to("a", &question("1"), || TIME_LEFT).now_or_never().unwrap();
        assert!(pending.is_some() && next_message(&mut new).is_some());
        assert!(
            responders
                .dispatch_to("b", &question("1"), || TIME_LEFT)
                .now_or_never()
                .unwrap()
                .is_none()
        );
    }

    #[test]
    fn oversized_reply_fails_with_too_large() {
        let responders = Arc::new(Responders::default());
        let mut session = responders.register("pricing", "a", 1);
        let pending = dispatched(&responders, "1");
        let Some(ServeMessage::Question(question)) = next_message(&mut session) else {
            panic!("no request was delivered")
        };
        let reply = v1::Reply { value: vec![7; 2 << 20].into(), headers: Vec::new() };
        let outcome = Some(v1::answer::Outcome::Reply(reply));
        let answer = Some(v1::Answer { outcome });
        session.deliver_reply(v1::ServeAnswer { question_id: question.id, answer });
        let error = pending.reply().now_or_never().unwrap().unwrap().unwrap_err();
        assert_eq!(error.reason().as_str(), "TOO_LARGE");
    }
}
