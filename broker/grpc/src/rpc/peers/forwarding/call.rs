//! Copies the frames of a forwarded call, and translates the ways in which either side can fail.

use std::sync::Arc;
use std::time::Duration;

use futures::stream;
use http::{HeaderMap, HeaderValue};
use http_body::{Body as _, Frame};
use http_body_util::{BodyExt, StreamBody};
use tokio::sync::watch;
use tonic::Status;
use tonic::body::Body;

use super::{SILENT_TRAILER, not_forwarded};
use crate::cluster::NodeId;
use crate::env::Tasks;
use crate::net::{ConnectionPermit, wait_until_set};
use crate::rpc::peers::failures::was_not_sent;
use crate::rpc::silence::SilenceTimer;

/// How long the stream of a silent client stays open, so that [`SILENT_TRAILER`] arrives before the
/// reset.
const SILENT_LINGER: Duration = Duration::from_secs(1);

/// The state of one forwarded call.
pub(super) struct ForwardedCall {
    pub(super) node: NodeId,
    /// The timer of the client's connection.
    pub(super) silence: SilenceTimer,
    /// Ends the response when it is set.
    pub(super) ending: watch::Receiver<bool>,
    pub(super) tasks: Tasks,
    /// Counts the connection to the target for as long as this call keeps it open.
    pub(super) _permit: Option<Arc<ConnectionPermit>>,
}

/// A response that is being relayed.
struct ForwardedResponse {
    call: ForwardedCall,
    body: Body,
}

impl ForwardedCall {
    /// Relays a request stream. The target cannot see the client's connection, but treats a silent
    /// client differently from one that disconnected, so a trailer reports the silence.
    pub(super) fn request_body(&self, body: Body) -> Body {
        let frames = stream::unfold(Some((body, self.silence.clone())), |state| async move {
            let (mut body, silence) = state?;
            match body.frame().await {
                Some(Ok(frame)) if frame.is_data() => Some((Ok(frame), Some((body, silence)))),
                _ if !body.is_end_stream() && silence.is_silent() => {
                    let mut trailers = HeaderMap::new();
                    trailers.insert(SILENT_TRAILER, HeaderValue::from_static("1"));
                    Some((Ok(Frame::trailers(trailers)), None))
                }
                Some(Err(status)) => Some((Err(status), None)),
                // A gRPC request has no trailers.
                Some(Ok(_)) | None => None,
            }
        });
        Body::new(StreamBody::new(frames))
    }

    /// Returns the status of a call that got no response.
    pub(super) fn failure(&self, error: tonic::transport::Error) -> Status {
        let status = Status::from_error(error.into());
        match was_not_sent(&status) {
            true => not_forwarded(self.node, status.message()),
            false => interrupted(self.node, status.message()),
        }
    }

    /// Relays a response. If the target fails or this node stops, it ends with a retriable status
    /// instead of a reset.
    pub(super) fn response_body(self, body: Body) -> Body {
        let response = ForwardedResponse { call: self, body };
        let frames = stream::unfold(Some(response), |response| async move {
            let mut response = response?;
            let ForwardedResponse { call: ForwardedCall { node, ending, .. }, body } =
                &mut response;
            let node = *node;
            let frame = tokio::select! {
                frame = body.frame() => frame?.map_err(|status| interrupted(node, status.message())),
                () = wait_until_set(ending) => Err(interrupted(node, "the forwarding node is stopping")),
            };
            Some(match frame {
                Ok(frame) => (Ok(frame), Some(response)),
                Err(status) => {
                    let mut trailers = HeaderMap::new();
                    (status.add_header(&mut trailers).map(|()| Frame::trailers(trailers)), None)
                }
            })
        });
        Body::new(StreamBody::new(frames))
    }
}

impl Drop for ForwardedResponse {
    fn drop(&mut self) {
        if !self.body.is_end_stream() && self.call.silence.is_silent() {
            let body = std::mem::take(&mut self.body);
            self.call.tasks.spawn(async move {
                tokio::time::sleep(SILENT_LINGER).await;
                drop(body);
            });
        }
    }
}

/// Builds the status for a call that may have taken effect. It has no error details, so clients
/// treat it as a lost connection.
fn interrupted(node: NodeId, why: &str) -> Status {
    Status::unavailable(format!("the call to node {node} was interrupted: {why}"))
}
