//! Joins a group as one member for any number of topics.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::try_join_all;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, timeout_at};
use tonic::Code;

use super::claim::Member;
use super::first_offsets::FirstOffsets;
use super::membership::{Membership, Role};
use super::session::{GroupSettings, Session, SessionCommands, request_commit};
use super::{GroupConsumerBuilder, GroupEvents};
use crate::client::Client;
use crate::config::Backoff;
use crate::consumer::Subscription;
use crate::env::NEVER;
use crate::error::{ConsumeError, Refusal, reason};
use crate::tasks::Task;

/// The most topics that the brokers allow one member.
const MEMBER_TOPICS_MAX: usize = 32;
/// How often the first join may exceed a limit before that is reported, which takes about a second.
/// A coordinator that is only busy recovers sooner.
const OVERLOADED_JOINS_MAX: u32 = 6;

impl GroupConsumerBuilder {
    /// Joins the group for the builder's own topic.
    pub(super) async fn join(self, is_transactional: bool) -> Result<GroupEvents, ConsumeError> {
        let topics = std::slice::from_ref(&self.consumer.settings.topic);
        let role = Role { is_transactional, is_worker: false };
        Ok(self.join_member(topics, self.static_id.clone(), role).await?.remove(0))
    }

    /// Joins the group for a worker's topics, and returns a stream for each. The worker must read
    /// and close all of them, because they share their members.
    pub(crate) async fn join_as_worker(
        self,
        topics: BTreeSet<String>,
        is_transactional: bool,
    ) -> Result<Vec<GroupEvents>, ConsumeError> {
        let (topics, mut streams) = (Vec::from_iter(topics), Vec::new());
        for (topics, number) in topics.chunks(MEMBER_TOPICS_MAX).zip(1..) {
            // Members with the same static id would fence each other.
            let static_id = match number == 1 || self.static_id.is_empty() {
                true => self.static_id.clone(),
                false => format!("{}#{number}", self.static_id),
            };
            let role = Role { is_transactional, is_worker: true };
            streams.extend(self.join_member(topics, static_id, role).await?);
        }
        Ok(streams)
    }

    /// Starts one member. `topics` must not be empty.
    async fn join_member(
        &self,
        topics: &[String],
        static_id: String,
        role: Role,
    ) -> Result<Vec<GroupEvents>, ConsumeError> {
        let client = &self.consumer.client;
        let settings = GroupSettings {
            group: self.consumer.settings.group.clone().unwrap_or_default(),
            member_id: format!("{:032x}", client.shared.env.random_id()),
            static_id,
            session_timeout: self.session_timeout,
            progress_timeout: self.progress_timeout,
            commit_interval: self.commit_interval,

            topic_id: self.topic_id.clone(),
        };
        let (session_commands, commands) = mpsc::unbounded_channel();
        let changed = Arc::new(Notify::new());
        let mut streams = Vec::new();
        for (subscription, first_offsets) in self.subscribe_to(topics, &settings.group).await? {
            let Subscription { events, commands, read_states, budget } = subscription;
            let (topic, start) = (events.topic().into(), self.consumer.settings.start);
            let unacked_max = self.unacked_events_max;
            let membership =
                Membership::new(topic, start, unacked_max, commands, read_states, budget);
            let membership =
                Arc::new(membership.in_session(role, Some(first_offsets), Arc::clone(&changed)));
            if self.progress_timeout >= NEVER {
                membership.extend(NEVER);
            }
            let transactional = role.is_transactional.then(|| {
                let (group, id) = (settings.group.clone(), settings.member_id.clone());
                Arc::new(Member { group, id, membership: Arc::clone(&membership) })
            });
            streams.push(GroupEvents {
                events,
                membership,
                session_commands: session_commands.clone(),
                member_id: settings.member_id.clone(),
                has_explicit_acks: self.has_explicit_acks || role != Role::default(),
                on_deleted_events: self.on_deleted_events,
                transactional,
                last: None,
                run: None,
            });
        }
        let memberships = streams.iter().map(|stream| Arc::clone(&stream.membership)).collect();
        let (outcomes_tx, outcomes) = mpsc::unbounded_channel();
        let session = Session::new(client.clone(), settings, memberships, commands, outcomes_tx);
        client.shared.env.spawn(Task::Member, session.run());
        let deadline = client.shared.env.now() + client.shared.config.request_timeout;
        let failed = |refusal| ConsumeError::CannotSubscribe { topic: topics[0].clone(), refusal };
        wait_until_joined(outcomes, deadline).await.map_err(failed)?;
        commit_first_offsets(client, &streams[0].session_commands, deadline)
            .await
            .map_err(failed)?;
        Ok(streams)
    }

