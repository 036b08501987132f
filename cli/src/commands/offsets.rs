//! Compares an offset from the command line with the log, before a command acts on it.

use std::ops::Range;

use highwater_client::{Admin, Start, reason};

use super::consume::blocked;
use super::{Session, losses};
use crate::env;
use crate::failure::{Exit, Failure};
use crate::output::{list, notice};
use crate::position::{Position, Timestamp, as_unix_time_ms};

/// The offsets of a topic's selected partitions, as far as their leaders have reported them.
#[derive(Default)]
pub(super) struct Bounds(Vec<(u32, Range<i64>)>);

impl Bounds {
    /// Looks up `partitions`, or all of them, if `to` is an offset. Fails if that offset looks like
    /// a Unix time and is in no log, because the command would skip every event.
    pub(super) async fn check(
        session: &Session,
        admin: &Admin,
        topic: &str,
        partitions: &[u32],
        to: Start,
    ) -> Result<Self, Failure> {
        let Start::Offset(offset) = to else { return Ok(Self::default()) };
        let context = format!("comparing offset {offset} with '{topic}'");
        let described = match session.with_timeout(&context, admin.get_topic(topic)).await {
            Ok(described) => described,
            // Describing the topic needs a permission that the command itself may not need.
            Err(failure) if failure.exit_code() == Exit::NotAllowed as u8 => {
                notice(&format!("warning: {}", failure.message()));
                return Ok(Self::default());
            }
            Err(failure) => return Err(failure),
        };
        let mut selected = described.partitions;
        selected.retain(|it| partitions.is_empty() || partitions.contains(&it.partition));
        let known = selected.iter().filter_map(|it| Some((it.partition, it.offsets()?)));
        let bounds = Vec::from_iter(known);
        let is_beyond = !selected.is_empty() && bounds.iter().all(|(_, it)| it.end < offset);
        let Some(time_ms) = as_unix_time_ms(offset).filter(|_| is_beyond) else {
            return Ok(Self(bounds));
        };
        let failure = match bounds.len() == selected.len() {
            true => Failure::usage(format!("offset {offset} is beyond the end of '{topic}'")),
            false => Failure::new(Exit::TimedOut, "a leader did not respond").context(&context),
        };
        Err(failure.hint(format!("if you mean {}, write @{offset}", Timestamp(time_ms))))
    }

    /// Like [`Self::check`], for commands that move no offset into the log. Only one that looks like
    /// a time costs a request.
    pub(super) async fn reject_time(
        session: &Session,
        admin: &Admin,
        topic: &str,
        partitions: &[u32],
        to: Position,
    ) -> Result<(), Failure> {
        match to {
            Position::Offset(offset) if as_unix_time_ms(offset).is_some() => {
                Self::check(session, admin, topic, partitions, Start::Offset(offset))
                    .await
                    .map(drop)
            }
            _ => Ok(()),
        }
    }

    /// Fails if `to` is an offset that a partition lacks, as a command that moves none would.
    pub(super) fn check_contains(&self, to: Start) -> Result<(), Failure> {
        let lacking = self.lacking(to).next();
        lacking
            .map_or(Ok(()), |(offset, partition, log)| Err(out_of_range(offset, partition, &log)))
    }

    /// Fails unless each partition has an event at `offset`.
    pub(super) fn check_has_event(&self, offset: i64) -> Result<(), Failure> {
        let lacking = self.0.iter().find(|(_, log)| !log.contains(&offset));
        lacking.map_or(Ok(()), |(partition, log)| Err(out_of_range(offset, *partition, log)))
    }

    /// Whether `to` is an offset before the start of a partition.
    pub(super) fn start_after(&self, to: Start) -> bool {
        matches!(to, Start::Offset(offset) if self.0.iter().any(|(_, it)| offset < it.start))
    }

    /// Reports the partitions in which the offset `to` becomes the nearer end of the log.
    pub(super) fn report_moves(&self, to: Start) {
        for (offset, partition, Range { start, end }) in self.lacking(to) {
            let (side, nearest) = if offset < start { ("start", start) } else { ("end", end) };
            report_move(partition, offset, side, nearest);
        }
    }

    /// Returns the partitions that end before the offset `to`, each with its log start.
    pub(super) fn ending_before(&self, to: i64) -> Vec<(u32, i64)> {
        self.0.iter().filter(|(_, log)| log.end < to).map(|(at, log)| (*at, log.start)).collect()
    }

    /// Returns the offset `to` with each partition that lacks it.
    fn lacking(&self, to: Start) -> impl Iterator<Item = (i64, u32, Range<i64>)> {
        self.0.iter().filter_map(move |(partition, offsets)| match to {
            Start::Offset(offset) if !(offsets.start..=offsets.end).contains(&offset) => {
                Some((offset, *partition, offsets.clone()))
            }
            _ => None,
        })
    }
}

/// Reports that a command uses the `side` of a log, at `to`, instead of `offset`.
pub(super) fn report_move(partition: u32, offset: i64, side: &str, to: i64) {
    notice(&format!("note: partition {partition} has no offset {offset}; using its {side}, {to}"));
}

fn out_of_range(offset: i64, partition: u32, Range { start, end }: &Range<i64>) -> Failure {
    let message = format!(
        "offset {offset} is out of range: partition {partition} begins at {start} and ends at {end}"
    );
    Failure::from_reason(reason::OFFSET_OUT_OF_RANGE, message)
}

/// Reports a starting time that has not come yet, since every current event is then skipped.
pub(super) fn report_future_time(to: Start) {
    if let Start::Timestamp(time_ms) = to
        && time_ms > env::wall_ms()
    {
        notice(&format!(
            "note: {} is in the future, so this skips all earlier events",
            Timestamp(time_ms)
        ));
    }
}

/// Reports the partitions in which `end` is the start of an open transaction, since the events after
/// it are then not skipped. The command does not depend on this lookup.
pub(super) async fn report_open_transactions(admin: &Admin, topic: &str, partitions: &[u32]) {
    let blocked = match losses::in_time(blocked::in_topic(admin, topic, partitions)).await {
        Ok(blocked) => blocked,
        Err(failure) => return warn_of_unknown_end(&failure),
    };
    let ends = Vec::from_iter(blocked.iter().map(|(at, end)| format!("{end} in {topic}/{at}")));
    if !ends.is_empty() {
        notice(&format!(
            "note: 'end' stops at an open transaction, and skips no events from offset {}",
            list(&ends)
        ));
    }
}

/// Warns that open transactions could not be looked up. The command itself reports a wrong name.
pub(super) fn warn_of_unknown_end(failure: &Failure) {
    if failure.exit_code() != Exit::NotFound as u8 {
        notice(&format!("warning: 'end' may stop at an open transaction: {}", failure.message()));
    }
}
