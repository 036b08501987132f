//! Identifies this node to the clients that ask, and rejects calls that are meant for another
//! cluster. [`highwater_wire::responder`] describes the headers.

use highwater_wire::responder::{self, ANY_CLUSTER, EXPECTED_CLUSTER_HEADER};
use http::{HeaderMap, HeaderValue};

use crate::error::BrokerError;
use crate::service::Service;

/// The callers that may learn this node's identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disclosure {
    /// The request does not ask for it.
    Never,
    /// The request accepts any cluster, so it must be authenticated first.
    IfAuthenticated,
    /// The request names this cluster, so even an error may confirm that.
    Always,
}

/// Fails if the request is meant for another cluster.
pub(super) fn check_cluster(
    service: &Service,
    request: &HeaderMap,
) -> Result<Disclosure, BrokerError> {
    let Some(expected) = request.get(EXPECTED_CLUSTER_HEADER) else { return Ok(Disclosure::Never) };
    if expected == ANY_CLUSTER {
        return Ok(Disclosure::IfAuthenticated);
    }
    let expected = expected.to_str().unwrap_or_default();
    let expected = responder::decode(expected).map_or(expected, |(_, cluster)| cluster);
    let why = match service.cluster().cluster_id().as_str() {
        "" => "the broker at this address has not joined a cluster yet",
        own if own == expected => return Ok(Disclosure::Always),
        _ => "the broker at this address belongs to another cluster",
    };
    Err(BrokerError::NotReady { why: why.into() })
}

/// Returns the value of the responder header.
pub(super) fn identity(service: &Service) -> Option<HeaderValue> {
    let cluster = service.cluster();
    HeaderValue::try_from(responder::encode(cluster.node_id(), &cluster.cluster_id())).ok()
}
