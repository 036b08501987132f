//! The handle through which upper layers append to a replica and read its committed records. Reads
//! never enter the core.

mod conditions;
mod mirror;
mod queues;
mod relays;
mod ticket;
mod tiering;
mod transactions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_storage::{Origin, StorageError, StoredEntry};
use highwater_wire::batch::BatchHeader;
use highwater_wire::internal::MembersChange;
use highwater_wire::v1;
use tokio::sync::oneshot;

pub use self::ticket::AppendTicket;
use super::core::{Conditions, CoreResponse, ProposalBody, Quarantine, ReplicaView};
use super::epochs::EpochEnd;
use super::members::{Follower, Members, Step};
use super::partition_reader::Stored;
use super::runtime::inbox::Inbox;
use super::runtime::input::{Input, MaySync, Queue};
use super::runtime::published::SharedState;
use super::state::visibility::{Visibility, Visible};
use super::watch::{ReadySet, Watch};
use crate::budget::Decompressor;
use crate::error::BrokerError;
use crate::metrics::TopicTraffic;

/// Timeout for confirming leadership. A deposed leader steps down within two election timeouts.
const READ_INDEX_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for a new leader to commit an entry in its own term.
const FIRST_COMMIT_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest wait for acknowledged batches to be committed. The followers' disks may be full.
const ACKNOWLEDGED_COMMIT_TIMEOUT: Duration = Duration::from_secs(1);

/// A replica's view of its partition. Only the leader's is complete.
#[derive(Clone, Debug, Default)]
pub struct PartitionStatus {
    /// Whether this replica is the leader.
    pub is_leader: bool,
    /// Node of the leader; 0 if none is known.
    pub leader_node: u64,
    /// The leader epoch.
    pub leader_epoch: u64,
    /// Nodes whose replicas have all entries up to a recent commit index (leader only). It may
    /// include a node that has failed since.
    pub in_sync: Vec<u64>,
    /// Entries each follower still lacks, by node (leader only).
    pub lag_entries: Vec<(u64, u64)>,
    /// First retained offset.
    pub log_start_offset: u64,
    /// First offset that is not readable yet.
    pub high_watermark: u64,
    /// Next offset to be assigned.
    pub log_end_offset: u64,
    /// Bytes of the log on disk.
    pub size_bytes: u64,
    /// Why the replica is quarantined, if it is.
    pub quarantined: Option<Quarantine>,
}

/// Which replicas may serve a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Only the leader.
    Leader,
    /// Any replica in service, up to its own high watermark. Lag is not an error. All errors are
    /// reported as `NotLeader`, so that the client retries on the leader and gets an authoritative
    /// response.
    Replica,
}

/// A handle to a local replica. Cheap to clone.
#[derive(Clone, Debug)]
pub struct PartitionHandle {
    pub shared: Arc<SharedState>,
    pub inbox: Arc<Inbox>,
    pub(super) decompressor: Arc<Decompressor>,
}

impl PartitionHandle {
    /// Queues a validated batch. Batches are appended in call order. Fails immediately if this
    /// replica is not the leader. The caller must bound the bytes in flight.
    pub fn append(
        &self,
        batch: Bytes,
        header: &BatchHeader,
        acks: v1::Acks,
    ) -> Result<AppendTicket, BrokerError> {
        self.append_with(batch, header, acks, Conditions::default(), MaySync::Yes)
    }

    /// Appends a batch with `quorum-fsync`, only if it is assigned `base_offset`. Such batches
    /// arrive in bulk, so they share fsyncs instead of syncing inline.
    pub fn append_at(
        &self,
        batch: Bytes,
        header: &BatchHeader,
        base_offset: u64,
    ) -> Result<AppendTicket, BrokerError> {
        let conditions = Conditions { base_offset: Some(base_offset), ..Conditions::default() };
        self.append_with(batch, header, v1::Acks::QuorumFsync, conditions, MaySync::No)
    }

