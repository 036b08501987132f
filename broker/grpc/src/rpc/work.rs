//! The Work stream: a task that relays between a queue's worker and its [`WorkSession`].

use std::sync::Arc;

use futures::{Stream, StreamExt, TryStreamExt};
use highwater_wire::internal::LinkRequest;
use highwater_wire::internal::link_request::Message as Request;
use highwater_wire::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use v1::work_response::Message as Response;

use super::calls::ResponseStream;
use super::guard::with_client_info;
use super::listener_context::{ListenerContext, deadline, expired, permissions_changed};
use super::silence::SilenceTimer;
use super::{caller_of, response_memory, wait_until_set};
use crate::access::Principal;
use crate::budget::Reservation;
use crate::error::BrokerError;
use crate::service::error::node_is_stopping;
use crate::service::{SettleFailure, WorkEvent, WorkSession};

/// The capacity of the queue to the connection: one message being sent, and one being prepared.
const QUEUED_MAX: usize = 2;

/// The requests of a stream, from a connection or from a subscription on this node.
pub(super) type Requests = dyn Stream<Item = Result<LinkRequest, Status>> + Send + Unpin;
/// A response with its memory, or the status that ends the stream.
pub(super) type Outbound = Result<(v1::WorkResponse, Reservation), Status>;

/// Starts the task of a stream.
pub(super) async fn serve(
    context: ListenerContext,
    request: tonic::Request<Streaming<LinkRequest>>,
) -> Result<tonic::Response<ResponseStream<v1::WorkResponse>>, Status> {
    let (caller, time_left) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    let guard = context.service.metrics.stream_opened("work");
    let tasks = context.service.tasks.clone();
    let silence = request.extensions().get::<SilenceTimer>().cloned().unwrap_or_default();
    silence.start(&context.service.clock);
    let (client, responses) = Client::new(context);
    tasks.spawn(async move {
        let _guard = guard;
        let mut stopping = client.context.service.cluster().watch_stopping();
        let work = async {
            let mut session = None;
            let outcome = tokio::select! {
                // The connection dropped the receiver, so the client has disconnected.
                () = client.outbound.closed() => Ok(()),
                outcome = client.run(caller.clone(), request.into_inner(), &mut session) => outcome,
            };
            if let Some(session) = &mut session
                && silence.is_silent()
            {
                session.keep_locks_on_end();
            }
            outcome
        };
        let outcome = tokio::select! {
            () = expired(time_left) => {
                Err(Status::deadline_exceeded("the stream's deadline has passed"))
            }
            () = client.context.service.authorizer().access_revoked(&caller) => Err(permissions_changed()),
            () = wait_until_set(&mut stopping) => {
                Err(client.status(node_is_stopping()))
            }
            outcome = work => outcome,
        };
        if let Err(status) = outcome {
            // This fails only if the client has disconnected.
            let _ = client.outbound.send(Err(status)).await;
        }
    });
    Ok(response_memory::stream(ReceiverStream::new(responses).boxed()))
}

pub(super) fn to_wire(
    context: &ListenerContext,
    failures: Vec<SettleFailure>,
) -> Vec<v1::SettlementFailure> {
    let convert = |SettleFailure { receipts, error }| v1::SettlementFailure {
        receipts,
        error: Some(context.call_detail(&error)),
    };
    failures.into_iter().map(convert).collect()
}

/// The sending side of one stream.
pub(super) struct Client {
    pub(super) context: ListenerContext,
    pub(super) outbound: mpsc::Sender<Outbound>,
}

impl Client {
    pub(super) fn new(context: ListenerContext) -> (Self, mpsc::Receiver<Outbound>) {
        let (outbound, responses) = mpsc::channel(QUEUED_MAX);
        (Self { context, outbound }, responses)
    }

    /// Serves the stream. Its session is stored in `slot`, so that it outlives a cancellation.
    async fn run(
        &self,
        caller: Principal,
        inbound: Streaming<LinkRequest>,
        slot: &mut Option<WorkSession>,
    ) -> Result<(), Status> {
        // A `WorkRequest` is encoded as a `LinkRequest` without the part that only nodes may set.
        let mut inbound = inbound.map_ok(|request| LinkRequest { subscriber: 0, ..request });
        let Some(open) = self.read_open(&mut inbound).await? else { return Ok(()) };
        let caller = with_client_info(caller, open.client.as_ref());
        let session =
            Arc::clone(self.context.service.queues()).open_work_session(caller, &open).await;
        let session = slot.insert(session.map_err(|error| self.status(error))?);
        self.relay(session, &mut inbound).await
    }

    /// Reads the first request. Returns `None` if the stream has ended without one.
    pub(super) async fn read_open(
        &self,
        inbound: &mut Requests,
    ) -> Result<Option<v1::WorkOpen>, Status> {
        match inbound.next().await.transpose()? {
            Some(LinkRequest { message: Some(Request::Open(open)), .. }) => Ok(Some(open)),
            Some(_) => Err(self.invalid("must be the first message")),
            None => Ok(None),
        }
    }

    /// Passes requests to the session and sends its responses, until the requests end.
    pub(super) async fn relay(
        &self,
        session: &mut WorkSession,
        inbound: &mut Requests,
    ) -> Result<(), Status> {
        loop {
            self.send_events(session).await?;
            let has_capacity = session.has_capacity();
            let outcome = tokio::select! {
                // Steps come first, so that a pull is attempted before the next one ends it.
                biased;
                due = session.due() => session.advance(due).await,
                request = inbound.next(), if has_capacity => {
                    let Some(request) = request.transpose()? else { break };
                    let subscriber = request.subscriber();
                    match request.message {
                        Some(Request::Pull(pull)) => session.pull(&pull, subscriber),
                        Some(Request::Settle(settle)) => session.settle(settle, subscriber),
                        Some(Request::Close(_)) => break session.release_on_end(),
                        Some(Request::Open(_)) => return Err(self.invalid("was sent twice")),
                        // Unknown messages from newer clients are ignored.
                        None => {
                            session.observe_subscriber(subscriber);
                            Ok(())
                        }
                    }
                }
            };
            outcome.map_err(|error| self.status(error))?;
        }
        session.finish().await;
        self.send_events(session).await
    }

    async fn send_events(&self, session: &mut WorkSession) -> Result<(), Status> {
        while let Some(event) = session.next_event() {
            let mut memory = Reservation::default();
            let message = match event {
                WorkEvent::Assignment(assignment) => Response::Assignment(assignment),
                WorkEvent::Ready => Response::Ready(v1::WorkReady {}),
                WorkEvent::Delivery(delivery, reservation) => {
                    memory = reservation;
                    Response::Delivery(delivery)
                }
                WorkEvent::Settled(id, failures) => {
                    let failures = to_wire(&self.context, failures);
                    Response::Settled(v1::WorkSettled { id, failures })
                }
                WorkEvent::Heartbeat => Response::Heartbeat(v1::WorkHeartbeat {}),
            };
            let sent =
                self.outbound.send(Ok((v1::WorkResponse { message: Some(message) }, memory)));
            sent.await.map_err(|_| Status::cancelled("the client has disconnected"))?;
        }
        Ok(())
    }

    fn invalid(&self, why: &str) -> Status {
        self.status(BrokerError::InvalidArgument { field: "open".into(), why: why.into() })
    }

    pub(super) fn status(&self, error: BrokerError) -> Status {
        self.context.status(&error.into())
    }
}
