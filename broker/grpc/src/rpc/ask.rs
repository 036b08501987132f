//! AskService: request/reply calls, and the streams of the service instances that handle them.

use std::time::Duration;

use futures::StreamExt;
use highwater_wire::v1;
use prost::Message;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use v1::serve_request::Message as FromInstance;
use v1::serve_response::Message as ToInstance;

use super::calls::{Calls, ResponseStream};
use super::listener_context::{ListenerContext, deadline, expired, permissions_changed};
use super::{caller_of, wait_until_set};
use crate::access::Principal;
use crate::error::BrokerError;
use crate::service::{CallError, RegisteredInstance, ResponderSession};

/// The capacity of the queue from a stream's task to the connection.
const QUEUED_MAX: usize = 4;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.stream("/highwater.v1.AskService/Serve", context, serve);
    calls.public(context, ask);
    calls.server_stream("/highwater.v1.AskService/AskAll", context, ask_all);
}

async fn ask(
    context: ListenerContext,
    request: Request<v1::AskRequest>,
) -> Result<Response<v1::AskResponse>, Status> {
    let caller = caller_of(&request)?;
    let ask_request = request.into_inner();
    let bytes = Some(ask_request.encoded_len() as u64);
    let permit = context.service.requests().begin_ask(&caller, &ask_request.service, bytes).await;
    let permit = permit.map_err(|error| context.status(&error.into()))?;
    let reply = permit.ask(ask_request).await.map_err(|error| context.status(&error))?;
    Ok(Response::new(reply))
}

async fn ask_all(
    context: ListenerContext,
    request: Request<v1::AskAllRequest>,
) -> Result<Response<ResponseStream<v1::AskAllResponse>>, Status> {
    let time_left = deadline(request.metadata().as_ref());
    let caller = caller_of(&request)?;
    let v1::AskAllRequest { question: ask_request, answers_max } = request.into_inner();
    let ask_request = ask_request.unwrap_or_default();
    let bytes = Some(ask_request.encoded_len() as u64);
    let permit = context.service.requests().begin_ask(&caller, &ask_request.service, bytes).await;
    let permit = permit.map_err(|error| context.status(&error.into()))?;
    let replies = permit.ask_all(ask_request, answers_max).await;
    let replies = replies.map_err(|error| context.status(&CallError::Local(error)))?;
    let guard = context.service.metrics.stream_opened("answers");
    let replies = replies.map(move |message| {
        let _open = &guard;
        Ok(v1::AskAllResponse { message: Some(message) })
    });
    // The stream ends at the request's timeout anyway. End it sooner if the gRPC deadline is
    // shorter.
    Ok(Response::new(Box::pin(replies.take_until(Box::pin(expired(time_left))))))
}

async fn serve(
    context: ListenerContext,
    request: Request<Streaming<v1::ServeRequest>>,
) -> Result<Response<ResponseStream<v1::ServeResponse>>, Status> {
    let (time_left, caller) = (deadline(request.metadata().as_ref()), caller_of(&request)?);
    let responses = start(context, caller, request.into_inner(), time_left);
    Ok(Response::new(responses))
}

/// The reason that a stream ended.
enum StreamEnd {
    /// An error occurred, and must be sent to the instance.
    Failed(Status),
    /// The instance finished or disconnected.
    Closed,
}

type Outbound = mpsc::Sender<Result<v1::ServeResponse, Status>>;

