//! The Subscribe stream: a task that relays between the client and its [`Subscription`].

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use highwater_wire::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use v1::subscribe_request::Message as Request;
use v1::subscribe_response::Message as Response;

use super::calls::ResponseStream;
use super::guard::with_client_info;
use super::listener_context::{ListenerContext, expired, permissions_changed};
use super::{response_memory, wait_until_set};
use crate::access::Principal;
use crate::budget::Reservation;
use crate::error::BrokerError;
use crate::service::subscription::{EndReason, Event, Subscription};
use crate::service::{Isolation, NodeId};

/// The capacity of the queue to the connection: one message being sent, and one being prepared.
const QUEUED_MAX: usize = 2;

/// A message of either Subscribe method.
pub(super) trait Inbound: Send + 'static {
    /// Returns the request, and the text of its filter.
    fn into_parts(self) -> (Option<Request>, String);
}

impl Inbound for v1::SubscribeRequest {
    fn into_parts(self) -> (Option<Request>, String) {
        (self.message, String::new())
    }
}

impl Inbound for v1::FilteredSubscribeRequest {
    fn into_parts(self) -> (Option<Request>, String) {
        (self.request.and_then(|it| it.message), self.filter)
    }
}

/// Starts the task of a stream.
pub(super) fn serve(
    context: ListenerContext,
    caller: Principal,
    isolation: Isolation,
    inbound: Streaming<impl Inbound>,
    deadline: Option<Duration>,
) -> tonic::Response<ResponseStream<v1::SubscribeResponse>> {
    let (outbound, responses) = mpsc::channel(QUEUED_MAX);
    let guard = context.service.metrics.stream_opened("subscribe");
    let tasks = context.service.tasks.clone();
    let client = Client { context, outbound };
    tasks.spawn(async move {
        let _guard = guard;
        let end_reason = tokio::select! {
            // The connection dropped the receiver, so the client has disconnected.
            () = client.outbound.closed() => return,
            () = expired(deadline) => Err(StreamEnd::Failed(Status::deadline_exceeded(
                "the stream's deadline has passed",
            ))),
            () = client.context.service.authorizer().access_revoked(&caller) => {
                Err(StreamEnd::Failed(permissions_changed()))
            }
            end_reason = client.run(caller.clone(), isolation, inbound) => end_reason,
        };
        if let Err(StreamEnd::Failed(status)) = end_reason {
            // This fails only if the client has disconnected.
            let _ = client.outbound.send(Err(status)).await;
        }
    });
    response_memory::stream(ReceiverStream::new(responses).boxed())
}

/// The reason that a stream ended without being drained.
enum StreamEnd {
    /// An error occurred, and must be sent to the client.
    Failed(Status),
    /// The client finished or disconnected.
    Closed,
}

impl From<Status> for StreamEnd {
    fn from(status: Status) -> Self {
        Self::Failed(status)
    }
}

/// The sending side of one stream.
struct Client {
    context: ListenerContext,
    outbound: mpsc::Sender<Result<(v1::SubscribeResponse, Reservation), Status>>,
}

impl Client {
    async fn run(
        &self,
        caller: Principal,
        isolation: Isolation,
        mut inbound: Streaming<impl Inbound>,
    ) -> Result<(), StreamEnd> {
        let (init, filter) = match inbound.message().await?.map(Inbound::into_parts) {
            Some((Some(Request::Init(init)), filter)) => (init, filter),
            Some(_) => {
                return Err(Status::invalid_argument("the first message must be init").into());
            }
            None => return Err(StreamEnd::Closed),
        };
        let (service, context) = (Arc::clone(self.context.service.consume()), self.context.clone());
        let can_reach = Box::new(move |node| context.address_of(node).is_some());
        let caller = with_client_info(caller, init.client.as_ref());
        let mut subscription =
            Subscription::new(service, caller, &init, isolation, &filter, can_reach)
                .map_err(|error| self.status(error))?;
        self.assign(&mut subscription, init.partitions).await?;
        let mut stopping = self.context.service.cluster().watch_stopping();
        let mut is_inbound_open = true;
        let mut next = NextAction::Continue;
        while next == NextAction::Continue {
            tokio::select! {
                biased;
                request = inbound.message(), if is_inbound_open => match request?.map(Inbound::into_parts) {
                    Some(request) => next = self.handle_request(&mut subscription, request).await?,
                    // A receive-only client, such as grpcurl, closes its side immediately.
                    None => is_inbound_open = false,
                },
                () = wait_until_set(&mut stopping) => {
                    subscription.end_for_shutdown();
                    next = NextAction::End;
                }
                due = subscription.due() => subscription.advance(due).await,
            }
            self.send_events(&mut subscription).await?;
        }
        Ok(())
    }

