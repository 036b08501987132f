//! Validates an edit of users, rules or quotas, and works out the resulting change.
//!
//! Deterministic: from feature level 6 on the metadata state machine runs this, so that concurrent
//! edits cannot overwrite each other or break an invariant between them.

use highwater_wire::internal::edit_access::Edit;
use highwater_wire::internal::{
    AddKey, AlterQuota, AlterScram, ChangeAccess, PutUser, RevokeKey, RightImage, ScramImage,
    UserImage,
};
use highwater_wire::v1::{AuthState, Quota};

use super::{Access, CLIENT_ID_BYTES_MAX, filter_matches};
use crate::access::{GROUP_PREFIX, NAME_BYTES_MAX, USER_PREFIX, secrets};
use crate::error::{Argument, BrokerError};

/// Maximum number of unexpired API keys per user.
const KEYS_MAX: usize = 8;
/// Maximum number of quotas with a client ID.
const CLIENT_QUOTAS_MAX: usize = 10_000;

/// Why an edit is invalid in the current state.
#[derive(Debug, PartialEq, Eq)]
pub struct Rejection {
    pub kind: Option<Argument>,
    pub field: &'static str,
    pub why: String,
}

impl From<Rejection> for BrokerError {
    fn from(Rejection { kind, field, why }: Rejection) -> Self {
        let field = field.to_owned();
        match kind {
            Some(kind) => Self::Argument { kind, field, why },
            None => Self::InvalidArgument { field, why },
        }
    }
}

fn reject<T>(field: &'static str, why: impl Into<String>) -> Result<T, Rejection> {
    Err(Rejection { kind: None, field, why: why.into() })
}

fn store_user(user: UserImage) -> ChangeAccess {
    ChangeAccess { users: vec![user], ..Default::default() }
}

impl Access {
    /// Returns the state after `edit`, and the change that produces it. The change's
    /// `removed_rights` holds only rules that existed. A change cannot express a session or a quota
    /// by client ID, so only the state machine can apply such an edit.
    pub fn edited(&self, edit: &Edit) -> Result<(Self, ChangeAccess), Rejection> {
        if let Edit::AlterQuota(alter) = edit
            && let Some(client_id) = &alter.client_id
        {
            return Ok((self.with_client_quota(client_id, alter)?, ChangeAccess::default()));
        }
        let change = self.plan(edit)?;
        let mut next = self.clone();
        next.apply(&change);
        match edit {
            Edit::StartSession(session) => next.sessions.start(session),
            Edit::EndSession(secret_hash) => next.sessions.end(secret_hash),
            _ => {}
        }
        if next.state() == AuthState::On && !next.acls.has_administrator() {
            if change.state() == AuthState::On {
                return reject(
                    "state",
                    "the cluster would have no administrator: first give a user 'admin' on the \
                     cluster (broker-cli user add NAME --may 'admin cluster')",
                );
            }
            // A cluster created with `auth.initial = "on"` has no administrator at first.
            if self.acls.has_administrator() {
                return reject(
                    "user",
                    "no other user has 'admin' on the cluster: give it to another user first",
                );
            }
        }
        Ok((next, change))
    }

    /// Whether a user is stored or has ACL rules. A user that authenticates with a certificate or
    /// token needs only rules.
    pub fn knows_user(&self, name: &str) -> bool {
        self.users.get(name).is_some()
            || !self.acls.for_principal(&format!("User:{name}")).is_empty()
    }

    /// Returns the principal for the name in a grant. `Group:NAME` is also a valid user name, so it
    /// means a group only if there is no such user.
    pub fn grantee(&self, name: &str) -> String {
        if name.starts_with(GROUP_PREFIX) && !self.knows_user(name) {
            return name.to_owned();
        }
        [USER_PREFIX, name].concat()
    }

    fn plan(&self, edit: &Edit) -> Result<ChangeAccess, Rejection> {
        let mut change = ChangeAccess::default();
        match edit {
            Edit::PutUser(put) => return self.put_user(put),
            Edit::AlterScram(alter) => return self.alter_scram(alter).map(store_user),
            Edit::AddKey(add) => return self.add_key(add).map(store_user),
            Edit::RevokeKey(revoke) => return self.revoke_key(revoke).map(store_user),
            Edit::SetState(state) => change.state = *state,
            Edit::RemoveUser(name) => change.removed_users.push(self.user(name, true)?.name),
            Edit::AddRules(added) => change.rights.clone_from(&added.rules),
            Edit::RemoveRules(removed) => {
                let exists =
                    |rule: &&RightImage| self.acls.for_principal(&rule.principal).contains(rule);
                change.removed_rights = removed.rules.iter().filter(exists).cloned().collect();
            }
            Edit::RemoveMatchingRules(removed) => {
                let matches =
                    |rule: &&RightImage| removed.filters.iter().any(|it| filter_matches(it, rule));
                change.removed_rights = self.acls.iter().filter(matches).cloned().collect();
            }
            Edit::AlterQuota(alter) => change.quotas.push(self.alter_quota(alter)),
            Edit::StartSession(_) | Edit::EndSession(_) => {}
        }
        Ok(change)
    }

