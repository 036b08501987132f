//! Administration of permissions, both as `broker-cli user may` expresses them and as Kafka ACL
//! rules.

use std::ops::RangeInclusive;

use highwater_wire::internal::edit_access::Edit;
use highwater_wire::internal::{RightImage, RuleFilter, RuleFilters, Rules};
use highwater_wire::v1;

use super::AccessService;
use crate::access::rights::{self, ANY, AclRules, CLUSTER, CLUSTER_NAME, Operation};
use crate::access::{
    AuthMethod, GROUP_PREFIX, Principal, Requester, Resource, Right, USER_PREFIX, filter_matches,
};
use crate::error::BrokerError;
use crate::service::authorizer::audit::qualified;
use crate::service::error::invalid;

/// Kafka's resource types, from TOPIC to USER, and operations, from ALL to DESCRIBE_TOKENS.
const RESOURCE_TYPES: RangeInclusive<u32> = 2..=7;
const OPERATIONS: RangeInclusive<u32> = 2..=14;

impl AccessService {
    /// Grants or withdraws a permission of a user, or of `Group:NAME`.
    ///
    /// A withdrawal fails if the user lacks that rule, or keeps the permission through another
    /// one. In the second case the named rule is removed all the same.
    pub async fn change_right(
        &self,
        principal: &Principal,
        user: &str,
        right: &v1::Right,
        is_withdrawn: bool,
    ) -> Result<(), BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let grantee = self.authorizer.access().grantee(user);
        let rules = rules_of_change(&grantee, right)?;
        let formatted = rights::format_permission(right);
        if !is_withdrawn {
            self.authorizer.check_effective(&rules.rules)?;
            node.edit_access(Edit::AddRules(rules)).await?;
            self.log_ineffective(std::iter::once(grantee.as_str()));
            self.authorizer.audit_change(principal, grantee, format!("may {formatted}"));
            return Ok(());
        }
        let was_removed = !node.edit_access(Edit::RemoveRules(rules.clone())).await?.is_empty();
        if was_removed {
            self.authorizer.audit_change(principal, grantee, format!("may not {formatted}"));
        }
        let outcome = match was_removed {
            true => format!("the rule '{formatted}' of user '{user}' was removed"),
            false => format!("user '{user}' has no rule '{formatted}', so nothing was changed"),
        };
        let access = self.authorizer.access();
        match wider_rule(&access.acls, &rules.rules) {
            Some(wider) => {
                let remedy = remedy(&access.acls, wider);
                Err(invalid(
                    "wider_rule",
                    format!("{outcome}, but the permission remains {remedy}"),
                ))
            }
            None if was_removed => Ok(()),
            None => {
                Err(invalid("right", format!("{outcome}; 'broker-cli user list' shows the rules")))
            }
        }
    }

    /// Adds all of these rules, or none.
    pub async fn add_acls(
        &self,
        principal: &Principal,
        rules: Vec<RightImage>,
    ) -> Result<(), BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        rules.iter().try_for_each(|rule| self.check_new_rule(rule))?;
        if !rules.is_empty() {
            node.edit_access(Edit::AddRules(Rules { rules: rules.clone() })).await?;
        }
        self.log_ineffective(rules.iter().map(|rule| rule.principal.as_str()));
        self.audit_rules(principal, &rules, "given");
        Ok(())
    }

    /// Fails if a rule is malformed, or would have no effect.
    pub fn check_new_rule(&self, rule: &RightImage) -> Result<(), BrokerError> {
        check_rule(rule)?;
        self.authorizer.check_effective(std::slice::from_ref(rule))
    }

    /// Warns of new rules that may have no effect. Kafka's response has no field for a warning.
    fn log_ineffective<'a>(&self, principals: impl Iterator<Item = &'a str>) {
        for warning in self.authorizer.unmatched_warnings(principals) {
            tracing::warn!("{warning}");
        }
    }

    /// Removes those of these rules that exist.
    pub async fn remove_acls(
        &self,
        principal: &Principal,
        rules: Vec<RightImage>,
    ) -> Result<(), BrokerError> {
        self.remove_rules(principal, Edit::RemoveRules(Rules { rules })).await.map(drop)
    }

    /// Removes and returns the rules that match any filter when the change is applied.
    pub async fn remove_matching_rules(
        &self,
        principal: &Principal,
        filters: Vec<RuleFilter>,
    ) -> Result<Vec<RightImage>, BrokerError> {
        self.remove_rules(principal, Edit::RemoveMatchingRules(RuleFilters { filters })).await
    }

    async fn remove_rules(
        &self,
        principal: &Principal,
        edit: Edit,
    ) -> Result<Vec<RightImage>, BrokerError> {
        let removed =
            self.authorizer.authorize_on_cluster(principal).await?.edit_access(edit).await?;
        self.audit_rules(principal, &removed, "taken away");
        Ok(removed)
    }

    fn audit_rules(&self, principal: &Principal, rules: &[RightImage], action: &str) {
        for rule in rules {
            let change = format!("{action}: {}", rights::format_rule(rule));
            self.authorizer.audit_change(principal, rule.principal.clone(), change);
        }
    }

    /// The rules that match a filter.
    pub fn matching_rules(
        &self,
        principal: &Principal,
        filter: &RuleFilter,
    ) -> Result<Vec<RightImage>, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        let rules = &self.node.shared_member_view()?.access.acls;
        Ok(rules.iter().filter(|rule| filter_matches(filter, rule)).cloned().collect())
    }

    /// Returns whether `user` has a permission, and by which rule. An empty name means `principal`
    /// itself; only an administrator may query other users.
    pub fn explain(
        &self,
        principal: &Principal,
        user: &str,
        right: &v1::Right,
    ) -> Result<v1::ExplainResponse, BrokerError> {
        let grantee;
        let requester = match user.trim_start_matches("User:") {
            "" => principal.requester(),
            user => {
                self.authorizer.authorize(principal, Right::Admin, Resource::Cluster)?;
                grantee = self.authorizer.access().grantee(user);
                Requester::without_groups(&grantee, "")
            }
        };
        let name = requester.principal;
        let Some((permission, kind)) = rights::parse_permission(right) else {
            return invalid_permission();
        };
        if name == principal.qualified_name() && *principal.auth_method() == AuthMethod::AdminSocket
        {
            let why = "the admin socket has every permission".to_owned();
            return Ok(v1::ExplainResponse { is_allowed: true, why });
        }
        if let Some(why) = self.authorizer.unmatched_warnings(std::iter::once(name)).pop() {
            return Ok(v1::ExplainResponse { is_allowed: false, why });
        }
        let describe = |rule: &RightImage| {
            let text = rights::format_rule(rule);
            if rule.principal.starts_with(GROUP_PREFIX) {
                format!("{text}, for {}", rule.principal)
            } else {
                text
            }
        };
        let resource = Resource::of_kind(kind, &right.name).unwrap_or(Resource::Cluster);
        let rules = &self.node.shared_member_view()?.access.acls;
        let (is_allowed, why) =
            match rules.decide(requester, permission.required_operation(), resource) {
                Ok(rule) => (true, describe(rule)),
                Err(Some(rule)) => (false, describe(rule)),
                Err(None) => {
                    (false, format!("no rule allows {name} to {} {resource}", permission.name()))
                }
            };
        Ok(v1::ExplainResponse { is_allowed, why })
    }
}

