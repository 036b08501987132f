//! Decides whether the broker may copy a queue's messages to its dead-letter topic (ADR 63).
//!
//! No request is in progress at that time, so the decision uses the current permissions of the users
//! who configured the copy, and the groups that they had then.

use highwater_wire::internal::{DeadLetterUsers, StoredPrincipal};
use highwater_wire::v1::AuthState;

use super::rights::Operation;
use super::{Access, AuthMethod, Principal, Requester, Resource, Right, USER_PREFIX};

/// The copying of one queue's failed messages.
pub struct DeadLetterFlow<'a> {
    pub queue: &'a str,
    pub source: &'a str,
    pub target: &'a str,
    pub users: &'a DeadLetterUsers,
}

/// Why dead letters may not be copied.
#[derive(Debug, thiserror::Error)]
#[error("{principal}, who {role}, does not have permission to {} topic '{topic}'", right.name())]
pub struct FlowDenied {
    principal: String,
    role: &'static str,
    pub right: Right,
    topic: String,
}

impl From<&Principal> for StoredPrincipal {
    fn from(principal: &Principal) -> Self {
        Self {
            user: principal.user().unwrap_or_default().to_owned(),
            host: principal.host().to_owned(),
            is_admin_socket: *principal.auth_method() == AuthMethod::AdminSocket,
            groups: principal.requester().groups.to_vec(),
        }
    }
}

fn is_allowed(access: &Access, user: &StoredPrincipal, operation: Operation, topic: &str) -> bool {
    let principal = [USER_PREFIX, &user.user].concat();
    let requester = Requester { principal: &principal, groups: &user.groups, host: &user.host };
    user.is_admin_socket || access.acls.decide(requester, operation, Resource::Topic(topic)).is_ok()
}

/// Applies a change. A new owner accepts the settings as they are, so the editor is forgotten.
pub(crate) fn update_users(users: &mut DeadLetterUsers, change: Option<&DeadLetterUsers>) {
    match change {
        Some(change) if change.owner.is_some() => users.clone_from(change),
        Some(change) => users.editor.clone_from(&change.editor),
        None => {}
    }
}

impl DeadLetterFlow<'_> {
    pub fn has_owner(&self) -> bool {
        self.users.owner.as_ref().is_some_and(|owner| !owner.user.is_empty())
    }

    /// Whether the dead-letter topic's configuration may be changed on behalf of the owner.
    pub fn owner_may_configure(&self, access: &Access) -> bool {
        let may = |user| is_allowed(access, user, Operation::ALTER_CONFIGS, self.target);
        access.state() != AuthState::On || self.users.owner.as_ref().is_some_and(may)
    }

    pub fn authorize(&self, access: &Access) -> Result<(), FlowDenied> {
        if access.state() != AuthState::On {
            return Ok(());
        }
        let require = |user: &StoredPrincipal, role, right: Right, topic: &str| {
            if is_allowed(access, user, right.required_operation(), topic) {
                return Ok(());
            }
            let principal = [USER_PREFIX, &user.user].concat();
            Err(FlowDenied { principal, role, right, topic: topic.to_owned() })
        };
        let is_known = |user: &&StoredPrincipal| !user.user.is_empty();
        if let Some(editor) = self.users.editor.as_ref().filter(is_known) {
            let role = "changed the lock or the delivery limit and may read the dead letters";
            if require(editor, role, Right::Consume, self.target).is_ok() {
                require(editor, role, Right::Consume, self.source)?;
            }
        }
        let Some(owner) = self.users.owner.as_ref().filter(is_known) else {
            return self.authorize_without_owner(access);
        };
        let role = "chose the dead-letter topic";
        require(owner, role, Right::Consume, self.source)?;
        require(owner, role, Right::Publish, self.target)
    }

    /// Fails if a user who could be the owner would gain access to the source's events.
    fn authorize_without_owner(&self, access: &Access) -> Result<(), FlowDenied> {
        let (queue, target) = (Resource::Queue(self.queue), Resource::Topic(self.target));
        let gains_access = |principal: &&str| {
            let may = |operation, on| access.acls.allows_from_some_host(principal, operation, on);
            let may_configure =
                |group| may(Operation::ALTER, group) || may(Operation::ALTER_CONFIGS, group);
            may(Operation::READ, target)
                && may(Operation::WRITE, target)
                && !may(Operation::READ, Resource::Topic(self.source))
                && (may(Operation::ALTER, queue)
                    || may(Operation::CREATE, queue)
                    || queue.share_group().is_some_and(may_configure))
        };
        let Some(principal) = access.acls.principals().find(gains_access) else { return Ok(()) };
        Err(FlowDenied {
            principal: principal.to_owned(),
            role: "may have chosen the dead-letter topic",
            right: Right::Consume,
            topic: self.source.to_owned(),
        })
    }
}
