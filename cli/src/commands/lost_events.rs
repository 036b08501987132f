//! `cluster lost-events`: lists the copies that were set aside, and prints the events that their
//! partitions lack, in the form that `produce` accepts.

mod merge;

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::ops::Range;
use std::time::Duration;

use futures::{StreamExt, stream};
use highwater_client::recovery::{SetAsideCopy, ranges};
use highwater_client::{Admin, escape, reason};
use serde_json::{Value, json};

use self::merge::{MergedCopies, Source};
use super::Session;
use super::nodes::not_a_member;
use super::recover::view::non_empty;
use crate::args::LostEvents;
use crate::failure::{Exit, Failure};
use crate::output::{self, count, list, notice, quiet_on_broken_pipe, table};
use crate::views::RecordView;

const CONCURRENT_COMPARISONS_MAX: usize = 16;
const FORGOTTEN_TOPICS_HINT: &str = "'broker-cli cluster lost-events' lists all copies; name a topic that the cluster no longer knows by its ID";

/// After this long, the command says what it is waiting for.
const SLOW_LISTING: Duration = Duration::from_secs(10);

fn to_json(it: &SetAsideCopy) -> Value {
    json!({
        "topic": non_empty(&it.topic), "topic_id": it.topic_id, "partition": it.partition,
        "node": it.node_id, "directory": it.directory, "error": non_empty(&it.error),
        "lost_offset": it.lost_offset, "end_offset": it.end_offset,
        "gaps": ranges(&it.gaps), "has_unknown_gaps": it.has_unknown_gaps,
    })
}

pub(crate) async fn run(session: &Session, args: LostEvents) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    // It grows with the data, so the session's timeout does not apply.
    let mut listing =
        std::pin::pin!(admin.set_aside_copies(args.topic.as_deref().unwrap_or_default()));
    let listed = match tokio::time::timeout(SLOW_LISTING, &mut listing).await {
        Ok(listed) => listed,
        Err(_) => {
            notice("waiting for the nodes to read their copies; stop a node whose disk hangs");
            listing.await
        }
    };
    let listed = listed.map_err(|error| Failure::from(error).context("listing the copies"))?;
    let is_selected = |copy: &SetAsideCopy| {
        args.partition.is_none_or(|partition| partition == copy.partition || !is_identified(copy))
            && args.node.is_none_or(|node| node == copy.node_id)
            && args.directory.as_ref().is_none_or(|directory| *directory == copy.directory)
    };
    let mut copies: Vec<SetAsideCopy> = listed.copies.into_iter().filter(is_selected).collect();
    copies.sort_by(|a, b| (name(a), a.partition).cmp(&(name(b), b.partition)));
    // It may be the wanted one, so it is reported, but used only if `--directory` names it.
    let is_doubtful = |copy: &SetAsideCopy| {
        args.topic.is_some() && args.directory.is_none() && !is_identified(copy)
    };
    for copy in copies.iter_mut().filter(|copy| is_doubtful(copy) && copy.error.is_empty()) {
        "its topic is unknown, because it is damaged".clone_into(&mut copy.error);
    }
    let must_compare = args.offset.is_none() && !args.discard_events;
    let readable = copies.iter_mut().filter(|copy| must_compare && copy.error.is_empty());
    let compare =
        async |copy: &mut SetAsideCopy| match admin.compare_set_aside(copy, args.delete).await {
            Ok(compared) => *copy = compared,
            Err(error) => copy.error = error.to_string(),
        };
    stream::iter(readable).for_each_concurrent(CONCURRENT_COMPARISONS_MAX, compare).await;
    let mut node_errors = listed.node_errors;
    node_errors.retain(|failed, _| args.node.is_none_or(|node| node == *failed));
    if let Some(node) = args.node.filter(|_| args.delete) {
        let is_all = args.topic.is_none() && args.directory.is_none();
        if is_all && args.discard_events {
            return delete(session, &admin, node, None, args.dry_run).await;
        }
        check_listed(&node_errors)?;
        copies.retain(|copy| !is_doubtful(copy));
        if !args.discard_events {
            check_nothing_is_lost(node, &copies)?;
        }
        // A replica that conflicts with its partition is listed before it is set aside.
        copies.retain(|copy| args.directory.is_some() || copy.directory.starts_with("set-aside/"));
        return delete(session, &admin, node, Some(&copies), args.dry_run).await;
    }
    // What can be read is printed, but only a complete search succeeds or finds nothing.
    let is_required = |copy: &&SetAsideCopy| args.offset.is_none() || is_doubtful(copy);
    let required = || copies.iter().filter(is_required);
    let remedy = "this one is listed once its node can read its files";
    let search = check_listed(&node_errors)
        .and_then(|()| check_readable(required(), remedy))
        .and_then(|()| check_intact(required().filter(|copy| may_have_lost_events(copy))));
    if copies.is_empty() && search.is_ok() {
        check_selection(session, &admin, &args).await?;
    }
    if args.partition.is_none() {
        let views = Value::from_iter(copies.iter().map(to_json));
        output::show(session.format(), &views, |_| copy_table(&copies, search.is_ok()))?;
        if copies.is_empty() && args.topic.is_some() {
            notice(&format!("note: {FORGOTTEN_TOPICS_HINT}"));
        }
        return search;
    }
    copies.retain(|copy| copy.error.is_empty() || !is_required(&copy));
    match choose(&copies, args.offset) {
        Ok(sources) => print_events(&admin, &sources).await.and(search),
        Err(failure) => search.and(Err(failure)),
    }
}

