//! Authorization and auditing of requests to the schema registry.

use highwater_wire::v1::AuthState;

use super::Authorizer;
use super::audit_queue::AuditEvent;
use crate::access::rights::{ANY, Operation};
use crate::access::{Principal, Resource, Right};
use crate::error::BrokerError;

/// The resource that stands for the whole registry. Only a rule for every subject matches it.
const ALL_SUBJECTS: Resource<'static> = Resource::Subject(ANY);

/// What a request does to a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::service) enum SubjectAction {
    /// Read its schemas and settings, or check a schema against it. Any permission allows this.
    Read,
    /// Add a version.
    Register,
    /// Delete versions, or change its compatibility level or mode.
    Manage,
}

impl Authorizer {
    /// Fails unless `principal` may do `action`, whether or not the subject exists.
    pub(in crate::service) fn authorize_subject(
        &self,
        principal: &Principal,
        action: SubjectAction,
        subject: &str,
    ) -> Result<(), BrokerError> {
        let right = match action {
            SubjectAction::Read => Right::Consume,
            SubjectAction::Register => Right::Publish,
            SubjectAction::Manage => Right::Admin,
        };
        self.authorize(principal, right, Resource::Subject(subject))
    }

    /// Whether a subject may appear in a list for `principal`. An omission is not a denial.
    pub(in crate::service) fn may_read_subject(
        &self,
        principal: &Principal,
        subject: &str,
    ) -> bool {
        self.may_list(principal, Operation::READ, Resource::Subject(subject))
    }

    /// Fails unless `principal` may change the registry's defaults, and reserve IDs.
    pub(in crate::service) fn authorize_registry_settings(
        &self,
        principal: &Principal,
    ) -> Result<(), BrokerError> {
        self.authorize(principal, Right::Admin, ALL_SUBJECTS)
    }

    /// Logs and audits a change to a subject, or to the whole registry if `subject` is `None`.
    pub(in crate::service) fn audit_schema_change(
        &self,
        principal: &Principal,
        subject: Option<&str>,
        change: String,
    ) {
        tracing::info!(subject, user = principal.name(), change, "changed the schema registry");
        if self.auth_state() != AuthState::Open {
            let resource = subject.map_or(ALL_SUBJECTS, Resource::Subject);
            let event = AuditEvent::new(principal, Operation::ALTER, resource, None);
            self.record_event(event.with_change(resource.to_string(), change));
        }
    }
}
