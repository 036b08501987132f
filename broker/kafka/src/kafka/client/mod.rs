//! The Kafka client with which mirrors read their sources, whether Kafka or Highwater.
//!
//! Responses are untrusted: each has a timeout, and limits on its encoded and decoded size.

mod brokers;
mod connection;
mod failures;
mod fetch;
mod groups;
mod inventory;
mod requests;
mod responses;
mod sasl;
mod session;
#[cfg(test)]
mod tests;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use highwater_wire::internal::SourceInventory;
use highwater_wire::typed::excerpt;

use self::brokers::Brokers;
use self::connection::{CONNECT_TIMEOUT, Connection, Dialer};
use self::fetch::RecordConnection;
use self::groups::OffsetKind;
use super::wire::{ProtocolError, Reader};
use crate::config::{MirrorSource, MirrorsSection};
use crate::env::{Clock, Tasks};
use crate::mirrors::source::{
    BrokerId, FetchConnection, GroupOffset, InventoryPart, LogBound, SourceCall, SourceCluster,
    SourceError, SourceErrorKind, SourceGroup, SourceMetadata, SourceResult, SourceSetting,
    Sources, TopicPartition,
};
use crate::net::{CachingResolver, ConnectionLimiter};

/// The sources in this node's configuration.
#[derive(Debug)]
pub struct KafkaSources {
    sources: BTreeMap<String, MirrorSource>,
    limiter: Arc<ConnectionLimiter>,
    clock: Arc<dyn Clock>,
    tasks: Tasks,
}

impl KafkaSources {
    pub fn new(
        config: &MirrorsSection,
        limiter: Arc<ConnectionLimiter>,
        clock: Arc<dyn Clock>,
        tasks: Tasks,
    ) -> Self {
        Self { sources: config.sources.clone(), limiter, clock, tasks }
    }
}

impl Sources for KafkaSources {
    fn open(&self, name: &str, cluster_id: Option<&str>) -> SourceResult<Arc<dyn SourceCluster>> {
        let config = self.sources.get(name).cloned().ok_or_else(|| {
            let name = excerpt(name);
            let message = format!(
                "the source '{name}' is not configured: set mirrors.sources.{name}.servers on every node"
            );
            SourceError::new(SourceErrorKind::NotConfigured, message)
        })?;
        Ok(Arc::new(KafkaSource(Brokers::new(Dialer {
            config,
            cluster_id: cluster_id.map(str::to_owned),
            sockets: CachingResolver::default().connector(CONNECT_TIMEOUT),
            limiter: Arc::clone(&self.limiter),
            clock: Arc::clone(&self.clock),
            tasks: self.tasks.clone(),
        }))))
    }
}

struct KafkaSource(Brokers);

impl fmt::Debug for KafkaSource {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("KafkaSource").field(&self.0.dialer.config.servers).finish()
    }
}

impl SourceCluster for KafkaSource {
    fn metadata<'a>(&'a self, names: Option<&'a [String]>) -> SourceCall<'a, SourceMetadata> {
        Box::pin(topics::metadata(&self.0, names))
    }

    fn topic_configs<'a>(
        &'a self,
        names: &'a [String],
    ) -> SourceCall<'a, Vec<SourceResult<Vec<SourceSetting>>>> {
        Box::pin(topics::configs(&self.0, names))
    }

    fn list_offsets<'a>(
        &'a self,
        partitions: &'a [TopicPartition],
        bound: LogBound,
    ) -> SourceCall<'a, Vec<SourceResult<u64>>> {
        Box::pin(topics::list_offsets(&self.0, partitions, bound))
    }

    fn groups(&self) -> SourceCall<'_, BTreeMap<SourceGroup, bool>> {
        Box::pin(groups::list(&self.0))
    }

    fn queues(&self) -> SourceCall<'_, Vec<String>> {
        Box::pin(groups::queues(&self.0))
    }

    fn inventory(&self, part: InventoryPart) -> SourceCall<'_, Option<SourceInventory>> {
        Box::pin(inventory::read(&self.0, part))
    }

    fn committed_offsets<'a>(
        &'a self,
        names: &'a [String],
        require_stable: bool,
    ) -> SourceCall<'a, Vec<SourceResult<Vec<GroupOffset>>>> {
        Box::pin(groups::offsets(&self.0, names, OffsetKind::Committed { require_stable }))
    }

    fn stable_offsets<'a>(
        &'a self,
        names: &'a [String],
        topics: &'a BTreeSet<String>,
    ) -> SourceCall<'a, Vec<SourceResult<Vec<GroupOffset>>>> {
        Box::pin(groups::offsets(&self.0, names, OffsetKind::StableIn(topics)))
    }

    fn share_offsets<'a>(
        &'a self,
        names: &'a [String],
    ) -> SourceCall<'a, Vec<SourceResult<Vec<GroupOffset>>>> {
        Box::pin(groups::offsets(&self.0, names, OffsetKind::Share))
    }

    fn connect(&self, broker: BrokerId) -> SourceCall<'_, Box<dyn FetchConnection>> {
        Box::pin(async move {
            let address = self.0.address(broker)?;
            let connection = Connection::open(&self.0.dialer, &address).await?;
            Ok(Box::new(RecordConnection::new(connection)) as Box<dyn FetchConnection>)
        })
    }
}
