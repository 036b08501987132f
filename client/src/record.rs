//! The basic data types: a [`Record`] to publish, its [`Ack`], and the [`Event`] that consumers
//! receive.

use std::sync::Arc;

use bytes::Bytes;

pub use highwater_wire::batch::Compression;
use highwater_wire::batch::RecordView;
use highwater_wire::v1;

/// A key-value attribute of an event. Keys may repeat, and their order is preserved.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Header {
    /// The header's name.
    pub key: String,
    /// The header's value. `None` is distinct from an empty value.
    pub value: Option<Bytes>,
}

impl Header {
    /// Creates a header with a value.
    pub fn new(key: impl Into<String>, value: impl Into<Bytes>) -> Self {
        Self { key: key.into(), value: Some(value.into()) }
    }
}

/// One event to publish.
///
/// ```
/// use highwater_client::Record;
///
/// let record = Record::new("order placed").with_key("customer-7").with_header("source", "shop");
/// assert_eq!(record.key.as_deref(), Some(&b"customer-7"[..]));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Record {
    /// The key, which selects the partition. Without one, any partition is used.
    pub key: Option<Bytes>,
    /// The payload. `None` is a tombstone in compacted topics.
    pub value: Option<Bytes>,
    /// The headers.
    pub headers: Vec<Header>,
    /// The creation time in milliseconds since the Unix epoch. `None` means the time of sending.
    pub timestamp_ms: Option<i64>,
    /// An explicit partition, which overrides the key.
    pub partition: Option<u32>,
}

impl Record {
    /// Creates a record with only a value.
    pub fn new(value: impl Into<Bytes>) -> Self {
        Self { value: Some(value.into()), ..Self::default() }
    }

    /// Creates a record without a value, which deletes the key in a compacted topic.
    pub fn tombstone(key: impl Into<Bytes>) -> Self {
        Self { key: Some(key.into()), ..Self::default() }
    }

    /// Sets the key.
    pub fn with_key(mut self, key: impl Into<Bytes>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Appends a header.
    pub fn with_header(mut self, key: impl Into<String>, value: impl Into<Bytes>) -> Self {
        self.headers.push(Header::new(key, value));
        self
    }

    /// Sets the creation time, in milliseconds since the Unix epoch.
    pub fn with_timestamp_ms(mut self, timestamp_ms: i64) -> Self {
        self.timestamp_ms = Some(timestamp_ms);
        self
    }

    /// Sets the partition.
    pub fn with_partition(mut self, partition: u32) -> Self {
        self.partition = Some(partition);
        self
    }

    /// Returns the total size of the key, value and headers.
    pub fn payload_bytes(&self) -> usize {
        let headers = self
            .headers
            .iter()
            .map(|header| header.key.len() + header.value.as_ref().map_or(0, Bytes::len));
        self.key.as_ref().map_or(0, Bytes::len)
            + self.value.as_ref().map_or(0, Bytes::len)
            + headers.sum::<usize>()
    }
}

impl From<&Record> for Record {
    fn from(record: &Record) -> Self {
        record.clone()
    }
}

macro_rules! record_from_value {
    ($($value:ty),*) => {$(
        impl From<$value> for Record {
            fn from(value: $value) -> Self {
                Self::new(value)
            }
        }
    )*};
}
record_from_value!(Bytes, Vec<u8>, String);

impl From<&str> for Record {
    fn from(value: &str) -> Self {
        Self::new(Bytes::copy_from_slice(value.as_bytes()))
    }
}

impl From<&[u8]> for Record {
    fn from(value: &[u8]) -> Self {
        Self::new(Bytes::copy_from_slice(value))
    }
}

impl<K: Into<Bytes>, V: Into<Bytes>> From<(K, V)> for Record {
    fn from((key, value): (K, V)) -> Self {
        Self::new(value).with_key(key)
    }
}

/// How durable an event must be before it is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Acks {
    /// A majority of the replicas has fsynced the event. Only this level guarantees that an
    /// acknowledged event is never lost.
    #[default]
    QuorumFsync,
    /// A majority of the replicas holds the event, but may not have fsynced it.
    Quorum,
    /// The leader has appended the event, and its offset is provisional. With this level and with
    /// [`Acks::Quorum`], up to 32 MiB per partition may be acknowledged but not yet fsynced.
    /// Further acknowledgements wait for the disks.
    Leader,
}

