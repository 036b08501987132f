//! `cluster recover`: restores a partition, or the metadata, from a surviving copy.
//!
//! The prompt states which copy is used, and what may be lost.

pub(super) mod all;
pub(super) mod resume;

use std::ops::Range;

use highwater_client::{
    Admin, AdminError, Code, Copies, Lost, RecoveryPlan, ReplicaCopy, UploadsChoice, escape,
};
use serde::Serialize;

use super::{RETRY_BACKOFF, Session};
use crate::failure::Failure;
use crate::output::{self, human_bytes, list, table};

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

/// The output of `cluster recover`.
#[derive(Debug, Serialize)]
struct CopiesView {
    copies: Vec<CopyView>,
    /// Nodes that held a copy but did not respond.
    silent_nodes: Vec<u64>,
    #[serde(flatten)]
    store: StoreView,
    /// What a recovery from each node does, if that is more than to continue from its copy.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    plans: Vec<PlanView>,
    /// For the metadata: the partitions in the store that it lacks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unknown_uploads: Vec<UnknownUploadsView>,
}

/// What the object store has of a partition. Empty unless it is tiered.
#[derive(Debug, Serialize)]
struct StoreView {
    #[serde(skip_serializing_if = "Option::is_none")]
    uploaded: Option<UploadedView>,
    /// Why that is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    store_error: Option<String>,
}

#[derive(Debug, Serialize)]
struct UploadedView {
    start_offset: i64,
    end_offset: i64,
    bytes: u64,
    leader_epoch: u64,
}

#[derive(Debug, Serialize)]
struct PlanView {
    node: u64,
    end_offset: i64,
    continues_uploads: bool,
    warnings: Vec<String>,
    error: Option<String>,
    #[serde(flatten)]
    loss: LossView,
}

/// What a salvage or a conflict gives up.
#[derive(Debug, Default, Serialize)]
struct LossView {
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    salvage: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    lost_offsets: Vec<Range<i64>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    withheld_offsets: Vec<Range<i64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    conflict_offset: Option<i64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    serving: bool,
}

impl From<&RecoveryPlan> for LossView {
    fn from(plan: &RecoveryPlan) -> Self {
        Self {
            salvage: plan.is_salvage,
            lost_offsets: plan.lost.clone(),
            withheld_offsets: plan.withheld.clone(),
            conflict_offset: plan.conflict_offset,
            serving: plan.is_serving,
        }
    }
}

#[derive(Debug, Serialize)]
struct UnknownUploadsView {
    topic: Option<String>,
    topic_id: String,
    partitions: Vec<u32>,
}

impl StoreView {
    fn new(copies: &Copies) -> Self {
        let uploaded = copies.uploaded.as_ref().map(|copy| UploadedView {
            start_offset: copy.start_offset,
            end_offset: copy.end_offset,
            bytes: copy.bytes,
            leader_epoch: copy.leader_epoch,
        });
        Self { uploaded, store_error: copies.store_error.clone() }
    }
}

impl UploadedView {
    fn describe(&self) -> String {
        let Self { start_offset, end_offset, bytes, .. } = *self;
        if start_offset == end_offset {
            return format!("the object store has no events, and ends at offset {end_offset}");
        }
        let (last, size) = (end_offset - 1, human_bytes(bytes));
        format!("the object store has offsets {start_offset} to {last} ({size})")
    }
}

#[derive(Debug, Serialize)]
struct CopyView {
    node: u64,
    leader_epoch: u64,
    last_index: u64,
    end_offset: i64,
    set_aside: bool,
    damage: String,
}

impl From<Copies> for CopiesView {
    fn from(copies: Copies) -> Self {
        let copy = |copy: ReplicaCopy| CopyView {
            node: copy.node,
            leader_epoch: copy.leader_epoch,
            last_index: copy.last_index,
            end_offset: copy.end_offset,
            set_aside: copy.is_set_aside,
            damage: copy.damage,
        };
        let store = StoreView::new(&copies);
        let is_notable =
            |plan: &RecoveryPlan| store.uploaded.is_some() || !plan.warnings.is_empty();
        let plans = copies.plans.into_iter().filter(is_notable).map(|plan| PlanView {
            loss: LossView::from(&plan),
            node: plan.node,
            end_offset: plan.end_offset,
            continues_uploads: plan.continues_uploads,
            warnings: plan.warnings,
            error: plan.obstacle,
        });
        let unknown = copies.unknown_uploads.into_iter().map(|unknown| UnknownUploadsView {
            topic: unknown.topic,
            topic_id: unknown.topic_id,
            partitions: unknown.partitions,
        });
        Self {
            copies: copies.copies.into_iter().map(copy).collect(),
            silent_nodes: copies.silent_nodes,
            plans: plans.collect(),
            unknown_uploads: unknown.collect(),
            store,
        }
    }
}

