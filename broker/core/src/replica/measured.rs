//! Runs the cores of one group without threads, clocks or sockets, to count the instructions of a
//! proposal.
//!
//! This is not part of the broker. Only `broker/src/bin/instructions.rs` uses it, through the
//! `instructions` feature.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::{Disk, DiskReserve, HardStateJournal, LogOptions, RealDisk};
use highwater_wire::batch::BatchHeader;
use highwater_wire::v1::Acks;
use raft::eraftpb::Message;

use super::convert;
use super::core::{Conditions, Core, CoreConfig, Effects, NewCore, Proposal, ProposalBody};
use super::partition_reader::PartitionReader;
use super::state::visibility::Visibility;

const GROUP: u64 = 7;
const LEADER: u64 = 1;
/// Maximum ticks to wait for the first replica to become leader.
const TICKS_MAX: usize = 1_000;

/// A result whose error aborts the measurement.
pub type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

struct Member {
    core: Core,
    journal: HardStateJournal,
}

/// The replicas of one group on a real disk, led by the first. Messages are delivered immediately,
/// and each step is fsynced before the next.
pub struct MeasuredGroup {
    members: BTreeMap<u64, Member>,
    proposals: u64,
    responses: u64,
    reader: PartitionReader,
}

impl MeasuredGroup {
    /// Creates `replicas` replicas in `dir`, which must exist and be empty.
    pub fn new(dir: &Path, replicas: u64) -> Outcome<Self> {
        let mut members = BTreeMap::new();
        for replica in 1..=replicas {
            let voters = (1..=replicas).map(|id| (id, id)).collect();
            members.insert(replica, create(&dir.join(replica.to_string()), replica, voters)?);
        }
        let leader = members.get(&LEADER).ok_or("a group has at least one replica")?;
        let reader = leader.core.partition_reader();
        let mut group = Self { members, proposals: 0, responses: 0, reader };
        for replica in 1..=replicas {
            group.call(replica, Core::start)?;
        }
        for _ in 0..TICKS_MAX {
            if group.leader()?.view().is_established_leader {
                return Ok(group);
            }
            let all_nodes: BTreeSet<u64> = (1..=replicas).collect();
            group.call(LEADER, |core, effects| core.tick(&all_nodes, effects))?;
        }
        Err("the first replica was not elected".into())
    }

    /// Proposes a batch with `quorum-fsync`, and drives the group until it is committed, applied
    /// and acknowledged.
    pub fn publish(&mut self, batch: &Bytes) -> Outcome<()> {
        let header = BatchHeader::read(batch)?;
        self.proposals += 1;
        let body = ProposalBody::Batch {
            batch: batch.clone(),
            header,
            acks: Acks::QuorumFsync,
            conditions: Conditions::default(),
        };
        let proposal = Proposal { token: self.proposals, body };
        self.call(LEADER, |core, effects| core.propose(vec![proposal], 1, effects))?;
        if self.responses == self.proposals {
            return Ok(());
        }
        Err(format!("proposal {} got no response", self.proposals).into())
    }

    /// Reads committed batches starting at `from`, like a fetch. Returns the payload size and the
    /// next offset.
    pub fn read(&self, from: u64, bytes_max: u64) -> Outcome<(usize, u64)> {
        let view = self.leader()?.view();
        let stored = self.reader.read_offsets(from, bytes_max, Visibility::Committed, &view)?;
        Ok((stored.entries.iter().map(|entry| entry.payload.len()).sum(), stored.next_offset))
    }

    fn leader(&self) -> Outcome<&Core> {
        Ok(&self.members.get(&LEADER).ok_or("the leader is gone")?.core)
    }

    /// Calls a core and delivers all resulting messages.
    fn call(&mut self, replica: u64, call: impl FnOnce(&mut Core, &mut Effects)) -> Outcome<()> {
        let mut effects = Effects::default();
        call(&mut self.members.get_mut(&replica).ok_or("no such replica")?.core, &mut effects);
        let mut messages = VecDeque::from(self.execute_effects(replica, effects)?);
        while let Some(message) = messages.pop_front() {
            let to = message.to;
            let message = convert::from_wire(convert::to_wire(message))?;
            let mut effects = Effects::default();
            let member = self.members.get_mut(&to).ok_or("message to an unknown replica")?;
            member.core.check_sender_node(message.from, message.from)?;
            member.core.step(message, false, &mut effects)?;
            messages.extend(self.execute_effects(to, effects)?);
        }
        Ok(())
    }

    /// Persists state, counts responses, and returns the messages to send.
    fn execute_effects(&mut self, replica: u64, mut effects: Effects) -> Outcome<Vec<Message>> {
        let Member { core, journal } = self.members.get_mut(&replica).ok_or("no such replica")?;
        while let Some(persist) = effects.persist.take() {
            if let Some(hard_state) = persist.hard_state {
                journal.put(&[(core.journal_key(), hard_state)])?;
                journal.sync_point().sync()?;
            }
            persist.point.sync()?;
            core.persisted(persist.number, &persist.point, &mut effects);
        }
        if let Some(quarantine) = core.quarantined() {
            return Err(quarantine.why.clone().into());
        }
        for (_, response) in effects.responses {
            response?;
            self.responses += 1;
        }
        Ok(effects.messages.into_iter().map(|outbound| outbound.message).collect())
    }
}

fn create(dir: &Path, replica: u64, voters: BTreeMap<u64, u64>) -> Outcome<Member> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new());
    disk.create_dir_all(&dir.join("groups"))?;
    let reserve = DiskReserve::open(Arc::clone(&disk), dir, 0)?;
    let config = CoreConfig {
        disk: Arc::clone(&disk),
        dir: dir.join("groups").join(GROUP.to_string()),
        log: LogOptions::default(),
        reserve: Arc::new(reserve),
        synced_tree: None,
        heartbeat_ticks: 2,
        election_ticks: 10,
        sleep_after_ticks: 0,
        seed: replica,
        machine: None,
        logger: slog::Logger::root(slog::Discard, slog::o!()),
    };
    let new = NewCore {
        group: GROUP,
        replica,
        topic_id: "topic".into(),
        partition: 0,
        voters,
        learners: BTreeMap::new(),
        snapshot: Bytes::new(),
        preferred: replica == LEADER,
    };
    let core = Core::create(config, new)?;
    let (journal, _) = HardStateJournal::open(disk, dir)?;
    Ok(Member { core, journal })
}
