//! [`Store`] for Amazon S3 and compatible servers, on the `object_store` crate.

mod builder;
mod clock_skew;
mod errors;
#[cfg(test)]
mod tests;
mod transport;

use std::fmt;
use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{FutureExt, TryStreamExt};
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutMode, UpdateVersion};

use crate::store::key_prefix;
use crate::{ETag, ErrorKind, ObjectInfo, Operation, Store, StoreConfig, StoreError, StoreUrl};

pub(crate) struct S3Store {
    client: AmazonS3,
    url: StoreUrl,
    /// Empty, or ends with a slash.
    prefix: String,
}

impl S3Store {
    pub(crate) fn new(
        config: &StoreConfig,
        bucket: &str,
        prefix: &str,
    ) -> Result<Self, StoreError> {
        let client = builder::client(config, bucket)?;
        Ok(Self { client, url: config.url.clone(), prefix: key_prefix(prefix) })
    }

    fn path(&self, key: &str) -> Result<Path, StoreError> {
        Path::parse(format!("{}{key}", self.prefix))
            .map_err(|_| StoreError::config(format!("{key:?} is not a valid object name")))
    }

    fn object_url(&self, key: &str) -> String {
        format!("{}/{key}", self.url)
    }

    async fn request<T>(
        &self,
        operation: Operation,
        key: &str,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, StoreError> {
        // The client caches them. Fetched separately, a 404 from the metadata service cannot be
        // mistaken for a missing object.
        self.client.credentials().get_credential().await.map_err(errors::no_machine_credentials)?;
        request.await.map_err(|error| errors::explain(operation, &self.object_url(key), &error))
    }

    async fn write(&self, key: &str, bytes: Bytes, mode: PutMode) -> Result<ETag, StoreError> {
        let (client, path) = (self.client.clone(), self.path(key)?);
        let mut put =
            async move { client.put_opts(&path, bytes.into(), mode.into()).await }.boxed();
        let request = async move {
            // The first poll hashes the whole payload, which would stall the thread's other tasks.
            match tokio::task::spawn_blocking(move || ((&mut put).now_or_never(), put)).await {
                Ok((Some(result), _)) => result,
                Ok((None, put)) => put.await,
                Err(error) => Err(error.into()),
            }
        };
        Ok(etag(self.request(Operation::Put, key, request).await?.e_tag.as_deref()))
    }
}

impl fmt::Debug for S3Store {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "S3Store({})", self.url)
    }
}

#[async_trait]
impl Store for S3Store {
    async fn put(&self, key: &str, bytes: Bytes) -> Result<ETag, StoreError> {
        self.write(key, bytes, PutMode::Overwrite).await
    }

    async fn put_if(
        &self,
        key: &str,
        bytes: Bytes,
        expected: Option<&ETag>,
    ) -> Result<ETag, StoreError> {
        let mode = expected.map_or(PutMode::Create, |ETag(tag)| {
            PutMode::Update(UpdateVersion { e_tag: Some(format!("\"{tag}\"")), version: None })
        });
        self.write(key, bytes, mode).await
    }

    async fn get_tagged(&self, key: &str) -> Result<(Bytes, ETag), StoreError> {
        let path = self.path(key)?;
        self.request(Operation::Get, key, async {
            let object = self.client.get(&path).await?;
            let etag = etag(object.meta.e_tag.as_deref());
            object.bytes().await.map(|bytes| (bytes, etag))
        })
        .await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        // HTTP cannot express an empty range.
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let path = self.path(key)?;
        let request = self.client.get_range(&path, range.clone());
        let bytes = self.request(Operation::Get, key, request).await?;
        if bytes.len() as u64 != range.end - range.start {
            return Err(StoreError::truncated(&self.object_url(key), range.end));
        }
        Ok(bytes)
    }

    async fn list(&self, directory: &str) -> Result<Vec<ObjectInfo>, StoreError> {
        let request =
            self.client.list(Some(&self.path(directory)?)).try_collect::<Vec<_>>().boxed();
        let listing = self.request(Operation::List, directory, request).await?;
        let below = key_prefix(directory);
        let objects = listing.into_iter().filter_map(|object| {
            let key = object.location.as_ref().strip_prefix(&self.prefix)?.to_owned();
            let etag = etag(object.e_tag.as_deref());
            // Web consoles create an empty object for the directory itself.
            key.starts_with(&below).then_some(ObjectInfo { key, size: object.size, etag })
        });
        let mut objects: Vec<_> = objects.collect();
        objects.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        Ok(objects)
    }

    async fn list_directories(&self, directory: &str) -> Result<Vec<String>, StoreError> {
        let path = self.path(directory)?;
        let request = self.client.list_with_delimiter(Some(&path));
        let paths = self.request(Operation::List, directory, request).await?.common_prefixes;
        let mut names: Vec<_> =
            paths.iter().filter_map(Path::filename).map(str::to_owned).collect();
        names.sort_unstable();
        Ok(names)
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        let path = self.path(key)?;
        match self.request(Operation::Delete, key, self.client.delete(&path)).await {
            Err(error) if error.kind == ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }
}

/// Removes a tag's quotes, which some servers omit from listings.
fn etag(tag: Option<&str>) -> ETag {
    ETag(tag.unwrap_or_default().trim_matches('"').to_owned())
}
