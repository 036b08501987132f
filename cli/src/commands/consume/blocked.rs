//! Warns when an open transaction hides later events. A failed lookup never fails the command.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use highwater_client::queue::{QueueDescription, QueueState};
use highwater_client::{Admin, AdminError, Isolation};

use crate::args::Consume;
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
    blocked.map(|it| (it.partition, it.ack_floor)).collect()
}

/// Names the transactions that are open now, for a group that has stopped at the end.
pub(super) async fn warn_now(admin: &Admin, consume: &Consume) {
    for topic in consume.topics.iter().filter(|_| !consume.uncommitted) {
        if let Ok((_, blocked)) = find(admin, consume, Some(topic)).await {
            warn(admin, consume, topic, &blocked).await;
        }
    }
}

/// Runs `reading`. If it waits for new events, warns once about each transaction that stays open.
pub(super) async fn watch_during<T>(
    admin: &Admin,
    consume: &Consume,
    reading: impl Future<Output = T>,
) -> T {
    let may_wait = (consume.follow || consume.group.is_some()) && !consume.uncommitted;
    let mut reading = std::pin::pin!(reading);
    tokio::select! {
        outcome = &mut reading => outcome,
        () = watch(admin, consume), if may_wait => reading.await,
    }
}

async fn watch(admin: &Admin, consume: &Consume) {
    if consume.topics.is_empty() {
        return watch_one(admin, consume, None).await;
    }
    join_all(consume.topics.iter().map(|topic| watch_one(admin, consume, Some(topic.as_str()))))
        .await;
}

/// Watches a topic, or else the queue.
async fn watch_one(admin: &Admin, consume: &Consume, topic: Option<&str>) {
    let (mut previous, mut reported) = (Blocked::new(), Blocked::new());
    loop {
        match find(admin, consume, topic).await {
            Ok((topic, current)) => {
                let lasting = &current & &previous;
                warn(admin, consume, &topic, &(&lasting - &reported)).await;
                (previous, reported) = (current, lasting);
            }
            Err(error) if error.is_retriable() => {}
            Err(_) => return,
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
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
    let partitions = match &consume.partitions[..] {
        [] => admin.get_topic(topic).await?.partitions.iter().map(|it| it.partition).collect(),
        selected => selected.to_vec(),
    };
    let ranges: Vec<_> = partitions.iter().map(|partition| (*partition, 0..0)).collect();
    let backlogs = admin.backlogs(topic, &ranges, Isolation::Committed).await?;
    let backlogs = partitions.into_iter().zip(backlogs);
    let blocked = backlogs.filter_map(|(at, it)| Some((at, it?.held_by?.stable_offset)));
    Ok((topic.to_owned(), blocked.collect()))
}
