//! The feature level from which each stored format and each call between nodes may be used.
//!
//! A cluster's level rises only when all of its nodes support it (`docs/reference/versions.md`). Never
//! change a released value.

/// Every node supports `GetMembers`.
pub const GET_MEMBERS: u32 = 4;
/// Every node serves the calls of `NodeService` about groups.
pub const GROUP_CALLS: u32 = 4;
/// The addresses of removed nodes are kept.
pub const REMOVED_ADDRESSES: u32 = 4;

/// Compacted batches may be proposed, as a restore does. Older nodes expect those only in compacted
/// segments.
pub const COMPACTED_BATCHES: u32 = 5;

/// Commands carry an authorization, a request id and limits.
pub const CHECKED_COMMANDS: u32 = 6;
/// The metadata can hold quotas by client ID.
pub const CLIENT_QUOTAS: u32 = 6;
/// Publishes may have conditions. Older nodes reject `Fence` entries, and would count idempotency
/// keys as producers.
pub const CONDITIONS: u32 = 6;
/// All nodes accept cursors with leader epochs.
pub const CURSOR_EPOCHS: u32 = 6;
/// Every coordinator stores a forwarded cursor that moves backwards.
pub const CURSOR_REWIND: u32 = 6;
/// A node supports `DescribeQuorum`.
pub const DESCRIBE_QUORUM: u32 = 6;
/// The configuration of groups is stored.
pub const GROUP_CONFIG: u32 = 6;
/// Classic members and patterns are stored. An older coordinator would reject patterns, and would
/// leave outdated classic members in the log for its successor.
pub const KAFKA_MEMBERS: u32 = 6;
/// All nodes honor Kafka's full range of topic settings. For a value outside their own range, older
/// nodes apply the default, and could then delete records.
pub const KAFKA_RANGES: u32 = 6;
/// Records and batches may exceed the default limits.
pub const LARGE_BATCHES: u32 = 6;
/// Batches may have log-append time, which older nodes reject.
pub const LOG_APPEND_TIME: u32 = 6;
/// The history of the metadata log is recorded.
pub const LOG_HISTORY: u32 = 6;
/// Rules may name queues and subjects.
pub const NATIVE_RULES: u32 = 6;
/// Logs may have `Queues` entries.
pub const QUEUES_ENTRY: u32 = 6;
/// Queues exist.
pub const QUEUES: u32 = 6;
/// A recovery raises the cluster to this level, since older nodes cannot apply it.
pub const RECOVERY: u32 = 6;
/// Rejected topic creations are recorded.
pub const REJECTED_TOPICS: u32 = 6;
/// Schedules exist, and every node keeps relays in its producer tables.
pub const SCHEDULES: u32 = 6;
/// Every node can lead the schema registry's coordinator.
pub const SCHEMAS: u32 = 6;
/// The metadata holds console sessions.
pub const SESSIONS: u32 = 6;
/// Replication throttles are stored.
pub const THROTTLE: u32 = 6;
/// Transactional batches and markers may be written.
pub const TRANSACTIONS: u32 = 6;

/// All nodes honor the topic setting that accepts share groups' dead letters (KIP-1191).
pub const ACCEPTS_DEAD_LETTERS: u32 = 7;
/// All nodes know the cluster's dynamic settings, and the related ones of groups.
pub const CLUSTER_CONFIG: u32 = 7;
/// Dead-letter topics' owners are stored.
pub const DEAD_LETTER_USERS: u32 = 7;
/// Queues and subscriptions may have filters.
pub const FILTERS: u32 = 7;
/// Idempotency keys have fingerprints. Older nodes would take such a batch for a producer's.
pub const FINGERPRINTS: u32 = 7;
/// A cluster can have mirrors.
pub const MIRRORS: u32 = 7;
/// Logs may have `Mirror` entries.
pub const MIRROR_ENTRY: u32 = 7;
/// Every node parses legacy schemas and Protobuf editions.
pub const NEW_SYNTAX: u32 = 7;
/// Every replica counts purged messages.
pub const PURGE: u32 = 7;
/// Queues' relays have their own producer IDs, and logs may have `RetireRelays` entries.
pub const QUEUE_RELAYS: u32 = 7;
/// All nodes validate by record name. Older ones would accept anything.
pub const RECORD_NAMES: u32 = 7;
/// Every schedule coordinator continues a recurring schedule.
pub const RECURRING: u32 = 7;
/// Logs may have `Remote` entries.
pub const REMOTE_ENTRY: u32 = 7;
/// Every leader can put a split delivery ID together.
pub const SPLIT_RECEIPTS: u32 = 7;
/// Queue entries may store locks, and count compacted events.
pub const STORED_LOCKS: u32 = 7;
/// Topics can be tiered.
pub const TIERING: u32 = 7;
/// Every schedule coordinator filters by user.
pub const USER_FILTER: u32 = 7;

/// The balancing mode and the drained nodes are stored.
pub const BALANCE: u32 = 8;
/// A mirror's patterns may exclude topics. An older node would copy them.
pub const EXCLUSIONS: u32 = 8;
/// Dead letters have the time of their failure. An older node would not restore it.
pub const FAILURE_TIME: u32 = 8;
/// Every node serves `ForwardingService`.
pub const FORWARDING_SERVICE: u32 = 8;
/// Every node serves `ProduceNodeService`.
pub const FORWARD_BATCHES: u32 = 8;
/// The metadata stores kept filters.
pub const KEPT_FILTERS: u32 = 8;
/// A mirror stores what it knows of its source and its switches.
pub const MIRROR_RECORDS: u32 = 8;
/// A failed queue event may store an outage.
pub const OUTAGES: u32 = 8;
/// A cluster claims its tiered objects.
pub const OWNERSHIP: u32 = 8;
/// A node relays its own direction of a link. If only one direction were repaired, a node that
/// receives nothing would appear alive.
pub const RELAY: u32 = 8;
/// Rules for groups apply. An older state machine would ignore a command's groups, and decide
/// differently.
pub const USER_GROUPS: u32 = 8;

/// Digests and conflicts are stored, and every node compares them.
pub const DIGESTS: u32 = 9;
/// A dead node can stop being a member without being removed.
pub const REPLACED: u32 = 9;
/// Nodes' runs are stored, and a restored node repairs itself.
pub const RUNS: u32 = 9;
/// Tombstones have names, and topics have creation times.
pub const SUCCESSORS: u32 = 9;

/// Topics can follow the cluster's default replication factor.
pub const DEFAULT_REPLICAS: u32 = 10;
/// Queues hold their unfinished messages by default, and tell a worker of those that are lost. Share
/// groups read only committed events, and keep those that use up their deliveries.
pub const SAFE_QUEUES: u32 = 10;
/// All nodes accept cursors with a time of issue.
pub const CURSOR_TIMES: u32 = 10;
/// Replicas can tell a trim from retention, and erase its records within their segment.
pub const ERASING_TRIMS: u32 = 10;
/// Schedules of different topics may have the same ID.
pub const SCHEDULE_IDS_BY_TOPIC: u32 = 10;
/// Topics have the setting `cleanup.paused`, which a recovery of the metadata sets.
pub const PAUSED_CLEANUP: u32 = 10;
/// The metadata records the gaps that a restore or a mirror has copied.
pub const COPIED_GAPS: u32 = 10;
/// Schedule coordinators count the pending schedules of each topic.
pub const SCHEDULE_COUNTS: u32 = 10;
