//! `apply`: makes a cluster match declarative files.
//!
//! This module compares the files with the cluster and orders the changes. Nothing changes until
//! every file has been read and the broker has accepted a dry run of the whole plan.

mod dry_run;
mod mirrors;
mod queues;
mod schedules;
mod share_groups;
mod subjects;
pub(super) mod users;

use std::collections::BTreeMap;

use highwater_client::{Acl, Admin, Client, NewTopic, TopicListing, inspection};

use self::dry_run::Checks;
use super::balance;
use super::{Session, losses};
use crate::acl;
use crate::args::Apply;
use crate::args::BalanceMode;
use crate::deletion::warn_if_unit_is_missing;
use crate::failure::{Exit, Failure};
use crate::manifest::{AuthSetting, GapKind, Manifest, Rejection, matches_any, split_settings};
use crate::output::{self, Format, notice};
use crate::plan::{Action, Change, Password, Step};

/// The maximum number of consecutive rule changes in one request.
const RULE_STEPS_MAX: usize = 500;

/// The flags that affect a plan.
#[derive(Clone, Copy)]
struct Options {
    /// Whether to plan the removals that need every partition and coordinator to be available.
    with_removals: bool,
    discards_waiting: bool,
}

pub(crate) async fn run(session: &Session, apply: Apply) -> Result<(), Failure> {
    let Apply { plan: is_dry_run, prune, discard_waiting, only_schedules, files } = apply;
    let mut manifest = Manifest::read(&files)?;
    if only_schedules {
        manifest = manifest.into_schedules();
    }
    let client = session.connect().await?;
    let options = Options { with_removals: is_dry_run || prune, discards_waiting: discard_waiting };
    let (mut steps, checks) = plan(session, &client, &mut manifest, options).await?;
    check_gaps(&manifest, prune, &steps)?;
    let is_pending = |step: &Step| prune || step.change != Change::Remove;
    dry_run::check(session, &client.admin(), &manifest, &mut steps, &checks, is_pending).await?;
    steps
        .iter()
        .filter(|step| is_pending(step))
        .flat_map(|step| &step.preview)
        .for_each(losses::warn);
    let in_rules = manifest.acls.iter().map(|entry| entry.0.principal.clone());
    let principals = in_rules.chain(manifest.users.keys().map(|name| acl::grantee(name)));
    let format = session.format();
    if is_dry_run {
        super::acl::warn_of_ineffective_rules(session, &client.admin(), principals).await;
        let pending = steps.iter().filter(|step| is_pending(step)).count();
        output::show(format, &steps, |steps| {
            let width = width(steps);
            let line = |step: &Step| {
                let suffix = if is_pending(step) { "" } else { "     only with --prune" };
                step.lines(width, suffix)
            };
            steps.iter().map(line).collect()
        })?;
        if steps.is_empty() {
            notice("nothing to do");
        }
        return match pending {
            0 => Ok(()),
            // Pending changes are not an error, so only the exit code reports them.
            _ => Err(Failure::new(Exit::Pending, "")),
        };
    }
    if !prune {
        steps.retain(|step| step.change != Change::Remove);
    }
    let width = width(&steps);
    confirm_losses(session, &steps).await?;
    if steps.is_empty() {
        notice("nothing to do");
    }
    let batches = steps.chunk_by(can_share_request).flat_map(|chunk| chunk.chunks(RULE_STEPS_MAX));
    let mut applied: Vec<&Step> = Vec::new();
    let execution = async {
        for batch in batches {
            if mirrors::holds_back(session, &client.admin(), &applied, &batch[0]).await? {
                continue;
            }
            execute(session, &client, batch).await.map_err(|failure| match applied.len() {
                0 => failure,
                _ => failure.and_hint(
                    "the steps printed above were applied; run the command again to apply the rest",
                ),
            })?;
            applied.extend(batch);
            if format == Format::Table {
                output::print(&batch.iter().map(|step| step.lines(width, "")).collect::<String>())?;
            }
        }
        Ok::<(), Failure>(())
    };
    let outcome = execution.await;
    // The rules may have been applied although a later step failed.
    if outcome.is_ok() || !applied.is_empty() {
        super::acl::warn_of_ineffective_rules(session, &client.admin(), principals).await;
    }
    outcome?;
    match format {
        Format::Table => Ok(()),
        _ => output::show(format, &applied, |_| String::new()),
    }
}

