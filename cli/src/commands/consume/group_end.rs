//! `consume --group --until end`: waits until the group has committed what its topics held at first.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{select_all, try_join_all};
use highwater_client::{Admin, shell};

use super::deletion;
use super::range::Source;
use crate::commands::Session;
use crate::env;
use crate::failure::Failure;
use crate::output::notice;
use crate::position::Position;

/// How often the group's committed offsets are read.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Where a topic's unfinished partitions ended when the command started.
pub(super) struct Ends<'a> {
    source: Source<'a>,
    pub(super) topic_id: String,
    partitions: BTreeMap<u32, End>,
}

struct End {
    offset: i64,
    /// Whether a group without a committed offset may start before the end.
    is_after_start: bool,
}

impl<'a> Ends<'a> {
    pub(super) async fn look_up(
        session: &Session,
        source: Source<'a>,
        start: Position,
    ) -> Result<Self, Failure> {
        let topic = source.admin.get_topic(source.topic);
        let topic = session.with_timeout("looking up the topic", topic).await?;
        let partitions = Vec::from_iter(topic.partitions.iter().map(|it| it.partition));
        let range_from =
            |start| source.resolve_range(session, &partitions, start, Some(Position::End));
        let all = range_from(Position::Start).await?.ends;
        let after_start = match start {
            // An offset that a partition lacks stands for its start.
            Position::Start | Position::Offset(_) => all.clone(),
            start => range_from(start).await?.ends,
        };
        // Where no event is left, a group that is behind must still skip the deleted ones.
        let log_starts =
            topic.partitions.iter().filter_map(|it| Some((it.partition, it.offsets()?.start)));
        let partitions = log_starts.chain(all).map(|(partition, offset)| {
            (partition, End { offset, is_after_start: after_start.contains_key(&partition) })
        });
        Ok(Self { partitions: partitions.collect(), topic_id: topic.id, source })
    }

    fn remove_reached(&mut self, committed: &BTreeMap<(String, u32), i64>) {
        let topic = self.source.topic;
        self.partitions.retain(|partition, end| {
            match committed.get(&(topic.to_owned(), *partition)) {
                Some(offset) => *offset < end.offset,
                None => end.is_after_start,
            }
        });
    }

    /// Checks that the ends still belong to the topic. Removes the partitions whose events were
    /// deleted, where no member may ever commit.
    async fn revalidate(&mut self, session: &Session) -> Result<(), Failure> {
        let Source { admin, topic, .. } = self.source;
        let partitions = Vec::from_iter(self.partitions.keys().copied());
        let lookup =
            self.source.resolve_range(session, &partitions, Position::Start, Some(Position::End));
        let lookup = lookup.await;
        // Checked last, so that the lookup was of the same topic.
        deletion::check(session, admin, topic, &self.topic_id).await?;
        let with_events = lookup?.ends;
        let emptied = self.partitions.extract_if(.., |it, _| !with_events.contains_key(it));
        for (partition, end) in emptied {
            deletion::warn_of_skip(topic, partition, end.offset);
        }
        Ok(())
    }
}

/// Waits until the group has reached `ends`, which must not be empty. Fails if a topic is deleted.
pub(super) async fn wait_for(
    session: &Session,
    admin: &Admin,
    group: &str,
    ends: Vec<Ends<'_>>,
) -> Result<(), Failure> {
    let topics = Vec::from_iter(ends.iter().map(|it| (it.source.topic, it.topic_id.clone())));
    let deletions =
        topics.iter().map(|(topic, id)| Box::pin(deletion::wait_for(session, admin, topic, id)));
    tokio::select! {
        outcome = wait_until_committed(session, admin, group, ends) => outcome,
        (failure, ..) = select_all(deletions) => Err(failure),
    }
}

/// Committed offsets also cover the partitions that other members read.
async fn wait_until_committed(
    session: &Session,
    admin: &Admin,
    group: &str,
    mut ends: Vec<Ends<'_>>,
) -> Result<(), Failure> {
    let (mut previous, mut waiting_since, mut has_warned) = (BTreeMap::new(), env::now(), false);
    let are_reached = |ends: &[Ends<'_>]| ends.iter().all(|topic| topic.partitions.is_empty());
    loop {
        let context = "reading the committed offsets";
        let offsets = session.with_timeout(context, admin.committed_offsets(group)).await;
        let has_offsets = offsets.is_ok();
        if let Some(offsets) = unless_outage(offsets)? {
            let committed = offsets.into_iter().map(|it| ((it.topic, it.partition), it.offset));
            let committed = BTreeMap::from_iter(committed);
            ends.iter_mut().for_each(|topic| topic.remove_reached(&committed));
            if committed != previous {
                (previous, waiting_since) = (committed, env::now());
            }
        }
        let is_stalled = env::now() >= waiting_since + session.timeout;
        if are_reached(&ends) || (has_offsets && is_stalled) {
            let checks = try_join_all(ends.iter_mut().map(|topic| topic.revalidate(session)));
            if unless_outage(checks.await)?.is_some() && are_reached(&ends) {
                return Ok(());
            }
            if is_stalled {
                waiting_since = env::now();
            }
        }
        if is_stalled && !has_warned {
            has_warned = true;
            notice(&format!(
                "warning: the group makes no progress towards the end; '{}' shows why",
                shell::command("broker-cli group describe", group, "")
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The members report a lasting outage, and a blocked output also delays a request.
fn unless_outage<T>(outcome: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match outcome {
        Err(failure) if failure.suggests_outage() => Ok(None),
        outcome => outcome.map(Some),
    }
}
