//! Writes that adapt to the store.
//!
//! A request first has the form that most stores accept. Only a rejection leads to another form,
//! which is remembered if it succeeds.

#[cfg(test)]
mod tests;

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{ObjectStore, PutMode, PutResult, UpdateVersion};

use super::{S3Store, errors, etag};
use crate::{ETag, ErrorKind, Operation, Store, StoreError};

/// Cloudflare R2 and Google Cloud Storage accept one write per second for each key. The client's
/// own retries can all fall within that second.
const THROTTLE_DELAY: Duration = Duration::from_millis(1_100);
const THROTTLE_RETRIES: usize = 2;

/// What the store's responses have revealed.
#[derive(Default)]
pub(super) struct Quirks {
    /// Amazon S3 requires a checksum header under Object Lock. Some other stores reject it.
    needs_checksum: AtomicBool,
    /// Ceph compares `If-Match` with the tag without its quotes.
    needs_unquoted_tag: AtomicBool,
    is_versioned: AtomicBool,
}

impl Quirks {
    pub(super) fn warning(&self) -> Option<&'static str> {
        self.is_versioned.load(Relaxed).then_some(
            "the bucket is versioned, so deleted and replaced objects keep using space unless a \
             lifecycle rule expires noncurrent versions and delete markers",
        )
    }
}

impl S3Store {
    pub(super) async fn write(
        &self,
        key: &str,
        bytes: Bytes,
        mode: PutMode,
    ) -> Result<ETag, StoreError> {
        let path = self.path(key)?;
        let request = self.put_with_checksum_if_needed(&path, &bytes, &mode);
        let written = self.request(Operation::Put, key, request).await?;
        // While versioning is suspended, the ID is "null".
        let is_versioned = written.version.is_some_and(|id| !matches!(id.as_str(), "" | "null"));
        self.quirks.is_versioned.store(is_versioned, Relaxed);
        Ok(etag(written.e_tag.as_deref()))
    }

    /// Writes an object only if it has the `expected` tag.
    pub(super) async fn replace(
        &self,
        key: &str,
        bytes: Bytes,
        expected: &ETag,
    ) -> Result<ETag, StoreError> {
        let if_match = |tag| PutMode::Update(UpdateVersion { e_tag: Some(tag), version: None });
        if !self.quirks.needs_unquoted_tag.load(Relaxed) {
            let quoted = if_match(format!("\"{}\"", expected.0));
            let conflict = match self.write(key, bytes.clone(), quoted).await {
                Err(error) if error.kind == ErrorKind::Conflict => error,
                result => return result,
            };
            // A store may ignore a malformed condition, so it gets one only after it has rejected
            // the correct tag.
            match self.get_tagged(key).await {
                Ok((_, current)) if current == *expected => {}
                Err(error) if error.kind != ErrorKind::NotFound => return Err(error),
                Ok(_) | Err(_) => return Err(conflict),
            }
        }
        let written = self.write(key, bytes, if_match(expected.0.clone())).await?;
        self.quirks.needs_unquoted_tag.store(true, Relaxed);
        Ok(written)
    }

    async fn put_with_checksum_if_needed(
        &self,
        path: &Path,
        bytes: &Bytes,
        mode: &PutMode,
    ) -> object_store::Result<PutResult> {
        if self.quirks.needs_checksum.load(Relaxed) {
            return put(&self.checksum_client, path, bytes, mode).await;
        }
        let rejection = match put(&self.client, path, bytes, mode).await {
            Err(error) if errors::is_bad_request(&error) => error,
            result => return result,
        };
        match put(&self.checksum_client, path, bytes, mode).await {
            Ok(written) => {
                self.quirks.needs_checksum.store(true, Relaxed);
                Ok(written)
            }
            Err(error) if errors::is_bad_request(&error) => Err(rejection),
            Err(error) => Err(error),
        }
    }
}

async fn put(
    client: &AmazonS3,
    path: &Path,
    bytes: &Bytes,
    mode: &PutMode,
) -> object_store::Result<PutResult> {
    retry_throttled(|| put_once(client.clone(), path.clone(), bytes.clone(), mode.clone())).await
}

async fn put_once(
    client: AmazonS3,
    path: Path,
    bytes: Bytes,
    mode: PutMode,
) -> object_store::Result<PutResult> {
    let mut put = async move { client.put_opts(&path, bytes.into(), mode.into()).await }.boxed();
    // The first poll hashes the whole payload, which would stall the thread's other tasks.
    match tokio::task::spawn_blocking(move || ((&mut put).now_or_never(), put)).await {
        Ok((Some(result), _)) => result,
        Ok((None, put)) => put.await,
        Err(error) => Err(error.into()),
    }
}

/// Repeats a write or a deletion while the store throttles it.
pub(super) async fn retry_throttled<T, F: Future<Output = object_store::Result<T>>>(
    request: impl Fn() -> F,
) -> object_store::Result<T> {
    for _ in 0..THROTTLE_RETRIES {
        match request().await {
            Err(error) if errors::is_throttled(&error) => {}
            result => return result,
        }
        tokio::time::sleep(THROTTLE_DELAY).await;
    }
    request().await
}
