//! The Join stream: relays messages between a group member and its coordinator. The membership
//! outlives the stream.

use std::time::Duration;

use highwater_wire::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use v1::join_request::Message as Request;
use v1::join_response::Message as Response;

use super::calls::ResponseStream;
use super::listener_context::{ListenerContext, expired, permissions_changed};
use crate::access::Principal;
use crate::error::BrokerError;
use crate::groups::{
    Activity, ActivityReport, Heartbeat, MemberOffset, OwnedPartition, RemovalReason, ToMember,
    check_partition_count,
};
use crate::service::{CallError, GroupSession, millis};

/// The capacity of the queue from the stream's task to the connection.
const QUEUED_MAX: usize = 4;

/// Starts the task of a stream.
pub(super) fn serve(
    context: ListenerContext,
    caller: Principal,
    inbound: Streaming<v1::JoinRequest>,
    reports_gaps: bool,
    deadline: Option<Duration>,
) -> ResponseStream<v1::JoinResponse> {
    let (outbound, responses) = mpsc::channel(QUEUED_MAX);
    let guard = context.service.metrics.stream_opened("group");
    let tasks = context.service.tasks.clone();
    let error_sender = outbound.clone();
    tasks.spawn(async move {
        let _guard = guard;
        let mut session = None;
        let end_reason = tokio::select! {
            // The connection dropped the receiver, so the client has disconnected.
            () = error_sender.closed() => StreamEnd::Closed,
            () = expired(deadline) => {
                StreamEnd::Failed(Status::deadline_exceeded("the stream's deadline has passed"))
            }
            () = context.service.authorizer().access_revoked(&caller) => {
                StreamEnd::Failed(permissions_changed())
            }
            end_reason = run(&context, &caller, inbound, reports_gaps, &outbound, &mut session) => {
                end_reason
            }
        };
        if let Some(session) = session {
            session.disconnect().await;
        }
        if let StreamEnd::Failed(status) = end_reason {
            // This fails only if the client has disconnected.
            let _ = error_sender.send(Err(status)).await;
        }
    });
    Box::pin(ReceiverStream::new(responses))
}

/// The reason that a stream ended.
enum StreamEnd {
    /// An error occurred, and must be sent to the client.
    Failed(Status),
    /// The client finished or disconnected.
    Closed,
}

type Outbound = mpsc::Sender<Result<v1::JoinResponse, Status>>;

/// Serves the stream. The session is stored in `joined`, so that the caller still has it if this
/// future is cancelled.
async fn run<'a>(
    context: &'a ListenerContext,
    caller: &'a Principal,
    mut inbound: Streaming<v1::JoinRequest>,
    reports_gaps: bool,
    outbound: &Outbound,
    joined: &mut Option<GroupSession<'a>>,
) -> StreamEnd {
    let fail = |error: BrokerError| StreamEnd::Failed(context.status(&CallError::Local(error)));
    let init = match inbound.message().await {
        Ok(Some(v1::JoinRequest { message: Some(Request::Init(init)) })) => init,
        Ok(Some(_)) => {
            return StreamEnd::Failed(Status::invalid_argument("the first message must be init"));
        }
        Ok(None) | Err(_) => return StreamEnd::Closed,
    };
    let session = match context.service.groups().join(caller, init, reports_gaps).await {
        Ok(session) => joined.insert(session),
        Err(error) => return fail(error),
    };
    let joined = Response::Joined(v1::Joined {
        broker: Some(context.service.cluster().broker_info()),
        session_timeout_ms: millis(session.spec().session_timeout),
        progress_timeout_ms: millis(session.spec().progress_timeout),
    });
    if send(outbound, joined).await.is_err() {
        return StreamEnd::Closed;
    }
    loop {
        tokio::select! {
            request = inbound.message() => match request {
                Ok(Some(request)) => {
                    let rejection = match handle_request(context, session, request).await {
                        Ok(rejection) => rejection,
                        Err(error) => return StreamEnd::Failed(error.unwrap_or_else(|error| {
                            context.status(&CallError::Local(error))
                        })),
                    };
                    if let Some(rejection) = rejection && send(outbound, rejection).await.is_err() {
                        return StreamEnd::Closed;
                    }
                }
                // The member closed its side, or the stream failed.
                Ok(None) | Err(_) => return StreamEnd::Closed,
            },
            message = session.receive() => {
                let opened = match message {
                    Ok(message) => session.open(message).await,
                    Err(error) => return fail(error),
                };
                let message = match opened {
                    Ok(message) => message,
                    Err(error) => return StreamEnd::Failed(context.status(&error)),
                };
                let message = match response(context, message) {
                    Ok(message) => message,
                    Err(Some(fenced)) => return fail(fenced),
                    // The member left; the end of the stream confirms that.
                    Err(None) => return StreamEnd::Closed,
                };
                if send(outbound, message).await.is_err() {
                    return StreamEnd::Closed;
                }
            }
        }
    }
}

