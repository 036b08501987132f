//! `cluster drain`: starts or ends a node's maintenance, and waits until it leads no partition.
//!
//! The node hands over its leaderships by itself. This command only watches, and explains what
//! remains.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::{StreamExt, stream};
use highwater_client::{Admin, AdminError, PartitionDescription, reason, timestamp};
use serde::Serialize;

use super::Session;
use crate::env;
use crate::failure::{Exit, Failure};
use crate::output::{self, count, list, table};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long the node must have handed over nothing before its partitions are examined.
const EXAMINE_AFTER: Duration = Duration::from_secs(1);
/// How long the node must have handed over nothing before the command gives up.
const STUCK_TIMEOUT: Duration = Duration::from_secs(10);
const CONCURRENT_TOPICS_MAX: usize = 16;
/// The partitions that one row of the table names.
const PARTITIONS_NAMED_MAX: usize = 10;

/// The output of `cluster drain`.
#[derive(Debug, Serialize)]
struct DrainView {
    node: u64,
    drained_until_ms: Option<i64>,
    /// Null if the node is down.
    leads: Option<u32>,
    /// Those of the led partitions that the caller may see.
    partitions: Vec<LedPartition>,
}

/// The output of `cluster drain --undo`.
#[derive(Debug, Serialize)]
struct UndoView {
    node: u64,
    was_drained: bool,
}

#[derive(Debug, Serialize)]
struct LedPartition {
    topic: String,
    partition: u32,
    why: Holdup,
}

/// Why a drained node still leads a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Holdup {
    OneReplica,
    NoAvailableReplica,
    NoReplicaInSync,
    Pending,
}

impl Holdup {
    /// `successors` are the nodes that are alive and not drained.
    fn of(partition: &PartitionDescription, successors: &BTreeSet<u64>) -> Self {
        let has_successor = |nodes: &[u64]| nodes.iter().any(|node| successors.contains(node));
        if partition.replicas.len() == 1 {
            Self::OneReplica
        } else if !has_successor(&partition.replicas) {
            Self::NoAvailableReplica
        } else if !has_successor(&partition.in_sync) {
            Self::NoReplicaInSync
        } else {
            Self::Pending
        }
    }

    fn needs_operator(self) -> bool {
        matches!(self, Self::OneReplica | Self::NoAvailableReplica)
    }

    fn describe(self) -> &'static str {
        match self {
            Self::OneReplica => "only one replica",
            Self::NoAvailableReplica => "the other replicas' nodes are down or drained",
            Self::NoReplicaInSync => "no other replica is in sync",
            Self::Pending => "no other replica has taken over yet",
        }
    }
}

impl DrainView {
    fn leads_nothing(&self) -> bool {
        self.leads.is_none_or(|leads| leads == 0)
    }

    /// Returns how many of the led partitions are not listed.
    fn unlisted(&self) -> usize {
        (self.leads.unwrap_or(0) as usize).saturating_sub(self.partitions.len())
    }

    /// Whether waiting cannot help.
    fn needs_operator(&self) -> bool {
        self.unlisted() == 0 && self.partitions.iter().all(|led| led.why.needs_operator())
    }
}

pub(crate) async fn drain(session: &Session, node: u64, duration: Duration) -> Result<(), Failure> {
    if duration.is_zero() {
        return Err(Failure::usage("--for must be more than 0").hint("--undo ends a drain"));
    }
    let admin = connect(session).await?;
    let context = format!("draining node {node}");
    let drained_until_ms = session.with_timeout(&context, admin.drain_node(node, duration)).await?;
    let mut view = DrainView { node, drained_until_ms, leads: None, partitions: Vec::new() };
    let stays_drained = format!("the node stays drained; 'cluster drain {node} --undo' ends that");
    let waited = wait_for_handover(session, &admin, &mut view).await;
    let failure = waited.map_err(|failure| failure.and_hint(&stays_drained))?;
    output::show(session.format(), &view, describe)?;
    if view.leads == Some(0) {
        warn_if_needed(session, &admin, node).await;
    }
    failure.map_or(Ok(()), |exit| Err(Failure::new(exit, "").hint(stays_drained)))
}

