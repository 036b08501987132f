//! Compares the users, rules and quotas that files declare with those of the cluster.

use std::collections::BTreeMap;

use highwater_client::{Admin, Quota, reason};

use crate::commands::Session;
use crate::commands::acl;
use crate::commands::quota::{self, all_quotas, set_limit};
use crate::failure::Failure;
use crate::manifest::Manifest;
use crate::output::notice;
use crate::plan::{AccessState, Action, Change, Password, SideEffect, Step, quota_subject};
use crate::profile::read_secret;

/// Reads the cluster's users and rules.
pub(in crate::commands) async fn access_state(
    session: &Session,
    admin: &Admin,
) -> Result<AccessState, Failure> {
    let acls = acl::list(session, admin).await?;
    Ok(AccessState::new(session.with_timeout("listing users", admin.users()).await?, acls))
}

pub(super) async fn plan(
    session: &Session,
    admin: &Admin,
    manifest: &Manifest,
) -> Result<Vec<Step>, Failure> {
    let mut steps = Vec::new();
    let mentions_users = !manifest.users.is_empty() || !manifest.prune.users.is_empty();
    if mentions_users || !manifest.acls.is_empty() || !manifest.prune.acls.is_empty() {
        let state = access_state(session, admin).await?;
        steps = Step::access(manifest, &state, &read_passwords(manifest, &state)?)?;
    }
    if let Some(desired) = manifest.auth {
        let (current, _) =
            session.with_timeout("reading the authorization state", admin.auth()).await?;
        steps.extend(Step::auth(current, desired));
    }
    let declared = manifest.quotas();
    let removes_user = steps.iter().any(|step| matches!(step.action, Action::RemoveUser { .. }));
    if declared.is_empty() && !removes_user {
        return Ok(steps);
    }
    let quotas = match all_quotas(session, admin).await {
        // Removing a user does not need the permission to list quotas.
        Err(failure) if declared.is_empty() && failure.has_reason(reason::NOT_ALLOWED) => {
            notice("note: a removed user loses its quotas too, which you may not list");
            return Ok(steps);
        }
        listed => listed?,
    };
    steps.iter_mut().for_each(|step| add_removed_quotas(step, &quotas));
    for (subject, limits) in declared {
        let what = quota_subject(&subject);
        let current = quota::find(&quotas, &subject);
        let mut desired = current.cloned().unwrap_or(subject);
        for (limit, value) in limits {
            set_limit(&mut desired, limit, value.0.as_deref().unwrap_or("0"))
                .map_err(|failure| failure.context(&manifest.key_context(&what, limit)))?;
        }
        steps.extend(Step::quota(current, desired));
    }
    Ok(steps)
}

/// Reads the passwords of the users that have none yet.
fn read_passwords(
    manifest: &Manifest,
    state: &AccessState,
) -> Result<BTreeMap<String, Password>, Failure> {
    let mut passwords = BTreeMap::new();
    for (name, entry) in &manifest.users {
        let Some(file) = &entry.password_file else { continue };
        let has_password = state.users.get(name).is_some_and(|user| user.has_password);
        let context = manifest.key_context(&quota_subject(&Quota::new(name)), "password-file");
        match read_secret(file).map_err(|failure| failure.context(&context)) {
            // Passwords cannot be compared, so an existing one is never replaced.
            Ok(_) if has_password => {}
            Ok(password) => _ = passwords.insert(name.clone(), Password(password)),
            // The file is often deleted once it has been used.
            Err(failure) if has_password => {
                notice(&format!("warning: {}; the user keeps its password", failure.message()));
            }
            Err(failure) => return Err(failure),
        }
    }
    Ok(passwords)
}

/// Lists the quotas that the broker removes along with a user.
fn add_removed_quotas(step: &mut Step, quotas: &[Quota]) {
    let Action::RemoveUser { name, .. } = &step.action else { return };
    for quota in quotas.iter().filter(|quota| quota.user == *name) {
        let mut unlimited = Quota::new(name);
        unlimited.client_id.clone_from(&quota.client_id);
        if let Some(Step { what, how, .. }) = Step::quota(Some(quota), unlimited) {
            step.side_effects.push(SideEffect { change: Change::Remove, what, how });
        }
    }
}
