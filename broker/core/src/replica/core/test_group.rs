//! A test fixture with the cores of one group, each with its own simulated disk and journal. It has
//! no threads or clock.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_storage::{
    Disk, DiskReserve, HardStateJournal, JournaledDisk, LogOptions, SimDisk, StagedCompaction,
};
use highwater_wire::batch::{BatchBuilder, BatchHeader, Compression};
use highwater_wire::internal::Quiesce;
use highwater_wire::v1::Acks;
use raft::eraftpb::{Message, MessageType};

use super::{Conditions, Core, CoreConfig, CoreResponse, Effects, NewCore, Proposal, ProposalBody};
use crate::error::{BrokerError, ConditionError};
use crate::replica::cleanup::retention::{self, CheckTime, FutureSegments};
use crate::replica::{PartitionSettings, convert};

pub(super) const GROUP: u64 = 7;
const DIR: &str = "/data/groups/7";

pub(super) struct Member {
    pub(super) core: Core,
    pub(super) disk: SimDisk,
    journal: HardStateJournal,
}

/// The replicas of one group. Replica N is on node N. Messages arrive immediately unless a replica
/// is cut off.
pub(crate) struct Group {
    pub(super) members: BTreeMap<u64, Member>,
    pub(crate) cut: BTreeSet<u64>,
    pub(super) responses: HashMap<u64, Result<CoreResponse, BrokerError>>,
    tokens: u64,
    /// The number of acknowledged batches.
    pub(super) acknowledged: u64,
    /// Messages of this kind are lost.
    pub(super) lose: Option<MessageType>,
    /// The types of all sent messages.
    pub(super) sent: Vec<MessageType>,
    /// How many snapshots came with compacted segments.
    pub(super) compacted_transfers: u64,
    /// Restarted replicas have a journal of appends, as on a real node.
    pub(super) restarts_with_journal: bool,
    /// Whether a replica may be quarantined.
    pub(super) may_quarantine: bool,
    /// The feature level that restarted replicas learn, if any.
    feature_level: Option<u32>,
    /// Restarts so far.
    boots: u64,
    sleep_after_ticks: u32,
}

/// A message between replicas.
enum Packet {
    Raft(Box<Message>),
    Quiesce(Quiesce),
}

impl Group {
    /// Replicas 1, 2 and 3; replica 1 leads.
    pub(super) fn new() -> Self {
        Self::with_size(3, 0)
    }

    /// Creates a group led by replica 1 that sleeps after `sleep_after_ticks` idle ticks.
    pub(crate) fn with_size(replicas: u64, sleep_after_ticks: u32) -> Self {
        let mut group = Self {
            members: BTreeMap::new(),
            cut: BTreeSet::new(),
            responses: HashMap::new(),
            tokens: 0,
            acknowledged: 0,
            lose: None,
            sent: Vec::new(),
            compacted_transfers: 0,
            restarts_with_journal: false,
            may_quarantine: false,
            feature_level: None,
            boots: 0,
            sleep_after_ticks,
        };
        for replica in 1..=replicas {
            group.create(replica, (1..=replicas).map(|id| (id, id)).collect());
        }
        group.run(|group| group.leader() == Some(1));
        group
    }

    /// Creates an empty replica that can join the group.
    pub(super) fn join(&mut self, replica: u64) {
        self.create(replica, BTreeMap::new());
    }

    pub(super) fn create(&mut self, replica: u64, voters: BTreeMap<u64, u64>) {
        let disk = SimDisk::new(replica);
        disk.create_dir_all(Path::new("/data/groups")).unwrap();
        for dir in ["/", "/data"] {
            disk.sync_dir(Path::new(dir)).unwrap();
        }
        let new = NewCore {
            group: GROUP,
            replica,
            topic_id: "topic".into(),
            partition: 0,
            voters,
            learners: BTreeMap::new(),
            snapshot: Bytes::new(),
            preferred: replica == 1,
        };
        let core = Core::create(config(&disk, replica, self.sleep_after_ticks), new).unwrap();
        self.start(replica, disk, core);
    }

    pub(super) fn set_feature_level(&mut self, level: u32) {
        self.feature_level = Some(level);
        self.members.values_mut().for_each(|member| member.core.set_feature_level(level));
    }

