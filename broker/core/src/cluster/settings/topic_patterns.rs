//! The patterns that select a mirror's topics.

use highwater_wire::topic_patterns::{self, EXCLUSION};
use highwater_wire::typed::excerpt;

use super::names::check_topic_name;
use crate::error::BrokerError;
use crate::internal_topics::is_internal;

const PATTERNS_MAX: usize = 1_000;

/// Topics in which other systems keep their own state: Confluent's registry and Kafka's brokers.
const FOREIGN_INTERNAL_TOPICS: [&str; 4] =
    ["_schemas", "__cluster_metadata", "__remote_log_metadata", "__share_group_state"];

/// Topic names, prefixes followed by `*`, and exclusions of either after `!`. They never match an
/// internal topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicPatterns(pub(crate) Vec<String>);

impl TopicPatterns {
    /// Validates a user's patterns, of which at least one must include topics.
    pub fn new(patterns: Vec<String>) -> Result<Self, BrokerError> {
        let invalid = |why| Err(BrokerError::InvalidArgument { field: "patterns".into(), why });
        if !(1..=PATTERNS_MAX).contains(&patterns.len()) {
            let count = patterns.len();
            return invalid(format!("expected 1 to {PATTERNS_MAX} patterns, but got {count}"));
        }
        for pattern in &patterns {
            let name = pattern.trim_prefix(EXCLUSION);
            let example = name.strip_suffix('*').map(|prefix| format!("{prefix}x"));
            if check_topic_name(example.as_deref().unwrap_or(name)).is_err() {
                let pattern = excerpt(pattern);
                return invalid(format!(
                    "'{pattern}' is neither a topic name nor a prefix followed by '*', with or without a leading '!'"
                ));
            }
            if is_never_mirrored(pattern) {
                return invalid(format!("'{pattern}' is an internal topic, and is never mirrored"));
            }
        }
        if topic_patterns::inclusions(&patterns).next().is_none() {
            return invalid(
                "all patterns are exclusions; add '*' to match all other topics".into(),
            );
        }
        Ok(Self(patterns))
    }

    /// The metadata state machine uses this, so its result for stored patterns must never change.
    pub fn matches(&self, topic: &str) -> bool {
        !is_never_mirrored(topic) && topic_patterns::matches(&self.0, topic)
    }

    /// Whether a topic of the source gets a copy. Unlike [`Self::matches`], this leaves out other
    /// systems' internal topics unless a pattern names them.
    pub fn adds(&self, topic: &str) -> bool {
        !is_never_mirrored(topic) && topic_patterns::adds(&self.0, topic)
    }

    /// Returns the patterns that are not exclusions.
    pub fn inclusions(&self) -> impl Iterator<Item = &String> {
        topic_patterns::inclusions(&self.0)
    }

    pub fn as_slice(&self) -> &[String] {
        &self.0
    }
}

fn is_never_mirrored(topic: &str) -> bool {
    is_internal(topic) || FOREIGN_INTERNAL_TOPICS.contains(&topic)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_names_and_prefixes_but_no_internal_topic() {
        let patterns = TopicPatterns::new(["a", "shop.*", "_*"].map(String::from).into()).unwrap();
        for topic in ["a", "shop.", "shop.orders", "__debezium-heartbeat"] {
            assert!(patterns.matches(topic), "{topic}");
        }
        for topic in ["ab", "shops", "_schemas", "__consumer_offsets", "__share_group_state"] {
            assert!(!patterns.matches(topic), "{topic}");
        }
    }

    fn patterns(text: &str) -> TopicPatterns {
        TopicPatterns::new(text.split(' ').map(String::from).collect()).unwrap()
    }

    #[test]
    fn exclusions_apply_in_any_position() {
        let patterns = patterns("!shop.test* shop.* a !a !__consumer_offsets");
        assert!(patterns.matches("shop.orders") && patterns.adds("shop.orders"));
        for topic in ["shop.test", "shop.tests", "a", "b"] {
            assert!(!patterns.matches(topic) && !patterns.adds(topic), "{topic}");
        }
    }

    #[test]
    fn internal_topics_of_other_systems_are_added_only_if_named() {
        for topic in ["__amazon_msk_canary", "_confluent-metrics", "_redpanda.audit_log"] {
            assert!(patterns("*").matches(topic), "an existing copy of {topic} is still selected");
            assert!(!patterns("* _* __other").adds(topic), "{topic}");
            assert!(patterns(topic).adds(topic), "{topic}");
            assert!(patterns("__* _confluent* _redpanda.*").adds(topic), "{topic}");
        }
        for topic in ["_private", "__debezium-heartbeat.shop", "_confluent-ksql-default_query"] {
            assert!(patterns("*").adds(topic), "{topic}");
        }
        assert!(!patterns("__*").adds("__consumer_offsets"));
    }

    #[test]
    fn exclusions_must_be_valid_and_need_an_inclusion() {
        for list in [&["!a"][..], &["*", "!"], &["*", "!!a"], &["*", "a!"]] {
            TopicPatterns::new(list.iter().map(|it| (*it).to_owned()).collect()).unwrap_err();
        }
    }

    #[test]
    fn patterns_that_can_never_match_are_rejected() {
        for pattern in ["", "*.orders", "a,b", "a|b", "**", "__audit", &"x".repeat(20 << 10)] {
            let error = TopicPatterns::new(vec![pattern.to_owned()]).unwrap_err();
            assert!(error.to_string().len() < 300, "{error}");
        }
        for count in [0, PATTERNS_MAX + 1] {
            TopicPatterns::new(vec!["*".to_owned(); count]).unwrap_err();
        }
    }
}
