//! A model test of offsets in transactions.
//!
//! Producers, members, operators and topics act in random order, and the log accepts or rejects
//! their writes an iteration later. The model reads the offsets straight from the log. After every
//! iteration the test checks that:
//!
//! - the group's committed and pending offsets are the model's;
//! - a new coordinator loads the same offsets, also from a compacted log;
//! - no member has received a partition whose offset a transaction may still move, unless it waits
//!   for that by itself;
//! - a transaction is aborted if and only if its native member has lost a partition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;

use super::super::{GroupState, PendingOutput};
use super::model::{GROUP, SESSION};
use crate::coordinator::{EncodedRecord, StoredRecord};
use crate::groups::classic::{ClassicError, MemberIdentity};
use crate::groups::commands::CommitRejection;
use crate::groups::context::{Catalog, Context};
use crate::groups::engine::{
    ConsumerSpec, JoinSpec, MemberProtocol, Ownership, Topic, TopicPartition,
};
use crate::groups::loader::Loader;
use crate::groups::offsets::CommittedOffset;
use crate::groups::options::PENDING_OFFSETS_MAX;
use crate::groups::pending::{PendingOffset, TransactionId, WriteId};
use crate::groups::records::{self, DecodedRecord};
use crate::replica::{Outcome, ProducerEpoch};

const TOPIC: &str = "orders";
const PARTITIONS: u32 = 3;
const PRODUCERS: i64 = 3;
/// Members from this number on use KIP-848. The others are native.
const FIRST_KAFKA_MEMBER: u8 = 3;

/// One topic, whose id is the number of times that it has been recreated.
#[derive(Clone, Copy, Default)]
struct OneTopic(u64);

impl Catalog for OneTopic {
    fn topic(&self, name: &str) -> Option<Topic> {
        (name == TOPIC).then(|| Topic { id: self.0.to_string(), partitions: PARTITIONS })
    }

    fn topic_names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        Box::new([TOPIC].into_iter())
    }

    fn metadata_index(&self) -> u64 {
        self.0
    }
}

fn transaction(id: i64) -> TransactionId {
    TransactionId { name: format!("name-{id}").into(), producer: ProducerEpoch { id, epoch: 7 } }
}

fn partition(number: u32) -> TopicPartition {
    (TOPIC.to_owned(), number)
}

#[derive(Clone, Debug)]
enum LogEntry {
    Plain(EncodedRecord),
    Transactional(i64, EncodedRecord),
    Marker(i64, Outcome),
}

/// Returns each record with its producer and outcome. A plain record counts as committed.
fn resolve(log: &[LogEntry]) -> Vec<(usize, &EncodedRecord, Option<i64>, Option<Outcome>)> {
    let next_marker = |from: usize, producer| {
        log[from..].iter().find_map(|entry| match entry {
            LogEntry::Marker(id, outcome) if *id == producer => Some(*outcome),
            _ => None,
        })
    };
    let resolved = log.iter().enumerate().filter_map(|(at, entry)| match entry {
        LogEntry::Plain(record) => Some((at, record, None, Some(Outcome::Commit))),
        LogEntry::Transactional(id, record) => Some((at, record, Some(*id), next_marker(at, *id))),
        LogEntry::Marker(..) => None,
    });
    resolved.collect()
}

/// Keeps the last committed record of each key, up to the first open transaction.
fn compact(log: &[LogEntry]) -> Vec<LogEntry> {
    let records = resolve(log);
    let stable = records.iter().take_while(|(.., outcome)| outcome.is_some());
    let mut removed = BTreeSet::new();
    let mut latest: BTreeMap<&Bytes, usize> = BTreeMap::new();
    for (at, (key, _), _, outcome) in stable {
        match outcome {
            Some(Outcome::Commit) => removed.extend(latest.insert(key, *at)),
            _ => _ = removed.insert(*at),
        }
    }
    let kept = log.iter().enumerate().filter(|(at, _)| !removed.contains(at));
    kept.map(|(_, entry)| entry.clone()).collect()
}

