//! Tracks which consumer groups the responses to `GroupService.List` cover.
//!
//! A node lists only the groups of the `__consumer_offsets` partitions that it leads. A list of all
//! groups is complete once every partition is covered by some node's response.

use std::fmt;

/// The request metadata key that selects whose groups `List` returns: `cluster` or `node`.
pub const SCOPE_KEY: &str = "highwater-scope";

/// The response metadata key that carries the [`Coverage`] of one node's list.
pub const COVERAGE_KEY: &str = "highwater-coordinator-partitions";

/// For each partition of the offsets topic, whether its groups were listed.
///
/// It is empty while that topic does not exist. On the wire it is one `0` or `1` per partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage(Vec<bool>);

impl Coverage {
    /// Parses the wire form; `None` if it is malformed.
    pub fn parse(text: &str) -> Option<Self> {
        let flag = |digit| matches!(digit, b'0' | b'1').then_some(digit == b'1');
        text.bytes().map(flag).collect()
    }

    /// Adds the partitions that another response covers.
    pub fn merge(&mut self, other: &Self) {
        self.0.resize(self.0.len().max(other.0.len()), false);
        for (covered, other) in self.0.iter_mut().zip(&other.0) {
            *covered |= other;
        }
    }

    /// Whether no responding node had the offsets topic.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the partitions that are not covered, in order.
    pub fn missing(&self) -> Vec<u32> {
        (0..).zip(&self.0).filter(|(_, covered)| !**covered).map(|(number, _)| number).collect()
    }
}

impl FromIterator<bool> for Coverage {
    fn from_iter<I: IntoIterator<Item = bool>>(flags: I) -> Self {
        Self(flags.into_iter().collect())
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|covered| f.write_str(if *covered { "1" } else { "0" }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_coverage_misses_only_partitions_that_no_response_covers() {
        let mut all = Coverage::default();
        for text in ["", "1000", "0010"] {
            all.merge(&Coverage::parse(text).unwrap());
        }
        assert_eq!((all.to_string().as_str(), all.missing()), ("1010", vec![1, 3]));
        assert_eq!(Coverage::parse("12"), None);
    }
}
