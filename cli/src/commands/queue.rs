//! The `queue` subcommands. `tables` formats their results.

mod tables;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;

use highwater_client::dead_letters::Letters;
use highwater_client::inspection::{Change, LossPreview};
use highwater_client::queue::{
    Browse, MessageFilter, MessageSelection, MessageState, NewQueue, Queue,
};
use highwater_client::views::queue::ChangedCountView;
use highwater_client::{Admin, Start, reason};
use serde_json::json;

use super::losses::{self, confirm_loss};
use super::offsets::{Bounds, report_future_time, report_open_transactions, warn_of_unknown_end};
use super::queue_update::QueueUpdate;
use super::{Session, dead_letters, report};
use crate::args::{self, MessageArgs};
use crate::env;
use crate::failure::{Exit, Failure};
use crate::output::{self, Format, notice};
use crate::position::Position;
use crate::views::{self, BlockingView, QueueDescriptionView, QueueListView, QueueView, SeekView};

/// The most messages that brokers list in one page.
const PAGE_MESSAGES_MAX: u32 = 1_000;

pub(crate) async fn run(session: &Session, subcommand: args::Queue) -> Result<(), Failure> {
    use args::Queue as Command;
    match subcommand {
        Command::Create { name, topic, from, if_not_exists, settings } => {
            let settings = settings.into_pairs()?;
            let has = |key, value| settings.iter().any(|it| it.0 == key && it.1 == value);
            let deletes_events = has("retention", "acknowledged");
            let from = from.start()?;
            report_future_time(from);
            if let Start::Offset(_) = from {
                let admin = session.connect().await?.admin();
                Bounds::check(session, &admin, &topic, &[], from).await?.report_moves(from);
            } else if from == Start::Latest && !has("isolation", "uncommitted") {
                report_open_transactions(&session.connect().await?.admin(), &topic, &[]).await;
            }
            let new = NewQueue::new(&name, topic).settings(settings).start(from);
            let new = if if_not_exists { new.if_not_exists() } else { new };
            if deletes_events {
                let admin = session.connect().await?.admin();
                let preview = async || losses::preview_queue_creation(&admin, new.clone()).await;
                if let Some(shown) = preview().await {
                    let recount = async || Ok(preview().await.unwrap_or_else(|| shown.clone()));
                    losses::confirm_preview(session, &shown, recount).await?;
                }
            }
            let create = async |admin: Admin| admin.create_queue(new.clone()).await;
            let queue = session.change_with_retry(&format!("creating '{name}'"), create).await?;
            let summary = match if_not_exists {
                true => format!("queue {name} exists"),
                false => format!("created queue {name}"),
            };
            report(session, &QueueView::from(queue), &summary)
        }
        Command::List { topic, search } => {
            let admin = session.connect().await?.admin();
            let listed =
                admin.search_queues(topic.as_deref(), search.as_deref().unwrap_or_default());
            let listed = session.with_timeout("listing queues", listed);
            let views: Vec<_> = listed.await?.into_iter().map(QueueListView::from).collect();
            output::show(session.format(), &views, |views| tables::list(views))
        }
        Command::Describe { name } => describe(session, &name).await,
        Command::Messages { name, filter, count } => {
            let selection = Browse::new(&name).filter(filter.unwrap_or_default());
            browse(session, &name, selection, count.get()).await
        }
        Command::Purge { name, dry_run } => purge(session, &name, dry_run).await,
        Command::Alter { name, settings, unset, discard_waiting, dry_run } => {
            alter(session, &name, settings.into_pairs()?, unset, discard_waiting, dry_run).await
        }
        Command::Stuck { name, partition, states, count } => {
            let filter = MessageFilter::new(name).states(&states);
            let filter = partition.into_iter().fold(filter, MessageFilter::partition);
            stuck(session, filter, count.map_or(usize::MAX, NonZeroUsize::get)).await
        }
        Command::Seek { name, to, partition, dry_run } => {
            seek(session, &name, to, partition, dry_run).await
        }
        Command::Retry(messages) => {
            let admin = session.connect().await?.admin();
            let retried = admin.retry_messages(&messages.name, selection(&messages));
            let count = session.with_timeout("retrying events", retried).await?;
            let summary = format!("made {} ready again", output::count(count, "event"));
            report(session, &ChangedCountView { count }, &summary)
        }
        Command::Skip { events, dry_run: true } if !events.all => {
            preview_skip(session, events).await
        }
        Command::Skip { events, dry_run: true } => {
            let filter = MessageFilter::new(events.name).states(&[MessageState::Stuck]);
            let filter = events.partition.into_iter().fold(filter, MessageFilter::partition);
            stuck(session, filter, usize::MAX).await?;
            output::notice("without --dry-run, this discards every stuck event");
            Ok(())
        }
        Command::Skip { events: messages, .. } => {
            if messages.all {
                confirm_skipping_all(session, &messages.name, messages.partition).await?;
            }
            let admin = session.connect().await?.admin();
            let skipped = admin.skip_messages(&messages.name, selection(&messages));
            let count = session.with_timeout("skipping events", skipped).await?;
            let summary = format!("skipped {}", output::count(count, "event"));
            report(session, &ChangedCountView { count }, &summary)
        }
        Command::DeadLetters { name, letters } => {
            dead_letters::list(session, Letters::of_queue(name), &letters).await
        }
        Command::Redrive { name, letters, dry_run: true, .. } => {
            dead_letters::preview(session, "redrives", Letters::of_queue(name), &letters).await
        }
        Command::Redrive { name, letters, republish, again, .. } => {
            let all = Letters::of_queue(name).republish(republish).again(again);
            dead_letters::redrive(session, all, &letters).await
        }
        Command::Dismiss { name, letters, dry_run: true } => {
            dead_letters::preview(session, "gives up on", Letters::of_queue(name), &letters).await
        }
        Command::Dismiss { name, letters, .. } => {
            dead_letters::dismiss(session, Letters::of_queue(name), &letters).await
        }
        Command::Delete { name, dry_run: true } => {
            losses::dry_run(session, Change::DeleteQueue(name)).await
        }
        Command::Delete { name, .. } => delete(session, &name).await,
    }
}

