//! One round: reads the source's positions, then its high watermarks, and applies the positions once
//! every partition has been copied up to its watermark (M3).
//!
//! Capping each offset at its own partition's end would not do. A group could then skip inputs
//! whose outputs, in another topic, were never copied.

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::internal::mirror_partition_call::Change;
use highwater_wire::internal::{
    MirrorPartitionCall, MirrorPartitionReport, MirroredOffset, MirroredOffsets, SourceInventory,
};
use highwater_wire::v1::MirrorFinding;

use super::findings::{GROUP, Interruption, Kind, QUEUE};
use super::inventory::LetterPlan;
use super::source::{
    GroupOffset, InventoryPart, LogBound, SourceCluster, SourceErrorKind, SourceGroup, SourceResult,
};
use super::target::{LocalMirror, LocalTopic, Reports, Target, TargetResult, concurrently};
use crate::cluster::{GroupId, MirrorState};

/// The most offsets in one request to a coordinator. Each may have 4 KiB of metadata.
const REQUEST_OFFSETS_MAX: usize = 500;

/// Where a partition ends at the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Watermark {
    pub(super) offset: u64,
    /// The leader epoch shortly after the offset was read.
    pub(super) epoch: i32,
}

pub(super) type Watermarks = BTreeMap<GroupId, Watermark>;

#[derive(Debug)]
pub(super) struct Round {
    pub(super) number: u64,
    pub(super) started_ms: i64,
    /// Whether a promotion depends on it.
    pub(super) is_final: bool,
    /// Whether it has only the topics of a promotion, and so does not advance the recovery point.
    pub(super) is_partial: bool,
    /// The topics to wait for. Those that the first comparison after the start finds are added.
    pub(super) topics: BTreeMap<String, LocalTopic>,
    has_all_topics: bool,
    watermarks: Watermarks,
    log_starts: BTreeMap<GroupId, SourceResult<u64>>,
    offsets: Vec<(String, Vec<MirroredOffset>)>,
    /// By share group and topic, and then by partition.
    floors: BTreeMap<(String, String), BTreeMap<u32, u64>>,
    /// The queues' filters and dead letters; `None` if the source does not report them.
    inventory: Option<SourceInventory>,
    /// The source's native queues that do not exist here, with their topics.
    undeclared: BTreeSet<(String, String)>,
    /// The groups that have positions in these topics, or whose coordinators did not respond.
    pub(super) groups: BTreeSet<SourceGroup>,
    /// The groups and queues that could not be read.
    unread: Vec<MirrorFinding>,
    /// Whether the schemas have been imported since the round began.
    pub(super) has_schemas: bool,
}

/// Reads one bound of every partition of `topics`. The caller must verify their IDs afterwards.
pub(super) async fn read_bounds(
    source: &dyn SourceCluster,
    topics: &[&LocalTopic],
    bound: LogBound,
) -> SourceResult<BTreeMap<GroupId, SourceResult<u64>>> {
    let (mut partitions, mut raft_groups) = (Vec::new(), Vec::new());
    for topic in topics {
        for (index, raft_group) in topic.partitions() {
            partitions.push((topic.view.name.clone(), index));
            raft_groups.push(raft_group);
        }
    }
    if partitions.is_empty() {
        return Ok(BTreeMap::new());
    }
    let offsets = source.list_offsets(&partitions, bound).await?;
    debug_assert_eq!(offsets.len(), partitions.len());
    Ok(raft_groups.into_iter().zip(offsets).collect())
}

