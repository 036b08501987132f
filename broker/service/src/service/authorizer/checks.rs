//! Authorization: whether a principal may do an operation on a resource.
//!
//! A denial is the same whether or not the resource exists.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_wire::internal::RightImage;
use highwater_wire::shell;
use highwater_wire::v1::AuthState;

use super::Authorizer;
use super::audit_queue::AuditEvent;
use super::topics::audited_operation;
use crate::access::GROUP_PREFIX;
use crate::access::rights::{self, Operation};
use crate::access::{Access, AuthMethod, Principal, Resource, Right};
use crate::error::BrokerError;
use crate::internal_topics::is_internal;
use crate::service::producers::ProducerCounters;

/// The maximum number of topics in one stream's cache.
const CACHED_TOPICS_MAX: usize = 64;
/// The length to which a log line and its throttle key are truncated. Clients can send names of any
/// length.
const LOGGED_BYTES_MAX: usize = 1_024;

const CREDENTIALS_REQUIRED: &str = "credentials are required: an API key, a user name and password, a token, or a client certificate";

/// The topics that one principal's stream or connection may publish to. It is valid until users or
/// permissions change.
#[derive(Debug, Default)]
pub struct PublishCache {
    checked_against: Option<Arc<Access>>,
    topics: BTreeSet<Box<str>>,
    pub(in crate::service) sent: ProducerCounters,
}

impl Authorizer {
    /// Checks the permission to publish to `topic`, using and filling a stream's cache.
    pub(in crate::service) fn authorize_batch(
        &self,
        allowed: &mut PublishCache,
        principal: &Principal,
        topic: &str,
    ) -> Result<(), BrokerError> {
        self.check_access_is_current(principal)?;
        let view = self.node.shared_view();
        if !allowed.checked_against.as_ref().is_some_and(|access| Arc::ptr_eq(access, &view.access))
        {
            *allowed = PublishCache {
                checked_against: Some(Arc::clone(&view.access)),
                ..PublishCache::default()
            };
        }
        if view.access.state() == AuthState::Open || allowed.topics.contains(topic) {
            return Ok(());
        }
        let resource = Resource::Topic(topic);
        // Under `auth observe` a denied batch passes, and must be counted every time.
        if decide(&view.access, principal, Operation::WRITE, resource).is_err() {
            return self.authorize(principal, Right::Publish, resource);
        }
        if allowed.topics.len() < CACHED_TOPICS_MAX && topic.len() <= LOGGED_BYTES_MAX {
            allowed.topics.insert(topic.into());
        }
        Ok(())
    }

    pub(in crate::service) fn access(&self) -> Arc<Access> {
        Arc::clone(&self.node.shared_view().access)
    }

    /// Fails unless `principal` has `right` on `resource`. Denials and administrative requests are
    /// audited. Under `auth observe` a denial is logged and the request proceeds.
    pub(in crate::service) fn authorize(
        &self,
        principal: &Principal,
        right: Right,
        resource: Resource<'_>,
    ) -> Result<(), BrokerError> {
        self.authorize_operation(principal, right.required_operation(), resource, right)
    }

    /// Like [`Self::authorize`], for one of Kafka's operations. `right` is the permission that
    /// grants the operation; the error suggests granting it.
    pub(in crate::service) fn authorize_operation(
        &self,
        principal: &Principal,
        operation: Operation,
        resource: Resource<'_>,
        right: Right,
    ) -> Result<(), BrokerError> {
        self.check_access_is_current(principal)?;
        let view = self.node.shared_view();
        let access = &view.access;
        if access.state() == AuthState::Open {
            return Ok(());
        }
        let audited = || audited_operation(access, principal, operation, resource);
        let Err(deny_rule) = decide(access, principal, operation, resource) else {
            if right == Right::Admin {
                self.record_event(AuditEvent::new(principal, audited(), resource, None));
            }
            return Ok(());
        };
        let error = denial(principal, right, resource, deny_rule);
        self.metrics.denied(right.name());
        self.record_event(AuditEvent::new(principal, audited(), resource, Some(&error)));
        if access.state() == AuthState::On {
            return Err(error);
        }
        match principal.auth_method() {
            AuthMethod::Anonymous => self.log_observed_denial(&format!(
                "a client at {} has no valid credentials to {} {resource}",
                principal.host(),
                right.name()
            )),
            _ => self.log_observed_denial(&error.to_string()),
        }
        Ok(())
    }

