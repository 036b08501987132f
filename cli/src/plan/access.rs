//! Plans the changes to users, rules and the authorization state.
//!
//! A deny rule is removed only if `prune.acls` covers its principal. The rule stays even when its
//! user is removed, because that user could still log in with a certificate or a token.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::shell::printable;
use highwater_client::{Acl, Auth, Right, User};

use super::{Action, Change, Password, Step};
use crate::acl::{self, GROUP_PREFIX, WILDCARD, is_plain_user_name, principal_of, user_of};
use crate::failure::Failure;
use crate::manifest::{AuthSetting, Manifest, UserEntry, matches_any};

/// The users and rules of a cluster.
#[derive(Debug)]
pub(crate) struct AccessState {
    /// The users by name, including principals that have only rules.
    pub(crate) users: BTreeMap<String, User>,
    pub(crate) acls: BTreeSet<Acl>,
}

impl AccessState {
    pub(crate) fn new(users: Vec<User>, acls: Vec<Acl>) -> Self {
        let users = users.into_iter().map(|user| (user.name.clone(), user)).collect();
        Self { users, acls: acls.into_iter().collect() }
    }

    /// Whether an entry under `users` names a group. As in `user may`, an existing user has priority.
    fn is_group(&self, name: &str) -> bool {
        name.starts_with(GROUP_PREFIX) && !self.users.contains_key(name)
    }

    /// Returns the rules of a permission of a user, or of `Group:NAME`.
    fn rules_of(&self, name: &str, right: &Right) -> Vec<Acl> {
        let mut acls = right.acls(name);
        if self.is_group(name) {
            acls.iter_mut().for_each(|acl| name.clone_into(&mut acl.principal));
        }
        acls
    }

    /// Whether all rules of a permission exist.
    pub(crate) fn has(&self, user: &str, right: &Right) -> bool {
        let acls = self.rules_of(user, right);
        !acls.is_empty() && acls.iter().all(|acl| self.acls.contains(acl))
    }
}

struct Planner<'a> {
    manifest: &'a Manifest,
    state: &'a AccessState,
    /// Every rule that the files declare, under `acls` or `may`.
    desired: BTreeSet<Acl>,
    /// The principals of those rules.
    desired_principals: BTreeSet<String>,
    /// Existing rules that the files do not declare and no step removes yet, by principal.
    undeclared: BTreeMap<&'a str, Vec<&'a Acl>>,
    steps: Vec<Step>,
}

impl Step {
    /// Returns the steps that make the cluster's users and rules match the manifest.
    /// `passwords` has those to set, by user.
    pub(crate) fn access(
        manifest: &Manifest,
        state: &AccessState,
        passwords: &BTreeMap<String, Password>,
    ) -> Result<Vec<Self>, Failure> {
        let mut planner = Planner::new(manifest, state);
        for (name, entry) in &manifest.users {
            let password = passwords.get(name).cloned();
            match state.users.get(name) {
                Some(user) => planner.alter_user(entry, user, password),
                None => planner.add_user(name, entry, password),
            }
        }
        planner.add_rules();
        for user in
            state.users.values().filter(|user| matches_any(&manifest.prune.users, &user.name))
        {
            match manifest.users.contains_key(&user.name) {
                true => planner.prune_permissions(user),
                false => planner.remove_user(user),
            }
        }
        for name in manifest.users.keys() {
            if state.is_group(name) && matches_any(&manifest.prune.users, name) {
                planner.prune_group(name);
            }
        }
        planner.prune_rules();
        Ok(planner.steps)
    }

    /// Returns the step that changes the authorization state, if it differs.
    pub(crate) fn auth(current: Auth, desired: AuthSetting) -> Option<Self> {
        let from = AuthSetting::from(current);
        let (what, how) = ("authorization".to_owned(), format!("{from} -> {desired}"));
        (from != desired)
            .then(|| Self::new(Change::Alter, what, how, Action::SetAuth { from, to: desired }))
    }

    fn for_user(change: Change, name: &str, how: String, action: Action) -> Self {
        Self::new(change, format!("user {}", printable(name)), how, action)
    }

    fn remove_rule(acl: &Acl) -> Self {
        let action = Action::DeleteAcls(vec![acl.clone()]);
        Self::for_user(Change::Remove, user_of(&acl.principal), acl::describe(acl), action)
    }
}

impl<'a> Planner<'a> {
    fn new(manifest: &'a Manifest, state: &'a AccessState) -> Self {
        let mut desired: BTreeSet<Acl> =
            manifest.acls.iter().map(|entry| entry.0.clone()).collect();
        for (name, entry) in &manifest.users {
            desired.extend(entry.rights().flat_map(|right| state.rules_of(name, right)));
        }
        let mut undeclared: BTreeMap<&str, Vec<&Acl>> = BTreeMap::new();
        for acl in state.acls.iter().filter(|acl| !desired.contains(acl)) {
            undeclared.entry(&acl.principal).or_default().push(acl);
        }
        let desired_principals = desired.iter().map(|acl| acl.principal.clone()).collect();
        Self { manifest, state, desired, desired_principals, undeclared, steps: Vec::new() }
    }