impl Round {
    /// Reads the source's positions. `promoted` names the topics that stop after this round. It
    /// then has only those and their dead-letter topics, so that no other application delays it.
    ///
    /// `groups` are those of the previous round. Kafka's list silently omits a group while it has
    /// no coordinator, but a request by name fails.
    pub(super) async fn start(
        source: &dyn SourceCluster,
        local: &LocalMirror,
        number: u64,
        started_ms: i64,
        promoted: &BTreeSet<String>,
        mut groups: BTreeSet<SourceGroup>,
    ) -> SourceResult<Self> {
        let mut topics = local.topics_in(MirrorState::Mirroring);
        let mirroring = topics.len();
        debug_assert!(mirroring > 0, "a round without topics would wait for nothing");
        if !promoted.is_empty() {
            let selected = promoted.iter().filter_map(|name| local.topics.get(name));
            let letter_topics = selected.flat_map(|topic| topic.letter_topics.values());
            let needed: BTreeSet<&String> = letter_topics.chain(promoted).collect();
            topics.retain(|topic| needed.contains(&topic.view.name));
        }
        // Log starts come first, because Kafka Streams deletes records after committing past them.
        let log_starts = read_bounds(source, &topics, LogBound::Start).await?;
        let mut round = Self {
            number,
            started_ms,
            is_final: !promoted.is_empty(),
            is_partial: topics.len() < mirroring,
            topics: topics.into_iter().map(|it| (it.view.name.clone(), it.clone())).collect(),
            has_all_topics: false,
            watermarks: Watermarks::new(),
            log_starts,
            offsets: Vec::new(),
            floors: BTreeMap::new(),
            inventory: None,
            undeclared: BTreeSet::new(),
            groups: BTreeSet::new(),
            unread: Vec::new(),
            has_schemas: false,
        };
        let (mut consumer_groups, mut share_groups) = (Vec::new(), BTreeSet::new());
        groups.extend(source.groups().await?.into_keys());
        for group in groups.clone() {
            match group.is_share_group {
                true => _ = share_groups.insert(group.name),
                false => consumer_groups.push(group.name),
            }
        }
        round.read_offsets(source, consumer_groups, promoted).await?;
        round.read_floors(source, share_groups).await?;
        round.groups.retain(|group| groups.contains(group));
        Ok(round)
    }

    async fn read_offsets(
        &mut self,
        source: &dyn SourceCluster,
        groups: Vec<String>,
        promoted: &BTreeSet<String>,
    ) -> SourceResult<()> {
        let results = source.committed_offsets(&groups, false).await?;
        debug_assert_eq!(results.len(), groups.len());
        let mut results: BTreeMap<_, _> = groups.into_iter().zip(results).collect();
        // A transaction's records can be visible before its offsets. A promotion waits for those,
        // except in groups that read only other topics, which may stay busy.
        let mut moving = Vec::new();
        for (group, result) in &results {
            if let Ok(offsets) = result
                && self.is_final
                && (offsets.is_empty() || offsets.iter().any(|it| promoted.contains(&it.topic)))
            {
                moving.push(group.clone());
            }
        }
        if !moving.is_empty() {
            let stable = source.stable_offsets(&moving, promoted).await?;
            debug_assert_eq!(stable.len(), moving.len());
            results.extend(moving.into_iter().zip(stable));
        }
        for (group, result) in results {
            let offsets = self.select(GROUP, &group, result).into_iter();
            let offsets = offsets.map(|(raft_group, GroupOffset { offset, metadata, .. })| {
                MirroredOffset { raft_group, offset, metadata }
            });
            self.offsets.push((group, offsets.collect()));
        }
        Ok(())
    }

    async fn read_floors(
        &mut self,
        source: &dyn SourceCluster,
        listed: BTreeSet<String>,
    ) -> SourceResult<()> {
        // Highwater describes a native queue like a share group. Older versions do not list them.
        let mut names = BTreeSet::from_iter(source.queues().await?);
        names.extend(listed.iter().cloned());
        names.extend(self.topics.values().flat_map(|topic| &topic.queues).cloned());
        let names = Vec::from_iter(names);
        if names.is_empty() {
            return Ok(());
        }
        // In the other order, a job that is redriven in between would be both finished and closed.
        self.inventory = source.inventory(InventoryPart::Queues).await?;
        let results = match source.share_offsets(&names).await {
            Err(error) if error.kind == SourceErrorKind::Unsupported => {
                vec![Err(error); names.len()]
            }
            results => results?,
        };
        debug_assert_eq!(results.len(), names.len());
        for (name, result) in names.into_iter().zip(results) {
            let is_share_group = listed.contains(&name);
            let is_unsupported =
                matches!(&result, Err(it) if it.kind == SourceErrorKind::Unsupported);
            if is_unsupported && !is_share_group {
                continue;
            }
            for (_, GroupOffset { topic, partition, offset, .. }) in
                self.select(QUEUE, &name, result)
            {
                if is_share_group || self.topics[&topic].queues.contains(&name) {
                    self.floors.entry((name.clone(), topic)).or_default().insert(partition, offset);
                } else {
                    self.undeclared.insert((name.clone(), topic));
                }
            }
        }
        Ok(())
    }

