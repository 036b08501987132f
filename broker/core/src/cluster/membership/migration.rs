//! Raises a cluster whose data an old release has stored to [`feature_level::MIN`] (ADR 58).
//!
//! The migration is one metadata command, and rewrites no data. Until it has been applied, the node
//! serves only its admin socket, and proposes no command that the old level would misapply.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use highwater_storage::Disk;
use highwater_wire::feature_level;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{Founding, RaiseFeatureLevel};

use super::bootstrap;
use super::joined::JoinRecord;
use crate::cluster::node::Node;
use crate::cluster::proposals::commands::command;
use crate::cluster::saved_message::SavedMessage;
use crate::error::BrokerError;

/// An empty file, which says that the directory has seen the migration. Without it, a node only checks
/// the others' versions again.
const MARKER: &str = "migrated";
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Whether a data directory's cluster may still be below the minimum level. It changes no file, so that
/// an old release can still use the directory.
pub fn may_need_migration(disk: &Arc<dyn Disk>, data_dir: &Path) -> bool {
    if disk.try_exists(&data_dir.join(MARKER)).is_ok_and(|exists| exists) {
        return false;
    }
    let founding = data_dir.join(bootstrap::FILE_NAME);
    // The start reports a file that cannot be read.
    let founding = SavedMessage::<Founding>::open(Arc::clone(disk), founding, bootstrap::MAGIC);
    let founded_at = founding.ok().and_then(|it| it.get()).map(|it| it.feature_level);
    let joined_at =
        JoinRecord::open(Arc::clone(disk), data_dir).ok().and_then(|it| it.feature_level());
    founded_at.max(joined_at).is_some_and(|level| level < feature_level::MIN)
}

/// Returns once the cluster has the minimum level. The node must have caught up with the metadata,
/// because its checkpoint may predate the migration.
pub(in crate::cluster) async fn migrate(node: &Node) {
    while node.metadata().feature_level < feature_level::MIN {
        if let Err(error) = raise(node).await {
            tracing::warn!(%error, "cannot migrate the cluster's data yet; retrying");
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
    let (disk, dir) = (Arc::clone(&node.inner.deps.disk), node.inner.config.data_dir.clone());
    let mark = move || match may_need_migration(&disk, &dir) {
        true => disk.create(&dir.join(MARKER), 0).and_then(|_| disk.sync_dir(&dir)),
        false => Ok(()),
    };
    if let Err(error) = node.run_blocking(mark).await {
        tracing::warn!(%error, "cannot create the file '{MARKER}'");
    }
}

/// Unlike a finalization, this needs only a majority, and keeps the rollback to 0.6.0.
async fn raise(node: &Node) -> Result<(), BrokerError> {
    let peers = node.fencing().fetch_peer_states(node.other_nodes().into_values()).await;
    let mut members = peers.iter().filter_map(|it| it.member.as_ref());
    members.try_for_each(bootstrap::check_version).map_err(|why| BrokerError::NotReady { why })?;
    let metadata = node.metadata();
    let (from, to) = (metadata.feature_level, feature_level::MIN);
    let raise = RaiseFeatureLevel { to, node_ids: metadata.nodes.keys().copied().collect() };
    node.propose_command(command(Command::RaiseFeatureLevel(raise))).await?;
    tracing::info!(from, to, "migrated the cluster's data: raised its feature level");
    Ok(())
}
