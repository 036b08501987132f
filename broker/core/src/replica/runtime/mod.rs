//! The threads that drive replicas and sync their logs, and the queues between them.

pub(super) mod assignment;
pub(super) mod background;
pub(super) mod deferral;
pub(super) mod delayed_commits;
pub(super) mod file_tasks;
pub(super) mod id_map;
pub(super) mod inbox;
pub(super) mod input;
pub(super) mod peer_heartbeats;
pub(super) mod pending_requests;
pub(super) mod published;
pub(super) mod responder;
pub(super) mod sharded_map;
pub(super) mod sync_pacer;
pub(super) mod syncer;
pub(super) mod worker;
pub(super) mod worker_replica;