/// Returns the queues that the caller may see.
pub(super) async fn definitions(session: &Session, admin: &Admin) -> Result<Vec<Queue>, Failure> {
    session.with_timeout("listing queues", admin.queue_definitions()).await
}

/// Returns the configurations of the share groups that the caller may see, by group.
pub(super) async fn share_group_configs(
    session: &Session,
    admin: &Admin,
) -> Result<BTreeMap<String, BTreeMap<String, String>>, Failure> {
    session.with_timeout("listing share groups", admin.share_group_configs()).await
}

/// Returns the share group that reads a queue: `GROUP` for `GROUP:TOPIC`, or else the queue's name.
pub(super) fn share_group_of(queue: &str) -> &str {
    queue.rsplit_once(':').map_or(queue, |(group, _)| group)
}

async fn alter(
    session: &Session,
    name: &str,
    set: Vec<(String, String)>,
    unset: Vec<String>,
    discards_waiting: bool,
    is_dry_run: bool,
) -> Result<(), Failure> {
    if set.is_empty() && unset.is_empty() {
        return Err(Failure::usage("no setting was given")
            .hint("'broker-cli queue alter --help' lists them"));
    }
    for (key, value) in set.iter().filter(|(key, _)| unset.contains(key)) {
        notice(&format!("warning: '{key}' is both set and unset; using '{value}'"));
    }
    let changes_filter = set.iter().map(|(key, _)| key).chain(&unset).any(|key| key == "filter");
    if discards_waiting && !changes_filter {
        return Err(Failure::usage("--discard-waiting applies only to a filter")
            .hint("add --filter, or discard all waiting events with 'broker-cli queue purge'"));
    }
    let admin = session.connect().await?.admin();
    let update = QueueUpdate::preview(session, &admin, name, set, unset, discards_waiting).await?;
    if is_dry_run {
        let created = update.validate(session, &admin).await?;
        let (change, mut effects) = (format!("changes queue '{name}'"), update.report());
        effects.extend(created.map(|topic| format!("creates the dead-letter topic '{topic}'")));
        if !effects.iter().any(|effect| effect.starts_with(&change)) {
            effects.insert(0, change);
        }
        return session.preview(&effects.join(", and "));
    }
    update.confirm(session).await?;
    let queue = session.with_timeout(&format!("changing '{name}'"), update.apply(&admin)).await?;
    report(session, &QueueView::from(queue), &format!("changed queue {name}"))
}