    /// Returns a group's offsets in the round's partitions, or records why it has none.
    fn select(
        &mut self,
        resource: &str,
        name: &str,
        result: SourceResult<Vec<GroupOffset>>,
    ) -> Vec<(GroupId, GroupOffset)> {
        let is_unavailable = result.as_ref().is_err_and(|it| {
            matches!(it.kind, SourceErrorKind::Unavailable | SourceErrorKind::Unreachable)
        });
        let offsets = result.unwrap_or_else(|error| {
            let predicate = format!("cannot be read: {error}");
            self.unread.push(Kind::PositionNotCopied.about(resource, name, predicate));
            Vec::new()
        });
        let located = offsets.into_iter().filter_map(|it| {
            let partition =
                self.topics.get(&it.topic)?.view.partitions.get(it.partition as usize)?;
            Some((partition.group, it))
        });
        let located: Vec<_> = located.collect();
        if is_unavailable || !located.is_empty() {
            self.groups
                .insert(SourceGroup { name: name.to_owned(), is_share_group: resource == QUEUE });
        }
        located
    }

    /// Takes the watermarks that the round lacks from a later comparison with the source. Returns
    /// false if the round is void, because the source's log has shrunk.
    pub(super) fn observe(&mut self, local: &LocalMirror, current: &Watermarks) -> bool {
        if !self.is_current(local) {
            return false;
        }
        for topic in local.topics_in(MirrorState::Mirroring) {
            // A topic's partitions are final once a comparison has verified it.
            let adds_topics = !self.has_all_topics && !self.is_partial;
            let is_open = self.topics.get(&topic.view.name).map_or(adds_topics, |known| {
                !known.partitions().any(|(_, it)| self.watermarks.contains_key(&it))
            });
            if is_open {
                self.topics.insert(topic.view.name.clone(), topic.clone());
            }
        }
        self.has_all_topics = true;
        current.iter().all(|(raft_group, current)| {
            self.watermarks.entry(*raft_group).or_insert(*current).offset <= current.offset
        })
    }

    /// Whether all of the round's topics are still being mirrored. Otherwise it cannot complete.
    pub(super) fn is_current(&self, local: &LocalMirror) -> bool {
        self.topics.iter().all(|(name, topic)| {
            local.topics.get(name).is_some_and(|current| current.mirrored == topic.mirrored)
        })
    }

    /// Returns what the round is waiting for, if anything.
    pub(super) fn obstacle(&self, reports: &Reports) -> Option<String> {
        self.topics.iter().find_map(|(name, topic)| {
            topic.partitions().find_map(|(index, raft_group)| {
                let predicate =
                    shortfall(self.watermarks.get(&raft_group), reports.get(&raft_group))?;
                Some(format!("partition {index} of topic '{name}' {predicate}"))
            })
        })
    }

    /// Whether the round has read everything that the source had at its start.
    pub(super) fn is_recovery_point(&self) -> bool {
        self.has_schemas && self.unread.is_empty() && !self.is_partial
    }

    /// Checks that the round waits for every partition in which it has a position (M3).
    #[cfg(test)]
    pub(super) fn check_invariants(&self) {
        for (name, topic) in &self.topics {
            assert_eq!(topic.mirrored.state, MirrorState::Mirroring, "topic '{name}'");
        }
        let partitions = self.topics.values().flat_map(LocalTopic::partitions);
        let awaited: BTreeSet<GroupId> = partitions.map(|(_, raft_group)| raft_group).collect();
        let offsets = self.offsets.iter().flat_map(|(_, offsets)| offsets);
        for raft_group in offsets.map(|offset| &offset.raft_group).chain(self.log_starts.keys()) {
            assert!(awaited.contains(raft_group), "Raft group {raft_group} is not awaited");
        }
        for ((queue, topic), floors) in &self.floors {
            let partitions = self.topics[topic].view.partitions.len();
            assert!(floors.keys().all(|index| (*index as usize) < partitions), "queue '{queue}'");
        }
        assert!(self.has_all_topics || self.watermarks.is_empty(), "watermarks precede the topics");
    }

