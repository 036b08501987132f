//! The records that a topic configuration change would delete, as reported by `TopicService.Plan`.

use std::fmt;

/// The response metadata key that carries a [`Deletion`].
pub const DELETION_KEY: &str = "highwater-deletion";

/// The response metadata key that describes what a change has destroyed. It may be repeated.
pub const WARNING_KEY: &str = "highwater-warning";

/// An unfinished restore marks its topics with a `min.compaction.lag.ms` of this base (285 million
/// years) plus a 32-bit fingerprint.
#[doc(hidden)]
pub const RESTORE_MARKER_BASE: u64 = 9_000_000_000_000_000_000;

/// The settings of a queue through which a change can delete or pass over events.
#[doc(hidden)]
pub const DESTRUCTIVE_QUEUE_KEYS: &[&str] =
    &["dead_letter_topic", "filter", "max_deliveries", "on_failure", "retention"];

/// The settings of a queue that choose its dead-letter topic. Setting one creates a missing topic.
#[doc(hidden)]
pub const DEAD_LETTER_KEYS: &[&str] = &["dead_letter_topic", "on_failure"];

/// The records that a change of a topic's configuration would delete.
///
/// On the wire it is a list of `name=number` pairs, separated by commas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Deletion {
    /// Whether the change lowers `retention.ms` or `retention.bytes`, or puts them into effect. If
    /// false, no records are counted.
    pub lowers_retention: bool,
    /// Records that exceed the lowered limits now or within a minute.
    pub records: u64,
    /// Records that the topic holds.
    pub records_total: u64,
    /// Partitions whose leaders did not respond. Neither count includes their records.
    pub unknown_partitions: u32,
    /// Whether the topic is compacted. The counts are then upper bounds: they include the offsets
    /// of records that compaction has already removed.
    pub is_compacted: bool,
    /// Whether compaction may remove superseded records or tombstones sooner. The counts exclude
    /// such records.
    pub compacts_sooner: bool,
    /// Whether the change turns compaction on. `compacts_sooner` is then set too.
    pub starts_compaction: bool,
}

impl Deletion {
    /// Whether the change deletes records, or may do so.
    pub fn is_destructive(&self) -> bool {
        self.records > 0 || self.unknown_partitions > 0 || self.compacts_sooner
    }

    /// Returns a human-readable description of the effect, starting with a verb, or `None` if no
    /// limit is lowered.
    pub fn summary(&self) -> Option<String> {
        let Self { records, records_total, unknown_partitions, .. } = *self;
        let up_to = if self.is_compacted && records > 0 { "up to " } else { "" };
        let counted = format!("{up_to}{records} of {records_total} records");
        let plural = if unknown_partitions == 1 { "" } else { "s" };
        let unknown = format!(
            "an unknown number of records in {unknown_partitions} partition{plural} that could not be checked"
        );
        let retention = self.lowers_retention.then(|| match (records, unknown_partitions) {
            (_, 0) => format!("deletes {counted}"),
            (0, _) => format!("deletes {unknown}"),
            _ => format!("deletes {counted}, plus {unknown}"),
        });
        let compaction = match self.starts_compaction {
            true => "lets compaction delete all but the last record of each key",
            false => "lets compaction delete superseded records or tombstones sooner",
        };
        let compaction = self.compacts_sooner.then(|| compaction.to_owned());
        [retention, compaction].into_iter().flatten().reduce(|a, b| format!("{a} and {b}"))
    }

    /// Parses the wire form, ignoring unknown names from later versions. Returns `None` if it is
    /// malformed.
    pub fn parse(text: &str) -> Option<Self> {
        let number = |name: &str| {
            let mut pairs = text.split(',').filter_map(|pair| pair.split_once('='));
            pairs.find(|(key, _)| *key == name)?.1.parse::<u64>().ok()
        };
        Some(Self {
            lowers_retention: number("lowers_retention")? != 0,
            records: number("records")?,
            records_total: number("records_total")?,
            unknown_partitions: number("unknown_partitions")?.try_into().ok()?,
            is_compacted: number("is_compacted")? != 0,
            compacts_sooner: number("compacts_sooner")? != 0,
            starts_compaction: number("starts_compaction").is_some_and(|number| number != 0),
        })
    }
}

impl fmt::Display for Deletion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pairs = [
            ("lowers_retention", self.lowers_retention.into()),
            ("records", self.records),
            ("records_total", self.records_total),
            ("unknown_partitions", self.unknown_partitions.into()),
            ("is_compacted", self.is_compacted.into()),
            ("compacts_sooner", self.compacts_sooner.into()),
            ("starts_compaction", self.starts_compaction.into()),
        ];
        f.write_str(&pairs.map(|(name, number)| format!("{name}={number}")).join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wire_form_round_trips_and_missing_fields_are_rejected() {
        let deletion = Deletion {
            lowers_retention: true,
            records: 3,
            records_total: 9,
            unknown_partitions: 2,
            is_compacted: true,
            compacts_sooner: true,
            starts_compaction: true,
        };
        assert_eq!(Deletion::parse(&format!("{deletion},later=x")), Some(deletion));
        assert_eq!(Deletion::parse("lowers_retention=1"), None);
    }
}
