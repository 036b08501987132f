//! The `schedule` subcommands: `list`, `describe` and `cancel`.

use std::collections::{BTreeMap, HashSet};
use std::num::NonZeroUsize;

use futures::stream::{self, StreamExt};
use highwater_client::shell::quote;
use highwater_client::views::record::Text;
use highwater_client::views::schedule::ScheduleView;
use highwater_client::{Admin, Record, ScheduleFilter, ScheduleState, escape, reason};

use super::Session;
use super::backup::{enforces_permissions, lacks_permission};
use crate::args::Schedule;
use crate::failure::{Exit, Failure};
use crate::output::{self, Format, notice, or_dash, table};
use crate::position::Timestamp;
use crate::views::Content;

/// The largest page that brokers return.
pub(super) const PAGE_SCHEDULES: u32 = 1_000;
/// The number of cancellations in flight. Concurrent ones share their commits.
const CONCURRENT_CANCELLATIONS: usize = 64;

pub(crate) async fn run(session: &Session, subcommand: Schedule) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    match subcommand {
        Schedule::List { topic, prefix, created_by, state, recurring, count } => {
            let filter = select(topic, prefix, created_by);
            let filter = state.into_iter().fold(filter, ScheduleFilter::state);
            let count = count.map_or(usize::MAX, NonZeroUsize::get);
            let listed = if recurring {
                let all = list_recurring(session, &admin, filter).await?;
                let mut listed: Vec<_> = all.values().map(|schedule| schedule.view()).collect();
                listed.sort_by_key(|it| it.at_ms);
                listed.truncate(count);
                listed
            } else {
                list(session, &admin, filter, count).await?.iter().map(|it| it.view()).collect()
            };
            output::show(session.format(), &listed, |listed| list_table(listed))
        }
        Schedule::Describe { id, topic } => {
            let topic = topic.unwrap_or_default();
            let found = session
                .with_timeout("reading the schedule", admin.get_schedule_in(&id, &topic))
                .await?;
            let (record, format) = (found.record(), session.format());
            if record.is_none() && ScheduleState::LISTED.contains(&found.state()) {
                notice(&format!(
                    "hint: reading the event needs 'consume' on topic '{}', and deleting that topic erases it",
                    found.topic()
                ));
            }
            let view = found.detail_view(|json| Content::decoded(json, format));
            output::show(format, &view, |view| {
                let event = record.as_ref().map(|it| event_lines(it, found.decoded_value()));
                list_table(std::slice::from_ref(&view.schedule))
                    + &progress_lines(&view.schedule)
                    + &event.unwrap_or_default()
            })
        }
        Schedule::Cancel { id: None, topic, prefix, created_by, dry_run } => {
            let scope = [("of user", &created_by), ("for topic", &topic), ("with prefix", &prefix)];
            let scope: String = scope
                .iter()
                .filter_map(|(label, value)| Some(format!(" {label} '{}'", value.as_ref()?)))
                .collect();
            let filter = select(topic.clone(), prefix.clone(), created_by.clone());
            // Schedules that are created during the prompt are not part of what the user confirms.
            let selected = list(session, &admin, filter, usize::MAX).await?;
            if selected.is_empty() {
                match check_empty_selection(session, &admin, topic, prefix).await {
                    // Released scripts rely on success for a deleted topic or a restricted user.
                    Err(failure) if created_by.is_some() && is_refusal(&failure) => {
                        notice(&format!("warning: {}", failure.message()));
                    }
                    checked => checked?,
                }
                // The user may have been removed, so an unknown name is no error.
                if let Some(user) = &created_by {
                    notice(&format!(
                        "warning: no schedule of user '{user}' matches; check the name"
                    ));
                }
            }
            if dry_run {
                return show_selection(session, &selected);
            }
            let loss = format!("cancels {}{scope}", output::count(selected.len(), "schedule"));
            match selected.is_empty() {
                true => session.check_can_confirm(&loss)?,
                false => session.confirm(&loss)?,
            }
            let mut cancelled = Vec::new();
            let outcome = cancel_all(session, &selected, &mut cancelled).await;
            match session.format() {
                Format::Table => {
                    notice(&format!("cancelled {}", output::count(cancelled.len(), "schedule")))
                }
                format => output::data(format, &cancelled)?,
            }
            outcome
        }
        Schedule::Cancel { id: Some(id), topic, dry_run: true, .. } => {
            let topic = topic.unwrap_or_default();
            let found = session
                .with_timeout("reading the schedule", admin.get_schedule_in(&id, &topic))
                .await?;
            let ended = |reason, state| {
                Failure::from_reason(reason, format!("schedule '{id}' was already {state}"))
            };
            match found.state() {
                ScheduleState::Cancelled => Err(ended(reason::UNKNOWN_SCHEDULE, "cancelled")),
                ScheduleState::Published => Err(ended(reason::TOO_LATE, "published")),
                _ => show_selection(session, &[found]),
            }
        }
        Schedule::Cancel { id: Some(id), topic, .. } => {
            let cancelled = admin.cancel_schedule_in(&id, topic.as_deref().unwrap_or_default());
            let cancelled = session.with_timeout("cancelling the schedule", cancelled).await?;
            match session.format() {
                Format::Table => notice(&format!("cancelled schedule '{id}'")),
                format => output::data(format, &cancelled.view())?,
            }
            warn_of_further_events(session, &admin, &id, cancelled.topic()).await;
            Ok(())
        }
    }
}

