//! Classifies failed calls to other nodes as rejected or unreachable.

use std::error::Error;
use std::io;

use tokio_rustls::rustls;
use tonic::Status;
use tonic_types::StatusExt;

use crate::cluster::peer::PeerError;
use crate::error::Reason;
use crate::rpc::status::DOMAIN;

/// Converts a status. One without Highwater's error details came from the transport.
pub(in crate::rpc) fn peer_error(address: &str, status: &Status) -> PeerError {
    match status.get_details_error_info() {
        Some(info) if info.domain == DOMAIN => PeerError::Refused {
            address: address.to_owned(),
            reason: Reason::from_wire(&info.reason),
            message: status.message().to_owned(),
            metadata: info.metadata.into_iter().collect(),
        },
        _ => {
            PeerError::Unreachable { address: address.to_owned(), why: status.message().to_owned() }
        }
    }
}

/// Whether a call certainly did not arrive: there was no connection to send it on, or hyper
/// cancelled it in its queue because the other node had sent GOAWAY.
pub(super) fn was_not_sent(status: &Status) -> bool {
    chain(status).any(|cause| {
        cause.is::<tonic::ConnectError>()
            || cause.downcast_ref::<hyper::Error>().is_some_and(hyper::Error::is_canceled)
    })
}

/// Returns the TLS error that caused a failure, if any.
pub(super) fn tls_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    // `io::Error::source` skips the error that it wraps.
    chain(error).find_map(|cause| cause.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref())
}

/// Formats an error with its causes. On its own, tonic's error is just "transport error".
pub(super) fn format_with_causes(error: &(dyn Error + 'static)) -> String {
    let mut texts: Vec<String> = chain(error).map(|cause| cause.to_string()).collect();
    texts.dedup();
    texts.join(": ")
}

fn chain<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&cause| cause.source())
}
