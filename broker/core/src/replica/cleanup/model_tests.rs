//! A model test of retention and compaction on a real replica whose settings keep changing.
//!
//! Every record that disappears must be justified by the settings at that moment. In the end, the
//! last settings must take full effect, whatever came before them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use highwater_storage::{Disk, SimDisk, StagedCompaction};
use highwater_wire::batch::{BatchBuilder, BatchHeader, BatchView, Compression};
use highwater_wire::v1::Acks;
use proptest::prelude::*;

use super::compaction_policy::CompactionTriggers;
use super::compactor::CompactionPlan;
use super::pass::PassError;
use super::retention::tests::config;
use super::retention::{self, CheckTime, FutureSegments};
use crate::replica::core::{Conditions, Core, Effects, NewCore, Proposal, ProposalBody};
use crate::replica::options::PartitionSettings;
use crate::replica::state::visibility::Visibility;

#[derive(Clone, Debug)]
enum Step {
    /// One batch: each record's key, and whether it is a tombstone.
    Publish {
        records: Vec<(u8, bool)>,
        stamps_append_time: bool,
    },
    Wait(i64),
    Configure(PartitionSettings, CompactionTriggers),
    Retention,
    Compaction,
    /// A pass during which retention runs, and whose discard is still under way when it ends.
    CompactionAroundRetention,
    /// A pass that installs each segment, and is interrupted after this many.
    CompactionInSteps(u8),
    Restart,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Record {
    key: u8,
    is_tombstone: bool,
    timestamp_ms: i64,
}

struct Partition {
    disk: Arc<dyn Disk>,
    core: Core,
    settings: PartitionSettings,
    triggers: CompactionTriggers,
    now_ms: i64,
    /// Every record that was ever published, by offset.
    published: Vec<Record>,
}

impl Partition {
    fn new() -> Self {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
        disk.create_dir_all(Path::new("/data/groups")).unwrap();
        let core = Core::create(config(&disk), NewCore::single_replica()).unwrap();
        let (settings, triggers) = Default::default();
        Self { disk, core, settings, triggers, now_ms: 1_000_000, published: Vec::new() }.elected()
    }

    fn elected(mut self) -> Self {
        while !self.core.view().is_established_leader {
            let mut effects = Effects::default();
            self.core.tick(&BTreeSet::new(), &mut effects);
            self.finish(effects);
        }
        self
    }

    /// Performs the syncs that a worker's threads would.
    fn sync(&mut self, effects: &mut Effects) {
        while let Some(persist) = effects.persist.take() {
            persist.point.sync().unwrap();
            self.core.persisted(persist.number, &persist.point, effects);
        }
        for checkpoint in effects.checkpoints.drain(..) {
            self.core.files().store_checkpoint(&checkpoint).unwrap();
        }
    }

    fn finish(&mut self, mut effects: Effects) {
        self.sync(&mut effects);
        self.core.complete_discard(&mut effects);
        assert_eq!(self.core.quarantined(), None);
    }

    fn publish(&mut self, records: &[(u8, bool)], stamps_append_time: bool) {
        let mut builder = BatchBuilder::new(Compression::None);
        let create_time_ms = if stamps_append_time { 5 } else { self.now_ms };
        for &(key, is_tombstone) in records {
            let value = (!is_tombstone).then_some(&[7; 50][..]);
            builder.push(create_time_ms, Some(&[key]), value, &[]).unwrap();
            self.published.push(Record { key, is_tombstone, timestamp_ms: self.now_ms });
        }
        let batch = builder.build().unwrap();
        let header = BatchHeader::read(&batch).unwrap();
        let conditions = Conditions { stamps_append_time, ..Conditions::default() };
        let body = ProposalBody::Batch { batch, header, acks: Acks::QuorumFsync, conditions };
        let mut effects = Effects::default();
        self.core.set_feature_level(u32::MAX);
        self.core.propose(vec![Proposal { token: 1, body }], self.now_ms, &mut effects);
        self.finish(effects);
    }

