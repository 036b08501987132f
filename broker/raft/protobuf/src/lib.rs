//! A replacement for rust-protobuf with only the items that raft 0.7 uses (ADR 30).
//! The message types implement their own encoding.

/// A message that can be encoded and decoded.
pub trait Message {
    /// Returns the encoded size in bytes, which may be approximate.
    fn compute_size(&self) -> u32;

    /// Encodes the message.
    fn write_to_bytes(&self) -> Result<Vec<u8>, ProtobufError>;

    /// Reads fields from `bytes` into this message.
    fn merge_from_bytes(&mut self, bytes: &[u8]) -> Result<(), ProtobufError>;
}

/// An error from decoding an invalid message.
#[derive(Debug)]
pub struct ProtobufError(pub String);

impl std::fmt::Display for ProtobufError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for ProtobufError {}
