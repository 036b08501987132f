//! Records on whose behalf a queue's dead letters are copied (ADR 63).

use std::collections::BTreeMap;

use highwater_wire::internal::DeadLetterUsers;
use highwater_wire::v1::AuthState;

use super::QueueService;
use crate::access::rights::Operation;
use crate::access::{Principal, Resource};

/// The settings with which a user can make a healthy worker's messages fail.
const FAILURE_SETTINGS: [&str; 4] = ["filter", "lock", "lock_max", "max_deliveries"];

/// The maximum number of queues that a notice names.
const QUEUES_NAMED_MAX: usize = 20;

/// How a change to a queue or a share group affects its dead letters. Both roles need `consume` on
/// the queue's topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::service) enum DeadLetterRole {
    /// The caller chooses the dead-letter topic.
    Owner,
    /// The caller may read that topic, and changes which messages fail.
    Editor,
}

impl QueueService {
    /// Whether this change of queue settings makes `principal` a [`DeadLetterRole::Editor`].
    pub(in crate::service) fn edits_dead_letters(
        &self,
        principal: &Principal,
        target: Option<&str>,
        before: &BTreeMap<String, String>,
        changed: &BTreeMap<String, String>,
    ) -> bool {
        let differs = |key| changed.get(key).is_some_and(|new| before.get(key) != Some(new));
        let may_read =
            |it| self.authorizer.has_permission(principal, Operation::READ, Resource::Topic(it));
        FAILURE_SETTINGS.into_iter().any(differs) && target.is_some_and(may_read)
    }

    /// Returns a health notice about the visible queues whose dead letters have no owner.
    pub(in crate::service) fn unowned_dead_letters(&self, principal: &Principal) -> Option<String> {
        let view = self.node.shared_view();
        if view.access.state() != AuthState::On {
            return None;
        }
        let unowned = view.queues.values().filter(|queue| {
            queue.settings.dead_letter_target().is_some()
                && !queue.dead_letter_flow().has_owner()
                && self.authorizer.may_see(principal, Resource::Queue(&queue.name))
        });
        let mut names: Vec<String> = unowned.map(|queue| format!("'{}'", queue.name)).collect();
        if names.len() > QUEUES_NAMED_MAX {
            let others = names.split_off(QUEUES_NAMED_MAX).len();
            names.push(format!("and {others} more"));
        }
        (!names.is_empty()).then(|| {
            format!(
                "no user is recorded for the dead letters of these queues, so a revocation may not \
                 stop them; set their dead-letter topics again (docs/security.md): {}",
                names.join(", ")
            )
        })
    }
}

impl DeadLetterRole {
    /// Returns the change that gives `principal` this role.
    pub(in crate::service) fn given_to(self, principal: &Principal) -> DeadLetterUsers {
        let user = Some(principal.into());
        match self {
            Self::Owner => DeadLetterUsers { owner: user, editor: None },
            Self::Editor => DeadLetterUsers { owner: None, editor: user },
        }
    }
}
