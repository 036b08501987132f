//! Decides whether rules for groups are in effect, and which rules match no client (ADR 122).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use highwater_wire::internal::RightImage;
use highwater_wire::typed::excerpt;

use super::Authorizer;
use crate::access::rights::{ANY, Operation, QUEUE, TOPIC};
use crate::access::{GROUP_PREFIX, Resource, USER_PREFIX, check_user_name};
use crate::cluster::is_legal_in_name;
use crate::error::BrokerError;
use crate::service::error::invalid;

/// The most principals that one warning names.
const PRINCIPALS_NAMED_MAX: usize = 10;

/// Returns why no request can ever match `rule`, if that is so.
fn why_unmatchable(rule: &RightImage) -> Option<String> {
    // A queue of a share group is named `GROUP:TOPIC`, and a group may have any name.
    let has_plain_name =
        rule.kind == TOPIC || (rule.kind == QUEUE && !rule.is_prefix && !rule.name.contains(':'));
    let is_wildcard = !rule.is_prefix && rule.name == ANY;
    let address = rule.host.split_once('%').map_or(&*rule.host, |(address, _)| address);
    if has_plain_name && !is_wildcard && !rule.name.bytes().all(is_legal_in_name) {
        Some(format!(
            "'{}' can match nothing: give one name of letters, digits, '.', '_' and '-', or a prefixed rule",
            rule.name
        ))
    } else if rule.host != ANY && !address.parse::<IpAddr>().is_ok_and(|it| !it.is_unspecified()) {
        Some(format!("the host '{}' can match nothing: give one IP address, or '*'", rule.host))
    } else {
        None
    }
}

/// Returns why a deny rule would not deny what it seems to. The same mistake in an allow rule grants
/// too little, which its user notices, and Kafka's tools create such rules.
fn why_denial_misleads(rule: &RightImage) -> Option<String> {
    let resource = Resource::of_kind(rule.kind, &rule.name)?;
    let operation = Operation(rule.operation);
    let is_wildcard = !rule.is_prefix && rule.name == ANY;
    // A certificate may name its user as Kafka does: `CN=app,OU=shop`.
    let is_special = |name: &str| [ANY, "anonymous"].contains(&name) || name.contains('=');
    let user = rule.principal.strip_prefix(USER_PREFIX).filter(|name| !is_special(name));
    let is_padded = |text: &str| text != text.trim();
    if !resource.is_checked_for(operation) {
        Some(format!(
            "no request needs {} on {resource}, so the rule would deny nothing",
            operation.name()
        ))
    } else if rule.name.contains(ANY) && !is_wildcard {
        Some(format!(
            "'*' is a wildcard only as a whole name, not in '{}': use a prefixed rule without it",
            excerpt(&rule.name)
        ))
    } else if let Some(user) = user
        && let Err(error) = check_user_name(user)
    {
        Some(format!("{:?} is not a valid user: {error}", excerpt(user)))
    } else if is_padded(&rule.name) || rule.principal.split(':').any(is_padded) {
        Some("a name in the rule begins or ends with whitespace".to_owned())
    } else {
        None
    }
}

impl Authorizer {
    /// Whether this node gives principals the groups of their tokens.
    pub(in crate::service) fn reads_groups(&self) -> bool {
        self.config.oidc.groups_claim.is_some()
    }

    /// Returns why the rules of `principal` match no client of this node, if that is so.
    pub(in crate::service) fn why_unmatched(&self, principal: &str) -> Option<&'static str> {
        match principal.strip_prefix(GROUP_PREFIX) {
            None if principal.starts_with(USER_PREFIX) => None,
            None => Some("a principal must start with 'User:' or 'Group:'"),
            Some(ANY) => Some("groups have no wildcard; 'User:*' matches every user"),
            Some(_) if self.reads_groups() => None,
            Some(_) => Some("auth.oidc.groups_claim is not set"),
        }
    }

    /// Rejects new rules that can never match, and deny rules that would have no effect now. An allow
    /// rule for a group may precede `auth.oidc.groups_claim`.
    pub(in crate::service) fn check_effective(
        &self,
        rules: &[RightImage],
    ) -> Result<(), BrokerError> {
        let why_ineffective = |rule: &RightImage| {
            let may_match_later = !rule.is_denied
                && rule.principal.strip_prefix(GROUP_PREFIX).is_some_and(|name| name != ANY);
            let unmatched = self.why_unmatched(&rule.principal).filter(|_| !may_match_later);
            let unmatched = unmatched.map(|why| {
                format!("a rule for {} would match no client: {why}", excerpt(&rule.principal))
            });
            unmatched
                .or_else(|| why_unmatchable(rule))
                .or_else(|| why_denial_misleads(rule).filter(|_| rule.is_denied))
        };
        rules.iter().find_map(why_ineffective).map_or(Ok(()), |why| Err(invalid("acl", why)))
    }

    /// Returns one warning for each reason why some of `principals` match no client.
    pub(in crate::service) fn unmatched_warnings<'a>(
        &self,
        principals: impl Iterator<Item = &'a str>,
    ) -> Vec<String> {
        let mut by_reason: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for principal in principals {
            if let Some(why) = self.why_unmatched(principal) {
                by_reason.entry(why).or_default().insert(principal);
            }
        }
        let warning = |(why, principals): (&&str, _)| {
            format!("the rules for {} match no client: {why}", names(principals))
        };
        by_reason.iter().map(warning).collect()
    }
}

fn names(principals: &BTreeSet<&str>) -> String {
    let named = principals.iter().take(PRINCIPALS_NAMED_MAX);
    let mut names: Vec<String> = named.map(|principal| excerpt(principal)).collect();
    if principals.len() > names.len() {
        names.push(format!("and {} more", principals.len() - names.len()));
    }
    names.join(", ")
}