    /// Applies a new log start offset, if one is due. Returns the discard that is left to do.
    fn retention(&mut self) -> Effects {
        let now = CheckTime { wall_ms: Some(self.now_ms), monotonic: Duration::ZERO };
        let (mut effects, mut future) = (Effects::default(), FutureSegments::default());
        self.core.partition_reader().compacted.load_append_times().unwrap();
        let old_start = self.log_start();
        let start =
            retention::check(&mut self.core, &self.settings, 0, now, &mut future, &mut effects);
        if let Some(start) = start {
            let PartitionSettings { retention_ms, retention_bytes, .. } = self.settings;
            let mut deleted = self.read().into_iter().filter(|(offset, _)| *offset < start);
            let age_ms = |record: Record| self.now_ms - record.timestamp_ms;
            let has_expired = deleted.all(|(_, it)| retention_ms.is_some_and(|ms| age_ms(it) > ms));
            assert!(has_expired || retention_bytes.is_some(), "{old_start} to {start}");
            let body = ProposalBody::AdvanceLogStart(start);
            self.core.propose(vec![Proposal { token: 1, body }], self.now_ms, &mut effects);
        }
        self.sync(&mut effects);
        effects
    }

    fn stage_compaction(&self) -> Option<StagedCompaction> {
        let reader = self.core.partition_reader();
        let segments = reader.log.segments();
        let sealed = &segments[..segments.len() - 1];
        let Self { settings, triggers, now_ms, .. } = self;
        let plan =
            CompactionPlan::if_due(&reader, sealed, settings, *triggers, self.core.view(), *now_ms);
        // The map holds three of the five keys, so that passes also stop early.
        Some(plan.unwrap()?.execute(&reader, 4 * 24, [1, 2], &mut || Ok(())).unwrap().0)
    }

    fn compact_in_steps(&mut self, mut steps: u8) {
        let (reader, view) = (self.core.partition_reader(), self.core.view());
        let (mut sealed, settings) = (reader.log.segments(), self.settings);
        sealed.pop();
        let plan =
            CompactionPlan::if_due(&reader, &sealed, &settings, self.triggers, view, self.now_ms);
        let Some(plan) = plan.unwrap() else { return };
        let mut install = |staged: StagedCompaction| -> Result<(), PassError> {
            steps = steps.checked_sub(1).ok_or(PassError::Stopped)?;
            let mut effects = Effects::default();
            let is_installed = self.core.install_compacted(staged, &mut effects);
            self.finish(effects);
            is_installed.ok_or(PassError::Stopped)
        };
        let rest =
            plan.execute_in_steps(&reader, 4 * 24, [1, 2], &mut || Ok(()), Some(&mut install));
        let outcome = rest.and_then(|(staged, _)| install(staged));
        assert!(matches!(outcome, Ok(()) | Err(PassError::Stopped)), "{outcome:?}");
    }

    fn log_start(&self) -> u64 {
        self.core.view().log_start_offset
    }

    fn read(&self) -> BTreeMap<u64, Record> {
        let (reader, start) = (self.core.partition_reader(), self.log_start());
        let (mut from, end) = (start, self.published.len() as u64);
        let mut records = BTreeMap::new();
        while from < end {
            let stored = reader
                .read_offsets(from, u64::MAX, Visibility::Committed, &self.core.view())
                .unwrap();
            assert!(stored.next_offset > from, "a consumer is stuck at {from}");
            from = stored.next_offset;
            for entry in stored.entries {
                for record in BatchView::parse(entry.payload).unwrap().records().unwrap() {
                    let record = record.unwrap();
                    let (key, is_tombstone) = (record.key.unwrap()[0], record.value.is_none());
                    let found = Record { key, is_tombstone, timestamp_ms: record.timestamp_ms };
                    records.insert(record.offset.cast_unsigned(), found);
                }
            }
        }
        records.split_off(&start)
    }

    fn run(mut self, step: &Step) -> Self {
        let before = self.read();
        let mut effects = Effects::default();
        match step {
            Step::Publish { records, stamps_append_time } => {
                self.publish(records, *stamps_append_time)
            }
            Step::Wait(ms) => self.now_ms += ms,
            Step::Configure(settings, triggers) => {
                (self.settings, self.triggers) = (*settings, *triggers)
            }
            Step::Retention => effects = self.retention(),
            Step::Compaction | Step::CompactionAroundRetention => {
                let staged = self.stage_compaction();
                if matches!(step, Step::CompactionAroundRetention) {
                    effects = self.retention();
                }
                if let Some(staged) = staged {
                    self.core.install_compacted(staged, &mut effects);
                }
            }
            Step::CompactionInSteps(steps) => self.compact_in_steps(*steps),
            Step::Restart => {
                let hard_state = self.core.hard_state();
                drop(self.core);
                self.core = Core::open(config(&self.disk), Some(hard_state)).unwrap().unwrap();
                self = self.elected();
            }
        }
        self.finish(effects);
        self.check(&before);
        self
    }

