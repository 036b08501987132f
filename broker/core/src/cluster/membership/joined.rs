//! Persists the response to this node's join request in the file `joined`.

use std::path::Path;
use std::sync::Arc;

use highwater_storage::{Disk, StorageError};
use highwater_wire::internal::{JoinClusterResponse, MetadataImage, NodeImage};
use prost::Message;

use crate::cluster::saved_message::SavedMessage;
use crate::cluster::{METADATA_GROUP, NodeId};
use crate::replica::{NewReplica, PartitionSettings};

const MAGIC: [u8; 8] = *b"HWJOINED";
const FILE_NAME: &str = "joined";

/// The response received when this node joined, or when its metadata replica was last replaced. A
/// node that bootstrapped the cluster initially has none.
pub(crate) struct JoinRecord(SavedMessage<JoinClusterResponse>);

impl JoinRecord {
    pub(crate) fn open(disk: Arc<dyn Disk>, data_dir: &Path) -> Result<Self, StorageError> {
        SavedMessage::open(disk, data_dir.join(FILE_NAME), MAGIC).map(Self)
    }

    /// Returns the cluster's feature level at the time of the join.
    pub(crate) fn feature_level(&self) -> Option<u32> {
        Some(self.0.get()?.feature_level)
    }

    /// Returns the cluster's nodes at the time of the join, and the metadata index of that list.
    pub(crate) fn nodes(&self) -> (Vec<NodeImage>, u64) {
        let joined = self.0.get().unwrap_or_default();
        (joined.nodes, joined.metadata_index)
    }

    /// Returns the cluster's ID and the incarnation with which `node` has joined it.
    pub(crate) fn membership_of(&self, node: NodeId) -> Option<(String, String)> {
        let joined = self.0.get()?;
        let own = joined.nodes.into_iter().find(|it| it.id == node)?;
        Some((joined.cluster_id, own.incarnation))
    }

    /// Durably replaces the saved response.
    pub(crate) fn save(&self, joined: JoinClusterResponse) -> Result<(), StorageError> {
        self.0.save(joined)
    }

    /// Returns the initial metadata replica of a joined node. The replica has no Raft members, so
    /// it waits for a snapshot. Its state lists the cluster's nodes, so that this node accepts
    /// their streams meanwhile.
    pub(crate) fn metadata_replica(&self) -> Option<NewReplica> {
        let joined = self.0.get()?;
        let image = MetadataImage {
            cluster_id: joined.cluster_id,
            feature_level: joined.feature_level,
            nodes: joined.nodes,
            ..MetadataImage::default()
        };
        Some(NewReplica {
            group: METADATA_GROUP,
            replica: joined.metadata_replica_id,
            topic_id: String::new(),
            partition: 0,
            preferred: false,
            is_founding: false,
            voters: Default::default(),
            learners: Default::default(),
            image: image.encode_to_vec().into(),
            settings: PartitionSettings::default(),
        })
    }
}