    fn add_user(&mut self, name: &str, entry: &UserEntry, password: Option<Password>) {
        let has_rules = self.desired_principals.contains(&principal_of(name));
        // Rules can name principals that `user add` rejects, and they need no user record.
        let needs_no_record = name == WILDCARD
            || self.state.is_group(name)
            || (has_rules && !is_plain_user_name(name));
        if entry.is_quota_only() || (needs_no_record && entry.password_file.is_none()) {
            return self.grant(name, entry);
        }
        let may: Vec<Right> = entry.rights().cloned().collect();
        let mut how = match (may.is_empty(), has_rules) {
            (true, false) => "has no permissions yet".to_owned(),
            (true, true) => "has rules under 'acls' only".to_owned(),
            (false, _) => may_text(&may),
        };
        how.extend(password.as_ref().map(|_| "; gets a password"));
        let action = Action::AddUser { name: name.to_owned(), password, may };
        self.steps.push(Step::for_user(Change::Add, name, how, action));
    }

    fn alter_user(&mut self, entry: &UserEntry, user: &User, password: Option<Password>) {
        if let Some(password) = password {
            let action = Action::SetPassword { name: user.name.clone(), password };
            let how = "gets a password".to_owned();
            self.steps.push(Step::for_user(Change::Alter, &user.name, how, action));
        }
        self.grant(&user.name, entry);
    }

    fn grant(&mut self, name: &str, entry: &UserEntry) {
        for right in entry.rights().filter(|right| !self.state.has(name, right)) {
            let acls = self.state.rules_of(name, right);
            let action = match !is_plain_user_name(name) && !acls.is_empty() {
                true => Action::CreateAcls(acls),
                false => Action::Grant(name.to_owned(), right.clone()),
            };
            self.steps.push(Step::for_user(Change::Add, name, may_text([right]), action));
        }
    }

    fn add_rules(&mut self) {
        let declared: BTreeSet<&Acl> = self.manifest.acls.iter().map(|entry| &entry.0).collect();
        for acl in declared.into_iter().filter(|acl| !self.state.acls.contains(acl)) {
            let (name, action) = (user_of(&acl.principal), Action::CreateAcls(vec![acl.clone()]));
            self.steps.push(Step::for_user(Change::Add, name, acl::describe(acl), action));
        }
    }

    /// Revokes the undeclared permissions of a declared user.
    fn prune_permissions(&mut self, user: &User) {
        let Some(undeclared) = self.undeclared.get_mut(principal_of(&user.name).as_str()) else {
            return;
        };
        for right in &user.rights {
            let acls = right.acls(&user.name);
            let removed: Vec<Acl> =
                undeclared.extract_if(.., |acl| acls.contains(acl)).cloned().collect();
            if removed.is_empty() {
                continue;
            }
            let action = Action::DeleteAcls(removed);
            self.steps.push(Step::for_user(Change::Remove, &user.name, may_text([right]), action));
        }
    }

    /// Removes the undeclared allow rules of a declared group.
    fn prune_group(&mut self, principal: &str) {
        let Some(undeclared) = self.undeclared.get_mut(principal) else { return };
        self.steps.extend(undeclared.extract_if(.., |acl| !acl.is_deny).map(Step::remove_rule));
    }

    /// Removes an undeclared user, but keeps its deny rules and any declared rules.
    fn remove_user(&mut self, user: &User) {
        let principal = principal_of(&user.name);
        let prunes_denials = self.prunes_rules_of(&principal);
        let undeclared = self.undeclared.remove(principal.as_str()).unwrap_or_default();
        let (removed, denials): (Vec<&Acl>, Vec<&Acl>) =
            undeclared.into_iter().partition(|acl| !acl.is_deny || prunes_denials);
        let mut kept: Vec<Acl> = denials.into_iter().cloned().collect();
        if self.desired_principals.contains(&principal) {
            kept.extend(self.desired.iter().filter(|acl| acl.principal == principal).cloned());
        }
        let has_credentials = user.has_password || !user.keys.is_empty();
        if !kept.is_empty() && !has_credentials {
            return self.steps.extend(removed.into_iter().map(Step::remove_rule));
        }
        let as_rights: Vec<Acl> =
            user.rights.iter().flat_map(|right| right.acls(&user.name)).collect();
        let mut how = Vec::from_iter((!user.rights.is_empty()).then(|| may_text(&user.rights)));
        how.extend(
            removed.iter().filter(|acl| !as_rights.contains(acl)).map(|acl| acl::describe(acl)),
        );
        how.extend(kept.iter().map(|acl| format!("keeps: {}", acl::describe(acl))));
        if how.is_empty() {
            how.push("has no permissions".to_owned());
        }
        let drops_denials = removed.iter().any(|acl| acl.is_deny);
        let action = Action::RemoveUser { name: user.name.clone(), kept, drops_denials };
        self.steps.push(Step::for_user(Change::Remove, &user.name, how.join("; "), action));
    }

    fn prune_rules(&mut self) {
        for (principal, acls) in std::mem::take(&mut self.undeclared) {
            if self.prunes_rules_of(principal) {
                self.steps.extend(acls.into_iter().map(Step::remove_rule));
            }
        }
    }

    fn prunes_rules_of(&self, principal: &str) -> bool {
        [principal, user_of(principal)]
            .iter()
            .any(|name| matches_any(&self.manifest.prune.acls, name))
    }
}

fn may_text<'a>(rights: impl IntoIterator<Item = &'a Right>) -> String {
    let rights: Vec<String> = rights.into_iter().map(ToString::to_string).collect();
    format!("may {}", printable(&rights.join(", ")))
}
