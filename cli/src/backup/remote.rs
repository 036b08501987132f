//! The CLI's client of an object store, configured by the usual `AWS_*` variables.

use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_remote::format::FormatError;
use highwater_remote::rebuild::{RebuildError, Rebuilt, Request, rebuild};
use highwater_remote::{Credentials, ETag, ErrorKind, Store, StoreConfig, StoreError};

use super::{Damage, ReadError};
use crate::args::{CredentialSource, StoreArgs};
use crate::failure::{Exit, Failure};
use crate::output::notice;

/// The number of small requests in flight.
pub(super) const CONCURRENT_REQUESTS: usize = 16;
/// About a minute in all, so that a restart of the store does not waste hours of copying.
const BACKOFF_SECONDS: &[u64] = &[1, 2, 4, 8, 16, 32];

/// A store and its URL.
#[derive(Clone)]
pub(crate) struct Remote {
    /// A command's first requests use this directly, so that a wrong endpoint fails at once.
    pub(super) store: Arc<dyn Store>,
    pub(super) url: String,
    /// The wait before each retry of a transfer.
    backoff_seconds: &'static [u64],
}

impl Remote {
    /// Validates the URL and the environment. Sends no request.
    pub(crate) fn open(url: &str, arguments: StoreArgs) -> Result<Self, Failure> {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let required = |name: &str| {
            variable(name).ok_or_else(|| {
                Failure::usage(format!("{name} is not set")).hint(
                    "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use this machine's role with --remote-credentials machine",
                )
            })
        };
        let invalid = |error: StoreError| Failure::usage(error.message);
        let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
        let config = StoreConfig {
            url: url.parse().map_err(invalid)?,
            endpoint: variable("AWS_ENDPOINT_URL_S3").or_else(|| variable("AWS_ENDPOINT_URL")),
            region: region.unwrap_or_else(|| "us-east-1".to_owned()),
            path_style: arguments.remote_path_style,
            credentials: match arguments.remote_credentials {
                CredentialSource::Machine => Credentials::Machine,
                CredentialSource::Keys => Credentials::Keys {
                    access_key_id: required("AWS_ACCESS_KEY_ID")?,
                    secret_access_key: required("AWS_SECRET_ACCESS_KEY")?,
                    session_token: variable("AWS_SESSION_TOKEN"),
                },
            },
            ca_file: variable("AWS_CA_BUNDLE").map(Into::into),
        };
        let store = config.open().map_err(invalid)?;
        Ok(Self { store, url: config.url.to_string(), backoff_seconds: BACKOFF_SECONDS })
    }

    #[cfg(test)]
    pub(super) fn in_memory(store: &highwater_remote::MemoryStore) -> Self {
        Self { store: Arc::new(store.clone()), url: "s3://test".to_owned(), backoff_seconds: &[] }
    }

    pub(crate) async fn rebuild_manifest(
        &self,
        request: &Request<'_>,
    ) -> Result<Rebuilt, RebuildError> {
        rebuild(&*self.store, request).await
    }

    pub(crate) async fn put(&self, key: &str, bytes: Bytes) -> Result<ETag, StoreError> {
        self.retry(|| self.store.put(key, bytes.clone())).await
    }

    pub(super) async fn get(&self, key: &str) -> Result<Bytes, ReadError> {
        self.retry(|| self.store.get(key)).await.map_err(|error| self.read_error(key, error))
    }

    pub(super) async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, ReadError> {
        let bytes = self.retry(|| self.store.get_range(key, range.clone())).await;
        bytes.map_err(|error| self.read_error(key, error))
    }

    /// Repeats a request while the store is unavailable.
    pub(super) async fn retry<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        request: impl Fn() -> F,
    ) -> Result<T, StoreError> {
        for &seconds in self.backoff_seconds {
            match request().await {
                Err(error) if error.kind == ErrorKind::Unavailable => {
                    notice(&format!("warning: {error}; retrying in {seconds} s"));
                }
                result => return result,
            }
            tokio::time::sleep(Duration::from_secs(seconds)).await;
        }
        request().await
    }

    pub(super) fn damage(&self, key: &str, problem: impl Display) -> Damage {
        Damage { file: format!("{}/{key}", self.url), problem: problem.to_string() }
    }

    /// Classifies an object of tiered storage that cannot be decoded.
    pub(super) fn format_error(&self, key: &str, error: FormatError) -> ReadError {
        match error {
            FormatError::Version(version) => {
                ReadError::newer_format(format!("{}/{key}", self.url), version.into())
            }
            FormatError::Checksum | FormatError::Malformed(_) => self.damage(key, error).into(),
        }
    }

    fn read_error(&self, key: &str, error: StoreError) -> ReadError {
        match error.kind {
            ErrorKind::NotFound => self.damage(key, "the file is missing").into(),
            ErrorKind::Corrupt => self.damage(key, "the file is truncated").into(),
            _ => error.into(),
        }
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        let exit = match error.kind {
            ErrorKind::Credentials | ErrorKind::Denied => Exit::NotAllowed,
            ErrorKind::NoBucket => Exit::NotFound,
            _ => Exit::Error,
        };
        Self::new(exit, error.message)
    }
}
