//! The operator's command that makes this cluster the owner, and the count of what it deletes.

use std::collections::BTreeMap;
use std::ops::Range;

use futures::stream::{self, StreamExt, TryStreamExt};
use highwater_remote::format::{Kind, Manifest, Name, topic_directory};
use highwater_wire::v1;

use super::keeper::{Intent, Standing};
use super::{LISTING_AGE_MAX, NodeClaimHost};
use crate::cluster::Node;
use crate::error::BrokerError;
use crate::tiering::policy::{Mode, Policy};
use crate::tiering::{Shared, Tiering, TieringError};

/// The most steps of one take-over. It needs two, unless other claims intervene.
const STEPS_MAX: usize = 8;
/// The most partitions that are counted at once.
const COUNTS_MAX: usize = 8;

/// What this cluster uses of a partition's objects.
#[derive(Clone, Debug, Default)]
struct Used {
    offsets: Range<u64>,
    bytes: u64,
}

/// What it does not use.
#[derive(Default)]
struct Unused {
    /// The topic's name in the newest manifest.
    topic: String,
    events: u64,
    bytes: u64,
}

impl Tiering {
    /// Whether this node's store lacks the claim that its cluster has written.
    pub async fn lacks_claim(&self) -> Result<bool, BrokerError> {
        Ok(self.store_for_take_over()?.observe().await? == Standing::Missing)
    }

    /// Counts the objects that this cluster would delete as their owner. `partitions` is what
    /// the leaders of tiered partitions report.
    pub async fn plan_take_over(
        &self,
        partitions: &[v1::RemotePartitionStatus],
    ) -> Result<v1::PlanRemoteTakeOverResponse, BrokerError> {
        let shared = self.store_for_take_over()?;
        let mut plan = v1::PlanRemoteTakeOverResponse::default();
        plan.url.clone_from(&shared.options.url);
        plan.delete_after_ms = shared.options.timing.delete_after_ms;
        plan.is_owner = shared.observe().await? == Standing::Owner;
        if plan.is_owner {
            return Ok(plan);
        }
        let view = self.node.shared_view();
        // The name and the partitions of each topic ID. A partition that is not known is `None`.
        let mut topics: BTreeMap<String, (String, BTreeMap<u32, Option<Used>>)> =
            view.tiering.deleted().map(|(id, _)| (id.to_owned(), Default::default())).collect();
        for topic in view.tiering.topics().filter_map(|name| view.topics.get(name)) {
            let is_dropped = Policy::new(topic, &view).mode == Mode::Delete;
            let count = if is_dropped { 0 } else { topic.partitions.len() };
            let mut used: BTreeMap<_, _> = (0..).take(count).map(|number| (number, None)).collect();
            let reported = partitions.iter().filter(|it| it.topic == topic.name && !is_dropped);
            used.extend(reported.map(|status| (status.partition, Some(used_by(status)))));
            topics.insert(topic.id.clone(), (topic.name.clone(), used));
        }
        for (id, (name, used)) in topics {
            let unknown = used.values().filter(|used| used.is_none()).count();
            plan.unknown_partitions += u32::try_from(unknown).unwrap_or(u32::MAX);
            let directory = topic_directory(&view.cluster_id, &id);
            let unused = shared.count_topic(&directory, &used).await?;
            if unused.events > 0 || unused.bytes > 0 {
                let topic = if name.is_empty() { unused.topic } else { name };
                let (events, bytes) = (unused.events, unused.bytes);
                plan.unused.push(v1::UnusedRemoteObjects { topic, topic_id: id, events, bytes });
            }
        }
        Ok(plan)
    }

    /// Makes this cluster the owner through `node`, which carries the operator's authorization.
    /// Returns whether it was the owner already.
    pub async fn take_over(&self, node: &Node) -> Result<bool, BrokerError> {
        let shared = self.store_for_take_over()?;
        for steps in 0..STEPS_MAX {
            let standing = {
                let mut slot = shared.claims.keeper.lock().await;
                let keeper = shared.keeper(&mut slot).await?;
                shared.step(keeper, node, Intent::TakeOver).await?
            };
            if standing == Standing::Owner && steps == 0 {
                return Ok(true);
            }
            // After this, the former owner begins no change on the strength of an earlier listing.
            if standing != Standing::Claimed {
                tokio::time::sleep(LISTING_AGE_MAX).await;
            }
            if standing == Standing::Owner {
                return Ok(false);
            }
        }
        Err(BrokerError::NotReady { why: "other claims to the store keep intervening".into() })
    }

