//! Has the broker check a whole plan before any step runs, and adds the steps' side effects.
//!
//! Planning validates each step against the cluster as it is. Only a dry run finds the steps that
//! fail because of earlier ones, and checks those that have no validating request of their own.

use highwater_client::dry_run::{DryRun, REQUEST_BYTES_MAX};
use highwater_client::{Acl, Admin};

use super::{can_share_request, mirrors};
use crate::commands::Session;
use crate::failure::Failure;
use crate::manifest::Manifest;
use crate::output::notice;
use crate::plan::{Action, Password, Phase, Step};

/// The declarations that must be valid, although no step sends them to the broker.
#[derive(Default)]
pub(super) struct Checks {
    /// Names of topic settings, each with the resource that has it.
    pub(super) topic_keys: Vec<(String, String)>,
    /// Names of queue settings, likewise.
    pub(super) queue_keys: Vec<(String, String)>,
    /// Unchanged schedules, whose events must still fit their changed topics.
    pub(super) schedules: Vec<Step>,
}

/// What a change of the dry run stands for.
#[derive(Clone, Copy)]
enum Origin<'a> {
    /// The step at this position.
    Step(usize),
    /// A key of this resource.
    Key(&'a str),
    /// This unchanged schedule.
    Schedule(&'a str),
}

/// Checks the steps that `is_pending` selects, and completes the plan.
pub(super) async fn check(
    session: &Session,
    admin: &Admin,
    manifest: &Manifest,
    steps: &mut Vec<Step>,
    checks: &Checks,
    is_pending: impl Fn(&Step) -> bool,
) -> Result<(), Failure> {
    let (run, origins) = build(steps, checks, is_pending);
    if origins.is_empty() {
        return Ok(());
    }
    if !run.fits() {
        notice(&format!(
            "warning: the plan is not checked as a whole: it exceeds {} MiB; apply fewer files at once",
            REQUEST_BYTES_MAX >> 20
        ));
        return Ok(());
    }
    let outcome = session.with_timeout("checking the plan", admin.dry_run(run)).await?;
    if let Some((index, error)) = outcome.rejection {
        return Err(match origins[index] {
            Origin::Step(position) => {
                let step = &steps[position];
                match step.acls().iter().find_map(|rule| manifest.rule_context(rule)) {
                    Some(context) => Failure::from(error).context(&context),
                    None => manifest.rejection(&step.what, error),
                }
            }
            Origin::Schedule(what) => manifest.rejection(what, error),
            Origin::Key(what) => manifest
                .rejection(what, error)
                .hint("inside braces, a value with a comma needs quotes"),
        });
    }
    let mut effects = Vec::new();
    for effect in outcome.side_effects {
        if let Origin::Step(position) = origins[effect.change_index as usize] {
            steps[position].side_effects.push((&effect).into());
            effects.push((position, effect));
        }
    }
    let restoring = Step::restore_declared(manifest, steps, &effects);
    // A removal can have side effects too.
    let position = steps.partition_point(|step| step.phase() <= Phase::Remove);
    steps.splice(position..position, restoring);
    if outcome.mirrors_schemas {
        mirrors::hold_back_subjects(steps);
    }
    Ok(())
}

/// Returns the dry run, and the origin of each of its changes.
fn build<'a>(
    steps: &[Step],
    checks: &'a Checks,
    is_pending: impl Fn(&Step) -> bool,
) -> (DryRun, Vec<Origin<'a>>) {
    let (mut run, mut origins) = (DryRun::default(), Vec::new());
    for (what, key) in &checks.topic_keys {
        run.check_topic_key(key);
        origins.push(Origin::Key(what));
    }
    for (what, key) in &checks.queue_keys {
        run.check_queue_key(key);
        origins.push(Origin::Key(what));
    }
    // The unchanged schedules are checked before a removal can revoke the caller's permissions.
    let (early, late) = steps.split_at(steps.partition_point(|it| it.phase() < Phase::Remove));
    let mut position = 0;
    for (part, schedules) in [(early, &checks.schedules[..]), (late, &[][..])] {
        // Removed rules are checked together, as they are sent: each could be the caller's.
        let is_batch = |first: &Step, second: &Step| {
            matches!(first.action, Action::DeleteAcls(_)) && can_share_request(first, second)
        };
        for batch in part.chunk_by(is_batch) {
            if is_pending(&batch[0]) {
                add(&mut run, batch);
                origins.resize(run.change_count(), Origin::Step(position));
            }
            position += batch.len();
        }
        for schedule in schedules {
            add(&mut run, std::slice::from_ref(schedule));
            origins.push(Origin::Schedule(&schedule.what));
        }
    }
    debug_assert_eq!(origins.len(), run.change_count());
    (run, origins)
}

/// Adds the requests that executing `batch` sends.
fn add(run: &mut DryRun, batch: &[Step]) {
    let acls: Vec<Acl> = batch.iter().flat_map(Step::acls).cloned().collect();
    match &batch[0].action {
        Action::CreateTopic(new) => run.create_topic(new.clone()),
        Action::AlterTopic { name, set, unset, partitions } => {
            run.update_topic(name, set, unset, *partitions);
        }
        Action::SetReplicationFactor { name, factor } => run.set_replication_factor(name, *factor),
        Action::DeleteTopic(name) => run.delete_topic(name),
        Action::CreateMirror { name, patterns } => run.create_mirror(name, patterns),
        Action::AlterMirror { name, patterns } => run.alter_mirror(name, patterns),
        Action::DeleteMirror(name) => run.delete_mirror(name),
        Action::CreateQueue(new) => run.create_queue(new.clone()),
        Action::AlterQueue { name, set, unset, .. } => run.update_queue(name, set, unset),
        Action::DeleteQueue(name) => run.delete_queue(name),
        Action::ConfigureShareGroup { name, set, unset } => {
            run.update_share_group_config(name, set, unset);
        }
        Action::DeclareSchedule { topic, new } => run.declare_schedule(topic, (**new).clone()),
        Action::AddUser { name, password, may } => {
            run.add_user(name, password.as_ref().map(Password::as_str), may);
        }
        Action::SetPassword { name, password } => run.set_password(name, password.as_str()),
        Action::RemoveUser { name, kept, .. } => {
            run.remove_user(name);
            if !kept.is_empty() {
                run.create_acls(kept);
            }
        }
        Action::Grant(name, right) => run.grant(name, right),
        Action::CreateAcls(_) => run.create_acls(&acls),
        Action::DeleteAcls(_) => run.delete_acls(&acls),
        Action::SetQuota(quota) => run.set_quota(quota),
        Action::SetAuth { to, .. } => run.set_auth((*to).into()),
        // The metadata holds neither schemas nor schedules. Planning has checked the subjects.
        Action::RegisterSchema(_) => run.register_schemas(),
        Action::SetSchemaSettings(..)
        | Action::DeleteSubject(_)
        | Action::CancelSchedule(_)
        | Action::SetBalancing(_) => {}
    }
}
