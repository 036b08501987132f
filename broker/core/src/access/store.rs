//! Users, rules and quotas as the metadata group stores them.
//!
//! Deterministic, and free of secrets: passwords and keys are stored as hashes.

mod edit;
mod filter;
mod quotas;
mod recheck;
mod sessions;
mod users;

use highwater_wire::internal::{AccessImage, ChangeAccess, SessionImage, UserImage};
use highwater_wire::v1::{AuthState, ClientQuota};

pub use self::filter::filter_matches;
pub use self::quotas::{CLIENT_ID_BYTES_MAX, ClientScope, DEFAULT_QUOTA_NAME, QuotaScope, Quotas};
pub(crate) use self::recheck::Revoked;
pub use self::recheck::authorization;
use self::sessions::Sessions;
use self::users::Users;
use super::rights::AclRules;

/// Users, rules and quotas. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Access {
    state: Option<AuthState>,
    pub users: Users,
    pub acls: AclRules,
    pub quotas: Quotas,
    pub sessions: Sessions,
}

impl Access {
    /// Whether authorization is off, observed or enforced.
    pub fn state(&self) -> AuthState {
        self.state.unwrap_or(AuthState::Open)
    }

    /// Returns the empty state of a newly bootstrapped cluster. `is_on` enforces authorization.
    pub(crate) fn bootstrap(is_on: bool) -> Self {
        Self { state: is_on.then_some(AuthState::On), ..Self::default() }
    }

    /// Applies a change. The error is the name of a new user that already exists.
    pub fn change(&mut self, change: &ChangeAccess) -> Result<(), String> {
        let taken = change.new_users.iter().find(|name| self.users.get(name).is_some());
        if let Some(taken) = taken {
            // A retry after a lost response finds the users that it created, and succeeds.
            let is_same = |user: &UserImage| self.users.get(&user.name) == Some(user);
            return if change.users.iter().all(is_same) { Ok(()) } else { Err(taken.clone()) };
        }
        self.apply(change);
        Ok(())
    }

    fn apply(&mut self, change: &ChangeAccess) {
        if change.state() != AuthState::Unspecified {
            self.state = Some(change.state());
        }
        for name in &change.removed_users {
            self.users.remove(name);
            self.acls.remove_principal(&format!("User:{name}"));
            self.quotas.remove_user(name);
            self.sessions.end_all(|session| session.user == *name);
        }
        for user in &change.users {
            self.users.insert(user.clone());
        }
        change.removed_rights.iter().for_each(|rule| self.acls.remove(rule));
        change.rights.iter().for_each(|rule| self.acls.add(rule.clone()));
        change.quotas.iter().for_each(|quota| self.quotas.set_for_user(quota.clone()));
    }

    /// Returns everything except sessions and the quotas by client ID, which snapshots store
    /// separately.
    pub(crate) fn to_image(&self) -> Option<AccessImage> {
        let image = AccessImage {
            state: self.state.unwrap_or_default().into(),
            users: self.users.values().cloned().collect(),
            rights: self.acls.iter().cloned().collect(),
            quotas: self.quotas.by_user(),
        };
        (image != AccessImage::default()).then_some(image)
    }

    pub(crate) fn from_image(image: AccessImage) -> Self {
        let mut acls = AclRules::default();
        let state = Some(image.state()).filter(|state| *state != AuthState::Unspecified);
        image.rights.into_iter().for_each(|rule| acls.add(rule));
        let mut users = Users::default();
        image.users.into_iter().for_each(|user| users.insert(user));
        let mut quotas = Quotas::default();
        image.quotas.into_iter().for_each(|quota| quotas.set_for_user(quota));
        Self { state, users, acls, quotas, sessions: Sessions::default() }
    }

    /// Adds a snapshot's sessions.
    pub(crate) fn with_sessions(self, sessions: Vec<SessionImage>) -> Self {
        Self { sessions: sessions.into_iter().collect(), ..self }
    }

    /// Adds a snapshot's quotas by client ID.
    pub(crate) fn with_client_quotas(mut self, quotas: Vec<ClientQuota>) -> Self {
        for ClientQuota { client_id, quota } in quotas {
            self.quotas.set(&client_id, quota.unwrap_or_default());
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::internal::RightImage;
    use highwater_wire::v1::Quota;

    use super::*;

    #[test]
    fn user_names_are_unique_and_removal_deletes_rules_and_quota() {
        let user = |name: &str| UserImage { name: name.into(), ..Default::default() };
        let add = |name: &str, keys: u8| ChangeAccess {
            users: vec![UserImage { keys: vec![Default::default(); keys.into()], ..user(name) }],
            new_users: vec![name.into()],
            rights: vec![RightImage { principal: format!("User:{name}"), ..Default::default() }],
            quotas: vec![Quota { user: name.into(), requests_per_s: 5, ..Default::default() }],
            ..Default::default()
        };
        let mut access = Access::default();
        assert_eq!(access.to_image(), None, "the default state adds nothing to a snapshot");
        access.change(&add("a", 0)).unwrap();
        let once = access.to_image();
        access.change(&add("a", 0)).unwrap();
        assert_eq!(access.to_image(), once, "sent again");
        assert_eq!(access.change(&add("a", 1)), Err("a".into()));
        assert_eq!(Access::from_image(access.to_image().unwrap()).to_image(), once);
        let quota = |user: &str, requests_per_s| ChangeAccess {
            quotas: vec![Quota { user: user.into(), requests_per_s, ..Default::default() }],
            ..Default::default()
        };
        access.change(&quota("*", 7)).unwrap();
        let limit = |access: &Access, user| {
            access.quotas.limit(user, "", |it| it.requests_per_s).map(|(limit, _)| limit)
        };
        assert_eq!((limit(&access, "a"), limit(&access, "b")), (Some(5), Some(7)));
        access.change(&quota("*", 0)).unwrap();
        assert_eq!(limit(&access, "b"), None);
        access
            .change(&ChangeAccess { removed_users: vec!["a".into()], ..Default::default() })
            .unwrap();
        assert_eq!(access.to_image(), None);
    }
}