    /// Appends a batch if `conditions` hold. `may_sync` specifies whether the calling thread may
    /// fsync inline.
    pub fn append_with(
        &self,
        batch: Bytes,
        header: &BatchHeader,
        acks: v1::Acks,
        conditions: Conditions,
        may_sync: MaySync,
    ) -> Result<AppendTicket, BrokerError> {
        let acks = match acks {
            v1::Acks::Unspecified => v1::Acks::QuorumFsync,
            acks => acks,
        };
        let body = ProposalBody::Batch { batch, header: *header, acks, conditions };
        self.submit_append(body, may_sync)
    }

    #[inline]
    pub(super) fn submit_append(
        &self,
        body: ProposalBody,
        may_sync: MaySync,
    ) -> Result<AppendTicket, BrokerError> {
        self.check_is_leader()?;
        Ok(AppendTicket { response: self.propose(body, may_sync) })
    }

    /// Proposes a state machine command and returns its result once it is applied locally.
    pub async fn command(&self, command: Bytes) -> Result<Bytes, BrokerError> {
        match self.propose(ProposalBody::Command(command), MaySync::Yes).await {
            Ok(Ok(CoreResponse::Applied(outcome))) => Ok(outcome),
            other => Err(unexpected(other)),
        }
    }

    pub(super) fn propose(
        &self,
        body: ProposalBody,
        may_sync: MaySync,
    ) -> oneshot::Receiver<Result<CoreResponse, BrokerError>> {
        let (sender, response) = oneshot::channel();
        let input = Input::Propose { group: self.shared.group, body, response: sender.into() };
        self.inbox.submit(input, may_sync);
        response
    }

    pub(super) fn check_is_leader(&self) -> Result<(), BrokerError> {
        self.check_in_service()?;
        let view = *self.shared.view.borrow();
        if view.is_leader { Ok(()) } else { Err(self.not_leader(&view)) }
    }

    pub(super) fn check_in_service(&self) -> Result<(), BrokerError> {
        match self.quarantined() {
            Some(Quarantine { why, .. }) => Err(BrokerError::Quarantined { why }),
            None => Ok(()),
        }
    }

    /// Why the replica is quarantined, if it is.
    pub fn quarantined(&self) -> Option<Quarantine> {
        self.shared.quarantined.get().cloned()
    }

    /// Reports that the log is corrupt. The replica goes out of service until it is repaired.
    pub(crate) fn report_corruption(&self, why: String) {
        self.inbox.push(Input::Damaged { group: self.shared.group, why });
    }

    /// Converts a read error for the client, and quarantines the replica if the log is corrupt.
    pub(super) fn read_error(&self, error: StorageError) -> BrokerError {
        if error.is_corrupt() {
            let why = format!("the log cannot be read: {error}");
            self.report_corruption(why.clone());
            return BrokerError::Quarantined { why };
        }
        BrokerError::Internal(error.to_string())
    }

    /// Returns the index of the first retained entry.
    pub(crate) fn first_index(&self) -> u64 {
        self.shared.reader.log.first_index()
    }

    /// Reads entries to repair another replica: about `bytes_max` of payload, and none only if this
    /// log ends before them. Also returns its commit index and its terms at the end of the range.
    pub fn entries(
        &self,
        first_index: u64,
        end_index: u64,
        bytes_max: u64,
    ) -> Result<(Vec<StoredEntry>, Origin), BrokerError> {
        self.check_in_service()?;
        // Read the commit index before the entries. Otherwise a new leader could replace the
        // entries in between, and the index would mark the old ones as committed.
        let committed = self.shared.view.borrow().committed_index;
        let reader = &self.shared.reader.log;
        let last_index = reader.last_index();
        let missing = |why: String| BrokerError::NotReady { why };
        if first_index >= end_index || first_index > last_index {
            return Ok((Vec::new(), Origin { last_term: None, end_term: None, committed }));
        }
        let entries = match reader.entries(first_index, end_index.min(last_index + 1), bytes_max) {
            Err(error @ StorageError::Compacted { .. }) => return Err(missing(error.to_string())),
            other => other.map_err(|error| self.read_error(error))?,
        };
        let origin = Origin {
            last_term: reader.term(end_index - 1),
            end_term: reader.term(end_index),
            committed,
        };
        // If a new leader replaced the entries in the meantime, `origin` does not describe them.
        match entries.last() {
            Some(last) if reader.term(last.meta.index) == Some(last.meta.term) => {
                Ok((entries, origin))
            }
            _ => Err(missing(format!(
                "entry {first_index} was overwritten by a new leader during the read"
            ))),
        }
    }

