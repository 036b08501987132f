//! Reads what the object store holds of a partition that is being recovered (ADR 102).
//!
//! A recovery never changes the store. If it cannot read it, the contents are unknown, not empty.

pub(in crate::cluster) mod plan;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, StreamExt, TryStreamExt};
use highwater_remote::format::{Kind, ListedObject, Object, partition_directory, topic_directory};
use highwater_remote::inventory::{self, History, StoredPartition};
use highwater_remote::{ErrorKind, Store, StoreError};
use highwater_wire::v1::{self, UploadsChoice};

use self::plan::{RecoveryPlan, SurvivingCopy};
use super::{Recovery, planner};
use crate::cluster::GroupId;
use crate::internal_topics::is_internal;

/// The wait for the store's first response, which is short because every partition waits for it.
/// Later requests fail only if they stall.
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);
/// The time for verifying objects. A partition may have terabytes of them.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(15);
const CONCURRENT_TOPICS_MAX: usize = 16;

/// What is known about a partition's uploads.
pub(super) enum Uploads {
    /// The partition cannot have any.
    None,
    Found(Arc<dyn Store>, StoredPartition),
    Unknown {
        why: String,
        /// False if only a recovery of the metadata may have hidden that the topic is tiered.
        is_tiered: bool,
    },
}

impl Uploads {
    /// Returns the highest leader epoch that has written to the store.
    pub(super) fn highest_epoch(&self) -> u64 {
        match self {
            Self::Found(_, stored) => stored.highest_epoch,
            Self::None | Self::Unknown { .. } => 0,
        }
    }

    /// Verifies the checksums of the objects that have any of `offsets`, and treats a corrupt one as
    /// missing. Returns the offsets for which there was no time.
    pub(super) async fn verify(&mut self, offsets: Range<u64>) -> Option<Range<u64>> {
        let Self::Found(store, stored) = self else { return None };
        let history = stored.histories.first_mut()?;
        let objects = history.manifest.objects_from(offsets.start.max(history.offsets().start));
        let objects = objects.iter().take_while(|object| object.base_offset < offsets.end);
        let objects: Vec<ListedObject> =
            objects.filter(|it| !history.missing.contains(it)).copied().collect();
        let mut unverified = objects.as_slice();
        let verify = async {
            while let [object, rest @ ..] = unverified {
                let key = object.name.key(&stored.directory, Kind::Object);
                let is_intact = match store.get(&key).await.map_err(|error| error.kind) {
                    Ok(bytes) => Object::decode(object, &bytes).is_ok(),
                    Err(ErrorKind::NotFound | ErrorKind::Corrupt) => false,
                    Err(_) => return,
                };
                history.missing.extend((!is_intact).then_some(*object));
                unverified = rest;
            }
        };
        _ = tokio::time::timeout(VERIFY_TIMEOUT, verify).await;
        history.missing.sort_unstable_by_key(|object| object.base_offset);
        Some(unverified.first()?.base_offset..unverified.last()?.end_offset)
    }

    pub(super) fn state(&self) -> planner::Store {
        match (self, self.newest()) {
            (Self::Unknown { .. }, _) => planner::Store::Unreadable,
            (_, Some(_)) => planner::Store::HasEvents,
            (_, None) => planner::Store::Empty,
        }
    }

    /// Returns the end of the newest history.
    pub(super) fn end_offset(&self) -> u64 {
        self.newest().map_or(0, |history| history.offsets().end)
    }

    /// Returns the offset up to which the store has every record from `from` on.
    pub(super) fn intact_to(&self, from: u64) -> u64 {
        let Some(history) = self.newest().filter(|it| it.offsets().start <= from) else { return 0 };
        let missing = history.missing.iter().find(|object| object.end_offset > from);
        missing.map_or(history.offsets().end, |object| object.base_offset)
    }

    fn newest(&self) -> Option<&History> {
        match self {
            Self::Found(_, stored) => stored.histories.first(),
            Self::None | Self::Unknown { .. } => None,
        }
    }

    pub(super) fn describe(&self, response: &mut v1::RecoveryServiceRecoverResponse) {
        if let Self::Unknown { why, .. } = self {
            response.store_error.clone_from(why);
        }
        if let Some(history) = self.newest() {
            let copy = response.uploaded.insert(v1::UploadedCopy::default());
            copy.start_offset = history.offsets().start.cast_signed();
            copy.end_offset = history.offsets().end.cast_signed();
            (copy.bytes, copy.leader_epoch) = (history.bytes(), history.last_epoch());
        }
    }
}