impl From<Acks> for v1::Acks {
    fn from(acks: Acks) -> Self {
        match acks {
            Acks::QuorumFsync => Self::QuorumFsync,
            Acks::Quorum => Self::Quorum,
            Acks::Leader => Self::Leader,
        }
    }
}

impl From<v1::Acks> for Acks {
    fn from(acks: v1::Acks) -> Self {
        match acks {
            v1::Acks::Unspecified | v1::Acks::QuorumFsync => Self::QuorumFsync,
            v1::Acks::Quorum => Self::Quorum,
            v1::Acks::Leader => Self::Leader,
        }
    }
}

impl std::str::FromStr for Acks {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "quorum-fsync" => Ok(Self::QuorumFsync),
            "quorum" => Ok(Self::Quorum),
            "leader" => Ok(Self::Leader),
            _ => Err(format!(
                "'{text}' is not a valid acks level: use one of quorum-fsync, quorum, leader"
            )),
        }
    }
}

impl std::fmt::Display for Acks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::QuorumFsync => "quorum-fsync",
            Self::Quorum => "quorum",
            Self::Leader => "leader",
        })
    }
}

/// The acknowledgement of an event: where it is in the log, and how durable it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// The partition.
    pub partition: u32,
    /// The event's offset. Provisional with [`Acks::Leader`], and -1 in the handler of an
    /// [exactly-once worker](crate::worker::WorkerBuilder::exactly_once).
    pub offset: i64,
    /// The leader epoch in which the event was appended.
    pub epoch: u64,
    /// Whether an earlier attempt had already written the event. `offset` is then the original
    /// offset.
    pub duplicate: bool,
    /// The durability reached.
    pub reached: Acks,
    /// When the leader appended the event, in milliseconds since the Unix epoch.
    pub append_time_ms: i64,
}

/// A consumed event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: u32,
    /// The offset in the partition.
    pub offset: i64,
    /// The creation time in milliseconds since the Unix epoch.
    pub timestamp_ms: i64,
    /// The key, if it has one.
    pub key: Option<Bytes>,
    /// The payload. `None` is a tombstone.
    pub value: Option<Bytes>,
    /// The headers.
    pub headers: Vec<Header>,
}

impl Event {
    /// Converts a record of a stored batch.
    pub(crate) fn stored(topic: &Arc<str>, partition: u32, record: RecordView) -> Self {
        let header = |(key, value): (Bytes, Option<Bytes>)| Header {
            // Brokers accept only UTF-8 header keys.
            key: String::from_utf8_lossy(&key).into_owned(),
            value,
        };
        Self {
            topic: topic.clone(),
            partition,
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            key: record.key,
            value: record.value,
            headers: record.headers.into_iter().map(header).collect(),
        }
    }

    /// Converts a record that a broker has decoded.
    pub(crate) fn fetched(topic: &Arc<str>, partition: u32, record: v1::FetchedRecord) -> Self {
        Self {
            topic: topic.clone(),
            partition,
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            key: record.key,
            value: record.value,
            headers: record.headers.into_iter().map(Into::into).collect(),
        }
    }

    /// Returns the value as text, if it is UTF-8.
    pub fn value_str(&self) -> Option<&str> {
        self.value.as_deref().and_then(|value| std::str::from_utf8(value).ok())
    }

    /// Returns the key as text, if it is UTF-8.
    pub fn key_str(&self) -> Option<&str> {
        self.key.as_deref().and_then(|key| std::str::from_utf8(key).ok())
    }
}
