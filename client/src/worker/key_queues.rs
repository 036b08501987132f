//! The events that a consumer group's worker holds, in one queue for each key.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::load::{Load, LoadMeter, Share};
use crate::group::Delivery;

/// Identifies the events that are handled one at a time and in order.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct OrderingKey {
    topic: Arc<str>,
    partition: u32,
    key: Option<Bytes>,
    /// Set for an event without a key, which only its own redelivery has to wait for.
    offset: Option<i64>,
}

/// An event in progress.
pub(super) struct Job {
    pub(super) delivery: Delivery,
    /// Kept here because the delivery forgets it when its partition is lost.
    pub(super) topic_id: Option<Arc<str>>,
    _share: Share,
}

impl Job {
    pub(super) fn new(mut delivery: Delivery, meter: &LoadMeter) -> Self {
        let _share = meter.add(Load { events: 1, bytes: delivery.detach(), ..Load::default() });
        Self { topic_id: delivery.topic_id(), delivery, _share }
    }

    pub(super) fn key(&self) -> OrderingKey {
        let event = self.delivery.event();
        let (key, offset) = (event.key.clone(), event.key.is_none().then_some(event.offset));
        OrderingKey { topic: Arc::clone(&event.topic), partition: event.partition, key, offset }
    }
}

/// For each key that has a task, the events that follow the one being handled.
#[derive(Default)]
pub(super) struct KeyQueues(Mutex<HashMap<OrderingKey, VecDeque<Job>>>);

impl KeyQueues {
    /// Queues an event. Returns it instead if its key has no task, which the caller must start.
    pub(super) fn push(&self, job: Job) -> Option<Job> {
        match self.0.lock().entry(job.key()) {
            Entry::Occupied(mut queue) => {
                queue.get_mut().push_back(job);
                None
            }
            Entry::Vacant(queue) => {
                queue.insert(VecDeque::new());
                Some(job)
            }
        }
    }

    /// Returns a key's next event. After `None`, its task must end.
    pub(super) fn pop(&self, key: &OrderingKey) -> Option<Job> {
        let mut queues = self.0.lock();
        let next = queues.get_mut(key)?.pop_front();
        if next.is_none() {
            queues.remove(key);
        }
        next
    }
}
