//! Checks the invariants that must hold for a Raft group in every run, under every fault.
//!
//! The oracle records everything that was appended, committed, acknowledged and read. It never
//! influences a run.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::StoredEntry;
use highwater_wire::batch::BatchHeader;
use highwater_wire::v1::Acks;
use rand::rngs::SmallRng;

use super::groups::{REPLICA_BASE, main_replica};
use super::history::{History, Subject};
use super::plan::Counters;
use crate::replica::core::{Appended, Core};
use crate::replica::envelope::EntryKind;
use crate::replica::members::Members;

/// An entry that some replica has appended. By Log Matching, all entries with the same index and
/// term are identical.
#[derive(Clone, Copy, Debug)]
struct KnownEntry {
    fingerprint: u64,
    prev_term: u64,
    /// Bit set of the replicas that have ever appended it. `synced` has those that reported it
    /// durable.
    appended: u128,
    synced: u128,
}

/// A committed entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct CommittedEntry {
    term: u64,
    /// Term of the leader that committed it.
    by_term: u64,
}

/// The oracle's observations of a replica since it last started.
#[derive(Debug, Default)]
pub(super) struct ObservedReplica {
    /// Index of the first of `terms`.
    base: u64,
    terms: std::collections::VecDeque<u64>,
    durable: u64,
    committed: u64,
    high_watermark: u64,
    log_start: u64,
    /// The state machine's applied index.
    applied: u64,
    /// The replica's term at the last observation, if it was the leader.
    leader_term: Option<u64>,
    is_new: bool,
    /// The replica's applied membership. `before` is the previous one, if it has just changed.
    members: Arc<Members>,
    before: Option<Arc<Members>>,
}

impl ObservedReplica {
    pub(super) fn new() -> Self {
        Self { is_new: true, ..Self::default() }
    }

    /// Records a membership change, if any. Returns true if it enters a joint configuration.
    pub(super) fn record_members(&mut self, changed: Option<Arc<Members>>) -> bool {
        self.before = None;
        let Some(members) = changed else { return false };
        let is_joint = !members.outgoing.is_empty() && self.members.outgoing.is_empty();
        self.before = Some(std::mem::replace(&mut self.members, members));
        is_joint
    }

    pub(super) fn members(&self) -> &Members {
        &self.members
    }

    /// Returns whether `holders` form a quorum in the current membership, or in the one at the
    /// previous observation.
    fn is_quorum(&self, holders: u128) -> bool {
        let enough = |members: &Arc<Members>| is_quorum(members, |id| holders & bit(id) != 0);
        enough(&self.members) || self.before.as_ref().is_some_and(enough)
    }

    fn end(&self) -> u64 {
        self.base + self.terms.len() as u64
    }
}

/// Events seen by [`Oracle::observe`]. Violations panic instead.
#[derive(Debug, Default)]
pub(super) struct Observations {
    pub(super) truncated: bool,
    /// A new leader, with its term.
    pub(super) elected: Option<u64>,
    /// An entry was committed for the first time.
    pub(super) progress: bool,
    pub(super) log_start_moved: bool,
}

#[derive(Default)]
pub(super) struct Oracle {
    /// Whether to check acknowledgements against the replicas' internal state too, not only against
    /// the final logs. Tests turn it off to show that a bug is visible to clients.
    pub(super) checks_internal_state: bool,
    entries: HashMap<(u64, u64), KnownEntry>,
    /// The index and checksum of each batch, by base offset and term.
    batches: HashMap<(u64, u64), (u64, u32)>,
    committed: BTreeMap<u64, CommittedEntry>,
    leaders: BTreeMap<u64, u64>,
    /// The base offset, term and index of each acknowledged batch, by producer and sequence.
    acknowledged: BTreeMap<(i64, i32), (u64, u64, u64)>,
    /// The highest end offset in `acknowledged`.
    acknowledged_end: u64,
    /// Commands by index and term, if the Raft group has a state machine.
    commands: HashMap<(u64, u64), Bytes>,
    history: Option<History>,
    /// The entries for a feature's oracle, if the Raft group belongs to a feature.
    feed: Option<Feed>,
}

/// Collects a Raft group's committed entries, which its replicas may delete at any time.
#[derive(Default)]
struct Feed {
    /// Entries that are not known to be committed, by index and term.
    appended: HashMap<(u64, u64), StoredEntry>,
    committed: Vec<StoredEntry>,
}

