//! Forwards the calls of clients and of the admin socket to the node that they name (ADR 38).
//!
//! A call names its target in [`TARGET_NODE_KEY`]. It crosses the internal port as an opaque HTTP/2
//! stream, so every method works and flow control is end to end. The target never forwards it
//! again.
//!
//! On the internal port the two kinds of call have no marker in common:
//!
//! | from | marked by | runs as |
//! | --- | --- | --- |
//! | the admin socket | [`TARGET_NODE_KEY`] | an administrator |
//! | a client listener | a path prefix, and the header of [`identity`] | the client |
//!
//! A node that knows only the first kind finds no method at the path of the second.

mod call;
mod entry;
mod identity;
mod target;

use highwater_wire::admin_socket::TARGET_NODE_KEY;
use http::HeaderMap;
use tonic::Status;

use crate::cluster::NodeId;
use crate::error::BrokerError;
use crate::rpc::status;

/// Precedes the path of a client's call on the internal port.
const CLIENT_PATH_PREFIX: &str = "/forwarded";

/// The request trailer that reports that the client has stopped responding to keepalives.
const SILENT_TRAILER: &str = "highwater-client-silent";

fn target_node(headers: &HeaderMap) -> Result<Option<NodeId>, Status> {
    let Some(value) = headers.get(TARGET_NODE_KEY) else { return Ok(None) };
    let node = value.to_str().ok().and_then(|text| text.parse().ok());
    node.map(Some).ok_or_else(|| {
        let (field, why) = (TARGET_NODE_KEY.to_owned(), "must be a node ID".to_owned());
        to_status(&BrokerError::InvalidArgument { field, why })
    })
}

/// Builds the status for a call that did not run on `node`, and so had no effect.
fn not_forwarded(node: NodeId, why: &str) -> Status {
    let why = format!("cannot forward the call to node {node}: {why}");
    to_status(&BrokerError::NotReady { why })
}

fn to_status(error: &BrokerError) -> Status {
    status::status(error, &|_| None)
}
