//! What groups, queues and transactions lose when a topic's oldest events are deleted. Deleting
//! the topic, trimming it and lowering its retention differ only in the offsets.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;

use futures::FutureExt;
use highwater_wire::v1;

use super::Preview;
use crate::access::{Principal, Resource};
use crate::cluster::QueueId;
use crate::cluster::topic_config::TopicConfig;
use crate::cluster::{QueueView, TopicView};
use crate::findings::{Count, Finding, Kind};
use crate::groups::dead_letter_topic_of;
use crate::service::Isolation;
use crate::service::groups::everywhere::DESCRIBED_MAX;
use crate::service::inspection::{InspectionService, in_time};

/// The offsets that a change deletes.
pub(super) struct Cut<'a> {
    pub(super) topic: &'a Arc<TopicView>,
    /// By partition. `None` if they are not known.
    pub(super) ranges: BTreeMap<u32, Option<Range<i64>>>,
    pub(super) deletes_topic: bool,
    pub(super) holds: Holds,
}

/// Whether a cut waits for unfinished messages and waiting dead letters.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Holds {
    Ignored,
    /// They are kept, except for the messages of this queue.
    Kept(Option<QueueId>),
}

impl Holds {
    /// Returns how these limits treat holds. Only a size limit can override one.
    pub(super) fn under(config: &TopicConfig, released: Option<QueueId>) -> Self {
        if config.delete && config.retention_bytes.is_some() {
            Self::Ignored
        } else {
            Self::Kept(released)
        }
    }
}

/// A reader's next offset in each partition. In the others, it has everything left to read.
type Position = HashMap<u32, i64>;

/// The deleted events from some position on.
#[derive(Default)]
struct Measured {
    events: Count,
    /// Whether some of them belong to an open transaction.
    has_open_transaction: bool,
}

impl InspectionService {
    /// Returns a preview without a summary.
    pub(super) async fn preview_cut(&self, principal: &Principal, cut: &Cut<'_>) -> Preview {
        let start = [Position::new()];
        let (mut all, groups, queues, letters) = futures::join!(
            self.measure_cut(cut, &start).boxed(),
            self.group_losses(principal, cut).boxed(),
            self.queue_losses(principal, cut).boxed(),
            self.letter_losses(principal, cut).boxed()
        );
        let Measured { events, has_open_transaction } = all.pop().unwrap_or_default();
        let mut losses: Vec<Finding> = [groups, queues, letters].into_iter().flatten().collect();
        if has_open_transaction {
            let text = "some of the events belong to a transaction that is still open";
            losses.push(Finding::new(
                Kind::OpenTransactions,
                Resource::Topic(&cut.topic.name),
                text,
            ));
        }
        let mut notes = Vec::from_iter(self.visibility_note(principal));
        if !cut.deletes_topic && !events.is_zero() {
            notes.extend(self.redrive_notes(principal, cut.topic).boxed().await);
        }
        Preview { summary: String::new(), events, losses, notes }
    }

    /// Counts the events at the cut's offsets.
    pub(super) async fn count_events(&self, cut: &Cut<'_>) -> Count {
        self.measure_cut(cut, &[Position::new()]).await.pop().unwrap_or_default().events
    }

    /// Names the queues with waiting letters, because a redrive reopens a letter's original event.
    async fn redrive_notes(&self, principal: &Principal, topic: &TopicView) -> Vec<String> {
        let queues = self.visible_queues(principal, topic);
        let counts = self.queue_service.count_waiting_letters(&queues).await;
        let mut notes = Vec::new();
        for (queue, _) in queues.iter().zip(counts).filter(|(_, count)| *count > Some(0)) {
            let queue = Resource::Queue(&queue.name);
            notes.push(format!(
                "dead letters of {queue} whose events are deleted can only be republished"
            ));
        }
        notes
    }

    pub(super) fn visible_queues(
        &self,
        principal: &Principal,
        topic: &TopicView,
    ) -> Vec<Arc<QueueView>> {
        let view = self.node.shared_view();
        let queues = view.queues.of_topic(&topic.id).iter();
        queues
            .filter(|it| self.authorizer.may_see(principal, Resource::Queue(&it.name)))
            .cloned()
            .collect()
    }

