//! The Subscribe stream: a task that relays between a client and a named or unnamed subscription.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, Fuse};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use highwater_wire::pubsub::v1::{Open, Settlement, SubscribeRequest, SubscribeResponse};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Interval, MissedTickBehavior};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::status::status;
use crate::access::Principal;
use crate::budget::Reservation;
use crate::rpc::calls::{Calls, ResponseStream};
use crate::rpc::listener_context::{ListenerContext, deadline, expired, permissions_changed};
use crate::rpc::silence::SilenceTimer;
use crate::rpc::{caller_of, response_memory, wait_until_set};
use crate::service::{Ending, NamedStream, Service, WorkLinks, error};

const PATH: &str = "/highwater.pubsub.v1.PubSubService/Subscribe";
/// How long a stream may take to send `open`.
const OPEN_WAIT_MAX: Duration = Duration::from_secs(10);
/// A stream that has had no response for this long gets an empty one.
const IDLE_INTERVAL: Duration = Duration::from_secs(2);
/// A named stream breaks when its connection has had no input for this long, despite a ping.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// The capacity of the queue to the connection, in which a named stream's leaders share a write.
const QUEUED_MAX: usize = 4;
/// The most requests whose settlements are collected before they are sent to the leaders.
const COLLECTED_REQUESTS_MAX: usize = 256;

/// Boxed, because a channel allocates its slots in blocks of 32, whatever its capacity.
type Outbound = Result<Box<(SubscribeResponse, Reservation)>, Status>;
/// Completes when the caller may no longer use its stream.
type Interruption = Fuse<BoxFuture<'static, (Ending, Status)>>;

pub(in crate::rpc) fn register_methods(
    calls: &mut Calls,
    context: &ListenerContext,
    links: Arc<dyn WorkLinks>,
) {
    calls.stream(PATH, &(Arc::clone(&context.service), links), subscribe);
}

/// Starts the task of a stream.
async fn subscribe(
    (service, links): (Arc<Service>, Arc<dyn WorkLinks>),
    request: Request<Streaming<SubscribeRequest>>,
) -> Result<Response<ResponseStream<SubscribeResponse>>, Status> {
    let (caller, time_left) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    let silence = request.extensions().get::<SilenceTimer>().cloned().unwrap_or_default();
    let (outbound, responses) = mpsc::channel(QUEUED_MAX);
    let mut idle = tokio::time::interval(IDLE_INTERVAL);
    idle.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut subscriber = Subscriber {
        interruption: interruption(Arc::clone(&service), caller.clone(), time_left),
        service: Arc::clone(&service),
        inbound: request.into_inner(),
        is_reading: true,
        outbound,
        idle,
        last_responses: Vec::new(),
    };
    // The last responses bypass the queue, so that a client that is not reading holds no task.
    let (finish, finished) = oneshot::channel::<Vec<Outbound>>();
    let guard = service.metrics.stream_opened("pubsub");
    service.tasks.spawn(async move {
        let _guard = guard;
        let outcome = subscriber.run(caller, links, silence).await;
        subscriber.last_responses.extend(outcome.err().map(Err));
        // This fails only if the client has disconnected.
        _ = finish.send(std::mem::take(&mut subscriber.last_responses));
    });
    let aborted = |_| vec![Err(Status::unavailable("the stream's task was aborted"))];
    let last = finished.map(move |last| stream::iter(last.unwrap_or_else(aborted)));
    let responses = ReceiverStream::new(responses).chain(last.flatten_stream());
    Ok(response_memory::stream(responses.map_ok(|response| *response).boxed()))
}

fn interruption(
    service: Arc<Service>,
    caller: Principal,
    time_left: Option<Duration>,
) -> Interruption {
    let interrupted = async move {
        tokio::select! {
            () = expired(time_left) => {
                (Ending::Broken, Status::deadline_exceeded("the stream's deadline has passed"))
            }
            () = service.authorizer().access_revoked(&caller) => {
                (Ending::Interrupted, permissions_changed())
            }
        }
    };
    interrupted.boxed().fuse()
}