async fn send(outbound: &Outbound, message: Response) -> Result<(), ()> {
    let response = v1::JoinResponse { message: Some(message) };
    outbound.send(Ok(response)).await.map_err(|_| ())
}

/// Forwards a member's message, and returns a response if it is rejected. An error ends the stream.
async fn handle_request(
    context: &ListenerContext,
    session: &mut GroupSession<'_>,
    request: v1::JoinRequest,
) -> Result<Option<Response>, Result<Status, BrokerError>> {
    match request.message {
        Some(Request::Init(_)) => {
            return Err(Ok(Status::invalid_argument("init must be sent only once")));
        }
        Some(Request::Heartbeat(heartbeat)) => {
            check_partition_count(heartbeat.reports.len()).map_err(Err)?;
            let report = |it: v1::PartitionReport| ActivityReport {
                topic_partition: (it.topic, it.partition),
                activity: Activity(it.activity),
            };
            session
                .heartbeat(Heartbeat {
                    sequence: heartbeat.sequence,
                    has_progressed: heartbeat.has_progressed,
                    extend: Duration::from_millis(heartbeat.extend_ms.into()),
                    reports: heartbeat.reports.into_iter().map(report).collect(),
                })
                .await;
        }
        Some(Request::Release(release)) => {
            check_partition_count(release.partitions.len()).map_err(Err)?;
            session.release(release.partitions.into_iter().map(owned).collect()).await;
        }
        Some(Request::Commit(commit)) => {
            check_partition_count(commit.offsets.len()).map_err(Err)?;
            let offset = |it: v1::OwnedOffset| MemberOffset {
                owned: owned(it.partition.unwrap_or_default()),
                offset: it.offset,
                metadata: it.metadata,
                leader_epoch: None,
            };
            let offsets = commit.offsets.into_iter().map(offset).collect();
            if let Err(error) = session.commit(commit.request_id, offsets).await {
                return Ok(Some(Response::Committed(v1::MemberCommitted {
                    request_id: commit.request_id,
                    fenced: Vec::new(),
                    error: Some(context.detail(&error)),
                })));
            }
        }
        Some(Request::Leave(_)) => session.leave().await,
        // Ignore unknown messages from newer clients.
        None => {}
    }
    Ok(None)
}

/// Converts a coordinator's message to a response, or to the end of the stream.
fn response(context: &ListenerContext, message: ToMember) -> Result<Response, Option<BrokerError>> {
    Ok(match message {
        ToMember::Assignment { epoch, partitions } => {
            let partitions = partitions.into_iter().map(|assigned| v1::AssignedPartition {
                topic: assigned.owned.topic,
                partition: assigned.owned.partition,
                epoch: assigned.owned.epoch,
                committed_offset: assigned.committed,
                is_wanted_back: assigned.is_revoking,
                topic_id: assigned.topic_id,
                has_missed_tombstones: assigned.has_missed_tombstones,
                skipped_from_offset: assigned.skipped_from,
            });
            let partitions = partitions.collect();
            Response::Assignment(v1::Assignment { group_epoch: epoch, partitions })
        }
        ToMember::Committed { request_id, outcome } => {
            let (fenced, error) = match outcome {
                Ok(fenced) => (fenced, None),
                Err(error) => (Vec::new(), Some(context.detail(&error))),
            };
            let fenced = fenced.into_iter().map(|owned| v1::OwnedPartition {
                topic: owned.topic,
                partition: owned.partition,
                epoch: owned.epoch,
            });
            let fenced = fenced.collect();
            Response::Committed(v1::MemberCommitted { request_id, fenced, error })
        }
        ToMember::Heartbeat { sequence } => Response::Heartbeat(v1::GroupHeartbeat { sequence }),
        ToMember::Removed(RemovalReason::Left) => return Err(None),
        ToMember::Removed(RemovalReason::SessionExpired) => {
            return Err(Some(fenced("SILENT", "it sent no heartbeat within its session timeout")));
        }
        ToMember::Removed(RemovalReason::ProgressTimedOut) => {
            return Err(Some(fenced("STUCK", "it held partitions without progress for too long")));
        }
        ToMember::Removed(RemovalReason::Replaced) => {
            return Err(Some(BrokerError::member_replaced()));
        }
    })
}

fn fenced(cause: &'static str, why: &'static str) -> BrokerError {
    BrokerError::MemberFenced { cause, why }
}

fn owned(it: v1::OwnedPartition) -> OwnedPartition {
    OwnedPartition { topic: it.topic, partition: it.partition, epoch: it.epoch }
}
