//! What the broker and the Rust client share about dead letters: their headers, the notation that
//! selects them, and their retention.

use std::collections::BTreeMap;

use crate::v1::DeadLetterRange;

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
/// The event's original timestamp, in milliseconds since the Unix epoch. If a letter has this
/// header, its own timestamp is the time of the failure (ADR 124).
pub const TIMESTAMP: &str = "dead-letter-timestamp";
/// Marks a placeholder for an event that was deleted before it could be copied.
pub const LOST: &str = "dead-letter-lost";
/// Marks a letter that only names its event, because its share group does not copy records.
pub const OMITTED: &str = "dead-letter-omitted";

/// The compaction lag that stands for no limit: 1,000 years.
const UNLIMITED_LAG_MS: i64 = 1_000 * 365 * 86_400_000;

/// Parses `PARTITION:OFFSET`, or `PARTITION:FIRST-LAST` with both ends included.
pub fn parse_range(text: &str) -> Option<DeadLetterRange> {
    let (partition, offsets) = text.split_once(':')?;
    let (first, last) = offsets.split_once('-').unwrap_or((offsets, offsets));
    let (partition, start_offset) = (partition.parse().ok()?, first.parse().ok()?);
    let end_offset = last.parse::<i64>().ok()?.checked_add(1)?;
    (start_offset < end_offset).then_some(DeadLetterRange { partition, start_offset, end_offset })
}

/// Returns the settings that make the topic `target` keep records `factor` times as long as the
/// topic `source`. Both configurations must include their defaults. No change shortens retention.
pub fn retention_changes(
    source: &BTreeMap<String, String>,
    factor: i64,
    target: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    type Config = BTreeMap<String, String>;
    let has = |config: &Config, policy| {
        config.get("cleanup.policy").is_some_and(|it| it.contains(policy))
    };
    let limit = |config: &Config, key| config.get(key)?.parse::<i64>().ok().filter(|it| *it >= 0);
    let needed = |key| limit(source, key).filter(|_| has(source, "delete"))?.checked_mul(factor);
    let needed_ms = needed("retention.ms");
    let lag_ms = needed_ms.unwrap_or(i64::MAX).min(UNLIMITED_LAG_MS);
    let needs = [
        ("delete", "retention.ms", needed_ms),
        ("delete", "retention.bytes", needed("retention.bytes")),
        ("compact", "min.compaction.lag.ms", Some(lag_ms)),
        ("compact", "max.compaction.lag.ms", Some(lag_ms)),
    ];
    let unmet = needs.into_iter().filter(|&(policy, key, needed)| {
        has(target, policy) && limit(target, key).is_some_and(|it| it < needed.unwrap_or(i64::MAX))
    });
    unmet.map(|(_, key, needed)| (key.to_owned(), needed.unwrap_or(-1).to_string())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_includes_its_last_offset() {
        let parse =
            |text| parse_range(text).map(|it| (it.partition, it.start_offset..it.end_offset));
        assert_eq!([parse("1:5"), parse("0:2-4")], [Some((1, 5..6)), Some((0, 2..5))]);
        for invalid in ["", "5", "0:-1", "0:4-3", "0:1-", "0:0--1", "0:9223372036854775807"] {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn retention_is_only_extended() {
        let pairs = |text: &str| -> BTreeMap<String, String> {
            let pairs = text.split(' ').filter_map(|it| it.split_once('='));
            pairs.map(|(key, value)| (key.into(), value.into())).collect()
        };
        let defaults = "cleanup.policy=delete retention.ms=7 min.compaction.lag.ms=0";
        let config = |text| pairs(&format!("{defaults} {text}"));
        for (source, factor, target, expected) in [
            ("retention.ms=3", 2, "", ""),
            ("", 2, "retention.ms=-1", ""),
            ("", 2, "", "retention.ms=14"),
            ("cleanup.policy=compact", 1, "", "retention.ms=-1"),
            ("", 1, "retention.bytes=5", "retention.bytes=-1"),
            ("retention.ms=9", 1, "cleanup.policy=compact", "min.compaction.lag.ms=9"),
        ] {
            assert_eq!(
                retention_changes(&config(source), factor, &config(target)),
                pairs(expected)
            );
        }
    }
}