    pub(super) fn not_leader(&self, view: &ReplicaView) -> BrokerError {
        let leader = self.members().nodes.get(&view.leader).copied();
        BrokerError::NotLeader { leader: leader.filter(|node| *node != self.shared.node) }
    }

    /// Whether the group has replicas on other nodes.
    pub fn has_peers(&self) -> bool {
        self.members().nodes.len() > 1
    }

    /// Returns the replica's ID.
    pub fn replica_id(&self) -> u64 {
        self.shared.replica
    }

    /// Returns the membership as applied on this replica.
    pub fn members(&self) -> Arc<Members> {
        Arc::clone(&self.shared.members.read())
    }

    /// On the leader: returns its view of the other replicas.
    pub(crate) fn followers(&self) -> Vec<Follower> {
        self.shared.followers.lock().clone()
    }

    /// On the leader: returns the next step towards a membership with the voters `target` and
    /// `target_learners`. Both map replica IDs to nodes.
    pub fn step_towards(
        &self,
        target: &BTreeMap<u64, u64>,
        target_learners: &BTreeMap<u64, u64>,
    ) -> Step {
        self.members().step_towards(target, target_learners, self.shared.replica, &self.followers())
    }

    /// Changes the membership, and returns once the change is applied locally.
    pub async fn change_members(&self, change: MembersChange) -> Result<(), BrokerError> {
        self.check_is_leader()?;
        match self.propose(ProposalBody::Members(change), MaySync::Yes).await {
            Ok(Ok(CoreResponse::MembersChanged)) => Ok(()),
            other => Err(unexpected(other)),
        }
    }

    /// Confirms leadership with a ReadIndex round and returns the replica's state. Its high
    /// watermark covers every batch acknowledged as durable on a quorum before the call. Fails with
    /// `NotLeader` if the replica was deposed.
    pub async fn read_index(&self) -> Result<ReplicaView, BrokerError> {
        self.check_is_leader()?;
        let (sender, response) = oneshot::channel();
        let input = Input::ReadIndex { group: self.shared.group, response: sender };
        self.inbox.push_and_run(input);
        match tokio::time::timeout(READ_INDEX_TIMEOUT, response).await {
            Ok(Ok(Ok(CoreResponse::LeadershipConfirmed(view)))) => Ok(view),
            Ok(Err(_)) => Err(BrokerError::NotLeader { leader: None }),
            Ok(other) => Err(unexpected(other)),
            Err(_) => Err(BrokerError::NotReady {
                why: format!(
                    "this node may no longer be the partition's leader: a majority of replicas did not confirm its leadership within {READ_INDEX_TIMEOUT:?}"
                ),
            }),
        }
    }

    /// Like [`Self::read_index`], but also waits briefly for the batches that were acknowledged
    /// before their commit, so that a producer finds its own events at any level of `acks`.
    pub(super) async fn acknowledged_view(&self) -> Result<ReplicaView, BrokerError> {
        let mut view = self.read_index().await?;
        if view.high_watermark < view.acknowledged_end_offset {
            let committed =
                self.wait_on_replica(view.acknowledged_end_offset - 1, Visibility::Uncommitted);
            _ = tokio::time::timeout(ACKNOWLEDGED_COMMIT_TIMEOUT, committed).await;
            let published = *self.shared.view.borrow();
            if published.committed_index > view.committed_index {
                view = published;
            }
        }
        Ok(view)
    }

    /// Returns the end of the partition, which covers every batch acknowledged as durable on a
    /// quorum before the call. It covers other acknowledged batches if they commit within a second.
    pub async fn end_offset(&self) -> Result<u64, BrokerError> {
        self.visible_end_offset(Visibility::Uncommitted).await
    }

    /// Like [`Self::end_offset`], for a reader with `visibility`.
    pub async fn visible_end_offset(&self, visibility: Visibility) -> Result<u64, BrokerError> {
        Ok(visibility.end_offset(&self.acknowledged_view().await?))
    }