    async fn handle_request(
        &self,
        subscription: &mut Subscription,
        (request, filter): (Option<Request>, String),
    ) -> Result<NextAction, StreamEnd> {
        match request {
            _ if !filter.is_empty() => {
                return Err(Status::invalid_argument("a filter must be sent only with init").into());
            }
            Some(Request::Init(_)) => {
                return Err(Status::invalid_argument("init must be sent only once").into());
            }
            Some(Request::Credit(credit)) => subscription.add_credit(&credit),
            Some(Request::Seek(partition)) => {
                subscription
                    .check_partition_limit(&partition)
                    .map_err(|error| self.status(error))?;
                self.assign(subscription, vec![partition]).await?;
            }
            // Offsets are stored only for group members. Unknown messages from newer clients are
            // ignored.
            Some(Request::Acks(_)) | None => {}
            Some(Request::Stop(stop)) => subscription.stop(stop.topic, stop.partition),
            Some(Request::Drain(_)) => {
                subscription.drain();
                return Ok(NextAction::End);
            }
        }
        Ok(NextAction::Continue)
    }

    /// Assigns partitions, and notifies the client of each as soon as its position is known.
    async fn assign(
        &self,
        subscription: &mut Subscription,
        partitions: Vec<v1::SubscribePartition>,
    ) -> Result<(), StreamEnd> {
        let mut opening = subscription.open(partitions);
        while let Some(opened) = opening.next().await {
            subscription.begin(opened);
            self.send_events(subscription).await?;
        }
        Ok(())
    }

    async fn send_events(&self, subscription: &mut Subscription) -> Result<(), StreamEnd> {
        while let Some(mut event) = subscription.next_event() {
            let memory = match &mut event {
                Event::Batch(_, memory) => std::mem::take(memory),
                _ => Reservation::default(),
            };
            let response = v1::SubscribeResponse { message: Some(self.message(event)) };
            self.outbound.send(Ok((response, memory))).await.map_err(|_| StreamEnd::Closed)?;
        }
        Ok(())
    }

    fn message(&self, event: Event) -> Response {
        match event {
            Event::Assigned(assigned) => {
                let broker = Some(self.context.service.cluster().broker_info());
                Response::Assigned(v1::Assigned { broker, ..assigned })
            }
            Event::Batch(batch, _) => Response::Batch(batch),
            Event::Heartbeat => Response::Heartbeat(v1::Heartbeat {}),
            Event::Ended { topic, partition, why } => self.last_message(topic, partition, why),
        }
    }

    /// Builds the message that revokes a partition or redirects the client.
    fn last_message(&self, topic: String, partition: u32, why: EndReason) -> Response {
        let revoked =
            |topic, error| Response::Revoked(v1::Revoked { topic, partition, error: Some(error) });
        let redirect = |topic, node: Option<NodeId>, to_replica| {
            let address = node.and_then(|node| self.context.address_of(node));
            Response::Redirect(v1::Redirect {
                topic,
                partition,
                leader_node_id: node.unwrap_or_default(),
                leader_address: address.unwrap_or_default(),
                to_replica,
            })
        };
        match why {
            EndReason::ToLeader(leader) => redirect(topic, leader, false),
            EndReason::ToReplica(node) => redirect(topic, Some(node), true),
            EndReason::Failed(error) => revoked(topic, self.context.detail(&error)),
            EndReason::Drained => {
                let error = v1::ErrorDetail {
                    code: tonic::Code::Ok.into(),
                    reason: "DRAINED".to_owned(),
                    message: "the stream was drained at the client's request".to_owned(),
                    ..v1::ErrorDetail::default()
                };
                revoked(topic, error)
            }
        }
    }

    fn status(&self, error: BrokerError) -> Status {
        self.context.status(&error.into())
    }
}

/// Whether the stream continues after a request.
#[derive(PartialEq, Eq)]
enum NextAction {
    Continue,
    End,
}