/// Converts rules to their stored form. It has the same numbers as the public enums.
pub fn to_rules(acls: Vec<v1::Acl>) -> Result<Vec<RightImage>, BrokerError> {
    let number = |field: &str, value: i32| {
        u32::try_from(value).ok().filter(|number| *number != 0).ok_or_else(|| {
            let why = format!("{value} is not a valid value");
            BrokerError::InvalidArgument { field: field.to_owned(), why }
        })
    };
    let to_rule = |acl: v1::Acl| {
        let v1::Acl { principal, host, operation, resource_type, name, is_prefix, is_deny } = acl;
        let (operation, kind) =
            (number("operation", operation)?, number("resource_type", resource_type)?);
        Ok(RightImage { principal, kind, name, is_prefix, operation, host, is_denied: is_deny })
    };
    acls.into_iter().map(to_rule).collect()
}

/// Validates a permission to grant or withdraw, and returns its rules.
pub(in crate::service) fn rules_of_change(
    principal: &str,
    right: &v1::Right,
) -> Result<Rules, BrokerError> {
    if [USER_PREFIX, GROUP_PREFIX].contains(&principal) {
        return Err(invalid("user", "specify a user, Group:NAME, or '*' for all"));
    }
    Ok(Rules { rules: validated_rules(principal, right)? })
}

/// Validates a new rule as Kafka does.
pub(in crate::service) fn check_rule(rule: &RightImage) -> Result<(), BrokerError> {
    let principal = rule.principal.split_once(':');
    let why = if !RESOURCE_TYPES.contains(&rule.kind) && !rights::is_native_type(rule.kind) {
        format!("{} is not a valid resource type", rule.kind)
    } else if !OPERATIONS.contains(&rule.operation) {
        format!("{} is not a valid operation", rule.operation)
    } else if rule.name.is_empty() {
        "the resource name is empty".to_owned()
    } else if rule.kind == CLUSTER && rule.name != CLUSTER_NAME {
        format!("the only valid name for the cluster resource is {CLUSTER_NAME}")
    } else if principal.is_none_or(|(kind, name)| kind.is_empty() || name.is_empty()) {
        "the principal must be TYPE:NAME, such as User:ada".to_owned()
    } else if rule.host.is_empty() {
        "the host is empty; use '*' for any host".to_owned()
    } else {
        return Ok(());
    };
    Err(invalid("acl", why))
}

