//! `cluster recover --all`: recovers every partition that has no leader, is in conflict or runs on
//! other nodes than assigned, and first the metadata if that is needed and all nodes respond.
//!
//! The broker rejects the recovery of a partition that needs none, so the command is safe to repeat.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use highwater_client::{Admin, ClusterInfo, Code, Copies, Lost, RecoveryPlan, UploadsChoice};
use serde::Serialize;

use super::{
    INTERNAL_LOSSES, LOST_EVENTS_HINT, LossView, METADATA, PAUSED_CLEANUP, StoreView, caveat,
    describe_loss, describe_recovery, is_in_conflict, list_copies, plan_from, recover,
    sets_events_aside,
};
use crate::commands::{RETRY_BACKOFF, Session};
use crate::env;
use crate::failure::Failure;
use crate::output::{self, count, or_dash, table};

/// How long to wait for a leader. Just after a recovery, a node may not know it.
const LEADER_WAIT: Duration = Duration::from_secs(5);
/// How long the other nodes may take to adopt recovered metadata.
const REJOIN_WAIT: Duration = Duration::from_secs(60);

const CONCURRENT_REQUESTS_MAX: usize = 16;
/// The most partitions whose losses the prompt describes.
const DESCRIBED_MAX: usize = 8;

/// The plan for one partition, and then its outcome.
#[derive(Debug, Serialize)]
struct Recovery {
    topic: String,
    partition: u32,
    /// The node with the chosen copy; `None` if there is none.
    from: Option<u64>,
    /// The offset of the first new record.
    end_offset: Option<i64>,
    /// Nodes that held a copy but did not respond.
    silent_nodes: Vec<u64>,
    recovered: bool,
    /// Whether the broker may have recovered the partition without confirming it.
    #[serde(skip)]
    is_in_doubt: bool,
    /// Whether the broker has refused, perhaps because the partition is about to have a leader.
    #[serde(skip)]
    is_rejected: bool,
    /// Whether the partition has a leader, but runs on other nodes than assigned.
    #[serde(skip)]
    has_moved: bool,
    error: Option<String>,
    /// Why the chosen copy may lack acknowledged events, apart from `silent_nodes`.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
    #[serde(flatten)]
    store: StoreView,
    /// Whether the partition continues from the object store instead of the chosen copy.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    continues_uploads: bool,
    /// Which events are given up or damaged. The key has its released name.
    #[serde(rename = "upload_warnings", skip_serializing_if = "Vec::is_empty")]
    losses: Vec<String>,
    #[serde(flatten)]
    loss: LossView,
    /// In a conflict: what a recovery from the other side would give up.
    #[serde(skip_serializing_if = "Option::is_none")]
    alternative: Option<String>,
    #[serde(skip)]
    planned: Copies,
}

/// A partition, with the signs that it may need a recovery.
struct Candidate {
    topic: String,
    partition: u32,
    is_available: bool,
    /// Whether it has a quarantined replica, or cannot upload.
    may_conflict: bool,
}

/// Describes a recovery from the side of a conflict that `chosen` is not on.
fn alternative(found: &Copies, chosen: u64) -> Option<String> {
    let other = plan_from(found, plan_from(found, chosen)?.alternative_node?)?;
    Some(format!("with --from {}, it instead {}", other.node, other.warnings.join(", and ")))
}

