//! Decides what the deletion of a topic may erase (ADR 133).
//!
//! A partition keeps accepting events without the metadata majority, so it may do so after its topic
//! was deleted and created again. Their publishers meant the new topic, so the node sets those events
//! aside.

use highwater_storage::StorageError;

use super::GroupId;
use super::metadata::Metadata;
use super::node::Node;

impl Node {
    /// Sets aside those replicas of deleted topics that have events for a successor, and adds the
    /// others to `to_delete`. Returns false if some must be retried.
    pub(super) async fn spare_late_events(
        &self,
        groups: Vec<GroupId>,
        to_delete: &mut Vec<GroupId>,
    ) -> bool {
        // A node that is catching up sees the deletion before the successor. On a full disk, it may
        // be unable to catch up until it has deleted something.
        let must_confirm = !groups.is_empty() && !self.is_disk_full();
        if must_confirm && self.try_confirm().await.is_none() {
            return false;
        }
        let (metadata, mut is_done) = (self.metadata(), true);
        for group in groups {
            match self.set_aside_if_late(&metadata, group).await {
                Ok(true) => {}
                Ok(false) => to_delete.push(group),
                Err(error) => {
                    tracing::warn!(group, %error, "cannot remove data; will retry");
                    is_done = false;
                }
            }
        }
        is_done
    }

    async fn set_aside_if_late(
        &self,
        metadata: &Metadata,
        group: GroupId,
    ) -> Result<bool, StorageError> {
        let topic_id = self.engine().topic_of(group)?;
        let Some(successor) = topic_id.and_then(|id| metadata.successor_of(&id)) else {
            return Ok(false);
        };
        self.engine().take_out_of_service(group).await;
        let engine = self.engine().clone();
        let keep = move || {
            // The replica may have changed its state until it stopped.
            let Some(state) = engine.state_of(group)? else { return Ok(false) };
            let dir = engine.group_dir(group);
            engine.keep_events_for(&dir, state, &successor.name, successor.created_ms)
        };
        let is_late = self.run_blocking(keep).await?;
        if is_late {
            self.fencing().set_aside(group).await?;
        }
        Ok(is_late)
    }

    /// Deletes what was set aside of deleted topics. Returns false if that must be retried.
    pub(super) async fn delete_copies_of_deleted_topics(&self) -> bool {
        // Earlier metadata may have a tombstone that a recovery has withdrawn.
        if !self.is_caught_up() {
            return true;
        }
        let (engine, metadata) = (self.engine().clone(), self.metadata());
        let delete = move || {
            engine.delete_set_aside_if(|dir, state| match metadata.successor_of(&state.topic_id) {
                Some(it) => {
                    Ok(!engine.keep_events_for(dir, state.clone(), &it.name, it.created_ms)?)
                }
                None => Ok(metadata.deleted_topic_ids.contains_key(&state.topic_id)),
            })
        };
        let deleted = self.run_blocking(delete).await;
        deleted
            .inspect_err(|error| tracing::warn!(%error, "cannot remove data; will retry"))
            .is_ok()
    }
}