/// A node that leads nothing may still be needed for a majority.
async fn warn_if_needed(session: &Session, admin: &Admin, node: u64) {
    let check = session.with_timeout("checking health", admin.check_health(Some(node))).await;
    let why = match &check {
        Ok(check) if check.is_safe => return,
        Ok(check) => check.problems.first().map_or("", |problem| &problem.text),
        Err(_) => "the check failed",
    };
    output::notice(&format!(
        "warning: do not stop node {node} before 'cluster health --without {node} --wait' succeeds: {why}"
    ));
}

async fn connect(session: &Session) -> Result<Admin, Failure> {
    let admin = session.connect().await?.admin();
    Ok(admin)
}

/// Updates `view` until the node leads nothing. If it gives up before that, returns the exit code.
async fn wait_for_handover(
    session: &Session,
    admin: &Admin,
    view: &mut DrainView,
) -> Result<Option<Exit>, Failure> {
    let deadline = env::now() + session.timeout;
    let (mut fewest, mut progress_at) = (None, env::now());
    loop {
        let cluster = session.with_timeout("listing nodes", admin.cluster_info()).await?;
        let node = cluster.nodes.iter().find(|node| node.id == view.node && node.alive);
        view.leads = node.map(|node| node.leaders);
        view.partitions.clear();
        if view.leads_nothing() {
            return Ok(None);
        }
        let now = env::now();
        if fewest.is_none() || view.leads < fewest {
            (fewest, progress_at) = (view.leads, now);
        }
        if now >= deadline.min(progress_at + EXAMINE_AFTER) {
            session.with_timeout("listing the node's partitions", examine(admin, view)).await?;
            if view.leads_nothing() {
                return Ok(None);
            } else if view.needs_operator() || now >= progress_at + STUCK_TIMEOUT {
                return Ok(Some(Exit::Unhealthy));
            } else if now >= deadline {
                return Ok(Some(Exit::TimedOut));
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Fills in which partitions the node leads, and why.
async fn examine(admin: &Admin, view: &mut DrainView) -> Result<(), AdminError> {
    let (metadata, conditions) = tokio::try_join!(admin.metadata(&[]), admin.node_conditions())?;
    let id = view.node;
    let alive = || metadata.nodes.iter().filter(|node| node.alive);
    view.leads = alive().find(|node| node.id == id).map(|node| node.leaders);
    let mut successors: BTreeSet<u64> = alive().map(|node| node.id).collect();
    successors.remove(&id);
    for drained in conditions.iter().filter(|node| node.drained_until_ms.is_some()) {
        successors.remove(&drained.node_id);
    }

    let mut requests = Vec::new();
    for topic in &metadata.topics {
        let led = topic.partitions.iter().filter(|partition| partition.leader == Some(id));
        let led: BTreeSet<u32> = led.map(|partition| partition.partition).collect();
        if !led.is_empty() {
            requests.push(async move { (admin.get_topic(&topic.name).await, led) });
        }
    }
    let mut responses = stream::iter(requests).buffered(CONCURRENT_TOPICS_MAX);
    while let Some((topic, led)) = responses.next().await {
        let topic = match topic {
            Err(error) if error.reason() == reason::UNKNOWN_TOPIC => continue,
            topic => topic?,
        };
        for partition in topic.partitions.iter().filter(|it| led.contains(&it.partition)) {
            view.partitions.push(LedPartition {
                topic: topic.name.clone(),
                partition: partition.partition,
                why: Holdup::of(partition, &successors),
            });
        }
    }
    view.partitions.sort_by(|a, b| (&a.topic, a.why).cmp(&(&b.topic, b.why)));
    Ok(())
}

fn describe(view: &DrainView) -> String {
    let until = view.drained_until_ms.map(|ms| format!(" until {}", format_end(ms)));
    let drained = format!("node {} is drained{}", view.node, until.unwrap_or_default());
    let mut text = match view.leads {
        None => format!("{drained}; it is down, and is not replaced before then\n"),
        Some(0) => format!("{drained}, and leads no partitions\n"),
        Some(leads) => format!("{drained}, but still leads {}\n", count(leads, "partition")),
    };
    if !view.partitions.is_empty() {
        let rows = view.partitions.chunk_by(|a, b| (&a.topic, a.why) == (&b.topic, b.why));
        text += &table(&["topic", "partitions", "why"], rows.map(row));
    }
    if let unlisted @ 1.. = view.unlisted() {
        text += &format!("{} in topics that you may not see\n", count(unlisted, "partition"));
    }
    text
}

/// Formats partitions that have the same topic and holdup.
fn row(same: &[LedPartition]) -> [String; 3] {
    let named: Vec<u32> = same.iter().take(PARTITIONS_NAMED_MAX).map(|led| led.partition).collect();
    let numbers = match same.len() - named.len() {
        0 => list(&named),
        more => format!("{} and {more} more", list(&named)),
    };
    [same[0].topic.clone(), numbers, same[0].why.describe().to_owned()]
}

/// Formats the end of a drain, to the second.
pub(super) fn format_end(until_ms: i64) -> String {
    timestamp::rfc3339(until_ms - until_ms.rem_euclid(1_000))
}

pub(crate) async fn undo(session: &Session, node: u64) -> Result<(), Failure> {
    let admin = connect(session).await?;
    let nodes = session.with_timeout("listing nodes", admin.node_conditions()).await?;
    let was_drained = nodes.iter().any(|it| it.node_id == node && it.drained_until_ms.is_some());
    // The list may be stale, so it decides only the wording.
    let context = format!("ending the drain of node {node}");
    session.with_timeout(&context, admin.drain_node(node, Duration::ZERO)).await?;
    output::show(session.format(), &UndoView { node, was_drained }, |_| {
        let state = if was_drained { "is no longer drained" } else { "was not drained" };
        format!("node {node} {state}\n")
    })
}

#[cfg(test)]
mod tests {
    use highwater_client::PartitionState;
    use insta::assert_snapshot;

    use super::*;

    #[test]
    fn holdup_depends_on_the_replicas_that_could_take_over() {
        let holdup = |replicas: &[u64], in_sync: &[u64]| {
            let partition = PartitionDescription {
                partition: 0,
                leader: Some(1),
                epoch: 1,
                replicas: replicas.to_vec(),
                in_sync: in_sync.to_vec(),
                log_start_offset: 0,
                high_watermark: 0,
                size_bytes: 0,
                state: PartitionState::Healthy,
                quarantined: Vec::new(),
            };
            Holdup::of(&partition, &[3].into())
        };
        assert_eq!(holdup(&[1], &[1]), Holdup::OneReplica);
        assert_eq!(holdup(&[1, 2], &[1, 2]), Holdup::NoAvailableReplica);
        assert_eq!(holdup(&[1, 2, 3], &[1, 2]), Holdup::NoReplicaInSync);
        assert_eq!(holdup(&[1, 2, 3], &[1, 3]), Holdup::Pending);
    }

    #[test]
    fn hidden_partitions_are_counted_and_waited_for() {
        let led =
            |partition| LedPartition { topic: "a".into(), partition, why: Holdup::OneReplica };
        let partitions = (0..12).map(led).collect();
        let view =
            DrainView { node: 2, drained_until_ms: Some(1_500), leads: Some(13), partitions };
        assert!(!view.needs_operator());
        assert_snapshot!(describe(&view), @r"
        node 2 is drained until 1970-01-01T00:00:01Z, but still leads 13 partitions
        TOPIC  PARTITIONS                               WHY
        a      0, 1, 2, 3, 4, 5, 6, 7, 8, 9 and 2 more  only one replica
        1 partition in topics that you may not see
        ");
    }
}