/// Starts the task of an instance's stream.
fn start(
    context: ListenerContext,
    caller: Principal,
    mut inbound: Streaming<v1::ServeRequest>,
    time_left: Option<Duration>,
) -> ResponseStream<v1::ServeResponse> {
    let (outbound, responses) = mpsc::channel(QUEUED_MAX);
    let guard = context.service.metrics.stream_opened("serve");
    let tasks = context.service.tasks.clone();
    tasks.spawn(async move {
        let _guard = guard;
        let fail = |error: BrokerError| StreamEnd::Failed(context.status(&CallError::Local(error)));
        match register(&context, &caller, &mut inbound).await {
            Err(end_reason) => report(end_reason, &outbound).await,
            Ok((mut session, registered)) => {
                let mut stopping = context.service.cluster().watch_stopping();
                let end_reason = tokio::select! {
                    // The connection dropped the receiver, so the instance has disconnected.
                    () = outbound.closed() => StreamEnd::Closed,
                    () = expired(time_left) => {
                        StreamEnd::Failed(Status::deadline_exceeded("the stream's deadline has passed"))
                    }
                    () = context.service.authorizer().access_revoked(&caller) => StreamEnd::Failed(permissions_changed()),
                    () = wait_until_set(&mut stopping) => {
                        fail(BrokerError::NotReady { why: "the node is shutting down".to_owned() })
                    }
                    // The other nodes let the instance's lease expire.
                    error = context.service.cluster().wait_until_cut_off() => fail(error),
                    () = context.service.requests().renew_lease_forever(&registered) => StreamEnd::Closed,
                    end_reason = run(&context, &mut session, registered.instance(), &mut inbound, &outbound) => end_reason,
                };
                // Stop routing requests to the instance before notifying the other nodes.
                drop(session);
                // A node that is cut off cannot deregister, and the instance need not wait for that.
                let deregistered = context.service.requests().deregister_responder(&registered);
                tokio::join!(deregistered, report(end_reason, &outbound));
            }
        }
    });
    Box::pin(ReceiverStream::new(responses))
}

async fn report(end_reason: StreamEnd, outbound: &Outbound) {
    if let StreamEnd::Failed(status) = end_reason {
        // This fails only if the instance has disconnected.
        _ = outbound.send(Err(status)).await;
    }
}

async fn register(
    context: &ListenerContext,
    caller: &Principal,
    inbound: &mut Streaming<v1::ServeRequest>,
) -> Result<(ResponderSession, RegisteredInstance), StreamEnd> {
    let init = match inbound.message().await {
        Ok(Some(v1::ServeRequest { message: Some(FromInstance::Init(init)) })) => init,
        Ok(Some(_)) => {
            return Err(StreamEnd::Failed(Status::invalid_argument(
                "the first message must be init",
            )));
        }
        Ok(None) | Err(_) => return Err(StreamEnd::Closed),
    };
    let registration = context.service.requests().register_responder(caller, init).await;
    registration.map_err(|error| StreamEnd::Failed(context.status(&CallError::Local(error))))
}

async fn run(
    context: &ListenerContext,
    session: &mut ResponderSession,
    instance: &v1::ServiceInstance,
    inbound: &mut Streaming<v1::ServeRequest>,
    outbound: &Outbound,
) -> StreamEnd {
    let (broker, instance) =
        (Some(context.service.cluster().broker_info()), Some(instance.clone()));
    if send(outbound, ToInstance::Serving(v1::Serving { broker, instance })).await.is_err() {
        return StreamEnd::Closed;
    }
    let mut is_leaving = false;
    while !(is_leaving && session.is_done()) {
        tokio::select! {
            received = inbound.message() => match received {
                Ok(Some(v1::ServeRequest { message })) => match message {
                    Some(FromInstance::Answer(reply)) => session.deliver_reply(reply),
                    Some(FromInstance::Leave(_)) => {
                        is_leaving = true;
                        session.leave();
                    }
                    Some(FromInstance::Init(_)) => {
                        let why = "init must be sent only once";
                        return StreamEnd::Failed(Status::invalid_argument(why));
                    }
                    // Ignore unknown messages from newer clients.
                    None => {}
                },
                // An instance that closed its side can no longer reply.
                Ok(None) | Err(_) => return StreamEnd::Closed,
            },
            message = session.next() => {
                if send(outbound, message).await.is_err() {
                    return StreamEnd::Closed;
                }
            }
        }
    }
    StreamEnd::Closed
}

async fn send(outbound: &Outbound, message: ToInstance) -> Result<(), ()> {
    let response = v1::ServeResponse { message: Some(message) };
    outbound.send(Ok(response)).await.map_err(|_| ())
}
