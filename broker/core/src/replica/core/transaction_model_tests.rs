//! A model test of transactions on three replicas that crash, fall behind, truncate, trim and
//! compact. After every step, each replica must show all four visibilities what the model does.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_wire::batch::{BatchView, MarkerBatch};
use raft::eraftpb::MessageType;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::test_group::Group;
use super::transaction_model::{Expected, Item, Model, Outcomes, PRODUCERS};
use super::{Core, CoreResponse, Proposal, ProposalBody};
use crate::replica::cleanup::compaction_policy::CompactionTriggers;
use crate::replica::cleanup::compactor::CompactionPlan;
use crate::replica::cleanup::pass::PassError;
use crate::replica::cleanup::retention::{self, CheckTime, FutureSegments};
use crate::replica::options::PartitionSettings;
use crate::replica::state::marker::Outcome;
use crate::replica::state::visibility::{Visibility, Visible};

/// `HIGHWATER_TRANSACTION_SEEDS` sets another number.
const SEEDS: u64 = 8;
const STEPS: usize = 120;
const DELETE_RETENTION_MS: i64 = 100;

/// Items by offset.
type Items = BTreeMap<u64, Item>;

struct World {
    random: SmallRng,
    group: Group,
    /// The committed log.
    model: Model,
    log_start_offset: u64,
    now_ms: i64,
    /// Each replica's highest stable offset since it started.
    stable_offsets: BTreeMap<u64, u64>,
    /// The rare situations that have occurred.
    seen: BTreeSet<&'static str>,
}

impl World {
    fn new(seed: u64) -> Self {
        Self {
            random: SmallRng::seed_from_u64(seed),
            group: Group::new(),
            model: Model::default(),
            log_start_offset: 0,
            now_ms: 1_000,
            stable_offsets: BTreeMap::new(),
            seen: BTreeSet::new(),
        }
    }

    fn leader(&mut self) -> u64 {
        self.group.run(|group| group.leader().is_some());
        self.group.leader().unwrap()
    }

    fn step(&mut self, compacts: bool) {
        self.now_ms += 10;
        let (leader, replica) = (self.leader(), self.random.random_range(1..=3));
        match self.random.random_range(0..30) {
            0..12 => {
                let count = self.random.random_range(1..6);
                let draw = |_| self.model.propose(&mut self.random, self.now_ms);
                let proposals = (0..count).map(draw).collect();
                self.commit(proposals);
            }
            12..17 => self.roll(replica),
            17..20 if compacts => _ = self.compact(replica, 0.5),
            20 | 21 => self.save_index(replica),
            22 | 23 => self.crash(replica),
            24 => self.truncate(),
            25 | 26 if self.group.cut.is_empty() && replica != leader => {
                self.group.cut.insert(replica);
            }
            27 => self.heal(),
            28 => {
                let offset = self.random.random_range(0..=self.model.end_offset());
                self.trim(offset);
            }
            29 => self.apply_retention(leader),
            _ => return,
        }
        (1..=3).for_each(|replica| self.check(replica));
    }

    /// Submits proposals in one call, and returns their tokens.
    fn submit(&mut self, replica: u64, bodies: Vec<ProposalBody>) -> Vec<u64> {
        let proposal = |body| Proposal { token: self.group.next_token(), body };
        let proposals: Vec<_> = bodies.into_iter().map(proposal).collect();
        let (tokens, now_ms) = (proposals.iter().map(|it| it.token).collect(), self.now_ms);
        self.group.call(replica, |core, effects| {
            core.propose(proposals, now_ms, effects);
        });
        tokens
    }

    fn commit(&mut self, proposals: Vec<(ProposalBody, Expected)>) {
        let (bodies, expected): (Vec<_>, Vec<_>) = proposals.into_iter().unzip();
        let leader = self.leader();
        for (token, expected) in self.submit(leader, bodies).into_iter().zip(expected) {
            self.group.run(|group| group.responses.contains_key(&token));
            let response = match &self.group.responses[&token] {
                Ok(CoreResponse::Appended(it)) if it.duplicate => {
                    Expected::Duplicate(it.base_offset)
                }
                Ok(CoreResponse::Appended(it)) => Expected::Appended(it.base_offset),
                Ok(other) => panic!("{other:?}"),
                Err(error) => Expected::Rejected(error.reason().as_str()),
            };
            assert_eq!(response, expected);
        }
    }

    fn roll(&mut self, replica: u64) {
        self.group.call(replica, |core, effects| core.roll(effects).unwrap());
    }

