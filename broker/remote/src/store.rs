//! The interface of an object store, and its errors.

use std::fmt::Debug;
use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;

/// The objects under one prefix of a bucket. Keys are relative to that prefix.
///
/// Writes are atomic, and reads and listings see every completed write. **A write that fails or is
/// cancelled may still take effect**, even later.
#[async_trait]
pub trait Store: Debug + Send + Sync {
    /// Creates or replaces an object.
    async fn put(&self, key: &str, bytes: Bytes) -> Result<ETag, StoreError>;

    /// Writes an object only if it has the `expected` tag, or with `None`, only if it is missing.
    ///
    /// Otherwise it fails with [`ErrorKind::Conflict`]. A request that is retried after a lost
    /// response conflicts with its own first attempt, so read the object to learn the outcome.
    async fn put_if(
        &self,
        key: &str,
        bytes: Bytes,
        expected: Option<&ETag>,
    ) -> Result<ETag, StoreError>;

    /// Reads a whole object.
    async fn get(&self, key: &str) -> Result<Bytes, StoreError> {
        Ok(self.get_tagged(key).await?.0)
    }

    /// Reads a whole object and its tag.
    async fn get_tagged(&self, key: &str) -> Result<(Bytes, ETag), StoreError>;

    /// Reads exactly these bytes. A shorter object is [`ErrorKind::Corrupt`].
    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError>;

    /// Lists the objects at any depth below a directory, in key order. `""` is the root.
    async fn list(&self, directory: &str) -> Result<Vec<ObjectInfo>, StoreError>;

    /// Lists the names of the directories directly below a directory, in order. A directory exists
    /// only while it has objects.
    async fn list_directories(&self, directory: &str) -> Result<Vec<String>, StoreError>;

    /// Deletes an object. Succeeds if it is missing.
    async fn delete(&self, key: &str) -> Result<(), StoreError>;

    /// Returns advice about the bucket's settings, as far as earlier writes have revealed them.
    fn warning(&self) -> Option<&'static str> {
        None
    }
}

/// An entity tag, without quotes. It changes with an object's content, but **equal content can have
/// an equal tag**.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ETag(pub String);

/// An entry of a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectInfo {
    /// The key, relative to the store's prefix.
    pub key: String,
    /// The size in bytes.
    pub size: u64,
    /// The tag of the current content.
    pub etag: ETag,
}

/// The cause of a [`StoreError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The object does not exist.
    NotFound,
    /// The condition of a write does not hold.
    Conflict,
    /// The credentials are missing, wrong or expired.
    Credentials,
    /// The credentials lack a permission, or a retention rule protects the object.
    Denied,
    /// The bucket does not exist.
    NoBucket,
    /// The store is unreachable, overloaded or failing.
    Unavailable,
    /// The object does not have the expected content.
    Corrupt,
    /// A setting is invalid, or does not match the store.
    Config,
}

/// A failure to open or use a store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct StoreError {
    /// The cause.
    pub kind: ErrorKind,
    /// What failed and what to do. It never contains a secret.
    pub message: String,
}

impl StoreError {
    /// Returns an error of this kind.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    pub(crate) fn config(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Config, message)
    }

    pub(crate) fn truncated(object: &str, expected_bytes: u64) -> Self {
        Self::new(ErrorKind::Corrupt, format!("{object} has fewer than {expected_bytes} bytes"))
    }
}

/// Returns the text that starts every key below a directory.
pub(crate) fn key_prefix(directory: &str) -> String {
    match directory.trim_end_matches('/') {
        "" => String::new(),
        directory => format!("{directory}/"),
    }
}
