//! A simulated operator, who occasionally seeks, retries, skips, purges, redrives and dismisses.

use std::collections::BTreeMap;
use std::ops::Range;

use rand::RngExt;
use rand::seq::IteratorRandom;

use super::{Bug, Context};
use crate::cluster::QueueId;
use crate::error::BrokerError;
use crate::queues::machine::{LetterIndex, Queue, Reopening, Selection};
use crate::replica::simulation::{Cluster, Phase};

/// The operator's requests to one leader.
pub(super) struct Operator {
    leader_epoch: u64,
    indexes: BTreeMap<QueueId, LetterIndex>,
}

impl Operator {
    pub(super) fn new(leader_epoch: u64) -> Self {
        Self { leader_epoch, indexes: BTreeMap::new() }
    }

    /// `recent` is an offset near the end of the log.
    pub(super) fn step(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
        queue: &mut Queue,
        recent: u64,
    ) {
        let (label, has_changed) = match cluster.random().random_range(0..1_000) {
            0..30 => {
                ("stuck messages skipped", matches!(queue.skip(&Selection::AllStuck), Ok(1..)))
            }
            _ if cluster.phase() != Phase::Faulty => return,
            30..50 => ("messages retried", matches!(queue.retry(&Selection::AllStuck), Ok(1..))),
            50..60 if !context.is_compacted(recent) => {
                let retry = |queue: &mut Queue| queue.retry(&Selection::Offsets(vec![recent]));
                let count = match context.bug {
                    Some(Bug::RetryLeavesLetter) => {
                        let jobs =
                            self.read_letters(context, queue).waiting().values().copied().collect();
                        queue.retry(&Selection::Offsets(jobs)).ok()
                    }
                    _ => self.supersede(context, queue, recent..recent + 1, retry),
                };
                ("messages retried", count == Some(1))
            }
            60 => (
                "seeks",
                self.supersede(context, queue, recent..u64::MAX, |it| it.seek(recent)).is_some(),
            ),
            61..70 => return self.take_letter(cluster, context, queue),
            70..73 => ("purges", queue.purge(recent).is_ok_and(|it| it.count > 0)),
            _ => return,
        };
        if has_changed {
            cluster.count(label);
        }
    }

    /// Redrives a waiting letter, or dismisses it if its original is gone.
    fn take_letter(&mut self, cluster: &mut Cluster<'_>, context: &mut Context, queue: &mut Queue) {
        let index = self.read_letters(context, queue);
        let Some(&job) = index.waiting().values().choose(cluster.random()) else { return };
        let reopening =
            if context.is_compacted(job) { Ok(Reopening::Gone) } else { index.redrive(queue, job) };
        match reopening {
            Ok(Reopening::Open) => {
                cluster.count("dead letters redriven");
                context.oracle.redriven(self.leader_epoch, queue.id(), job);
            }
            Ok(Reopening::Gone) if index.close(queue, &[job], |_| Ok(())).is_ok() => {
                cluster.count("dead letters dismissed")
            }
            _ => {}
        }
    }

    /// Applies a change to `jobs` and closes their letters, unless a letter is in flight.
    fn supersede<T>(
        &mut self,
        context: &Context,
        queue: &mut Queue,
        jobs: Range<u64>,
        change: impl FnOnce(&mut Queue) -> Result<T, BrokerError>,
    ) -> Option<T> {
        queue.pause_relay()?;
        queue.resume_relay();
        let index = self.read_letters(context, queue);
        let dead: Vec<u64> =
            index.waiting().values().copied().filter(|it| jobs.contains(it)).collect();
        index.close(queue, &dead, change).ok()
    }

    fn read_letters(&mut self, context: &Context, queue: &Queue) -> &mut LetterIndex {
        let index = self.indexes.entry(queue.id()).or_default();
        let end = context.dead_letters.len() as u64;
        index.follow(queue, queue.letter_group().unwrap_or(0), 0..end);
        let from = index.next_unread();
        let own =
            (0..).zip(&context.dead_letters).filter(|(at, it)| *at >= from && it.0 == queue.id());
        index.read(own.map(|(at, (_, job))| (at, *job)), end);
        index.check_invariants();
        index
    }
}
