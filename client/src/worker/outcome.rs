//! The result of a handler, and the conversions into it.

use std::fmt::Display;
use std::time::Duration;

/// The result of handling an event.
///
/// A handler may also return `()`, which means [`Outcome::Done`], or a `Result`, whose error
/// becomes [`Outcome::Retry`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The event was handled.
    Done,
    /// The event is irrelevant to this service. It is committed and counted as skipped.
    Skip,
    /// The attempt failed, and is retried with backoff. After too many failures the event is
    /// dead-lettered.
    Retry(String),
    /// The event cannot be handled yet, and is retried after this delay. This does not count as a
    /// failure.
    RetryAfter(Duration),
    /// The event can never be handled, and is dead-lettered with this reason.
    DeadLetter(String),
    /// The service cannot continue. The worker stops with this reason, and the event stays
    /// uncommitted.
    Fatal(String),
}

impl From<()> for Outcome {
    fn from((): ()) -> Self {
        Self::Done
    }
}

impl<T: Into<Outcome>, E: Display> From<Result<T, E>> for Outcome {
    fn from(result: Result<T, E>) -> Self {
        match result {
            Ok(outcome) => outcome.into(),
            // `#` includes the causes of an anyhow error.
            Err(error) => Self::Retry(format!("{error:#}")),
        }
    }
}
