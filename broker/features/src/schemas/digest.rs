//! The hashes that identify a schema's contents.

use bytes::Bytes;
use highwater_wire::schema::Guid;
use ring::digest::{Context, SHA256};

/// The first 16 bytes of a SHA-256 hash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Digest(pub(super) [u8; 16]);

impl Digest {
    /// Hashes a list of byte strings. Their boundaries count.
    pub(super) fn of<T: AsRef<[u8]>>(parts: impl IntoIterator<Item = T>) -> Self {
        let mut context = Context::new(&SHA256);
        for part in parts {
            context.update(&(part.as_ref().len() as u64).to_be_bytes());
            context.update(part.as_ref());
        }
        Self::from_bytes(context.finish().as_ref())
    }

    /// Takes the first 16 bytes. Fewer give zeros, which no hash equals.
    pub(super) fn from_bytes(bytes: &[u8]) -> Self {
        Self(bytes.first_chunk().copied().unwrap_or_default())
    }

    pub(super) fn to_bytes(self) -> Bytes {
        Bytes::copy_from_slice(&self.0)
    }

    pub(super) fn to_guid(self) -> Guid {
        Guid(self.0)
    }
}
