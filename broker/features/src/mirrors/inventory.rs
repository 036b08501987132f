//! Handles what only a Highwater source has: waiting dead letters, and pending schedules.

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::internal::{MirroredLetters, QueueLetters, SourceInventory};
use highwater_wire::v1::MirrorFinding;

use super::findings::{Kind, QUEUE, TOPIC, blocking_if, printable, with_count};
use super::target::{LocalMirror, LocalTopic};
use crate::cluster::GroupId;
use crate::findings::Count;
use crate::replica::OffsetSet;
use crate::replica::queue_limits::REDRIVEN_RANGES_MAX;

/// Reports the pending schedules of the mirror's topics, which are never copied.
pub(super) fn schedule_findings(
    local: &LocalMirror,
    inventory: &SourceInventory,
) -> Vec<MirrorFinding> {
    let mut findings = Vec::new();
    for (name, &count) in &inventory.pending_schedules {
        if local.topics.contains_key(name) {
            let predicate = format!(
                "has {} at the source; schedules are not copied, so create them here and cancel \
                 them there",
                Count::new(count, inventory.has_more_schedules).of("pending schedule")
            );
            let finding = Kind::PendingSchedules.about(TOPIC, name, predicate);
            findings.push(with_count(finding, Some(count)));
        }
    }
    if inventory.has_more_schedules && findings.is_empty() {
        let text = "the source has too many pending schedules to tell whether any is for these topics; upgrade and finalize the source, or check that there and fail over";
        findings.push(Kind::PendingSchedules.general(text));
    }
    findings
}

/// Decides which dead letters wait here after a round.
pub(super) struct LetterPlan<'a> {
    pub(super) local: &'a LocalMirror,
    /// The round's topics, which have been copied up to `ends`.
    pub(super) topics: &'a BTreeMap<String, LocalTopic>,
    pub(super) ends: BTreeMap<GroupId, u64>,
    /// The queues whose positions the round has applied, each with its topic.
    pub(super) queues: BTreeSet<(&'a str, &'a str)>,
}

impl LetterPlan<'_> {
    /// Returns the letters and the losses to store, and reports the waiting letters that
    /// cannot be stored.
    pub(super) fn follow(
        &self,
        source: &[QueueLetters],
        findings: &mut Vec<MirrorFinding>,
    ) -> Vec<MirroredLetters> {
        let mut stored = Vec::new();
        // By queue and topic: the last obstacle, and the number of letters.
        let mut left: BTreeMap<(&str, &String), (Obstacle, Option<u64>)> = BTreeMap::new();
        for letters in source {
            if !self.queues.contains(&(letters.group.as_str(), letters.topic.as_str())) {
                continue;
            }
            let (letter_group, closed) = self.translate(letters).unwrap_or_else(|obstacle| {
                let is_unused = letters.is_known && letters.letter_topic.is_empty();
                if !is_unused && letters.waiting != Some(0) {
                    let key = (letters.group.as_str(), &letters.topic);
                    let before = left.get(&key).map_or(Some(0), |(_, count)| *count);
                    let count = before.zip(letters.waiting).map(|(a, b)| a.saturating_add(b));
                    left.insert(key, (obstacle, count));
                }
                Default::default()
            });
            if let Some(raft_group) = self.raft_group_of(letters) {
                let (group, losses) = (letters.group.clone(), letters.losses);
                stored.push(MirroredLetters { group, raft_group, letter_group, closed, losses });
            }
        }
        for ((queue, topic), (Obstacle { why, is_blocking }, count)) in left {
            let letters = match count {
                Some(count) => {
                    format!("has {}", Count::new(count, false).of("waiting dead letter"))
                }
                None => "may have waiting dead letters or a loss report".to_owned(),
            };
            let predicate = format!("{letters} at the source, which the mirror cannot copy: {why}");
            let finding = Kind::DeadLetters.about_reader(QUEUE, queue, [topic], predicate);
            findings.push(blocking_if(is_blocking, with_count(finding, count)));
        }
        stored
    }

    /// Returns what to assume of a source that is too old to report its letters: that all of them
    /// wait, because repeating a job is safer than forgetting it.
    pub(super) fn assume_all_waiting(
        &self,
        findings: &mut Vec<MirrorFinding>,
    ) -> Vec<MirroredLetters> {
        let mut stored = Vec::new();
        for (name, topic) in self.topics {
            for queue in
                topic.queues.iter().filter(|it| self.queues.contains(&(it.as_str(), name.as_str())))
            {
                let letter_topic =
                    topic.letter_topics.get(queue).and_then(|it| self.topics.get(it));
                let Some(letter_topic) = letter_topic else {
                    continue;
                };
                let groups: Vec<_> = letter_topic.partitions().map(|(_, group)| group).collect();
                for ((_, raft_group), &letter_group) in
                    topic.partitions().zip(groups.iter().cycle())
                {
                    let group = queue.clone();
                    stored.push(MirroredLetters {
                        group,
                        raft_group,
                        letter_group,
                        ..Default::default()
                    });
                }
                if groups.iter().any(|group| self.ends[group] > 0) {
                    let predicate = "lists all of its dead letters as waiting here, because the \
                                     source does not report which were redriven or dismissed";
                    findings.push(Kind::Unchecked.about_reader(QUEUE, queue, [name], predicate));
                }
            }
        }
        stored
    }

    fn partition(&self, topic: &str, index: u32) -> Option<GroupId> {
        Some(self.topics.get(topic)?.view.partitions.get(index as usize)?.group)
    }

    /// Returns the queue's partition here, if the source's has responded.
    fn raft_group_of(&self, letters: &QueueLetters) -> Option<GroupId> {
        self.partition(&letters.topic, letters.partition).filter(|_| letters.is_known)
    }

    /// Returns the partition that holds the letters here, and its closed offsets.
    fn translate(&self, letters: &QueueLetters) -> Result<(GroupId, Vec<u64>), Obstacle> {
        let blocked = |why: String| Obstacle { why, is_blocking: true };
        let name = printable(&letters.letter_topic);
        if self.raft_group_of(letters).is_none() {
            return Err(blocked(format!("partition {} cannot be read", letters.partition)));
        }
        let Some(letter_group) = self.partition(&letters.letter_topic, letters.letter_partition)
        else {
            return Err(match self.local.topics.get(&letters.letter_topic) {
                Some(topic) if topic.is_switched() => Obstacle {
                    why: format!("topic '{name}' has already stopped"),
                    is_blocking: false,
                },
                Some(_) => blocked(format!("topic '{name}' is not being copied with the queue")),
                None => blocked(format!(
                    "add topic '{name}' to the mirror, or redrive or dismiss them at the source"
                )),
            });
        };
        let topic = self.local.topics.get(&letters.topic);
        if topic.and_then(|it| it.letter_topics.get(&letters.group)) != Some(&letters.letter_topic)
        {
            return Err(blocked(format!("set its dead-letter topic here to '{name}'")));
        }
        // A closed offset beyond the copy would hide a letter that is written here later.
        let mut closed: OffsetSet =
            OffsetSet::decode(&letters.closed).take(REDRIVEN_RANGES_MAX).collect();
        closed.remove(self.ends[&letter_group]..u64::MAX);
        Ok((letter_group, closed.encode()))
    }
}

/// Why a queue's letters cannot wait here.
struct Obstacle {
    why: String,
    is_blocking: bool,
}