    /// Logs what `auth on` would reject: each distinct reason once a minute.
    pub(in crate::service) fn log_observed_denial(&self, why: &str) {
        let why = &why[..why.floor_char_boundary(LOGGED_BYTES_MAX)];
        if let Some(times) = self.observed_denials.count(why) {
            tracing::warn!(why, times, "calls would be rejected after 'broker-cli auth on'");
        }
    }

    /// Whether `principal` has a permission. Unlike [`Self::authorize`], it records nothing. Use it
    /// for filters, and to try the first of two alternative permissions.
    pub(in crate::service) fn is_allowed(
        &self,
        principal: &Principal,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        let access = &self.node.shared_view().access;
        access.state() != AuthState::On || decide(access, principal, operation, resource).is_ok()
    }

    /// Like [`Self::is_allowed`], but treats `auth observe` as `auth on`. Use it where a positive
    /// result skips other checks. `is_allowed` is always true under `auth observe`, so those checks
    /// would never run or record a denial.
    pub(in crate::service) fn has_permission(
        &self,
        principal: &Principal,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        let access = &self.node.shared_view().access;
        access.state() == AuthState::Open || decide(access, principal, operation, resource).is_ok()
    }

    /// Whether a resource may appear in a response to `principal`. Under `auth observe` it may, and
    /// the audit log records what `auth on` would omit.
    pub(in crate::service) fn may_see(
        &self,
        principal: &Principal,
        resource: Resource<'_>,
    ) -> bool {
        self.may_list(principal, Operation::DESCRIBE, resource)
            || matches!(resource, Resource::Queue(name) if self.held_topic_of_admin(principal, name).is_some())
    }

    /// Returns the topic that a queue holds, if `principal` may configure that topic.
    pub(in crate::service) fn held_topic_of_admin(
        &self,
        principal: &Principal,
        queue: &str,
    ) -> Option<String> {
        let view = self.node.shared_view();
        let queue = view.queues.get(queue).filter(|queue| queue.holds_topic())?;
        let name = &view.topic_of(queue)?.name;
        self.has_permission(principal, Operation::ALTER_CONFIGS, Resource::Topic(name))
            .then(|| name.clone())
    }

    /// Authorizes a look at a queue's settings and counts. The admin of a topic that the queue holds
    /// needs no permission on the queue.
    pub(in crate::service) fn authorize_queue_overview(
        &self,
        principal: &Principal,
        queue: &str,
    ) -> Result<(), BrokerError> {
        match self.held_topic_of_admin(principal, queue) {
            Some(_) => self.check_access_is_current(principal),
            None => self.authorize(principal, Right::See, Resource::Queue(queue)),
        }
    }

    /// Like [`Self::may_see`], for a list that requires `operation` on its items.
    pub(super) fn may_list(
        &self,
        principal: &Principal,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        let access = &self.node.shared_view().access;
        let state = access.state();
        if state == AuthState::Open || decide(access, principal, operation, resource).is_ok() {
            return true;
        }
        // Ordinary clients are not meant to see the cluster's details or its internal topics.
        let is_user_data = match resource {
            Resource::Topic(name) => !is_internal(name),
            Resource::Group(_)
            | Resource::Transaction(_)
            | Resource::Queue(_)
            | Resource::Subject(_) => true,
            Resource::Cluster => false,
        };
        // Skip anonymous callers: `auth on` would deny their whole request, and that denial is
        // already recorded.
        if state == AuthState::Observe
            && is_user_data
            && *principal.auth_method() != AuthMethod::Anonymous
        {
            self.record_event(AuditEvent::filtered(principal, operation, resource));
        }
        state != AuthState::On
    }

    /// Whether some topic name exists to which `principal` may publish. Records nothing.
    pub(in crate::service) fn may_publish_to_some_topic(&self, principal: &Principal) -> bool {
        let access = self.access();
        access.state() != AuthState::On
            || *principal.auth_method() == AuthMethod::AdminSocket
            || access.acls.allows_some_topic(principal.requester(), Operation::WRITE)
    }

    /// The operations that `principal` may do on `resource`, as Kafka's bit field (KIP-430).
    pub(in crate::service) fn authorized_operations(
        &self,
        principal: &Principal,
        resource: Resource<'_>,
    ) -> i32 {
        let operations = resource.operations().iter();
        operations
            .filter(|operation| self.is_allowed(principal, **operation, resource))
            .fold(0, |bits, operation| bits | 1 << operation.0)
    }

