//! Reading the ACL rules, and evaluating them on behalf of an administrator.

use std::sync::Arc;

use highwater_wire::internal::RightImage;
use highwater_wire::v1;

use super::AccessService;
use crate::access::rights::{AclRules, Operation};
use crate::access::{Access, Principal, Requester, Resource, Right, UserGroups};
use crate::error::BrokerError;
use crate::service::error::invalid;

/// Maximum number of checks per request.
const CHECKS_MAX: usize = 1_000;

/// A request to evaluate the rules for one principal, operation and resource.
#[derive(Clone, Copy, Debug)]
struct AclCheck<'a> {
    requester: Requester<'a>,
    operation: Operation,
    resource: Resource<'a>,
}

impl<'a> TryFrom<&'a v1::AclCheck> for AclCheck<'a> {
    type Error = BrokerError;

    fn try_from(check: &'a v1::AclCheck) -> Result<Self, BrokerError> {
        let invalid = |field: &str, why: &str| {
            Err(BrokerError::InvalidArgument { field: field.to_owned(), why: why.to_owned() })
        };
        let Some(resource) = Resource::of_kind(check.resource_type.cast_unsigned(), &check.name)
        else {
            return invalid(
                "resource_type",
                "must be topic, group, queue, transactional ID, subject or cluster",
            );
        };
        let operation = match check.operation() {
            v1::AclOperation::Unspecified | v1::AclOperation::All => {
                return invalid("operation", "must be a single operation");
            }
            operation => Operation(operation as u32),
        };
        let requester = Requester::without_groups(&check.principal, &check.host);
        Ok(Self { requester, operation, resource })
    }
}

/// The rules that apply to an [`AclCheck`].
#[derive(Debug, Default, PartialEq)]
pub struct AclDecision {
    /// An allow rule that matches, even if a deny rule overrides it.
    pub allowed_by: Option<RightImage>,
    pub denied_by: Vec<RightImage>,
}

impl AccessService {
    /// Every rule.
    pub async fn list_acls(&self, principal: &Principal) -> Result<Vec<RightImage>, BrokerError> {
        Ok(self.current_access(principal).await?.acls.iter().cloned().collect())
    }

    /// Evaluates the rules as if authorization were on, for a member of the named groups.
    pub async fn check_acls(
        &self,
        principal: &Principal,
        checks: &[v1::AclCheck],
        groups: &[String],
    ) -> Result<Vec<AclDecision>, BrokerError> {
        let access = self.current_access(principal).await?;
        if checks.len() > CHECKS_MAX {
            let why = format!("{} checks exceed the limit of {CHECKS_MAX} per call", checks.len());
            return Err(BrokerError::InvalidArgument { field: "checks".to_owned(), why });
        }
        let groups = UserGroups::from_names(groups.iter().map(String::as_str).collect());
        let groups = groups.map_err(|error| invalid("groups", error.to_string()))?;
        let mut decisions = Vec::with_capacity(checks.len());
        for check in checks {
            let mut check = AclCheck::try_from(check)?;
            if self.authorizer.reads_groups() {
                check.requester.groups = groups.principals();
            }
            if self.authorizer.why_unmatched(check.requester.principal).is_some() {
                // Only the rules for every user remain.
                check.requester.principal = "";
            }
            decisions.push(evaluate(&access.acls, &check));
        }
        Ok(decisions)
    }

    /// Returns warnings about those of `principals` whose rules match no client, or can be evaded.
    pub fn check_principals(
        &self,
        principal: &Principal,
        principals: &[String],
    ) -> Result<Vec<String>, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        if principals.len() > CHECKS_MAX {
            return Err(invalid(
                "principals",
                format!("at most {CHECKS_MAX} are allowed per call"),
            ));
        }
        Ok(self.authorizer.unmatched_warnings(principals.iter().map(String::as_str)))
    }

    /// Returns the users and rules once this node has applied every acknowledged change. An export
    /// from stale metadata could lack a deny rule.
    async fn current_access(&self, principal: &Principal) -> Result<Arc<Access>, BrokerError> {
        self.node.confirm_metadata().await?;
        self.authorizer.check_credential(principal)?;
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        Ok(Arc::clone(&self.node.shared_member_view()?.access))
    }
}

/// Finds the rules that apply to a check. It repeats the real decision, removing one matching deny
/// rule each time, so that the result cannot differ from enforcement.
fn evaluate(acls: &AclRules, check: &AclCheck<'_>) -> AclDecision {
    let mut remaining = acls.clone();
    let mut denied_by = Vec::new();
    loop {
        match remaining.decide(check.requester, check.operation, check.resource) {
            Ok(rule) => return AclDecision { allowed_by: Some(rule.clone()), denied_by },
            Err(None) => return AclDecision { allowed_by: None, denied_by },
            Err(Some(rule)) => {
                let rule = rule.clone();
                remaining.remove(&rule);
                denied_by.push(rule);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::rights::TOPIC;

    #[test]
    fn every_matching_deny_rule_is_reported_with_the_allow_rule_that_they_override() {
        let rule = |principal: &str, name: &str, is_denied| RightImage {
            principal: principal.to_owned(),
            kind: TOPIC,
            name: name.to_owned(),
            is_prefix: false,
            operation: Operation::READ.0,
            host: "*".to_owned(),
            is_denied,
        };
        let allow = rule("User:a", "*", false);
        let denials = vec![rule("User:a", "pay", true), rule("User:*", "pay", true)];
        let mut acls = AclRules::default();
        for rule in [allow.clone(), rule("User:b", "pay", true)].into_iter().chain(denials.clone())
        {
            acls.add(rule);
        }
        let (operation, resource) = (Operation::READ, Resource::Topic("pay"));
        let requester = Requester::without_groups("User:a", "");
        let check = AclCheck { requester, operation, resource };
        let expected = AclDecision { allowed_by: Some(allow), denied_by: denials };
        assert_eq!(evaluate(&acls, &check), expected);
    }
}