impl Recovery {
    fn plan(topic: String, partition: u32, found: Copies, from: Option<u64>) -> Self {
        let chosen = from.or(found.chosen_node).and_then(|node| plan_from(&found, node));
        let chosen = chosen.filter(|plan| plan.more_complete_nodes.is_empty());
        let error = match (chosen, found.chosen_node) {
            (Some(_), _) => None,
            (None, Some(_)) => Some("another node has a more complete copy"),
            (None, None) => found
                .obstacle
                .as_deref()
                .or(Some("the broker is too old to choose a copy: upgrade it")),
        };
        let mut recovery = Self {
            topic,
            partition,
            from: chosen.map(|plan| plan.node),
            end_offset: None,
            warning: None,
            silent_nodes: found.silent_nodes.clone(),
            recovered: false,
            is_in_doubt: false,
            is_rejected: found.rejection.is_some(),
            has_moved: false,
            error: error.map(str::to_owned),
            store: StoreView::new(&found),
            continues_uploads: false,
            losses: Vec::new(),
            loss: LossView::default(),
            alternative: chosen.and_then(|plan| alternative(&found, plan.node)),
            planned: found.clone(),
        };
        recovery.follow(chosen);
        recovery.error = found.rejection.or(recovery.error);
        recovery
    }

    /// Adopts the broker's plan.
    fn follow(&mut self, plan: Option<&RecoveryPlan>) {
        let Some(plan) = plan else { return };
        (self.end_offset, self.continues_uploads) = (Some(plan.end_offset), plan.continues_uploads);
        (self.losses, self.loss) = (plan.warnings.clone(), plan.into());
        self.error.clone_from(&plan.obstacle);
        self.warning.clone_from(&plan.caveat);
    }

    fn is_planned(&self) -> bool {
        self.from.is_some() && self.error.is_none()
    }

    fn is_coordinator(&self) -> bool {
        INTERNAL_LOSSES.iter().any(|(topic, _)| *topic == self.topic)
    }

    async fn execute(&mut self, admin: &Admin, choice: UploadsChoice) {
        let Some(from) = self.from.filter(|_| self.is_planned()) else { return };
        let lost = Lost::Partition(&self.topic, self.partition);
        self.is_in_doubt = true;
        let outcome = recover(admin, lost, from, choice, &self.planned).await;
        self.is_rejected = outcome.as_ref().is_err_and(|it| it.code() == Code::InvalidArgument);
        self.is_in_doubt = outcome.is_err() && !self.is_rejected;
        match outcome {
            Ok(found) => {
                (self.recovered, self.store) = (true, StoreView::new(&found));
                // The copy may have changed since the plan.
                self.alternative = None;
                self.follow(plan_from(&found, from));
            }
            Err(error) => self.error = Some(error.to_string()),
        }
    }
}