impl Oracle {
    pub(super) fn new(subject: Option<Box<dyn Subject>>) -> Self {
        Self { checks_internal_state: true, history: subject.map(History::new), ..Self::default() }
    }

    /// Creates the oracle of a feature's partition. The feature checks the records.
    pub(super) fn for_feature() -> Self {
        Self { feed: Some(Feed::default()), ..Self::new(None) }
    }

    /// Returns the entries of a feature's partition that were committed since the last call.
    pub(super) fn take_committed(&mut self) -> Vec<StoredEntry> {
        std::mem::take(&mut self.feed.as_mut().expect("the group belongs to a feature").committed)
    }

    /// Returns the state machine under test, if any.
    pub(super) fn subject(&self) -> Option<&dyn Subject> {
        self.history.as_ref().map(|history| &*history.subject)
    }

    /// The highest index that any replica has committed.
    pub(super) fn committed(&self) -> u64 {
        self.committed.last_key_value().map_or(0, |(index, _)| *index)
    }

    /// Checks a replica after any change for Log Matching, Election Safety and Leader Completeness.
    /// Also checks that committed entries were durable on a majority and never change, and that the
    /// commit index never decreases.
    pub(super) fn observe(&mut self, core: &Core, view: &mut ObservedReplica) -> Observations {
        let published = core.view();
        let is_first = view.is_new;
        // The leader at the previous observation may have committed entries and then stepped down.
        let previous_leader_term = view.leader_term;
        view.leader_term = published.is_leader.then_some(published.term);
        let leader_term = view.leader_term.or(previous_leader_term);
        if let Some(by_term) = leader_term {
            self.observe_dropped(core, view, by_term);
        }
        let truncated = self.observe_log(core, view);
        let mut observations = Observations { truncated, ..Observations::default() };
        if published.is_leader {
            let leader = *self.leaders.entry(published.term).or_insert(core.replica());
            assert_eq!(leader, core.replica(), "two leaders in term {}", published.term);
            if previous_leader_term != Some(published.term) {
                observations.elected = Some(published.term);
                self.check_completeness(core, published.term);
            }
        }
        observations.progress = self.observe_commit(core, view, leader_term);
        assert!(published.log_start_offset <= published.high_watermark, "{published:?}");
        assert!(published.high_watermark <= published.log_end_offset, "{published:?}");
        assert!(published.high_watermark >= view.high_watermark, "the high watermark decreased");
        assert!(published.log_start_offset >= view.log_start, "the log start offset decreased");
        observations.log_start_moved = !is_first && published.log_start_offset > view.log_start;
        view.high_watermark = published.high_watermark;
        view.log_start = published.log_start_offset;
        self.observe_machine(core, view);
        observations
    }

    /// Records the entries that a leader has committed, applied and dropped from its log since the
    /// previous observation.
    fn observe_dropped(&mut self, core: &Core, view: &mut ObservedReplica, by_term: u64) {
        let dropped = core.reader().first_index().min(view.end());
        for index in (view.committed + 1).max(view.base)..dropped {
            let term =
                view.terms[usize::try_from(index - view.base).expect("the index was observed")];
            if index <= core.durable_index()
                && let Some(known) = self.entries.get_mut(&(index, term))
            {
                known.synced |= bit(core.replica());
            }
            self.record_commit(core, view, index, term, by_term);
            view.committed = index;
        }
    }

    /// Records newly appended and newly durable entries. Returns true if a suffix was truncated.
    fn observe_log(&mut self, core: &Core, view: &mut ObservedReplica) -> bool {
        let reader = core.reader();
        let (first, last) = (reader.first_index(), reader.last_index());
        let mut truncated = false;
        if view.is_new || first > view.end() {
            view.base = first;
            view.terms.clear();
            view.is_new = false;
            view.durable = first - 1;
        }
        while view.base < first {
            view.base += 1;
            view.terms.pop_front();
        }
        while view.end() > last + 1
            || view.terms.back().is_some_and(|term| reader.term(view.end() - 1) != Some(*term))
        {
            view.terms.pop_back();
            truncated = true;
        }
        view.durable = view.durable.min(view.end() - 1).max(first - 1);
        let mut next = view.end();
        let mut prev_term = reader.term(next - 1).expect("the term before an entry is known");
        while next <= last {
            let new =
                reader.entries(next, last + 1, 1 << 20).expect("appended entries are readable");
            for entry in &new {
                self.record_entry(core.replica(), entry, prev_term);
                prev_term = entry.meta.term;
                view.terms.push_back(prev_term);
            }
            next += new.len() as u64;
        }
        let durable = core.durable_index().min(last);
        for index in view.durable + 1..=durable {
            let at = usize::try_from(index - view.base).expect("the index was observed");
            if let Some(known) = self.entries.get_mut(&(index, view.terms[at])) {
                known.synced |= bit(core.replica());
            }
        }
        view.durable = view.durable.max(durable);
        truncated
    }

