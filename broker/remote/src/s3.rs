//! [`Store`] for Amazon S3 and compatible servers, on the `object_store` crate.

mod builder;
mod clock_skew;
mod errors;
#[cfg(test)]
mod tests;
mod transport;
mod writes;

use std::fmt;
use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::try_join_all;
use futures::{FutureExt, TryStreamExt};
use object_store::aws::AmazonS3;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutMode};

use self::writes::{Quirks, retry_throttled};
use crate::store::key_prefix;
use crate::{ETag, ErrorKind, ObjectInfo, Operation, Store, StoreConfig, StoreError, StoreUrl};

/// The number of directories that are checked for objects concurrently.
const CONCURRENT_LISTINGS: usize = 16;

pub(crate) struct S3Store {
    client: AmazonS3,
    checksum_client: AmazonS3,
    quirks: Quirks,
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
        let (client, checksum_client) = builder::clients(config, bucket)?;
        let (url, prefix) = (config.url.clone(), key_prefix(prefix));
        Ok(Self { client, checksum_client, quirks: Quirks::default(), url, prefix })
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

    /// Whether a directory has objects. Stores also list directories that have only delete markers
    /// or other empty directories.
    async fn has_objects(&self, parent: &str, directory: &Path) -> Result<bool, StoreError> {
        let prefix = format!("{directory}/");
        let options = PaginatedListOptions { max_keys: Some(1), ..PaginatedListOptions::default() };
        let request = self.client.list_paginated(Some(&prefix), options);
        let page = self.request(Operation::List, parent, request).await?;
        if !page.result.objects.is_empty() {
            return Ok(true);
        }
        // A store may have counted a delete marker towards the page's size.
        let mut listing = self.client.list(Some(directory));
        Ok(self.request(Operation::List, parent, listing.try_next()).await?.is_some())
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
        match expected {
            Some(expected) => self.replace(key, bytes, expected).await,
            None => self.write(key, bytes, PutMode::Create).await,
        }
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
        let mut names = Vec::new();
        for paths in paths.chunks(CONCURRENT_LISTINGS) {
            let mut checks = Vec::new();
            for path in paths {
                checks.push(self.has_objects(directory, path));
            }
            let results = try_join_all(checks).await?;
            for (path, has_objects) in paths.iter().zip(results) {
                names.extend(path.filename().filter(|_| has_objects).map(str::to_owned));
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        let path = self.path(key)?;
        let request = retry_throttled(|| self.client.delete(&path).boxed());
        match self.request(Operation::Delete, key, request).await {
            Err(error) if error.kind == ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    fn warning(&self) -> Option<&'static str> {
        self.quirks.warning()
    }
}

/// Removes a tag's quotes, which some servers omit from listings.
fn etag(tag: Option<&str>) -> ETag {
    ETag(tag.unwrap_or_default().trim_matches('"').to_owned())
}
