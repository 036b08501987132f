//! Records on whose behalf a queue's dead letters are copied (ADR 63).

use std::collections::BTreeMap;

use highwater_proto::internal::DeadLetterUsers;

use crate::access::dead_letters::DEAD_LETTER_USERS_LEVEL;
use crate::access::rights::Operation;
use crate::access::{Principal, Resource};
use crate::service::Service;

/// The settings with which a user can make a healthy worker's messages fail.
const FAILURE_SETTINGS: [&str; 3] = ["lock", "lock_max", "max_deliveries"];

/// How a change to a queue or a share group affects its dead letters. Both roles need `consume` on
/// the queue's topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::service) enum DeadLetterRole {
    /// The caller chooses the dead-letter topic.
    Owner,
    /// The caller may read that topic, and changes which messages fail.
    Editor,
}

impl Service {
    /// Whether this change of queue settings makes `principal` a [`DeadLetterRole::Editor`].
    pub(in crate::service) fn edits_dead_letters(
        &self,
        principal: &Principal,
        target: Option<&str>,
        before: &BTreeMap<String, String>,
        changed: &BTreeMap<String, String>,
    ) -> bool {
        let differs = |key| changed.get(key).is_some_and(|new| before.get(key) != Some(new));
        let may_read = |it| self.has_permission(principal, Operation::READ, Resource::Topic(it));
        FAILURE_SETTINGS.into_iter().any(differs) && target.is_some_and(may_read)
    }

    /// Returns the change that gives `principal` a role, if the cluster can store it.
    pub(in crate::service) fn dead_letter_users(
        &self,
        principal: &Principal,
        role: DeadLetterRole,
    ) -> Option<DeadLetterUsers> {
        let user = Some(principal.into());
        let users = match role {
            DeadLetterRole::Owner => DeadLetterUsers { owner: user, editor: None },
            DeadLetterRole::Editor => DeadLetterUsers { owner: None, editor: user },
        };
        (self.node.shared_view().feature_level >= DEAD_LETTER_USERS_LEVEL).then_some(users)
    }
}
