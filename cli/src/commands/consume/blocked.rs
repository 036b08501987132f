//! Warns when an open transaction hides later events. A failed lookup never fails the command.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use highwater_client::queue::{QueueDescription, QueueState};
use highwater_client::{Admin, AdminError, Isolation};

use crate::args::Consume;
use crate::commands::Session;
use crate::output::{count, notice};
use crate::views::BlockingView;

/// A reader that waits is warned about a transaction that two successive checks find.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// The most partitions that one warning names.
const NAMED_MAX: usize = 5;

/// Partitions, each with an offset that stays the same while it is blocked.
pub(super) type Blocked = BTreeSet<(u32, i64)>;

/// Names the transaction that blocks each partition.
pub(super) async fn warn(admin: &Admin, consume: &Consume, topic: &str, blocked: &Blocked) {
    let of_topic = if consume.topics.len() > 1 { format!(" of '{topic}'") } else { String::new() };
    let ranges: Vec<_> = blocked.iter().take(NAMED_MAX).map(|(it, _)| (*it, 0..0)).collect();
    let mut backlogs = admin.backlogs_with_names(topic, &ranges).await.into_iter().flatten();
    for (partition, _) in &ranges {
        let cause = match backlogs.next().flatten().and_then(|backlog| backlog.held_by) {
            Some(transaction) => BlockingView::from(transaction).to_string(),
            None => "was held back by an open transaction".to_owned(),
        };
        notice(&format!(
            "warning: later events{of_topic} are not shown: partition {partition} {cause}"
        ));
    }
    if blocked.len() > NAMED_MAX {
        let others = count(blocked.len() - NAMED_MAX, "more partition");
        notice(&format!("warning: the same applies to {others}; see 'topic describe'"));
    }
}

pub(super) fn in_queue(queue: &QueueDescription) -> Blocked {
    let blocked = queue.partitions.iter().filter(|it| it.state == QueueState::BlockedByTransaction);
    blocked.map(|it| (it.partition, it.details.ack_floor)).collect()
}

/// Warns once about each transaction that blocks a reader.
pub(super) struct Watcher<'a> {
    admin: &'a Admin,
    consume: &'a Consume,
    /// The blocked partitions that a warning has named, by topic.
    reported: RefCell<BTreeMap<String, Blocked>>,
}

impl<'a> Watcher<'a> {
    pub(super) fn new(admin: &'a Admin, consume: &'a Consume) -> Self {
        Self { admin, consume, reported: RefCell::default() }
    }

    /// Runs `reading`. If it waits for new events, warns about each transaction that stays open.
    pub(super) async fn watch_during<T>(&self, reading: impl Future<Output = T>) -> T {
        let consume = self.consume;
        let may_wait = (consume.follow || consume.group.is_some()) && !consume.uncommitted;
        let mut reading = std::pin::pin!(reading);
        tokio::select! {
            outcome = &mut reading => outcome,
            () = self.watch(), if may_wait => reading.await,
        }
    }

    /// Names the transactions that are open now, for a group that has stopped at the end.
    pub(super) async fn warn_now(&self, session: &Session) {
        for topic in self.consume.topics.iter().filter(|_| !self.consume.uncommitted) {
            let context = format!("open transactions may hide later events of '{topic}'");
            let found = find(self.admin, self.consume, Some(topic));
            match session.with_timeout(&context, found).await {
                Ok((topic, blocked)) => self.report(topic, blocked).await,
                Err(failure) => notice(&format!("warning: {}", failure.message())),
            }
        }
    }

    async fn watch(&self) {
        if self.consume.topics.is_empty() {
            return self.watch_one(None).await;
        }
        join_all(self.consume.topics.iter().map(|topic| self.watch_one(Some(topic)))).await;
    }

    /// Watches a topic, or else the queue.
    async fn watch_one(&self, topic: Option<&str>) {
        let mut previous = Blocked::new();
        loop {
            match find(self.admin, self.consume, topic).await {
                Ok((topic, current)) => {
                    let lasting = &current & &previous;
                    if !lasting.is_empty() {
                        self.report(topic, lasting).await;
                    }
                    previous = current;
                }
                Err(error) if error.is_retriable() => {}
                Err(_) => return,
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    async fn report(&self, topic: String, blocked: Blocked) {
        let before = self.reported.borrow_mut().insert(topic.clone(), blocked.clone());
        warn(self.admin, self.consume, &topic, &(&blocked - &before.unwrap_or_default())).await;
    }
}

/// Returns the topic that is being read, and its blocked partitions.
async fn find(
    admin: &Admin,
    consume: &Consume,
    topic: Option<&str>,
) -> Result<(String, Blocked), AdminError> {
    let Some(topic) = topic else {
        let queue = admin.describe_queue(consume.queue.name.as_deref().unwrap_or_default()).await?;
        return Ok((queue.queue.topic.clone(), in_queue(&queue)));
    };
    Ok((topic.to_owned(), in_topic(admin, topic, &consume.partitions).await?))
}

/// Returns which of `partitions`, or of all, are blocked, each with its last stable offset.
pub(in crate::commands) async fn in_topic(
    admin: &Admin,
    topic: &str,
    partitions: &[u32],
) -> Result<Blocked, AdminError> {
    let partitions = match partitions {
        [] => admin.get_topic(topic).await?.partitions.iter().map(|it| it.partition).collect(),
        selected => selected.to_vec(),
    };
    let ranges: Vec<_> = partitions.iter().map(|partition| (*partition, 0..0)).collect();
    let backlogs = admin.backlogs(topic, &ranges, Isolation::Committed).await?;
    let backlogs = partitions.into_iter().zip(backlogs);
    let blocked = backlogs.filter_map(|(at, it)| Some((at, it?.held_by?.stable_offset)));
    Ok(blocked.collect())
}