async fn describe(session: &Session, name: &str) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let context = format!("describing '{name}'");
    let mut view = QueueDescriptionView::from(
        session.with_timeout(&context, admin.describe_queue(name)).await?,
    );
    let blocked: Vec<_> = view
        .partitions
        .iter_mut()
        .filter(|it| tables::is_blocked_by_transaction(&it.view))
        .collect();
    if !blocked.is_empty() {
        let ranges: Vec<_> = blocked.iter().map(|it| (it.view.partition, 0..0)).collect();
        let backlogs = admin.backlogs_with_names(&view.queue.topic, &ranges);
        // The caller may see the queue without seeing its topic.
        let backlogs = session.with_timeout(&context, backlogs).await.unwrap_or_default();
        for (partition, backlog) in blocked.into_iter().zip(backlogs) {
            partition.held_by = backlog.and_then(|it| it.held_by).map(Into::into);
        }
    }
    output::show(session.format(), &view, tables::description)?;
    if view.partitions.iter().any(|partition| partition.view.counts.ready > Some(0)) {
        let context = format!("checking whether '{name}' has stalled");
        match session.with_timeout(&context, admin.attention()).await {
            Ok(attention) => {
                let stalls = attention.findings.iter().filter(|it| it.kind == "queue_stalled");
                stalls.filter(|it| it.name == name).for_each(|it| notice(&it.text));
            }
            Err(failure) => notice(failure.message()),
        }
    }
    Ok(())
}

/// Lists the first `count` matches. The timeout applies to each page.
async fn browse(
    session: &Session,
    name: &str,
    selection: Browse,
    count: usize,
) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let (mut listed, mut next) = (Vec::new(), Some(selection));
    while let Some(selection) = next.take_if(|_| listed.len() < count) {
        let size = u32::try_from(count - listed.len()).unwrap_or(u32::MAX).min(PAGE_MESSAGES_MAX);
        let page = admin.browse_queue(selection.page_size(size));
        let page = session.with_timeout("listing events", page).await?;
        let (messages, now_ms) = (page.messages.into_iter(), env::wall_ms());
        listed.extend(messages.map(|(it, value)| views::browsed_message(it, value, now_ms)));
        next = page.next;
    }
    output::show(session.format(), &listed, |listed| tables::browsed(listed))?;
    if next.is_some() {
        notice(&format!("stopped after {}; -n raises the limit", output::count(count, "event")));
        return Ok(());
    }
    session.with_timeout("looking for open transactions", warn_if_held_back(&admin, name)).await
}

/// Names the open transactions at which a list of messages has stopped.
async fn warn_if_held_back(admin: &Admin, name: &str) -> Result<(), Failure> {
    let queue = admin.get_queue(name).await?;
    if is_uncommitted(&queue) {
        return Ok(());
    }
    let ranges: Vec<_> = (0..queue.partitions).map(|partition| (partition, 0..0)).collect();
    let backlogs = admin.backlogs_with_names(&queue.topic, &ranges).await?;
    for (partition, backlog) in backlogs.into_iter().enumerate() {
        if let Some(held_by) = backlog.and_then(|it| it.held_by) {
            notice(&format!("warning: partition {partition} {}", BlockingView::from(held_by)));
        }
    }
    Ok(())
}