    /// Applies the positions, and returns what was not copied. It can be repeated.
    pub(super) async fn apply(
        &self,
        target: &dyn Target,
        reports: &Reports,
    ) -> Result<Vec<MirrorFinding>, Interruption> {
        assert!(self.obstacle(reports).is_none(), "a round is applied after its records");
        debug_assert!(self.has_all_topics, "M3: the watermarks are read after the positions");
        let mut findings = self.unread.clone();
        self.apply_offsets(target, &mut findings).await?;
        self.apply_floors(target, &mut findings).await?;
        self.apply_filters(target, &mut findings).await?;
        // After the floors, for the reason for which they were read first.
        self.apply_letters(target, &mut findings).await?;
        let mut trims = Vec::new();
        for (&raft_group, start) in &self.log_starts {
            let start = self.capped(raft_group, *start.as_ref().unwrap_or(&0));
            if start > reports[&raft_group].start_offset {
                trims.push(MirrorPartitionCall { raft_group, change: Some(Change::TrimTo(start)) });
            }
        }
        let count = trims.len();
        if count > 0 && target.call_partitions(trims).await.len() < count {
            return Err(Interruption::Target("a leader did not confirm its log start".into()));
        }
        Ok(findings)
    }

    /// Kafka accepts any offset in a commit. One beyond the end would skip records that clients
    /// publish here (KAFKA-12468).
    fn capped(&self, raft_group: GroupId, offset: u64) -> u64 {
        offset.min(self.watermarks[&raft_group].offset)
    }

    async fn apply_offsets(
        &self,
        target: &dyn Target,
        findings: &mut Vec<MirrorFinding>,
    ) -> Result<(), Interruption> {
        let (mut groups, mut calls) = (Vec::new(), Vec::new());
        for (group, offsets) in &self.offsets {
            for chunk in offsets.chunks(REQUEST_OFFSETS_MAX) {
                groups.push((group, offsets));
                let mut offsets = chunk.to_vec();
                offsets.iter_mut().for_each(|it| it.offset = self.capped(it.raft_group, it.offset));
                let (group, round, is_final) = (group.clone(), self.number, self.is_final);
                calls.push(target.store_offsets(MirroredOffsets {
                    group,
                    round,
                    is_final,
                    offsets,
                }));
            }
        }
        let results = concurrently(calls).await;
        let topic_of: BTreeMap<GroupId, &String> = self
            .topics
            .iter()
            .flat_map(|(name, topic)| topic.partitions().map(move |(_, group)| (group, name)))
            .collect();
        for ((group, offsets), result) in groups.into_iter().zip(results) {
            let (kind, predicate) = match check_stored(result)? {
                Ok(0) => continue,
                Ok(_) => (
                    Kind::LocalOffsets,
                    "keeps its own offsets, because it is used in this cluster, so it may skip or \
                     repeat events; to follow the source, stop and delete the group here"
                        .to_owned(),
                ),
                Err(predicate) => (Kind::PositionNotCopied, predicate),
            };
            let topics: BTreeSet<_> = offsets.iter().map(|it| topic_of[&it.raft_group]).collect();
            findings.push(kind.about_reader(GROUP, group, topics, predicate));
        }
        findings.dedup();
        Ok(())
    }

