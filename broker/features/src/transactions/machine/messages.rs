//! The coordinator's requests, responses and output.

use bytes::Bytes;

use crate::cluster::GroupId;
use crate::error::BrokerError;
use crate::replica::{Marker, Outcome, ProducerEpoch};

/// A request about one transactional ID.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) name: String,
    pub(crate) request: Request,
    /// An unused producer ID, after [`Response::NeedsProducerId`].
    pub(crate) spare_producer_id: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Takes over the ID. With `current`, the producer continues under a new epoch, unless another
    /// has taken over (KIP-360). The response is `Producer`.
    Initialize { timeout_ms: u32, current: Option<ProducerEpoch> },
    /// Adds partitions to the transaction, or verifies them. The response is `Enlisted`.
    Enlist {
        producer: ProducerEpoch,
        participants: Vec<GroupId>,
        mode: Enlist,
        /// The index of the metadata in which the sender found the partitions.
        metadata_index: u64,
    },
    /// Ends the transaction for its producer. The response is `Producer`.
    End { producer: ProducerEpoch, outcome: Outcome, protocol: Protocol },
    /// Aborts the ongoing transaction if it matches the fields that are set. The response is
    /// `Aborted`.
    Abort { producer: Option<ProducerEpoch>, started_at_ms: Option<i64> },
}

/// What to do about a partition that is not in the transaction yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Enlist {
    /// Add it, and start a transaction if none is ongoing.
    Add,
    /// Fail. A TV1 batch must not add its partition, because a late one would start a transaction
    /// that its producer never ends.
    VerifyOnly,
}

/// The rules by which a request ends a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// Kafka's first protocol: the producer keeps its epoch.
    Tv1,
    /// KIP-890: every transaction has its own epoch.
    Tv2,
    /// Like TV2, but the response waits for the markers, and an empty transaction may commit.
    Native,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Response {
    /// The producer for the next transaction.
    Producer(ProducerEpoch),
    /// The partitions take part in this transaction.
    Enlisted {
        transaction_number: u64,
    },
    Aborted {
        was_open: bool,
    },
    /// Nothing has changed. Repeat the request with a `spare_producer_id`.
    NeedsProducerId,
}

/// A marker to deliver to every participant, however long that takes.
#[derive(Clone, Debug)]
pub(crate) struct MarkerOrder {
    pub(crate) name: String,
    pub(crate) marker: Marker,
    pub(crate) participants: Vec<GroupId>,
    /// A participant that metadata from this index on lacks has been deleted.
    pub(crate) metadata_index: u64,
}

/// Why a transaction was decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    Committed,
    Aborted,
    TimedOut,
}

/// The result of one iteration. Everything else must wait until the records are committed.
#[derive(Debug)]
pub(crate) struct Output<T> {
    /// Keys and values. A record without a value deletes its key.
    pub(crate) records: Vec<(Bytes, Option<Bytes>)>,
    pub(crate) responses: Vec<(T, Result<Response, BrokerError>)>,
    pub(crate) markers: Vec<MarkerOrder>,
    /// The transactions that were decided, by name.
    pub(crate) endings: Vec<(String, Ending)>,
}

impl<T> Default for Output<T> {
    fn default() -> Self {
        Self {
            records: Vec::new(),
            responses: Vec::new(),
            markers: Vec::new(),
            endings: Vec::new(),
        }
    }
}