fn show_selection(
    session: &Session,
    selected: &[highwater_client::Schedule],
) -> Result<(), Failure> {
    let views = Vec::from_iter(selected.iter().map(|schedule| schedule.view()));
    output::show(session.format(), &views, |views| list_table(views))?;
    notice(&format!("selected {}; nothing was cancelled", output::count(views.len(), "schedule")));
    Ok(())
}

fn is_refusal(failure: &Failure) -> bool {
    [Exit::NotFound as u8, Exit::NotAllowed as u8].contains(&failure.exit_code())
}

/// Fails if a selection may be empty for another reason than that nothing is scheduled.
async fn check_empty_selection(
    session: &Session,
    admin: &Admin,
    topic: Option<String>,
    prefix: Option<String>,
) -> Result<(), Failure> {
    if let Some(prefix) = prefix.filter(|prefix| prefix.contains('*')) {
        return Err(Failure::usage(format!("no schedule's ID begins with '{prefix}'"))
            .hint("a prefix has no wildcards: omit the *"));
    }
    if let Some(topic) = topic {
        session.with_timeout("looking up the topic", admin.get_topic(&topic)).await?;
    } else if enforces_permissions(session, admin).await?
        && lacks_permission(session, admin, "see topic *").await?
    {
        let message = "no schedule matches in the topics that you may see, but others are hidden";
        return Err(Failure::new(Exit::NotAllowed, message).hint("select a topic with --topic"));
    }
    Ok(())
}

/// Warns if `produce --id` has scheduled more events than the cancelled one, as `ID~2` and so on.
async fn warn_of_further_events(session: &Session, admin: &Admin, id: &str, topic: &str) {
    let prefix = format!("{id}~");
    // The cancellation has succeeded, so a failed check must not fail the command.
    let second = format!("{prefix}2");
    let second =
        session.with_timeout("reading a schedule", admin.get_schedule_in(&second, topic)).await;
    let remedy = format!("cancel them with --prefix={}", quote(&prefix));
    match second {
        Ok(second) if ScheduleState::LISTED.contains(&second.state()) => notice(&format!(
            "warning: further events of the same input are still scheduled; {remedy}"
        )),
        Err(failure)
            if !failure.has_reason(reason::UNKNOWN_SCHEDULE)
                && !failure.has_reason(reason::INVALID_ARGUMENT) =>
        {
            notice(&format!("warning: cannot check for further events of the same input; {remedy}"))
        }
        // An ID that is too long with its suffix cannot exist.
        _ => {}
    }
}

fn select(topic: Option<String>, prefix: Option<String>, user: Option<String>) -> ScheduleFilter {
    let filter = ScheduleFilter::default().topic(topic.unwrap_or_default());
    user.into_iter().fold(filter.prefix(prefix.unwrap_or_default()), ScheduleFilter::user)
}

/// Returns the first `count` matches. The timeout applies to each page.
async fn list(
    session: &Session,
    admin: &Admin,
    filter: ScheduleFilter,
    count: usize,
) -> Result<Vec<highwater_client::Schedule>, Failure> {
    let page_size = u32::try_from(count).unwrap_or(u32::MAX).min(PAGE_SCHEDULES);
    let (mut listed, mut next) = (Vec::new(), Some(filter.page_size(page_size)));
    // An occurrence between two pages moves its schedule into the later one.
    let mut recurring_ids = HashSet::new();
    while let Some(filter) = next.filter(|_| listed.len() < count) {
        let page = session.with_timeout("listing schedules", admin.list_schedules(filter)).await?;
        listed.extend(page.schedules.into_iter().filter(|it| {
            it.view().recurring.is_none()
                || recurring_ids.insert((it.id().to_owned(), it.topic().to_owned()))
        }));
        next = page.next;
    }
    listed.truncate(count);
    Ok(listed)
}