    /// Waits for the topics, and starts a subscription without partitions for each.
    async fn subscribe_to(
        &self,
        topics: &[String],
        group: &str,
    ) -> Result<Vec<(Subscription, FirstOffsets)>, ConsumeError> {
        self.consumer.check_filter().await?;
        // A member commits its start when it joins: the end moves with new events, and a deletion in a
        // partition without a committed offset would go unnoticed.
        let fetched = self.consumer.client.admin().committed_offsets(group).await;
        let committed = fetched.map_err(|error| {
            let local = || Refusal::local(error.reason(), error.code(), error.to_string());
            let refusal = error.refusal().cloned().unwrap_or_else(local);
            ConsumeError::CannotSubscribe { topic: topics[0].clone(), refusal }
        })?;
        let mut subscribing = Vec::new();
        for topic in topics {
            let (mut consumer, committed) = (self.consumer.clone(), &committed);
            consumer.settings.topic.clone_from(topic);
            subscribing.push(async move {
                let (view, first_offsets) = FirstOffsets::resolve(&consumer, committed).await?;
                Ok((consumer.subscribe_without_partitions(&view), first_offsets))
            });
        }
        try_join_all(subscribing).await
    }
}

/// Waits until one of the session's attempts to join succeeds, or there is no point in waiting.
async fn wait_until_joined(
    mut outcomes: mpsc::UnboundedReceiver<Result<(), Refusal>>,
    deadline: Instant,
) -> Result<(), Refusal> {
    let (mut last, mut overloaded) = (None, 0);
    while let Ok(outcome) = timeout_at(deadline, outcomes.recv()).await {
        let Err(refusal) = outcome.ok_or_else(|| Refusal::stopped("the group member"))? else {
            return Ok(());
        };
        overloaded += u32::from(refusal.reason() == reason::OVERLOADED);
        if !refusal.is_retriable() || overloaded == OVERLOADED_JOINS_MAX {
            return Err(refusal);
        }
        last = Some(refusal.explained_by(last));
    }
    Err(timed_out("no coordinator accepted the member in time", last))
}

async fn commit_first_offsets(
    client: &Client,
    session: &SessionCommands,
    deadline: Instant,
) -> Result<(), Refusal> {
    let (mut last, mut backoff) = (None, Backoff::default());
    let retrying = async {
        loop {
            match request_commit(session).await {
                Err(refusal) if refusal.is_retriable() => {
                    last = Some(refusal.explained_by(last.take()))
                }
                outcome => break outcome,
            }
            let retry_at = backoff.record_failure(&client.shared.config.retry, &client.shared.env);
            tokio::time::sleep_until(retry_at).await;
        }
    };
    let outcome = timeout_at(deadline, retrying).await;
    outcome.map_err(|_| timed_out("the start position was not committed in time", last))?
}

/// Returns the error of a step that ran out of time. A limit that caused this is the error itself.
fn timed_out(text: &str, last: Option<Refusal>) -> Refusal {
    let text = match last {
        Some(last) if last.reason() == reason::OVERLOADED => return last,
        Some(last) => format!("{text}: {last}"),
        None => text.to_owned(),
    };
    Refusal::local(reason::TIMEOUT, Code::DeadlineExceeded, text)
}
