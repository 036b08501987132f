//! The names of the topics that the broker itself writes.

/// The internal topics, and the name that Kafka uses for `__transactions`. Other names that begin with
/// `__` belong to users: Debezium and other connectors create such topics.
pub(crate) const INTERNAL_TOPICS: [&str; 6] = [
    "__consumer_offsets",
    "__transaction_state",
    "__transactions",
    "__scheduled",
    "__audit",
    "__schemas",
];

/// Whether `name` is an internal topic.
pub fn is_internal(name: &str) -> bool {
    INTERNAL_TOPICS.contains(&name)
}