    /// Whether the caller has no credentials, and authorization is or may be enforced. Records
    /// nothing.
    pub(in crate::service) fn must_authenticate(&self, principal: &Principal) -> bool {
        *principal.auth_method() == AuthMethod::Anonymous
            && (self.access().state() == AuthState::On || self.node.check_confirmed().is_err())
    }

    /// Audits a caller without credentials, and rejects it while authorization is enforced.
    pub fn check_authenticated(&self, principal: &Principal) -> Result<(), BrokerError> {
        self.check_access_is_current(principal)?;
        if *principal.auth_method() != AuthMethod::Anonymous
            || self.access().state() == AuthState::Open
        {
            return Ok(());
        }
        self.record_event(AuditEvent::without_credentials(principal));
        match self.must_authenticate(principal) {
            true => Err(BrokerError::NotAuthenticated { why: CREDENTIALS_REQUIRED.to_owned() }),
            false => Ok(()),
        }
    }

    pub fn auth_state(&self) -> AuthState {
        self.node.shared_view().access.state()
    }
}

/// The decision under `auth on`. The error holds the deny rule, if one matches.
pub(in crate::service) fn decide<'a>(
    access: &'a Access,
    principal: &Principal,
    operation: Operation,
    resource: Resource<'_>,
) -> Result<(), Option<&'a RightImage>> {
    match principal.auth_method() {
        AuthMethod::AdminSocket => Ok(()),
        // Deny anonymous callers without consulting the rules, because a rule for `User:*` would
        // match them.
        AuthMethod::Anonymous => Err(None),
        _ => access.acls.decide(principal.requester(), operation, resource).map(drop),
    }
}

/// The error for a denied request: the missing permission, and how to grant it.
fn denial(
    principal: &Principal,
    right: Right,
    resource: Resource<'_>,
    deny_rule: Option<&RightImage>,
) -> BrokerError {
    if *principal.auth_method() == AuthMethod::Anonymous {
        return BrokerError::NotAuthenticated { why: CREDENTIALS_REQUIRED.to_owned() };
    }
    let permission = right.name();
    let remedy = match deny_rule {
        Some(rule) if rule.principal.starts_with(GROUP_PREFIX) && principal.groups().is_none() => {
            format!(
                "A deny rule of {} may apply ({}), and the token's groups are unknown: it needs the claim that auth.oidc.groups_claim names",
                rule.principal,
                rights::format_rule(rule)
            )
        }
        Some(rule) => {
            format!("A deny rule of {} applies ({})", rule.principal, rights::format_rule(rule))
        }
        None => {
            let target: &[&str] = match resource {
                Resource::Topic(name) => &["topic", name],
                Resource::Group(name) => &["group", name],
                Resource::Transaction(name) => &["transaction", name],
                Resource::Queue(name) => &["queue", name],
                Resource::Subject(name) => &["subject", name],
                Resource::Cluster => &["cluster"],
            };
            let arguments = [&[principal.name(), permission], target].concat();
            let command = shell::with_arguments("broker-cli user may", &arguments);
            // `user may` would grant every name with that prefix.
            match target.last().is_some_and(|name| name.ends_with('*')) {
                true => "An administrator can grant it with 'broker-cli acl add'".to_owned(),
                false => format!("An administrator can grant it: {command}"),
            }
        }
    };
    BrokerError::NotAllowed {
        why: format!("{principal} does not have permission to {permission} {resource}. {remedy}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggested_command_quotes_names() {
        let user = Principal::authenticated("auth0|7", AuthMethod::Certificate);
        let error = denial(&user, Right::Consume, Resource::Group("it's $(a) group"), None);
        let command = r"broker-cli user may 'auth0|7' consume group 'it'\''s $(a) group'";
        assert!(error.to_string().ends_with(command), "{error}");
    }

    #[test]
    fn suggested_command_grants_exactly_the_name() {
        let user = Principal::authenticated("ada", AuthMethod::Certificate);
        let error = |name| denial(&user, Right::Consume, Resource::Group(name), None).to_string();
        assert!(error("-a").ends_with("broker-cli user may -- ada consume group -a"));
        assert!(!error("a*").contains("user may"));
    }

    #[test]
    fn no_grant_is_suggested_where_a_deny_rule_would_override_it() {
        let user = Principal::authenticated("ada", AuthMethod::Certificate);
        let rule = RightImage { principal: "User:*".into(), is_denied: true, ..Default::default() };
        let error = denial(&user, Right::See, Resource::Cluster, Some(&rule)).to_string();
        assert!(error.contains("deny rule of User:*") && !error.contains("user may"), "{error}");
    }
}