/// Warns of signs that declarations are missing, and fails if `--prune` would act on their absence.
fn check_gaps(manifest: &Manifest, prune: bool, steps: &[Step]) -> Result<(), Failure> {
    let removals = || steps.iter().filter(|step| prune && step.change == Change::Remove);
    let removes = removals().next().is_some();
    for gap in &manifest.gaps {
        let (is_fatal, is_reported) = match &gap.kind {
            GapKind::Empty | GapKind::Unreadable(_) => (removes, true),
            GapKind::Skipped(declared) => {
                (removals().any(|step| declared.contains(&step.what)), true)
            }
            // Complete files can end like this too.
            GapKind::EndsAtSection(_) | GapKind::Unterminated => (false, removes),
        };
        let (problem, remedy) = gap.describe();
        if is_fatal {
            return Err(Failure::usage(format!("cannot prune: {problem}")).hint(remedy));
        }
        if is_reported {
            notice(&format!("warning: {problem}; {remedy}"));
        }
    }
    Ok(())
}

fn can_share_request(first: &Step, second: &Step) -> bool {
    let actions = (&first.action, &second.action);
    first.phase() == second.phase()
        && matches!(
            actions,
            (Action::CreateAcls(_), Action::CreateAcls(_))
                | (Action::DeleteAcls(_), Action::DeleteAcls(_))
        )
}

fn width(steps: &[Step]) -> usize {
    steps.iter().map(|step| step.what.chars().count()).max().unwrap_or(0)
}

/// Confirms all destructive steps with one prompt, before any step runs.
async fn confirm_losses(session: &Session, steps: &[Step]) -> Result<(), Failure> {
    let (removals, others): (Vec<&Step>, Vec<&Step>) =
        steps.iter().partition(|step| step.change == Change::Remove);
    let deletions = others.iter().filter_map(|step| {
        let loss = step.loss.as_ref().filter(|loss| loss.is_destructive)?;
        // The summary of a queue's loss names the queue.
        let is_topic = matches!(step.action, Action::AlterTopic { .. });
        let place = if is_topic { format!(" in {}", step.what) } else { String::new() };
        Some(format!("{}{place}", loss.summary))
    });
    let growths = others.iter().filter(|step| {
        matches!(step.action, Action::AlterTopic { partitions: 1.., .. })
            && step.preview.as_ref().is_some_and(losses::is_destructive)
    });
    let growths = growths.map(|step| format!("moves keys to other partitions in {}", step.what));
    let mut losses: Vec<String> = deletions.chain(growths).collect();
    let weakening =
        steps.iter().find(|step| matches!(step.action, Action::SetAuth { from, to } if to < from));
    losses.extend(weakening.map(|step| format!("weakens authorization ({})", step.how)));
    if removals.is_empty() && losses.is_empty() {
        return Ok(());
    }
    if !session.yes {
        let width = width(steps);
        removals.iter().for_each(|step| notice(&step.line(width)));
    }
    let mut resources: Vec<&str> = removals.iter().map(|step| step.what.as_str()).collect();
    resources.dedup();
    if !resources.is_empty() {
        losses.push(format!("applies the planned removals to {}", resources.join(", ")));
    }
    let changes = Vec::from_iter(steps.iter().filter_map(|step| destructive_change(&step.action)));
    losses::confirm(session, &changes, &losses.join(", and ")).await
}

