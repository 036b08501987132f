//! The isolation level of a read, and the request header that selects it.

/// The header of `ConsumerService` calls. Without it, a read is [`Isolation::Committed`].
pub const HEADER: &str = "highwater-isolation";

/// Which records of transactions a read returns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// Omits aborted records, and stops at the first record of the oldest open transaction.
    #[default]
    Committed,
    /// Also returns the records of open and aborted transactions.
    Uncommitted,
}

impl Isolation {
    /// Returns the value of [`HEADER`] for this level.
    pub const fn header_value(self) -> &'static str {
        match self {
            Self::Committed => "committed",
            Self::Uncommitted => "uncommitted",
        }
    }

    /// Parses a value of [`HEADER`].
    pub fn from_header_value(value: &[u8]) -> Option<Self> {
        let levels = [Self::Committed, Self::Uncommitted];
        levels.into_iter().find(|level| level.header_value().as_bytes() == value)
    }
}
