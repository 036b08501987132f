//! `cluster recover`: restores a partition, or the metadata, from a surviving copy.
//!
//! The prompt states which copy is used, and what may be lost.

pub(super) mod all;
pub(super) mod resume;
pub(super) mod view;

use highwater_client::recovery::{
    Copies, Lost, RecoveryPlan, ReplicaCopy, UploadsChoice, may_span_recovery,
};
use highwater_client::{Admin, AdminError, Code};

use self::view::{effects, non_empty, show};
use super::{RETRY_BACKOFF, Session};
use crate::failure::Failure;
use crate::output::{list, notice};

const METADATA: &str = "the cluster's metadata";
const LOST_EVENTS_HINT: &str = "'broker-cli cluster lost-events' lists the copies that were set aside, and prints their events";

/// What the loss of an internal topic's last records means to applications.
const INTERNAL_LOSSES: [(&str, &str); 4] = [
    ("__consumer_offsets", "Groups may read events again"),
    ("__transactions", "Open transactions are aborted"),
    ("__schemas", "Schemas may have to be registered again"),
    (
        "__scheduled",
        "Schedules that were cancelled or published may be pending again; to review them before they are published, first restart the nodes with schedules.paused=true",
    ),
];

/// What follows a recovery of the metadata.
const PAUSED_CLEANUP: &str = "retention and compaction are paused, because the topics' settings may have reverted; check them, and then run 'broker-cli cluster recover --resume-cleanup'";

pub(crate) fn uploads_choice(abandons: bool, prefers: bool) -> UploadsChoice {
    match (abandons, prefers) {
        (true, _) => UploadsChoice::Abandon,
        (false, true) => UploadsChoice::Prefer,
        (false, false) => UploadsChoice::Unspecified,
    }
}

/// Lists the surviving copies, or recovers from the one on node `from`. `lost` is a topic and
/// partition, or `None` for the metadata.
pub(crate) async fn run(
    session: &Session,
    lost: Option<(&str, u32)>,
    from: Option<u64>,
    choice: UploadsChoice,
    is_dry_run: bool,
) -> Result<(), Failure> {
    let lost = lost.map_or(Lost::Metadata, |(topic, partition)| Lost::Partition(topic, partition));
    let (admin, name) = (session.connect().await?.admin(), name_of(lost));
    if from.is_some() && lost != Lost::Metadata {
        all::require_metadata(session, &admin).await?;
    }
    let found = list_copies(&admin, lost, choice).await?;
    let Some(from) = from else { return show(session, found) };
    // There is nothing to confirm if the broker is going to refuse.
    if let Some(obstacle) = plan_from(&found, from).and_then(|plan| non_empty(&plan.obstacle)) {
        return Err(Failure::error(format!("cannot recover {name}: {obstacle}")));
    }
    if let Some(why) = non_empty(&found.rejection) {
        return Err(Failure::usage(format!("cannot recover {name}: {why}")));
    }
    let loss = describe_recovery(lost, from, &found);
    if is_dry_run {
        return session.preview(&loss);
    }
    session.confirm(&loss)?;
    let next = match lost {
        Lost::Metadata => "; 'cluster recover --all' recovers the partitions",
        Lost::Partition(..) => "; 'cluster health --wait' returns once it is fully replicated",
    };
    let mut recovered = recover_and_report(&admin, lost, from, choice, &found, next).await?;
    recovered.plans.retain(|plan| plan.node_id == from);
    if lost == Lost::Metadata {
        (recovered.unknown_uploads, recovered.store_error) =
            (found.unknown_uploads, found.store_error);
    }
    show(session, recovered)
}

fn name_of(lost: Lost<'_>) -> String {
    match lost {
        Lost::Partition(topic, partition) => format!("partition {partition} of '{topic}'"),
        Lost::Metadata => METADATA.to_owned(),
    }
}