    fn record_entry(&mut self, replica: u64, entry: &StoredEntry, prev_term: u64) {
        let (index, term) = (entry.meta.index, entry.meta.term);
        let fingerprint = fingerprint(entry);
        let new = KnownEntry { fingerprint, prev_term, appended: 0, synced: 0 };
        let known = self.entries.entry((index, term)).or_insert(new);
        assert_eq!(
            known.fingerprint, fingerprint,
            "entry {index} of term {term} differs on {replica}"
        );
        assert_eq!(
            known.prev_term, prev_term,
            "the entry before {index} of term {term} differs on {replica}"
        );
        if let Some(feed) = self.feed.as_mut().filter(|_| known.appended == 0) {
            let payload = Bytes::copy_from_slice(&entry.payload);
            feed.appended.insert((index, term), StoredEntry { payload, ..entry.clone() });
        }
        known.appended |= bit(replica);
        if entry.meta.kind == EntryKind::Batch as u8 {
            let header = BatchHeader::read(&entry.payload).expect("a stored batch");
            self.batches.insert((entry.base_offset, term), (index, header.crc));
        } else if entry.meta.kind == EntryKind::Command as u8 {
            self.commands.insert((index, term), Bytes::copy_from_slice(&entry.payload));
        }
    }

    /// Checks that state machines are equal at the same index, whether applied, replayed or
    /// installed.
    fn observe_machine(&self, core: &Core, view: &mut ObservedReplica) {
        let applied = core.applied();
        let history =
            self.history.as_ref().filter(|_| self.checks_internal_state && view.applied != applied);
        if let Some(history) = history
            && let Some(snapshot) = core.machine_snapshot()
        {
            history.check_state(core.replica(), applied, &snapshot);
        }
        view.applied = applied;
    }

    fn check_completeness(&self, core: &Core, term: u64) {
        let reader = core.reader();
        let first = reader.first_index();
        for (index, committed) in self.committed.range(first..).rev().take(500) {
            assert!(
                committed.by_term >= term || reader.term(*index) == Some(committed.term),
                "the leader of term {term}, {}, lacks entry {index} of term {}, committed in {}",
                core.replica(),
                committed.term,
                committed.by_term
            );
        }
    }

    fn observe_commit(
        &mut self,
        core: &Core,
        view: &mut ObservedReplica,
        leader_term: Option<u64>,
    ) -> bool {
        let committed = core.committed();
        assert!(committed >= view.committed, "the commit index decreased on {}", core.replica());
        let reader = core.reader();
        let mut progress = false;
        for index in (view.committed + 1).max(view.base)..=committed {
            let term = reader.term(index).expect("committed entries are in the log");
            if let Some(known) = self.committed.get(&index) {
                assert_eq!(known.term, term, "committed entry {index} on {}", core.replica());
                continue;
            }
            assert!(
                leader_term.is_some() || !self.checks_internal_state,
                "{} commits entry {index} before its leader",
                core.replica()
            );
            self.record_commit(core, view, index, term, leader_term.unwrap_or(core.view().term));
            progress = true;
        }
        view.committed = committed;
        progress
    }