/// The client of one stream.
struct Subscriber {
    service: Arc<Service>,
    interruption: Interruption,
    inbound: Streaming<SubscribeRequest>,
    /// False once the requests have ended.
    is_reading: bool,
    outbound: mpsc::Sender<Outbound>,
    idle: Interval,
    last_responses: Vec<Outbound>,
}

impl Subscriber {
    async fn run(
        &mut self,
        caller: Principal,
        links: Arc<dyn WorkLinks>,
        silence: SilenceTimer,
    ) -> Result<(), Status> {
        let (open, settlements) = self.read_open().await?;
        // Boxed, so that each kind of stream has only its own state in memory.
        if open.subscription.is_empty() {
            reject_settlements(&settlements)?;
            return self.serve_unnamed(&caller, &open).boxed().await;
        }
        let opening = Arc::clone(self.service.pubsub()).open_named(caller, &open, links).boxed();
        let opened = self.unless_ended(opening).await?;
        let (mut stream, confirmation) = opened.map_err(|error| status(&error))?;
        stream.take_settlements(settlements).map_err(|error| status(&error.into()))?;
        self.send_if_idle(confirmation);
        self.serve_named(stream, silence).boxed().await
    }

    async fn read_open(&mut self) -> Result<(Open, Vec<Settlement>), Status> {
        let mut stopping = self.service.cluster().watch_stopping();
        let first = tokio::select! {
            first = tokio::time::timeout(OPEN_WAIT_MAX, self.inbound.message()) => first,
            (_, status) = &mut self.interruption => return Err(status),
            () = wait_until_set(&mut stopping) => return Err(node_is_stopping()),
        };
        let late = |_| invalid("open", format!("must be sent within {OPEN_WAIT_MAX:?}"));
        match first.map_err(late)?? {
            Some(SubscribeRequest { open: Some(open), settlements, .. }) => Ok((open, settlements)),
            _ => Err(invalid("open", "must be in the first request")),
        }
    }

    /// Runs `work` until the stream must end.
    async fn unless_ended<T>(&mut self, work: impl Future<Output = T>) -> Result<T, Status> {
        let mut stopping = self.service.cluster().watch_stopping();
        tokio::select! {
            done = work => Ok(done),
            (_, status) = &mut self.interruption => Err(status),
            () = wait_until_set(&mut stopping) => Err(node_is_stopping()),
            () = self.outbound.closed() => Err(disconnected()),
        }
    }

    /// Sends a response without events, unless the client has not taken the previous one.
    fn send_if_idle(&mut self, response: SubscribeResponse) {
        if self.outbound.capacity() == QUEUED_MAX {
            _ = self.outbound.try_send(Ok(Box::new((response, Reservation::default()))));
        }
        self.idle.reset();
    }

    /// Returns the settlements of a request after the first, or `None` at the end of the requests.
    fn settlements_of(
        &mut self,
        request: Result<Option<SubscribeRequest>, Status>,
    ) -> Result<Option<Vec<Settlement>>, Status> {
        self.is_reading = matches!(request, Ok(Some(_)));
        match request? {
            Some(SubscribeRequest { open: Some(_), .. }) => Err(invalid("open", "was sent twice")),
            request => Ok(request.map(|request| request.settlements)),
        }
    }

    async fn serve_unnamed(&mut self, caller: &Principal, open: &Open) -> Result<(), Status> {
        let pubsub = Arc::clone(self.service.pubsub());
        let opened = self.unless_ended(pubsub.open_unnamed(caller, open).boxed()).await?;
        let mut stream = opened.map_err(|error| status(&error))?;
        let mut stopping = self.service.cluster().watch_stopping();
        let outbound = self.outbound.clone();
        let mut applied = Open::default();
        (applied.topic, applied.filter) = (open.topic.clone(), open.filter.trim().to_owned());
        let mut confirmation = with_cursor(stream.cursor());
        confirmation.open = Some(applied);
        self.send_if_idle(confirmation);
        loop {
            // Only one response is queued, because a node may have thousands of these streams.
            let next = async {
                outbound.reserve_many(QUEUED_MAX).await.map(drop).map_err(|_| disconnected())?;
                stream.next().await.map_err(|error| status(&error))
            };
            tokio::select! {
                (_, status) = &mut self.interruption => return Err(status),
                () = wait_until_set(&mut stopping) => return Err(node_is_stopping()),
                () = outbound.closed() => return Err(disconnected()),
                request = self.inbound.message(), if self.is_reading => {
                    reject_settlements(&self.settlements_of(request)?.unwrap_or_default())?;
                }
                response = next => {
                    outbound.try_send(Ok(Box::new(response?))).map_err(|_| disconnected())?;
                    self.idle.reset();
                }
                _ = self.idle.tick() => self.send_if_idle(with_cursor(stream.cursor())),
            }
        }
    }