    fn start(&mut self, replica: u64, disk: SimDisk, mut core: Core) {
        self.feature_level.inspect(|level| core.set_feature_level(*level));
        let (journal, _) =
            HardStateJournal::open(Arc::new(disk.clone()), Path::new("/data")).unwrap();
        self.members.insert(replica, Member { core, disk, journal });
        self.call(replica, Core::start);
    }

    /// Simulates a power loss and restart of one replica.
    pub(crate) fn crash(&mut self, replica: u64) {
        let member = self.members.remove(&replica).unwrap();
        let (disk, key) = (member.disk.clone(), member.core.journal_key());
        drop(member);
        disk.crash();
        let (_, saved) =
            HardStateJournal::open(Arc::new(disk.clone()), Path::new("/data")).unwrap();
        // Vary the seed, or the same replica would win every election.
        self.boots += 1;
        let mut config = config(&disk, replica + 100 * self.boots, self.sleep_after_ticks);
        if self.restarts_with_journal {
            config.disk = Arc::new(JournaledDisk::open(config.disk, Path::new("/data")).unwrap());
        }
        let core = Core::open(config, saved.get(&key).copied()).unwrap().unwrap();
        self.start(replica, disk, core);
    }

    /// Restarts a replica on a copy of an earlier disk. The others notice only the restart.
    pub(super) fn restore(&mut self, replica: u64, snapshot: &SimDisk) {
        self.members.get_mut(&replica).unwrap().disk = snapshot.fork(self.boots);
        self.crash(replica);
        for other in self.members.keys().copied().filter(|it| *it != replica).collect::<Vec<_>>() {
            self.call(other, |core, effects| core.node_unresponsive(replica, effects));
        }
    }

    /// Loses all replicas but `survivor`, which becomes the sole member with the ID `replica`.
    pub(crate) fn recover(&mut self, survivor: u64, replica: u64) {
        let disk = self.members[&survivor].disk.clone();
        self.members.clear();
        Core::make_sole_member(&config(&disk, replica, 0), 0, replica, replica).unwrap();
        let core = Core::open_new(config(&disk, replica, 0), true).unwrap();
        self.start(replica, disk, core);
        self.run(|group| group.leader() == Some(replica));
    }

    /// Runs a retention check, and returns the log start offset that it would propose.
    pub(super) fn check_retention(
        &mut self,
        replica: u64,
        settings: &PartitionSettings,
        now_ms: i64,
    ) -> Option<u64> {
        let now = CheckTime { wall_ms: Some(now_ms), monotonic: Duration::ZERO };
        let mut start = None;
        self.call(replica, |core, effects| {
            start =
                retention::check(core, settings, 0, now, &mut FutureSegments::default(), effects);
        });
        start
    }

    /// Calls a core and synchronously executes all resulting effects.
    pub(super) fn call(&mut self, replica: u64, call: impl FnOnce(&mut Core, &mut Effects)) {
        let mut effects = Effects::default();
        call(&mut self.members.get_mut(&replica).unwrap().core, &mut effects);
        let mut packets = self.execute_effects(replica, effects);
        while let Some((from, to, packet)) = packets.pop_front() {
            if self.cut.contains(&from) || self.cut.contains(&to) {
                continue;
            }
            let fetched = self.fetch_segments(from, to, &packet);
            let Some(member) = self.members.get_mut(&to) else { continue };
            let mut effects = Effects::default();
            member.core.check_sender_node(from, from).unwrap();
            match packet {
                Packet::Raft(message) if self.lose == Some(message.get_msg_type()) => {}
                Packet::Raft(message) => {
                    let message = convert::from_wire(convert::to_wire(*message)).unwrap();
                    let _ = match fetched {
                        Some(staged) => member.core.step_snapshot(message, staged, &mut effects),
                        None => member.core.step(message, false, &mut effects),
                    };
                }
                Packet::Quiesce(incoming) => member.core.step_quiesce(&incoming, &mut effects),
            }
            packets.extend(self.execute_effects(to, effects));
        }
        self.members.values().for_each(|member| member.core.check_invariants());
    }