    /// Counts the deleted events from each of `positions` on, with one request to each leader.
    async fn measure_cut(&self, cut: &Cut<'_>, positions: &[Position]) -> Vec<Measured> {
        let unmeasured = Count {
            known: 0,
            is_partial: cut.ranges.values().any(Option::is_none),
            is_estimate: TopicConfig::read(&cut.topic.config).compact,
        };
        let (mut results, mut owners, mut ranges) = (Vec::new(), Vec::new(), Vec::new());
        for (owner, position) in positions.iter().enumerate() {
            results.push(Measured { events: unmeasured, ..Measured::default() });
            for (placement, partition) in cut.topic.partitions.iter().zip(0..) {
                let Some(Some(deleted)) = cut.ranges.get(&partition) else { continue };
                let start = position.get(&partition).map_or(0, |it| *it).max(deleted.start);
                if start < deleted.end {
                    owners.push(owner);
                    ranges.push((placement.group, start..deleted.end));
                }
            }
        }
        let backlogs = self.partitions.measure(&ranges, Isolation::Committed).await;
        for ((owner, (_, range)), backlog) in owners.into_iter().zip(ranges).zip(backlogs) {
            results[owner].add(&range, backlog);
        }
        results
    }

    async fn group_losses(&self, principal: &Principal, cut: &Cut<'_>) -> Vec<Finding> {
        let topic = cut.topic.name.as_str();
        let reports = in_time(self.group_service.reports_of_topic(principal, topic)).await;
        let is_complete = reports
            .as_ref()
            .is_some_and(|it| it.failures.is_empty() && it.items.len() < DESCRIBED_MAX);
        let mut groups = reports.map(|it| it.items).unwrap_or_default();
        groups.retain(|it| dead_letter_topic_of(&it.group).is_none());
        let mut positions = Vec::new();
        for group in &groups {
            let partitions = group.partitions.iter().filter(|it| it.topic == topic);
            positions.push(
                partitions.filter_map(|it| Some((it.partition, it.committed_offset?))).collect(),
            );
        }
        let measured = self.measure_cut(cut, &positions).await;
        let mut losses = Vec::new();
        for (group, Measured { events, .. }) in groups.iter().zip(measured) {
            let predicate = match (events.is_zero(), cut.deletes_topic) {
                (true, false) => continue,
                (true, true) => "has consumed all events, and loses the topic".to_owned(),
                (false, _) => format!("has not consumed {} of these events", events.number()),
            };
            let finding =
                Finding::about(Kind::UnconsumedEvents, Resource::Group(&group.group), &predicate);
            losses.push(finding.count(events).command("group describe"));
        }
        losses.extend(
            (!is_complete)
                .then(|| Finding::unchecked(Resource::Topic(topic), "some consumer groups")),
        );
        losses
    }

    async fn queue_losses(&self, principal: &Principal, cut: &Cut<'_>) -> Vec<Finding> {
        let mut queues = self.visible_queues(principal, cut.topic);
        if let Holds::Kept(released) = cut.holds {
            queues.retain(|queue| !queue.holds_topic() || Some(queue.id) == released);
        }
        let (mut delivered, mut positions) = (Vec::new(), Vec::new());
        for described in self.queue_service.describe_progress(&queues).await {
            let (count, position) = split_progress(&cut.ranges, &described.partitions);
            delivered.push((count, unfinished_in(&cut.ranges, &described.partitions)));
            positions.push(position);
        }
        let undelivered = self.measure_cut(cut, &positions).await;
        let outlook = if cut.deletes_topic { ", and stops until it is created again" } else { "" };
        let mut losses = Vec::new();
        for ((queue, (delivered, unfinished)), undelivered) in
            queues.iter().zip(delivered).zip(undelivered)
        {
            let mut lost: Count = [delivered, undelivered.events].into_iter().sum();
            if queue.settings.filter.is_some() {
                // Only some of the deleted events are its messages.
                lost.known = lost.known.min(unfinished);
                lost.is_estimate |= !cut.deletes_topic;
            }
            if cut.deletes_topic || !lost.is_zero() {
                let predicate = match lost.is_zero() {
                    true => "stops until it is created again".to_owned(),
                    false => format!("loses {}{outlook}", lost.of("unfinished event")),
                };
                let finding = Finding::about(
                    Kind::UnfinishedMessages,
                    Resource::Queue(&queue.name),
                    &predicate,
                );
                losses.push(finding.count(lost).command("queue describe"));
            }
        }
        if cut.deletes_topic {
            losses.extend(self.abandoned_letters(&queues).await);
        }
        losses
    }