    fn record_commit(
        &mut self,
        core: &Core,
        view: &ObservedReplica,
        index: u64,
        term: u64,
        by_term: u64,
    ) {
        let known = self.entries.get(&(index, term)).expect("committed entries were appended");
        let holders = known.synced;
        assert!(
            view.is_quorum(holders) || !self.checks_internal_state,
            "{} commits entry {index}, which is durable on {holders:b} only, with {:?}",
            core.replica(),
            view.members
        );
        let before = self.committed.insert(index, CommittedEntry { term, by_term });
        assert!(
            before.is_none_or(|before| before.term == term),
            "entry {index} was already committed as {before:?}"
        );
        if let Some(feed) = &mut self.feed {
            feed.committed.extend(feed.appended.remove(&(index, term)));
        }
        if let Some(history) = &mut self.history {
            history.commit(index, self.commands.get(&(index, term)));
        }
    }

    /// Forgets unsynced entries that only this replica had, after it lost power. A sole voter may
    /// lead the same term again and write different entries.
    pub(super) fn power_lost(&mut self, replica: u64) {
        let own = bit(replica);
        self.entries.retain(|_, known| known.appended != own || known.synced & own != 0);
        self.commands.retain(|entry, _| self.entries.contains_key(entry));
    }

    /// Checks that an acknowledged batch has the reported offset and the requested durability.
    pub(super) fn check_ack(
        &mut self,
        (replica, view): (u64, &ObservedReplica),
        (producer, sequence): (i64, i32),
        acks: Acks,
        appended: &Appended,
        batch: &Bytes,
    ) {
        let key = (appended.base_offset, appended.leader_epoch);
        let what = format!("{producer}:{sequence} at {} of term {}", key.0, key.1);
        let (index, crc) = *self
            .batches
            .get(&key)
            .unwrap_or_else(|| panic!("{what} was acknowledged, but no replica ever appended it"));
        let sent = BatchHeader::read(batch).expect("the generated batch is valid");
        assert_eq!(sent.crc, crc, "{what} is not the batch that was sent");
        let known = self.entries[&(index, key.1)];
        let is_committed = self.committed.get(&index).is_some_and(|found| found.term == key.1);
        match acks {
            _ if is_committed || !self.checks_internal_state => {}
            Acks::Quorum => {
                let holders = known.appended;
                assert!(view.is_quorum(holders), "{what}: appended on {holders:b} only");
            }
            Acks::Leader => {
                assert!(known.appended & bit(replica) != 0, "{what}: not appended");
            }
            _ => panic!("{what}: not committed"),
        }
        if acks == Acks::QuorumFsync {
            let value = (key.0, key.1, index);
            self.acknowledged_end =
                self.acknowledged_end.max(key.0 + u64::from(sent.offset_span()));
            let before = self.acknowledged.insert((producer, sequence), value);
            assert!(
                before.is_none_or(|before| before == value),
                "{what} was acknowledged at {before:?} before"
            );
        }
    }

    /// Returns the end offset of the last batch acknowledged as durable.
    pub(super) fn acknowledged_end(&self) -> u64 {
        self.acknowledged_end
    }

    /// Checks that a reported end offset covers everything acknowledged before the request.
    pub(super) fn check_end_offset(&self, node: u64, end: u64, acknowledged: u64) {
        assert!(
            end >= acknowledged,
            "node {node} reports end offset {end}, but {acknowledged} was already acknowledged"
        );
    }

    /// Generates the next state machine command.
    pub(super) fn next_command(&mut self, random: &mut SmallRng) -> Bytes {
        self.history_mut().subject.next_command(random)
    }