async fn confirm_skipping_all(
    session: &Session,
    name: &str,
    partition: Option<u32>,
) -> Result<(), Failure> {
    if !session.will_ask() {
        return session.confirm(&discarding(name, None, "stuck event").summary);
    }
    let admin = session.connect().await?.admin();
    let count = async || {
        let described =
            session.with_timeout("counting stuck events", admin.describe_queue(name)).await?;
        let selected = described
            .partitions
            .iter()
            .filter(|it| partition.is_none_or(|only| only == it.partition));
        let mut preview =
            discarding(name, selected.map(|it| Some(it.counts?.stuck)).sum(), "stuck event");
        preview.id = described.queue.id.to_string();
        Ok(preview)
    };
    losses::confirm_preview(session, &count().await?, count).await
}

/// Describes the loss of a queue's events. `count` is `None` if their number is unknown.
fn discarding(queue: &str, count: Option<u64>, noun: &str) -> LossPreview {
    let events = count.map_or_else(|| format!("the {noun}s"), |count| output::count(count, noun));
    let mut preview = LossPreview::default();
    preview.summary = format!("discards {events} of queue '{queue}'");
    preview.events = count;
    preview
}

async fn purge(session: &Session, name: &str, is_dry_run: bool) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let context = format!("purging '{name}'");
    let plan = session.with_timeout(&context, admin.plan_purge(name)).await?;
    if is_dry_run {
        let summary = format!("would purge {}", output::count(plan.count, "event"));
        return report(session, &ChangedCountView { count: plan.count }, &summary);
    }
    let loss = |count| discarding(name, Some(count), "event");
    let recount =
        async || session.with_timeout(&context, admin.recount_purge(&plan)).await.map(loss);
    losses::confirm_preview(session, &loss(plan.count), recount).await?;
    let purged = session.with_timeout(&context, admin.purge_queue(&plan)).await;
    let count = purged.map_err(|it| it.and_hint("some partitions may have been purged"))?;
    let summary = format!("purged {}", output::count(count, "event"));
    report(session, &ChangedCountView { count }, &summary)
}

fn selection(messages: &MessageArgs) -> MessageSelection {
    let selection = match messages.all {
        true => MessageSelection::all_stuck(),
        false => MessageSelection::offsets(messages.offsets.iter().copied()),
    };
    messages.partition.into_iter().fold(selection, MessageSelection::partition)
}

/// Lists those of the selected offsets that no worker has finished.
async fn preview_skip(session: &Session, events: MessageArgs) -> Result<(), Failure> {
    let MessageArgs { name, partition, offsets, .. } = events;
    let admin = session.connect().await?.admin();
    let queue = session.with_timeout("looking up the queue", admin.get_queue(&name)).await?;
    let partition = partition.or((queue.partitions == 1).then_some(0)).ok_or_else(|| {
        Failure::usage(format!("--offset needs --partition, since '{}' has several", queue.topic))
    })?;
    let offsets = BTreeSet::from_iter(offsets);
    let first = Start::Offset(offsets.first().copied().unwrap_or_default());
    let bounds = Bounds::check(session, &admin, &queue.topic, &[partition], first).await?;
    let mut listed = Vec::new();
    for offset in offsets {
        bounds.check_has_event(offset)?;
        let page = admin.browse_queue(Browse::new(&name).start_at(partition, offset).page_size(1));
        let page = session.with_timeout("listing events", page).await?;
        let found = page.messages.into_iter();
        let found = found.filter(|(it, _)| (it.partition, it.offset) == (partition, offset));
        listed.extend(found.map(|(it, value)| views::browsed_message(it, value, env::wall_ms())));
    }
    output::show(session.format(), &listed, |listed| tables::browsed(listed))?;
    notice(&format!("without --dry-run, this discards {}", output::count(listed.len(), "event")));
    Ok(())
}