/// Validates a permission, and returns the ACL rules that it is stored as.
pub(super) fn validated_rules(
    principal: &str,
    right: &v1::Right,
) -> Result<Vec<RightImage>, BrokerError> {
    let rules = rights::to_rules_of(principal, right);
    if rules.is_empty() {
        return invalid_permission();
    }
    match (right.kind() == v1::ResourceKind::Cluster, right.name.is_empty()) {
        (false, true) => Err(invalid("right", "specify a name, or '*' for all")),
        (true, false) => Err(invalid("right", "a permission on the cluster takes no name")),
        _ => Ok(rules),
    }
}

fn invalid_permission<T>() -> Result<T, BrokerError> {
    Err(invalid(
        "right",
        "is not a valid combination: a topic or a subject supports see, publish, consume and admin; \
         a group supports see, ask, consume and admin; a queue supports see, consume and admin; \
         a transaction supports see, publish and admin; the cluster supports see and admin",
    ))
}

/// Finds a remaining rule that still allows a `withdrawn` operation, from some address, on every
/// name that the withdrawn rule matched.
fn wider_rule<'a>(rules: &'a AclRules, withdrawn: &[RightImage]) -> Option<&'a RightImage> {
    withdrawn.iter().find_map(|removed| {
        // Build a name that stands for the whole pattern: only that pattern or a wider one matches
        // it.
        let name = match (removed.is_prefix, removed.name.as_str()) {
            (true, prefix) => format!("{prefix}\0"),
            (false, ANY) => "\0".to_owned(),
            (false, name) => name.to_owned(),
        };
        let resource = Resource::of_kind(removed.kind, &name)?;
        // A user with ALTER on the cluster can grant itself the rest of `admin cluster`.
        let operation = match (resource, Operation(removed.operation)) {
            (Resource::Cluster, Operation::ALL) => Operation::ALTER,
            (_, operation) => operation,
        };
        let mut candidates = rules
            .for_principal(&removed.principal)
            .iter()
            .chain(rules.for_principal(&qualified(ANY)));
        candidates.find_map(|rule| {
            let requester = Requester::without_groups(&removed.principal, &rule.host);
            rules.decide(requester, operation, resource).ok()
        })
    })
}

/// Describes `rule`, as a permission if it is part of one, and how to remove it.
fn remedy(rules: &AclRules, rule: &RightImage) -> String {
    let (permissions, _) = rights::to_permissions(rules.for_principal(&rule.principal));
    let has_rule = |right: &&v1::Right| rights::to_rules_of(&rule.principal, right).contains(rule);
    match permissions.iter().find(has_rule) {
        Some(right) => format!(
            "through the rule '{}' of {}: withdraw that rule and grant narrower ones, or add a \
             deny rule",
            rights::format_permission(right),
            rule.principal
        ),
        None => format!(
            "through the ACL '{}' of {}: remove that ACL, or add a deny rule",
            rights::format_rule(rule),
            rule.principal
        ),
    }
}

#[cfg(test)]
mod tests {
    use v1::{ResourceKind as Kind, RightWord as Word};

    use super::*;

    fn rules(user: &str, permission: Word, kind: Kind, name: &str) -> Vec<RightImage> {
        let right = v1::Right { word: permission.into(), kind: kind.into(), name: name.into() };
        rights::to_rules(user, &right)
    }

    #[test]
    fn a_wider_rule_is_found_by_pattern_principal_operation_and_host() {
        let consume = |user, name| rules(user, Word::Consume, Kind::Topic, name);
        let from_one_host = RightImage { host: "10.0.0.1".into(), ..consume("a", "pay").remove(0) };
        let denied = RightImage { is_denied: true, ..consume("a", "pay").remove(0) };
        let cases = [
            (consume("a", "p*"), consume("a", "pay"), Some("'consume topic p*' of User:a")),
            (consume("a", "p*"), consume("a", "pay*"), Some("'consume topic p*'")),
            (consume("*", "*"), consume("a", "*"), Some("'consume topic *' of User:*")),
            (
                rules("a", Word::Admin, Kind::Cluster, ""),
                consume("a", "pay"),
                Some("admin cluster"),
            ),
            (consume("a", "pay"), rules("a", Word::See, Kind::Topic, "pay"), Some("consume topic")),
            (vec![from_one_host], consume("a", "pay"), Some("READ on topic pay from 10.0.0.1")),
            (consume("a", "pay"), consume("a", "pay*"), None),
            (consume("a", "p*"), consume("a", "*"), None),
            (consume("b", "*"), consume("a", "pay"), None),
            ([consume("a", "*"), vec![denied]].concat(), consume("a", "pay"), None),
        ];
        for (remaining, withdrawn, expected) in cases {
            let mut rights = AclRules::default();
            remaining.into_iter().for_each(|rule| rights.add(rule));
            let found = wider_rule(&rights, &withdrawn).map(|rule| remedy(&rights, rule));
            assert_eq!(found.is_some(), expected.is_some(), "{found:?} for {withdrawn:?}");
            assert!(found.iter().zip(expected).all(|(it, part)| it.contains(part)), "{found:?}");
        }
    }
}
