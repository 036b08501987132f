//! The headers of a dead letter, which both the broker's queues and the Rust client's workers write.

/// The start of each name. Such headers of an earlier dead-lettering are replaced.
pub const PREFIX: &str = "dead-letter-";
/// Why the event was dead-lettered.
pub const REASON: &str = "dead-letter-reason";
/// The number of attempts.
pub const ATTEMPTS: &str = "dead-letter-attempts";
/// The consumer group or queue that gave up on the event.
pub const GROUP: &str = "dead-letter-group";
/// The event's original topic.
pub const TOPIC: &str = "dead-letter-topic";
/// The event's original partition.
pub const PARTITION: &str = "dead-letter-partition";
/// The event's original offset.
pub const OFFSET: &str = "dead-letter-offset";
/// Marks a placeholder for an event that was deleted before it could be copied.
pub const LOST: &str = "dead-letter-lost";
