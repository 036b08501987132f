//! The id types of nodes, Raft groups and replicas, shared by all layers.

/// A node's permanent id, starting at 1.
pub type NodeId = u64;
/// A Raft group; 0 is the metadata group.
pub type GroupId = u64;
/// A Raft peer of one group; never used again after its removal.
pub type ReplicaId = u64;

/// The metadata group.
pub const METADATA_GROUP: GroupId = 0;