    /// Whether this replica is the leader.
    pub fn is_leader(&self) -> bool {
        self.shared.view.borrow().is_leader
    }

    /// On the leader: returns whether a membership change is pending.
    pub(crate) fn is_changing_members(&self) -> bool {
        self.shared.view.borrow().is_changing_members
    }

    /// Returns whether this replica is the leader and has committed an entry in its own term, and
    /// with it all earlier entries.
    pub fn is_established_leader(&self) -> bool {
        self.shared.view.borrow().is_established_leader
    }

    /// Adds `key` to `ready` at the replica's next change. Call it before reading the replica, and
    /// always with the same `ready` and `key`. It allocates only when the replica is another one.
    pub fn arm_watch(&self, watch: &mut Watch, ready: &Arc<ReadySet>, key: usize) {
        watch.arm(&self.shared.watchers, ready, key);
    }

    /// First offset that is not readable yet.
    pub fn high_watermark(&self) -> u64 {
        self.shared.view.borrow().high_watermark
    }

    /// First retained offset.
    pub fn log_start_offset(&self) -> u64 {
        self.shared.view.borrow().log_start_offset
    }

    /// Returns this replica's current leader epoch.
    pub fn leader_epoch(&self) -> u64 {
        self.shared.view.borrow().term
    }

    /// The next offset to be assigned.
    pub fn log_end_offset(&self) -> u64 {
        self.shared.view.borrow().log_end_offset
    }

    /// Returns the latest epoch that is at most `leader_epoch`, and its end offset. May read from
    /// disk.
    pub fn epoch_end(&self, leader_epoch: u64) -> Result<EpochEnd, BrokerError> {
        self.shared.reader.epoch_end(leader_epoch).map_err(|error| self.read_error(error))
    }

    /// The epoch of the record before `offset`.
    pub fn epoch_before(&self, offset: u64) -> u64 {
        self.shared.reader.epoch_before(offset)
    }

    /// Waits until `offset` is below the stable offset of `source`.
    pub async fn wait_readable(&self, offset: u64, source: Source) -> Result<(), BrokerError> {
        self.wait_visible(offset, source, Visibility::Committed).await
    }

    /// Waits until a read from `offset` with `visibility` makes progress on `source`.
    pub async fn wait_visible(
        &self,
        offset: u64,
        source: Source,
        visibility: Visibility,
    ) -> Result<(), BrokerError> {
        match source {
            Source::Leader => self.wait_on_leader(offset, visibility).await,
            Source::Replica => self.wait_on_replica(offset, visibility).await,
        }
    }

    /// Waits briefly for a new leader to commit in its own term, so that its high watermark is
    /// current. The wait is bounded because a leader without a majority never commits.
    pub async fn wait_until_established(&self) {
        let mut view = self.shared.view.subscribe();
        let established = view.wait_for(|now| now.is_established_leader || !now.is_leader);
        let _ = tokio::time::timeout(FIRST_COMMIT_TIMEOUT, established).await;
    }

    /// Waits until `offset` is readable on this replica, leader or follower.
    async fn wait_on_replica(
        &self,
        offset: u64,
        visibility: Visibility,
    ) -> Result<(), BrokerError> {
        let mut view = self.shared.view.subscribe();
        loop {
            let now = *view.borrow_and_update();
            if !now.is_in_service || offset < now.log_start_offset {
                return Err(self.not_leader(&now));
            }
            if offset < visibility.end_offset(&now) {
                return Ok(());
            }
            if view.changed().await.is_err() {
                return Err(BrokerError::NotLeader { leader: None });
            }
        }
    }

    /// Waits until `offset` is readable on the leader. Fails with `NotLeader` if leadership moves,
    /// and with `OffsetOutOfRange` if the offset is below the log start or beyond the log end of a
    /// confirmed leader.
    async fn wait_on_leader(&self, offset: u64, visibility: Visibility) -> Result<(), BrokerError> {
        let mut view = self.shared.view.subscribe();
        loop {
            let now = *view.borrow_and_update();
            if !now.is_leader {
                return Err(self.not_leader(&now));
            }
            if offset < now.log_start_offset {
                return Err(out_of_range(offset_to_wire(offset), &now));
            }
            if offset < visibility.end_offset(&now) {
                return Ok(());
            }
            self.check_within_end(offset, &now).await?;
            if view.changed().await.is_err() {
                return Err(BrokerError::NotLeader { leader: None });
            }
        }
    }