pub(crate) fn uploads_choice(abandons: bool, prefers: bool) -> UploadsChoice {
    match (abandons, prefers) {
        (true, _) => UploadsChoice::Abandon,
        (false, true) => UploadsChoice::Prefer,
        (false, false) => UploadsChoice::Fail,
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
    let topics: Vec<&str> = lost.iter().map(|(topic, _)| *topic).collect();
    let (lost, name) = match lost {
        Some((topic, partition)) => {
            (Lost::Partition(topic, partition), format!("partition {partition} of '{topic}'"))
        }
        None => (Lost::Metadata, METADATA.to_owned()),
    };
    let admin = session.connect().await?.admin();
    if from.is_some() && !topics.is_empty() {
        all::require_metadata(session, &admin).await?;
    }
    let copies = tokio::select! {
        copies = list_copies(&admin, lost, choice) => copies,
        // A node that lacks the metadata cannot get it then, and would be waited for forever.
        failure = all::stalled_metadata(session, &admin), if !topics.is_empty() => return Err(failure),
    };
    let context = format!("looking for copies of {name}");
    let copies = copies.map_err(|error| Failure::from(error).context(&context))?;
    let Some(from) = from else { return show(session, copies.into()) };
    let loss = describe_recovery(&name, from, &copies, &topics);
    // There is nothing to confirm if the broker is going to refuse.
    if let Some(obstacle) = plan_from(&copies, from).and_then(|plan| plan.obstacle.as_ref()) {
        return Err(Failure::error(format!("cannot recover {name}: {obstacle}")));
    }
    if let Some(why) = &copies.rejection {
        return Err(Failure::usage(format!("cannot recover {name}: {why}")));
    }
    if is_dry_run {
        return session.preview(&loss);
    }
    session.confirm(&loss)?;
    let recovered = recover(&admin, lost, from, choice, &copies).await;
    let mut recovered =
        recovered.map_err(|error| Failure::from(error).context(&format!("recovering {name}")))?;
    recovered.plans.retain(|plan| plan.node == from);
    if topics.is_empty() {
        (recovered.unknown_uploads, recovered.store_error) =
            (copies.unknown_uploads, copies.store_error);
    }
    let source = match plan_from(&recovered, from).filter(|plan| plan.continues_uploads) {
        Some(plan) => format!("the object store, and continues at offset {}", plan.end_offset),
        None => format!("node {from}"),
    };
    let next = match topics.is_empty() {
        true => "'cluster recover --all' recovers the partitions",
        false => "'cluster health --wait' returns once it is fully replicated",
    };
    output::notice(&format!("{name} was recovered from {source}; {next}"));
    caveat(&recovered, from).iter().for_each(|caveat| output::notice(caveat));
    if topics.is_empty() {
        output::notice(PAUSED_CLEANUP);
    }
    if plan_from(&recovered, from).is_some_and(|plan| sets_events_aside(plan, lost)) {
        output::notice(LOST_EVENTS_HINT);
    }
    show(session, recovered.into())
}

/// Lists a group's copies, once no node is reading or recovering it. That grows with the data, so the
/// session's timeout does not apply.
async fn list_copies(
    admin: &Admin,
    lost: Lost<'_>,
    choice: UploadsChoice,
) -> Result<Copies, AdminError> {
    let mut reported = None;
    loop {
        let found = admin.recover_with(lost, None, choice).await?;
        if found.busy_nodes.is_empty() {
            return Ok(found);
        }
        if let Some(why) = found.rejection.as_ref().filter(|_| found.rejection != reported) {
            let name = match lost {
                Lost::Partition(topic, partition) => format!("{topic}/{partition}"),
                _ => METADATA.to_owned(),
            };
            output::notice(&format!("waiting for {name}: {why}"));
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
    match admin.recover_with(lost, Some(from), choice).await {
        Err(error) if error.code() != Code::InvalidArgument => {
            match list_copies(admin, lost, choice).await {
                Ok(found) if found.is_recovered_since(planned, from) => Ok(planned.clone()),
                _ => Err(error),
            }
        }
        outcome => outcome,
    }
}

/// Returns the confirmation prompt for a recovery of `name`, which belongs to `topics`.
fn describe_recovery(name: &str, from: u64, copies: &Copies, topics: &[&str]) -> String {
    describe_choice(name, from, copies)
        + &caveat(copies, from).map_or_else(String::new, |caveat| format!("; {caveat}"))
        + &describe_plan(copies, from)
        + &describe_loss(&copies.silent_nodes, topics)
}

fn plan_from(copies: &Copies, node: u64) -> Option<&RecoveryPlan> {
    copies.plans.iter().find(|plan| plan.node == node)
}

/// Whether intact events may remain only in copies that are set aside.
fn sets_events_aside(plan: &RecoveryPlan, lost: Lost<'_>) -> bool {
    plan.conflict_offset.is_some() || (plan.is_salvage && matches!(lost, Lost::Metadata))
}

fn is_in_conflict(copies: &Copies) -> bool {
    copies.plans.iter().any(|plan| plan.conflict_offset.is_some())
}

/// Continues the confirmation prompt with what the broker's plan keeps and gives up.
fn describe_plan(copies: &Copies, from: u64) -> String {
    let mut text = String::new();
    if let Some(plan) = plan_from(copies, from) {
        if plan.continues_uploads {
            let end = plan.end_offset;
            text += &format!("; it continues from the object store, at offset {end}");
        }
        text.extend(plan.warnings.iter().map(|warning| format!("; it {warning}")));
    }
    let unknown = copies.unknown_uploads.iter();
    let unknown: Vec<&String> =
        unknown.map(|it| it.topic.as_ref().unwrap_or(&it.topic_id)).collect();
    if !unknown.is_empty() {
        text += &format!("; the metadata lacks tiered partitions of {}", list(&unknown));
    }
    text
}

fn caveat(copies: &Copies, from: u64) -> Option<String> {
    plan_from(copies, from)?.caveat.clone()
}

/// Begins the confirmation prompt with the chosen copy.
fn describe_choice(name: &str, from: u64, copies: &Copies) -> String {
    let mut text = match plan_from(copies, from) {
        Some(plan) if plan.is_serving && !plan.continues_uploads => {
            format!("keeps the side of {name} that node {from} serves")
        }
        _ => format!("resets {name} to the copy on node {from}"),
    };
    if let Some(plan) = plan_from(copies, from).filter(|plan| !plan.more_complete_nodes.is_empty())
    {
        text += &format!(", although node {} has more data", list(&plan.more_complete_nodes));
    }
    text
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

fn show(session: &Session, copies: CopiesView) -> Result<(), Failure> {
    output::show(session.format(), &copies, |copies| {
        let is_in_conflict = copies.plans.iter().any(|plan| plan.loss.conflict_offset.is_some());
        let rows = copies.copies.iter().map(|copy| {
            [
                copy.node.to_string(),
                copy.leader_epoch.to_string(),
                copy.last_index.to_string(),
                copy.end_offset.to_string(),
                match (copy.set_aside, copy.damage.as_str()) {
                    (_, damage) if !damage.is_empty() => damage.to_owned(),
                    (true, _) if is_in_conflict => "in conflict, or set aside".to_owned(),
                    (true, _) => "set aside".to_owned(),
                    (false, _) => "in place".to_owned(),
                },
            ]
        });
        let uploaded = copies.store.uploaded.iter().map(|copy| {
            let (epoch, end) = (copy.leader_epoch.to_string(), copy.end_offset.to_string());
            ["store".to_owned(), epoch, "-".to_owned(), end, copy.describe()]
        });
        let headings = ["node", "leader epoch", "last index", "end offset", "state"];
        let mut text = table(&headings, rows.chain(uploaded));
        text.extend(notes(copies).iter().map(|note| format!("{}\n", escape::line(note))));
        if !copies.silent_nodes.is_empty() {
            let unresponsive = list(&copies.silent_nodes);
            text += &format!("unavailable nodes whose copy may have more data: {unresponsive}\n");
        }
        text
    })
}

/// Describes what the table does not show.
fn notes(copies: &CopiesView) -> Vec<String> {
    let mut notes = Vec::new();
    if copies.copies.is_empty() {
        notes.push("no node that responded has a copy".to_owned());
    }
    if let Some(error) = &copies.store.store_error {
        notes.push(format!("what the object store has is unknown: {error}"));
    }
    for PlanView { node, end_offset, continues_uploads, warnings, error, .. } in &copies.plans {
        if let Some(error) = error {
            notes.push(format!("a recovery from node {node} fails: {error}"));
            continue;
        }
        if *continues_uploads {
            notes.push(format!(
                "a recovery from node {node} continues from the object store, at offset {end_offset}"
            ));
        }
        notes.extend(warnings.iter().map(|it| format!("a recovery from node {node} {it}")));
    }
    for UnknownUploadsView { topic, topic_id, partitions } in &copies.unknown_uploads {
        let name = topic.as_ref().map_or_else(String::new, |name| format!("'{name}', "));
        notes.push(format!(
            "the metadata lacks partition {} of topic {name}ID {topic_id}; save its uploaded events with 'topic restore' before you add partitions to that topic or delete it",
            list(partitions)
        ));
    }
    notes
}