    async fn apply_floors(
        &self,
        target: &dyn Target,
        findings: &mut Vec<MirrorFinding>,
    ) -> Result<(), Interruption> {
        let mut queues = self.floors.clone();
        let mut calls = Vec::new();
        for ((group, topic), floors) in &mut queues {
            let topic = &self.topics[topic].view;
            for (index, floor) in floors.iter_mut() {
                *floor = self.capped(topic.partitions[*index as usize].group, *floor);
            }
            calls.push(target.store_floors(group, topic, floors));
        }
        let results = concurrently(calls).await;
        for ((group, topic), result) in self.floors.keys().zip(results) {
            if let Err(predicate) = check_stored(result)? {
                findings.push(Kind::PositionNotCopied.about_reader(
                    QUEUE,
                    group,
                    [topic],
                    predicate,
                ));
            }
        }
        for (queue, topic) in &self.undeclared {
            let predicate = format!(
                "of topic '{topic}' exists only at the source; create it here to copy its position"
            );
            findings.push(Kind::PositionNotCopied.about_reader(QUEUE, queue, [topic], predicate));
        }
        for (name, topic) in &self.topics {
            for queue in &topic.queues {
                if !self.floors.contains_key(&(queue.clone(), name.clone())) {
                    let predicate = "has no position at the source";
                    findings.push(Kind::Note.about_reader(QUEUE, queue, [name], predicate));
                }
            }
        }
        Ok(())
    }

    /// Filters are part of a queue's position: under other ones, it would pass over waiting jobs.
    async fn apply_filters(
        &self,
        target: &dyn Target,
        findings: &mut Vec<MirrorFinding>,
    ) -> Result<(), Interruption> {
        let (mut queues, mut calls) = (Vec::new(), Vec::new());
        for filters in self.inventory.iter().flat_map(|inventory| &inventory.filters) {
            if self.floors.contains_key(&(filters.group.clone(), filters.topic.clone())) {
                queues.push((&filters.group, &filters.topic));
                calls.push(target.store_filters(&self.topics[&filters.topic].view, filters));
            }
        }
        for ((queue, topic), result) in queues.into_iter().zip(concurrently(calls).await) {
            if let Err(predicate) = check_stored(result)? {
                let predicate = format!("has a filter that {predicate}");
                let kind = Kind::PositionNotCopied;
                findings.push(kind.about_reader(QUEUE, queue, [topic], predicate));
            }
        }
        Ok(())
    }

    async fn apply_letters(
        &self,
        target: &dyn Target,
        findings: &mut Vec<MirrorFinding>,
    ) -> Result<(), Interruption> {
        let local = target.local();
        let plan = LetterPlan {
            local: &local,
            topics: &self.topics,
            ends: self.watermarks.iter().map(|(group, end)| (*group, end.offset)).collect(),
            queues: self
                .floors
                .keys()
                .map(|(queue, topic)| (queue.as_str(), topic.as_str()))
                .collect(),
        };
        let letters = match &self.inventory {
            Some(inventory) => plan.follow(&inventory.letters, findings),
            None => plan.assume_all_waiting(findings),
        };
        if !letters.is_empty() {
            target.store_letters(letters).await?;
        }
        Ok(())
    }
}

/// Turns a rejection into a finding's predicate, so that one group does not hold up the others.
fn check_stored<T>(result: TargetResult<T>) -> Result<Result<T, String>, Interruption> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(error) if error.is_transient => Err(error.into()),
        Err(error) => Ok(Err(format!("is not copied: {}", error.message))),
    }
}

/// Describes why a partition is not known to have the source's records below `watermark`.
fn shortfall(
    watermark: Option<&Watermark>,
    report: Option<&MirrorPartitionReport>,
) -> Option<String> {
    let Some(report) = report else { return Some("has no leader here that responds".into()) };
    if let Some(why) = report.failure.as_ref().or(report.problem.as_ref()) {
        return Some(format!("is not being copied: {why}"));
    }
    // Under an earlier leader, the same offsets may have held other records.
    let Some(watermark) = watermark.filter(|it| report.source_leader_epoch >= Some(it.epoch))
    else {
        return Some("has not been compared with the source's leader yet".into());
    };
    let (end, stable) = (report.end_offset, report.source_stable_offset);
    if end >= watermark.offset {
        None
    } else if stable == Some(end) && stable < report.source_end_offset {
        Some(open_transaction(end))
    } else {
        Some(format!("has been copied up to offset {end} of {}", watermark.offset))
    }
}

pub(super) fn open_transaction(offset: u64) -> String {
    format!("waits for a transaction that is open at the source, from offset {offset}")
}
