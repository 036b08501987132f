//! Administration of users, their passwords and API keys, and the authorization switch.
//!
//! This module validates requests. The state machine makes the checks that depend on the current
//! state (`access/store/edit.rs`).

use std::ops::RangeInclusive;

use highwater_wire::internal::edit_access::Edit;
use highwater_wire::internal::{
    AddKey, AlterScram, KeyImage, PutUser, RevokeKey, RightImage, ScramImage,
};
use highwater_wire::v1::{self, AuthState};

use super::AccessService;
use super::permissions::validated_rules;
use crate::access::rights::{self, Operation};
use crate::access::{
    Access, GROUP_PREFIX, Principal, Quotas, Resource, Right, check_password_user_name,
    check_user_name, secrets,
};
use crate::error::{Argument, BrokerError};
use crate::service::authorizer::audit::qualified;
use crate::service::error::invalid;
use crate::service::run_blocking;

/// The iteration counts that Kafka accepts for SCRAM.
const ITERATIONS: RangeInclusive<u32> = 4_096..=16_384;
const PASSWORD_BYTES: RangeInclusive<usize> = 8..=1_024;

/// The non-secret parameters of a SCRAM credential.
#[derive(Clone, Copy, Debug)]
pub struct ScramInfo {
    pub bits: u32,
    pub iterations: u32,
}

/// Returns the name of a state that a request may set.
pub(in crate::service) fn auth_state_name(state: AuthState) -> Result<&'static str, BrokerError> {
    match state {
        AuthState::Unspecified => Err(invalid("state", "must be open, observe or on")),
        AuthState::Open => Ok("open"),
        AuthState::Observe => Ok("observe"),
        AuthState::On => Ok("on"),
    }
}

/// Validates a user's name, password and permissions, and returns the rules of the permissions.
pub(in crate::service) fn validated_user_rules(
    request: &v1::PutUserRequest,
) -> Result<Vec<RightImage>, BrokerError> {
    let v1::PutUserRequest { name, password, rights, .. } = request;
    let has_password = !password.is_empty();
    let check_name = if has_password { check_password_user_name } else { check_user_name };
    check_name(name).map_err(|error| invalid("user", error.to_string()))?;
    if has_password && !PASSWORD_BYTES.contains(&password.len()) {
        return Err(invalid("password", "must be 8 to 1024 bytes long"));
    }
    let mut rules = Vec::new();
    for right in rights {
        rules.extend(validated_rules(&qualified(name), right)?);
    }
    Ok(rules)
}