    fn crash(&mut self, replica: u64) {
        self.group.crash(replica);
        self.stable_offsets.remove(&replica);
        let unstable = self.group.core(replica).unstable_transactions();
        if unstable.iter().any(|it| it.marker_offset.is_some()) {
            self.seen.insert("restart before a marker is known to be committed");
        }
    }

    /// Connects all replicas, and waits until they have the same log and state.
    fn heal(&mut self) {
        self.group.cut.clear();
        self.group.run(|group| {
            let progress = |id| (group.core(id).committed(), group.core(id).reader().last_index());
            let (committed, last) = progress(1);
            group.leader().is_some()
                && committed == last
                && (2..=3).all(|id| progress(id) == progress(1))
        });
        for replica in 2..=3 {
            let (first, other) = (&self.group.core(1).derived, &self.group.core(replica).derived);
            assert_eq!(first.transactions, other.transactions);
            assert_eq!(first.producers, other.producers);
        }
    }

    /// Lets a leader append entries that its successor replaces.
    fn truncate(&mut self) {
        self.heal();
        let (leader, mut lost) = (self.leader(), self.model.clone());
        self.group.cut.insert(leader);
        for _ in 0..3 {
            let bodies = (0..3).map(|_| lost.propose(&mut self.random, self.now_ms).0).collect();
            self.submit(leader, bodies);
            self.check(leader);
            match self.random.random_range(0..4) {
                0 => self.crash(leader),
                1 => self.roll(leader),
                _ => {}
            }
            self.check(leader);
        }
        if self
            .group
            .core(leader)
            .unstable_transactions()
            .iter()
            .any(|it| it.marker_offset.is_some())
        {
            self.seen.insert("truncated marker");
        }
        self.leader();
        self.heal();
    }

    fn trim(&mut self, offset: u64) {
        let outcomes = self.model.outcomes(self.model.end_offset());
        if outcomes.open_from.first().is_some_and(|first| *first < offset) {
            self.seen.insert("trim into an open transaction");
        }
        let leader = self.leader();
        let token = self.submit(leader, vec![ProposalBody::AdvanceLogStart(offset)])[0];
        self.group.run(|group| group.responses.contains_key(&token));
        self.log_start_offset = self.log_start_offset.max(offset);
    }

    fn apply_retention(&mut self, leader: u64) {
        let (retention_ms, retention_bytes) = match self.random.random() {
            true => (Some(200), None),
            false => (None, Some(3_000)),
        };
        let settings =
            PartitionSettings { retention_ms, retention_bytes, ..PartitionSettings::default() };
        let now = CheckTime { wall_ms: Some(self.now_ms), monotonic: Duration::ZERO };
        let (mut start, mut future) = (None, FutureSegments::default());
        self.group.call(leader, |core, effects| {
            start = retention::check(core, &settings, u32::MAX, now, &mut future, effects);
        });
        if let Some(start) = start {
            let open_from = self.model.outcomes(self.model.end_offset()).open_from;
            assert!(open_from.iter().all(|first| start <= *first), "{start} passes {open_from:?}");
            self.seen.insert("retention");
            self.trim(start);
        }
    }

    /// Runs a pass if one is due, and returns whether it was.
    fn compact(&mut self, replica: u64, dirty_ratio_min: f64) -> bool {
        let core = self.group.core(replica);
        let reader = core.partition_reader();
        let mut sealed = reader.log.segments();
        sealed.pop();
        sealed.retain(|segment| segment.end_index <= core.durable_applied_index() + 1);
        let settings = PartitionSettings {
            compact: true,
            delete_retention_ms: DELETE_RETENTION_MS,
            ..PartitionSettings::default()
        };
        let triggers =
            CompactionTriggers { dirty_ratio_min, lag_ms_max: None, ..Default::default() };
        let plan =
            CompactionPlan::if_due(&reader, &sealed, &settings, triggers, core.view(), self.now_ms);
        let Some(plan) = plan.unwrap() else { return false };
        let mut install = |staged| {
            let mut is_installed = false;
            self.group.call(replica, |core, effects| {
                is_installed = core.install_compacted(staged, effects)
            });
            is_installed.ok_or(PassError::Outdated)
        };
        // The map holds nine of the keys, so that passes also stop early. Replica 2 compacts as it
        // would on a full disk.
        let (map_bytes, pause) = (12 * 24, &mut || Ok(()));
        let rest = match replica {
            2 => plan.execute_in_steps(&reader, map_bytes, [1, 2], pause, Some(&mut install)),
            _ => plan.execute(&reader, map_bytes, [1, 2], pause),
        };
        install(rest.unwrap().0).is_ok()
    }

