//! Synchronous stand-ins for the machine's callers, which tests and the simulator share.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::feature_level;

use super::{
    Action, Availability, Definition, Definitions, Delivery, Exclusion, Exclusions, LogBounds,
    Machine, Missing, Next, Outcome, Queue, Receipt, Settlement, SurveyRequest, Takeover, Worker,
};
use crate::cluster::{QueueId, QueueSettings};
use crate::coordinator::Now;
use crate::replica::{QueueState, QueueStates};

/// What the log has at an offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::queues) enum Slot {
    Gap,
    /// A gap that compaction has left.
    Compacted,
    Lost,
    Message {
        key: Option<Vec<u8>>,
    },
}

/// Locks up to `count` messages. `read` returns `None` for an offset that cannot be read. Also
/// returns whether the only message runs alone.
pub(in crate::queues) fn acquire(
    queue: &mut Queue,
    worker: &Worker,
    count: usize,
    read: impl Fn(u64) -> Option<Slot>,
) -> (Vec<Delivery>, bool) {
    let (mut chosen, mut runs_alone) = (Vec::<u64>::new(), false);
    let missing = |offset| Missing {
        is_lost: read(offset) == Some(Slot::Lost),
        compacted_end: if read(offset) == Some(Slot::Compacted) { offset + 1 } else { 0 },
    };
    let mut is_complete = false;
    'steps: while !is_complete {
        let from = chosen.last().map(|last| last + 1);
        let next = queue.next(worker, Availability::IDLE, from, count - chosen.len());
        let are_suspects = !matches!(next, Next::Read(_));
        let (offsets, is_alone) = match next {
            Next::Read(offsets) | Next::ReadSuspects(offsets) => (offsets, false),
            Next::ReadAlone(offset) => (vec![offset], true),
            Next::Scan(offset) => {
                let keys = match read(offset) {
                    Some(Slot::Message { key }) => Some((offset, key)),
                    Some(Slot::Gap | Slot::Compacted | Slot::Lost) => None,
                    None => break,
                };
                queue.scanned(
                    offset..offset + 1,
                    keys.iter().map(|(at, key)| (*at, key.as_deref())),
                    missing(offset),
                );
                continue;
            }
            Next::Nothing | Next::Respond | Next::Survey => break,
        };
        for offset in offsets {
            match read(offset) {
                Some(Slot::Message { .. }) => {
                    chosen.push(offset);
                    (runs_alone, is_complete) = (is_alone, are_suspects);
                }
                Some(Slot::Gap | Slot::Compacted | Slot::Lost) => {
                    queue.skip_gap(offset..offset + 1, missing(offset))
                }
                None => break 'steps,
            }
        }
    }
    (queue.deliver(worker, &chosen, runs_alone), runs_alone)
}

/// Serves the first few offsets of a request.
pub(in crate::queues) fn survey(
    queue: &mut Queue,
    request: &SurveyRequest,
    classify: impl Fn(u64) -> Option<Exclusion>,
) {
    let (start, mut found) = (request.offsets.start, Exclusions::default());
    let end = request.offsets.end.min(start + 32);
    for (offset, why) in (start..end).filter_map(|it| Some((it, classify(it)?))) {
        found.insert(offset..offset + 1, why);
    }
    queue.surveyed(request, end, found);
}

/// The ID of a [`TestPartition`]'s first queue.
pub(super) const QUEUE: QueueId = 7;

/// A partition whose log is in memory, and whose leader always has a majority.
pub(super) struct TestPartition {
    pub(super) machine: Machine,
    pub(super) stored: QueueStates,
    pub(super) log: Vec<Slot>,
    pub(super) log_start: u64,
    pub(super) markers_end_offset: u64,
    /// The first offset of an open transaction.
    pub(super) open_transaction: Option<u64>,
    pub(super) now: Duration,
    pub(super) clock_error_ms: i64,
    pub(super) is_time_disputed: bool,
    pub(super) definitions: Definitions,
    /// The entry that is being written.
    pub(super) writing: Option<highwater_wire::internal::QueuesEntry>,
    epoch: u64,
}

impl TestPartition {
    /// Creates a partition with one started queue, whose settings `configure` changes.
    pub(super) fn new(configure: impl FnOnce(&mut QueueSettings)) -> Self {
        let definitions =
            Definitions { feature_level: feature_level::MIN, ..Definitions::default() };
        let takeover = Takeover { leader_epoch: 1, ..Takeover::default() };
        let (stored, now, log) = Default::default();
        let mut partition = Self {
            machine: Machine::new(stored, &definitions, takeover, now, log),
            stored: QueueStates::default(),
            log: Vec::new(),
            log_start: 0,
            markers_end_offset: 0,
            open_transaction: None,
            now: Duration::ZERO,
            clock_error_ms: 0,
            is_time_disputed: false,
            definitions,
            writing: None,
            epoch: 1,
        };
        partition.add_queue(QUEUE, configure);
        partition
    }

