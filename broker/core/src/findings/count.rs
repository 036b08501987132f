//! Counts that may be partly unknown.

use std::iter::Sum;

/// A number of items. The default is exactly zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Count {
    pub known: u64,
    /// Whether some part could not be counted.
    pub is_partial: bool,
    /// Whether `known` may be too high for the parts that were counted.
    pub is_estimate: bool,
}

impl Count {
    pub const fn new(known: u64, is_partial: bool) -> Self {
        Self { known, is_partial, is_estimate: false }
    }

    pub fn is_zero(self) -> bool {
        self.known == 0 && !self.is_partial
    }

    /// Returns the number, or `None` if nothing is known.
    pub fn value(self) -> Option<u64> {
        (self.known > 0 || !self.is_partial).then_some(self.known)
    }

    /// Returns the number in words: `4`, `at least 4` or `an unknown number`.
    pub fn number(self) -> String {
        match self.value() {
            None => "an unknown number".to_owned(),
            Some(known) if self.is_partial && self.is_estimate => format!("about {known} or more"),
            Some(known) if self.is_partial => format!("at least {known}"),
            Some(known @ 1..) if self.is_estimate => format!("up to {known}"),
            Some(known) => known.to_string(),
        }
    }

    /// Like [`Self::number`], followed by a noun whose plural ends in `s`.
    pub fn of(self, noun: &str) -> String {
        match self.value() {
            None => format!("{} of {noun}s", self.number()),
            Some(1) => format!("{} {noun}", self.number()),
            Some(_) => format!("{} {noun}s", self.number()),
        }
    }
}

impl From<Option<u64>> for Count {
    fn from(count: Option<u64>) -> Self {
        Self::new(count.unwrap_or(0), count.is_none())
    }
}

impl Sum for Count {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), |sum, part| Self {
            known: sum.known.saturating_add(part.known),
            is_partial: sum.is_partial || part.is_partial,
            is_estimate: sum.is_estimate || part.is_estimate,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_part_is_never_counted_as_zero() {
        let sum = |parts: &[Option<u64>]| parts.iter().copied().map(Count::from).sum::<Count>();
        assert_eq!(sum(&[Some(0), Some(1)]).of("event"), "1 event");
        assert_eq!(sum(&[Some(2), None]).of("event"), "at least 2 events");
        let unknown = sum(&[Some(0), None]);
        assert_eq!(unknown.of("event"), "an unknown number of events");
        assert!(!unknown.is_zero());
    }
}
