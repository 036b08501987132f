//! Applies a topic's metadata to a subscription: new leaders, new partitions, a re-created topic.

use std::collections::BTreeSet;
use std::sync::Arc;

use tonic::Code;

use super::Driver;
use crate::consumer::cursor::Cursor;
use crate::consumer::queue::Place;
use crate::error::{Refusal, reason};
use crate::metadata::TopicView;
use crate::refresher::MetadataUpdate;
use crate::types::Start;

impl Driver {
    pub(super) fn on_metadata(&mut self, answer: Result<Arc<TopicView>, Refusal>) {
        match self.refresher.judge(answer) {
            MetadataUpdate::View(view) => self.learn(&view),
            MetadataUpdate::Gone(refusal) => self.end_all(&refusal, &BTreeSet::new()),
            MetadataUpdate::Obstacle(refusal) => {
                for cursor in self.cursors.values_mut().filter(|cursor| cursor.stream.is_none()) {
                    cursor.obstacle = Some(refusal.clone());
                }
            }
        }
    }

    /// Ends every partition that is not in `but`.
    fn end_all(&mut self, refusal: &Refusal, but: &BTreeSet<u32>) {
        if self.is_for_the_group(refusal) {
            self.refresher.want();
            return;
        }
        let is_alive = |(number, cursor): &(&u32, &Cursor)| !cursor.ended && !but.contains(number);
        let alive = self.cursors.iter().filter(is_alive);
        let alive: Vec<u32> = alive.map(|(number, _)| *number).collect();
        for number in alive {
            self.end(number, refusal.clone());
        }
    }

    /// Applies the topic's current partitions and leaders.
    pub(super) fn learn(&mut self, view: &TopicView) {
        self.refresher.knows(view);
        let revived = std::mem::take(&mut self.revived);
        if view.id != self.topic_id {
            let topic = &self.settings.topic;
            let text =
                format!("topic '{topic}' was deleted and created again; seek to read the new one");
            let refusal = Refusal::local(reason::TOPIC_ID_MISMATCH, Code::FailedPrecondition, text);
            self.end_all(&refusal, &revived);
            if revived.is_empty() {
                return;
            }
            self.topic_id.clone_from(&view.id);
            for number in revived.into_iter().filter(|number| *number >= view.partitions()) {
                let text =
                    format!("the new topic '{}' has no partition {number}", self.settings.topic);
                let refusal = Refusal::local(reason::UNKNOWN_PARTITION, Code::NotFound, text);
                self.end(number, refusal);
            }
        }
        let now = self.client.shared.env.now();
        if self.settings.partitions.is_none() {
            for number in 0..view.partitions() {
                // Read a newly added partition from the start, or its first events would be missed.
                self.cursors.entry(number).or_insert_with(|| Cursor::new(Start::Earliest, now));
            }
        }
        let mut places = self.places.lock();
        for (number, cursor) in &self.cursors {
            let position = match cursor.next {
                Start::Offset(offset) => Some(offset),
                Start::Earliest | Start::Latest | Start::Timestamp(_) => None,
            };
            places.entry(*number).or_insert_with(|| Place { position, ..Place::default() });
        }
        drop(places);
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
            self.refresher.was_new();
            let Some(cursor) = self.cursors.get_mut(&number) else { continue };
            // The backoff does not apply to a new leader.
            cursor.retry_at = None;
            if cursor.near.is_some() {
                continue;
            }
            let line = cursor.stream.and_then(|stream| self.lines.get(&stream));
            if let (Some(line), Some(leader)) = (line, new)
                && line.address != leader.address
            {
                // The old leader may not know that it was deposed, and would just go silent.
                cursor.detach(now, None);
            }
        }
    }
}
