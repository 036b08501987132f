//! Compares the machine with a model that keeps one state for each message, under seeded random
//! requests, commits, timeouts, failovers and retention.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::isolate::SHARED_CRASHES_MAX;
use super::testing::{QUEUE, Slot, TestPartition};
use super::{Action, Disconnect, GRACE_PERIOD, Outcome, Receipt, Selection, Worker};
use crate::cluster::{OnFailure, QueueOrder};

const SEEDS: u64 = 100;
const STEPS: usize = 250;
/// Time passes in these units, so that no timer falls within the machine's resolution of another.
const UNIT: Duration = Duration::from_secs(1);
const LOCK: Duration = Duration::from_secs(5);
const DELIVERIES_MAX: u32 = 4;

/// A message's durable state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Durable {
    Open { failures: u32, backoff: Duration },
    Stuck,
    Finished,
}

const FRESH: Durable = Durable::Open { failures: 0, backoff: Duration::ZERO };

#[derive(Clone, Copy, Debug)]
struct Lock {
    worker: u64,
    receipt: Receipt,
    expires_at: Duration,
    /// Set while the message is known to be its worker's only one.
    alone_until: Option<Duration>,
}

struct Model {
    random: SmallRng,
    partition: TestPartition,
    order: QueueOrder,
    unacked_max: usize,
    /// By offset, with the time of the commit.
    committed: Vec<(Durable, Duration)>,
    writing: BTreeMap<u64, Durable>,
    pending: BTreeMap<u64, Durable>,
    locks: BTreeMap<u64, Lock>,
    /// Every receipt of this generation, with its worker.
    receipts: Vec<(u64, Receipt)>,
}

fn worker(id: u64) -> Worker {
    Worker::stream(id, "worker")
}

fn index(offset: u64) -> usize {
    offset.try_into().unwrap()
}

impl Model {
    fn new(seed: u64) -> Self {
        let mut random = SmallRng::seed_from_u64(seed);
        let order = *[QueueOrder::None, QueueOrder::Key, QueueOrder::Partition]
            .choose(&mut random)
            .unwrap();
        let unacked_max = *[6, 10_000].choose(&mut random).unwrap();
        let partition = TestPartition::new(|settings| {
            (settings.order, settings.unacked_max, settings.lock) = (order, unacked_max, LOCK);
            (settings.max_deliveries, settings.on_failure) = (DELIVERIES_MAX, OnFailure::Keep);
        });
        let (committed, writing, pending, locks, receipts) = Default::default();
        let unacked_max = unacked_max as usize;
        Self { random, partition, order, unacked_max, committed, writing, pending, locks, receipts }
    }

    fn offsets(&self) -> std::ops::Range<u64> {
        0..self.committed.len() as u64
    }

    fn state(&self, offset: u64) -> Durable {
        self.committed[index(offset)].0
    }

    fn is_gap(&self, offset: u64) -> bool {
        self.partition.log[index(offset)] == Slot::Gap
    }

    fn is_unfinished(&self, offset: u64) -> bool {
        !self.is_gap(offset) && self.state(offset) != Durable::Finished
    }

    fn is_changing(&self, offset: u64) -> bool {
        self.pending.contains_key(&offset) || self.writing.contains_key(&offset)
    }

    fn is_suspect(&self, offset: u64) -> bool {
        matches!(self.state(offset), Durable::Open { failures, .. } if failures + 2 >= DELIVERIES_MAX)
    }

    fn share_an_order(&self, a: u64, b: u64) -> bool {
        let (a, b) = (&self.partition.log[index(a)], &self.partition.log[index(b)]);
        match self.order {
            QueueOrder::None => false,
            QueueOrder::Key => a == b && *a != Slot::Message { key: None },
            QueueOrder::Partition => true,
        }
    }

    fn is_deliverable(&self, offset: u64) -> bool {
        let (Durable::Open { backoff, .. }, since) = self.committed[index(offset)] else {
            return false;
        };
        !self.is_gap(offset)
            && since + backoff <= self.partition.now
            && !self.is_changing(offset)
            && !self.locks.keys().any(|it| *it == offset || self.share_an_order(*it, offset))
            && !(0..offset).any(|it| self.is_unfinished(it) && self.share_an_order(it, offset))
    }

    fn publish(&mut self) {
        let key = Some(vec![self.random.random_range(0..4)]).filter(|key| key[0] != 0);
        let is_gap = self.random.random_ratio(1, 8);
        self.partition.log.push(if is_gap { Slot::Gap } else { Slot::Message { key } });
        self.committed.push((FRESH, Duration::ZERO));
    }