/// Recovers the partitions of `topic`, or of all topics.
pub(crate) async fn run(
    session: &Session,
    topic: Option<String>,
    from: Option<u64>,
    choice: UploadsChoice,
    dry_run: bool,
) -> Result<(), Failure> {
    let admin = &session.connect().await?.admin();
    let mut cluster = wait_for(session, admin, LEADER_WAIT, has_leader).await?;
    // Nodes are expected to respond only if all of them have just done so.
    let mut silent_until = env::now();
    let is_everything = topic.is_none() && from.is_none();
    if !is_everything && !has_leader(&cluster) {
        return Err(leaderless_metadata());
    }
    if is_everything && recover_metadata(session, admin, has_leader(&cluster), dry_run).await? {
        let has_all = |it: &ClusterInfo| has_leader(it) && it.nodes.iter().all(|node| node.alive);
        cluster = wait_for(session, admin, REJOIN_WAIT, has_all).await?;
        silent_until = env::now() + REJOIN_WAIT;
    }
    if let Some(from) = from.filter(|id| !cluster.nodes.iter().any(|it| it.id == *id && it.alive)) {
        return Err(Failure::usage(format!(
            "--from: node {from} is not a live node of the cluster"
        )));
    }
    let blocked = &blocked_uploads(admin, topic.as_deref()).await;
    let candidates = async || match &topic {
        Some(topic) => Ok((candidates_in(session, admin, topic.clone(), blocked).await?, 0)),
        None => candidates_in_cluster(session, admin, blocked).await,
    };
    let (mut recoveries, mut unlisted) = loop {
        let (partitions, unlisted) = candidates().await?;
        let recoveries = plan(session, admin, partitions, from, choice).await?;
        if recoveries.iter().all(|it| it.silent_nodes.is_empty()) || env::now() >= silent_until {
            break (recoveries, unlisted);
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    };
    if let Some(loss) = describe(&recoveries) {
        if dry_run {
            output::notice(&format!("without --dry-run, this {loss}"));
        } else {
            session.confirm(&loss)?;
            tokio::select! {
                () = execute(admin, &mut recoveries, choice) => {}
                () = loss_of_metadata(session, admin) => {
                    let unfinished = recoveries.iter_mut().filter(|it| it.is_planned() && !it.recovered);
                    unfinished.for_each(|it| it.error = Some("the metadata group has lost its leader".into()));
                }
            }
            wait_for_leaders(admin, &recoveries).await;
        }
    }
    if unlisted > 0 || recoveries.iter().any(|it| it.error.is_some()) {
        unlisted = drop_serving(&mut recoveries, candidates).await?;
    }
    output::show(session.format(), &recoveries, |all| recovery_table(all))?;
    let failed = recoveries.iter().filter(|it| it.error.is_some()).count();
    if failed + unlisted > 0 {
        let hint = match unlisted {
            0 => "the table says why; the command is safe to repeat",
            _ => {
                "repeat the command; if that does not help, do so as a user who may see all topics, including the internal ones"
            }
        };
        let message = format!("cannot recover {}", count(failed + unlisted, "partition"));
        return Err(Failure::error(message).hint(hint));
    }
    let recovered = || recoveries.iter().filter(|it| it.recovered);
    if recovered().any(|it| it.loss.conflict_offset.is_some()) {
        output::notice(LOST_EVENTS_HINT);
    }
    let wait = "'cluster health --wait' returns once every partition has all its replicas";
    match recovered().map(|it| it.silent_nodes.len()).max() {
        None => {}
        Some(0) if cluster.nodes.iter().all(|node| node.alive) => output::notice(wait),
        Some(_) => output::notice(&format!("replace the lost nodes; {wait}")),
    }
    Ok(())
}

/// Drops the failures of partitions that have a leader by now, and returns how many without one are
/// still unlisted. It waits a little, because nodes learn of a new leader at different times.
async fn drop_serving(
    recoveries: &mut Vec<Recovery>,
    candidates: impl AsyncFn() -> Result<(Vec<Candidate>, usize), Failure>,
) -> Result<usize, Failure> {
    let (listed, deadline) = (recoveries.len(), env::now() + LEADER_WAIT);
    let unlisted = loop {
        let (remaining, unlisted) = candidates().await?;
        let down = remaining.iter().filter(|it| !it.is_available);
        let down = BTreeSet::from_iter(down.map(|it| (it.topic.as_str(), it.partition)));
        recoveries.retain(|it| {
            it.error.is_none()
                || it.is_in_doubt
                || it.has_moved
                || it.loss.conflict_offset.is_some()
                || down.contains(&(it.topic.as_str(), it.partition))
        });
        let may_change = unlisted > 0 || recoveries.iter().any(|it| it.is_rejected);
        if !may_change || env::now() >= deadline {
            break unlisted;
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    };
    if let serving @ 1.. = listed - recoveries.len() {
        output::notice(&format!(
            "skipped {} to which an election or another recovery has given a leader",
            count(serving, "partition")
        ));
    }
    Ok(unlisted)
}

/// Returns the cluster's state once it `is_ready`, or after `timeout`.
async fn wait_for(
    session: &Session,
    admin: &Admin,
    timeout: Duration,
    is_ready: impl Fn(&ClusterInfo) -> bool,
) -> Result<ClusterInfo, Failure> {
    let deadline = env::now() + timeout;
    loop {
        let cluster = session.with_timeout("listing nodes", admin.cluster_info()).await?;
        if is_ready(&cluster) || env::now() >= deadline {
            return Ok(cluster);
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}

/// Fails unless the metadata group has a leader, which every recovery of a partition needs.
pub(super) async fn require_metadata(session: &Session, admin: &Admin) -> Result<(), Failure> {
    let cluster = wait_for(session, admin, LEADER_WAIT, has_leader).await?;
    if has_leader(&cluster) { Ok(()) } else { Err(leaderless_metadata()) }
}

/// Like [`loss_of_metadata`], and returns the error. A listing that needs no waiting finishes sooner.
pub(super) async fn stalled_metadata(session: &Session, admin: &Admin) -> Failure {
    loss_of_metadata(session, admin).await;
    leaderless_metadata()
}

/// Returns once the metadata group stays without a leader, as when its replicas find a conflict.
async fn loss_of_metadata(session: &Session, admin: &Admin) {
    loop {
        tokio::time::sleep(LEADER_WAIT).await;
        let cluster = wait_for(session, admin, LEADER_WAIT, has_leader).await;
        if cluster.is_ok_and(|it| !has_leader(&it)) {
            return;
        }
    }
}

fn has_leader(cluster: &ClusterInfo) -> bool {
    cluster.metadata_leader.is_some()
}

fn leaderless_metadata() -> Failure {
    Failure::error("nothing was done: the metadata group has no leader").hint(
        "start all nodes; if most are lost for good, damaged or in conflict, first run 'broker-cli cluster recover --metadata'",
    )
}

/// Recovers the metadata if it needs that, and every node has shown its copies. Otherwise only the
/// operator knows whether a better one will return. Returns whether nodes may have to rejoin.
async fn recover_metadata(
    session: &Session,
    admin: &Admin,
    has_leader: bool,
    dry_run: bool,
) -> Result<bool, Failure> {
    let choice = UploadsChoice::Fail;
    let found = match list_copies(admin, Lost::Metadata, choice).await {
        Ok(found) => found,
        Err(error) if has_leader => {
            output::notice(&format!("warning: {METADATA} was not checked for conflicts: {error}"));
            return Ok(false);
        }
        Err(error) => {
            let context = "the metadata group has no leader; looking for its copies";
            return Err(Failure::from(error).context(context));
        }
    };
    if has_leader && !is_in_conflict(&found) {
        return Ok(false);
    }
    if found.rejection.is_some() {
        // It is electing a leader, or another run of this command has just recovered it.
        return require_metadata(session, admin).await.map(|()| found.silent_nodes.is_empty());
    }
    let Some(node) = found.chosen_node else { return Err(leaderless_metadata()) };
    let loss = describe_recovery(METADATA, node, &found, &[]);
    if dry_run {
        let problem = match has_leader {
            true => Failure::error("nothing was done: the replicas of the metadata conflict"),
            false => leaderless_metadata(),
        };
        return Err(problem.hint(format!("without --dry-run, this first {loss}")));
    }
    session.confirm(&loss)?;
    let recovered = recover(admin, Lost::Metadata, node, choice, &found).await;
    recovered.map_err(|error| Failure::from(error).context(&format!("recovering {METADATA}")))?;
    output::notice(&format!("{METADATA} was recovered from node {node}"));
    caveat(&found, node).iter().for_each(|caveat| output::notice(caveat));
    output::notice(PAUSED_CLEANUP);
    if let Some(plan) = plan_from(&found, node) {
        plan.warnings.iter().for_each(|warning| output::notice(&format!("the recovery {warning}")));
        if sets_events_aside(plan, Lost::Metadata) {
            output::notice(LOST_EVENTS_HINT);
        }
    }
    Ok(true)
}

async fn plan(
    session: &Session,
    admin: &Admin,
    mut candidates: Vec<Candidate>,
    from: Option<u64>,
    choice: UploadsChoice,
) -> Result<Vec<Recovery>, Failure> {
    let lacks_moves = metadata_lacks_moves(session, admin).await?;
    candidates.retain(|it| !it.is_available || it.may_conflict || lacks_moves);
    let plans = stream::iter(candidates).map(|candidate| async move {
        let Candidate { topic, partition, is_available, .. } = candidate;
        let context = format!("looking for copies of partition {partition} of '{topic}'");
        let found = list_copies(admin, Lost::Partition(&topic, partition), choice).await;
        let found = found.map_err(|error| Failure::from(error).context(&context))?;
        let has_moved = is_available && lacks_moves && found.rejection.is_none();
        let is_needed = !is_available || has_moved || is_in_conflict(&found);
        Ok::<_, Failure>(Vec::from_iter(
            is_needed
                .then(|| Recovery { has_moved, ..Recovery::plan(topic, partition, found, from) }),
        ))
    });
    plans.buffered(CONCURRENT_REQUESTS_MAX).try_concat().await
}

/// Whether a recovery of the metadata has lost a move. Such a partition keeps serving, and health
/// lists only the first problems, so the broker must be asked about each partition.
async fn metadata_lacks_moves(session: &Session, admin: &Admin) -> Result<bool, Failure> {
    let report =
        session.with_timeout("checking the cluster's health", admin.survey_health(false)).await?;
    Ok(report.findings.iter().any(|it| it.kind == "partition_lost" && it.resource == "topic"))
}

/// Returns the partitions whose uploads fail, which a conflict with the object store may cause.
async fn blocked_uploads(admin: &Admin, topic: Option<&str>) -> BTreeSet<(String, u32)> {
    match admin.remote_status(topic).await {
        Ok(status) => {
            let failing = status.partitions.into_iter().filter(|it| it.error.is_some());
            failing.map(|it| (it.topic, it.partition)).collect()
        }
        Err(error) => {
            if error.code() != Code::Unimplemented {
                output::notice(&format!(
                    "warning: uploads were not checked for conflicts: {error}"
                ));
            }
            BTreeSet::new()
        }
    }
}

/// Returns the partitions of `topic`. Those in `blocked` cannot upload.
async fn candidates_in(
    session: &Session,
    admin: &Admin,
    topic: String,
    blocked: &BTreeSet<(String, u32)>,
) -> Result<Vec<Candidate>, Failure> {
    let described =
        session.with_timeout(&format!("describing '{topic}'"), admin.get_topic(&topic)).await?;
    let candidates = described.partitions.iter().map(|it| {
        let key = (topic.clone(), it.partition);
        let may_conflict = !it.quarantined.is_empty() || blocked.contains(&key);
        let is_available = it.leader.is_some() && it.offsets().is_some();
        Candidate { topic: key.0, partition: key.1, is_available, may_conflict }
    });
    Ok(candidates.collect())
}

/// Also returns the number of unavailable partitions in topics that the user may not see.
async fn candidates_in_cluster(
    session: &Session,
    admin: &Admin,
    blocked: &BTreeSet<(String, u32)>,
) -> Result<(Vec<Candidate>, usize), Failure> {
    let count_leaderless = || async {
        let health = session.with_timeout("checking the cluster's health", admin.health()).await?;
        Ok::<_, Failure>(health.leaderless_partitions as usize)
    };
    let before = count_leaderless().await?;
    let topics = session.with_timeout("listing topics", admin.list_topics(true)).await?;
    let found =
        stream::iter(topics).map(|topic| candidates_in(session, admin, topic.name, blocked));
    let found: Vec<_> = found.buffered(CONCURRENT_REQUESTS_MAX).try_concat().await?;
    let listed = found.iter().filter(|it| !it.is_available).count();
    Ok((found, before.min(count_leaderless().await?).saturating_sub(listed)))
}

async fn execute(admin: &Admin, recoveries: &mut [Recovery], choice: UploadsChoice) {
    // Coordinators come last, because they write to the other partitions as soon as they start.
    for is_coordinator in [false, true] {
        stream::iter(recoveries.iter_mut().filter(|it| it.is_coordinator() == is_coordinator))
            .for_each_concurrent(CONCURRENT_REQUESTS_MAX, |recovery| {
                recovery.execute(admin, choice)
            })
            .await;
    }
}

/// Waits for the elections in the topics that were recovered completely, so that they are usable
/// when the command exits.
async fn wait_for_leaders(admin: &Admin, recoveries: &[Recovery]) {
    let topics = recoveries.chunk_by(|a, b| a.topic == b.topic);
    stream::iter(topics.filter(|all| all.iter().all(|it| it.recovered)))
        .for_each_concurrent(CONCURRENT_REQUESTS_MAX, |all| async move {
            if let Err(error) = admin.get_complete_topic(&all[0].topic).await {
                output::notice(&format!("'{}' is not available yet: {error}", all[0].topic));
            }
        })
        .await;
}

/// Returns the confirmation prompt, or `None` if there is nothing to do.
fn describe(recoveries: &[Recovery]) -> Option<String> {
    let planned = || recoveries.iter().filter(|it| it.is_planned());
    let topics: Vec<&str> = planned().map(|it| it.topic.as_str()).collect();
    let silent: BTreeSet<u64> = planned().flat_map(|it| &it.silent_nodes).copied().collect();
    let caveat = match planned().filter(|it| it.warning.is_some() && it.losses.is_empty()).count() {
        0 => String::new(),
        warnings => format!("; {warnings} may lack acknowledged events"),
    };
    let mut uploads = match planned().filter(|it| it.continues_uploads).count() {
        0 => String::new(),
        continued => format!(", with the object store for {continued}"),
    };
    let mut described = planned().filter(|it| !it.losses.is_empty() || it.alternative.is_some());
    for Recovery { topic, partition, losses, alternative, .. } in
        described.by_ref().take(DESCRIBED_MAX)
    {
        uploads.extend(losses.iter().map(|it| format!("; {topic}/{partition} {it}")));
        uploads.extend(alternative.iter().map(|it| format!(" ({it})")));
    }
    if let more @ 1.. = described.count() {
        uploads += &format!("; --dry-run lists what {} may lose", count(more, "more partition"));
    }
    let empty = match planned().filter(|it| it.end_offset == Some(0)).count() {
        0 => String::new(),
        empty => format!(", which is empty for {empty} of them"),
    };
    (!topics.is_empty()).then(|| {
        format!(
            "resets {} to the best surviving copy{empty}{uploads}{caveat}{}",
            count(topics.len(), "partition"),
            describe_loss(&Vec::from_iter(silent), &topics)
        )
    })
}

fn recovery_table(recoveries: &[Recovery]) -> String {
    if recoveries.is_empty() {
        return "found no partition without a leader or in conflict\n".to_owned();
    }
    let rows = recoveries.iter().map(|it| {
        let mut state = match (&it.error, it.recovered, it.continues_uploads) {
            (Some(error), ..) => vec![error.clone()],
            (None, true, true) => vec!["recovered from the object store".to_owned()],
            (None, true, false) => vec!["recovered".to_owned()],
            (None, false, true) => vec!["planned from the object store".to_owned()],
            (None, false, false) => vec!["planned".to_owned()],
        };
        state.extend(it.store.uploaded.iter().map(|uploaded| uploaded.describe()));
        if it.error.is_none() || it.is_in_doubt {
            state.extend(it.warning.iter().chain(&it.losses).chain(&it.alternative).cloned());
            let unknown = it.store.store_error.iter();
            state.extend(unknown.map(|error| format!("the object store was not checked: {error}")));
        }
        [
            it.topic.clone(),
            it.partition.to_string(),
            or_dash(it.from),
            or_dash(it.end_offset),
            state.join("; "),
        ]
    });
    table(&["topic", "partition", "from node", "end offset", "state"], rows)
}
