//! The settings and state of a queue during and after its restore.

use std::collections::BTreeMap;

use super::select::{SelectedQueue, SelectedTopic};
use super::settings::Config;
use crate::backup::manifest::SavedProgress;
use crate::commands::backup::warn;

pub(super) const PAUSED: &str = "paused";
pub(super) const RETENTION: &str = "retention";
const DEAD_LETTER_TOPIC: &str = "dead_letter_topic";
/// The settings while a queue is restored: it delivers nothing, deletes nothing, and has room for
/// every unfinished message.
const SUSPENDED: [(&str, &str); 3] =
    [(PAUSED, "true"), (RETENTION, "hold"), ("unacked_max", "10000")];

/// The brokers' limits on the unfinished deliveries in a partition: of one queue, of all queues
/// together, and what each may have regardless.
const UNFINISHED_MAX: usize = 10_000;
const UNFINISHED_SHARED_MAX: usize = 24_000;
const UNFINISHED_GUARANTEED: usize = 25;

impl SelectedQueue {
    /// Returns the topic to which the queue writes dead letters, if it writes any.
    pub(super) fn dead_letter_topic(&self) -> Option<String> {
        let config = &self.saved.config;
        let writes = config.get("on_failure").is_none_or(|it| it == "dead-letter");
        let topic = config.get(DEAD_LETTER_TOPIC).cloned();
        writes.then(|| topic.unwrap_or_else(|| self.own_dead_letter_topic()))
    }

    fn own_dead_letter_topic(&self) -> String {
        // The queue of a share group has a colon in its name, which a topic cannot have.
        let is_illegal = |it: char| !it.is_ascii_alphanumeric() && !"._-".contains(it);
        format!("{}.dead-letter", self.name.replace(is_illegal, "."))
    }

    /// Keeps the queue from deleting the messages of a sibling that is not restored.
    pub(super) fn hold_back_retention(&mut self) {
        if self.saved.config.get(RETENTION).is_some_and(|it| it == "acknowledged") {
            self.saved.config.remove(RETENTION);
            warn(format!(
                "queue '{}' is restored without retention=acknowledged, which would delete the events of a skipped queue",
                self.name.escape_debug()
            ));
        }
    }
}

pub(super) fn suspended() -> Config {
    SUSPENDED.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Directs the dead letters of renamed topics away from the originals' dead-letter topics: to the
/// renamed copy if there is one, or else to a topic of the queue's own.
pub(super) fn rename_dead_letter_topics(topics: &mut [SelectedTopic]) {
    let is_renamed = |topic: &SelectedTopic| topic.name != topic.source;
    let renamed = topics.iter().filter(|it| is_renamed(it));
    let names: BTreeMap<_, _> = renamed.map(|it| (it.source.clone(), it.name.clone())).collect();
    for queue in topics.iter_mut().filter(|it| is_renamed(it)).flat_map(|it| &mut it.queues) {
        let saved = queue.saved.config.get(DEAD_LETTER_TOPIC);
        // The default already follows the queue's new name.
        let Some(saved) = saved else { continue };
        let topic = names.get(saved).cloned().unwrap_or_else(|| queue.own_dead_letter_topic());
        queue.saved.config.insert(DEAD_LETTER_TOPIC.to_owned(), topic);
    }
}

/// Fits a topic's queues into the limits on unfinished deliveries. They can exceed the shared one,
/// because a run reads them at different times.
pub(super) fn fit_unfinished(queues: &mut [SelectedQueue]) {
    // Small queues come last, since they fit in any case.
    queues.sort_by_key(|queue| {
        queue.saved.partitions.iter().all(|it| it.unfinished.len() <= UNFINISHED_GUARANTEED)
    });
    let mut used = BTreeMap::<usize, usize>::new();
    for SelectedQueue { name, saved, .. } in queues {
        for (partition, progress) in saved.partitions.iter_mut().enumerate() {
            if fit(progress, used.entry(partition).or_default()) {
                let (name, offset) = (name.escape_debug(), progress.end_offset);
                warn(format!(
                    "queue '{name}' has too many unfinished events in partition {partition}, and delivers all events from offset {offset} again"
                ));
            }
        }
    }
}

/// Moves `progress` back until it fits beside `used` deliveries. Returns whether it moved.
fn fit(progress: &mut SavedProgress, used: &mut usize) -> bool {
    let room =
        UNFINISHED_SHARED_MAX.saturating_sub(*used).clamp(UNFINISHED_GUARANTEED, UNFINISHED_MAX);
    let first_excess = progress.unfinished.get(room).copied();
    progress.end_offset = first_excess.unwrap_or(progress.end_offset);
    progress.unfinished.truncate(room);
    *used += progress.unfinished.len();
    first_excess.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queues_beyond_the_shared_limit_repeat_messages_instead_of_losing_them() {
        let mut used = 0;
        for (end_offset, listed) in [(20_000, 10_000), (20_000, 10_000), (8_000, 4_000), (50, 25)] {
            let unfinished = (0..20_000).step_by(2).collect();
            let mut progress =
                SavedProgress { start_offset: 0, end_offset: 20_000, unfinished, unreported: 0 };
            assert_eq!(fit(&mut progress, &mut used), end_offset < 20_000);
            assert_eq!((progress.end_offset, progress.unfinished.len()), (end_offset, listed));
        }
    }
}
