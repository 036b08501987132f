//! Applies a topic's metadata to a subscription: new leaders, new partitions, a re-created topic.

use std::collections::BTreeSet;
use std::sync::Arc;

use tonic::Code;

use super::Driver;
use crate::consumer::cursor::Cursor;
use crate::consumer::queue::ReadState;
use crate::error::{Refusal, reason};
use crate::metadata::TopicView;
use crate::refresher::MetadataUpdate;
use crate::types::Start;

impl Driver {
    pub(super) fn on_metadata(&mut self, result: Result<Arc<TopicView>, Refusal>) {
        match self.refresher.classify(result) {
            MetadataUpdate::View(view) => self.apply_metadata(&view),
            MetadataUpdate::Gone(refusal) => self.end_all(&refusal, &BTreeSet::new()),
            MetadataUpdate::Failed(refusal) => {
                for cursor in self.cursors.values_mut().filter(|cursor| cursor.stream.is_none()) {
                    cursor.last_error = Some(refusal.clone());
                }
            }
        }
    }

    /// Ends every partition that is not in `except`.
    fn end_all(&mut self, refusal: &Refusal, except: &BTreeSet<u32>) {
        if self.is_handled_by_coordinator(refusal) {
            self.refresher.request_refresh();
            return;
        }
        let is_alive =
            |(number, cursor): &(&u32, &Cursor)| !cursor.has_ended && !except.contains(number);
        let alive = self.cursors.iter().filter(is_alive);
        let alive: Vec<u32> = alive.map(|(number, _)| *number).collect();
        for number in alive {
            self.end_partition(number, refusal.clone());
        }
    }

    /// Applies the topic's current partitions and leaders.
    pub(super) fn apply_metadata(&mut self, view: &TopicView) {
        self.refresher.mark_seen(view);
        let restarted = std::mem::take(&mut self.restarted);
        if view.id != self.topic_id {
            let topic = &self.settings.topic;
            let text =
                format!("topic '{topic}' was deleted and created again; seek to read the new one");
            let refusal = Refusal::local(reason::TOPIC_ID_MISMATCH, Code::FailedPrecondition, text);
            self.end_all(&refusal, &restarted);
            if restarted.is_empty() {
                return;
            }
            self.topic_id.clone_from(&view.id);
            for number in restarted.into_iter().filter(|number| *number >= view.partitions()) {
                let text =
                    format!("the new topic '{}' has no partition {number}", self.settings.topic);
                let refusal = Refusal::local(reason::UNKNOWN_PARTITION, Code::NotFound, text);
                self.end_partition(number, refusal);
            }
        }
        let now = self.client.shared.env.now();
        if self.settings.partitions.is_none() {
            for number in 0..view.partitions() {
                // Read a newly added partition from the start, or its first events would be missed.
                self.cursors.entry(number).or_insert_with(|| Cursor::new(Start::Earliest, now));
            }
        }
        let mut read_states = self.read_states.lock();
        for (number, cursor) in &self.cursors {
            let position = match cursor.next {
                Start::Offset(offset) => Some(offset),
                Start::Earliest | Start::Latest | Start::Timestamp(_) => None,
            };
            read_states
                .entry(*number)
                .or_insert_with(|| ReadState { position, ..ReadState::default() });
        }
        drop(read_states);
        self.leaders.resize(view.leaders.len().max(self.leaders.len()), None);
        for ((slot, new), number) in self.leaders.iter_mut().zip(&view.leaders).zip(0..) {
            let stale = match (&slot, new) {
                (Some(old), Some(new)) => old.epoch > new.epoch,
                _ => false,
            };
            if slot == new || stale {
                continue;
            }
            slot.clone_from(new);
            self.refresher.reset_backoff();
            let Some(cursor) = self.cursors.get_mut(&number) else { continue };
            // The backoff does not apply to a new leader.
            cursor.retry_at = None;
            if cursor.rack_replica.is_some() {
                continue;
            }
            let broker = cursor.stream.and_then(|stream| self.streams.get(&stream));
            if let (Some(broker), Some(leader)) = (broker, new)
                && broker.address != leader.address
            {
                // The old leader may not know that it was deposed, and would just go silent.
                cursor.detach(now, None);
            }
        }
    }
}