impl Recovery<'_> {
    pub(super) async fn find_uploads(self, group: GroupId) -> Uploads {
        let metadata = self.node.metadata();
        let Some((topic, partition, _)) = metadata.topics.locate(group) else {
            return Uploads::None;
        };
        let is_tiered = metadata.tiering.was_tiered(&topic.name);
        // The URL is recorded before the first upload. Recovered metadata may lack both facts.
        let has_uploaded = is_tiered && metadata.tiering.url().is_some();
        let may_have_forgotten = metadata.id_floor > 0
            && !is_internal(&topic.name)
            && self.node.engine().remote_store().is_some();
        if !has_uploaded && !may_have_forgotten {
            return Uploads::None;
        }
        let directory = partition_directory(&metadata.cluster_id, &topic.id, partition);
        let read = async {
            let store = self.cluster_store().await?;
            let stored =
                StoredPartition::read(&*store, &directory).await.map_err(|it| it.message)?;
            Ok::<_, String>(Uploads::Found(store, stored))
        };
        read.await.unwrap_or_else(|why| Uploads::Unknown { why, is_tiered })
    }

    /// Returns this node's store, if it responds and is the one that the cluster has used.
    async fn cluster_store(self) -> Result<Arc<dyn Store>, String> {
        let (node, metadata) = (self.node.id(), self.node.metadata());
        let store = self.node.engine().remote_store();
        let store = store.ok_or_else(|| format!("node {node} has no remote.url"))?;
        let listing = store.list_directories(&metadata.cluster_id);
        let listing = tokio::time::timeout(FIRST_RESPONSE_TIMEOUT, listing).await;
        let silent = |_| format!("the store did not respond within {FIRST_RESPONSE_TIMEOUT:?}");
        let is_empty = listing.map_err(silent)?.map_err(|it| it.message)?.is_empty();
        match metadata.tiering.url() {
            Some(url) if is_empty => Err(format!(
                "the store of node {node} has nothing of this cluster, which uploads to {url}"
            )),
            _ => Ok(store),
        }
    }

    /// Decides how a partition would continue from `copy`.
    pub(super) async fn plan_recovery(
        self,
        group: GroupId,
        uploads: &Uploads,
        copy: &SurvivingCopy,
        choice: UploadsChoice,
    ) -> RecoveryPlan {
        match uploads {
            Uploads::None => RecoveryPlan::from_copy(copy),
            Uploads::Unknown { is_tiered: false, .. } if copy.history.manifest_generation == 0 => {
                RecoveryPlan::from_copy(copy)
            }
            Uploads::Unknown { why, .. } => RecoveryPlan::without_store(copy, why, choice),
            Uploads::Found(store, stored) => {
                let history = Arc::clone(&self.node.metadata().log_history);
                let truncated_since = move |epoch| history.truncated_since(group, epoch);
                let plan = RecoveryPlan::new(&**store, stored, copy, &truncated_since, choice);
                let unreadable =
                    |it: StoreError| RecoveryPlan::without_store(copy, &it.message, choice);
                plan.await.unwrap_or_else(unreadable)
            }
        }
    }

    /// Lists the partitions in the store that this node's metadata lacks.
    pub async fn unknown_uploads(self) -> Result<Vec<v1::UnknownUploads>, String> {
        let metadata = self.node.metadata();
        if metadata.tiering.url().is_none() && self.node.engine().remote_store().is_none() {
            return Ok(Vec::new());
        }
        let (store, cluster_id) = (self.cluster_store().await?, metadata.cluster_id.as_str());
        let mut known: BTreeMap<String, usize> =
            metadata.topics.values().map(|it| (it.id.clone(), it.partitions.len())).collect();
        known.extend(metadata.tiering.deleted().map(|(id, _)| (id.to_owned(), usize::MAX)));
        let find = async {
            let mut searches = Vec::new();
            for id in inventory::topic_ids(&*store, cluster_id).await? {
                let partitions = known.get(&id).copied().unwrap_or(0);
                searches.push(unknown_in_topic(&*store, cluster_id, id, partitions));
            }
            stream::iter(searches).buffered(CONCURRENT_TOPICS_MAX).try_collect::<Vec<_>>().await
        };
        Ok(find.await.map_err(|it| it.message)?.into_iter().flatten().collect())
    }
}

/// Describes a topic's partitions after the first `known` ones, if the store has any.
async fn unknown_in_topic(
    store: &dyn Store,
    cluster_id: &str,
    topic_id: String,
    known: usize,
) -> Result<Option<v1::UnknownUploads>, StoreError> {
    let mut partitions =
        inventory::partitions(store, &topic_directory(cluster_id, &topic_id)).await?;
    partitions.retain(|partition| *partition as usize >= known);
    let Some(&first) = partitions.first() else { return Ok(None) };
    let directory = partition_directory(cluster_id, &topic_id, first);
    let newest = StoredPartition::read(store, &directory).await?.histories.into_iter().next();
    let unknown = v1::UnknownUploads {
        topic: newest.map(|history| history.manifest.topic).unwrap_or_default(),
        topic_id,
        partitions,
    };
    Ok(Some(unknown))
}