    /// Fails with `OffsetOutOfRange` if `offset` is beyond the log end. Confirms leadership first,
    /// because a deposed leader may simply be behind.
    async fn check_within_end(&self, offset: u64, seen: &ReplicaView) -> Result<(), BrokerError> {
        if !seen.is_established_leader || offset <= seen.log_end_offset {
            return Ok(());
        }
        let confirmed = self.read_index().await?;
        if offset <= confirmed.log_end_offset {
            return Ok(());
        }
        Err(out_of_range(offset_to_wire(offset), &confirmed))
    }

    /// Reads whole batches below the stable offset, starting with the one that contains `from` (or
    /// the next one after a gap). Markers and the batches of aborted transactions are gaps.
    ///
    /// Reads about `bytes_max` bytes, and advances `next_offset` unless nothing is readable yet.
    /// Payloads are slices of the mapped file, with the base offset and leader epoch filled in.
    pub fn read(&self, from: u64, bytes_max: u64, source: Source) -> Result<Stored, BrokerError> {
        let Visible { entries, next_offset, .. } =
            self.read_visible(from, bytes_max, source, Visibility::Committed)?;
        Ok(Stored { entries, next_offset })
    }

    /// Like [`Self::read`], for a reader with `visibility`. Only the leader reads remote offsets.
    /// If that fails with `NotCached`, await [`Self::download`] and read again.
    pub fn read_visible(
        &self,
        from: u64,
        bytes_max: u64,
        source: Source,
        visibility: Visibility,
    ) -> Result<Visible, BrokerError> {
        let view = *self.shared.view.borrow();
        let may_read = match source {
            Source::Leader => view.is_leader,
            Source::Replica => view.is_in_service,
        };
        if !may_read {
            return Err(self.not_leader(&view));
        }
        self.read_view(from, bytes_max, visibility, &view).map_err(|error| match source {
            Source::Leader => error,
            Source::Replica if matches!(error, BrokerError::NotCached { .. }) => error,
            Source::Replica => self.not_leader(&view),
        })
    }

    fn read_view(
        &self,
        from: u64,
        bytes_max: u64,
        visibility: Visibility,
        view: &ReplicaView,
    ) -> Result<Visible, BrokerError> {
        let requested = offset_to_wire(from);
        if from < view.log_start_offset && from < view.high_watermark {
            return Err(out_of_range(requested, view));
        }
        if view.is_remote(from) {
            return self.read_remote(from, bytes_max, visibility, view);
        }
        match self.shared.reader.read_offsets(from, bytes_max, visibility, view) {
            Ok(visible) => Ok(visible),
            // The segment was dropped after `view` was taken.
            Err(StorageError::Compacted { .. }) => match self.remote_offsets().contains(&from) {
                true => self.read_remote(from, bytes_max, visibility, view),
                false => Err(out_of_range(requested, &self.replica_view())),
            },
            Err(error) => Err(self.read_error(error)),
        }
    }

    /// Reads part of a compacted segment file for another replica. Returns `None` if the file has
    /// been replaced.
    pub fn read_compacted(
        &self,
        file: u64,
        from: u64,
        bytes_max: u64,
    ) -> Result<Option<Bytes>, BrokerError> {
        self.check_in_service()?;
        let read = self.shared.reader.compacted.read_file(file, from, bytes_max);
        read.map_err(|error| BrokerError::Internal(error.to_string()))
    }

