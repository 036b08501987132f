//! A member's session with its group coordinator: discovery, heartbeats, the lease and commits.
//!
//! A member reads its partitions only while it holds a lease, which expires one session timeout
//! after the last acknowledged heartbeat was sent. The coordinator measures the same timeout from
//! that heartbeat's arrival, which is later, so this member always stops reading before another can
//! start.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, OptionFuture};
use highwater_wire::group::REPORTS_GAPS_KEY;
use highwater_wire::v1;
use highwater_wire::v1::join_request::Message as Request;
use highwater_wire::v1::join_response::Message as Response;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Code, Streaming};

use super::finished::{self, FinishedByPartition};
use super::membership::{Membership, Offsets};
use super::refused_topics;
use crate::client::Client;
use crate::config::Backoff;
use crate::connections::{StreamSlot, Traffic, group_service};
use crate::error::{ConsumeError, Refusal, reason};
use crate::metadata::NodeOrder;
use crate::refresher::earliest;

/// The heartbeat interval is the session timeout divided by `HEARTBEATS_PER_SESSION`, up to this
/// maximum.
const HEARTBEAT_MAX: Duration = Duration::from_secs(3);
const HEARTBEATS_PER_SESSION: u32 = 5;
/// The timeout of a join. The coordinator may have to load its log first.
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval at which a lost membership is reported again.
const REPORT_LOST_INTERVAL: Duration = Duration::from_secs(30);
/// How long a closing session waits for the coordinator to confirm its last commit and its
/// departure.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A group member's settings.
#[derive(Clone, Debug)]
pub(super) struct GroupSettings {
    pub(super) group: String,
    pub(super) member_id: String,
    pub(super) static_id: String,
    pub(super) session_timeout: Duration,
    pub(super) progress_timeout: Duration,
    pub(super) commit_interval: Duration,
    /// If set, the member leaves rather than read a topic with another id.
    pub(super) topic_id: Option<String>,
}

/// A command from the application to its session.
#[derive(Debug)]
pub(super) enum SessionCommand {
    /// Commits the events that are done, and replies once the offsets are stored.
    Commit(oneshot::Sender<Result<(), Refusal>>),
    /// Commits, leaves the group, and then replies.
    Close(oneshot::Sender<()>),
}

pub(super) type SessionCommands = mpsc::UnboundedSender<SessionCommand>;

/// Has a session commit the events that are done, and waits until the offsets are stored.
pub(super) async fn request_commit(session: &SessionCommands) -> Result<(), Refusal> {
    let (reply, stored) = oneshot::channel();
    // If the session has ended, this drops `reply`.
    _ = session.send(SessionCommand::Commit(reply));
    let text = "the consumer is no longer a member of the group";
    stored
        .await
        .map_err(|_| Refusal::local(reason::MEMBER_FENCED, Code::FailedPrecondition, text))?
}

/// An assignment that waits for the finished events of its new partitions.
type LoadingAssignment = BoxFuture<'static, (Vec<v1::AssignedPartition>, FinishedByPartition)>;

/// A stream to the coordinator.
struct JoinStream {
    _slot: StreamSlot,
    address: Arc<str>,
    requests: mpsc::UnboundedSender<v1::JoinRequest>,
    responses: Streaming<v1::JoinResponse>,
}

impl JoinStream {
    fn send(&self, message: Request) {
        // If the stream has ended, the response side reports it.
        _ = self.requests.send(v1::JoinRequest { message: Some(message) });
    }

    fn release(&self, partitions: Vec<v1::OwnedPartition>) {
        if !partitions.is_empty() {
            self.send(Request::Release(v1::ReleasePartitions { partitions }));
        }
    }
}

/// The reason why the session stopped using a stream.
enum StreamEnd {
    /// The stream failed, and a new one is needed.
    Lost(Refusal),
    /// The member has left.
    Done,
}

