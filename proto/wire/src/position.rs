//! Parses a position in a partition, as users write it for the CLI, HTTP and `Subscribe`.

/// The form of a position. Each protocol decides which forms it accepts, and what a number means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PositionText<'a> {
    /// `start`.
    Start,
    /// `end`.
    End,
    /// An integer: an offset, or a Unix time for a protocol that has no offsets.
    Number(i64),
    /// `@TIME`, without the `@`. [`timestamp::parse`](crate::timestamp::parse) reads it.
    Time(&'a str),
    /// Anything else, such as a cursor or a time without `@`.
    Other(&'a str),
}

impl<'a> PositionText<'a> {
    /// Determines the form of `text`.
    pub fn parse(text: &'a str) -> Self {
        match (text, text.strip_prefix('@')) {
            ("start", _) => Self::Start,
            ("end", _) => Self::End,
            (_, Some(time)) => Self::Time(time),
            (_, None) => text.parse().map_or(Self::Other(text), Self::Number),
        }
    }
}
