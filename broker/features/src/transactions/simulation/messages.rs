//! The requests and responses between simulated producers, coordinators and participants.

use std::rc::Rc;

use super::log_model::Payload;
use crate::error::BrokerError;
use crate::replica::simulation::Address;
use crate::replica::{Marker, ProducerEpoch};
use crate::transactions::machine::{Call, Enlist, Response};

#[derive(Clone, Debug)]
pub(super) enum Message {
    /// A request to the leader of `group`. A retry has the same ID.
    Request {
        id: u64,
        group: u64,
        body: Body,
    },
    Response {
        id: u64,
        result: Result<Reply, Rc<BrokerError>>,
    },
}

#[derive(Clone, Debug)]
pub(super) enum Body {
    Coordinate(Call),
    Write(Write),
    Marker(Marker),
    /// Takes over the input of the consumer group with this index, and requests its offset.
    FetchOffset(usize),
}

/// A transaction's batch of outputs or offsets.
#[derive(Clone, Debug)]
pub(super) struct Write {
    /// The index of the transactional ID.
    pub(super) name: usize,
    pub(super) producer: ProducerEpoch,
    pub(super) enlist: Enlist,
    pub(super) base_sequence: i32,
    /// Never empty.
    pub(super) records: Vec<Payload>,
    /// The ownership epoch at which an offset is committed. Without one, only the transactional ID
    /// fences a zombie.
    pub(super) ownership_epoch: Option<u64>,
    /// An injected fault: the leader stalls between the verification and the append.
    pub(super) is_slow: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Reply {
    Coordinator(Response),
    /// A batch or marker is committed. A group coordinator does not report the offset.
    Stored(Option<u64>),
    Fetched {
        offset: u64,
        ownership_epoch: u64,
    },
}

/// The sender and the ID of a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReplyTo {
    pub(super) to: Address,
    pub(super) id: u64,
}