    /// Resolves a position to an offset on any replica. Fails with `NotLeader` if only the leader
    /// can resolve it.
    pub fn resolve_here(&self, position: &v1::Position) -> Result<u64, BrokerError> {
        use v1::position::At;
        let view = *self.shared.view.borrow();
        let offset = match position.at {
            None | Some(At::Start(_)) => Some(view.log_start_offset),
            Some(At::Offset(requested)) => u64::try_from(requested).ok(),
            Some(At::End(_) | At::TimestampMs(_)) => None,
        };
        let readable =
            offset.filter(|offset| view.is_in_service && *offset >= view.log_start_offset);
        readable.ok_or_else(|| self.not_leader(&view))
    }

    /// Returns the topic's traffic counters, calling `find` on first use.
    pub fn traffic(&self, find: impl FnOnce() -> Arc<TopicTraffic>) -> &TopicTraffic {
        self.shared.traffic.get_or_init(find)
    }

    /// The number of records that this replica has sent to readers since the last sample.
    pub fn records_sent(&self) -> &std::sync::atomic::AtomicU64 {
        &self.shared.records_sent
    }

    /// The node's decompressor, which all replicas share.
    pub fn decompressor(&self) -> &Arc<Decompressor> {
        &self.decompressor
    }

    /// Returns the Raft group's ID.
    pub fn group(&self) -> u64 {
        self.shared.group
    }

    /// Returns whether this replica knows of a leader, which suggests that it is not cut off.
    pub fn knows_leader(&self) -> bool {
        self.shared.view.borrow().leader != 0
    }

    /// Resolves a position to an offset on the leader. A timestamp after the last record resolves
    /// to the stable offset. Positions that depend on the end of the partition wait for leadership
    /// to be confirmed.
    pub async fn resolve(&self, position: &v1::Position) -> Result<u64, BrokerError> {
        self.resolve_visible(position, Visibility::Committed).await
    }

    /// Like [`Self::resolve`], for a reader with `visibility`.
    pub async fn resolve_visible(
        &self,
        position: &v1::Position,
        visibility: Visibility,
    ) -> Result<u64, BrokerError> {
        use v1::position::At;
        let view = *self.shared.view.borrow();
        if !view.is_leader {
            return Err(self.not_leader(&view));
        }
        match position.at {
            None | Some(At::Start(_)) => Ok(view.log_start_offset),
            Some(At::End(_)) => self.visible_end_offset(visibility).await,
            Some(At::Offset(requested)) => {
                let offset =
                    u64::try_from(requested).map_err(|_| out_of_range(requested, &view))?;
                if offset < view.log_start_offset {
                    return Err(out_of_range(requested, &view));
                }
                self.check_within_end(offset, &view).await?;
                Ok(offset)
            }
            Some(At::TimestampMs(timestamp_ms)) => {
                let view = self.acknowledged_view().await?;
                let found = self.find_time(timestamp_ms, visibility, &view).await?;
                Ok(found.map_or(visibility.end_offset(&view), |(offset, _)| offset))
            }
        }
    }

    /// Advances the log start offset on all replicas. Returns the new offset once it is applied
    /// locally.
    pub async fn trim(&self, to_offset: u64) -> Result<u64, BrokerError> {
        self.advance_log_start(to_offset, ProposalBody::AdvanceLogStart).await
    }

    /// Like [`Self::trim`], for a user. The replicas then also erase the records within a segment.
    pub async fn trim_and_erase(&self, to_offset: u64) -> Result<u64, BrokerError> {
        self.advance_log_start(to_offset, ProposalBody::Trim).await
    }

    async fn advance_log_start(
        &self,
        to_offset: u64,
        body: fn(u64) -> ProposalBody,
    ) -> Result<u64, BrokerError> {
        self.check_is_leader()?;
        let mut view = *self.shared.view.borrow();
        if to_offset > view.high_watermark {
            view = self.acknowledged_view().await?;
        }
        if to_offset > view.high_watermark {
            return Err(out_of_range(offset_to_wire(to_offset), &view));
        }
        match self.propose(body(to_offset), MaySync::Yes).await {
            Ok(Ok(CoreResponse::LogStart(start))) => Ok(start),
            other => Err(unexpected(other)),
        }
    }

    /// Commits a no-op entry. Success shows that this replica is the leader and has applied all
    /// earlier commits.
    pub(crate) async fn commit_barrier(&self) -> Result<(), BrokerError> {
        self.trim(self.log_start_offset()).await.map(drop)
    }

