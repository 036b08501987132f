//! `cluster recover --all`: recovers every partition that has no leader, is in conflict or runs on
//! other nodes than assigned, and first the metadata if that is needed and all nodes respond.
//!
//! The broker rejects the recovery of a partition that needs none, so the command is safe to repeat.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use highwater_client::recovery::{
    Candidates, Copies, Lost, RecoveryCandidate, RecoveryPlan, UploadsChoice,
};
use highwater_client::{Admin, ClusterInfo, Code, RetryMode, v1};
use serde_json::{Value, json};

use super::view::{describe_uploaded, loss_keys, non_empty, store_keys, with};
use super::{
    INTERNAL_LOSSES, LOST_EVENTS_HINT, describe_loss, describe_recovery, is_in_conflict,
    list_copies, plan_from, recover, recover_and_report, silent_nodes,
};
use crate::commands::{RETRY_BACKOFF, Session};
use crate::env;
use crate::failure::Failure;
use crate::output::{self, count, list, notice, or_dash, table};

/// How long to wait for a leader. Just after a recovery, a node may not know it.
const LEADER_WAIT: Duration = Duration::from_secs(5);
/// How long the other nodes may take to adopt recovered metadata.
const REJOIN_WAIT: Duration = Duration::from_secs(60);

const CONCURRENT_REQUESTS_MAX: usize = 16;
/// The most partitions whose losses the prompt describes.
const DESCRIBED_MAX: usize = 8;

/// The plan for one partition, and then its outcome.
#[derive(Default)]
struct Recovery {
    topic: String,
    partition: u32,
    found: Copies,
    /// That of the chosen copy, or the default if there is none.
    plan: RecoveryPlan,
    error: Option<String>,
    is_recovered: bool,
    /// Whether the broker may have recovered the partition without confirming it.
    is_in_doubt: bool,
    /// Whether the broker has refused, perhaps because the partition is about to have a leader.
    is_rejected: bool,
}

impl Recovery {
    fn new(topic: String, partition: u32, found: Copies, from: Option<u64>) -> Self {
        let chosen = plan_from(&found, from.unwrap_or(found.chosen_node_id));
        let chosen = chosen.filter(|plan| plan.more_complete_node_ids.is_empty());
        let error = non_empty(&found.rejection).or(match chosen {
            Some(plan) => non_empty(&plan.obstacle),
            None if found.chosen_node_id != 0 => Some("another node has a more complete copy"),
            None => Some(&found.obstacle),
        });
        let (plan, error) = (chosen.cloned().unwrap_or_default(), error.map(str::to_owned));
        let is_rejected = !found.rejection.is_empty();
        Self { topic, partition, found, plan, error, is_rejected, ..Self::default() }
    }

    /// Returns the chosen node, and the offset of the first new record.
    fn choice(&self) -> (Option<u64>, Option<i64>) {
        (self.plan.node_id != 0).then_some((self.plan.node_id, self.plan.end_offset)).unzip()
    }

    /// In a conflict that has not ended: what a recovery from the other side would give up.
    fn alternative(&self) -> Option<String> {
        let other = plan_from(&self.found, self.plan.alternative_node_id);
        let RecoveryPlan { node_id, warnings, .. } = other.filter(|_| !self.is_recovered)?;
        Some(format!("with --from {node_id}, it instead {}", warnings.join(", and ")))
    }

    fn to_json(&self) -> Value {
        let (Self { plan, found, .. }, (from, end_offset)) = (self, self.choice());
        let required = json!({
            "topic": self.topic, "partition": self.partition, "from": from, "end_offset": end_offset,
            "silent_nodes": silent_nodes(found), "recovered": self.is_recovered, "error": self.error,
        });
        let optional = json!({
            "warning": plan.caveat, "continues_uploads": plan.continues_uploads,
            "losses": plan.warnings, "alternative": self.alternative(),
        });
        with(required, [optional, store_keys(found), loss_keys(plan)])
    }

    fn is_coordinator(&self) -> bool {
        INTERNAL_LOSSES.iter().any(|(topic, _)| *topic == self.topic)
    }

