//! The one question whether somebody may do something, and who that is, for every door.
//!
//! Owns: asking [`access`](crate::access), and the words of a refusal. Never: says whether something exists that somebody may not see.

use std::sync::Arc;

use highwater_proto::v1::AuthState;

use super::Service;
use super::deeds::Deed;
use crate::access::rights::Operation;
use crate::access::{Access, Principal, Proof, Resource, Right};
use crate::error::BrokerError;

/// What a stream was allowed last, so that it asks anew only when another topic comes or somebody's rights have changed.
#[derive(Debug, Default)]
pub(crate) struct Allowed {
    under: Option<Arc<Access>>,
    topic: String,
}

impl Service {
    /// Refuses a batch of a stream that may not publish to its topic.
    pub(crate) fn authorize_batch(
        &self,
        allowed: &mut Allowed,
        principal: &Principal,
        topic: &str,
    ) -> Result<(), BrokerError> {
        let view = self.node.shared_view();
        let is_same = |under: &Arc<Access>| Arc::ptr_eq(under, &view.access);
        if allowed.topic == topic && allowed.under.as_ref().is_some_and(is_same) {
            return Ok(());
        }
        self.authorize(principal, Right::Publish, Resource::Topic(topic))?;
        // Before rights count, each batch that would be refused is one.
        if view.access.state() != AuthState::Observe {
            *allowed = Allowed { under: Some(Arc::clone(&view.access)), topic: topic.to_owned() };
        }
        Ok(())
    }

    pub(super) fn access(&self) -> Arc<Access> {
        Arc::clone(&self.node.shared_view().access)
    }

    /// Refuses what this caller may not do.
    pub(crate) fn authorize(
        &self,
        principal: &Principal,
        right: Right,
        resource: Resource<'_>,
    ) -> Result<(), BrokerError> {
        self.authorize_operation(principal, right.needs(), resource, right)
    }

    /// The same in Kafka's finer operations; `right` is the word that would allow it.
    pub(crate) fn authorize_operation(
        &self,
        principal: &Principal,
        operation: Operation,
        resource: Resource<'_>,
        right: Right,
    ) -> Result<(), BrokerError> {
        let view = self.node.shared_view();
        let access = &view.access;
        if access.state() == AuthState::Open {
            return Ok(());
        }
        let is_allowed = || {
            let name = principal.to_string();
            access.rights.decide(&name, principal.host(), operation, resource).is_ok()
        };
        if *principal.proof() == Proof::Socket || is_allowed() {
            if right == Right::Admin {
                self.note(Deed::new(principal, operation, resource, None));
            }
            return Ok(());
        }
        let error = refusal(principal, right, resource);
        self.metrics.denied(right.word());
        self.note(Deed::new(principal, operation, resource, Some(&error)));
        if access.state() == AuthState::On {
            return Err(error);
        }
        self.would_refuse.say(|times| {
            tracing::warn!(%error, times, "calls would be refused if 'broker-cli auth on' were set");
        });
        Ok(())
    }

    /// Whether `principal` has a permission. Unlike [`Self::authorize`] it records nothing, so it
    /// suits filters and the first of two permissions of which either suffices.
    pub(crate) fn is_allowed(
        &self,
        principal: &Principal,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        let access = self.access();
        access.state() != AuthState::On
            || *principal.proof() == Proof::Socket
            || access
                .rights
                .decide(&principal.to_string(), principal.host(), operation, resource)
                .is_ok()
    }

    /// Whether a resource may appear in a response to `principal`.
    pub(crate) fn may_see(&self, principal: &Principal, resource: Resource<'_>) -> bool {
        self.is_allowed(principal, Operation::DESCRIBE, resource)
    }

    /// Refuses who has shown nothing, where that counts.
    pub(crate) fn check_proven(&self, principal: &Principal) -> Result<(), BrokerError> {
        match self.access().state() == AuthState::On && *principal.proof() == Proof::Nothing {
            true => Err(BrokerError::NotAuthenticated { why: SHOW.to_owned() }),
            false => Ok(()),
        }
    }
}

const SHOW: &str =
    "say who calls: an API key, a user and its password, a token, or a client certificate";

/// Names the right that is missing, and who can give it; the same whether the resource exists or not.
fn refusal(principal: &Principal, right: Right, resource: Resource<'_>) -> BrokerError {
    if *principal.proof() == Proof::Nothing {
        return BrokerError::NotAuthenticated { why: SHOW.to_owned() };
    }
    let named = match resource {
        Resource::Topic(name) => format!("topic {name}"),
        Resource::Group(name) => format!("group {name}"),
        Resource::Cluster => "cluster".to_owned(),
    };
    let (user, word) = (principal.name(), right.word());
    BrokerError::NotAllowed {
        why: format!(
            "{principal} has no right to {word} {resource}. Who has 'admin' on the cluster can give it: broker-cli user may {user} {word} {named}"
        ),
    }
}
