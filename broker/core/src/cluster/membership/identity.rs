//! Determines a starting node's identity from its data directory and configuration.

use std::path::Path;
use std::sync::Arc;

use highwater_storage::{Disk, Identity, StorageError, StoredHardStates};
use highwater_wire::internal::Founding;

use super::bootstrap;
use super::joined::JoinRecord;
use crate::cluster::METADATA_GROUP;
use crate::cluster::options::{NodeConfig, NodeDeps, StartError};
use crate::cluster::saved_message::SavedMessage;
use crate::replica::intact_state;

/// The remedy if a node's directory has an identity that is not its own.
pub(crate) const FOREIGN_IDENTITY_REMEDY: &str =
    "if only its file `identity` was replaced, move identity out of the data directory";

/// An error while loading or storing the node's identity.
pub(crate) enum IdentityError {
    Storage(StorageError),
    Config(String),
}

impl IdentityError {
    pub(crate) fn into_start_error(
        self,
        failed: &impl Fn(StorageError) -> StartError,
    ) -> StartError {
        match self {
            Self::Storage(error) => failed(error),
            Self::Config(why) => StartError::Config { key: "node.id", why },
        }
    }
}

/// Loads or generates the node's identity, and durably increments its boot counter.
pub(crate) fn open_identity(
    config: &NodeConfig,
    deps: &NodeDeps,
) -> Result<Identity, IdentityError> {
    let loaded = match Identity::load(&*deps.disk, &config.data_dir) {
        Ok(None) => rebuild_identity(deps, &config.data_dir),
        loaded => loaded,
    };
    let loaded = loaded.map_err(IdentityError::Storage)?;
    check_nothing_is_missing(&*deps.disk, &config.data_dir, loaded.as_ref())
        .map_err(IdentityError::Storage)?;
    let mut identity = loaded.unwrap_or_else(|| Identity {
        cluster_id: String::new(),
        node_id: 0,
        incarnation: uuid::Uuid::new_v4().to_string(),
        boot_counter: 0,
    });
    let seed_index = config.seeds.iter().position(|seed| *seed == config.internal_advertise);
    let default_id = match (seed_index, config.seeds.is_empty()) {
        (Some(seed_index), _) => seed_index as u64 + 1,
        (None, true) => 1,
        (None, false) => 0,
    };
    if identity.cluster_id.is_empty() {
        // Not a member yet, so a corrected id or seed list overrides the id from an earlier start.
        identity.node_id = 0;
    }
    if let Some(configured) = config.node_id
        && identity.node_id != 0
        && identity.node_id != configured
    {
        return Err(IdentityError::Config(format!(
            "{configured} is configured, but {} is the data directory of node {}; give each node its own directory, or configure the id that the directory belongs to; {FOREIGN_IDENTITY_REMEDY}",
            config.data_dir.display(),
            identity.node_id
        )));
    }
    if identity.node_id == 0 {
        identity.node_id = config.node_id.unwrap_or(default_id);
    }
    identity.boot_counter += 1;
    identity.store(&*deps.disk, &config.data_dir).map_err(IdentityError::Storage)?;
    Ok(identity)
}

/// Returns the identity of a member that has lost the file, from its record of joining or
/// bootstrapping the cluster.
fn rebuild_identity(deps: &NodeDeps, dir: &Path) -> Result<Option<Identity>, StorageError> {
    let disk = &deps.disk;
    let metadata_dir = dir.join("groups").join(METADATA_GROUP.to_string());
    let metadata = intact_state(disk, &metadata_dir)?.unwrap_or_default();
    let Some(&node_id) = metadata.nodes.get(&metadata.replica_id) else { return Ok(None) };
    // The journal's runs continue the counter, but a node without peers stores none.
    let now_s = (deps.clock.wall_ms() / 1_000).unsigned_abs();
    let boot_counter = if metadata.nodes.len() == 1 { now_s } else { 0 };
    let promise =
        SavedMessage::<Founding>::open(Arc::clone(disk), dir.join("founding"), bootstrap::MAGIC)?;
    let founded = promise.get().and_then(|founding| {
        let own = founding.members.into_iter().find(|member| member.node_id == node_id)?;
        Some((founding.cluster_id, own.incarnation))
    });
    let joined = JoinRecord::open(Arc::clone(disk), dir)?.membership_of(node_id);
    Ok(joined.or(founded).map(|(cluster_id, incarnation)| {
        tracing::warn!(node_id, cluster_id, "the file `identity` was missing, and is restored");
        Identity { cluster_id, node_id, incarnation, boot_counter }
    }))
}

/// Rejects a directory that would pass for a new node's, or for a new member's, only because files
/// are missing. The identity is created first, then the journals, and then the membership.
fn check_nothing_is_missing(
    disk: &dyn Disk,
    dir: &Path,
    identity: Option<&Identity>,
) -> Result<(), StorageError> {
    let groups = dir.join("groups");
    let names = disk.list(&groups);
    let names =
        names.map_err(|source| StorageError::Io { operation: "list", path: groups, source })?;
    let has_replicas = names.iter().any(|name| name.parse::<u64>().is_ok());
    let is_member = identity.is_some_and(|identity| !identity.cluster_id.is_empty());
    let detail = if identity.is_none() && has_replicas {
        "it has replicas, but the file `identity` is missing"
    } else if is_member && !has_replicas && !StoredHardStates::read(disk, dir)?.is_created()? {
        "it belongs to a cluster, but its replicas and its hard-state journal are missing"
    } else {
        return Ok(());
    };
    Err(StorageError::Corrupt { path: dir.to_owned(), index: 0, detail: detail.to_owned() })
}