/// Returns what to preview for an action that can destroy events.
fn destructive_change(action: &Action) -> Option<inspection::Change> {
    Some(match action {
        Action::DeleteTopic(name) => inspection::Change::DeleteTopic(name.clone()),
        Action::DeleteQueue(name) => inspection::Change::DeleteQueue(name.clone()),
        Action::AlterTopic { name, set, unset, partitions } => {
            let (topic, set, unset) = (name.clone(), set.clone(), unset.clone());
            inspection::Change::UpdateTopic { topic, set, unset, partitions: *partitions }
        }
        Action::AlterQueue { name, set, unset, waiting } => {
            super::queue_update::destructive_part(name, set.clone(), unset, *waiting)
        }
        _ => return None,
    })
}

/// Returns all steps in order, and what else the dry run must check. It removes the declarations
/// that mirrors hold back from `manifest`.
async fn plan(
    session: &Session,
    client: &Client,
    manifest: &mut Manifest,
    options: Options,
) -> Result<(Vec<Step>, Checks), Failure> {
    let (with_removals, mut checks) = (options.with_removals, Checks::default());
    let admin = &client.admin();
    let listed = session.with_timeout("listing topics", admin.list_topics(false)).await?;
    let existing: BTreeMap<&str, &TopicListing> =
        listed.iter().map(|topic| (topic.name.as_str(), topic)).collect();
    let (mut steps, mirrored) = mirrors::plan(session, admin, manifest, with_removals).await?;
    mirrored.set_aside(manifest, &existing, &mut checks);
    let manifest = &*manifest;
    for (name, entry) in &manifest.topics {
        let current = existing.get(name.as_str());
        steps.extend(plan_topic(session, admin, manifest, name, current, &mut checks).await?);
        if let Some((current, factor)) = current.zip(entry.replication_factor)
            && (factor != current.replication_factor || current.follows_default_replicas)
        {
            let context = format!(
                "{}planning a change of the replication factor from {} to {factor} for topic '{name}'",
                manifest.origin(&format!("topic {name}"), "replication-factor"),
                current.replication_factor
            );
            session.with_timeout(&context, admin.plan_replication_factor(name, factor)).await?;
            super::topic::warn_if_two_replicas(&format!("topic {name}"), factor as usize);
            steps.push(Step::set_replication_factor(current, factor));
        }
    }
    // Before the queues, because a group's new queue takes its configuration.
    steps.extend(share_groups::plan(session, admin, manifest).await?);
    let planned = queues::plan(session, admin, manifest, &mirrored, &mut checks, options).await?;
    steps.extend(planned.steps);
    steps.extend(subjects::plan(&client.schemas(), manifest, with_removals).await?);
    // After the subjects, because a topic may validate the event.
    let schedules =
        schedules::plan(session, client, manifest, &steps, &mut checks, with_removals).await?;
    steps.extend(schedules);
    steps.extend(users::plan(session, admin, manifest).await?);
    if let Some(desired) = manifest.balancing {
        steps.extend(Step::balancing(balance::mode(session, admin).await?, desired));
    }
    for name in existing.keys().filter(|name| !manifest.topics.contains_key(**name)) {
        let is_in_use = planned.topics.contains(*name)
            || mirrored.is_read_only(name)
            || manifest.schedules.values().any(|it| it.topic == *name);
        if with_removals && matches_any(&manifest.prune.topics, name) && !is_in_use {
            steps.push(plan_removal(session, admin, name).await?);
        }
    }
    steps.sort_by_key(Step::phase);
    Ok((steps, checks))
}

/// Awaits the broker's check of the resource `what`. A rejection names the line that caused it.
async fn validate<T, E: Rejection>(
    session: &Session,
    manifest: &Manifest,
    what: &str,
    request: impl Future<Output = Result<T, E>>,
) -> Result<T, Failure> {
    let response = async { Ok::<_, Failure>(request.await) };
    let response = session.with_timeout(&manifest.context(what), response).await?;
    response.map_err(|error| manifest.rejection(what, error))
}

