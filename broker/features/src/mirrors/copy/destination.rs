//! A mirrored partition that this node leads, for one leader epoch.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::{BACKOFF, Progress};
use crate::cluster::MirroredTopic;
use crate::error::BrokerError;
use crate::mirrors::source::TopicPartition;
use crate::replica::{AppendSet, MaySync, MirrorAppend, MirrorProgress, PartitionHandle};

/// The age at which the source's offsets count as unknown. A fetch takes far less, but a silent
/// source takes longer to time out.
const OFFSETS_AGE_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Destination {
    pub(super) topic: Arc<MirroredTopic>,
    pub(super) index: u32,
    pub(super) handle: PartitionHandle,
    leader_epoch: u64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    is_retired: bool,
    delete_retention_ms: Option<u64>,
    /// The highest ticket with which a comparison was requested.
    ticket: u64,
    progress: Progress,
    /// When the offsets in `progress` were requested.
    fetched_at: Duration,
    /// Why the latest write failed. A successful fetch does not clear it.
    write_problem: Option<String>,
}

/// A destination equals only itself.
impl PartialEq for Destination {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Destination {
    pub(super) fn new(topic: Arc<MirroredTopic>, index: u32, handle: PartitionHandle) -> Self {
        Self { topic, index, leader_epoch: handle.leader_epoch(), handle, state: Mutex::default() }
    }

    pub(super) fn is_for(&self, handle: &PartitionHandle) -> bool {
        Arc::ptr_eq(&self.handle.shared, &handle.shared)
            && self.leader_epoch == handle.leader_epoch()
    }

    pub(super) fn name(&self) -> TopicPartition {
        (self.topic.name.clone(), self.index)
    }

    pub(super) fn retire(&self) {
        self.state.lock().is_retired = true;
    }

    pub(super) fn is_active(&self) -> bool {
        self.handle.is_leader() && !self.state.lock().is_retired
    }

    /// A failure is final even before the metadata records it.
    pub(super) fn is_copying(&self) -> bool {
        let state = self.state.lock();
        !state.is_retired && state.progress.failure.is_none()
    }

    pub(super) fn delete_retention_ms(&self) -> Option<u64> {
        self.state.lock().delete_retention_ms
    }

    pub(super) fn set_delete_retention_ms(&self, delete_retention_ms: Option<u64>) {
        self.state.lock().delete_retention_ms = delete_retention_ms;
    }

    pub(super) fn ticket(&self) -> u64 {
        self.state.lock().ticket
    }

    pub(super) fn request_comparison(&self, ticket: u64) {
        let mut state = self.state.lock();
        state.ticket = state.ticket.max(ticket);
    }

    pub(super) fn progress(&self, now: Duration) -> Progress {
        let end = self.handle.high_watermark();
        let state = self.state.lock();
        let mut progress = state.progress.clone();
        // A quota can delay fetches for longer, and an old watermark still proves a backlog.
        let is_behind = progress.source_high_watermark > Some(end);
        if !is_behind && now.saturating_sub(state.fetched_at) > OFFSETS_AGE_MAX {
            progress.forget_offsets();
        }
        Progress { problem: state.write_problem.clone().or(progress.problem), ..progress }
    }

    pub(super) fn report(&self, progress: Progress, fetched_at: Duration) {
        progress.check_invariants();
        let mut state = self.state.lock();
        if state.progress.failure.is_none() {
            (state.progress, state.fetched_at) = (progress, fetched_at);
        }
    }

    pub(super) fn report_problem(&self, problem: &str) {
        let problem = Some(problem.to_owned());
        self.report(Progress { problem, ..Progress::default() }, Duration::ZERO);
    }

    pub(super) fn report_write(&self, error: Option<&BrokerError>) {
        // After these two, this leader or the next one just reads the log's position again.
        let lasting = error.filter(|it| {
            !matches!(it, BrokerError::NotLeader { .. } | BrokerError::InvalidArgument { .. })
        });
        self.state.lock().write_problem = lasting.map(|it| format!("cannot write the copy: {it}"));
    }

    /// Checks a destination that the copier still holds.
    #[cfg(test)]
    pub(super) fn check_invariants(&self) {
        assert!(self.leader_epoch <= self.handle.leader_epoch(), "the leader epoch has decreased");
        let state = self.state.lock();
        assert!(!state.is_retired, "a retired partition is still routed");
        assert_eq!(
            state.progress.source_leader_epoch.is_some(),
            state.progress.source_high_watermark.is_some(),
            "M3: a round can use the source's offsets only with their leader epoch"
        );
    }

    /// Makes a new log reject clients, even if the source cannot be reached.
    pub(super) async fn claim_log(self: Arc<Self>) {
        let mut backoff = BACKOFF;
        while self.is_active() {
            let result = self.claim_if_empty().await;
            self.report_write(result.as_ref().err());
            if result.is_ok() {
                return;
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    async fn claim_if_empty(&self) -> Result<(), BrokerError> {
        if self.handle.log_end_offset() > 0 || self.handle.mirror_status().await?.is_some() {
            return Ok(());
        }
        let (leader_epoch, progress) = (self.leader_epoch, MirrorProgress::default());
        let mut set = AppendSet::default();
        let claim = MirrorAppend { leader_epoch, base_offset: 0, progress, batch: None };
        set.push_mirrored(0, &self.handle, claim);
        let (mut results, mut claimed) = (set.submit(MaySync::No), Ok(()));
        std::future::poll_fn(|context| {
            results.poll_results(context, 1, |_, result| claimed = result.map(drop))
        })
        .await;
        claimed
    }
}
