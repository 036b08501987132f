//! The cluster's ACL rules, and the authorization decision that follows from them.
//!
//! The decision is that of Kafka's `StandardAuthorizer`: a matching deny rule wins, and without a
//! matching allow rule the request is denied. One difference: a wildcard or prefix does not allow
//! access to an internal topic, unless the principal has `ALL` on the cluster. That rule also covers
//! the resource types that Kafka does not have, so that existing administrators need no new rule.
//! A deny rule on a share group also covers the queues that the group owns. The rules of a user's
//! groups count as the user's own.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use highwater_wire::internal::RightImage;

use super::Right;
use super::rights::GROUP;
use super::rights::{ANY, CLUSTER, Operation, SUBJECT, TOPIC, is_native_type};
use super::{GROUP_PREFIX, Resource};
use crate::internal_topics::is_internal;
use crate::shared_map::SharedMap;

/// The principal of rules that apply to every user.
const ALL_USERS: &str = "User:*";

/// The groups of a token that does not list them. No rule can name this principal.
pub(super) static UNKNOWN_GROUPS: [String; 1] = [String::new()];

/// The properties of a caller that select ACL rules.
#[derive(Clone, Copy, Debug, Default)]
pub struct Requester<'a> {
    /// Such as `User:ada`.
    pub principal: &'a str,
    /// The principals of its groups, such as `Group:analysts`, or [`UNKNOWN_GROUPS`].
    pub groups: &'a [String],
    pub host: &'a str,
}

impl<'a> Requester<'a> {
    pub fn without_groups(principal: &'a str, host: &'a str) -> Self {
        Self { principal, groups: &[], host }
    }

    fn has_unknown_groups(self) -> bool {
        self.groups == UNKNOWN_GROUPS
    }

    /// The principals whose rules apply to the requester.
    pub fn principals(self) -> impl Iterator<Item = &'a str> + Clone {
        [self.principal, ALL_USERS].into_iter().chain(self.groups.iter().map(String::as_str))
    }
}

/// ACL rules by principal. Clones share their rules, so the cost of a change does not depend on the
/// number of other principals.
#[derive(Clone, Debug, Default)]
pub struct AclRules {
    /// Invariant: no list is empty.
    by_principal: SharedMap<Arc<str>, Arc<Vec<RightImage>>>,
    /// The principals with a rule that allows `ALTER` on the cluster.
    administrators: SharedMap<Arc<str>, ()>,
    /// The groups with a deny rule.
    denied_groups: SharedMap<Arc<str>, ()>,
}

impl PartialEq for AclRules {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl AclRules {
    pub fn add(&mut self, rule: RightImage) {
        if self.for_principal(&rule.principal).contains(&rule) {
            return;
        }
        if allows(&rule, Operation::ALTER) && rule.kind == CLUSTER {
            self.administrators.insert(rule.principal.as_str().into(), ());
        }
        if rule.is_denied && rule.principal.starts_with(GROUP_PREFIX) {
            self.denied_groups.insert(rule.principal.as_str().into(), ());
        }
        match self.by_principal.get_mut(rule.principal.as_str()) {
            Some(rules) => Arc::make_mut(rules).push(rule),
            None => self.by_principal.insert(rule.principal.as_str().into(), Arc::new(vec![rule])),
        }
    }

    pub fn remove(&mut self, rule: &RightImage) {
        let principal = rule.principal.as_str();
        let Some(rules) = self.by_principal.get_mut(principal) else { return };
        Arc::make_mut(rules).retain(|other| other != rule);
        if !rules.iter().any(|it| it.is_denied) {
            self.denied_groups.remove(principal);
        }
        if rules.is_empty() {
            self.remove_principal(principal);
        } else if !rules.iter().any(|it| allows(it, Operation::ALTER) && it.kind == CLUSTER) {
            self.administrators.remove(principal);
        }
    }

    pub(crate) fn remove_principal(&mut self, principal: &str) {
        self.by_principal.remove(principal);
        self.denied_groups.remove(principal);
        self.administrators.remove(principal);
    }

    /// Whether `requester` has lost an allow rule or gained a deny rule since `before`.
    pub fn has_restricted(&self, requester: Requester<'_>, before: &Self) -> bool {
        let mut principals = requester.principals().chain(self.possibly_denied_groups(requester));
        principals.any(|principal| {
            let (old, new) = (before.for_principal(principal), self.for_principal(principal));
            !std::ptr::eq(old, new)
                && (old.iter().any(|it| !it.is_denied && !new.contains(it))
                    || new.iter().any(|it| it.is_denied && !old.contains(it)))
        })
    }