    /// Copies the compacted segments that `to` needs before it can step a snapshot.
    fn fetch_segments(&mut self, from: u64, to: u64, packet: &Packet) -> Option<StagedCompaction> {
        let Packet::Raft(message) = packet else { return None };
        let core = &self.members.get(&to)?.core;
        let mut receiver = core.compacted.reader().receiver(core.segments_to_fetch(message)?);
        let source = self.core(from).compacted.reader();
        while let Some(range) = receiver.wanted() {
            receiver
                .take(&source.read_file(range.file, range.from, range.bytes).unwrap()?)
                .unwrap();
        }
        self.compacted_transfers += 1;
        Some(receiver.finish().unwrap())
    }

    /// Executes `effects` and returns the packets to send as (from, to, packet).
    fn execute_effects(
        &mut self,
        replica: u64,
        mut effects: Effects,
    ) -> VecDeque<(u64, u64, Packet)> {
        let Member { core, journal, .. } = self.members.get_mut(&replica).unwrap();
        while let Some(persist) = effects.persist.take() {
            if let Some(hard_state) = persist.hard_state {
                journal.put(&[(core.journal_key(), hard_state)]).unwrap();
                journal.sync_point().sync().unwrap();
            }
            persist.point.sync().unwrap();
            core.persisted(persist.number, &persist.point, &mut effects);
        }
        core.complete_discard(&mut effects);
        for checkpoint in effects.checkpoints {
            core.files().store_checkpoint(&checkpoint).unwrap();
        }
        assert_eq!(core.quarantined().filter(|_| !self.may_quarantine), None, "replica {replica}");
        self.responses.extend(effects.responses);
        let mut packets = VecDeque::new();
        for outbound in effects.messages {
            let to = outbound.message.to;
            if core.node_of(to).is_some() {
                self.sent.push(outbound.message.get_msg_type());
                packets.push_back((replica, to, Packet::Raft(Box::new(outbound.message))));
            }
        }
        let quiesces = effects.quiesces.into_iter();
        packets.extend(
            quiesces.map(|quiesce| (replica, quiesce.to_replica, Packet::Quiesce(quiesce))),
        );
        packets
    }

    pub(crate) fn run(&mut self, mut until: impl FnMut(&Self) -> bool) {
        for _ in 0..2_000 {
            if until(self) {
                return;
            }
            self.tick();
        }
        panic!("condition not reached: {:?}", self.states());
    }

    pub(super) fn tick(&mut self) {
        for replica in self.members.keys().copied().collect::<Vec<_>>() {
            let others = self.members.keys().filter(|id| **id != replica && !self.cut.contains(id));
            let live: BTreeSet<u64> = others.copied().collect();
            self.call(replica, |core, effects| core.tick(&live, effects));
        }
    }

    pub(crate) fn ticks(&mut self, count: usize) {
        (0..count).for_each(|_| self.tick());
    }

    pub(super) fn states(&self) -> Vec<String> {
        let state = |(id, member): (&u64, &Member)| {
            format!("{id}: {:?} {:?}", member.core.view(), member.core.members())
        };
        self.members.iter().map(state).collect()
    }

    /// Returns the leader epoch and index of a replica's last entry, and its batches' sizes by offset.
    pub(crate) fn log_of(&self, replica: u64) -> (u64, u64, Vec<usize>) {
        let log = self.core(replica).partition_reader().log;
        let entries = log.read_offsets(0, log.next_offset(), u64::MAX).unwrap();
        let sizes = entries
            .iter()
            .filter(|entry| entry.meta.offset_span > 0)
            .map(|entry| entry.payload.len());
        (log.term(log.last_index()).unwrap(), log.last_index(), sizes.collect())
    }

    pub(super) fn core(&self, replica: u64) -> &Core {
        &self.members[&replica].core
    }

    pub(super) fn core_mut(&mut self, replica: u64) -> &mut Core {
        &mut self.members.get_mut(&replica).unwrap().core
    }