/// The state of a member's background task.
pub(super) struct Session {
    client: Client,
    settings: GroupSettings,
    /// One for each topic. The first receives the errors of the whole member.
    memberships: Vec<Arc<Membership>>,
    session_commands: mpsc::UnboundedReceiver<SessionCommand>,
    /// The topics that the member joins without.
    refused_topics: Vec<String>,
    /// The coordinator's address, according to the last hint.
    hint: Option<Arc<str>>,
    lease_expires_at: Instant,
    has_lease: bool,
    /// Whether the member has ever joined.
    has_joined: bool,
    session_timeout: Duration,
    heartbeat_sequence: u64,
    /// The send times of unacknowledged heartbeats, by sequence number.
    unacked_heartbeats: BTreeMap<u64, Instant>,
    seen_progress: u64,
    commit_requests: u64,
    /// The callers waiting for a commit, by request id.
    pending_commits: Vec<(u64, oneshot::Sender<Result<(), Refusal>>)>,
    /// Receives the outcome of each attempt to join, for as long as `subscribe` waits.
    joins: mpsc::UnboundedSender<Result<(), Refusal>>,
    /// The cluster that the coordinator belongs to.
    cluster: Option<String>,
    /// When a lost membership was last reported.
    lost_reported_at: Option<Instant>,
    /// Whether the task exited normally.
    has_ended: bool,
}

impl Drop for Session {
    /// Reports an error and ends the application's stream if the runtime dropped the task early.
    /// The application must neither wait forever nor keep reading partitions that may have moved.
    fn drop(&mut self) {
        if !self.has_ended {
            self.for_each_topic(Membership::drop_all_partitions);
            let (topic, refusal) =
                (self.memberships[0].topic().to_owned(), Refusal::stopped("the group member"));
            self.memberships[0].report_error(ConsumeError::Stopped { topic, refusal });
            self.for_each_topic(Membership::end);
        }
    }
}

impl Session {
    pub(super) fn new(
        client: Client,
        settings: GroupSettings,
        memberships: Vec<Arc<Membership>>,
        session_commands: mpsc::UnboundedReceiver<SessionCommand>,
        joins: mpsc::UnboundedSender<Result<(), Refusal>>,
    ) -> Self {
        let lease_expires_at = client.shared.env.now();
        Self {
            session_timeout: settings.session_timeout,
            client,
            settings,
            memberships,
            session_commands,
            refused_topics: Vec::new(),
            hint: None,
            lease_expires_at,
            has_lease: false,
            has_joined: false,
            heartbeat_sequence: 0,
            unacked_heartbeats: BTreeMap::new(),
            seen_progress: 0,
            commit_requests: 0,
            pending_commits: Vec::new(),
            joins,
            cluster: None,
            lost_reported_at: None,
            has_ended: false,
        }
    }

    /// Runs until the application closes the member, or another process fences it.
    pub(super) async fn run(mut self) {
        let mut backoff = Backoff::default();
        loop {
            let error = match self.connect_to_coordinator().await {
                Ok(mut stream) => {
                    backoff.reset();
                    match self.drive_stream(&mut stream).await {
                        StreamEnd::Done => break,
                        StreamEnd::Lost(refusal) => refusal,
                    }
                }
                Err(StreamEnd::Done) => break,
                Err(StreamEnd::Lost(refusal)) => refusal,
            };
            if self.apply_hint(&error) && backoff.failures() == 0 {
                // Follow the first hint immediately. Back off for later ones, which may be a
                // redirect loop.
                _ = backoff
                    .record_failure(&self.client.shared.config.retry, &self.client.shared.env);
                continue;
            }
            if !self.should_continue_after(&error) {
                break;
            }
            self.find_refused_topics(&error).await;
            let now = self.client.shared.env.now();
            if !self.has_lease
                && self
                    .lost_reported_at
                    .is_some_and(|reported_at| now - reported_at >= REPORT_LOST_INTERVAL)
            {
                self.report_lost(&error);
            }
            let retry_at =
                backoff.record_failure(&self.client.shared.config.retry, &self.client.shared.env);
            if self.wait_for_retry(retry_at, &error).await {
                break;
            }
        }
        self.has_ended = true;
        self.for_each_topic(Membership::drop_all_partitions);
        self.for_each_topic(Membership::end);
    }

    /// Decides which topics the next join leaves out, if `error` may be due to some of them.
    async fn find_refused_topics(&mut self, error: &Refusal) {
        let topics = self.memberships.len();
        if !self.has_joined || topics == 1 || !refused_topics::is_about_a_topic(error.reason()) {
            return;
        }
        let timeout = self.client.shared.env.now() + refused_topics::CHECK_INTERVAL;
        let deadline = if self.has_lease { timeout.min(self.lease_expires_at) } else { timeout };
        let refused = refused_topics::find(&self.client, self.topics().collect(), deadline).await;
        self.refused_topics = if refused.len() < topics { refused } else { Vec::new() };
    }

    fn topics(&self) -> impl Iterator<Item = String> {
        self.memberships.iter().map(|membership| membership.topic().to_owned())
    }

