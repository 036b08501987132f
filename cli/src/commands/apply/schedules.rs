//! Compares the recurring schedules that files declare with those of the cluster. The broker
//! compares their events, so that the caller needs no permission to read them.

use highwater_client::{Client, NewSchedule, Producer, Schedule, ScheduleFilter, reason};

use super::dry_run::Checks;
use crate::commands::Session;
use crate::commands::schedule::list_recurring;
use crate::failure::Failure;
use crate::manifest::{Manifest, matches_any};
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
    for (id, entry) in &manifest.schedules {
        let what = format!("schedule {id}");
        let (context, topic) = (manifest.context(&what), &entry.topic);
        let new = entry.to_schedule(id).map_err(|why| Failure::usage(why).context(&context))?;
        let current = existing.remove(&(id.clone(), topic.clone()));
        // Adding it to a second topic would publish both.
        if let Some((_, other)) =
            existing.keys().find(|(other, _)| current.is_none() && other == id)
        {
            let message = format!("its topic is '{other}', and cannot be changed to '{topic}'");
            return Err(Failure::usage(message)
                .context(&manifest.key_context(&what, "topic"))
                .hint("cancel it with 'broker-cli schedule cancel' first"));
        }
        let producer = producer(session, client, topic);
        let planned = producer.plan_recurring(new.clone());
        let planned = match super::validate(session, manifest, &what, planned).await {
            Ok(Some(planned)) => planned.recurrence(),
            Ok(None) => {
                if changes_topic(earlier, topic) {
                    checks.schedules.push(Step::add_schedule(topic, new, None));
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
        steps.push(match current {
            None => Step::add_schedule(topic, new, planned),
            Some(current) => {
                let event = compare_events(session, client, &current, &new).await?;
                Step::alter_schedule(&current, new, planned, &event)
            }
        });
    }
    let undeclared = existing.into_values().filter(|it| matches_any(prune, it.id()));
    steps.extend(undeclared.map(Step::cancel_schedule));
    Ok(steps)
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