/// Lists the first `count` matches. The timeout applies to each page.
async fn stuck(session: &Session, filter: MessageFilter, count: usize) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let page_size = u32::try_from(count).unwrap_or(u32::MAX).min(PAGE_MESSAGES_MAX);
    let (mut listed, mut missing) = (Vec::new(), BTreeSet::new());
    let mut next = Some(filter.page_size(page_size));
    while let Some(filter) = next.filter(|_| listed.len() < count) {
        let page = session.with_timeout("listing events", admin.unfinished_messages(filter));
        let (page, now_ms) = (page.await?, env::wall_ms());
        listed
            .extend(page.messages.into_iter().map(|message| views::stuck_message(message, now_ms)));
        missing.extend(page.missing_partitions);
        next = page.next;
    }
    listed.truncate(count);
    let format = session.format();
    // A script must not take part of the list for all of it.
    if missing.is_empty() || format == Format::Table {
        output::show(format, &listed, |listed| tables::stuck(listed))?;
    }
    if missing.is_empty() {
        return Ok(());
    }
    let noun = if missing.len() == 1 { "partition" } else { "partitions" };
    let missing = output::list(&Vec::from_iter(missing));
    Err(Failure::new(Exit::TimedOut, format!("no leader responded for {noun} {missing}"))
        .hint("check 'broker-cli cluster health', or select another partition with -p"))
}

async fn seek(
    session: &Session,
    name: &str,
    to: Position,
    partition: Option<u32>,
    is_dry_run: bool,
) -> Result<(), Failure> {
    let (mut to, admin) = (to.start()?, session.connect().await?.admin());
    report_future_time(to);
    if let Start::Offset(_) = to {
        let queue = session.with_timeout("looking up the queue", admin.get_queue(name)).await?;
        let bounds = Bounds::check(session, &admin, &queue.topic, partition.as_slice(), to).await?;
        // The broker rejects one offset for several partitions.
        if (partition.is_some() || queue.partitions == 1) && bounds.start_after(to) {
            bounds.report_moves(to);
            to = Start::Earliest;
        }
        if is_dry_run {
            bounds.check_contains(to)?;
        }
    } else if to == Start::Latest {
        match losses::in_time(admin.get_queue(name)).await {
            Ok(queue) if is_uncommitted(&queue) => {}
            Ok(queue) => report_open_transactions(&admin, &queue.topic, partition.as_slice()).await,
            Err(failure) => warn_of_unknown_end(&failure),
        }
    }
    let change = Change::SeekQueue { queue: name.to_owned(), partition, to };
    if is_dry_run {
        return losses::dry_run(session, change).await;
    }
    confirm_loss(session, change).await?;
    let moved =
        session.with_timeout("moving the queue", admin.seek_queue(name, partition, to)).await;
    let hint = "'broker-cli topic describe TOPIC' shows each partition's offsets";
    let moved = moved.map_err(|failure| failure.hint_if(reason::OFFSET_OUT_OF_RANGE, hint))?;
    let views: Vec<_> =
        moved.into_iter().map(|(partition, offset)| SeekView { partition, offset }).collect();
    output::show(session.format(), &views, |views| {
        let row = |view: &SeekView| [view.partition.to_string(), view.offset.to_string()];
        output::table(&["partition", "next offset"], views.iter().map(row))
    })
}

async fn delete(session: &Session, name: &str) -> Result<(), Failure> {
    confirm_loss(session, Change::DeleteQueue(name.to_owned())).await?;
    let admin = session.connect().await?.admin();
    let context = format!("deleting '{name}'");
    session.with_timeout(&context, admin.delete_queue(name)).await?;
    notice(&format!("deleted queue {name}"));
    output::data(session.format(), &json!({"name": name, "deleted": true}))
}

fn is_uncommitted(queue: &Queue) -> bool {
    queue.settings.get("isolation").is_some_and(|it| it == "uncommitted")
}
