//! Passes a leader's locks to its successor, which then needs no grace period.
//!
//! The locks travel in a `Queues` entry, and the next such entry revokes them. No leader grants or
//! confirms a lock between the two. So a hand-off that is still in the log state lists every lock
//! that exists, whichever replica leads next, and even if the transfer failed.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::internal::{HandedOffLocks, HandedOffWorker, QueueHandOff};
use prost::Message as _;

use super::messages::{Worker, WorkerKind};
use super::queue::{Cause, Durability, Lock, Queue};
use super::stamp::Stamp;
use super::{LOCK_RELIANCE, Machine};
use crate::cluster::QueueId;
use crate::replica::queue_limits::HAND_OFF_BYTES_MAX;

/// A leader that still leads after this long resumes delivering.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// The stages of a hand-off, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HandOff {
    None,
    /// The next entry carries the locks.
    Requested,
    Storing,
    /// The leader writes nothing more, and waits to be replaced.
    Stored {
        until: Duration,
    },
    /// The next entry revokes the hand-off.
    Obsolete,
    Revoking,
}

impl HandOff {
    pub(super) fn after_takeover(is_stored: bool) -> Self {
        if is_stored { Self::Obsolete } else { Self::None }
    }

    pub(super) fn forbids_locks(self) -> bool {
        self != Self::None
    }

    pub(super) fn needs_entry(self) -> bool {
        matches!(self, Self::Requested | Self::Obsolete)
    }

    pub(super) fn allows_entries(self) -> bool {
        !matches!(self, Self::Stored { .. })
    }

    pub(super) fn deadline(self) -> Option<Duration> {
        match self {
            Self::Stored { until } => Some(until),
            _ => None,
        }
    }

    pub(super) fn tick(&mut self, now: Duration) {
        if self.deadline().is_some_and(|until| until <= now) {
            *self = Self::Obsolete;
        }
    }

    /// Returns what the entry that is being taken carries.
    pub(super) fn take(
        &mut self,
        queues: &BTreeMap<QueueId, Queue>,
        now: Duration,
    ) -> Option<QueueHandOff> {
        debug_assert!(
            matches!(self, Self::None | Self::Requested | Self::Obsolete),
            "an entry is taken in stage {self:?}"
        );
        if *self == Self::Obsolete {
            *self = Self::Revoking;
        }
        if *self != Self::Requested {
            return None;
        }
        *self = Self::Storing;
        let workers = queues.values().flat_map(|queue| queue.handed_off_workers(now)).collect();
        let hand_off = QueueHandOff { workers };
        // During a grace period, the leader does not know all locks itself.
        let is_complete = queues.values().all(|queue| queue.grace.offsets.is_empty());
        (is_complete && hand_off.encoded_len() <= HAND_OFF_BYTES_MAX).then_some(hand_off)
    }

    pub(super) fn committed(&mut self, now: Duration) {
        debug_assert!(self.allows_entries(), "an entry has revoked the stored hand-off");
        match self {
            Self::Storing => *self = Self::Stored { until: now + TRANSFER_TIMEOUT },
            Self::Revoking => *self = Self::None,
            _ => {}
        }
    }
}

impl Machine {
    /// Stops delivering, and stores the locks for the next leader.
    pub(in crate::queues) fn begin_hand_off(&mut self) {
        self.queues.values_mut().for_each(Queue::end_reservation);
        self.hand_off = match self.hand_off {
            HandOff::Storing => HandOff::Storing,
            HandOff::Stored { .. } => {
                HandOff::Stored { until: self.context.now.monotonic + TRANSFER_TIMEOUT }
            }
            _ => HandOff::Requested,
        };
    }

    /// Returns whether leadership is about to move. Requests must then go to the next leader.
    pub(in crate::queues) fn is_handing_off(&self) -> bool {
        matches!(self.hand_off, HandOff::Requested | HandOff::Storing | HandOff::Stored { .. })
    }

    /// Returns whether a hand-off is being revoked. Requests must wait for that entry.
    pub(in crate::queues) fn is_resuming(&self) -> bool {
        matches!(self.hand_off, HandOff::Obsolete | HandOff::Revoking)
    }

    /// Returns whether the transfer may start.
    pub(in crate::queues) fn has_handed_off(&self) -> bool {
        !self.hand_off.allows_entries()
    }
}

impl Queue {
    /// Returns the locks by worker. Those of Kafka clients are left out: these discard their
    /// acknowledgements when the leader changes.
    fn handed_off_workers(&self, now: Duration) -> Vec<HandedOffWorker> {
        let until_ms = |at: Duration| {
            u64::try_from(at.saturating_sub(now).as_micros().div_ceil(1_000)).unwrap_or(u64::MAX)
        };
        let mut workers = BTreeMap::new();
        for (offset, lock) in self.locks.iter().filter(|it| it.1.worker.kind != WorkerKind::Member)
        {
            let Worker { id, kind, name, .. } = &lock.worker;
            let worker = workers.entry((id, kind, name)).or_insert_with(|| HandedOffWorker {
                queue_id: self.id,
                worker_id: *id,
                has_stream: *kind == WorkerKind::Stream,
                name: name.to_string(),
                locks: Vec::new(),
            });
            let next = HandedOffLocks {
                offset: *offset,
                count: 1,
                stamp: lock.stamp.0,
                expires_in_ms: until_ms(lock.expires_at),
                limit_in_ms: until_ms(lock.limit_at),
            };
            let continues = |last: &&mut HandedOffLocks| {
                next == HandedOffLocks {
                    offset: last.offset + u64::from(last.count),
                    count: 1,
                    ..**last
                }
            };
            match worker.locks.last_mut().filter(continues) {
                Some(last) => last.count += 1,
                None => worker.locks.push(next),
            }
        }
        workers.into_values().collect()
    }

    pub(super) fn take_over_locks(&mut self, hand_off: &QueueHandOff) {
        let (id, now) = (self.id, self.now());
        for handed_off in hand_off.workers.iter().filter(|worker| worker.queue_id == id) {
            let worker = match handed_off.has_stream {
                true => Worker::stream(handed_off.worker_id, &handed_off.name),
                false => Worker::request(&handed_off.name),
            };
            for locks in &handed_off.locks {
                let lock = Lock {
                    worker: worker.clone(),
                    previous_worker: None,
                    stamp: Stamp(locks.stamp),
                    expires_at: now + Duration::from_millis(locks.expires_in_ms),
                    limit_at: now + Duration::from_millis(locks.limit_in_ms),
                    reliance: LOCK_RELIANCE,
                    durability: Durability::Memory,
                    orphan: handed_off.has_stream.then(|| self.new_orphan(Cause::HandOff)),
                };
                for offset in locks.offset..locks.offset.saturating_add(locks.count.into()) {
                    self.advance_frontier(offset + 1);
                    let lock = match self.locks.get(&offset) {
                        // A stored lock then needs no margin for differing clocks.
                        Some(stored) => Lock {
                            expires_at: stored.expires_at.min(lock.expires_at),
                            limit_at: stored.limit_at.min(lock.limit_at),
                            ..stored.clone()
                        },
                        None => lock.clone(),
                    };
                    self.lock(offset, lock);
                }
            }
        }
    }
}