    pub(super) fn add_queue(&mut self, id: QueueId, configure: impl FnOnce(&mut QueueSettings)) {
        let mut settings = QueueSettings::defaults("jobs");
        configure(&mut settings);
        self.definitions.metadata_index = id;
        self.definitions.by_id.insert(
            id,
            Definition {
                name: "jobs".into(),
                settings,
                kept: Default::default(),
                share_group: None,
            },
        );
        self.machine.configure(&self.definitions, &BTreeMap::from([(id, 0)]));
        self.commit_all();
    }

    /// Changes the settings of the first queue.
    pub(super) fn alter(&mut self, change: impl FnOnce(&mut QueueSettings)) {
        self.definitions.metadata_index += 1;
        change(&mut self.definitions.by_id.get_mut(&QUEUE).unwrap().settings);
        self.machine.configure(&self.definitions, &BTreeMap::new());
    }

    pub(super) fn publish<'a>(&mut self, keys: impl IntoIterator<Item = &'a str>) {
        let key = |key: &str| (!key.is_empty()).then(|| key.as_bytes().to_vec());
        self.log.extend(keys.into_iter().map(|it| Slot::Message { key: key(it) }));
    }

    fn time(&self) -> Now {
        let wall_ms = i64::try_from(self.now.as_millis()).unwrap() + self.clock_error_ms;
        Now { monotonic: self.now, wall_ms }
    }

    fn bounds(&self) -> LogBounds {
        let end = self.log.len() as u64;
        let stable_offset = self.open_transaction.unwrap_or(end);
        LogBounds {
            start_offset: self.log_start,
            stable_offset,
            high_watermark: end,
            markers_end_offset: self.markers_end_offset,
        }
    }

    pub(super) fn observe(&mut self) -> &mut Machine {
        self.machine.observe(self.time(), self.bounds());
        self.machine.confirm_leadership(self.now);
        &mut self.machine
    }

    pub(super) fn queue(&mut self) -> &mut Queue {
        self.observe().queue(QUEUE).unwrap()
    }

    pub(super) fn state(&self) -> &QueueState {
        &self.stored.by_id[&QUEUE]
    }

    pub(super) fn acquire_from(
        &mut self,
        id: QueueId,
        worker: &Worker,
        count: usize,
    ) -> (Vec<Delivery>, bool) {
        self.observe().tick();
        let (log, start) = (&self.log, self.log_start);
        let read =
            |offset| log.get(usize::try_from(offset).ok()?).filter(|_| offset >= start).cloned();
        acquire(self.machine.queue(id).unwrap(), worker, count, read)
    }

    pub(super) fn acquire(&mut self, worker: &Worker, count: usize) -> Vec<Delivery> {
        self.acquire_from(QUEUE, worker, count).0
    }

    pub(super) fn settle(&mut self, worker: &Worker, action: Action, receipt: Receipt) -> Outcome {
        self.queue().settle(worker, &[Settlement { action, receipts: vec![receipt] }])[0]
    }

    /// Starts writing the next entry, and returns whether there was one to start.
    pub(super) fn begin_write(&mut self) -> bool {
        let entry = self.observe().take_entry();
        let has_begun = entry.is_some();
        self.writing = self.writing.take().or(entry);
        has_begun
    }

    pub(super) fn finish_write(&mut self) {
        if let Some(entry) = self.writing.take() {
            let now_ms = self.time().wall_ms;
            self.observe().committed(&entry, now_ms);
            self.stored.apply(entry, now_ms);
            for (id, stored) in &self.stored.by_id {
                let queue = self.machine.queue(*id);
                assert!(queue.is_none_or(|it| it.state == *stored), "the leader's state diverged");
            }
            self.machine.check_invariants();
        }
    }

    /// Commits all changes, and returns the number of entries.
    pub(super) fn commit_all(&mut self) -> usize {
        self.finish_write();
        let commit = |_: &u32| {
            self.observe().tick();
            let has_begun = self.begin_write();
            self.finish_write();
            has_begun
        };
        (0..).take_while(commit).count()
    }

    /// Lets time pass, ticks whenever the machine asks for it, and commits the results.
    pub(super) fn wait(&mut self, duration: Duration) {
        let end = self.now + duration;
        loop {
            self.commit_all();
            if self.now == end {
                return;
            }
            let deadline = self.machine.next_deadline().filter(|at| *at > self.now);
            self.now = deadline.map_or(end, |at| at.min(end));
        }
    }

    /// Replaces the leader. Uncommitted changes are lost.
    pub(super) fn fail_over(&mut self) {
        self.epoch += 1;
        let takeover = Takeover {
            raft_group: 0,
            leader_epoch: self.epoch,
            previous_epoch: self.epoch - 1,
            offset: self.log.len() as u64,
            is_time_disputed: self.is_time_disputed,
        };
        self.writing = None;
        self.machine = Machine::new(
            self.stored.clone(),
            &self.definitions,
            takeover,
            self.time(),
            self.bounds(),
        );
    }

    /// Transfers leadership with a hand-off.
    pub(super) fn transfer(&mut self) {
        self.observe().begin_hand_off();
        self.commit_all();
        assert!(self.machine.has_handed_off());
        self.fail_over();
        self.commit_all();
    }
}