    /// Returns a copy of the stored user, or a new user without credentials.
    fn user(&self, name: &str, must_exist: bool) -> Result<UserImage, Rejection> {
        if must_exist && !self.knows_user(name) {
            let why = format!("there is no user '{name}'; 'broker-cli user list' shows all users");
            return reject("user", why);
        }
        let new = || UserImage { name: name.to_owned(), ..Default::default() };
        Ok(self.users.get(name).cloned().unwrap_or_else(new))
    }

    fn put_user(&self, put: &PutUser) -> Result<ChangeAccess, Rejection> {
        let is_stored = self.users.get(&put.name).is_some();
        if put.must_exist == Some(false) && is_stored {
            return reject("user", format!("'{}' already exists", put.name));
        }
        let mut user = self.user(&put.name, put.must_exist == Some(true))?;
        if !put.scram.is_empty() {
            user.scram.clone_from(&put.scram);
        }
        let new_users = if is_stored { Vec::new() } else { vec![put.name.clone()] };
        Ok(ChangeAccess { rights: put.rules.clone(), new_users, ..store_user(user) })
    }

    /// Returns the user with its SCRAM credentials changed. The newest credential comes last.
    ///
    /// Kafka's tools send a salted hash, so the broker cannot determine whether two credentials are
    /// for the same password. Replacing a credential therefore counts as a password change, and
    /// deletes the other mechanism's credential. Adding a credential for a second mechanism keeps
    /// the first.
    fn alter_scram(&self, alter: &AlterScram) -> Result<UserImage, Rejection> {
        let mut user = self.user(&alter.name, alter.must_exist)?;
        let has = |bits: u32| user.scram.iter().any(|it| it.bits == bits);
        if let Some(bits) = alter.deleted_bits.iter().find(|bits| !has(**bits)) {
            let why = format!("user '{}' has no SCRAM-SHA-{bits} credential", alter.name);
            let kind = Argument::MissingCredential;
            return Err(Rejection { kind: Some(kind), field: kind.name(), why });
        }
        let replaces = |new: &ScramImage| has(new.bits) && !user.scram.contains(new);
        if alter.set.iter().any(replaces) {
            user.scram.clear();
        }
        user.scram.retain(|it| !alter.deleted_bits.contains(&it.bits) && !alter.set.contains(it));
        user.scram.extend(alter.set.iter().cloned());
        Ok(user)
    }

    fn add_key(&self, add: &AddKey) -> Result<UserImage, Rejection> {
        let mut user = self.user(&add.user, true)?;
        let Some(key) = add.key.as_ref().filter(|key| self.users.key(&key.id).is_none()) else {
            return reject("key", "the generated key ID is already in use; try again");
        };
        user.keys.retain(|old| secrets::is_unexpired(old, key.created_at_ms));
        if user.keys.len() >= KEYS_MAX {
            return reject("user", format!("already has {KEYS_MAX} keys; revoke one first"));
        }
        user.keys.push(key.clone());
        Ok(user)
    }

    fn revoke_key(&self, RevokeKey { user, id }: &RevokeKey) -> Result<UserImage, Rejection> {
        let mut user = self.user(user, true)?;
        let Some(position) = user.keys.iter().position(|key| key.id == *id) else {
            return reject("key", format!("user '{}' has no key '{id}'", user.name));
        };
        user.keys.remove(position);
        Ok(user)
    }

    fn with_client_quota(&self, client_id: &str, alter: &AlterQuota) -> Result<Self, Rejection> {
        if !(1..=CLIENT_ID_BYTES_MAX).contains(&client_id.len()) {
            return reject("client_id", format!("must have 1 to {CLIENT_ID_BYTES_MAX} bytes"));
        }
        if alter.user.len() > NAME_BYTES_MAX {
            return reject("user", format!("must have at most {NAME_BYTES_MAX} bytes"));
        }
        let quota = self.alter_quota(alter);
        if quota.connections > 0 {
            let why = "can be limited only by user, because a connection has no fixed client ID";
            return reject("connections", why);
        }
        let mut next = self.clone();
        next.quotas.set(client_id, quota);
        if next.quotas.client_quota_count() > CLIENT_QUOTAS_MAX {
            let why = format!("the limit of {CLIENT_QUOTAS_MAX} quotas by client ID is reached");
            return reject("client_id", why);
        }
        Ok(next)
    }