    /// Requests messages, checks each one, and returns their number.
    fn acquire(&mut self, id: u64, count: usize) -> usize {
        let was_ready = self.partition.queue().is_ready();
        let (deliveries, is_alone) = self.partition.acquire_from(QUEUE, &worker(id), count);
        assert!(!is_alone || self.locks.values().all(|lock| lock.worker != id));
        assert!(deliveries.len() <= count && (was_ready || deliveries.is_empty()));
        for delivery in &deliveries {
            let (receipt, offset) = (delivery.receipt, delivery.receipt.offset);
            assert!(self.is_deliverable(offset), "{offset} is delivered");
            // A reopened message may wait until the outcome of a later one is committed.
            let may_wait = |offset| {
                self.offsets().any(|it| self.is_changing(it) && self.share_an_order(it, offset))
            };
            // Suspects and other messages take turns.
            let is_overtaken =
                |it: &u64| self.is_deliverable(*it) && !may_wait(*it) && !self.is_suspect(*it);
            match self.is_suspect(offset) {
                true if delivery.count >= DELIVERIES_MAX => assert_eq!(deliveries.len(), 1),
                true => assert!(deliveries.iter().all(|it| self.is_suspect(it.receipt.offset))),
                false => assert_eq!((0..offset).find(is_overtaken), None),
            }
            assert!(
                matches!(self.state(offset), Durable::Open { failures, .. } if failures + 1 == delivery.count)
            );
            let unacked = match self.order {
                QueueOrder::Key => self.locks.len(),
                _ => (0..offset).filter(|it| self.is_unfinished(*it)).count(),
            };
            assert!(unacked < self.unacked_max);
            let expires_at = self.partition.now + LOCK;
            let alone_until = is_alone.then_some(expires_at);
            self.locks.insert(offset, Lock { worker: id, receipt, expires_at, alone_until });
            self.receipts.push((id, receipt));
        }
        deliveries.len()
    }

    fn change(&mut self, offset: u64, state: Durable) {
        self.locks.remove(&offset);
        self.pending.insert(offset, state);
    }

    fn fail(&mut self, offset: u64, has_backoff: bool) {
        let Durable::Open { failures, .. } = self.state(offset) else {
            panic!("{offset} was locked")
        };
        let backoff = UNIT * (u32::from(has_backoff) << failures);
        let is_shared_crash = !has_backoff && self.locks[&offset].alone_until.is_none();
        let is_last =
            failures + 1 >= DELIVERIES_MAX + u32::from(is_shared_crash) * SHARED_CRASHES_MAX;
        self.change(
            offset,
            if is_last {
                Durable::Stuck
            } else {
                Durable::Open { failures: failures + 1, backoff }
            },
        );
    }

    fn settle(&mut self) {
        let held: Vec<_> = self.locks.values().map(|lock| (lock.worker, lock.receipt)).collect();
        let from = if self.random.random_ratio(1, 5) { &self.receipts } else { &held };
        let Some(&(id, receipt)) = from.choose(&mut self.random) else { return };
        let (offset, lock) = (receipt.offset, self.locks.get(&receipt.offset).copied());
        let is_held = lock.is_some_and(|lock| lock.receipt == receipt);
        let action = match self.random.random_range(0..10) {
            0 | 1 if is_held => Action::Retry { delay: None, reason: String::new() },
            2 if is_held => Action::Reject { reason: String::new() },
            3 if is_held => Action::Release { delay: Duration::ZERO },
            4 if is_held => Action::Extend,
            _ => Action::Acknowledge,
        };
        let outcome = self.partition.settle(&worker(id), action.clone(), receipt);
        assert_eq!(
            outcome == Outcome::Done,
            lock.is_none_or(|lock| lock.worker == id),
            "{action:?} {offset}"
        );
        match action {
            _ if outcome != Outcome::Done => {}
            Action::Acknowledge if self.state(offset) == Durable::Finished => {}
            Action::Acknowledge if self.writing.get(&offset) == Some(&Durable::Finished) => {}
            Action::Acknowledge => self.change(offset, Durable::Finished),
            Action::Retry { .. } => self.fail(offset, true),
            Action::Reject { .. } => self.change(offset, Durable::Stuck),
            Action::Release { .. } => _ = self.locks.remove(&offset),
            Action::Abandon { .. } | Action::Suspend => unreachable!("no worker sends {action:?}"),
            Action::Extend => {
                let (lock, now) = (self.locks.get_mut(&offset).unwrap(), self.partition.now);
                lock.expires_at = now + LOCK;
                lock.alone_until.take_if(|until| now >= *until);
            }
        }
    }