/// Returns all matches that recur, by ID and topic.
pub(super) async fn list_recurring(
    session: &Session,
    admin: &Admin,
    filter: ScheduleFilter,
) -> Result<BTreeMap<(String, String), highwater_client::Schedule>, Failure> {
    let (mut listed, mut next) =
        (BTreeMap::new(), Some(filter.recurring().page_size(PAGE_SCHEDULES)));
    while let Some(filter) = next {
        let page = session.with_timeout("listing schedules", admin.list_schedules(filter)).await?;
        listed.extend(
            page.schedules.into_iter().map(|it| ((it.id().to_owned(), it.topic().to_owned()), it)),
        );
        next = page.next;
    }
    Ok(listed)
}

/// Cancels each schedule, and adds it to `cancelled`. Fails at the end if it was too late for some.
async fn cancel_all(
    session: &Session,
    schedules: &[highwater_client::Schedule],
    cancelled: &mut Vec<ScheduleView>,
) -> Result<(), Failure> {
    let mut outcome = Ok(());
    let state = ScheduleState::Cancelled.as_str();
    let requests = stream::iter(schedules).map(|schedule| async move {
        (schedule, session.with_timeout("cancelling a schedule", schedule.cancel()).await)
    });
    let mut results = requests.buffered(CONCURRENT_CANCELLATIONS);
    while let Some((schedule, result)) = results.next().await {
        match result {
            Ok(()) => cancelled.push(ScheduleView { state, recurring: None, ..schedule.view() }),
            Err(failure) if failure.has_reason(reason::UNKNOWN_SCHEDULE) => {}
            Err(failure) if failure.has_reason(reason::TOO_LATE) => {
                notice(&format!("too late: schedule '{}'", schedule.id()));
                outcome = Err(failure);
            }
            Err(failure) => {
                return Err(failure.and_hint("repeat the command to cancel the rest"));
            }
        }
    }
    outcome
}

fn list_table(schedules: &[ScheduleView]) -> String {
    let headings = ["id", "topic", "partition", "due", "state", "error", "repeats", "then"];
    let has_recurring = schedules.iter().any(|it| it.recurring.is_some());
    let columns = if has_recurring { headings.len() } else { headings.len() - 2 };
    let row = |schedule: &ScheduleView| {
        let recurring = schedule.recurring.as_ref();
        let cells = [
            schedule.id.clone(),
            schedule.topic.clone(),
            or_dash(schedule.partition),
            Timestamp(schedule.at_ms).to_string(),
            schedule.state.to_owned(),
            or_dash(schedule.error.as_ref()),
            or_dash(recurring.map(|it| &it.rule)),
            or_dash(recurring.and_then(|it| it.next_at_ms.get(1)).map(|ms| Timestamp(*ms))),
        ];
        cells.into_iter().take(columns).collect::<Vec<_>>()
    };
    table(&headings[..columns], schedules.iter().map(row))
}

fn progress_lines(schedule: &ScheduleView) -> String {
    let Some(recurring) = &schedule.recurring else { return String::new() };
    let next =
        output::list(&recurring.next_at_ms.iter().copied().map(Timestamp).collect::<Vec<_>>());
    let last = or_dash(recurring.last_at_ms.map(Timestamp));
    let catch_up = or_dash(recurring.catch_up_ms.map(output::human_duration_ms));
    format!("\nnext      {next}\nlast      {last}\ncatch-up  {catch_up}\n")
}

fn event_lines(record: &Record, decoded_value: Option<&str>) -> String {
    let text = |bytes: Option<&bytes::Bytes>| or_dash(bytes.map(Text::from));
    let headers = record.headers.iter().map(|it| format!("{}={}", it.key, text(it.value.as_ref())));
    let mut lines = vec![("key", text(record.key.as_ref()))];
    lines.extend(headers.map(|header| ("header", header)));
    lines.push(("value", decoded_value.map_or_else(|| text(record.value.as_ref()), str::to_owned)));
    let lines = lines.iter().map(|(name, text)| format!("{name:6}  {}\n", escape::line(text)));
    "\n".to_owned() + &String::from_iter(lines)
}
