//! Converts between the coordinator's types and the messages between nodes.

use highwater_wire::internal::call_transaction_coordinator_response::Response as PeerResponse;
use highwater_wire::{internal, v1};

use super::machine::Response;
use crate::cluster::GroupId;
use crate::error::{BrokerError, TransactionErrorKind};
use crate::replica::{Marker, Outcome, ProducerEpoch};

/// Converts a request's required producer.
pub fn required_producer(
    producer: Option<v1::TransactionProducer>,
) -> Result<ProducerEpoch, BrokerError> {
    let missing =
        || BrokerError::InvalidArgument { field: "producer".into(), why: "is missing".into() };
    producer.ok_or_else(missing)?.try_into()
}

pub(super) fn markers_request(
    marker: Marker,
    participants: Vec<GroupId>,
) -> internal::WriteMarkersRequest {
    internal::WriteMarkersRequest {
        participants,
        producer: Some(marker.producer.into()),
        commit: marker.outcome == Outcome::Commit,
        coordinator_epoch: marker.coordinator_epoch,
        transaction_number: marker.transaction_number,
    }
}

pub(super) fn marker_of(request: &internal::WriteMarkersRequest) -> Result<Marker, BrokerError> {
    Ok(Marker {
        producer: required_producer(request.producer)?,
        outcome: Outcome::from_is_commit(request.commit),
        coordinator_epoch: request.coordinator_epoch,
        transaction_number: request.transaction_number,
    })
}

pub(super) fn peer_response(response: Response) -> Result<PeerResponse, BrokerError> {
    match response {
        Response::Producer(producer) => Ok(PeerResponse::Producer(producer.into())),
        Response::Enlisted { transaction_number } => {
            Ok(PeerResponse::TransactionNumber(transaction_number))
        }
        Response::Aborted { was_open } => Ok(PeerResponse::WasOpen(was_open)),
        Response::NeedsProducerId => Err(unexpected(&response)),
    }
}

/// Turns a transaction's error into a response, so that the other node gets its kind. Returns other
/// errors unchanged.
pub(super) fn encode_failure(error: BrokerError) -> Result<PeerResponse, BrokerError> {
    let BrokerError::Transaction { kind, why } = error else { return Err(error) };
    let position = (0..).zip(TransactionErrorKind::ALL).find(|(_, it)| *it == kind);
    let kind = position.map_or(u32::MAX, |(position, _)| position);
    Ok(PeerResponse::Failure(internal::TransactionFailure { kind, why }))
}

pub(super) fn decode_failure(failure: internal::TransactionFailure) -> BrokerError {
    let kind = TransactionErrorKind::ALL.get(failure.kind as usize);
    kind.unwrap_or(&TransactionErrorKind::CoordinatorUnavailable).error(failure.why)
}

pub fn unexpected(response: &impl std::fmt::Debug) -> BrokerError {
    BrokerError::Internal(format!(
        "unexpected response from a transaction coordinator: {response:?}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_failure_survives_forwarding() {
        for kind in TransactionErrorKind::ALL {
            let Ok(PeerResponse::Failure(failure)) = encode_failure(kind.error("why")) else {
                panic!("{kind:?} is not encoded");
            };
            let decoded = decode_failure(failure);
            assert_eq!(TransactionErrorKind::from_error(&decoded), Some(kind));
            assert_eq!(decoded.to_string(), "why");
        }
    }
}
