//! The `remote` subcommands, which diagnose tiered storage.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::escape;
use highwater_client::remote::{NodeCheck, PartitionScrub, RemoteStatus, TieredPartition};
use serde::Serialize;

use super::Session;
use crate::args::Remote;
use crate::failure::{Exit, Failure};
use crate::output::{self, human_bytes, human_duration_ms, list, or_dash, or_unknown, table};

/// The output of `remote status`.
#[derive(Serialize)]
struct StatusView {
    #[serde(flatten)]
    status: RemoteStatus,
    scrubs: Vec<PartitionScrub>,
}

pub(crate) async fn run(session: &Session, subcommand: Remote) -> Result<(), Failure> {
    match subcommand {
        Remote::List(arguments) => super::remote_list::run(session, arguments).await,
        Remote::RebuildManifest(arguments) => super::remote_rebuild::run(session, arguments).await,
        Remote::Check => {
            let admin = session.connect().await?.admin();
            // The client limits this call, which can take longer than the session's timeout.
            let checked = admin.check_remote().await;
            let nodes =
                checked.map_err(|error| Failure::from(error).context("checking the store"))?;
            output::show(session.format(), &nodes, |nodes| check_table(nodes))?;
            warn_once_each(&nodes);
            match nodes.iter().filter(|it| it.steps.iter().any(|step| step.error.is_some())).count()
            {
                0 => Ok(()),
                failed => {
                    let message = format!(
                        "the check failed on {failed} of {}",
                        output::count(nodes.len(), "node")
                    );
                    Err(Failure::new(Exit::Unhealthy, message))
                }
            }
        }
        Remote::TakeOver(args) => super::remote_owner::run(session, args).await,
        Remote::Status { topic } => {
            let admin = session.connect().await?.admin();
            let status = admin.remote_status(topic.as_deref());
            let status =
                session.with_timeout("reading the state of tiered storage", status).await?;
            let scrubs = admin.remote_scrubs(topic.as_deref());
            let scrubs = session.with_timeout("reading the last scrubs", scrubs).await?;
            output::show(session.format(), &StatusView { status, scrubs }, description)
        }
    }
}

fn warn_once_each(nodes: &[NodeCheck]) {
    let mut by_text: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    for node in nodes {
        node.warnings.iter().for_each(|text| by_text.entry(text).or_default().push(node.node));
    }
    for (text, ids) in by_text {
        output::notice(&format!("warning: node {}: {text}", list(&ids)));
    }
}

fn check_table(nodes: &[NodeCheck]) -> String {
    let rows = nodes.iter().flat_map(|node| {
        node.steps.iter().map(move |step| {
            [
                node.node.to_string(),
                or_dash(node.url.as_ref()),
                step.name.clone(),
                step.error.clone().unwrap_or_else(|| "ok".to_owned()),
            ]
        })
    });
    table(&["node", "store", "step", "result"], rows)
}

fn description(StatusView { status, scrubs }: &StatusView) -> String {
    let objects: BTreeMap<(&str, u32), &str> =
        scrubs.iter().map(|it| ((it.topic.as_str(), it.partition), it.state)).collect();
    let row = |it: &TieredPartition| {
        let pending = it.pending_start_offset.zip(it.pending_end_offset);
        [
            it.topic.clone(),
            it.partition.to_string(),
            or_unknown(it.log_start_offset),
            or_unknown(it.local_start_offset),
            or_unknown(pending.map(|(start, end)| end.saturating_sub(start).max(0))),
            or_unknown(it.local_bytes.map(human_bytes)),
            or_unknown(it.remote_bytes.map(human_bytes)),
            match it.pending_age_ms {
                Some(ms @ 1_000..) => {
                    format!("{}, due for {}", it.state, human_duration_ms(ms - ms % 1_000))
                }
                _ => it.state.to_owned(),
            },
            objects
                .get(&(it.topic.as_str(), it.partition))
                .copied()
                .unwrap_or("unknown")
                .to_owned(),
        ]
    };
    let store = status.url.as_ref().map(|url| format!("store {}\n\n", escape::line(url)));
    let mut text = store.unwrap_or_default();
    let headings = [
        "topic",
        "partition",
        "from",
        "local from",
        "pending",
        "local",
        "remote",
        "uploads",
        "objects",
    ];
    text += &match status.partitions.is_empty() {
        true => "no partition is tiered: see the topic setting remote.storage.enable\n".to_owned(),
        false => table(&headings, status.partitions.iter().map(row)),
    };
    let notes: String =
        notes(status, scrubs).iter().map(|it| format!("- {}\n", escape::line(it))).collect();
    if notes.is_empty() { text } else { format!("{text}\n{notes}") }
}

fn notes(status: &RemoteStatus, scrubs: &[PartitionScrub]) -> Vec<String> {
    let mut notes = Vec::new();
    notes
        .extend(status.unreachable_nodes.iter().map(|node| format!("node {node} did not respond")));
    notes.extend(status.problems.iter().map(|it| format!("node {}: {}", it.node, it.text)));
    // An outage fails every partition, so one example for each topic is enough.
    let mut reported = BTreeSet::new();
    for it in &status.partitions {
        let error = it.error.as_ref().filter(|_| reported.insert(&it.topic));
        notes.extend(error.map(|error| format!("{}/{}: {error}", it.topic, it.partition)));
    }
    for it in scrubs {
        let name = format!("{}/{}", it.topic, it.partition);
        notes.extend(it.description.as_ref().map(|damage| format!("{name}: {damage}")));
        let error = it.error.as_ref().filter(|_| reported.insert(&it.topic));
        notes.extend(error.map(|error| format!("{name} cannot be scrubbed: {error}")));
    }
    for (ids, what) in [
        (&status.deleted_topic_ids, "objects of deleted topics stay for remote.delete_after_ms"),
        (&status.unknown_topic_ids, "objects of unknown topics are never deleted"),
    ] {
        notes.extend((!ids.is_empty()).then(|| format!("{what}: {}", list(ids))));
    }
    notes
}