/// Lists a group's copies, once no node is reading or recovering it. That grows with the data, so the
/// session's timeout does not apply.
async fn list_copies(
    admin: &Admin,
    lost: Lost<'_>,
    choice: UploadsChoice,
) -> Result<Copies, Failure> {
    let (name, mut reported) = (name_of(lost), String::new());
    loop {
        let context =
            |error| Failure::from(error).context(&format!("looking for copies of {name}"));
        let found = admin.copies(lost, choice).await.map_err(context)?;
        if found.busy_node_ids.is_empty() {
            return Ok(found);
        }
        if found.rejection != reported {
            notice(&format!("waiting for {name}: {}", found.rejection));
        }
        reported = found.rejection;
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}

/// Recovers a group as `planned`. The rewrite of a large copy outlasts the request, so after an error
/// the copies show whether it has succeeded.
async fn recover(
    admin: &Admin,
    lost: Lost<'_>,
    from: u64,
    choice: UploadsChoice,
    planned: &Copies,
) -> Result<Copies, AdminError> {
    let epoch = replicas(planned).iter().map(|copy| copy.leader_epoch).max().unwrap_or(0);
    let is_recovered =
        |copy: &ReplicaCopy| copy.node_id == from && may_span_recovery(epoch, copy.leader_epoch);
    match admin.recover(lost, from, choice).await {
        Err(error) if error.code() != Code::InvalidArgument => {
            match list_copies(admin, lost, choice).await {
                Ok(found) if replicas(&found).iter().any(is_recovered) => Ok(planned.clone()),
                _ => Err(error),
            }
        }
        outcome => outcome,
    }
}

/// Like [`recover`], and says what was done. `next` continues its first sentence.
async fn recover_and_report(
    admin: &Admin,
    lost: Lost<'_>,
    from: u64,
    choice: UploadsChoice,
    planned: &Copies,
    next: &str,
) -> Result<Copies, Failure> {
    let (name, is_metadata) = (name_of(lost), lost == Lost::Metadata);
    let context = |error| Failure::from(error).context(&format!("recovering {name}"));
    let recovered = recover(admin, lost, from, choice, planned).await.map_err(context)?;
    let plan = plan_from(&recovered, from).cloned().unwrap_or_default();
    let source = match plan.continues_uploads {
        true => format!("the object store, and continues at offset {}", plan.end_offset),
        false => format!("node {from}"),
    };
    notice(&format!("{name} was recovered from {source}{next}"));
    // Intact events may remain only in the copies that are set aside.
    let sets_events_aside = plan.conflict_offset.is_some() || (plan.is_salvage && is_metadata);
    let hints =
        [is_metadata.then_some(PAUSED_CLEANUP), sets_events_aside.then_some(LOST_EVENTS_HINT)];
    non_empty(&plan.caveat).into_iter().chain(hints.into_iter().flatten()).for_each(notice);
    Ok(recovered)
}

fn replicas(found: &Copies) -> &[ReplicaCopy] {
    found.replicas.as_ref().map_or(&[], |it| &it.copies)
}

fn silent_nodes(found: &Copies) -> &[u64] {
    found.replicas.as_ref().map_or(&[], |it| &it.silent_node_ids)
}

fn plan_from(found: &Copies, node: u64) -> Option<&RecoveryPlan> {
    found.plans.iter().find(|plan| plan.node_id == node)
}

fn is_in_conflict(found: &Copies) -> bool {
    found.plans.iter().any(|plan| plan.conflict_offset.is_some())
}

/// Returns the confirmation prompt: the chosen copy, and what the broker's plan keeps and gives up.
fn describe_recovery(lost: Lost<'_>, from: u64, found: &Copies) -> String {
    let (name, plan) = (name_of(lost), plan_from(found, from).cloned().unwrap_or_default());
    let mut text = match plan.is_serving && !plan.continues_uploads {
        true => format!("keeps the side of {name} that node {from} serves"),
        false => format!("resets {name} to the copy on node {from}"),
    };
    if !plan.more_complete_node_ids.is_empty() {
        text += &format!(", although node {} has more data", list(&plan.more_complete_node_ids));
    }
    text.extend(non_empty(&plan.caveat).map(|caveat| format!("; {caveat}")));
    text.extend(effects(&plan).iter().map(|effect| format!("; it {effect}")));
    let unknown =
        found.unknown_uploads.iter().map(|it| non_empty(&it.topic).unwrap_or(&it.topic_id));
    if let unknown @ [_, ..] = &*Vec::from_iter(unknown) {
        text += &format!("; the metadata lacks tiered partitions of {}", list(unknown));
    }
    let topic = if let Lost::Partition(topic, _) = lost { topic } else { "" };
    text + &describe_loss(silent_nodes(found), &[topic])
}

/// Continues the confirmation prompt with what a recovery of `topics` may lose.
fn describe_loss(silent_nodes: &[u64], topics: &[&str]) -> String {
    let mut text = String::new();
    if !silent_nodes.is_empty() {
        let unresponsive = list(silent_nodes);
        text += &format!(
            "; acknowledged data that only node {unresponsive} had is lost. Keep those nodes stopped, or able to reach the others: if they run in isolation, they can accept events that are later lost"
        );
    }
    for (_, loss) in INTERNAL_LOSSES.iter().filter(|(topic, _)| topics.contains(topic)) {
        text += &format!(". {loss}");
    }
    text
}