    /// Whether one of a replica's files contains `bytes`, not counting the buffers of its process.
    pub(super) fn has_written(&self, replica: u64, bytes: &[u8]) -> bool {
        let (disk, dir) = (&self.members[&replica].disk, Path::new(DIR));
        let names = disk.list(dir).unwrap();
        names.iter().filter_map(|name| disk.open(&dir.join(name), 0).ok()).any(|file| {
            let contents = file.read(0, usize::try_from(file.len()).unwrap()).unwrap();
            contents.windows(bytes.len()).any(|window| window == bytes)
        })
    }

    /// Returns the leader among the connected replicas, once it has committed in its term.
    pub(crate) fn leader(&self) -> Option<u64> {
        let able = self.members.iter().filter(|(id, _)| !self.cut.contains(id));
        let mut leaders = able.filter(|(_, member)| member.core.view().is_established_leader);
        leaders.next().map(|(id, _)| *id)
    }

    pub(super) fn propose(&mut self, replica: u64, body: ProposalBody) -> u64 {
        let token = self.next_token();
        let proposal = Proposal { token, body };
        self.call(replica, |core, effects| core.propose(vec![proposal], 1, effects));
        token
    }

    /// Proposes entries in one call, with all features enabled, and returns their tokens.
    pub(super) fn submit(&mut self, replica: u64, bodies: Vec<ProposalBody>) -> Vec<u64> {
        let proposals: Vec<_> =
            bodies.into_iter().map(|body| Proposal { token: self.next_token(), body }).collect();
        let tokens = proposals.iter().map(|proposal| proposal.token).collect();
        self.call(replica, |core, effects| {
            core.propose(proposals, 1, effects);
        });
        tokens
    }

    pub(crate) fn describe(&self, token: u64) -> String {
        match self.responses.get(&token) {
            None => "pending".to_owned(),
            Some(Ok(CoreResponse::Appended(it))) if it.duplicate => {
                format!("again {}", it.base_offset)
            }
            Some(Ok(CoreResponse::Appended(it))) => format!("at {}", it.base_offset),
            Some(Ok(CoreResponse::FenceClaimed(it))) => format!("claimed at {}", it.next_offset),
            Some(Ok(other)) => format!("{other:?}"),
            Some(Err(BrokerError::Condition(ConditionError::WrongOffset {
                next_offset, ..
            }))) => {
                format!("ends at {next_offset}")
            }
            Some(Err(error)) => error.reason().as_str().to_owned(),
        }
    }

    pub(super) fn outcomes(&mut self, replica: u64, bodies: Vec<ProposalBody>) -> Vec<String> {
        self.submit(replica, bodies).into_iter().map(|token| self.describe(token)).collect()
    }

    pub(super) fn next_token(&mut self) -> u64 {
        self.tokens += 1;
        self.tokens
    }

    pub(super) fn publish(&mut self, replica: u64, acks: Acks) -> u64 {
        self.publish_bytes(replica, acks, 3_000)
    }

    pub(crate) fn publish_bytes(&mut self, replica: u64, acks: Acks, bytes: usize) -> u64 {
        let token = self.propose(replica, batch_proposal(acks, bytes));
        if matches!(self.responses.get(&token), Some(Ok(_))) {
            self.acknowledged += 1;
        }
        token
    }
}

/// Returns a proposal of one record with a value of `bytes`.
pub(super) fn batch_proposal(acks: Acks, bytes: usize) -> ProposalBody {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.push(1, None, Some(&vec![7; bytes]), &[]).unwrap();
    let batch = builder.build().unwrap();
    let header = BatchHeader::read(&batch).unwrap();
    ProposalBody::Batch { batch, header, acks, conditions: Conditions::default() }
}

pub(super) fn config(disk: &SimDisk, seed: u64, sleep_after_ticks: u32) -> CoreConfig {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let reserve = DiskReserve::open(Arc::clone(&disk), Path::new("/data"), 1 << 20);
    CoreConfig {
        disk,
        dir: PathBuf::from(DIR),
        log: LogOptions { segment_bytes: 16 << 10, ..LogOptions::default() },
        reserve: Arc::new(reserve.unwrap()),
        synced_tree: None,
        heartbeat_ticks: 2,
        election_ticks: 10,
        sleep_after_ticks,
        seed,
        machine: None,
        logger: slog::Logger::root(slog::Discard, slog::o!()),
    }
}