impl AccessService {
    /// Turns authorization on or off, if the nodes' listeners allow that.
    pub async fn set_auth(
        &self,
        principal: &Principal,
        state: AuthState,
    ) -> Result<(), BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let state_name = auth_state_name(state)?;
        self.cluster.check_auth_state(state).await?;
        node.edit_access(Edit::SetState(state.into())).await?;
        self.authorizer.audit_change(
            principal,
            Resource::Cluster.to_string(),
            format!("auth {state_name}"),
        );
        Ok(())
    }

    /// Adds a user, or sets its password and grants it permissions. A request that only sets a
    /// password does not create the user.
    pub async fn put_user(
        &self,
        principal: &Principal,
        request: v1::PutUserRequest,
    ) -> Result<(), BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let rules = validated_user_rules(&request)?;
        self.authorizer.check_effective(&rules)?;
        let v1::PutUserRequest { name, password, rights, is_new } = request;
        let has_password = !password.is_empty();
        let must_exist = if is_new {
            Some(false)
        } else {
            ((has_password && rules.is_empty()) || self.authorizer.access().knows_user(&name))
                .then_some(true)
        };
        let mut scram = Vec::new();
        if has_password {
            let hash = move || Ok(secrets::hash_password(&password));
            scram = run_blocking(&self.tasks, "hashing a password", hash).await?;
        }
        let user = qualified(&name);
        node.edit_access(Edit::PutUser(PutUser { name, scram, rules, must_exist })).await?;
        let mut changes = Vec::new();
        changes.extend(is_new.then(|| "added".to_owned()));
        changes.extend(has_password.then(|| "new password".to_owned()));
        changes.extend(rights.iter().map(|it| format!("may {}", rights::format_permission(it))));
        self.authorizer.audit_change(principal, user, changes.join(", "));
        Ok(())
    }

    /// Sets and deletes SCRAM credentials, as Kafka's tools do. Creates a user that is unknown.
    pub async fn alter_scram(
        &self,
        principal: &Principal,
        name: &str,
        set: Vec<ScramImage>,
        deleted_bits: Vec<u32>,
    ) -> Result<(), BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        check_password_user_name(name)
            .map_err(|error| Argument::InvalidCredential.error(error.to_string()))?;
        if !set.iter().all(|it| ITERATIONS.contains(&it.iterations) && !it.salt.is_empty()) {
            return Err(
                Argument::InvalidCredential.error("needs a salt and 4096 to 16384 iterations")
            );
        }
        let change = if set.is_empty() { "a password removed" } else { "new password" };
        let must_exist = self.authorizer.access().knows_user(name);
        let alter = AlterScram { name: name.to_owned(), set, deleted_bits, must_exist };
        node.edit_access(Edit::AlterScram(alter)).await?;
        self.authorizer.audit_change(principal, qualified(name), change.to_owned());
        Ok(())
    }

    pub async fn remove_user(&self, principal: &Principal, name: &str) -> Result<(), BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        node.edit_access(Edit::RemoveUser(name.to_owned())).await?;
        self.authorizer.audit_change(principal, qualified(name), "removed".to_owned());
        Ok(())
    }

    /// Creates an API key, which never expires if `lifetime_ms` is 0. Only its hash is stored.
    pub async fn create_key(
        &self,
        principal: &Principal,
        user: &str,
        lifetime_ms: i64,
    ) -> Result<v1::CreateKeyResponse, BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        // Adding a key removes those that have expired by this time.
        let now_ms = node.trusted_time_ms()?;
        let expires_at_ms = match lifetime_ms {
            0 => 0,
            1.. => now_ms.saturating_add(lifetime_ms),
            _ => return Err(invalid("lifetime", "cannot be negative")),
        };
        let (key, stored) = secrets::new_key(now_ms, expires_at_ms);
        let id = stored.id.clone();
        node.edit_access(Edit::AddKey(AddKey { user: user.to_owned(), key: Some(stored) })).await?;
        self.authorizer.audit_change(principal, qualified(user), format!("new key {id}"));
        Ok(v1::CreateKeyResponse { id, key })
    }

    pub async fn revoke_key(
        &self,
        principal: &Principal,
        user: &str,
        id: &str,
    ) -> Result<(), BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let revoke = RevokeKey { user: user.to_owned(), id: id.to_owned() };
        node.edit_access(Edit::RevokeKey(revoke)).await?;
        self.authorizer.audit_change(principal, qualified(user), format!("key {id} revoked"));
        Ok(())
    }

    /// Every user, without secrets, including those that only have rules.
    pub fn users(&self, principal: &Principal) -> Result<Vec<v1::User>, BrokerError> {
        self.authorizer.authorize(principal, Right::Admin, Resource::Cluster)?;
        let access = &self.node.shared_member_view()?.access;
        let with_rules = access.acls.iter().filter_map(|it| it.principal.strip_prefix("User:"));
        let stored = access.users.values().map(|it| it.name.as_str());
        let mut names: Vec<&str> = stored.chain(with_rules).collect();
        names.sort_unstable();
        names.dedup();
        Ok(names.into_iter().map(|name| describe(access, name)).collect())
    }

    /// The principal of every group that has rules, with its permissions as text.
    pub fn group_permissions(
        &self,
        principal: &Principal,
    ) -> Result<Vec<(String, Vec<String>)>, BrokerError> {
        self.authorizer.authorize(principal, Right::Admin, Resource::Cluster)?;
        let acls = &self.node.shared_member_view()?.access.acls;
        let with_permissions = |group: &str| {
            let (permissions, others) = rights::to_permissions(acls.for_principal(group));
            (
                group.to_owned(),
                permissions.iter().map(rights::format_permission).chain(others).collect(),
            )
        };
        Ok(acls
            .principals()
            .filter(|name| name.starts_with(GROUP_PREFIX))
            .map(with_permissions)
            .collect())
    }

    /// One user without its secrets, and the quotas that name it.
    pub fn user(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<Option<(v1::User, Quotas)>, BrokerError> {
        self.authorizer.authorize(principal, Right::Admin, Resource::Cluster)?;
        let access = &self.node.shared_member_view()?.access;
        let found = || (describe(access, name), access.quotas.of_user(name));
        Ok(access.knows_user(name).then(found))
    }

    /// The SCRAM credentials of these users, or of all users with one if `names` is empty.
    pub fn scram_credentials(
        &self,
        principal: &Principal,
        mut names: Vec<String>,
    ) -> Result<Vec<(String, Vec<ScramInfo>)>, BrokerError> {
        self.authorizer.authorize_operation(
            principal,
            Operation::DESCRIBE,
            Resource::Cluster,
            Right::Admin,
        )?;
        let users = &self.node.shared_member_view()?.access.users;
        if names.is_empty() {
            names
                .extend(users.values().filter(|it| !it.scram.is_empty()).map(|it| it.name.clone()));
        }
        let with_credentials = |name: String| {
            let stored = users.get(&name).into_iter().flat_map(|user| &user.scram);
            let info = stored.map(|it| ScramInfo { bits: it.bits, iterations: it.iterations });
            let info = info.collect();
            (name, info)
        };
        Ok(names.into_iter().map(with_credentials).collect())
    }
}

fn describe(access: &Access, name: &str) -> v1::User {
    let stored = access.users.get(name);
    let (rights, other_rights) =
        rights::to_permissions(access.acls.for_principal(&qualified(name)));
    let key = |key: &KeyImage| v1::ApiKey {
        id: key.id.clone(),
        created_at_ms: key.created_at_ms,
        expires_at_ms: key.expires_at_ms,
    };
    v1::User {
        name: name.to_owned(),
        has_password: stored.is_some_and(|it| !it.scram.is_empty()),
        keys: stored.map(|it| it.keys.iter().map(key).collect()).unwrap_or_default(),
        rights,
        other_rights,
    }
}
