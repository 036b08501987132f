//! Matches topics against a mirror's patterns, for the broker and for `apply`.
//!
//! A pattern is a name, or a prefix followed by `*`. After [`EXCLUSION`], it excludes its topics
//! whatever the other patterns match.

/// The first character of an exclusion. It is not valid in a topic's name.
pub const EXCLUSION: char = '!';

/// The prefixes under which brokers, services and their tools keep their own state.
const SYSTEM_PREFIXES: [&str; 4] = ["__", "_confluent", "_redpanda", "strimzi.cruisecontrol."];
/// The prefixes among those that belong to applications, which need them after a switch.
const APPLICATION_PREFIXES: [&str; 2] = ["__debezium", "_confluent-ksql"];

/// Returns the patterns that are not exclusions.
pub fn inclusions(patterns: &[String]) -> impl Iterator<Item = &String> {
    patterns.iter().filter(|pattern| !pattern.starts_with(EXCLUSION))
}

/// Whether a pattern matches `topic`, and none excludes it.
pub fn matches(patterns: &[String], topic: &str) -> bool {
    let mut exclusions = patterns.iter().filter_map(|pattern| pattern.strip_prefix(EXCLUSION));
    inclusions(patterns).any(|pattern| is_match(pattern, topic))
        && !exclusions.any(|pattern| is_match(pattern, topic))
}

/// Whether a mirror starts to copy `topic`. Another system's internal topic needs a pattern that
/// names it, such as `__amazon_msk_canary` or `__*`, but not `*`.
pub fn adds(patterns: &[String], topic: &str) -> bool {
    let names_it = |pattern: &String| is_system_name(pattern) && is_match(pattern, topic);
    matches(patterns, topic) && (!is_system_name(topic) || inclusions(patterns).any(names_it))
}

fn is_match(pattern: &str, topic: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => topic.starts_with(prefix),
        None => pattern == topic,
    }
}

fn is_system_name(name: &str) -> bool {
    let is_under = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
    is_under(&SYSTEM_PREFIXES) && !is_under(&APPLICATION_PREFIXES)
}