    fn for_each_topic(&self, action: fn(&Membership)) {
        self.memberships.iter().for_each(|membership| action(membership));
    }

    fn take_commit(&self) -> Offsets {
        self.memberships.iter().flat_map(|membership| membership.take_commit()).collect()
    }

    fn apply_hint(&mut self, refusal: &Refusal) -> bool {
        let hint = refusal.leader_hint();
        let metadata = &self.client.shared.metadata;
        self.hint = hint.and_then(|hint| metadata.address_of(hint.node_id, &hint.address));
        self.hint.is_some()
    }

    /// Handles the error that ended a stream. Returns false if the session must end.
    fn should_continue_after(&mut self, refusal: &Refusal) -> bool {
        if refusal.reason() == reason::MEMBER_FENCED {
            self.for_each_topic(Membership::drop_all_partitions);
            self.has_lease = false;
            if refusal.metadata.get("cause").map(String::as_str) == Some("REPLACED") {
                let (group, refusal) = (self.settings.group.clone(), refusal.clone());
                self.memberships[0].report_error(ConsumeError::Fenced { group, refusal });
                return false;
            }
            self.report_lost(refusal);
            return true;
        }
        // Only `subscribe` gives up. After it has returned, the member keeps retrying, since even a
        // deleted topic may be re-created.
        _ = self.joins.send(Err(refusal.clone()));
        true
    }

    fn report_lost(&mut self, refusal: &Refusal) {
        self.lost_reported_at = Some(self.client.shared.env.now());
        let (group, last) = (self.settings.group.clone(), refusal.clone());
        self.memberships[0].report_error(ConsumeError::MembershipLost { group, last });
    }

    /// Waits until the next attempt is due. Returns true if the application closed the member.
    async fn wait_for_retry(&mut self, until: Instant, last_error: &Refusal) -> bool {
        loop {
            let lease = self.has_lease.then_some(self.lease_expires_at);
            tokio::select! {
                () = tokio::time::sleep_until(until) => return false,
                () = sleep_until(lease) => self.expire_lease(last_error),
                command = self.session_commands.recv() => match command {
                    Some(SessionCommand::Commit(reply)) => _ = reply.send(Err(last_error.clone())),
                    // Without a stream the member cannot send `Leave`, so the session timeout ends
                    // the membership.
                    Some(SessionCommand::Close(reply)) => {
                        _ = reply.send(());
                        return true;
                    }
                    None => return true,
                },
            }
        }
    }

    /// Gives up all partitions, because the lease has expired and other members may be reading
    /// them.
    fn expire_lease(&mut self, last_error: &Refusal) {
        self.has_lease = false;
        self.for_each_topic(Membership::drop_all_partitions);
        self.report_lost(last_error);
    }