/// What a log says about a group's offsets.
#[derive(Default)]
struct Model {
    committed: BTreeMap<TopicPartition, CommittedOffset>,
    /// The offsets that a commit would apply, by partition and producer.
    effective: BTreeMap<(TopicPartition, i64), PendingOffset>,
}

impl Model {
    fn of(log: &[LogEntry]) -> Self {
        let mut model = Self::default();
        for (_, (key, value), producer, outcome) in resolve(log) {
            let (key, value) = (Some(key.clone()), value.clone());
            let DecodedRecord::Offset(_, at, offset) = records::read(key.clone(), value.clone())
            else {
                continue;
            };
            match (outcome, producer) {
                (Some(Outcome::Commit), _) => {
                    model.effective.retain(|(earlier, _), _| *earlier != at);
                    model.committed.remove(&at);
                    model.committed.extend(offset.map(|offset| (at, offset)));
                }
                (None, Some(id)) => {
                    let (.., pending) =
                        records::read_pending(transaction(id).producer, key, value).unwrap();
                    model.effective.insert((at, id), pending);
                }
                _ => {}
            }
        }
        model
    }
}

fn load(log: &[LogEntry], now: Duration) -> GroupState {
    let mut loader = Loader::default();
    for entry in log.iter().cloned() {
        match entry {
            LogEntry::Plain((key, value)) => loader.apply(records::read(Some(key), value)),
            LogEntry::Transactional(id, (key, value)) => {
                let record = StoredRecord { offset: 0, key: Some(key), value };
                loader.apply_transactional(transaction(id).producer, record);
            }
            LogEntry::Marker(id, outcome) => loader.apply_marker(id, outcome),
        }
    }
    loader.finish(now, log.len() as u64).remove(GROUP).unwrap_or_default()
}

#[derive(Clone, Debug)]
enum Step {
    /// Sends offsets for the partitions in `mask`, as their native owner if `as_owner`.
    Send {
        producer: i64,
        mask: u8,
        as_owner: bool,
        is_accepted: bool,
    },
    End(i64, Outcome),
    Commit(u32),
    DeleteOffset(u32),
    DeleteGroup,
    RecreateTopic,
    Join {
        member: u8,
        is_static: bool,
    },
    Leave(u8),
    RenewOwnership(u32),
    ReleaseRevoked,
    ExpireSessions,
    Flush,
    FailOver,
}

fn step() -> impl Strategy<Value = Step> {
    let outcome = prop_oneof![Just(Outcome::Commit), Just(Outcome::Abort)];
    let send = (0..PRODUCERS, 1..8u8, any::<bool>(), prop::bool::weighted(0.85));
    prop_oneof![
        10 => send.prop_map(|(producer, mask, as_owner, is_accepted)| {
            Step::Send { producer, mask, as_owner, is_accepted }
        }),
        8 => (0..PRODUCERS, outcome).prop_map(|(producer, outcome)| Step::End(producer, outcome)),
        2 => (0..PARTITIONS).prop_map(Step::Commit),
        1 => (0..PARTITIONS).prop_map(Step::DeleteOffset),
        1 => Just(Step::DeleteGroup),
        1 => Just(Step::RecreateTopic),
        5 => (0..4u8, any::<bool>()).prop_map(|(member, is_static)| Step::Join { member, is_static }),
        2 => (0..4u8).prop_map(Step::Leave),
        1 => (0..PARTITIONS).prop_map(Step::RenewOwnership),
        3 => Just(Step::ReleaseRevoked),
        1 => Just(Step::ExpireSessions),
        12 => Just(Step::Flush),
        2 => Just(Step::FailOver),
    ]
}

/// A write whose outcome the group learns at the end of the iteration.
enum InFlight {
    Offsets { id: WriteId, is_accepted: bool },
    Marker(i64, Outcome),
}

