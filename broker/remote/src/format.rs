//! The names and formats of what tiered storage keeps in a store.
//!
//! A [`Manifest`] lists a partition's objects, each with the checksum of its [`ObjectIndex`]. The
//! index has a checksum for each [`Block`] of batches. So any block can be verified without the rest
//! of its object, and cannot be mistaken for part of another object.
//!
//! Numbers are big-endian and of fixed width, so decoding allocates memory in proportion to its
//! input. Checksums are CRC-32.

mod claims;
mod codec;
mod index;
mod manifest;
mod names;
mod object;
mod superseded;
#[cfg(test)]
mod tests;

pub use claims::{CLAIMS_DIRECTORY, Challenge, Claim, claims_directory};
pub use index::{Aborted, Block, EpochStart, ObjectIndex};
pub use manifest::{ListedObject, Manifest, OBJECTS_MAX};
pub use names::{Kind, Name, partition_directory, topic_directory};
pub use object::{Batch, OBJECT_BYTES_MAX, Object, ObjectBuilder};
pub use superseded::Superseded;

/// Why bytes are not a valid manifest or object.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// The bytes have changed since they were written.
    #[error("its checksum does not match")]
    Checksum,
    /// A later version of the broker wrote them.
    #[error("it has format version {0}, which this version cannot read")]
    Version(u8),
    /// They violate the format.
    #[error("it is malformed: {0}")]
    Malformed(&'static str),
}

impl From<bytes::TryGetError> for FormatError {
    fn from(_: bytes::TryGetError) -> Self {
        Self::Malformed("a field is truncated")
    }
}

fn require(holds: bool, violation: &'static str) -> Result<(), FormatError> {
    if holds { Ok(()) } else { Err(FormatError::Malformed(violation)) }
}