    /// Opens a stream to the coordinator.
    async fn connect_to_coordinator(&mut self) -> Result<JoinStream, StreamEnd> {
        let mut candidates = self.client.shared.metadata.candidates(NodeOrder::Sticky);
        if let Some(hint) = self.hint.take() {
            candidates.retain(|address| *address != hint);
            candidates.insert(0, hint);
        }
        let mut last_error = None;
        let mut has_followed_hint = false;
        let mut index = 0;
        while let Some(address) = candidates.get(index).cloned() {
            index += 1;
            let timeout = match self.has_lease {
                true => {
                    self.lease_expires_at.saturating_duration_since(self.client.shared.env.now())
                }
                false => JOIN_TIMEOUT,
            };
            let timeout = timeout.clamp(Duration::from_millis(10), JOIN_TIMEOUT);
            let refusal = match tokio::time::timeout(timeout, self.open(&address)).await {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(refusal)) => refusal,
                Err(_elapsed) => Refusal::connection(format!(
                    "{address} did not respond to the join within {timeout:?}"
                )),
            };
            self.client.shared.metadata.record_reachability(&address, refusal.is_broker_response());
            if refusal.reason() == reason::MEMBER_FENCED {
                return Err(StreamEnd::Lost(refusal));
            }
            if !has_followed_hint
                && self.apply_hint(&refusal)
                && let Some(hint) = self.hint.take()
            {
                has_followed_hint = true;
                candidates.insert(index, hint);
            }
            if self.has_lease && self.client.shared.env.now() >= self.lease_expires_at {
                self.expire_lease(&refusal);
            }
            // The coordinator's own error explains more than the redirects of the other nodes.
            let is_specific =
                |it: &Refusal| it.is_broker_response() && it.reason() != reason::NOT_COORDINATOR;
            if is_specific(&refusal) || !last_error.as_ref().is_some_and(is_specific) {
                last_error = Some(refusal);
            }
            if self.session_commands.is_closed() && self.session_commands.is_empty() {
                return Err(StreamEnd::Done);
            }
        }
        Err(StreamEnd::Lost(
            last_error.unwrap_or_else(|| Refusal::connection("no broker address is known")),
        ))
    }

    async fn open(&mut self, address: &Arc<str>) -> Result<JoinStream, Refusal> {
        let connections = &self.client.shared.connections;
        let slot = connections.slot(address, Traffic::Other).await?;
        let mut service = group_service(slot.channel.clone());
        let (requests, outbound) = mpsc::unbounded_channel();
        let millis = |duration: Duration| u32::try_from(duration.as_millis()).unwrap_or(u32::MAX);
        let init = v1::JoinInit {
            client: Some(connections.client_info()),
            group: self.settings.group.clone(),
            member_id: self.settings.member_id.clone(),
            static_id: self.settings.static_id.clone(),
            topics: self.topics().filter(|topic| !self.refused_topics.contains(topic)).collect(),
            session_timeout_ms: millis(self.settings.session_timeout),
            progress_timeout_ms: millis(self.settings.progress_timeout),
            returns: self.has_joined,
        };
        _ = requests.send(v1::JoinRequest { message: Some(Request::Init(init)) });
        let sent_at = self.client.shared.env.now();
        let mut request = tonic::Request::new(UnboundedReceiverStream::new(outbound));
        request.metadata_mut().insert(REPORTS_GAPS_KEY, MetadataValue::from_static("true"));
        let responses = service.join(request).await;
        let mut responses = responses.map_err(|status| Refusal::from_status(&status))?.into_inner();
        let first = responses.message().await.map_err(|status| Refusal::from_status(&status))?;
        let Some(v1::JoinResponse { message: Some(Response::Joined(joined)) }) = first else {
            return Err(Refusal::connection(format!(
                "{address} sent an unexpected response to the join"
            )));
        };
        self.session_timeout = Duration::from_millis(joined.session_timeout_ms.into());
        self.lease_expires_at = sent_at + self.session_timeout;
        self.has_lease = true;
        self.has_joined = true;
        self.unacked_heartbeats.clear();
        self.check_cluster_id(joined.broker.map(|broker| broker.cluster_id));
        // Commits sent on an earlier stream may have been lost.
        self.for_each_topic(Membership::mark_unsent);
        Ok(JoinStream { _slot: slot, address: address.clone(), requests, responses })
    }

    /// Resets the membership if the cluster id changed. A broker that restarted without its data
    /// forms a new cluster at the same address, in which the old offsets are invalid.
    fn check_cluster_id(&mut self, cluster: Option<String>) {
        let Some(cluster) = cluster.filter(|cluster| !cluster.is_empty()) else { return };
        let known = self.cluster.replace(cluster);
        if known.is_some() && known != self.cluster {
            let group = &self.settings.group;
            tracing::warn!(group, "the cluster id has changed; discarding the group's positions");
            self.for_each_topic(Membership::reset_for_new_cluster);
        }
    }

    /// Drives a stream until it fails or the application closes the member.
    async fn drive_stream(&mut self, stream: &mut JoinStream) -> StreamEnd {
        let heartbeat = (self.session_timeout / HEARTBEATS_PER_SESSION).min(HEARTBEAT_MAX);
        let mut heartbeat_at = self.client.shared.env.now();
        let mut commit_at: Option<Instant> = None;
        let changed = Arc::clone(&self.memberships[0].changed);
        let mut topic_returned =
            pin!(refused_topics::wait_for_any(self.client.clone(), self.refused_topics.clone()));
        let mut loading: Option<LoadingAssignment> = None;
        loop {
            let now = self.client.shared.env.now();
            if heartbeat_at <= now {
                self.send_heartbeat(stream, now);
                heartbeat_at = now + heartbeat;
            }
            let can_release = self.memberships.iter().any(|it| it.can_release());
            if can_release || commit_at.is_some_and(|at| at <= now) {
                commit_at = None;
                let offsets = self.take_commit();
                if !offsets.is_empty() {
                    self.send_commit(stream, offsets);
                }
                stream.release(self.memberships.iter().flat_map(|it| it.take_released()).collect());
            }
            let wake = earliest(Some(heartbeat_at), commit_at);
            tokio::select! {
                reply = stream.responses.message() => match reply {
                    Ok(Some(v1::JoinResponse { message: Some(Response::Assignment(assignment)) })) => {
                        if assignment.partitions.iter().any(|it| self.is_of_other_topic(it)) {
                            self.leave_replaced_topic(stream).await;
                            return StreamEnd::Done;
                        }
                        loading = self.on_assignment(stream, assignment.partitions);
                    }
                    Ok(Some(response)) => self.on_response(response),
                    Ok(None) => {
                        let text = format!("{} closed the stream", stream.address);
                        return StreamEnd::Lost(self.fail_pending_commits(Refusal::connection(text)));
                    }
                    Err(status) => return StreamEnd::Lost(self.fail_pending_commits(Refusal::from_status(&status))),
                },
                Some((assigned, mut finished)) = OptionFuture::from(loading.as_mut()) => {
                    loading = None;
                    self.memberships.iter().for_each(|it| it.take_over(&assigned, &mut finished));
                }
                () = &mut topic_returned => {
                    self.refused_topics.clear();
                    let rejoining = Refusal::connection("rejoining with a topic that was left out");
                    return StreamEnd::Lost(self.fail_pending_commits(rejoining));
                }
                () = changed.notified() => {
                    let at = self.client.shared.env.now() + self.settings.commit_interval;
                    commit_at.get_or_insert(at);
                    if self.memberships.iter().any(|it| it.has_pending_extension()) {
                        heartbeat_at = self.client.shared.env.now();
                    }
                }
                () = tokio::time::sleep_until(self.lease_expires_at) => {
                    let text = format!("{} does not respond to heartbeats", stream.address);
                    let last_error = self.fail_pending_commits(Refusal::connection(text));
                    self.expire_lease(&last_error);
                    return StreamEnd::Lost(last_error);
                }
                command = self.session_commands.recv() => match command {
                    Some(SessionCommand::Commit(reply)) => {
                        let request_id = self.commit(stream);
                        self.pending_commits.push((request_id, reply));
                    }
                    Some(SessionCommand::Close(reply)) => {
                        self.leave(stream).await;
                        _ = reply.send(());
                        return StreamEnd::Done;
                    }
                    None => {
                        self.leave(stream).await;
                        return StreamEnd::Done;
                    }
                },
                () = sleep_until(wake) => {}
            }
        }
    }

    /// Fails every pending commit with `refusal`, and returns it.
    fn fail_pending_commits(&mut self, refusal: Refusal) -> Refusal {
        for (_, reply) in self.pending_commits.drain(..) {
            _ = reply.send(Err(refusal.clone()));
        }
        refusal
    }

    fn send_heartbeat(&mut self, stream: &JoinStream, now: Instant) {
        let by_topic = self.memberships.iter().map(|membership| membership.progress());
        let (progress, is_idle) = by_topic
            .fold((0, true), |(sum, all), (progress, is_idle)| (sum + progress, all && is_idle));
        let has_progressed = is_idle || progress != self.seen_progress;
        self.seen_progress = progress;
        self.heartbeat_sequence += 1;
        self.unacked_heartbeats.insert(self.heartbeat_sequence, now);
        stream.send(Request::Heartbeat(v1::MemberHeartbeat {
            sequence: self.heartbeat_sequence,
            has_progressed,
            extend_ms: self.memberships.iter().map(|it| it.take_extension()).max().unwrap_or(0),
            reports: self.memberships.iter().flat_map(|it| it.reports()).collect(),
        }));
    }

    /// Sends the unsent offsets and returns the request id. An empty commit is sent too, because
    /// its response follows those of all earlier commits.
    fn commit(&mut self, stream: &JoinStream) -> u64 {
        let offsets = self.take_commit();
        self.send_commit(stream, offsets)
    }

    fn send_commit(&mut self, stream: &JoinStream, offsets: Offsets) -> u64 {
        self.commit_requests += 1;
        let request_id = self.commit_requests;
        stream.send(Request::Commit(v1::MemberCommit { request_id, offsets }));
        request_id
    }

    fn is_of_other_topic(&self, assigned: &v1::AssignedPartition) -> bool {
        let required = self.settings.topic_id.as_ref();
        !assigned.topic_id.is_empty() && required.is_some_and(|id| *id != assigned.topic_id)
    }

    /// Leaves the new topic's partitions to other members, and tells the application why.
    async fn leave_replaced_topic(&mut self, stream: &mut JoinStream) {
        self.for_each_topic(Membership::drop_all_partitions);
        self.leave(stream).await;
        let text = "the topic was deleted and created again";
        let refusal = Refusal::local(reason::TOPIC_ID_MISMATCH, Code::FailedPrecondition, text);
        _ = self.joins.send(Err(refusal.clone()));
        let topic = self.memberships[0].topic().to_owned();
        self.memberships[0].report_error(ConsumeError::Stopped { topic, refusal });
    }

    /// Applies an assignment, except for the partitions whose finished events must be loaded first.
    fn on_assignment(
        &mut self,
        stream: &JoinStream,
        assigned: Vec<v1::AssignedPartition>,
    ) -> Option<LoadingAssignment> {
        let of = |it: &v1::AssignedPartition| {
            self.memberships.iter().find(|membership| membership.topic() == it.topic)
        };
        for it in assigned.iter().filter(|it| it.has_missed_tombstones) {
            if let Some(membership) = of(it) {
                membership.report_error(ConsumeError::MissedTombstones {
                    topic: it.topic.clone(),
                    partition: it.partition,
                });
            }
        }
        let has_first_offsets =
            assigned.iter().any(|it| of(it).is_some_and(|topic| topic.first_offset(it).is_some()));
        let (to_load, mut ready): (Vec<_>, Vec<_>) = assigned
            .into_iter()
            .partition(|it| of(it).is_some_and(|topic| topic.must_load_finished(it)));
        self.memberships.iter().for_each(|membership| membership.apply_assignment(&ready));
        if has_first_offsets {
            self.commit(stream);
        }
        _ = self.joins.send(Ok(()));
        if to_load.is_empty() {
            return None;
        }
        let (admin, group) = (self.client.admin(), self.settings.group.clone());
        Some(Box::pin(async move {
            let finished = finished::load(&admin, &group, &to_load).await;
            ready.extend(to_load);
            (ready, finished)
        }))
    }

    fn on_response(&mut self, response: v1::JoinResponse) {
        match response.message {
            Some(Response::Heartbeat(heartbeat)) => {
                if let Some(sent_at) = self.unacked_heartbeats.remove(&heartbeat.sequence) {
                    self.unacked_heartbeats.retain(|sequence, _| *sequence > heartbeat.sequence);
                    self.lease_expires_at =
                        self.lease_expires_at.max(sent_at + self.session_timeout);
                }
            }
            Some(Response::Committed(committed)) => {
                let error = committed.error.as_ref().map(Refusal::from_detail);
                if let Some(refusal) = &error {
                    tracing::warn!(%refusal, "offsets were not committed; retrying");
                    self.for_each_topic(Membership::mark_unsent);
                }
                let stored = |commit: &(u64, _)| commit.0 <= committed.request_id;
                for (_, reply) in self.pending_commits.extract_if(.., |commit| stored(commit)) {
                    _ = reply.send(error.clone().map_or(Ok(()), Err));
                }
            }
            // `Joined` is only sent first, a member that is leaving needs no assignment, and `None`
            // is a message type from a later version.
            Some(Response::Joined(_) | Response::Assignment(_)) | None => {}
        }
    }

    /// Commits and leaves. A static member only disconnects, so that it gets its partitions back if
    /// it returns.
    async fn leave(&mut self, stream: &mut JoinStream) {
        self.for_each_topic(Membership::stop_delivery);
        let request_id = self.commit(stream);
        let (stored_tx, stored) = oneshot::channel();
        self.pending_commits.push((request_id, stored_tx));
        if self.settings.static_id.is_empty() {
            stream.send(Request::Leave(v1::LeaveGroup {}));
        }
        let end = async {
            let mut stored = stored;
            // Read until the broker ends the stream or, for a static member, confirms the commit.
            while let Ok(Some(response)) = stream.responses.message().await {
                self.on_response(response);
                if !self.settings.static_id.is_empty() && stored.try_recv().is_ok() {
                    break;
                }
            }
        };
        // If this times out, the session timeout ends the membership.
        _ = tokio::time::timeout(CLOSE_TIMEOUT, end).await;
        let error = Refusal::local(
            reason::TIMEOUT,
            Code::DeadlineExceeded,
            "the member left the group before the commit was confirmed",
        );
        self.fail_pending_commits(error);
    }
}

/// Sleeps until `at`, or forever if it is `None`.
async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}