    /// All rules, ordered by principal and then by creation.
    pub fn iter(&self) -> impl Iterator<Item = &RightImage> {
        self.by_principal.iter().flat_map(|(_, rules)| rules.iter())
    }

    /// The rules that name exactly `principal`, such as `User:ada`.
    pub fn for_principal(&self, principal: &str) -> &[RightImage] {
        self.by_principal.get(principal).map_or(&[], |rules| rules.as_slice())
    }

    /// The groups with a deny rule to which `requester` may belong, if its groups are unknown.
    fn possibly_denied_groups(
        &self,
        requester: Requester<'_>,
    ) -> impl Iterator<Item = &str> + use<'_> {
        let groups = requester.has_unknown_groups().then(|| self.denied_groups.keys());
        groups.into_iter().flatten().map(|principal| &**principal)
    }

    /// The rules that apply to `requester`.
    fn applying_to<'a, 'r>(
        &'a self,
        requester: Requester<'r>,
    ) -> impl Iterator<Item = &'a RightImage> + Clone + use<'a, 'r> {
        let rules = requester.principals().flat_map(move |principal| self.for_principal(principal));
        rules.filter(move |rule| matches_host(&rule.host, requester.host))
    }

    /// Returns the rule that allows a request. The error holds the rule that denies it, or `None`
    /// if no rule matches.
    pub fn decide(
        &self,
        requester: Requester<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<&RightImage, Option<&RightImage>> {
        if let Some(group) = resource.share_group()
            && let Err(Some(rule)) = self.decide_by_own_rules(requester, operation, group)
        {
            return Err(Some(rule));
        }
        for group in self.possibly_denied_groups(requester) {
            let groups = [group.to_owned()];
            let as_member = Requester { groups: &groups, ..requester };
            if let Err(Some(rule)) = self.decide(as_member, operation, resource) {
                return Err(Some(rule));
            }
        }
        self.decide_by_own_rules(requester, operation, resource)
    }

    /// Like [`Self::decide`], without the deny rules on a queue's share group or of unknown groups.
    /// The metadata state machine uses this, so its result must be the same in every release (ADR 29).
    pub(super) fn decide_by_own_rules(
        &self,
        requester: Requester<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<&RightImage, Option<&RightImage>> {
        let rules = self.applying_to(requester);
        let (kind, name) = (resource.kind(), resource.name());
        let needs_exact_name =
            kind == TOPIC && is_internal(name) && all_on_cluster(rules.clone()).is_none();
        let mut allow_rule = None;
        for rule in rules.clone().filter(|rule| rule.kind == kind && matches_name(rule, name)) {
            if denies(rule, operation) {
                return Err(Some(rule));
            }
            let is_exact = || !rule.is_prefix && rule.name == name;
            if allow_rule.is_none() && allows(rule, operation) && (!needs_exact_name || is_exact())
            {
                allow_rule = Some(rule);
            }
        }
        allow_rule.or_else(|| is_native_type(kind).then(|| all_on_cluster(rules))?).ok_or(None)
    }

    /// The principals that have rules.
    pub fn principals(&self) -> impl Iterator<Item = &str> {
        self.by_principal.keys().map(|principal| &**principal)
    }

    /// Whether some address exists from which `principal` may do `operation`.
    pub(super) fn allows_from_some_host(
        &self,
        principal: &str,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        let rules = self.for_principal(principal).iter().chain(self.for_principal(ALL_USERS));
        let hosts: BTreeSet<&str> = rules.map(|rule| rule.host.as_str()).collect();
        let mut requesters =
            hosts.into_iter().map(|host| Requester::without_groups(principal, host));
        requesters.any(|requester| self.decide(requester, operation, resource).is_ok())
    }

    /// Whether some topic name exists on which `requester` may do `operation`. Kafka requires
    /// this of an idempotent producer (KIP-679).
    pub fn allows_some_topic(&self, requester: Requester<'_>, operation: Operation) -> bool {
        self.allows_some(Resource::Topic(ANY), requester, operation)
    }

    /// Like [`Self::allows_some_topic`], for queues.
    pub fn allows_some_queue(&self, requester: Requester<'_>, operation: Operation) -> bool {
        self.allows_some(Resource::Queue(ANY), requester, operation)
    }

    fn allows_some(
        &self,
        like: Resource<'_>,
        requester: Requester<'_>,
        operation: Operation,
    ) -> bool {
        let rules = self.applying_to(requester).filter(|rule| rule.kind == like.kind());
        let covers = |deny: &RightImage, allow: &RightImage| match (deny.is_prefix, &*deny.name) {
            (false, ANY) => true,
            (false, name) => !allow.is_prefix && allow.name == name,
            (true, prefix) => !is_wildcard(allow) && allow.name.starts_with(prefix),
        };
        let is_overruled = |allow: &RightImage| {
            rules.clone().any(|deny| denies(deny, operation) && covers(deny, allow))
        };
        rules.clone().any(|rule| allows(rule, operation) && !is_overruled(rule))
    }

    /// Whether some user may change users and permissions, from some address. A group does not
    /// count, because it may have no members.
    pub(crate) fn has_administrator(&self) -> bool {
        self.administrators.keys().filter(|it| it.starts_with("User:")).any(|principal| {
            self.for_principal(principal).iter().any(|rule| {
                let requester = Requester::without_groups(principal, &rule.host);
                self.decide(requester, Operation::ALTER, Resource::Cluster).is_ok()
            })
        })
    }
}

fn allows(rule: &RightImage, operation: Operation) -> bool {
    // A schema is metadata, and serializers read before they register. So every rule that lets a
    // user see a subject also lets the user read it.
    let is_schema_read = rule.kind == SUBJECT && operation == Operation::READ;
    let operation = if is_schema_read { Operation::DESCRIBE } else { operation };
    !rule.is_denied
        && (Operation(rule.operation).implies(operation) || covers_asking(rule, operation))
}

/// Whether `rule` denies `operation`. Unlike an allow rule, a deny rule implies no other operation.
fn denies(rule: &RightImage, operation: Operation) -> bool {
    rule.is_denied
        && ([operation.0, Operation::ALL.0].contains(&rule.operation)
            || covers_asking(rule, operation))
}

/// Whether `operation` is the call of a service, and `rule` is about consuming its group.
fn covers_asking(rule: &RightImage, operation: Operation) -> bool {
    rule.kind == GROUP
        && rule.operation == Operation::READ.0
        && operation == Right::Ask.required_operation()
}

/// Returns the rule that allows `ALL` on the cluster, unless another denies administering it.
fn all_on_cluster<'a>(
    rules: impl Iterator<Item = &'a RightImage> + Clone,
) -> Option<&'a RightImage> {
    let mut rules = rules.filter(|rule| rule.kind == CLUSTER);
    let is_denied = rules.clone().any(|rule| denies(rule, Operation::ALTER));
    rules.find(|rule| !is_denied && allows(rule, Operation::ALL))
}