async fn plan_topic(
    session: &Session,
    admin: &Admin,
    manifest: &Manifest,
    name: &str,
    current: Option<&&TopicListing>,
    checks: &mut Checks,
) -> Result<Option<Step>, Failure> {
    let (entry, what) = (&manifest.topics[name], format!("topic {name}"));
    let (set, unset) = split_settings(&entry.config);
    for (key, value) in &set {
        if current.is_none_or(|current| current.config.get(key) != Some(value)) {
            warn_if_unit_is_missing(name, key, value);
        }
    }
    let Some(current) = current else {
        checks.topic_keys.extend(unset.into_iter().map(|key| (what.clone(), key)));
        let new = NewTopic {
            name: name.to_owned(),
            partitions: entry.partitions.unwrap_or(0),
            replication_factor: entry.replication_factor.unwrap_or(0),
            config: set,
        };
        let planned = validate(session, manifest, &what, admin.plan_topic(new)).await?;
        super::topic::warn_if_two_replicas(&what, planned.replication_factor as usize);
        return Ok(Some(Step::create_topic(planned, entry.replication_factor.unwrap_or(0))));
    };
    let planned = admin.preview_topic_update(name, set, unset, entry.partitions.unwrap_or(0));
    let planned = validate(session, manifest, &what, planned).await?;
    let mut step = Step::alter_topic(current, &planned.topic, planned.deletion.as_ref());
    if let Some(Step {
        action: Action::AlterTopic { set, unset, partitions, .. },
        loss,
        preview,
        ..
    }) = &mut step
        && (*partitions > 0 || loss.as_ref().is_some_and(|loss| loss.is_destructive))
    {
        let (topic, set, unset) = (name.to_owned(), set.clone(), unset.clone());
        let change = inspection::Change::UpdateTopic { topic, set, unset, partitions: *partitions };
        *preview = Some(losses::preview(admin, change).await);
    }
    Ok(step)
}

/// Plans the deletion of a topic. It fails unless the partitions and the groups can be checked.
async fn plan_removal(session: &Session, admin: &Admin, name: &str) -> Result<Step, Failure> {
    let context = format!("counting the events of '{name}'");
    let topic = session.with_timeout(&context, admin.get_complete_topic(name)).await?;
    let records = topic.records().expect("a complete topic has the offsets of every partition");
    let preview = losses::preview(admin, inspection::Change::DeleteTopic(name.to_owned())).await;
    if !preview.is_complete {
        session.with_timeout("listing groups", admin.list_groups()).await?;
    }
    Ok(Step::delete_topic(name.to_owned(), records, preview))
}

