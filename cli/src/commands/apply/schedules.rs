//! Compares the recurring schedules that files declare with those of the cluster. The broker
//! compares their events, so that the caller needs no permission to read them.

use std::collections::BTreeMap;

use highwater_client::{Client, NewSchedule, Producer, Schedule, ScheduleFilter, reason};

use super::dry_run::Checks;
use crate::commands::Session;
use crate::commands::schedule::list_recurring;
use crate::failure::Failure;
use crate::manifest::{Manifest, ScheduleEntry, matches_any};
use crate::output::notice;
use crate::plan::{Action, EventChange, Step};

/// The errors that creating or changing the topic can resolve. The dry run checks whether it does.
const TOPIC_ERRORS: [&str; 4] =
    [reason::UNKNOWN_TOPIC, reason::UNKNOWN_PARTITION, reason::INVALID_BATCH, reason::TOO_LARGE];

pub(super) async fn plan(
    session: &Session,
    client: &Client,
    manifest: &Manifest,
    earlier: &[Step],
    checks: &mut Checks,
    with_removals: bool,
) -> Result<Vec<Step>, Failure> {
    let prune = if with_removals { &manifest.prune.schedules[..] } else { &[] };
    let mut steps = Vec::new();
    if manifest.schedules.is_empty() && prune.is_empty() {
        return Ok(steps);
    }
    let mut existing = list_recurring(session, &client.admin(), ScheduleFilter::default()).await?;
    let mut declared = Vec::new();
    let mut names = BTreeMap::new();
    for (name, entry) in &manifest.schedules {
        let (topic, context) = (&entry.topic, manifest.context(&format!("schedule {name}")));
        // Otherwise a change of `topic` alone would leave a schedule in each topic.
        if let Some(id) = entry.id.as_ref().filter(|_| !name.starts_with(&format!("{topic}/"))) {
            let message = format!("with an 'id', the entry's name must begin with '{topic}/'");
            return Err(Failure::usage(message).context(&context).hint(format!(
                "name it '{topic}/{id}'; to move a schedule, first cancel it with 'broker-cli schedule cancel'"
            )));
        }
        let key = (entry.id.as_ref().unwrap_or(name).clone(), topic.clone());
        if let Some(first) = names.insert(key.clone(), name) {
            let message = format!("schedule '{first}' has the same topic and ID");
            return Err(Failure::usage(message).context(&context));
        }
        declared.push((name, entry, existing.remove(&key)));
    }
    let (pruned, undeclared): (Vec<_>, Vec<_>) =
        existing.into_values().partition(|it| matches_any(prune, it.id()));
    for (name, entry, current) in declared {
        let (what, id) = (format!("schedule {name}"), entry.id.as_ref().unwrap_or(name));
        let (context, topic) = (manifest.context(&what), &entry.topic);
        let new = entry.to_schedule(id).map_err(|why| Failure::usage(why).context(&context))?;
        for other in undeclared.iter().filter(|other| current.is_none() && other.id() == id) {
            check_namesake(manifest, &what, entry, other)?;
        }
        let producer = producer(session, client, topic);
        let planned = producer.plan_recurring(new.clone());
        let planned = match super::validate(session, manifest, &what, planned).await {
            Ok(Some(planned)) => planned.recurrence(),
            Ok(None) => {
                if changes_topic(earlier, topic) {
                    checks.schedules.push(Step { what, ..Step::add_schedule(topic, new, None) });
                }
                continue;
            }
            Err(failure)
                if changes_topic(earlier, topic)
                    && TOPIC_ERRORS.iter().any(|it| failure.has_reason(it)) =>
            {
                None
            }
            Err(failure) => return Err(failure),
        };
        let step = match current {
            None => Step::add_schedule(topic, new, planned),
            Some(current) => {
                let event = compare_events(session, client, &current, &new).await?;
                Step::alter_schedule(&current, new, planned, &event)
            }
        };
        steps.push(Step { what, ..step });
    }
    steps.extend(pruned.into_iter().map(Step::cancel_schedule));
    Ok(steps)
}

/// Handles an undeclared schedule that has the ID of a new one. The user may have changed the entry's
/// `topic`, and both would publish. An entry with an `id` has its topic in its name, so it is a new one.
fn check_namesake(
    manifest: &Manifest,
    what: &str,
    entry: &ScheduleEntry,
    other: &Schedule,
) -> Result<(), Failure> {
    let (id, other, topic) = (other.id(), other.topic(), &entry.topic);
    if entry.id.is_some() {
        notice(&format!("note: topic '{other}' has a schedule '{id}' too, which keeps running"));
        return Ok(());
    }
    Err(Failure::usage(format!("its topic is '{other}', and cannot be changed to '{topic}'"))
        .context(&manifest.key_context(what, "topic"))
        .hint(format!(
            "to move it, first cancel it with 'broker-cli schedule cancel'; to have one in each topic, name this entry '{topic}/{id}' and add 'id: {id}'"
        )))
}

/// Finds out whether `new` has another event than `current`, whatever their rules are.
async fn compare_events(
    session: &Session,
    client: &Client,
    current: &Schedule,
    new: &NewSchedule,
) -> Result<EventChange, Failure> {
    let mut with_current_rule = new.clone();
    with_current_rule.recurrence = current.recurrence();
    let producer = producer(session, client, current.topic());
    let planned = producer.plan_recurring(with_current_rule);
    // An error means that the topic does not accept the event yet, or that nothing is known.
    if matches!(session.with_timeout("comparing events", planned).await, Ok(None)) {
        return Ok(EventChange::Same);
    }
    let filter = ScheduleFilter::default().topic(current.topic()).prefix(current.id());
    let readable = list_recurring(session, &client.admin(), filter.with_records()).await;
    match readable {
        Ok(listed) => {
            let readable = listed.values().find(|it| it.id() == current.id());
            Ok(EventChange::Replaces(readable.and_then(Schedule::record)))
        }
        Err(failure) if failure.has_reason(reason::NOT_ALLOWED) => Ok(EventChange::Replaces(None)),
        Err(failure) => Err(failure),
    }
}

pub(super) fn producer(session: &Session, client: &Client, topic: &str) -> Producer {
    client.producer(topic).retry_on_disk_full(false).delivery_timeout(session.timeout).build()
}

fn changes_topic(steps: &[Step], topic: &str) -> bool {
    steps.iter().any(|step| match &step.action {
        Action::CreateTopic(new) => new.name == topic,
        Action::AlterTopic { name, .. } => name == topic,
        _ => false,
    })
}