    fn save_index(&self, replica: u64) {
        let core = self.group.core(replica);
        while core.aborted.save_next(core.view().aborted, core.committed()).unwrap() {}
    }

    fn check(&mut self, replica: u64) {
        let core = self.group.core(replica);
        let view = core.view();
        let outcomes = self.model.outcomes(view.high_watermark);
        let oldest = outcomes.open_from.first().copied().unwrap_or(view.high_watermark);
        assert_eq!(view.stable_offset, oldest.max(view.log_start_offset));
        let before = self.stable_offsets.insert(replica, view.stable_offset);
        assert!(before <= Some(view.stable_offset), "the stable offset has decreased");
        let open = core.unstable_transactions().into_iter().map(|it| it.open.first_offset);
        let open: Vec<_> = open.filter(|first| *first < view.high_watermark).collect();
        assert_eq!(open, outcomes.open_from);

        let from = match self.random.random() {
            true => view.log_start_offset,
            false => self.random.random_range(view.log_start_offset..=view.high_watermark),
        };
        let bytes_max = [0, 400, u64::MAX][self.random.random_range(0..3)];
        let read = |visibility| consume(core, from, bytes_max, visibility, &outcomes);
        let stored = read(Visibility::KafkaUncommitted);
        self.check_stored(core, &stored, from);
        let mut expected = stored;
        expected.retain(|_, item| matches!(item, Item::Record { .. }));
        assert_eq!(read(Visibility::Uncommitted), expected);
        expected.retain(|offset, _| *offset < view.stable_offset && !outcomes.is_aborted(*offset));
        assert_eq!(read(Visibility::Committed), expected);
        assert_eq!(read(Visibility::KafkaCommitted), expected);

        let reader = core.partition_reader();
        let found = reader.batch_at_time(i64::MIN, from, Visibility::Committed, &view).unwrap();
        // A compacted batch may span `from`, and have only earlier records.
        if from >= reader.compacted.end_offset() {
            let found = found.map(|batch| batch.base_offset.max(from));
            assert_eq!(found, expected.keys().next().copied());
        }
    }

    /// Checks that a replica stores the model's items, except those that compaction may remove.
    fn check_stored(&self, core: &Core, stored: &Items, from: u64) {
        let (high_watermark, compacted_to) =
            (core.view().high_watermark, core.compacted.reader().end_offset());
        let outcomes = self.model.outcomes(self.model.end_offset());
        let items = || (0_u64..).zip(self.model.items.iter().copied());
        let is_committed = |at| matches!(outcomes.ended_by.get(&at), Some((_, Outcome::Commit)));
        let committed = items().filter_map(|(at, item)| match item {
            Item::Record { key, producer_id } if producer_id.is_none() || is_committed(at) => {
                Some((key, at))
            }
            _ => None,
        });
        let last_committed: BTreeMap<u8, u64> = committed.collect();
        for (offset, item) in items().filter(|(at, _)| (from..high_watermark).contains(at)) {
            if let Some(found) = stored.get(&offset) {
                assert_eq!(*found, item);
                assert!(offset >= compacted_to || !outcomes.is_aborted(offset), "{offset} stays");
                let marker = outcomes.ended_by.get(&offset).map(|(at, _)| *at);
                let is_missing = |at: u64| at < high_watermark && !stored.contains_key(&at);
                assert!(!marker.is_some_and(is_missing), "{offset} has lost its marker");
                continue;
            }
            assert!(offset < compacted_to, "{offset} is missing");
            let Item::Record { key, .. } = item else { continue };
            let is_superseded = last_committed.get(&key).is_some_and(|last| *last > offset);
            let is_deleted = offset < self.log_start_offset || outcomes.is_aborted(offset);
            assert!(is_superseded || is_deleted, "{offset} was the last of its key");
        }
    }