    fn alter_quota(&self, alter: &AlterQuota) -> Quota {
        let client_id = alter.client_id.as_deref().unwrap_or_default();
        let old = self.quotas.get(&alter.user, client_id).cloned().unwrap_or_default();
        Quota {
            user: alter.user.clone(),
            publish_bytes_per_s: alter.publish_bytes_per_s.unwrap_or(old.publish_bytes_per_s),
            consume_bytes_per_s: alter.consume_bytes_per_s.unwrap_or(old.consume_bytes_per_s),
            requests_per_s: alter.requests_per_s.unwrap_or(old.requests_per_s),
            connections: alter.connections.unwrap_or(old.connections),
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::internal::{KeyImage, RuleFilter, RuleFilters, Rules};

    use super::*;
    use crate::access::rights::{CLUSTER, CLUSTER_NAME, Operation};

    fn edit(access: &mut Access, edit: Edit) -> Result<ChangeAccess, &'static str> {
        let (next, change) = access.edited(&edit).map_err(|rejection| rejection.field)?;
        *access = next;
        Ok(change)
    }

    fn admin_rule(user: &str) -> RightImage {
        RightImage {
            principal: format!("User:{user}"),
            kind: CLUSTER,
            name: CLUSTER_NAME.into(),
            operation: Operation::ALL.0,
            host: "*".into(),
            ..Default::default()
        }
    }

    fn put(name: &str, scram: &[ScramImage], must_exist: bool) -> Edit {
        let (name, scram, must_exist) = (name.into(), scram.into(), Some(must_exist));
        Edit::PutUser(PutUser { name, scram, rules: Vec::new(), must_exist })
    }

    fn scram(bits: u32, password: &'static str) -> ScramImage {
        ScramImage { bits, stored_key: password.into(), ..Default::default() }
    }

    fn alter_scram(set: &[ScramImage], deleted_bits: &[u32]) -> Edit {
        let (set, deleted_bits) = (set.into(), deleted_bits.into());
        Edit::AlterScram(AlterScram { name: "a".into(), set, deleted_bits, must_exist: true })
    }

    fn add_key(id: usize, created_at_ms: i64, expires_at_ms: i64) -> Edit {
        let key =
            KeyImage { id: id.to_string(), created_at_ms, expires_at_ms, ..Default::default() };
        Edit::AddKey(AddKey { user: "a".into(), key: Some(key) })
    }

    fn with_user() -> Access {
        let mut access = Access::default();
        edit(&mut access, put("a", &[scram(256, "old"), scram(512, "old")], false)).unwrap();
        access
    }

    #[test]
    fn keys_are_limited_and_found_by_id_until_they_are_revoked_or_expire() {
        let mut access = with_user();
        for id in 0..KEYS_MAX {
            edit(&mut access, add_key(id, 0, if id == 0 { 10 } else { 0 })).unwrap();
        }
        assert_eq!(edit(&mut access, add_key(8, 9, 0)), Err("user"));
        edit(&mut access, add_key(8, 10, 0)).unwrap();
        let revoke = Edit::RevokeKey(RevokeKey { user: "a".into(), id: "3".into() });
        edit(&mut access, revoke.clone()).unwrap();
        assert_eq!(edit(&mut access, revoke), Err("key"));
        for access in [Access::from_image(access.to_image().unwrap()), access] {
            let found = (0..=8).filter(|id| access.users.key(&id.to_string()).is_some());
            assert_eq!(found.collect::<Vec<_>>(), [1, 2, 4, 5, 6, 7, 8]);
        }
    }

    #[test]
    fn credential_change_does_not_recreate_a_removed_user() {
        let mut access = with_user();
        edit(&mut access, add_key(1, 0, 0)).unwrap();
        assert_eq!(edit(&mut access, put("a", &[], false)), Err("user"));
        edit(&mut access, Edit::RemoveUser("a".into())).unwrap();
        let new = [scram(512, "new")];
        for late in [add_key(2, 0, 0), put("a", &new, true), alter_scram(&new, &[])] {
            assert_eq!(edit(&mut access, late), Err("user"));
        }
        assert!(access.to_image().is_none() && access.users.key("1").is_none());
    }

    #[test]
    fn replacing_a_scram_credential_deletes_the_other_and_adding_one_does_not() {
        let mut access = with_user();
        let mut after = |set: &[ScramImage], deleted: &[u32]| {
            edit(&mut access, alter_scram(set, deleted)).map(|it| it.users[0].scram.clone())
        };
        let new = [scram(512, "new"), scram(256, "new")];
        assert_eq!(after(&new[..1], &[]).unwrap(), new[..1]);
        assert_eq!(after(&new[1..], &[]).unwrap(), new, "two requests, one password");
        assert_eq!(after(&new[1..], &[]).unwrap(), new, "the same request again");
        let both = [scram(256, "both"), scram(512, "both")];
        assert_eq!(after(&both, &[]).unwrap(), both);
        assert_eq!(after(&[], &[256]).unwrap(), both[1..]);
        assert_eq!(after(&[], &[256]), Err("credential"));
    }

    #[test]
    fn no_edit_leaves_an_enforcing_cluster_without_an_administrator() {
        let mut access = Access::default();
        let rules = |rules: &[RightImage]| Rules { rules: rules.into() };
        let turn_on = Edit::SetState(AuthState::On.into());
        assert_eq!(edit(&mut access, turn_on.clone()), Err("state"));
        edit(&mut access, Edit::AddRules(rules(&["a", "b"].map(admin_rule)))).unwrap();
        edit(&mut access, turn_on).unwrap();
        let everything = RuleFilters { filters: vec![RuleFilter::default()] };
        assert_eq!(edit(&mut access, Edit::RemoveMatchingRules(everything)), Err("user"));
        let removed = edit(&mut access, Edit::RemoveRules(rules(&["b", "c"].map(admin_rule))));
        assert_eq!(removed.unwrap().removed_rights, [admin_rule("b")]);
        for last in [
            Edit::RemoveUser("a".into()),
            Edit::RemoveRules(rules(&[admin_rule("a")])),
            Edit::AddRules(rules(&[RightImage { is_denied: true, ..admin_rule("*") }])),
        ] {
            assert_eq!(edit(&mut access, last), Err("user"));
        }
    }

    #[test]
    fn a_quota_edit_leaves_the_other_limits_alone() {
        let mut access = Access::default();
        let alter = |connections, requests_per_s| {
            let user = "a".into();
            Edit::AlterQuota(AlterQuota { user, connections, requests_per_s, ..Default::default() })
        };
        edit(&mut access, alter(Some(1), None)).unwrap();
        edit(&mut access, alter(None, Some(2))).unwrap();
        let quota = access.quotas.get("a", "").unwrap();
        assert_eq!((quota.connections, quota.requests_per_s), (1, 2));
        edit(&mut access, alter(Some(0), Some(0))).unwrap();
        assert_eq!(access.quotas.get("a", ""), None);
    }

    fn client_quota(user: &str, client_id: &str, requests_per_s: u64) -> AlterQuota {
        AlterQuota {
            user: user.into(),
            client_id: Some(client_id.into()),
            requests_per_s: Some(requests_per_s),
            ..Default::default()
        }
    }

    #[test]
    fn client_quotas_survive_a_snapshot_and_are_removed_with_their_user() {
        let mut access = with_user();
        for user in ["", "a"] {
            edit(&mut access, Edit::AlterQuota(client_quota(user, "etl", 1))).unwrap();
        }
        let (image, quotas) = (access.to_image().unwrap(), access.quotas.by_client_id());
        assert_eq!((image.quotas.len(), quotas.len()), (0, 2));
        let mut restored = Access::from_image(image).with_client_quotas(quotas.clone());
        assert_eq!(restored.quotas.by_client_id(), quotas);
        edit(&mut restored, Edit::RemoveUser("a".into())).unwrap();
        assert_eq!(restored.quotas.by_client_id(), quotas[..1]);
    }

    #[test]
    fn client_quotas_are_validated_and_limited_in_number() {
        let mut access = Access::default();
        let quota = Quota { requests_per_s: 1, ..Default::default() };
        (1..CLIENT_QUOTAS_MAX).for_each(|id| access.quotas.set(&id.to_string(), quota.clone()));
        let mut alter = |change| edit(&mut access, Edit::AlterQuota(change)).map(drop);
        assert_eq!(alter(client_quota("", "", 1)), Err("client_id"));
        assert_eq!(alter(client_quota("", &"x".repeat(257), 1)), Err("client_id"));
        assert_eq!(alter(client_quota(&"x".repeat(513), "etl", 1)), Err("user"));
        let connections = AlterQuota { connections: Some(1), ..client_quota("", "etl", 1) };
        assert_eq!(alter(connections), Err("connections"));
        assert_eq!(alter(client_quota("", "last", 1)), Ok(()));
        assert_eq!(alter(client_quota("", "one more", 1)), Err("client_id"));
        assert_eq!(alter(client_quota("", "last", 2)), Ok(()));
    }
}