    /// Reports the waiting letters, if the topic holds those of queues or of a group.
    async fn letter_losses(&self, principal: &Principal, cut: &Cut<'_>) -> Vec<Finding> {
        if cut.holds != Holds::Ignored {
            return Vec::new();
        }
        let topic = cut.topic.name.as_str();
        let queues = self.queue_service.dead_letter_queues(principal, topic);
        let counts = self.queue_service.count_waiting_letters(&queues).await;
        let mut waiting: Vec<_> =
            queues.iter().map(|it| Resource::Queue(&it.name)).zip(counts).collect();
        if cut.topic.has_group_letters() {
            let topics = std::slice::from_ref(cut.topic);
            let counts = self.dead_letters.count_waiting_letters(principal, topics).await;
            waiting.push((Resource::Topic(topic), counts.into_values().next().flatten()));
        }
        let lengths = cut.ranges.values().map(|it| it.as_ref().map(length));
        let deleted = lengths.sum::<Option<u64>>().unwrap_or(u64::MAX);
        let losses = waiting.into_iter().filter_map(|(owner, waiting)| {
            let stops_queue = cut.deletes_topic && matches!(owner, Resource::Queue(_));
            let outlook = if stops_queue { ", and cannot write new ones" } else { "" };
            let lost = Count {
                is_estimate: !cut.deletes_topic,
                ..waiting.map(|it| it.min(deleted)).into()
            };
            let predicate = format!("loses {}{outlook}", lost.of("waiting dead letter"));
            let finding = Finding::about(Kind::WaitingDeadLetters, owner, &predicate).count(lost);
            (stops_queue || !lost.is_zero()).then_some(finding)
        });
        losses.collect()
    }
}

impl Measured {
    fn add(&mut self, range: &Range<i64>, backlog: Option<v1::PartitionBacklog>) {
        let Some(backlog) = backlog else {
            self.events.is_partial = true;
            return;
        };
        self.events.known += backlog.records;
        // Leaders do not count beyond an open transaction, but those events are deleted too.
        if let Some(open) = backlog.held_by.filter(|it| it.stable_offset < range.end) {
            self.events.known += length(&(open.stable_offset.max(range.start)..range.end));
            self.events.is_estimate = true;
            self.has_open_transaction = true;
        }
    }
}

fn length(range: &Range<i64>) -> u64 {
    u64::try_from(range.end.saturating_sub(range.start)).unwrap_or(0)
}

/// Counts all of a queue's unfinished messages in the partitions that lose events.
fn unfinished_in(
    deleted: &BTreeMap<u32, Option<Range<i64>>>,
    partitions: &[v1::QueuePartition],
) -> u64 {
    let counts = deleted.keys().filter_map(|it| partitions.get(*it as usize)?.counts);
    counts.map(|it| it.ready + it.in_flight + it.delayed + it.dead_lettering + it.stuck).sum()
}

/// Splits a queue's progress into the number of deleted messages that it lists as unfinished, and
/// the position from which all messages are unfinished.
fn split_progress(
    deleted: &BTreeMap<u32, Option<Range<i64>>>,
    partitions: &[v1::QueuePartition],
) -> (Count, Position) {
    let (mut listed, mut position) = (Count::default(), Position::new());
    for (partition, range) in deleted {
        let progress = partitions.get(*partition as usize).and_then(|it| it.progress.as_ref());
        position.insert(*partition, progress.map_or(i64::MAX, |it| it.end_offset));
        match progress.zip(range.as_ref()) {
            Some((progress, range)) => {
                listed.known +=
                    progress.unfinished.iter().filter(|it| range.contains(it)).count() as u64;
            }
            None => listed.is_partial = true,
        }
    }
    (listed, position)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_after_an_open_transaction_count_as_deleted() {
        let held_by = Some(v1::BlockingTransaction { stable_offset: 6, ..Default::default() });
        let backlog = |records| v1::PartitionBacklog {
            records,
            held_by: held_by.clone(),
            ..Default::default()
        };
        let mut measured = Measured::default();
        measured.add(&(0..6), Some(backlog(4)));
        assert_eq!(measured.events.number(), "4");
        measured.add(&(5..10), Some(backlog(1)));
        assert_eq!(measured.events.number(), "up to 9");
    }

    #[test]
    fn partition_without_a_leader_makes_the_count_partial() {
        let progress =
            Some(v1::QueueProgress { end_offset: 8, unfinished: vec![1, 3, 7], unreported: 0 });
        let partitions =
            [v1::QueuePartition { progress, ..Default::default() }, Default::default()];
        let deleted = BTreeMap::from([(0, Some(0..7)), (1, Some(0..7))]);
        let (listed, position) = split_progress(&deleted, &partitions);
        assert_eq!(listed.number(), "at least 2");
        assert_eq!(position, [(0, 8), (1, i64::MAX)].into());
    }
}