    fn begin_write(&mut self) {
        if self.partition.writing.is_none() && self.writing.is_empty() {
            self.partition.begin_write();
            self.writing = std::mem::take(&mut self.pending);
        }
    }

    fn finish_write(&mut self) {
        let floor = self.partition.state().ack_floor();
        self.partition.finish_write();
        assert!(self.partition.state().ack_floor() >= floor);
        for (offset, state) in std::mem::take(&mut self.writing) {
            self.committed[index(offset)] = (state, self.partition.now);
        }
    }

    fn commit_all(&mut self) {
        self.finish_write();
        self.begin_write();
        self.finish_write();
    }

    fn wait(&mut self) {
        // In small steps, or the machine would see a stall.
        for _ in 0..5 {
            self.partition.now += UNIT / 5;
            self.partition.observe().tick();
        }
        let expired = self.locks.iter().filter(|(_, lock)| lock.expires_at <= self.partition.now);
        for offset in expired.map(|(offset, _)| *offset).collect::<Vec<_>>() {
            self.fail(offset, false);
        }
    }

    fn wait_for_grace_period(&mut self) {
        (0..GRACE_PERIOD.as_secs()).for_each(|_| self.wait());
    }

    /// Replaces the leader. Some workers report their locks, and the others have crashed.
    fn fail_over(&mut self, hands_off: bool) {
        if hands_off {
            self.commit_all();
            self.partition.transfer();
            // The transfer has committed the resulting expiries too.
            self.expire();
            self.commit_all();
        } else {
            if self.random.random() {
                self.finish_write();
            }
            self.partition.fail_over();
            (self.writing, self.pending) = Default::default();
            self.locks.retain(|_, lock| lock.worker != 3);
        }
        for (offset, lock) in self.locks.clone() {
            let outcome = self.partition.settle(&worker(lock.worker), Action::Extend, lock.receipt);
            match outcome {
                // An operator has reopened an earlier message, or gaps fill the limit again.
                Outcome::Stale
                    if !hands_off
                        && (self.order == QueueOrder::Partition || self.unacked_max < 10_000) =>
                {
                    self.locks.remove(&offset);
                }
                Outcome::Stale if offset < self.partition.log_start => {
                    _ = self.locks.remove(&offset)
                }
                Outcome::Stale => panic!("the lock on {offset} was lost"),
                _ => self.locks.get_mut(&offset).unwrap().expires_at = self.partition.now + LOCK,
            }
        }
        self.receipts = self.locks.values().map(|lock| (lock.worker, lock.receipt)).collect();
        if !hands_off {
            self.expire();
            assert_eq!(self.acquire(1, 100), 0);
            self.wait_for_grace_period();
        }
    }

    fn operate(&mut self) {
        self.commit_all();
        let retained = self.partition.log_start..self.offsets().end;
        if retained.is_empty() {
            return;
        }
        let offset = self.random.random_range(retained);
        let selection = Selection::Offsets(vec![offset]);
        match self.random.random_range(0..7) {
            0 => {
                self.partition.queue().seek(offset).unwrap();
                self.partition.commit_all();
                for (at, state) in (0..).zip(&mut self.committed) {
                    *state = (if at < offset { Durable::Finished } else { FRESH }, Duration::ZERO);
                }
                (self.locks, self.receipts) = Default::default();
                self.wait_for_grace_period();
            }
            1 => {
                self.partition.log_start += (offset - self.partition.log_start).min(5);
                self.expire();
            }
            6 => self.purge(offset),
            _ if self.is_gap(offset) => {}
            2 if matches!(self.partition.queue().skip(&selection), Ok(1)) => {
                self.change(offset, Durable::Finished)
            }
            3.. if matches!(self.partition.queue().retry(&selection), Ok(1)) => {
                assert!(self.state(offset) != FRESH && !self.locks.contains_key(&offset));
                self.change(offset, FRESH);
            }
            _ => {}
        }
    }

