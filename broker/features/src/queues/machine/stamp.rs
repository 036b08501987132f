//! The content of delivery IDs.
//!
//! A stream's locks are not stored, so a delivery ID carries what a later leader needs to judge a
//! worker's claim to one. From the highest bit, it has these fields, each of which wraps around:
//!
//! ```text
//! 16  the leader epoch
//!  6  the queue's number of resets
//!  8  the message's number of failures
//! 18  the leader's count of deliveries
//! 16  a checksum of the above, the partition, the queue, its generation and the offset
//! ```
//!
//! The checksum rejects a receipt that was mixed up or altered by mistake. It is not a secret.

/// A delivery ID without its checksum. Messages that are delivered together share it, unless their
/// failure counts differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stamp(pub(super) u64);

/// The values that a checksum covers, besides the stamp and the offset.
pub(super) type Scope = [u64; 3];

const CHECKSUM_BITS: u32 = 16;

/// The position and the width of a field.
type Field = (u32, u32);
const EPOCH: Field = (32, 16);
const RESETS: Field = (26, 6);
const FAILURES: Field = (18, 8);
const COUNTER: Field = (0, 18);

fn place((shift, bits): Field, value: u64) -> u64 {
    (value & ((1 << bits) - 1)) << shift
}

impl Stamp {
    pub(super) fn new(leader_epoch: u64, resets: u64, failures: u32, counter: u64) -> Self {
        let history = place(RESETS, resets) | place(FAILURES, failures.into());
        Self(place(EPOCH, leader_epoch) | history | place(COUNTER, counter))
    }

    /// Returns the stamp of a delivery ID, or `None` if the ID belongs to another message.
    pub(super) fn of(delivery_id: u64, scope: Scope, offset: u64) -> Option<Self> {
        let stamp = Self(delivery_id >> CHECKSUM_BITS);
        (stamp.delivery_id(scope, offset) == delivery_id).then_some(stamp)
    }

    pub(super) fn delivery_id(self, scope: Scope, offset: u64) -> u64 {
        // Every version must compute the same checksum, so this cannot be the standard hasher.
        let mix = |sum: u64, value: u64| {
            (sum.rotate_left(29) ^ value).wrapping_mul(0x9e37_79b9_7f4a_7c15)
        };
        let sum = scope.into_iter().chain([self.0, offset]).fold(1, mix);
        self.0 << CHECKSUM_BITS | sum >> (64 - CHECKSUM_BITS)
    }

    /// Returns whether the leader that issued `earlier` issued this stamp soon after it.
    pub(super) fn follows(self, earlier: Self) -> bool {
        let distance = place(COUNTER, self.0.wrapping_sub(earlier.0));
        self.has_epoch(earlier.0 >> EPOCH.0) && (1..1 << (COUNTER.1 - 1)).contains(&distance)
    }

    pub(super) fn has_epoch(self, leader_epoch: u64) -> bool {
        self.has(EPOCH, leader_epoch)
    }

    pub(super) fn has_resets(self, resets: u64) -> bool {
        self.has(RESETS, resets)
    }

    pub(super) fn has_failures(self, failures: u32) -> bool {
        self.has(FAILURES, failures.into())
    }

    fn has(self, field: Field, value: u64) -> bool {
        self.0 & place(field, u64::MAX) == place(field, value)
    }
}