    /// Confirms leadership and returns the replica's status. Its high watermark covers every batch
    /// acknowledged as durable on a quorum before the call.
    pub async fn confirmed_status(&self) -> Result<PartitionStatus, BrokerError> {
        self.read_index().await?;
        Ok(self.status())
    }

    /// Returns the replica's current status, without confirming leadership.
    pub fn status(&self) -> PartitionStatus {
        let view = *self.shared.view.borrow();
        let members = self.members();
        let node_of = |replica: &u64| members.nodes.get(replica).copied();
        let mut in_sync = Vec::new();
        // If a node has two replicas, the newer one is about to replace the other, so report that
        // one.
        let mut lag_entries = BTreeMap::new();
        if view.is_leader {
            in_sync.push(self.shared.node);
            for follower in self.shared.followers.lock().iter() {
                let Some(node) = node_of(&follower.replica) else { continue };
                lag_entries.insert(node, follower.lag_entries);
                if follower.in_sync && members.voters.contains(&follower.replica) {
                    in_sync.push(node);
                }
            }
            in_sync.sort_unstable();
            in_sync.dedup();
        }
        PartitionStatus {
            is_leader: view.is_leader,
            leader_node: node_of(&view.leader).unwrap_or(0),
            leader_epoch: view.term,
            in_sync,
            lag_entries: lag_entries.into_iter().collect(),
            log_start_offset: view.log_start_offset,
            high_watermark: view.high_watermark,
            log_end_offset: view.log_end_offset,
            size_bytes: self.shared.reader.size_bytes(),
            quarantined: self.quarantined(),
        }
    }

    /// Starts a leadership transfer to the replica on `to_node`, or to the most caught-up one if
    /// that is 0. Returns the target node.
    pub async fn transfer_leadership(&self, to_node: u64) -> Result<u64, BrokerError> {
        self.check_is_leader()?;
        let to = match to_node {
            0 => None,
            node => {
                let members = self.members();
                let is_on_node = |id: &&u64| members.nodes.get(*id) == Some(&node);
                let Some(replica) = members.voters.iter().find(is_on_node) else {
                    return Err(BrokerError::InvalidArgument {
                        field: "to_node_id".into(),
                        why: format!("node {node} holds no replica of this partition"),
                    });
                };
                Some(*replica)
            }
        };
        if to == Some(self.shared.replica) {
            return Ok(self.shared.node);
        }
        self.announce_transfer().await;
        let (sender, response) = oneshot::channel();
        self.inbox.push(Input::Transfer { group: self.shared.group, to, response: sender });
        let chosen = response.await.ok().flatten();
        chosen.and_then(|replica| self.members().nodes.get(&replica).copied()).ok_or(
            BrokerError::NotReady {
                why: "no other replica is eligible to lead the partition".into(),
            },
        )
    }

    /// Starts a leadership transfer to `replica`.
    pub(crate) async fn transfer_to(&self, replica: u64) {
        self.announce_transfer().await;
        let (sender, response) = oneshot::channel();
        let to = Some(replica);
        self.inbox.push(Input::Transfer { group: self.shared.group, to, response: sender });
        // The caller learns the outcome from the next leader change.
        let _ = response.await;
    }
}

pub(super) fn unexpected(
    response: Result<Result<CoreResponse, BrokerError>, oneshot::error::RecvError>,
) -> BrokerError {
    match response {
        Ok(Ok(other)) => BrokerError::Internal(format!("unexpected response: {other:?}")),
        Ok(Err(error)) => error,
        Err(_) => BrokerError::OutcomeUnknown { why: "the replica stopped" },
    }
}

/// Converts an offset to its wire type, saturating. Real offsets are below `i64::MAX`, but
/// requested ones may not be.
fn offset_to_wire(offset: u64) -> i64 {
    i64::try_from(offset).unwrap_or(i64::MAX)
}

fn out_of_range(offset: i64, view: &ReplicaView) -> BrokerError {
    BrokerError::OffsetOutOfRange {
        offset,
        log_start_offset: view.log_start_offset,
        high_watermark: view.high_watermark,
    }
}