    fn purge(&mut self, end: u64) {
        let count = self.partition.queue().purge(end).unwrap().count;
        let is_waiting = |it: &u64| self.is_unfinished(*it) && !self.locks.contains_key(it);
        let retained = self.partition.log_start..end;
        let waiting: Vec<u64> = retained.clone().filter(is_waiting).collect();
        let gaps = retained.filter(|it| self.is_gap(*it)).count();
        assert!((waiting.len()..=waiting.len() + gaps).contains(&index(count)));
        waiting.into_iter().for_each(|offset| self.change(offset, Durable::Finished));
    }

    /// Ticks, and expects the messages below the log start to expire unless they are in use.
    fn expire(&mut self) {
        self.partition.observe().tick();
        // A new leader cannot learn the key of a deleted message. It ends that message's lock, and
        // later messages do not wait for its expiry to commit.
        let (is_keyed, log_start) = (self.order == QueueOrder::Key, self.partition.log_start);
        let kept = &self.partition.queue().locks;
        self.locks
            .retain(|offset, _| !is_keyed || *offset >= log_start || kept.contains_key(offset));
        let deleted =
            (0..log_start).filter(|it| self.is_unfinished(*it) && !self.locks.contains_key(it));
        let deleted: Vec<u64> = deleted.collect();
        for offset in &deleted {
            if !self.is_changing(*offset) {
                self.change(*offset, Durable::Finished);
            }
        }
        if is_keyed && !deleted.is_empty() {
            self.commit_all();
            self.expire();
        }
    }

    /// Takes every ready message, and checks that the machine holds nothing back.
    fn check_at_rest(&mut self) {
        while self.partition.queue().is_ready()
            || self.partition.observe().awaited_entry() > self.partition.machine.entries_committed()
        {
            // A message whose locks have expired may need an idle worker.
            let idle = (1..=u64::MAX).find(|id| self.locks.values().all(|lock| lock.worker != *id));
            self.acquire(idle.unwrap(), 100);
            self.commit_all();
            self.expire();
        }
        if let Some(offset) = self.offsets().find(|it| self.is_deliverable(*it)) {
            let known =
                self.offsets().filter(|it| self.is_unfinished(*it) || self.is_gap(*it)).count();
            assert!(known > self.unacked_max, "{offset} is not delivered");
        }
        let counts = self.partition.queue().describe(true).counts.unwrap();
        let count =
            |wanted: &dyn Fn(u64) -> bool| self.offsets().filter(|it| wanted(*it)).count() as u64;
        let is_delayed = |offset| matches!(self.committed[index(offset)], (Durable::Open { backoff, .. }, since) if since + backoff > self.partition.now);
        assert_eq!(counts.in_flight, self.locks.len() as u64);
        assert_eq!(counts.delayed, count(&is_delayed));
        assert_eq!(counts.stuck, count(&|it| self.state(it) == Durable::Stuck));
        let unfinished = counts.ready + counts.in_flight + counts.delayed + counts.stuck;
        assert_eq!(unfinished + counts.acknowledged + counts.expired, self.offsets().end);
        for offset in self.offsets().filter(|it| !self.is_gap(*it)) {
            assert_eq!(
                self.partition.state().is_finished(offset),
                !self.is_unfinished(offset),
                "{offset}"
            );
        }
    }

    fn step(&mut self) {
        match self.random.random_range(0..100) {
            0..18 => self.publish(),
            18..38 => {
                let count = self.random.random_range(1..4);
                let id = self.random.random_range(1..=3);
                self.acquire(id, count);
            }
            38..62 => self.settle(),
            62..71 => self.begin_write(),
            71..80 => self.finish_write(),
            80..88 => self.wait(),
            88..93 => self.operate(),
            93 => self.fail_over(false),
            94 => self.fail_over(true),
            95 => {
                self.partition.queue().disconnect(&worker(1), Disconnect::Clean);
                self.locks.retain(|_, lock| lock.worker != 1);
            }
            _ => self.check_at_rest(),
        }
        self.expire();
        self.partition.machine.check_invariants();
    }
}

#[test]
fn the_machine_agrees_with_a_model_of_single_messages() {
    for seed in 0..SEEDS {
        let mut model = Model::new(seed);
        let run = catch_unwind(AssertUnwindSafe(|| {
            (0..STEPS).for_each(|_| model.step());
            model.check_at_rest();
        }));
        let Model { order, committed, writing, pending, locks, partition, .. } = &model;
        let states: Vec<_> = committed.iter().zip(&partition.log).enumerate().collect();
        assert!(
            run.is_ok(),
            "seed {seed} fails with order {order:?}:\n{states:?}\n{writing:?}\n{pending:?}\n{locks:?}\n{:?}",
            partition.machine
        );
    }
}
