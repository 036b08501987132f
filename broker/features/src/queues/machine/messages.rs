//! What workers and operators send to a queue, and what they get back.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

/// Longer names of workers are shortened.
const NAME_BYTES_MAX: usize = 128;

/// A receiver of messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Worker {
    pub id: u64,
    pub kind: WorkerKind,
    /// For operators to read.
    pub name: Arc<str>,
    /// Distinguishes the worker's successive streams to this node.
    pub(super) stream_id: u64,
}

/// How a worker is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WorkerKind {
    /// By a stream. It reports its locks after reconnecting.
    Stream,
    /// By single requests, which have no common identity.
    Request,
    /// As a member of a share group.
    Member,
}

impl Worker {
    pub fn stream(id: u64, name: &str) -> Self {
        Self::new(id, WorkerKind::Stream, name)
    }

    pub fn request(name: &str) -> Self {
        Self::new(0, WorkerKind::Request, name)
    }

    pub fn member(member_id: &str) -> Self {
        Self::new(hash(member_id), WorkerKind::Member, member_id)
    }

    fn new(id: u64, kind: WorkerKind, name: &str) -> Self {
        Self { id, kind, name: Self::listed_name(name).into(), stream_id: 0 }
    }

    /// Returns the name under which a worker of this `name` is listed.
    pub fn listed_name(name: &str) -> &str {
        shortened(name, NAME_BYTES_MAX)
    }

    pub fn on_stream(self, stream_id: u64) -> Self {
        Self { stream_id, ..self }
    }

    pub fn has_stream(&self) -> bool {
        self.kind == WorkerKind::Stream
    }

    /// Returns whether both are known to be the same worker.
    pub(super) fn is(&self, other: &Self) -> bool {
        self.kind != WorkerKind::Request && (self.id, self.kind) == (other.id, other.kind)
    }
}

/// What decides whether a worker can take a message that must be kept apart from others.
#[derive(Clone, Copy, Debug)]
pub struct Availability {
    /// Whether it holds nothing in other partitions.
    pub is_idle: bool,
    /// Whether its response has nothing from other partitions.
    pub is_response_empty: bool,
    /// Whether it may get a failed message's last delivery now.
    pub accepts_last_delivery: bool,
    /// Whether it gets only what no other worker takes, because it may be frozen.
    pub is_last_resort: bool,
    /// How long its user allows for a job, apart from the queue's settings.
    pub job_max: Duration,
}

impl Availability {
    /// That of a worker that holds nothing.
    pub const IDLE: Self = Self {
        is_idle: true,
        is_response_empty: true,
        accepts_last_delivery: true,
        is_last_resort: false,
        job_max: Duration::ZERO,
    };
    /// That of a worker whose response has messages.
    pub const SERVED: Self = Self::IDLE.served();

    /// Returns that of the same worker once its response has messages.
    #[must_use]
    pub const fn served(self) -> Self {
        Self { is_idle: false, is_response_empty: false, ..self }
    }
}

/// What a worker holds, in the order in which that restricts its next delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Holding {
    Nothing,
    Messages,
    /// A message that may crash it, beside which it gets no other.
    MessageAlone,
}

/// Why a worker is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disconnect {
    /// It shut down. Its messages are released without counting a failure.
    Clean,
    /// Its stream broke. Its locks last for the grace period, unless it extends them. It then counts
    /// as lost, unless the streams of other workers broke at the same time.
    Broken,
    /// Its stream broke in the same way, but between two nodes, so none of its messages is the cause.
    NodeFailure,
    /// It stopped responding, and may still be working. Its locks last until they expire, and are
    /// stored, because it could not report them to a new leader.
    Silent,
    /// It cannot return. Each of its messages counts a lost worker.
    Lost,
}

/// Identifies one delivery of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    pub offset: u64,
    pub delivery_id: u64,
    pub generation: u64,
}

/// One action on some messages.
#[derive(Clone, Debug)]
pub struct Settlement {
    pub action: Action,
    pub receipts: Vec<Receipt>,
}

/// What a worker does with a message.
#[derive(Clone, Debug)]
pub enum Action {
    Acknowledge,
    /// The delivery failed. `delay` replaces the backoff.
    Retry {
        delay: Option<Duration>,
        reason: String,
    },
    /// The message can never be handled.
    Reject {
        reason: String,
    },
    /// Restarts the lock, and reports it to a new stream or leader.
    Extend,
    /// Gives up the lock without counting a failure.
    Release {
        delay: Duration,
    },
    /// The worker has stopped responding, which counts as a lost worker.
    Abandon {
        reason: String,
    },
    /// The worker's stream ends through no fault of its own. The lock lasts once more without a
    /// stream, and then ends without a failure.
    Suspend,
}

/// The result of an action on one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Done,
    /// The lock is lost.
    Stale,
    /// The lock is extended, but until the grace period ends another worker may have a better
    /// claim to it.
    Unconfirmed,
}

/// The messages that an operator retries or skips.
#[derive(Clone, Debug)]
pub enum Selection {
    Offsets(Vec<u64>),
    AllStuck,
}

/// Returns the longest prefix of `text` that has at most `bytes_max` bytes.
pub(super) fn shortened(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}

/// Returns a hash for leader memory. It may differ between versions.
pub(super) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
