//! Prints a group's copies and the broker's plans, as JSON and as a table.

use highwater_client::escape;
use highwater_client::recovery::{Copies, RecoveryPlan, UploadedCopy, ranges};
use serde_json::{Value, json};

use super::{is_in_conflict, replicas, silent_nodes};
use crate::commands::Session;
use crate::failure::Failure;
use crate::output::{self, human_bytes, list, table};

/// Adds to an object those `optional` keys whose values are not null, false or empty.
pub(super) fn with(mut object: Value, optional: impl IntoIterator<Item = Value>) -> Value {
    let blanks = [Value::Null, json!(false), json!(""), json!([])];
    for (key, value) in optional.into_iter().flat_map(|it| it.as_object().cloned()).flatten() {
        if !blanks.contains(&value) {
            object[key] = value;
        }
    }
    object
}

/// Returns `None` for the broker's empty text, which JSON shows as null.
pub(in crate::commands) fn non_empty(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

/// What the object store has of a partition.
pub(super) fn store_keys(found: &Copies) -> Value {
    let uploaded = found.uploaded.map(|it| {
        json!({
            "start_offset": it.start_offset, "end_offset": it.end_offset,
            "bytes": it.bytes, "leader_epoch": it.leader_epoch,
        })
    });
    json!({"uploaded": uploaded, "store_error": found.store_error})
}

/// What a salvage or a conflict gives up.
pub(super) fn loss_keys(plan: &RecoveryPlan) -> Value {
    json!({
        "salvage": plan.is_salvage,
        "lost_offsets": ranges(&plan.lost), "withheld_offsets": ranges(&plan.withheld),
        "conflict_offset": plan.conflict_offset, "serving": plan.is_serving,
    })
}

pub(super) fn describe_uploaded(copy: &UploadedCopy) -> String {
    let UploadedCopy { start_offset, end_offset, bytes, .. } = *copy;
    if start_offset == end_offset {
        return format!("the object store has no events, and ends at offset {end_offset}");
    }
    let (last, size) = (end_offset - 1, human_bytes(bytes));
    format!("the object store has offsets {start_offset} to {last} ({size})")
}

pub(super) fn show(session: &Session, mut found: Copies) -> Result<(), Failure> {
    // The others only continue from their copies.
    found.plans.retain(|plan| found.uploaded.is_some() || !plan.warnings.is_empty());
    let copies = Value::from_iter(replicas(&found).iter().map(|it| {
        json!({
            "node": it.node_id, "leader_epoch": it.leader_epoch, "last_index": it.last_index,
            "end_offset": it.end_offset, "set_aside": it.is_set_aside, "damage": it.damage,
        })
    }));
    let plans = Value::from_iter(found.plans.iter().map(|it| {
        let plan = json!({
            "node": it.node_id, "end_offset": it.end_offset, "warnings": it.warnings,
            "continues_uploads": it.continues_uploads, "error": non_empty(&it.obstacle),
        });
        with(plan, [loss_keys(it)])
    }));
    let unknown = Value::from_iter(found.unknown_uploads.iter().map(|it| {
        json!({"topic": non_empty(&it.topic), "topic_id": it.topic_id, "partitions": it.partitions})
    }));
    let optional = [store_keys(&found), json!({"plans": plans, "unknown_uploads": unknown})];
    let data = with(json!({"copies": copies, "silent_nodes": silent_nodes(&found)}), optional);
    output::show(session.format(), &data, |_| copy_table(&found) + &notes(&found))
}

fn copy_table(found: &Copies) -> String {
    let rows = replicas(found).iter().map(|copy| {
        let state = match non_empty(&copy.damage) {
            Some(damage) => damage,
            None if !copy.is_set_aside => "in place",
            None if is_in_conflict(found) => "in conflict, or set aside",
            None => "set aside",
        };
        let [node, epoch, index] =
            [copy.node_id, copy.leader_epoch, copy.last_index].map(|it| it.to_string());
        [node, epoch, index, copy.end_offset.to_string(), state.to_owned()]
    });
    let uploaded = found.uploaded.iter().map(|copy| {
        let (epoch, end) = (copy.leader_epoch.to_string(), copy.end_offset.to_string());
        ["store".to_owned(), epoch, "-".to_owned(), end, describe_uploaded(copy)]
    });
    table(&["node", "leader epoch", "last index", "end offset", "state"], rows.chain(uploaded))
}

/// Describes what the table does not show.
fn notes(found: &Copies) -> String {
    let mut notes = Vec::new();
    if replicas(found).is_empty() {
        notes.push("no node that responded has a copy".to_owned());
    }
    if let Some(error) = non_empty(&found.store_error) {
        notes.push(format!("what the object store has is unknown: {error}"));
    }
    for plan in &found.plans {
        let effects = match non_empty(&plan.obstacle) {
            Some(obstacle) => vec![format!("fails: {obstacle}")],
            None => effects(plan),
        };
        notes
            .extend(effects.iter().map(|it| format!("a recovery from node {} {it}", plan.node_id)));
    }
    for unknown in &found.unknown_uploads {
        let name = non_empty(&unknown.topic).map_or_else(String::new, |name| format!("'{name}', "));
        notes.push(format!(
            "the metadata lacks partition {} of topic {name}ID {}; save its uploaded events with 'topic restore' before you add partitions to that topic or delete it",
            list(&unknown.partitions),
            unknown.topic_id
        ));
    }
    if let silent @ [_, ..] = silent_nodes(found) {
        notes.push(format!("unavailable nodes whose copy may have more data: {}", list(silent)));
        notes.extend(non_empty(&found.rejection).map(|why| format!("a recovery fails: {why}")));
    }
    notes.iter().map(|note| format!("{}\n", escape::line(note))).collect()
}

/// Returns what a plan does besides continuing from its copy, as predicates.
pub(super) fn effects(plan: &RecoveryPlan) -> Vec<String> {
    let store = format!("continues from the object store, at offset {}", plan.end_offset);
    plan.continues_uploads.then_some(store).into_iter().chain(plan.warnings.clone()).collect()
}