/// Fails if nothing was found because the node or the topic is unknown.
async fn check_selection(
    session: &Session,
    admin: &Admin,
    args: &LostEvents,
) -> Result<(), Failure> {
    if let Some(node) = args.node {
        let cluster = session.with_timeout("listing nodes", admin.cluster_info()).await?;
        cluster.nodes.iter().find(|it| it.id == node).ok_or_else(|| not_a_member(node))?;
    }
    let Some(topic) = &args.topic else { return Ok(()) };
    let found = session.with_timeout("looking up the topic", admin.get_topic(topic)).await;
    found.map(drop).map_err(|failure| failure.hint_if(reason::UNKNOWN_TOPIC, FORGOTTEN_TOPICS_HINT))
}

fn may_have_lost_events(copy: &SetAsideCopy) -> bool {
    copy.has_unknown_gaps || !lost_ranges(copy).is_empty()
}

/// Fails if damage hides the end of a copy.
fn check_intact<'a>(copies: impl IntoIterator<Item = &'a SetAsideCopy>) -> Result<(), Failure> {
    let Some(copy) = copies.into_iter().find(|copy| copy.end_offset.is_none()) else {
        return Ok(());
    };
    let location = location(copy);
    Err(Failure::error(format!("{location} is damaged, so some of its events may be missing")))
}

fn is_identified(copy: &SetAsideCopy) -> bool {
    !copy.topic_id.is_empty()
}

/// Fails if a node did not list its copies, since it may have any.
fn check_listed(node_errors: &BTreeMap<u64, String>) -> Result<(), Failure> {
    if node_errors.is_empty() {
        return Ok(());
    }
    let causes = Vec::from_iter(node_errors.values().cloned()).join("; ");
    Err(Failure::error(format!("not all copies could be listed: {causes}"))
        .hint("start or repair those nodes, give them up with 'cluster remove-node', or select another with --node"))
}

/// Health names `--delete` as a remedy, so `--yes` alone must not destroy the last copy of an event.
fn check_nothing_is_lost(node: u64, copies: &[SetAsideCopy]) -> Result<(), Failure> {
    check_readable(copies, "--discard-events deletes it unread")?;
    let unique = copies.iter().filter(|copy| may_have_lost_events(copy));
    let unique = Vec::from_iter(unique.map(|it| &it.directory));
    if unique.is_empty() {
        return Ok(());
    }
    let message =
        format!("node {node} may have the only copy of some events, in {}", list(&unique));
    Err(Failure::error(message).hint(
        "'broker-cli cluster lost-events TOPIC -p PARTITION' prints those that are not damaged; add \
         --discard-events once you no longer need them",
    ))
}

/// Fails if a copy could not be read, since it may have any events.
fn check_readable<'a>(
    copies: impl IntoIterator<Item = &'a SetAsideCopy>,
    remedy: &str,
) -> Result<(), Failure> {
    let Some(copy) = copies.into_iter().find(|it| !it.error.is_empty()) else { return Ok(()) };
    let message = format!("cannot read {}: {}", location(copy), copy.error);
    Err(Failure::error(message).hint(format!("--directory selects one copy, and {remedy}")))
}

/// Deletes the `selected` copies of a node, or else all that it has set aside by then.
async fn delete(
    session: &Session,
    admin: &Admin,
    node: u64,
    selected: Option<&[SetAsideCopy]>,
    is_dry_run: bool,
) -> Result<(), Failure> {
    let what = match selected {
        Some([]) => return Err(Failure::new(Exit::NotFound, "found no such copy")),
        Some(copies) => list(&Vec::from_iter(copies.iter().map(|it| &it.directory))),
        None => "all that is set aside".to_owned(),
    };
    let loss = format!("deletes {what} on node {node}");
    if is_dry_run {
        return session.preview(&loss);
    }
    session.confirm(&loss)?;
    let directories = selected.unwrap_or_default().iter().map(|it| it.directory.clone());
    let deleted = admin.delete_set_aside(node, directories.collect()).await;
    let deleted = deleted.map_err(|error| Failure::from(error).context("deleting the copies"))?;
    output::show(session.format(), &json!({"node": node, "deleted": deleted}), |_| {
        format!("deleted {} on node {node}\n", count(deleted, "replica"))
    })
}

