//! Lists, redrives and dismisses the dead letters of queues and consumer groups.
//!
//! Each call performs one step, and returns the selection for the next. Together, the steps cover
//! the letters that were waiting at the first.
//!
//! ```no_run
//! # use highwater_client::{Admin, AdminError, dead_letters::Letters};
//! # async fn example(admin: Admin) -> Result<(), AdminError> {
//! let mut next = Some(Letters::of_queue("charges").limit(50_000));
//! while let Some(letters) = next {
//!     next = admin.redrive(letters).await?.next;
//! }
//! # Ok(())
//! # }
//! ```

use std::ops::Range;

use bytes::Bytes;
use highwater_wire::dead_letter;
use highwater_wire::v1::{self, DeadLetterAction};

use crate::admin::Admin;
use crate::error::AdminError;
use crate::queue::ValuePreview;
use crate::unary::RetryMode;

/// The most letters that brokers list in one step, and change in one.
const LISTED_MAX: u32 = 1_000;
const CHANGED_MAX: u32 = 10_000;

/// Parses `PARTITION:OFFSET`, or `PARTITION:FIRST-LAST` with both ends included, into the arguments
/// of [`Letters::range`].
pub fn parse_range(text: &str) -> Option<(u32, Range<i64>)> {
    dead_letter::parse_range(text).map(|it| (it.partition, it.start_offset..it.end_offset))
}

/// A selection of waiting dead letters.
#[derive(Clone, Debug)]
#[must_use]
pub struct Letters {
    request: v1::DeadLetterServiceProcessRequest,
    limit: u64,
}

impl Letters {
    /// The most ranges in a selection.
    pub const RANGES_MAX: usize = 1_000;

    fn new(queue: String, topic: String, group: String) -> Self {
        let request =
            v1::DeadLetterServiceProcessRequest { queue, topic, group, ..Default::default() };
        Self { request, limit: u64::MAX }
    }

    /// Selects the letters of a queue.
    pub fn of_queue(queue: impl Into<String>) -> Self {
        Self::new(queue.into(), String::new(), String::new())
    }

    /// Selects the letters of a consumer group in `GROUP.dead-letter`.
    pub fn of_group(group: &str) -> Self {
        Self::of_group_in(group, format!("{group}.dead-letter"))
    }

    /// Selects the letters of a consumer group in a dead-letter topic with another name.
    pub fn of_group_in(group: &str, topic: impl Into<String>) -> Self {
        Self::new(String::new(), topic.into(), group.to_owned())
    }

    /// Limits the selection to these offsets of the dead-letter topic, and those of other calls.
    pub fn range(mut self, partition: u32, offsets: Range<i64>) -> Self {
        let (start_offset, end_offset) = (offsets.start, offsets.end);
        self.request.ranges.push(v1::DeadLetterRange { partition, start_offset, end_offset });
        self
    }

    /// Limits the selection to the letters that match a filter, such as `key=a timeout`.
    pub fn filter(mut self, filter: impl Into<String>) -> Self {
        self.request.filter = filter.into();
        self
    }

    /// Lets a list return the beginning of each value, and decode keys that have a schema.
    pub fn with_values(mut self) -> Self {
        self.request.with_values = true;
        self
    }

    /// Stops after this many letters in all steps together.
    pub fn limit(self, limit: u64) -> Self {
        Self { limit, ..self }
    }

    /// Lets a redrive publish a queue's letter to its topic, for every reader, if the original is gone.
    /// A group needs this for a compacted topic, where a copy replaces any newer value of its key.
    pub fn republish(mut self, republish: bool) -> Self {
        self.request.republish = republish;
        self
    }

    /// Lets a redrive of ranges include letters that are not waiting, whose jobs may be done.
    pub fn again(mut self, again: bool) -> Self {
        self.request.again = again;
        self
    }
}

