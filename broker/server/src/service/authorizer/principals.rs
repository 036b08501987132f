//! Decides whether rules for groups are in effect, and reports rules that match no client, or that
//! a client can evade (ADR 122).

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::feature_level;
use highwater_wire::typed::excerpt;

use super::Authorizer;
use crate::access::rights::ANY;
use crate::access::{Access, AuthMethod, GROUP_PREFIX, Principal, USER_PREFIX};

/// The most principals that one warning names.
const PRINCIPALS_NAMED_MAX: usize = 10;

/// The error message for [`Authorizer::could_evade_group_rule`].
pub(in crate::service) const GROUPS_UNREAD: &str = "a deny rule names a group, but the token's \
    groups were not read: every node needs auth.oidc.groups_claim, and an upgrade must be completed \
    with 'broker-cli cluster finalize'";

impl Authorizer {
    /// Whether this node gives principals the groups of their tokens.
    pub(in crate::service) fn reads_groups(&self) -> bool {
        self.config.oidc.groups_claim.is_some()
            && self.node.feature_level() >= feature_level::USER_GROUPS
    }

    /// Whether this node is configured to enforce a deny rule for a group, and does not know the
    /// groups of the principal's token. That happens during an upgrade, and for a session or a
    /// forwarded call that a node without the claim has authenticated.
    pub(in crate::service) fn could_evade_group_rule(
        &self,
        access: &Access,
        principal: &Principal,
    ) -> bool {
        self.config.oidc.groups_claim.is_some()
            && matches!(principal.auth_method(), AuthMethod::Token(_))
            && principal.groups().is_none()
            && access.acls.denies_some_group()
    }

    /// Returns why the rules of `principal` match no client of this node, if that is so.
    pub(in crate::service) fn why_unmatched(&self, principal: &str) -> Option<&'static str> {
        match principal.strip_prefix(GROUP_PREFIX) {
            None if principal.starts_with(USER_PREFIX) => None,
            None => Some("a principal must start with 'User:' or 'Group:'"),
            Some(ANY) => Some("groups have no wildcard; 'User:*' matches every user"),
            Some(_) if self.reads_groups() => None,
            Some(_) if self.config.oidc.groups_claim.is_none() => {
                Some("auth.oidc.groups_claim is not set")
            }
            Some(_) => Some("groups take effect after 'broker-cli cluster finalize'"),
        }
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

    /// Returns a warning if some of `principals` are groups with deny rules, and tokens need not
    /// list their groups.
    pub(in crate::service) fn evasion_warning<'a>(
        &self,
        principals: impl Iterator<Item = &'a str>,
    ) -> Option<String> {
        let oidc = &self.config.oidc;
        let claim = oidc.groups_claim.as_ref().filter(|_| !oidc.require_groups_claim)?;
        let view = self.node.shared_view();
        let denied =
            BTreeSet::from_iter(principals.filter(|name| view.access.acls.denies_group(name)));
        (!denied.is_empty()).then(|| {
            format!(
                "a token without the claim '{claim}' evades the deny rules for {}: set \
                 auth.oidc.require_groups_claim",
                names(&denied)
            )
        })
    }

    /// Returns all warnings about the rules of `principals`.
    pub(in crate::service) fn rule_warnings<'a>(
        &self,
        principals: impl Iterator<Item = &'a str> + Clone,
    ) -> Vec<String> {
        let mut warnings = self.unmatched_warnings(principals.clone());
        warnings.extend(self.evasion_warning(principals));
        warnings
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
