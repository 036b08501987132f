//! What a worker does with an event for which it has no handler.

use std::collections::HashSet;

use parking_lot::Mutex;

use super::Outcome;
use crate::event::TYPE;
use crate::record::Event;

/// The most types that a worker remembers having logged.
const LOGGED_TYPES_MAX: usize = 100;
/// The length to which a type is cut, since publishers choose it.
const TYPE_CHARS_MAX: usize = 200;

/// What a worker does with an event for which it has no handler; see
/// [`WorkerBuilder::unhandled`](super::WorkerBuilder::unhandled).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Unhandled {
    /// Finishes the event. In a rolling deployment, old instances then discard the events that only
    /// new ones can handle.
    Skip,
    /// Retries the event like one whose handler failed, so that a newer instance can receive it,
    /// and dead-letters it after the last attempt. The circuit breaker ignores these failures.
    #[default]
    Retry,
    /// Dead-letters the event at once.
    DeadLetter,
}

impl Unhandled {
    pub(super) fn outcome(self, event: &Event) -> Outcome {
        let why = || match type_of(event) {
            Some(name) => format!("the worker has no handler for the type {name:?}"),
            None => "the worker has no handler for an event without ce_type".to_owned(),
        };
        match self {
            Self::Skip => Outcome::Skip,
            Self::Retry => Outcome::Retry(why()),
            Self::DeadLetter => Outcome::DeadLetter(why()),
        }
    }
}

/// Logs the first unhandled event of each type, and others whenever their total has doubled.
#[derive(Default)]
pub(super) struct UnhandledLog {
    types: Mutex<HashSet<Option<String>>>,
}

impl UnhandledLog {
    pub(super) fn record(&self, event: &Event, action: Unhandled, total: u64) {
        let event_type = type_of(event);
        let mut types = self.types.lock();
        let is_new = types.len() < LOGGED_TYPES_MAX && types.insert(event_type.clone());
        drop(types);
        if is_new || total.is_power_of_two() {
            tracing::warn!(
                topic = %event.topic, partition = event.partition, offset = event.offset,
                event_type, ?action, total,
                "an event has no handler; register one with .on(...), or .ignore() its type"
            );
        }
    }
}

fn type_of(event: &Event) -> Option<String> {
    Some(event.attribute(TYPE)?.chars().take(TYPE_CHARS_MAX).collect())
}
