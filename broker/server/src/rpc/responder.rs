//! Identifies this node to the clients that ask, and rejects calls that are meant for another
//! cluster. [`highwater_proto::responder`] describes the headers.

use highwater_proto::responder::{self, ANY_CLUSTER, EXPECTED_CLUSTER_HEADER};
use http::{HeaderMap, HeaderValue};

use super::listener_context::ListenerContext;
use crate::error::BrokerError;

/// Returns the value of the responder header, if the request asks for it.
pub(super) fn identify(
    context: &ListenerContext,
    request: &HeaderMap,
) -> Result<Option<HeaderValue>, BrokerError> {
    let Some(expected) = request.get(EXPECTED_CLUSTER_HEADER) else { return Ok(None) };
    let cluster = context.service.cluster().cluster_id();
    if expected != ANY_CLUSTER && expected != cluster.as_str() {
        let why = "the broker at this advertised address is not a member of the client's cluster; \
                   check listen.advertise";
        return Err(BrokerError::NotReady { why: why.into() });
    }
    Ok(HeaderValue::try_from(responder::encode(context.service.cluster().node_id(), &cluster)).ok())
}
