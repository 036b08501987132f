//! The request header that names the transaction in which a `ProduceStream` publishes.

pub use crate::client_id::{decode, encode};

/// The header's name. Its value is percent-encoded UTF-8; see [`encode`]. A broker without
/// transactions ignores the header, but rejects the stream's batches for their attribute.
pub const HEADER: &str = "highwater-transaction";

/// The maximum size of a transaction's name, in bytes.
pub const NAME_BYTES_MAX: usize = 512;

/// The timeout of a transaction whose producer sets none, in milliseconds.
pub const TIMEOUT_MS_DEFAULT: u32 = 60_000;