    fn check(&self, before: &BTreeMap<u64, Record>) {
        let after = self.read();
        for (offset, record) in &after {
            assert_eq!(*record, self.published[usize::try_from(*offset).unwrap()]);
        }
        let retained = before.range(self.log_start()..);
        for (offset, record) in retained.filter(|(offset, _)| !after.contains_key(offset)) {
            assert!(self.settings.compact, "{offset} is gone");
            let is_superseded = before.range(offset + 1..).any(|(_, it)| it.key == record.key);
            let age_ms = self.now_ms - record.timestamp_ms;
            let has_expired = record.is_tombstone && age_ms >= self.settings.delete_retention_ms;
            assert!(is_superseded || has_expired, "{offset} was the last of its key");
            let mut older = after.range(..offset);
            assert!(is_superseded || older.all(|(_, it)| it.key != record.key), "a key came back");
        }
    }

    /// Lets every deadline pass, and runs retention and compaction until nothing is left to do.
    fn settled(mut self) -> Self {
        for _ in 0..2 {
            self = self.run(&Step::Wait(100_000)).run(&Step::Retention);
            for passes in 0.. {
                if self.stage_compaction().is_none() {
                    break;
                }
                assert!(passes < 1_000, "compaction does not come to an end");
                self = self.run(&Step::Compaction).run(&Step::Retention);
            }
        }
        self
    }
}

const DELETE_RETENTION_MS: i64 = 300;

fn configure() -> impl Strategy<Value = Step> {
    let limits = (prop::option::of(0..2_000_i64), prop::option::weighted(0.2, 0..3_000_u64));
    let compaction = (any::<bool>(), 0..300_i64, 0.0..1.0, prop::option::of(300..900_i64));
    (limits, compaction, 1..300_i64).prop_map(|(limits, compaction, segment_ms)| {
        let (compact, min_compaction_lag_ms, dirty_ratio_min, lag_ms_max) = compaction;
        let settings = PartitionSettings {
            retention_ms: limits.0,
            retention_bytes: limits.1,
            segment_ms: Some(segment_ms),
            compact,
            delete_retention_ms: DELETE_RETENTION_MS,
            min_compaction_lag_ms,
            ..PartitionSettings::default()
        };
        Step::Configure(
            settings,
            CompactionTriggers { dirty_ratio_min, lag_ms_max, ..Default::default() },
        )
    })
}

fn step() -> impl Strategy<Value = Step> {
    let records = prop::collection::vec((0..5_u8, prop::bool::weighted(0.2)), 1..4);
    prop_oneof![
        6 => (records, any::<bool>())
            .prop_map(|(records, stamps_append_time)| Step::Publish { records, stamps_append_time }),
        5 => (0..500_i64).prop_map(Step::Wait),
        2 => configure(),
        5 => Just(Step::Retention),
        3 => Just(Step::Compaction),
        2 => Just(Step::CompactionAroundRetention),
        3 => (1..5_u8).prop_map(Step::CompactionInSteps),
        1 => Just(Step::Restart),
    ]
}

proptest! {
    #[test]
    fn only_what_the_settings_allow_is_deleted_and_the_last_settings_take_effect(
        first in configure(),
        steps in prop::collection::vec(step(), 1..100),
    ) {
        let mut partition = steps.iter().fold(Partition::new().run(&first), Partition::run);

        // Compaction with a deadline leaves the last record of each key, however high the ratio.
        let compact = PartitionSettings {
            retention_ms: None,
            retention_bytes: None,
            compact: true,
            ..partition.settings
        };
        let deadline = CompactionTriggers { dirty_ratio_min: 1.0, lag_ms_max: Some(1_000), ..Default::default() };
        partition = partition.run(&Step::Configure(compact, deadline)).settled();
        let left = partition.read();
        let keys: BTreeSet<u8> = left.values().map(|record| record.key).collect();
        prop_assert_eq!(keys.len(), left.len());
        prop_assert!(left.values().rev().skip(1).all(|record| !record.is_tombstone));

        // Deletion then frees the compacted part, and the log that follows it.
        let delete = PartitionSettings { retention_ms: Some(0), compact: false, ..compact };
        partition = partition.run(&Step::Configure(delete, deadline));
        partition.publish(&[(0, false)], false);
        partition = partition.settled().run(&Step::Restart);
        let reader = partition.core.partition_reader();
        prop_assert_eq!(reader.compacted.size_bytes(), 0);
        prop_assert_eq!(reader.log.segments()[0].base_offset, partition.published.len() as u64);
    }
}
