//! How a change to a topic affects its queues and schedules, in the words of every interface.

use std::fmt;

/// One consequence of changing a topic. It is displayed as a clause that starts in lower case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Impact<'a> {
    /// This queue loses its topic, with this many unfinished messages, if that is known.
    QueueStops(&'a str, Option<u64>),
    /// This queue loses this many unfinished messages, if that is known.
    MessagesExpire(&'a str, Option<u64>),
    /// This queue loses its dead-letter topic.
    DeadLettersStop(&'a str),
    /// This ordered queue gets more partitions.
    OrderBreaks(&'a str),
    /// Pending schedules lose their topic.
    SchedulesFail {
        /// The number that were found.
        count: u64,
        /// Whether there may be others.
        has_more: bool,
    },
    /// These dependents, `queues` or `schedules`, could not be checked.
    Unknown(&'a str),
}

impl Impact<'_> {
    /// Returns the impact on a deleted topic's schedules, given the first page of them.
    pub fn on_schedules(count: usize, has_more: bool) -> Option<Self> {
        match count {
            0 => has_more.then_some(Self::Unknown("schedules")),
            _ => Some(Self::SchedulesFail { count: count as u64, has_more }),
        }
    }
}

impl fmt::Display for Impact<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let messages = |count| counted(count, "unfinished message");
        match *self {
            Self::QueueStops(queue, count) => write!(
                f,
                "queue '{queue}' loses {}, and stops until it is created again",
                messages(count)
            ),
            Self::MessagesExpire(queue, count) => {
                write!(f, "queue '{queue}' loses {}", messages(count))
            }
            Self::DeadLettersStop(queue) => {
                write!(f, "queue '{queue}' loses its dead letters, and cannot write new ones")
            }
            Self::OrderBreaks(queue) => write!(
                f,
                "queue '{queue}' can deliver a key's messages out of order or at the same time, \
                 unless publishers are stopped and it is drained before partitions are added"
            ),
            Self::SchedulesFail { count, has_more } => {
                let at_least = if has_more { "at least " } else { "" };
                write!(f, "{at_least}{} will fail", counted(Some(count), "pending schedule"))
            }
            Self::Unknown(what) => write!(f, "the topic's {what} could not be checked"),
        }
    }
}

fn counted(count: Option<u64>, noun: &str) -> String {
    match count {
        Some(1) => format!("1 {noun}"),
        Some(count) => format!("{count} {noun}s"),
        None => format!("an unknown number of {noun}s"),
    }
}

/// Counts a queue's unfinished messages before `offset`, given its progress in that partition.
pub fn unfinished_before(offset: i64, end_offset: i64, unfinished: &[i64]) -> u64 {
    let undelivered = u64::try_from(offset.saturating_sub(end_offset)).unwrap_or(0);
    undelivered + unfinished.iter().filter(|it| **it < offset).count() as u64
}