    fn store_for_take_over(&self) -> Result<&Shared, BrokerError> {
        let invalid =
            |why: String| BrokerError::InvalidArgument { field: "remote.url".into(), why };
        let unset = || invalid("it is not set, so the node has no store to take over".into());
        let shared = self.shared.as_deref().ok_or_else(unset)?;
        shared.check_url().map_err(|error| invalid(error.to_string()))?;
        Ok(shared)
    }
}

fn used_by(status: &v1::RemotePartitionStatus) -> Used {
    let offsets =
        status.log_start_offset.unsigned_abs()..status.pending_start_offset.unsigned_abs();
    Used { offsets, bytes: status.remote_bytes }
}

impl Shared {
    async fn observe(&self) -> Result<Standing, TieringError> {
        let mut slot = self.claims.keeper.lock().await;
        let host = NodeClaimHost { node: &self.node, clock: &*self.clock };
        self.keeper(&mut slot).await?.step(&host, Intent::Observe).await
    }

    async fn count_topic(
        &self,
        directory: &str,
        used: &BTreeMap<u32, Option<Used>>,
    ) -> Result<Unused, TieringError> {
        let mut counts = Vec::new();
        for child in self.options.store.list_directories(directory).await? {
            let Ok(partition) = child.parse::<u32>() else { continue };
            if let Some(used) = used.get(&partition).cloned().unwrap_or(Some(Used::default())) {
                counts.push(self.count_partition(format!("{directory}/{child}"), used));
            }
        }
        let parts: Vec<Unused> = stream::iter(counts).buffered(COUNTS_MAX).try_collect().await?;
        Ok(parts.into_iter().fold(Unused::default(), |sum, part| Unused {
            topic: sum.topic.max(part.topic),
            events: sum.events.saturating_add(part.events),
            bytes: sum.bytes.saturating_add(part.bytes),
        }))
    }

    async fn count_partition(&self, directory: String, used: Used) -> Result<Unused, TieringError> {
        let (mut bytes, mut manifests) = (0_u64, Vec::new());
        for object in self.options.store.list(&directory).await? {
            match Name::parse(&object.key) {
                Some((_, Kind::Object)) => bytes += object.size,
                Some((_, Kind::Manifest)) => manifests.push(object.key),
                None => {}
            }
        }
        let mut unused = Unused { bytes: bytes.saturating_sub(used.bytes), ..Unused::default() };
        for key in manifests.into_iter().rev() {
            let read = self.options.store.get(&key).await.map_err(TieringError::from);
            let decoded = read.and_then(|bytes| {
                Manifest::decode(&bytes).map_err(|error| TieringError::Format(key, error))
            });
            match decoded {
                Ok(manifest) => {
                    unused.events = offsets_outside(&manifest, &used.offsets);
                    unused.topic = manifest.topic;
                    break;
                }
                // The owner may just have replaced it.
                Err(error) if error.is_data_loss() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(unused)
    }
}

/// Counts the offsets that `manifest` retains outside `used`.
fn offsets_outside(manifest: &Manifest, used: &Range<u64>) -> u64 {
    let first = manifest.objects.first().map_or(0, |object| object.base_offset);
    let (start, end) = (first.max(manifest.log_start_offset), manifest.end_offset().unwrap_or(0));
    let shared = end.min(used.end).saturating_sub(start.max(used.start));
    end.saturating_sub(start) - shared
}

#[cfg(test)]
mod tests {
    use highwater_remote::format::ListedObject;

    use super::*;

    #[test]
    fn offsets_before_and_after_the_used_ones_are_counted() {
        let objects = vec![ListedObject { base_offset: 5, end_offset: 30, ..Default::default() }];
        let manifest = Manifest { log_start_offset: 10, objects, ..Manifest::default() };
        for (used, outside) in [(0..0, 20), (0..40, 0), (10..25, 5), (12..25, 7), (40..50, 20)] {
            assert_eq!(offsets_outside(&manifest, &used), outside, "{used:?}");
        }
        assert_eq!(offsets_outside(&Manifest::default(), &(0..9)), 0);
    }
}