    /// Ends all transactions, and checks that compaction then removes all that it should.
    fn settle(&mut self) {
        let markers = (0..PRODUCERS).map(|id| self.model.end(id, Outcome::Abort, true)).collect();
        self.commit(markers);
        self.heal();
        self.roll(1);
        let outcomes = self.model.outcomes(self.model.end_offset());
        let compact_fully = |world: &mut Self| {
            assert!((0..1_000).any(|_| !world.compact(1, 0.0)), "compaction does not end");
            world.check(1);
            let core = world.group.core(1);
            consume(
                core,
                core.view().log_start_offset,
                400,
                Visibility::KafkaUncommitted,
                &outcomes,
            )
        };
        let last_offset = self.model.end_offset() - 1;
        let recent = compact_fully(self);
        assert!(recent.contains_key(&(last_offset - 1)), "a marker outlives its records");
        self.now_ms += DELETE_RETENTION_MS;
        let left = compact_fully(self);
        // A batch that spans the log start offset may have only earlier records left.
        let log_start_offset = self.group.core(1).view().log_start_offset;
        let needed = left
            .keys()
            .chain([&log_start_offset])
            .filter_map(|offset| outcomes.ended_by.get(offset));
        let needed: BTreeSet<u64> = needed.map(|(at, _)| *at).chain([last_offset]).collect();
        let mut keys = BTreeSet::new();
        for (offset, item) in left {
            match item {
                Item::Record { key, .. } => assert!(keys.insert(key), "key {key} is repeated"),
                Item::Marker { .. } => assert!(needed.contains(&offset), "marker {offset} stays"),
            }
        }
    }
}

/// Reads from `from` to the end. With `KafkaCommitted` it filters each response as Kafka's consumer
/// does.
fn consume(
    core: &Core,
    from: u64,
    bytes_max: u64,
    visibility: Visibility,
    outcomes: &Outcomes,
) -> Items {
    let (reader, view) = (core.partition_reader(), core.view());
    let (mut items, mut next) = (Items::new(), from);
    while next < visibility.end_offset(&view) {
        let Visible { entries, next_offset, aborted, .. } =
            reader.read_offsets(next, bytes_max, visibility, &view).unwrap();
        assert!(next_offset > next, "a consumer is stuck at {next}");
        assert!(next_offset <= visibility.end_offset(&view));
        let filters = visibility == Visibility::KafkaCommitted;
        let start = entries.first().map_or(next_offset, |entry| entry.base_offset);
        let mut overlapping = outcomes.aborted.clone();
        overlapping.retain(|it| it.marker_offset >= start && it.first_offset < next_offset);
        let is_listed = filters && !entries.is_empty() && start >= reader.compacted.end_offset();
        assert_eq!(aborted, if is_listed { overlapping } else { Vec::new() });
        let (mut aborted, mut aborting) = (aborted.into_iter().peekable(), BTreeSet::new());
        for entry in entries {
            while let Some(begun) = aborted.next_if(|it| it.first_offset < entry.end_offset()) {
                aborting.insert(begun.producer_id);
            }
            let batch = BatchView::parse(entry.payload).unwrap();
            let header = *batch.header();
            assert_eq!(header.base_offset.cast_unsigned(), entry.base_offset);
            assert_eq!(u64::try_from(header.leader_epoch), Ok(entry.meta.term));
            if header.is_control() {
                let MarkerBatch { producer_id, is_commit, .. } =
                    MarkerBatch::parse(batch.bytes()).unwrap();
                let outcome = if is_commit { Outcome::Commit } else { Outcome::Abort };
                if !filters {
                    items.insert(entry.base_offset, Item::Marker { producer_id, outcome });
                } else if !is_commit {
                    aborting.remove(&producer_id);
                }
            } else if !aborting.contains(&header.producer_id) {
                let producer_id = header.is_transactional().then_some(header.producer_id);
                for record in batch.records().unwrap().map(Result::unwrap) {
                    let item = Item::Record { key: record.key.unwrap()[0], producer_id };
                    items.insert(record.offset.cast_unsigned(), item);
                }
            }
        }
        next = next_offset;
    }
    items.split_off(&from)
}

#[test]
fn every_replica_shows_each_reader_what_the_model_does() {
    let seeds = std::env::var("HIGHWATER_TRANSACTION_SEEDS").map_or(SEEDS, |n| n.parse().unwrap());
    let mut seen = BTreeSet::new();
    for seed in 0..seeds {
        println!("seed {seed}");
        let (mut world, compacts) = (World::new(seed), seed % 2 == 0);
        (0..STEPS).for_each(|_| world.step(compacts));
        world.settle();
        if world.group.sent.contains(&MessageType::MsgSnapshot) {
            seen.insert("snapshot");
        }
        if world.group.compacted_transfers > 0 {
            seen.insert("compacted part from a peer");
        }
        seen.append(&mut world.seen);
    }
    assert_eq!(seen.len(), 6, "a situation never occurred: {seen:?}");
}