#[derive(Default)]
struct World {
    state: GroupState,
    output: PendingOutput,
    catalog: OneTopic,
    now: Duration,
    log: Vec<LogEntry>,
    in_flight: Vec<InFlight>,
    /// Makes each offset and each write unique.
    counter: u64,
    /// The ownership that members were last notified of.
    announced: BTreeMap<TopicPartition, Ownership>,
    /// The offsets that were pending, and stayed so, before the current iteration.
    pending_before: Vec<(TopicPartition, PendingOffset)>,
}

impl World {
    fn run<T>(
        &mut self,
        act: impl FnOnce(&mut GroupState, Context<'_>, &mut PendingOutput) -> T,
    ) -> T {
        let context = Context { name: GROUP, now: self.now, catalog: &self.catalog };
        let result = act(&mut self.state, context, &mut self.output);
        self.log.extend(self.output.records.drain(..).map(LogEntry::Plain));
        result
    }

    fn next_offset(&mut self) -> CommittedOffset {
        self.counter += 1;
        CommittedOffset {
            offset: self.counter.cast_signed(),
            topic_id: self.catalog.0.to_string(),
            metadata: String::new(),
            committed_at_ms: 0,
            leader_epoch: None,
            recovery_epoch: 0,
            mirror_round: None,
        }
    }

    fn is_native(&self, member_id: &str) -> bool {
        let member = self.state.group.members.get(member_id);
        member.is_some_and(|it| it.spec.protocol == MemberProtocol::Native)
    }

    fn apply(&mut self, step: &Step) {
        match *step {
            Step::Send { producer, mask, as_owner, is_accepted } => {
                self.send(producer, mask, as_owner, is_accepted);
            }
            Step::End(producer, outcome) => {
                self.log.push(LogEntry::Marker(producer, outcome));
                self.in_flight.push(InFlight::Marker(producer, outcome));
            }
            Step::Commit(number) => {
                let offset = self.next_offset();
                self.run(|state, _, output| state.reset(GROUP, partition(number), offset, output));
            }
            Step::DeleteOffset(number) => {
                self.run(|state, _, output| state.delete_offset(GROUP, &partition(number), output));
            }
            Step::DeleteGroup if self.state.members() == 0 => {
                self.run(|state, _, output| state.write_tombstones(GROUP, output));
                self.state = GroupState::new(super::Group::new(self.log.len() as u64));
            }
            Step::DeleteGroup => {}
            Step::RecreateTopic => {
                self.flush();
                let previous = self.catalog;
                self.catalog.0 += 1;
                self.apply_topic_changes(previous);
            }
            Step::Join { member, is_static } => self.join(member, is_static),
            Step::Leave(member) => self.state.group.leave(&member.to_string()),
            Step::RenewOwnership(number) => {
                // A Kafka member does not notice a new epoch.
                let owner = self.state.group.owners.get(&partition(number));
                if owner.is_some_and(|it| self.is_native(&it.member_id)) {
                    self.state.group.renew_ownership(&partition(number));
                }
            }
            Step::ReleaseRevoked => self.state.group.release_revoked(|_, _, _| true),
            Step::ExpireSessions => self.now += SESSION * 2,
            Step::Flush => self.flush(),
            Step::FailOver => {
                self.flush();
                self.state = load(&compact(&self.log), self.now);
                self.apply_topic_changes(self.catalog);
            }
        }
    }

    fn apply_topic_changes(&mut self, previous: OneTopic) {
        self.run(|state, context, output| {
            state.apply_topic_changes(context, &previous, 0, output);
            state.apply_effects(context, output);
        });
    }

    fn join(&mut self, member: u8, is_static: bool) {
        let spec = JoinSpec {
            member_id: member.to_string(),
            static_id: if is_static { "instance".to_owned() } else { String::new() },
            topics: [TOPIC.to_owned()].into(),
            session_timeout: SESSION,
            progress_timeout: SESSION,
            protocol: match member {
                ..FIRST_KAFKA_MEMBER => MemberProtocol::Native,
                _ => MemberProtocol::Consumer(ConsumerSpec::default()),
            },
            ..JoinSpec::default()
        };
        self.run(|state, context, _| state.add_member(context, spec, usize::MAX)).unwrap();
    }

    fn send(&mut self, producer: i64, mask: u8, as_owner: bool, is_accepted: bool) {
        let mut offsets = BTreeMap::new();
        for at in (0..PARTITIONS).filter(|it| mask & (1 << it) != 0).map(partition) {
            let owner = self.state.group.owners.get(&at).filter(|it| self.is_native(&it.member_id));
            let ownership_epoch = owner.map(|it| it.epoch).filter(|_| as_owner);
            let (transaction, offset) = (transaction(producer), self.next_offset());
            offsets.insert(at, PendingOffset { transaction, offset, ownership_epoch });
        }
        let id = self.counter;
        let records =
            self.run(|state, context, output| state.add_pending(context, id, offsets, output));
        let accepted = records.unwrap().into_iter().filter(|_| is_accepted);
        self.log.extend(accepted.map(|record| LogEntry::Transactional(producer, record)));
        self.in_flight.push(InFlight::Offsets { id, is_accepted });
    }

    /// Ends an iteration as the coordinator does, and checks the invariants.
    fn flush(&mut self) {
        self.run(|state, context, output| state.tick(context, output));
        for write in self.in_flight.drain(..) {
            let offsets = &mut self.state.offsets;
            match write {
                InFlight::Offsets { id, is_accepted: true } => offsets.pending.confirm(id),
                InFlight::Offsets { id, is_accepted: false } => offsets.pending.discard(id),
                InFlight::Marker(producer, outcome) => offsets.end_transaction(producer, outcome),
            }
        }
        let model = Model::of(&self.log);
        self.check_offsets(&model);
        self.check_new_owners(&model);
        self.check_aborts(&model);
    }

    fn check_offsets(&self, model: &Model) {
        let offsets = &self.state.offsets;
        assert_eq!(Vec::from_iter(offsets.iter()), Vec::from_iter(&model.committed));
        let effective = offsets.pending.effective();
        let effective =
            effective.map(|(at, it)| ((at.clone(), it.transaction.producer.id), it.clone()));
        assert_eq!(BTreeMap::from_iter(effective), model.effective);
        assert_eq!(&load(&self.log, self.now).offsets, offsets);
        assert_eq!(&load(&compact(&self.log), self.now).offsets, offsets);
        assert!(offsets.pending.is_empty() || !self.state.is_expired(self.now, Duration::ZERO));
    }

    fn check_new_owners(&mut self, model: &Model) {
        let owners = self.state.group.owners.clone();
        for ((at, _), pending) in &model.effective {
            let is_new = |owner: &&Ownership| {
                self.announced.get(at).is_none_or(|known| known.epoch != owner.epoch)
            };
            let Some(owner) = owners.get(at).filter(is_new) else { continue };
            // An offset that was sent in this iteration may have followed the assignment.
            if self.pending_before.contains(&(at.clone(), pending.clone())) {
                let waits_by_itself = !self.is_native(&owner.member_id);
                assert!(waits_by_itself && pending.ownership_epoch.is_none(), "{at:?}: {owner:?}");
            }
        }
        self.announced = owners;
        let pending = model.effective.iter().map(|((at, _), it)| (at.clone(), it.clone()));
        self.pending_before = pending.collect();
    }

    fn check_aborts(&mut self, model: &Model) {
        let abandoned = model.effective.iter().filter(|((at, _), pending)| {
            let owner = self.announced.get(at);
            pending.ownership_epoch.is_some_and(|epoch| owner.is_none_or(|it| it.epoch != epoch))
        });
        let abandoned: BTreeSet<_> = abandoned.map(|(_, it)| it.transaction.clone()).collect();
        self.output = PendingOutput::default();
        self.now += Duration::from_secs(1);
        self.state.request_aborts(self.now, &mut self.output);
        assert_eq!(BTreeSet::from_iter(self.output.aborts.drain(..)), abandoned);
    }
}

proptest! {
    #[test]
    fn pending_offsets_follow_the_log_and_hold_their_partitions(
        steps in prop::collection::vec(step(), 1..60),
    ) {
        let mut world = World::default();
        steps.iter().for_each(|step| world.apply(step));

        world.flush();
        for producer in 0..PRODUCERS {
            world.apply(&Step::End(producer, Outcome::Commit));
        }
        world.flush();
        world.join(0, false);
        world.flush();
        prop_assert!(world.state.offsets.pending.is_empty());
        prop_assert_eq!(world.state.group.owners.len(), PARTITIONS as usize);
    }
}

#[test]
fn partition_is_held_while_its_offset_is_still_being_written() {
    let mut world = World::default();
    world.join(0, false);
    world.flush();
    world.send(1, 0b001, true, true);
    world.apply(&Step::Leave(0));
    world.join(1, false);
    world.flush();
    assert_eq!(Vec::from_iter(world.announced.keys()), [&partition(1), &partition(2)]);
    assert!(!world.state.group.is_stable());
    assert_eq!(world.state.fetch_offsets().abandoned, [partition(0)].into());
}

#[test]
fn commit_that_only_advances_waits_for_a_higher_pending_offset() {
    let mut world = World::default();
    let lower = world.next_offset();
    world.send(1, 0b001, false, true);
    let higher = world.next_offset();
    let check = |world: &World, offset, sender: Option<i64>| {
        world.state.offsets.check_advance(&partition(0), offset, sender.map(transaction).as_ref())
    };
    assert!(check(&world, &lower, None).unwrap_err().is_retriable());
    assert!(check(&world, &lower, Some(2)).is_err());
    assert!(!check(&world, &lower, Some(1)).unwrap(), "the transaction keeps its higher offset");
    assert!(check(&world, &higher, None).unwrap());
    world.apply(&Step::End(1, Outcome::Abort));
    world.flush();
    assert!(check(&world, &lower, None).unwrap());
}

#[test]
fn pending_offsets_are_limited() {
    let mut world = World::default();
    let offset = world.next_offset();
    let pending = PendingOffset { transaction: transaction(1), offset, ownership_epoch: None };
    let mut add = |count: usize| {
        let offsets = (0..).take(count).map(|it| (partition(it), pending.clone())).collect();
        world.run(|state, context, output| state.add_pending(context, 1, offsets, output))
    };
    add(1).unwrap();
    assert_eq!(add(PENDING_OFFSETS_MAX).unwrap_err().reason().as_str(), "OVERLOADED");
    assert_eq!(world.state.offsets.pending.len(), 1);
}

#[test]
fn kafka_producer_may_omit_the_member_but_not_send_a_stale_one() {
    let mut world = World::default();
    world.join(FIRST_KAFKA_MEMBER, false);
    world.flush();
    let mut check = |member_id, generation| {
        let sender = MemberIdentity { member_id, instance_id: None };
        let partitions = [partition(0)].into_iter();
        match world.state.check_transactional_commit(world.now, sender, generation, partitions) {
            Ok(()) => None,
            Err(CommitRejection::Classic(error)) => Some(error),
            Err(other) => panic!("{other:?}"),
        }
    };
    assert!(check("", -1).is_none());
    assert!(check("3", 1).is_none());
    assert!(matches!(check("3", 9), Some(ClassicError::IllegalGeneration)));
    assert!(matches!(check("4", 1), Some(ClassicError::UnknownMember)));
}