/// A waiting dead letter. What its headers do not state is empty or 0.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Letter {
    /// Its partition in the dead-letter topic.
    pub partition: u32,
    /// Its offset there.
    pub offset: i64,
    /// The first 256 bytes of its key.
    pub key: Option<Bytes>,
    /// The beginning of its value, in a list [with values](Letters::with_values).
    pub value: Option<ValuePreview>,
    /// When it failed, in milliseconds since the Unix epoch. A letter from before version 0.5.0 has
    /// its original's timestamp.
    pub timestamp_ms: i64,
    /// The topic, partition and offset of its original.
    pub original: Option<(String, u32, i64)>,
    /// The queue or consumer group that gave up on it.
    pub group: String,
    /// The number of attempts.
    pub attempts: u32,
    /// The first 1,024 bytes of the reason for its failure.
    pub reason: String,
}

/// The outcome of one step.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct LetterStep {
    /// The selection for the next step, or `None` if this was the last.
    pub next: Option<Letters>,
    /// The listed letters.
    pub letters: Vec<Letter>,
    /// The number of a queue's messages that are ready again.
    pub reopened: u64,
    /// The number of letters that were published to their original topic.
    pub republished: u64,
    /// The number of letters that were dismissed, or whose job had been returned before.
    pub dismissed: u64,
    /// The number of a queue's letters that keep waiting, because they need [`Letters::republish`].
    pub missing: u64,
    /// The number of letters that were closed because they hold no copy of their deleted original.
    pub lost: u64,
    /// The number of letters that were deleted while they were waiting; an upper bound for a group.
    pub expired: u64,
    /// The number of a group's letters that keep waiting, because they cannot be published.
    pub rejected: u64,
    /// Why the last of them was rejected.
    pub rejection: Option<String>,
}

impl Admin {
    /// Lists one page of waiting dead letters, which may be empty although more follow.
    pub async fn dead_letters(&self, letters: Letters) -> Result<LetterStep, AdminError> {
        self.process_letters(DeadLetterAction::List, letters).await
    }

    /// Reopens the originals of a queue's letters, or publishes a group's letters to their original
    /// partitions. After an error, repeating the step returns no letter twice, except with
    /// [`Letters::again`].
    pub async fn redrive(&self, letters: Letters) -> Result<LetterStep, AdminError> {
        self.process_letters(DeadLetterAction::Redrive, letters).await
    }

    /// Ends the wait of dead letters without delivering them. They stay in their topic.
    pub async fn dismiss(&self, letters: Letters) -> Result<LetterStep, AdminError> {
        self.process_letters(DeadLetterAction::Dismiss, letters).await
    }

    async fn process_letters(
        &self,
        action: DeadLetterAction,
        Letters { mut request, limit }: Letters,
    ) -> Result<LetterStep, AdminError> {
        if limit == 0 {
            return Ok(LetterStep::default());
        }
        let (retry_mode, count_max) = match action {
            DeadLetterAction::List => (RetryMode::Always, LISTED_MAX),
            // With a limit, a repeated step would take further letters.
            _ if limit == u64::MAX && !request.again => (RetryMode::Always, CHANGED_MAX),
            _ => (RetryMode::IfNotApplied, CHANGED_MAX),
        };
        request.set_action(action);
        request.count_max = u32::try_from(limit).unwrap_or(u32::MAX).min(count_max);
        let step = self.call(retry_mode, request.clone()).await?;
        let done = step.letters.len() as u64 + step.reopened + step.republished + step.dismissed;
        let limit = if limit == u64::MAX { limit } else { limit.saturating_sub(done) };
        request.cursor = step.cursor;
        let letter = |it: v1::DeadLetter| Letter {
            partition: it.partition,
            offset: it.offset,
            key: it.key,
            value: it.value.map(ValuePreview::from_wire),
            timestamp_ms: it.timestamp_ms,
            original: it.original.map(|at| (it.original_topic, at.partition, at.offset)),
            group: it.group,
            attempts: it.attempts,
            reason: it.reason,
        };
        Ok(LetterStep {
            next: (limit > 0 && !request.cursor.is_empty()).then_some(Letters { request, limit }),
            letters: step.letters.into_iter().map(letter).collect(),
            reopened: step.reopened,
            republished: step.republished,
            dismissed: step.dismissed,
            missing: step.missing,
            lost: step.lost,
            expired: step.expired,
            rejected: step.rejected,
            rejection: (step.rejected > 0).then_some(step.rejection),
        })
    }
}