    /// Checks a command's result, and returns the name of the counter to increment.
    pub(super) fn check_response(&mut self, command: &Bytes, outcome: &Bytes) -> &'static str {
        let checks_internal_state = self.checks_internal_state;
        let history = self.history_mut();
        if checks_internal_state {
            history.check_outcome(command, outcome);
        }
        history.subject.check_response(command, outcome)
    }

    fn history_mut(&mut self) -> &mut History {
        self.history.as_mut().expect("the group has a state machine")
    }

    /// Checks that an entry returned to a consumer is committed, unchanged, and contains the
    /// requested offset.
    pub(super) fn check_read(&self, entry: &StoredEntry, position: u64) {
        let (index, term) = (entry.meta.index, entry.meta.term);
        let committed = self.committed.get(&index);
        assert!(
            committed.is_some_and(|committed| committed.term == term),
            "a consumer received entry {index} of term {term}, but the committed entry is {committed:?}"
        );
        self.check_content(entry);
        assert!(
            entry.base_offset <= position && position < entry.end_offset(),
            "a consumer requested offset {position} and received {} to {}",
            entry.base_offset,
            entry.end_offset()
        );
    }

    fn check_content(&self, entry: &StoredEntry) {
        let key = (entry.meta.index, entry.meta.term);
        let known = self.entries.get(&key).unwrap_or_else(|| panic!("{key:?} was never appended"));
        assert_eq!(known.fingerprint, fingerprint(entry), "{key:?} has changed");
    }

    /// Checks the final state. All replicas are identical. Every retained, acknowledged record
    /// appears once, at its acknowledged offset and in producer order. No other record is
    /// duplicated.
    pub(super) fn check_final_state<'a>(
        &self,
        cores: impl Iterator<Item = &'a Core>,
        counters: &mut Counters,
    ) {
        let cores: Vec<&Core> = cores.collect();
        for core in &cores {
            let published = core.view();
            let reader = core.reader();
            assert_eq!(core.committed(), self.committed(), "replica {} lags", core.replica());
            let all = reader
                .entries(reader.first_index(), reader.last_index() + 1, u64::MAX)
                .expect("everything is readable");
            for entry in &all {
                self.check_content(entry);
                let committed = self.committed.get(&entry.meta.index).map(|found| found.term);
                assert_eq!(committed, Some(entry.meta.term), "entry {}", entry.meta.index);
            }
            if self.feed.is_none() {
                self.check_records(core, published.log_start_offset);
            }
            counters.add("entries compared at the end", all.len() as u64);
        }
        for pair in cores.windows(2) {
            let (a, b) = (pair[0].view(), pair[1].view());
            assert_eq!(
                (a.log_start_offset, a.high_watermark, a.log_end_offset),
                (b.log_start_offset, b.high_watermark, b.log_end_offset),
                "replicas {} and {} have different offsets",
                pair[0].replica(),
                pair[1].replica()
            );
            assert!(pair[0].producers() == pair[1].producers(), "producer states differ");
            assert_eq!(pair[0].transactions(), pair[1].transactions());
        }
    }

    fn check_records(&self, core: &Core, log_start: u64) {
        let published = core.view();
        let stored = core
            .reader()
            .read_offsets(log_start, published.high_watermark, u64::MAX)
            .expect("everything is readable");
        let mut last: BTreeMap<i64, i32> = BTreeMap::new();
        let mut found: BTreeMap<(i64, i32), u64> = BTreeMap::new();
        let mut position = log_start;
        for entry in &stored {
            self.check_read(entry, position);
            position = entry.end_offset();
            let header = BatchHeader::read(&entry.payload).expect("stored batches are valid");
            let before = last.insert(header.producer_id, header.base_sequence);
            assert!(
                before.is_none_or(|before| before + 1 == header.base_sequence),
                "producer {}: sequence {} after {before:?}",
                header.producer_id,
                header.base_sequence
            );
            found.insert((header.producer_id, header.base_sequence), entry.base_offset);
        }
        assert!(position == published.high_watermark || stored.is_empty());
        for (key, (offset, term, index)) in &self.acknowledged {
            assert_eq!(
                self.committed.get(index).map(|found| found.term),
                Some(*term),
                "{key:?} was acknowledged at offset {offset}, index {index}"
            );
            if *offset >= log_start {
                assert_eq!(found.get(key), Some(offset), "{key:?}, replica {}", core.replica());
            }
        }
    }
}

/// Returns whether the voters that satisfy `holds` form a majority, of both halves in a joint
/// configuration.
pub(super) fn is_quorum(members: &Members, holds: impl Fn(u64) -> bool) -> bool {
    let majority =
        |half: &BTreeSet<u64>| half.iter().filter(|id| holds(**id)).count() > half.len() / 2;
    majority(&members.voters) && (members.outgoing.is_empty() || majority(&members.outgoing))
}

fn bit(replica: u64) -> u128 {
    1 << (main_replica(replica) - REPLICA_BASE)
}

fn fingerprint(entry: &StoredEntry) -> u64 {
    let mut hasher = DefaultHasher::new();
    let meta = &entry.meta;
    (meta.index, meta.term, meta.kind, meta.offset_span, meta.append_time_ms).hash(&mut hasher);
    (entry.base_offset, &entry.payload[..]).hash(&mut hasher);
    hasher.finish()
}