/// Executes one step, or several for which [`can_share_request`] holds.
async fn execute(session: &Session, client: &Client, batch: &[Step]) -> Result<(), Failure> {
    let (admin, schemas) = (&client.admin(), client.schemas());
    let Some((step, others)) = batch.split_first() else { return Ok(()) };
    let mut context = format!("{} ({})", step.what, step.how);
    if !others.is_empty() {
        context += &format!(" and {} more rules", others.len());
    }
    let acls: Vec<Acl> = batch.iter().flat_map(Step::acls).cloned().collect();
    match &step.action {
        Action::CreateTopic(new) => {
            let create = async |admin: Admin| admin.create_topic(new.clone()).await;
            session.change_with_retry(&context, create).await.map(drop)
        }
        Action::AlterTopic { name, set, unset, partitions } => {
            if !set.is_empty() || !unset.is_empty() {
                let changed = admin.update_topic(name, set.clone(), unset.clone());
                session.with_timeout(&context, changed).await?;
            }
            if *partitions > 0 {
                let add = async |admin: Admin| admin.add_partitions(name, *partitions).await;
                session.change_with_retry(&context, add).await?;
            }
            Ok(())
        }
        Action::SetReplicationFactor { name, factor } => {
            let changed = admin.set_replication_factor(name, *factor);
            session.with_timeout(&context, changed).await.map(drop)
        }
        Action::DeleteTopic(name) => {
            session.with_timeout(&context, admin.delete_topic(name)).await.map(drop)
        }
        Action::CreateMirror { name, patterns } => {
            session.with_timeout(&context, admin.create_mirror(name, patterns)).await.map(drop)
        }
        Action::AlterMirror { name, patterns } => {
            session.with_timeout(&context, admin.alter_mirror(name, patterns)).await.map(drop)
        }
        Action::DeleteMirror(name) => {
            session.with_timeout(&context, admin.delete_mirror(name)).await
        }
        Action::CreateQueue(new) => queues::create(session, &context, new).await,
        Action::AlterQueue { name, set, unset, waiting: Some(waiting) } => {
            let changed = admin.update_queue_with(name, set.clone(), unset.clone(), *waiting);
            session.with_timeout(&context, changed).await.map(drop)
        }
        Action::AlterQueue { name, set, unset, waiting: None } => {
            let changed = admin.update_queue(name, set.clone(), unset.clone());
            session.with_timeout(&context, changed).await.map(drop)
        }
        Action::DeleteQueue(name) => session.with_timeout(&context, admin.delete_queue(name)).await,
        Action::ConfigureShareGroup { name, set, unset } => {
            let changed = admin.update_share_group_config(name, set.clone(), unset.clone());
            session.with_timeout(&context, changed).await.map(drop)
        }
        Action::DeclareSchedule { topic, new } => {
            let producer = schedules::producer(session, client, topic);
            session
                .with_timeout(&context, producer.schedule_all(vec![(**new).clone()]))
                .await
                .map(drop)
        }
        Action::CancelSchedule(schedule) => session.with_timeout(&context, schedule.cancel()).await,
        Action::RegisterSchema(registration) => {
            subjects::register(session, &schemas, &context, registration).await
        }
        Action::SetSchemaSettings(subject, change) => {
            let changed = schemas.update_settings(subject.as_deref(), change.clone());
            session.with_timeout(&context, changed).await.map(drop)
        }
        Action::DeleteSubject(name) => subjects::prune(session, &schemas, &context, name).await,
        Action::AddUser { name, password, may } => {
            let password = password.as_ref().map(Password::as_str);
            session.with_timeout(&context, admin.add_user(name, password, may)).await
        }
        Action::SetPassword { name, password } => {
            session.with_timeout(&context, admin.set_password(name, password.as_str())).await
        }
        Action::RemoveUser { name, kept, .. } => {
            let removed = session.with_timeout(&context, admin.remove_user(name)).await;
            // Restore the rules even after an error, because the removal may have taken effect.
            restore_rules(session, admin, kept).await.and(removed)
        }
        Action::CreateAcls(_) => session.with_timeout(&context, admin.create_acls(&acls)).await,
        Action::DeleteAcls(_) => session.with_timeout(&context, admin.delete_acls(&acls)).await,
        Action::SetBalancing(mode) => {
            session.with_timeout(&context, admin.set_balance(*mode == BalanceMode::On)).await
        }
        Action::SetAuth { to, .. } => {
            session.with_timeout(&context, admin.set_auth((*to).into())).await?;
            if *to == AuthSetting::On {
                notice("authorization is on; create any missing keys through the admin socket");
            }
            Ok(())
        }
        Action::Grant(name, right) => {
            session.with_timeout(&context, admin.grant(name, right)).await
        }
        Action::SetQuota(quota) => session.with_timeout(&context, admin.set_quota(quota)).await,
    }
}

/// Adds back the rules that were deleted along with a user. A later run could not reconstruct them,
/// so on failure the hint lists the commands that restore them.
async fn restore_rules(session: &Session, admin: &Admin, acls: &[Acl]) -> Result<(), Failure> {
    if acls.is_empty() {
        return Ok(());
    }
    let restored =
        session.with_timeout("restoring the rules of a removed user", admin.create_acls(acls));
    restored.await.map_err(|failure| {
        let commands: Vec<String> = acls.iter().map(|acl| acl::command("add", acl)).collect();
        failure.hint(format!("first run: {}", commands.join(" && ")))
    })
}
