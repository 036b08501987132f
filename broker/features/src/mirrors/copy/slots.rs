//! The partitions of one fetcher: each one's state machine, or its way to getting one.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::oneshot::{self, error::TryRecvError};

use super::appends::AppendUnit;
use super::router::{Context, Route};
use super::{BACKOFF, Need, PartitionCopy, Progress, Step, Tail};
use crate::backoff::Backoff;
use crate::error::BrokerError;
use crate::mirrors::source::{Fetched, SourceResult};
use crate::replica::MirrorPosition;

/// The delay after a failed write. Each attempt fetches the records again.
const WRITE_BACKOFF: Duration = Duration::from_millis(500);

/// What the partitions of one fetch have in common.
#[derive(Clone, Copy)]
pub(super) struct Exchange {
    pub(super) sent_ms: i64,
    pub(super) sent_at: Duration,
    pub(super) received_ms: i64,
    pub(super) received_at: Duration,
    pub(super) is_large: bool,
}

pub(super) struct Slot {
    pub(super) route: Route,
    stage: Stage,
    backoff: Backoff,
    retry_at: Duration,
    /// When the latest fetch that got a response was sent.
    fetched_at: Duration,
}

type TailRead = oneshot::Receiver<Result<Option<Tail>, BrokerError>>;

enum Stage {
    Closed,
    /// A task reads the log's position, so that a slow partition delays no other.
    Opening(oneshot::Receiver<Result<MirrorPosition, BrokerError>>),
    Open {
        copy: Box<PartitionCopy>,
        has_failed_write: Arc<AtomicBool>,
        /// The task that serves [`Need::Tail`]. The copy cannot grow meanwhile.
        tail_read: Option<TailRead>,
    },
}

/// Returns a slot for each route, and keeps those of known partitions.
pub(super) fn reroute(slots: Vec<Slot>, routes: &[Route]) -> Vec<Slot> {
    let mut known: HashMap<_, _> =
        slots.into_iter().map(|slot| (Arc::as_ptr(&slot.route.destination), slot)).collect();
    let slot = |route: &Route| match known.remove(&Arc::as_ptr(&route.destination)) {
        Some(slot) if slot.route == *route => slot,
        other => {
            let mut stage = other.map_or(Stage::Closed, |slot| slot.stage);
            if let Stage::Open { copy, .. } = &mut stage {
                copy.on_leader_change();
            }
            let (retry_at, fetched_at) = (Duration::ZERO, Duration::ZERO);
            Slot { route: route.clone(), stage, backoff: BACKOFF, retry_at, fetched_at }
        }
    };
    routes.iter().map(slot).collect()
}

impl Slot {
    /// Whether it waits for the local log, and should soon join the fetches.
    pub(super) fn is_joining(&self, now: Duration) -> bool {
        matches!(self.stage, Stage::Opening(_)) || matches!(self.need(now), Need::Tail { .. })
    }

    /// Brings the state machine in line with the log, without waiting.
    pub(super) fn maintain(&mut self, context: &Arc<Context>, now: Duration) {
        let destination = &self.route.destination;
        let is_ahead = matches!(&self.stage, Stage::Open { has_failed_write, .. }
            if has_failed_write.load(Ordering::Relaxed));
        match &mut self.stage {
            _ if !destination.is_copying() => self.stage = Stage::Closed,
            Stage::Closed if self.retry_at <= now => {
                let (sender, position) = oneshot::channel();
                let handle = destination.handle.clone();
                let read = async move { _ = sender.send(handle.mirror_position().await) };
                context.copier.host.spawn(Box::pin(read));
                self.stage = Stage::Opening(position);
            }
            Stage::Closed => {}
            Stage::Opening(position) => match position.try_recv() {
                Err(TryRecvError::Empty) => {}
                Ok(Ok(position)) => {
                    let copy = Box::new(PartitionCopy::new(&position));
                    let (has_failed_write, tail_read) = (Arc::default(), None);
                    self.stage = Stage::Open { copy, has_failed_write, tail_read };
                    self.update(context, now, |_| {});
                }
                failed => {
                    destination.report_write(failed.ok().and_then(Result::err).as_ref());
                    (self.stage, self.retry_at) = (Stage::Closed, now + self.backoff.next_delay());
                }
            },
            Stage::Open { .. } if is_ahead => {
                (self.stage, self.retry_at) = (Stage::Closed, now + WRITE_BACKOFF);
            }
            Stage::Open { .. } => {}
        }
        debug_assert!(
            !is_ahead || matches!(self.stage, Stage::Closed),
            "a state machine must not outlive its failed write"
        );
        self.maintain_comparison(context, now);
    }

