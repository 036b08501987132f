//! Connects the local replicas to the remote store, for reading.

use std::sync::Arc;

use highwater_remote::Store;
use highwater_remote::format::partition_directory;

use super::{GroupId, Node};
use crate::replica::{Downloader, DownloaderConfig};

impl Node {
    /// Lets the replicas read their remote records from `store` until the node stops, with up to
    /// `cache_bytes` of files in the data directory. Call it at most once.
    pub fn start_remote_reads(&self, store: Arc<dyn Store>, cache_bytes: u64) {
        let (deps, views) = (&self.inner.deps, self.watch_shared_view());
        let directory_of = move |group: GroupId| {
            let view = Arc::clone(&views.borrow());
            let (topic, partition, _) = view.topics.locate(group)?;
            Some(partition_directory(&view.cluster_id, &topic.id, partition))
        };
        self.engine().set_downloader(Downloader::start(DownloaderConfig {
            store,
            directory_of: Box::new(directory_of),
            disk: Arc::clone(&deps.disk),
            data_dir: self.inner.config.data_dir.clone(),
            cache_bytes,
            clock: Arc::clone(&deps.clock),
            metrics: Arc::clone(&deps.metrics),
            tasks: deps.tasks.clone(),
            stopped: self.inner.cancel.clone(),
        }));
    }
}
