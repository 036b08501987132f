//! Deletes the objects of deleted topics, and reports those of unknown ones.
//!
//! Only a committed deletion authorizes this, so it is safe on any node of the owner. The metadata
//! leader does it to avoid duplicate requests. An unknown topic may be one that a recovery of the
//! metadata lost, or one of a copy of the cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_remote::format::{CLAIMS_DIRECTORY, Superseded, topic_directory};

use super::directory::Directory;
use super::{BACKOFF, Shared, TieringError};

/// The most unknown topic IDs in a report.
const UNKNOWN_IDS_MAX: usize = 100;

/// What the last round found. Empty except on the metadata leader.
#[derive(Clone, Default)]
pub(super) struct Findings {
    pub(super) unknown_topic_ids: Vec<String>,
    pub(super) error: Option<String>,
}

pub(super) async fn run(shared: &Shared) {
    let (node, timing) = (&shared.node, shared.options.timing);
    let (mut list_at, mut failures) = (Duration::ZERO, 0_u32);
    loop {
        tokio::time::sleep(timing.retention_check.max(BACKOFF.delay_after(failures))).await;
        if node.metadata_leader() != node.id()
            || !node.is_caught_up()
            || shared.check_url().is_err()
            || shared.is_disowned()
            || shared.node_problem().is_some()
        {
            *shared.findings.lock() = Findings::default();
            (list_at, failures) = (Duration::ZERO, 0);
            continue;
        }
        let mut result = delete_expired(shared).await;
        if result.is_ok() && shared.clock.monotonic() >= list_at {
            result = find_unknown(shared).await.map(|ids| {
                shared.findings.lock().unknown_topic_ids = ids;
                list_at = shared.clock.monotonic() + timing.list_delay();
            });
        }
        failures = if result.is_ok() { 0 } else { failures.saturating_add(1) };
        // Health reports the metadata group's own problems already.
        let error = result.err().filter(|error| matches!(error, TieringError::Store(_)));
        let error = error.map(|error| format!("cannot clean up the store: {error}"));
        if let Some(error) = &error {
            shared.report_failure(error);
        }
        shared.findings.lock().error = error;
    }
}

async fn delete_expired(shared: &Shared) -> Result<(), TieringError> {
    let view = shared.node.shared_view();
    let now_ms = shared.node.trusted_time_ms()?;
    let cutoff_ms = now_ms.saturating_sub_unsigned(shared.options.timing.delete_after_ms);
    let expired: Vec<String> =
        view.tiering.deleted().filter(|it| it.1 <= cutoff_ms).map(|it| it.0.to_owned()).collect();
    for topic_id in expired {
        shared.check_owner().await?;
        // The former owner may not have deleted the topic.
        if shared.node.shared_view().tiering.ownership().handed_over_ms > cutoff_ms {
            break;
        }
        // An upload may have been in flight, so the ID stays until a later round finds nothing.
        match delete_all(shared, &topic_directory(&view.cluster_id, &topic_id)).await? {
            0 => shared.node.forget_remote_topic(&topic_id).await?,
            objects => tracing::info!(topic_id, objects, "deleted the objects of a deleted topic"),
        }
    }
    Ok(())
}

/// Empties a topic's directory, one partition at a time. Returns the number of deleted keys.
async fn delete_all(shared: &Shared, topic: &str) -> Result<usize, TieringError> {
    let mut count = 0;
    for partition in shared.options.store.list_directories(topic).await? {
        let directory = shared.directory(format!("{topic}/{partition}"));
        let names = directory.list().await?;
        directory.delete(&names, &|| Box::pin(shared.check_owner())).await?;
        shared.check_owner().await?;
        directory.store.delete(&Superseded::key(&directory.path)).await?;
        count += names.len();
    }
    Ok(count)
}

async fn find_unknown(shared: &Shared) -> Result<Vec<String>, TieringError> {
    let cluster_id = shared.node.shared_member_view()?.cluster_id.clone();
    let mut ids = shared.options.store.list_directories(&cluster_id).await?;
    // After the listing, so that a topic that was just created is known.
    shared.node.confirm_metadata().await?;
    let view = shared.node.shared_view();
    let existing =
        view.tiering.topics().filter_map(|name| Some(view.topics.get(name)?.id.as_str()));
    let known: BTreeSet<&str> = existing.chain(view.tiering.deleted().map(|it| it.0)).collect();
    ids.retain(|id| id != CLAIMS_DIRECTORY && !known.contains(id.as_str()));
    ids.truncate(UNKNOWN_IDS_MAX);
    Ok(ids)
}

impl Shared {
    pub(super) fn directory(&self, path: String) -> Directory {
        Directory {
            store: Arc::clone(&self.options.store),
            path,
            metrics: Arc::clone(&self.metrics),
        }
    }
}