    async fn serve_named(
        &mut self,
        mut stream: NamedStream,
        silence: SilenceTimer,
    ) -> Result<(), Status> {
        silence.start(&self.service.clock);
        let outbound = self.outbound.clone();
        let gone = async {
            tokio::select! {
                () = outbound.closed() => disconnected(),
                () = silence.wait_for_silence(SILENCE_MAX) => {
                    Status::unavailable(format!("the client has not responded for {SILENCE_MAX:?}"))
                }
            }
        };
        let mut gone = pin!(gone.fuse());
        let mut failure = None;
        while !stream.has_ended() {
            while let Ok(slot) = outbound.try_reserve()
                && let Some(response) = stream.next_response()
            {
                slot.send(Ok(Box::new(response)));
                self.idle.reset();
            }
            let reads = self.is_reading && failure.is_none() && stream.accepts_settlements();
            let is_blocked = stream.has_response();
            let outcome = tokio::select! {
                // Settlements that arrived before a disconnect still count.
                biased;
                interrupted = &mut self.interruption => Err(interrupted),
                () = stream.advance() => Ok(()),
                request = self.inbound.message(), if reads => {
                    self.take_requests(&mut stream, request).map_err(|it| (Ending::Broken, it))
                }
                status = &mut gone => Err((Ending::Broken, status)),
                Ok(_) = outbound.reserve(), if is_blocked => Ok(()),
                _ = self.idle.tick() => {
                    self.send_if_idle(SubscribeResponse::default());
                    Ok(())
                }
            };
            if let Err((ending, status)) = outcome {
                stream.begin_ending(ending);
                failure.get_or_insert(status);
            }
        }
        let last = std::iter::from_fn(|| stream.next_response());
        self.last_responses.extend(last.map(Box::new).map(Ok));
        let closed = stream.close_links().await.map_err(|error| status(&error));
        failure.map_or(closed, Err)
    }

    /// Passes a request to the stream, along with those that have arrived after it.
    fn take_requests(
        &mut self,
        stream: &mut NamedStream,
        first: Result<Option<SubscribeRequest>, Status>,
    ) -> Result<(), Status> {
        let (mut next, mut count) = (Some(first), 0);
        while let Some(request) = next {
            match self.settlements_of(request)? {
                Some(sent) => stream.take_settlements(sent).map_err(|it| status(&it.into()))?,
                None => stream.begin_ending(Ending::Closed),
            }
            count += 1;
            let reads =
                self.is_reading && stream.accepts_settlements() && count < COLLECTED_REQUESTS_MAX;
            next = if reads { self.inbound.message().now_or_never() } else { None };
        }
        Ok(())
    }
}

fn with_cursor(cursor: String) -> SubscribeResponse {
    let mut response = SubscribeResponse::default();
    response.cursor = cursor;
    response
}

fn reject_settlements(settlements: &[Settlement]) -> Result<(), Status> {
    if settlements.is_empty() {
        return Ok(());
    }
    Err(invalid("settlements", "need a subscription's name: an unnamed stream settles nothing"))
}

fn invalid(field: &str, why: impl Into<String>) -> Status {
    status(&error::invalid(field, why).into())
}

fn node_is_stopping() -> Status {
    status(&error::node_is_stopping().into())
}

fn disconnected() -> Status {
    Status::cancelled("the client has disconnected")
}
