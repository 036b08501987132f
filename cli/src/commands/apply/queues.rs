//! Compares the queues that files declare with those of the cluster.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::inspection::Change;
use highwater_client::queue::{NewQueue, Queue};
use highwater_client::{Admin, escape, reason};

use super::Options;
use super::dry_run::Checks;
use super::mirrors::Mirrored;
use crate::commands::queue::definitions;
use crate::commands::queue_update::QueueUpdate;
use crate::commands::{RETRY_BACKOFF, Session, losses};
use crate::env;
use crate::failure::Failure;
use crate::manifest::{Manifest, QueueEntry, matches_any, split_settings};
use crate::plan::{Action, Step};

/// The planned changes to queues.
#[derive(Default)]
pub(super) struct QueuePlan {
    pub(super) steps: Vec<Step>,
    /// The topics and dead-letter topics of the declared queues, which `--prune` must keep.
    pub(super) topics: BTreeSet<String>,
}

pub(super) async fn plan(
    session: &Session,
    admin: &Admin,
    manifest: &Manifest,
    mirrored: &Mirrored,
    checks: &mut Checks,
    options: Options,
) -> Result<QueuePlan, Failure> {
    let prune = if options.with_removals { &manifest.prune.queues[..] } else { &[] };
    let mut plan = QueuePlan::default();
    if manifest.queues.is_empty() && prune.is_empty() {
        return Ok(plan);
    }
    let existing = definitions(session, admin).await?;
    let existing: BTreeMap<&str, &Queue> = existing.iter().map(|it| (&*it.name, it)).collect();
    for (name, entry) in &manifest.queues {
        let what = format!("queue {name}");
        let context = manifest.context(&what);
        let (set, unset) = split_settings(&entry.config);
        let planned = match existing.get(name.as_str()) {
            Some(current) => {
                check_topic(current, entry)
                    .map_err(|failure| failure.context(&manifest.key_context(&what, "topic")))?;
                let planned = admin.plan_queue_update(name, set.clone(), unset);
                let planned = super::validate(session, manifest, &what, planned).await?;
                if let Some(mut step) = Step::alter_queue(current, &planned) {
                    let counted = count_losses(session, admin, &mut step, options.discards_waiting);
                    counted.await.map_err(|failure| failure.context(&context))?;
                    plan.steps.push(step);
                }
                Some(planned)
            }
            None => {
                checks.queue_keys.extend(unset.into_iter().map(|key| (what.clone(), key)));
                let new = NewQueue::new(name, &entry.topic).settings(set.clone());
                let is_declared =
                    manifest.topics.contains_key(&entry.topic) || mirrored.matches(&entry.topic);
                let planned =
                    match super::validate(session, manifest, &what, admin.plan_queue(new.clone()))
                        .await
                    {
                        // An earlier step creates the topic. The broker has checked everything else.
                        Err(failure)
                            if is_declared && failure.has_reason(reason::UNKNOWN_TOPIC) =>
                        {
                            None
                        }
                        planned => Some(planned?),
                    };
                let mut step = Step::create_queue(name, &entry.topic, set.clone());
                let retention = planned.as_ref().and_then(|queue| queue.settings.get("retention"));
                if retention.is_some_and(|it| it == "acknowledged")
                    && let Some(preview) = losses::preview_queue_creation(admin, new).await
                {
                    step.add_loss(escape::line(&preview.summary).into_owned(), preview.events);
                    step.preview = Some(preview);
                }
                plan.steps.push(step);
                planned
            }
        };
        plan.topics.insert(entry.topic.clone());
        plan.topics.extend(match planned {
            Some(planned) => planned.dead_letter_topic().map(str::to_owned),
            None if set.get("on_failure").is_some_and(|it| it != "dead-letter") => None,
            None => set.get("dead_letter_topic").cloned().or(Some(format!("{name}.dead-letter"))),
        });
    }
    for (name, queue) in existing {
        if matches_any(prune, name) && !manifest.queues.contains_key(name) {
            let preview = losses::preview(admin, Change::DeleteQueue(name.to_owned())).await;
            plan.steps.push(Step::delete_queue(queue, preview));
        }
    }
    Ok(plan)
}

/// Adds to a queue's change what it keeps and destroys.
async fn count_losses(
    session: &Session,
    admin: &Admin,
    step: &mut Step,
    discards_waiting: bool,
) -> Result<(), Failure> {
    let Action::AlterQueue { name, set, unset, waiting } = &mut step.action else { return Ok(()) };
    let (set, unset) = (set.clone().into_iter().collect(), unset.clone());
    let update = QueueUpdate::preview(session, admin, name, set, unset, discards_waiting).await?;
    *waiting = update.waiting();
    step.how.extend(update.kept().map(|kept| format!("; {kept}")));
    let losses = update.losses();
    if !losses.is_empty() {
        step.add_loss(losses.join(", and "), update.lost_events());
    }
    step.preview = update.other_losses().cloned();
    Ok(())
}

/// Creates a queue. It waits for the topic, because a new mirror creates its topics in the
/// background.
pub(super) async fn create(
    session: &Session,
    context: &str,
    new: &NewQueue,
) -> Result<(), Failure> {
    let deadline = env::now() + session.timeout;
    loop {
        let create = async |admin: Admin| admin.create_queue(new.clone()).await;
        match session.change_with_retry(context, create).await {
            Err(failure) if failure.has_reason(reason::UNKNOWN_TOPIC) && env::now() < deadline => {
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
            created => return created.map(drop),
        }
    }
}

fn check_topic(current: &Queue, entry: &QueueEntry) -> Result<(), Failure> {
    let message = if current.is_topic_deleted {
        format!("its topic '{}' was deleted", current.topic)
    } else if current.topic != entry.topic {
        format!("its topic is '{}', and cannot be changed to '{}'", current.topic, entry.topic)
    } else {
        return Ok(());
    };
    Err(Failure::usage(message).hint("delete the queue with 'broker-cli queue delete' first"))
}
