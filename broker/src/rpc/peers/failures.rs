//! Classifies failed calls to other nodes as rejected or unreachable.

use tonic::Status;
use tonic_types::StatusExt;

use crate::cluster::peer::PeerError;
use crate::rpc::status::DOMAIN;

/// Converts a status. One without Highwater's error details came from the transport.
pub(in crate::rpc) fn peer_error(address: &str, status: &Status) -> PeerError {
    match status.get_details_error_info() {
        Some(info) if info.domain == DOMAIN => PeerError::Refused {
            address: address.to_owned(),
            reason: info.reason,
            message: status.message().to_owned(),
            metadata: info.metadata.into_iter().collect(),
        },
        _ => {
            PeerError::Unreachable { address: address.to_owned(), why: status.message().to_owned() }
        }
    }
}

/// Whether a call certainly did not arrive: there was no connection to send it on.
pub(super) fn was_not_sent(status: &Status) -> bool {
    let mut causes = std::iter::successors(std::error::Error::source(status), |it| it.source());
    causes.any(|cause| cause.is::<tonic::ConnectError>())
}