    async fn execute(&mut self, admin: &Admin, choice: UploadsChoice) {
        let (lost, from) = (Lost::Partition(&self.topic, self.partition), self.plan.node_id);
        self.is_in_doubt = true;
        let outcome = recover(admin, lost, from, choice, &self.found).await;
        self.is_rejected = outcome.as_ref().is_err_and(|it| it.code() == Code::InvalidArgument);
        self.is_in_doubt = outcome.is_err() && !self.is_rejected;
        match outcome {
            Ok(found) => {
                // The copy may have changed since the plan.
                self.plan = plan_from(&found, from).unwrap_or(&self.plan).clone();
                (self.is_recovered, self.found) = (true, found);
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
        let message = format!("--from: node {from} is not a live node of the cluster");
        return Err(Failure::usage(message));
    }
    let candidates = async || {
        let request =
            v1::ListRecoveryCandidatesRequest { topic: topic.clone().unwrap_or_default() };
        let listing = admin.call(RetryMode::Always, request);
        session.with_timeout("looking for partitions to recover", listing).await
    };
    let mut recoveries = loop {
        let recoveries = plan(admin, candidates().await?.candidates, from, choice).await?;
        let have_all_responded = recoveries.iter().all(|it| silent_nodes(&it.found).is_empty());
        if have_all_responded || env::now() >= silent_until {
            break recoveries;
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    };
    if let Some(loss) = describe(&recoveries) {
        if dry_run {
            notice(&format!("without --dry-run, this {loss}"));
        } else {
            session.confirm(&loss)?;
            tokio::select! {
                () = execute(admin, &mut recoveries, choice) => {}
                () = loss_of_metadata(session, admin) => {
                    let unfinished = recoveries.iter_mut().filter(|it| it.error.is_none() && !it.is_recovered);
                    unfinished.for_each(|it| it.error = Some("the metadata group has lost its leader".into()));
                }
            }
        }
    }
    let unlisted = settle(&mut recoveries, candidates).await?;
    let silent = Vec::from_iter(cluster.nodes.iter().filter(|it| !it.alive).map(|it| it.id));
    if recoveries.is_empty() && !silent.is_empty() {
        notice(&format!(
            "warning: node {} does not respond, so its copies were not compared",
            list(&silent)
        ));
    }
    let data = Value::from_iter(recoveries.iter().map(Recovery::to_json));
    output::show(session.format(), &data, |_| recovery_table(&recoveries, unlisted))?;
    let failed = recoveries.iter().filter(|it| it.error.is_some()).count();
    if failed + unlisted > 0 {
        let hint = match unlisted {
            0 => "the table says why; the command is safe to repeat",
            _ => "repeat the command as a user who may see all topics",
        };
        let message = format!("cannot recover {}", count(failed + unlisted, "partition"));
        return Err(Failure::error(message).hint(hint));
    }
    let recovered = || recoveries.iter().filter(|it| it.is_recovered);
    if recovered().any(|it| it.plan.conflict_offset.is_some()) {
        notice(LOST_EVENTS_HINT);
    }
    let wait = "'cluster health --wait' returns once every partition has all its replicas";
    match recovered().map(|it| silent_nodes(&it.found).len()).max() {
        None => {}
        Some(0) if cluster.nodes.iter().all(|node| node.alive) => notice(wait),
        Some(_) => notice(&format!("replace the lost nodes; {wait}")),
    }
    Ok(())
}

/// Waits a little for elections, and drops the failures of partitions that have a leader by then.
/// Returns how many partitions that the user may not see need a recovery.
async fn settle(
    recoveries: &mut Vec<Recovery>,
    candidates: impl AsyncFn() -> Result<Candidates, Failure>,
) -> Result<usize, Failure> {
    let (listed, deadline) = (recoveries.len(), env::now() + LEADER_WAIT);
    let unlisted = loop {
        let Candidates { candidates, hidden_partitions } = candidates().await?;
        let lost = candidates.iter().filter(|it| !it.needs_conflict);
        let lost = BTreeSet::from_iter(lost.map(|it| (&it.topic, it.partition)));
        let is_lost = |it: &Recovery| lost.contains(&(&it.topic, it.partition));
        recoveries.retain(|it| {
            it.error.is_none() || it.is_in_doubt || it.plan.conflict_offset.is_some() || is_lost(it)
        });
        let may_change = |it: &Recovery| it.is_rejected || (it.is_recovered && is_lost(it));
        if (hidden_partitions == 0 && !recoveries.iter().any(may_change)) || env::now() >= deadline
        {
            let electing = recoveries.iter().filter(|it| it.is_recovered && is_lost(it));
            electing.for_each(|it| {
                notice(&format!("{}/{} is not available yet", it.topic, it.partition))
            });
            break hidden_partitions as usize;
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    };
    if let serving @ 1.. = listed - recoveries.len() {
        notice(&format!(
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
    let choice = UploadsChoice::Unspecified;
    let found = match list_copies(admin, Lost::Metadata, choice).await {
        Err(failure) if has_leader => {
            notice(&format!("warning: conflicts were not checked: {}", failure.message()));
            return Ok(false);
        }
        found => found.map_err(|failure| failure.context("the metadata group has no leader"))?,
    };
    if has_leader && !is_in_conflict(&found) {
        return Ok(false);
    }
    if !found.rejection.is_empty() {
        // It is electing a leader, or another run of this command has just recovered it.
        return require_metadata(session, admin).await.map(|()| silent_nodes(&found).is_empty());
    }
    let Some(plan) = plan_from(&found, found.chosen_node_id) else {
        return Err(leaderless_metadata());
    };
    let loss = describe_recovery(Lost::Metadata, plan.node_id, &found);
    if dry_run {
        let problem = match has_leader {
            true => Failure::error("nothing was done: the replicas of the metadata conflict"),
            false => leaderless_metadata(),
        };
        return Err(problem.hint(format!("without --dry-run, this first {loss}")));
    }
    session.confirm(&loss)?;
    recover_and_report(admin, Lost::Metadata, plan.node_id, choice, &found, "").await?;
    plan.warnings.iter().for_each(|warning| notice(&format!("the recovery {warning}")));
    Ok(true)
}

async fn plan(
    admin: &Admin,
    candidates: Vec<RecoveryCandidate>,
    from: Option<u64>,
    choice: UploadsChoice,
) -> Result<Vec<Recovery>, Failure> {
    let plans = stream::iter(candidates).map(|candidate| async move {
        let RecoveryCandidate { topic, partition, needs_conflict } = candidate;
        let found = list_copies(admin, Lost::Partition(&topic, partition), choice).await?;
        let is_needed = !needs_conflict || is_in_conflict(&found);
        Ok(Vec::from_iter(is_needed.then(|| Recovery::new(topic, partition, found, from))))
    });
    plans.buffered(CONCURRENT_REQUESTS_MAX).try_concat().await
}

async fn execute(admin: &Admin, recoveries: &mut [Recovery], choice: UploadsChoice) {
    // Coordinators come last, because they write to the other partitions as soon as they start.
    for is_coordinator in [false, true] {
        let is_due =
            |it: &&mut Recovery| it.error.is_none() && it.is_coordinator() == is_coordinator;
        let due = stream::iter(recoveries.iter_mut().filter(is_due));
        due.for_each_concurrent(CONCURRENT_REQUESTS_MAX, |it| it.execute(admin, choice)).await;
    }
}

/// Returns the confirmation prompt, or `None` if there is nothing to do.
fn describe(recoveries: &[Recovery]) -> Option<String> {
    let planned = || recoveries.iter().filter(|it| it.error.is_none());
    let topics: Vec<&str> = planned().map(|it| it.topic.as_str()).collect();
    let silent: BTreeSet<u64> = planned().flat_map(|it| silent_nodes(&it.found)).copied().collect();
    let clause = |applies: fn(&RecoveryPlan) -> bool, before: &str, after: &str| match planned()
        .filter(|it| applies(&it.plan))
        .count()
    {
        0 => String::new(),
        count => format!("{before} {count}{after}"),
    };
    let empty = clause(|it| it.end_offset == 0, ", which is empty for", " of them");
    let mut uploads = clause(|it| it.continues_uploads, ", with the object store for", "");
    let has_only_caveat = |it: &RecoveryPlan| !it.caveat.is_empty() && it.warnings.is_empty();
    let caveat = clause(has_only_caveat, ";", " of them may lack acknowledged events");
    let mut described =
        planned().filter(|it| !it.plan.warnings.is_empty() || it.alternative().is_some());
    for recovery @ Recovery { topic, partition, plan, .. } in described.by_ref().take(DESCRIBED_MAX)
    {
        uploads.extend(plan.warnings.iter().map(|it| format!("; {topic}/{partition} {it}")));
        uploads.extend(recovery.alternative().map(|it| format!(" ({it})")));
    }
    if let more @ 1.. = described.count() {
        uploads += &format!("; --dry-run lists what {} may lose", count(more, "more partition"));
    }
    (!topics.is_empty()).then(|| {
        format!(
            "resets {} to the best surviving copy{empty}{uploads}{caveat}{}",
            count(topics.len(), "partition"),
            describe_loss(&Vec::from_iter(silent), &topics)
        )
    })
}

fn recovery_table(recoveries: &[Recovery], unlisted: usize) -> String {
    if recoveries.is_empty() && unlisted == 0 {
        return "found no partition without a leader or in conflict\n".to_owned();
    }
    let rows = recoveries.iter().map(|it| {
        let done = if it.is_recovered { "recovered" } else { "planned" };
        let source = if it.plan.continues_uploads { " from the object store" } else { "" };
        let mut state = vec![it.error.clone().unwrap_or_else(|| format!("{done}{source}"))];
        state.extend(it.found.uploaded.iter().map(describe_uploaded));
        if it.error.is_none() || it.is_in_doubt {
            state.extend(non_empty(&it.plan.caveat).map(str::to_owned));
            state.extend(it.plan.warnings.iter().cloned().chain(it.alternative()));
            let unknown = non_empty(&it.found.store_error);
            state.extend(unknown.map(|error| format!("the object store was not checked: {error}")));
        }
        let (from, end) = it.choice();
        [it.topic.clone(), it.partition.to_string(), or_dash(from), or_dash(end), state.join("; ")]
    });
    table(&["topic", "partition", "from node", "end offset", "state"], rows)
}