fn is_wildcard(rule: &RightImage) -> bool {
    !rule.is_prefix && rule.name == ANY
}

fn matches_name(rule: &RightImage, name: &str) -> bool {
    match rule.is_prefix {
        true => name.starts_with(&rule.name),
        false => rule.name == name || rule.name == ANY,
    }
}

/// Whether a rule's host matches the client's. IPv6 addresses are compared by value, because they
/// have several spellings, and Kafka's ACLs use Java's: `0:0:0:0:0:0:0:1`.
fn matches_host(pattern: &str, host: &str) -> bool {
    let parse = |text: &str| {
        let without_zone = text.split_once('%').map_or(text, |(address, _)| address);
        without_zone.parse().ok().map(|address: IpAddr| address.to_canonical())
    };
    pattern == ANY
        || pattern == host
        || (pattern.contains(':') && parse(pattern).is_some_and(|it| Some(it) == parse(host)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::access::rights::{CLUSTER_NAME, GROUP};

    fn allow(kind: u32, pattern: &str, operation: Operation) -> RightImage {
        let prefix = pattern.strip_suffix('*').filter(|prefix| !prefix.is_empty());
        RightImage {
            principal: "User:a".to_owned(),
            kind,
            name: prefix.unwrap_or(pattern).to_owned(),
            is_prefix: prefix.is_some(),
            operation: operation.0,
            host: ANY.to_owned(),
            is_denied: false,
        }
    }

    fn deny(kind: u32, pattern: &str, operation: Operation) -> RightImage {
        RightImage { is_denied: true, ..allow(kind, pattern, operation) }
    }

    fn acls(rules: impl IntoIterator<Item = RightImage>) -> AclRules {
        let mut acls = AclRules::default();
        rules.into_iter().for_each(|rule| acls.add(rule));
        acls
    }

    fn local(principal: &str) -> Requester<'_> {
        Requester::without_groups(principal, "::1")
    }

    fn may_read(acls: &AclRules, resource: Resource<'_>) -> bool {
        acls.decide(local("User:a"), Operation::READ, resource).is_ok()
    }

    #[test]
    fn wildcard_covers_user_topics_and_groups_that_begin_with_underscores() {
        let acls = acls([TOPIC, GROUP].map(|kind| allow(kind, "*", Operation::READ)));
        assert!(may_read(&acls, Resource::Topic("__debezium-heartbeat.shop")));
        assert!(may_read(&acls, Resource::Group("__audit")));
    }

    #[test]
    fn internal_topic_needs_its_exact_name_or_all_on_the_cluster() {
        let audit = Resource::Topic("__audit");
        let administrator = allow(CLUSTER, CLUSTER_NAME, Operation::ALL);
        for pattern in ["*", "_*", "__*", "__audit*"] {
            let rule = allow(TOPIC, pattern, Operation::ALL);
            assert!(!may_read(&acls([rule.clone()]), audit), "{pattern}");
            assert!(may_read(&acls([rule.clone(), administrator.clone()]), audit), "{pattern}");
            let demoted = deny(CLUSTER, CLUSTER_NAME, Operation::ALTER);
            assert!(!may_read(&acls([rule, administrator.clone(), demoted]), audit));
        }
        assert!(may_read(&acls([allow(TOPIC, "__audit", Operation::READ)]), audit));
    }

    #[test]
    fn deny_rule_covers_every_name_that_it_matches() {
        for name in ["__audit", "__debezium-heartbeat.shop"] {
            for pattern in ["*", "__*", name] {
                let rules =
                    [allow(TOPIC, name, Operation::READ), deny(TOPIC, pattern, Operation::ALL)];
                assert!(!may_read(&acls(rules), Resource::Topic(name)), "{name} {pattern}");
            }
        }
    }

    #[test]
    fn hosts_are_compared_as_addresses() {
        for (pattern, host, expected) in [
            ("0:0:0:0:0:0:0:1", "::1", true),
            ("2001:DB8:0:0:0:0:0:7", "2001:db8::7", true),
            ("fe80:0:0:0:0:0:0:1%eth0", "fe80::1", true),
            ("::ffff:10.0.0.1", "10.0.0.1", true),
            ("0:0:0:0:0:0:0:2", "::1", false),
            ("not:an:address", "unknown", false),
            ("10.0.0.1", "10.0.0.10", false),
        ] {
            assert_eq!(matches_host(pattern, host), expected, "{pattern} {host}");
        }
    }

    #[test]
    fn user_denied_from_every_host_is_not_an_administrator() {
        let administrator = allow(CLUSTER, CLUSTER_NAME, Operation::ALL);
        let denial = |principal: &str, host: &str| RightImage {
            principal: principal.to_owned(),
            host: host.to_owned(),
            ..deny(CLUSTER, CLUSTER_NAME, Operation::ALTER)
        };
        assert!(acls([administrator.clone(), denial("User:a", "10.0.0.1")]).has_administrator());
        assert!(!acls([administrator.clone(), denial("User:a", ANY)]).has_administrator());
        assert!(!acls([administrator, denial(ALL_USERS, ANY)]).has_administrator());
    }

    fn any_rule() -> impl Strategy<Value = RightImage> {
        let pattern = prop::sample::select(&["*", "a", "ab", "a*", "ab*", "b*"][..]);
        let operation =
            prop::sample::select(&[Operation::ALL, Operation::WRITE, Operation::ALTER][..]);
        let principal = prop::sample::select(&["User:a", "User:b", ALL_USERS][..]);
        (any::<bool>(), pattern, operation, principal, prop::bool::weighted(0.3)).prop_map(
            |(is_cluster, pattern, operation, principal, is_denied)| {
                let (kind, name) =
                    if is_cluster { (CLUSTER, CLUSTER_NAME) } else { (TOPIC, pattern) };
                let principal = principal.to_owned();
                RightImage { principal, is_denied, ..allow(kind, name, operation) }
            },
        )
    }

    proptest! {
        #[test]
        fn rules_of_a_group_count_as_the_rules_of_each_member(
            rules in prop::collection::vec((any_rule(), 0..3_usize), 0..12),
        ) {
            let groups = ["Group:a".to_owned(), "Group:b".to_owned()];
            let spread = acls(rules.iter().cloned().map(|(rule, owner)| {
                let principal = match (rule.principal.as_str(), groups.get(owner)) {
                    ("User:a", Some(group)) => group.clone(),
                    ("User:b", Some(_)) => "Group:other".to_owned(),
                    (principal, _) => principal.to_owned(),
                };
                RightImage { principal, ..rule }
            }));
            let own = acls(rules.into_iter().map(|(rule, _)| rule));
            let (user, write) = (local("User:a"), Operation::WRITE);
            let member = Requester { groups: &groups, ..user };
            let topics = ["a", "abc", "c", "__audit"].map(Resource::Topic);
            for resource in topics.into_iter().chain([Resource::Cluster, Resource::Queue("q")]) {
                prop_assert_eq!(
                    spread.decide(member, write, resource).is_ok(),
                    own.decide(user, write, resource).is_ok()
                );
            }
            prop_assert_eq!(
                spread.allows_some_topic(member, write),
                own.allows_some_topic(user, write)
            );
        }

        #[test]
        fn summary_checks_agree_with_per_name_decisions(
            added in prop::collection::vec(any_rule(), 0..10),
            removed in prop::collection::vec(any_rule(), 0..30),
        ) {
            let mut acls = acls(added);
            removed.iter().for_each(|rule| acls.remove(rule));
            let may =
                |user, operation, resource| acls.decide(local(user), operation, resource).is_ok();
            // One name for each class of names that the patterns above can distinguish.
            let names = ["a", "ab", "ac", "abc", "bc", "c"];
            prop_assert_eq!(
                acls.allows_some_topic(local("User:a"), Operation::WRITE),
                names.into_iter().any(|name| may("User:a", Operation::WRITE, Resource::Topic(name)))
            );
            let users = ["User:a", "User:b", "User:c"];
            prop_assert_eq!(
                acls.has_administrator(),
                users.into_iter().any(|user| may(user, Operation::ALTER, Resource::Cluster))
            );
        }
    }

    #[test]
    fn unknown_groups_are_denied_only_where_a_groups_rule_could_apply() {
        let mut acls = AclRules::default();
        let rule = |principal: &str, name: &str, is_denied| RightImage {
            principal: principal.into(),
            kind: TOPIC,
            name: name.into(),
            is_prefix: false,
            operation: Operation::READ.0,
            host: ANY.into(),
            is_denied,
        };
        let deny = rule("Group:contractors", "payroll", true);
        acls.add(rule("User:eve", ANY, false));
        let before = acls.clone();
        acls.add(deny.clone());
        let known = Requester::without_groups("User:eve", "10.0.0.1");
        let unknown = Requester { groups: &UNKNOWN_GROUPS, ..known };
        let reads = |acls: &AclRules, requester, topic| {
            acls.decide(requester, Operation::READ, Resource::Topic(topic)).is_ok()
        };
        assert!(reads(&acls, known, "payroll") && reads(&acls, unknown, "orders"));
        assert!(!reads(&acls, unknown, "payroll") && acls.has_restricted(unknown, &before));
        acls.remove(&deny);
        assert!(reads(&acls, unknown, "payroll"));
    }

    #[test]
    fn consuming_a_group_includes_asking_but_not_the_reverse() {
        let decide = |rules: &[(Operation, bool)]| {
            let mut acls = AclRules::default();
            for (operation, is_denied) in rules {
                acls.add(RightImage {
                    principal: "User:gateway".into(),
                    kind: GROUP,
                    name: "pricing".into(),
                    is_prefix: false,
                    operation: operation.0,
                    host: ANY.into(),
                    is_denied: *is_denied,
                });
            }
            let user = Requester::without_groups("User:gateway", "10.0.0.1");
            [Right::Ask, Right::Consume].map(|it| {
                acls.decide(user, it.required_operation(), Resource::Group("pricing")).is_ok()
            })
        };
        assert_eq!(decide(&[(Operation::WRITE, false)]), [true, false]);
        assert_eq!(decide(&[(Operation::READ, false)]), [true, true]);
        assert_eq!(decide(&[(Operation::ALL, false), (Operation::READ, true)]), [false, false]);
    }
}