    /// Passes on a request for a comparison, and reads the copy's last records for one.
    fn maintain_comparison(&mut self, context: &Arc<Context>, now: Duration) {
        let Stage::Open { copy, tail_read, .. } = &mut self.stage else { return };
        copy.request_comparison(self.route.destination.ticket());
        let Need::Tail { from, end } = copy.need() else { return };
        if now < self.retry_at {
            return;
        }
        let read = tail_read.get_or_insert_with(|| {
            let (sender, read) = oneshot::channel();
            let (shared, handle) = (Arc::clone(context), self.route.destination.handle.clone());
            context.copier.host.spawn(Box::pin(async move {
                let (host, mirror) = (&*shared.copier.host, &shared.mirror);
                _ = sender.send(Tail::read(host, mirror, &handle, from..end).await);
            }));
            read
        });
        let result = match read.try_recv() {
            Err(TryRecvError::Empty) => return,
            result => result.unwrap_or(Ok(None)),
        };
        *tail_read = None;
        match result {
            Ok(Some(tail)) => self.update(context, now, |copy| copy.on_tail(tail)),
            Ok(None) => (self.stage, self.retry_at) = (Stage::Closed, now + WRITE_BACKOFF),
            Err(error) => self.update(context, now, |copy| {
                copy.on_error(format!("cannot read the copy's last events: {error}"));
            }),
        }
    }

    /// Whether the source's settings must be read before [`Self::on_fetched`].
    pub(super) fn needs_settings(&self, fetched: &Fetched, now_ms: i64) -> bool {
        matches!(&self.stage, Stage::Open { copy, .. } if copy.needs_settings(fetched, now_ms))
    }

    pub(super) fn need(&self, now: Duration) -> Need {
        match &self.stage {
            Stage::Open { copy, .. } if self.retry_at <= now => copy.need(),
            _ => Need::Nothing,
        }
    }

    /// Passes a response to the state machine, publishes its progress, and backs off after an error.
    pub(super) fn update(
        &mut self,
        context: &Context,
        now: Duration,
        change: impl FnOnce(&mut PartitionCopy),
    ) {
        let Stage::Open { copy, .. } = &mut self.stage else { return };
        let destination = &self.route.destination;
        copy.set_delete_retention_ms(destination.delete_retention_ms());
        let had_failed = copy.progress().failure.is_some();
        change(copy);
        debug_assert!(!had_failed || copy.need() == Need::Nothing, "a failure is final");
        copy.check_invariants();
        let source_leader_epoch =
            copy.progress().source_high_watermark.and(Some(self.route.source_leader_epoch));
        let progress = Progress { source_leader_epoch, ..copy.progress().clone() };
        destination.report(progress, self.fetched_at);
        if copy.take_error() {
            self.retry_at = now + self.backoff.next_delay();
            context.stale_routes.notify_one();
        } else if copy.progress().source_high_watermark.is_some() {
            self.backoff.reset();
        }
    }

    pub(super) fn on_disconnect(&mut self, problem: &str) {
        if let Stage::Open { copy, .. } = &mut self.stage {
            copy.on_error(problem.to_owned());
            // The connection has a backoff of its own.
            copy.take_error();
        }
        self.route.destination.report_problem(problem);
    }

    pub(super) fn on_fetched(
        &mut self,
        context: &Context,
        exchange: Exchange,
        result: SourceResult<Fetched>,
        unit: &mut AppendUnit,
    ) {
        // The topic may have failed or begun to stop during the fetch.
        if !self.route.destination.is_copying() {
            return;
        }
        let mut step = Step::default();
        self.fetched_at = exchange.sent_at;
        self.update(context, exchange.received_at, |copy| {
            debug_assert!(matches!(copy.need(), Need::Records(_)), "no records were requested");
            copy.on_fetch_sent(exchange.sent_ms);
            if exchange.is_large {
                copy.on_large_response();
            }
            step = copy.on_fetched(result, exchange.received_ms);
        });
        let Stage::Open { copy, has_failed_write, .. } = &self.stage else { return };
        let destination = &self.route.destination;
        if !step.writes.is_empty() {
            unit.push(destination, has_failed_write, step);
        } else if copy.progress().source_stable_offset == Some(destination.handle.high_watermark())
        {
            // A write whose outcome was unknown has committed after all.
            destination.report_write(None);
        }
    }
}
