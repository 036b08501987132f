//! A simulated worker, which keeps its locks confirmed, and sometimes stalls or crashes. It gets no
//! errors: it repeats a request until a leader responds.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt;

use super::oracle::HeldLock;
use super::{Context, Message, Request, Response};
use crate::cluster::{QueueId, QueueSettings};
use crate::queues::machine::{Action, LOCK_RELIANCE, Outcome, Receipt, Settlement, Worker};
use crate::replica::simulation::{Address, Cluster, Phase};

/// The most messages that a worker handles at a time.
const CONCURRENCY: usize = 8;

/// A message that the worker has received.
struct Job {
    receipt: Receipt,
    /// When the worker requested it.
    requested_at: Duration,
    /// Until when the worker relies on its lock.
    valid_until: Duration,
    done_at: Duration,
    /// Set once the handler has returned.
    action: Option<Action>,
    /// When to send the next extension, or the action.
    send_at: Duration,
}

pub(super) struct Client {
    index: usize,
    queue: QueueId,
    worker: Worker,
    /// For how long it relies on a lock after requesting it, and at most with all extensions.
    reliance: Duration,
    reliance_max: Duration,
    slow_jobs_in_20: i32,
    jobs: Vec<Job>,
    /// The offset and delivery ID of every message, because the network duplicates responses.
    seen: BTreeSet<(u64, u64)>,
    pull_at: Duration,
    stalled_until: Duration,
}

impl Client {
    pub(super) fn new(
        index: usize,
        queue: QueueId,
        has_stream: bool,
        context: &mut Context,
    ) -> Self {
        let (jobs, seen, pull_at, stalled_until) = Default::default();
        let QueueSettings { lock, lock_max, .. } = context.definitions.by_id[&queue].settings;
        let (worker, reliance, reliance_max) = match has_stream {
            true => {
                (Worker::stream(context.next_id().into(), "worker"), LOCK_RELIANCE, Duration::MAX)
            }
            false => (Worker::request("worker"), lock, lock_max),
        };
        Self {
            index,
            queue,
            worker,
            reliance,
            reliance_max,
            slow_jobs_in_20: context.focus().map_or(2, |it| it.slow_jobs_in_20),
            jobs,
            seen,
            pull_at,
            stalled_until,
        }
    }

    pub(super) fn valid_locks(&self, now: Duration) -> impl Iterator<Item = HeldLock> + '_ {
        let valid = self.jobs.iter().filter(move |it| it.action.is_none() && now < it.valid_until);
        valid.map(|job| HeldLock {
            queue: self.queue,
            offset: job.receipt.offset,
            client: self.index,
            requested_at: job.requested_at,
            generation: (!self.worker.has_stream()).then_some(job.receipt.generation),
        })
    }

    pub(super) fn receive(
        &mut self,
        cluster: &mut Cluster<'_>,
        sent_at: Duration,
        response: Response,
    ) {
        let valid_until = sent_at + self.reliance;
        match response {
            Response::Delivered(receipts) => {
                for receipt in receipts {
                    if !self.seen.insert((receipt.offset, receipt.delivery_id)) {
                        continue;
                    }
                    let draw: i32 = cluster.random().random_range(0..20);
                    let work_ms = match draw < self.slow_jobs_in_20 {
                        _ if cluster.phase() != Phase::Faulty => 0..10,
                        true => 1_000..7_000,
                        false => 0..400,
                    };
                    let (done_at, send_at) = (cluster.after(work_ms), cluster.after(200..400));
                    let requested_at = sent_at;
                    self.jobs.push(Job {
                        receipt,
                        requested_at,
                        valid_until,
                        done_at,
                        action: None,
                        send_at,
                    });
                }
            }
            Response::Settled(Settlement { action, receipts }, outcomes) => {
                for (receipt, outcome) in receipts.into_iter().zip(outcomes) {
                    let Some(at) = self.jobs.iter().position(|job| job.receipt == receipt) else {
                        continue;
                    };
                    let job = &mut self.jobs[at];
                    match (&action, outcome) {
                        (Action::Extend, Outcome::Done) => {
                            let limit = job.requested_at.saturating_add(self.reliance_max);
                            job.valid_until = job.valid_until.max(valid_until.min(limit));
                        }
                        (Action::Extend, Outcome::Unconfirmed) => {
                            cluster.count("locks unconfirmed")
                        }
                        // The handler continues, and its acknowledgement may still succeed.
                        (Action::Extend, Outcome::Stale) => cluster.count("locks lost"),
                        _ => _ = self.jobs.remove(at),
                    }
                }
            }
        }
    }

    pub(super) fn step(&mut self, cluster: &mut Cluster<'_>, context: &mut Context) {
        let now = cluster.now();
        if cluster.fault_chance(1) {
            if cluster.random().random() {
                cluster.count("workers crashed");
                self.jobs.clear();
                if self.worker.has_stream() {
                    self.worker = Worker::stream(context.next_id().into(), "worker");
                }
            } else {
                cluster.count("workers stalled");
                self.stalled_until = cluster.after(500..4_000);
            }
        }
        if now < self.stalled_until {
            return;
        }
        let mut requests = Vec::new();
        for job in &mut self.jobs {
            if job.action.is_none() && job.done_at <= now {
                (job.action, job.send_at) = (Some(choose_action(cluster)), now);
            }
            // Without a stream, it extends a lock only shortly before its end.
            let can_wait = job.action.is_none() && now + LOCK_RELIANCE < job.valid_until;
            if job.send_at <= now && !can_wait {
                job.send_at = cluster.after(200..400);
                let action = job.action.clone().unwrap_or(Action::Extend);
                requests.push(Request::Settle(Settlement { action, receipts: vec![job.receipt] }));
            }
        }
        if self.pull_at <= now && self.jobs.len() < CONCURRENCY {
            self.pull_at = cluster.after(50..150);
            requests.push(Request::Pull { count: CONCURRENCY - self.jobs.len() });
        }
        for request in requests {
            let (queue, worker) = (self.queue, self.worker.clone());
            let message = Message::Request { queue, worker, sent_at: now, request };
            context.send_to_leader(cluster, Address::Client(self.index), context.source, message);
        }
    }
}

fn choose_action(cluster: &mut Cluster<'_>) -> Action {
    match cluster.random().random_range(0..20) {
        _ if cluster.phase() != Phase::Faulty => Action::Acknowledge,
        0..3 => Action::Retry { delay: None, reason: "busy".into() },
        3..5 => Action::Reject { reason: "invalid".into() },
        5 => Action::Release { delay: Duration::ZERO },
        _ => Action::Acknowledge,
    }
}