/// Returns the offsets at which the partition may lack a copy's events, in order.
fn lost_ranges(copy: &SetAsideCopy) -> Vec<Range<i64>> {
    let rest = copy.lost_offset.map(|start| start..i64::MAX);
    let limit = copy.lost_offset.unwrap_or(i64::MAX);
    let gaps = copy.gaps.iter().map(|gap| gap.start..gap.end.min(limit));
    gaps.filter(|gap| !gap.is_empty()).chain(rest).collect()
}

fn describe_range(copy: &SetAsideCopy, Range { start, end }: &Range<i64>) -> String {
    match copy.end_offset.unwrap_or(i64::MAX).min(*end) {
        i64::MAX => format!("from {start}"),
        end => format!("{start} to {}", end - 1),
    }
}

/// Returns the topic's name, or its ID if the cluster no longer knows it.
fn name(copy: &SetAsideCopy) -> &str {
    non_empty(&copy.topic).unwrap_or(&copy.topic_id)
}

fn copy_table(copies: &[SetAsideCopy], is_complete: bool) -> String {
    if copies.is_empty() {
        return if is_complete { "found no copy that was set aside\n" } else { "" }.to_owned();
    }
    let rows = copies.iter().map(|copy| {
        let ranges = Vec::from_iter(lost_ranges(copy).iter().map(|it| describe_range(copy, it)));
        let lost = match (ranges.is_empty(), copy.end_offset) {
            (false, None) if copy.has_unknown_gaps => {
                format!("{}, and any that the copy's damage hides", ranges.join(", "))
            }
            (false, _) if copy.has_unknown_gaps => format!("{}, and any gaps", ranges.join(", ")),
            (false, _) => ranges.join(", "),
            (true, None) if copy.has_unknown_gaps => "unknown: the copy is damaged".to_owned(),
            (true, _) if copy.has_unknown_gaps => "unknown: gaps are not recorded".to_owned(),
            (true, Some(_)) => "none".to_owned(),
            (true, None) => "none known: the copy is damaged".to_owned(),
        };
        let lost = non_empty(&copy.error).map_or(lost, |error| format!("unknown: {error}"));
        let (partition, node) = (copy.partition.to_string(), copy.node_id.to_string());
        [name(copy).to_owned(), partition, node, copy.directory.clone(), lost]
    });
    table(&["topic", "partition", "node", "directory", "lost offsets"], rows)
}

/// Returns the copies to read among those of one partition, each with the offsets to read.
fn choose(copies: &[SetAsideCopy], offset: Option<i64>) -> Result<Vec<Source<'_>>, Failure> {
    let source = |copy| Source {
        copy,
        wanted: offset.map_or_else(|| lost_ranges(copy), |it| Vec::from_iter(Some(it..i64::MAX))),
    };
    let sources = Vec::from_iter(copies.iter().map(source).filter(|it| !it.wanted.is_empty()));
    match (copies, &*sources) {
        ([], _) => {
            Err(Failure::new(Exit::NotFound, "found no such copy").hint(FORGOTTEN_TOPICS_HINT))
        }
        (_, []) => {
            let message = "no copy is known to have events that the partition lacks";
            let hint = format!("--offset prints a copy from any offset; {FORGOTTEN_TOPICS_HINT}");
            Err(Failure::new(Exit::NotFound, message).hint(hint))
        }
        _ => Ok(sources),
    }
}

fn location(copy: &SetAsideCopy) -> String {
    format!("{} on node {}", copy.directory, copy.node_id)
}

async fn print_events(admin: &Admin, sources: &[Source<'_>]) -> Result<(), Failure> {
    let mut out = BufWriter::new(io::stdout());
    let mut merged = MergedCopies::new(admin, sources);
    let mut printed = 0_u64;
    while let Some(event) = merged.next().await {
        let json = serde_json::to_string(&RecordView::from(&event)).map_err(io::Error::from)?;
        quiet_on_broken_pipe(writeln!(out, "{}", escape::line(&json)))?;
        printed += 1;
    }
    quiet_on_broken_pipe(out.flush())?;
    let locations = Vec::from_iter(sources.iter().map(|source| location(source.copy)));
    notice(&format!("printed {} of {}", count(printed, "event"), list(&locations)));
    merged.finish()?;
    check_intact(sources.iter().map(|source| source.copy))
}
