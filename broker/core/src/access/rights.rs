//! Kafka's operations and resource types, in which ACL rules are stored, and their translation to
//! and from the permissions `see`, `publish`, `consume` and `admin`.

use std::fmt;

use highwater_wire::internal::RightImage;
use highwater_wire::v1;
use highwater_wire::v1::ResourceKind;

pub use super::acl::AclRules;
use super::{Resource, Right};

/// An ACL operation, by its Kafka code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Operation(pub u32);

impl Operation {
    pub const ALL: Self = Self(2);
    pub const READ: Self = Self(3);
    pub const WRITE: Self = Self(4);
    pub const CREATE: Self = Self(5);
    pub const DELETE: Self = Self(6);
    pub const ALTER: Self = Self(7);
    pub const DESCRIBE: Self = Self(8);
    pub const CLUSTER_ACTION: Self = Self(9);
    pub const DESCRIBE_CONFIGS: Self = Self(10);
    pub const ALTER_CONFIGS: Self = Self(11);
    pub const IDEMPOTENT_WRITE: Self = Self(12);

    /// The name that Kafka's tools use.
    pub fn name(self) -> &'static str {
        match self {
            Self::READ => "READ",
            Self::WRITE => "WRITE",
            Self::CREATE => "CREATE",
            Self::DELETE => "DELETE",
            Self::ALTER => "ALTER",
            Self::DESCRIBE => "DESCRIBE",
            Self::DESCRIBE_CONFIGS => "DESCRIBE_CONFIGS",
            Self::ALTER_CONFIGS => "ALTER_CONFIGS",
            Self::CLUSTER_ACTION => "CLUSTER_ACTION",
            Self::IDEMPOTENT_WRITE => "IDEMPOTENT_WRITE",
            _ => "ALL",
        }
    }

    /// Whether a rule that allows this operation also allows `other`.
    pub(crate) fn implies(self, other: Self) -> bool {
        let implies_describe =
            matches!(self, Self::READ | Self::WRITE | Self::DELETE | Self::ALTER);
        self == other
            || self == Self::ALL
            || (other == Self::DESCRIBE && implies_describe)
            || (other == Self::DESCRIBE_CONFIGS && self == Self::ALTER_CONFIGS)
    }
}

/// Resource types, by their Kafka codes.
pub const TOPIC: u32 = 2;
pub(crate) const GROUP: u32 = 3;
pub const CLUSTER: u32 = 4;
pub(crate) const TRANSACTIONAL_ID: u32 = 5;
/// Resource types that Kafka does not have. The codes leave room for its future ones.
pub const QUEUE: u32 = 100;
pub(crate) const SUBJECT: u32 = 101;

/// Whether a resource type exists only in Highwater.
pub fn is_native_type(kind: u32) -> bool {
    matches!(kind, QUEUE | SUBJECT)
}

/// Returns Kafka's code for a permission's resource type.
fn kafka_code(resource_type: ResourceKind) -> Option<u32> {
    match resource_type {
        ResourceKind::Topic => Some(TOPIC),
        ResourceKind::Group => Some(GROUP),
        ResourceKind::Cluster => Some(CLUSTER),
        ResourceKind::Transaction => Some(TRANSACTIONAL_ID),
        ResourceKind::Queue => Some(QUEUE),
        ResourceKind::Subject => Some(SUBJECT),
        ResourceKind::Unspecified => None,
    }
}

/// The resource name of the cluster in ACL rules.
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// The wildcard for a principal, name or address.
pub const ANY: &str = "*";

impl Resource<'_> {
    pub fn kind(self) -> u32 {
        match self {
            Self::Topic(_) => TOPIC,
            Self::Group(_) => GROUP,
            Self::Transaction(_) => TRANSACTIONAL_ID,
            Self::Queue(_) => QUEUE,
            Self::Subject(_) => SUBJECT,
            Self::Cluster => CLUSTER,
        }
    }

    pub fn name(&self) -> &str {
        match self {
            Self::Topic(name)
            | Self::Group(name)
            | Self::Transaction(name)
            | Self::Queue(name)
            | Self::Subject(name) => name,
            Self::Cluster => CLUSTER_NAME,
        }
    }

    /// The operations that Kafka reports as authorized for this type of resource (KIP-430).
    pub fn operations(self) -> &'static [Operation] {
        use Operation as Op;
        match self {
            Self::Topic(_) => &[
                Op::READ,
                Op::WRITE,
                Op::CREATE,
                Op::DELETE,
                Op::ALTER,
                Op::DESCRIBE,
                Op::DESCRIBE_CONFIGS,
                Op::ALTER_CONFIGS,
            ],
            Self::Group(_) => {
                &[Op::READ, Op::DELETE, Op::DESCRIBE, Op::DESCRIBE_CONFIGS, Op::ALTER_CONFIGS]
            }
            Self::Transaction(_) => &[Op::WRITE, Op::DESCRIBE],
            Self::Queue(_) => &[Op::READ, Op::CREATE, Op::DELETE, Op::ALTER, Op::DESCRIBE],
            Self::Subject(_) => &[Op::READ, Op::WRITE, Op::ALTER, Op::DESCRIBE],
            Self::Cluster => &[
                Op::CREATE,
                Op::ALTER,
                Op::DESCRIBE,
                Op::CLUSTER_ACTION,
                Op::DESCRIBE_CONFIGS,
                Op::ALTER_CONFIGS,
                Op::IDEMPOTENT_WRITE,
            ],
        }
    }
}

impl<'a> Resource<'a> {
    /// Whether any request checks `operation` on this type of resource.
    pub fn is_checked_for(self, operation: Operation) -> bool {
        let own = [Right::Ask, Right::Admin].map(|permission| permission.operations(self.kind()));
        operation == Operation::ALL
            || self.operations().contains(&operation)
            || own.iter().any(|it| it.contains(&operation))
    }

    /// Returns the share group that owns this resource, if it is a queue named `GROUP:TOPIC`.
    pub fn share_group(self) -> Option<Self> {
        let Self::Queue(name) = self else { return None };
        name.rsplit_once(':').map(|(group, _)| Self::Group(group))
    }

    /// Returns the resource with Kafka's code `kind`, or `None` if no request checks that type.
    pub fn of_kind(kind: u32, name: &'a str) -> Option<Self> {
        match kind {
            TOPIC => Some(Self::Topic(name)),
            GROUP => Some(Self::Group(name)),
            CLUSTER => Some(Self::Cluster),
            TRANSACTIONAL_ID => Some(Self::Transaction(name)),
            QUEUE => Some(Self::Queue(name)),
            SUBJECT => Some(Self::Subject(name)),
            _ => None,
        }
    }
}

impl crate::findings::Subject for Resource<'_> {
    fn identify(&self) -> (&'static str, &str) {
        match self {
            Self::Topic(name) => ("topic", name),
            Self::Group(name) => ("group", name),
            Self::Queue(name) => ("queue", name),
            Self::Transaction(name) => ("transaction", name),
            Self::Subject(_) | Self::Cluster => ("cluster", ""),
        }
    }
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) => write!(formatter, "topic '{name}'"),
            Self::Group(name) => write!(formatter, "group '{name}'"),
            Self::Transaction(name) => write!(formatter, "transaction '{name}'"),
            Self::Queue(name) => write!(formatter, "queue '{name}'"),
            Self::Subject(name) => write!(formatter, "subject '{name}'"),
            Self::Cluster => formatter.write_str("the cluster"),
        }
    }
}

impl Right {
    /// The name that the command line uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::See => "see",
            Self::Publish => "publish",
            Self::Consume => "consume",
            Self::Ask => "ask",
            Self::Admin => "admin",
        }
    }

    /// The operation that a check for this permission requires.
    pub fn required_operation(self) -> Operation {
        match self {
            Self::See => Operation::DESCRIBE,
            // Kafka has no use for WRITE on a group.
            Self::Publish | Self::Ask => Operation::WRITE,
            Self::Consume => Operation::READ,
            Self::Admin => Operation::ALTER,
        }
    }

    /// The operations that granting this permission allows. Empty if it does not apply to the
    /// resource type.
    fn operations(self, kind: u32) -> &'static [Operation] {
        match (self, kind) {
            (Self::See, TOPIC) => &[Operation::DESCRIBE, Operation::DESCRIBE_CONFIGS],
            (Self::See, _) => &[Operation::DESCRIBE],
            (Self::Publish, TOPIC | TRANSACTIONAL_ID | SUBJECT) | (Self::Ask, GROUP) => {
                &[Operation::WRITE]
            }
            (Self::Consume, TOPIC | GROUP | QUEUE | SUBJECT) => &[Operation::READ],
            (Self::Admin, TOPIC) => {
                &[Operation::CREATE, Operation::DELETE, Operation::ALTER, Operation::ALTER_CONFIGS]
            }
            (Self::Admin, GROUP) => &[Operation::DELETE, Operation::ALTER],
            (Self::Admin, QUEUE) => &[Operation::CREATE, Operation::DELETE, Operation::ALTER],
            (Self::Admin, TRANSACTIONAL_ID | SUBJECT) => &[Operation::ALTER],
            (Self::Admin, _) => &[Operation::ALL],
            _ => &[],
        }
    }
}

/// Returns the ACL rules that a permission is stored as. Empty if the permission is invalid.
pub fn to_rules(user: &str, right: &v1::Right) -> Vec<RightImage> {
    to_rules_of(&format!("User:{user}"), right)
}

/// Like [`to_rules`], for a principal of any type.
pub fn to_rules_of(principal: &str, right: &v1::Right) -> Vec<RightImage> {
    let Some((permission, kind)) = parse_permission(right) else { return Vec::new() };
    let rule = |kind: u32, name: &str, operation: Operation| {
        let prefix = name.strip_suffix('*').filter(|prefix| !prefix.is_empty());
        RightImage {
            principal: principal.to_owned(),
            kind,
            name: prefix.unwrap_or(name).to_owned(),
            is_prefix: prefix.is_some(),
            operation: operation.0,
            host: ANY.to_owned(),
            is_denied: false,
        }
    };
    let name = if kind == CLUSTER { CLUSTER_NAME } else { &right.name };
    let mut all: Vec<RightImage> =
        permission.operations(kind).iter().map(|operation| rule(kind, name, *operation)).collect();
    if kind == CLUSTER && permission == Right::Admin {
        // In Kafka, rules on the cluster do not cover other resource types, so each needs its own.
        all.extend([TOPIC, GROUP, TRANSACTIONAL_ID].map(|kind| rule(kind, ANY, Operation::ALL)));
    }
    all
}

/// Formats a permission in the syntax of the command line, such as `consume topic orders`.
pub fn format_permission(right: &v1::Right) -> String {
    let Some((permission, _)) = parse_permission(right) else {
        return "unknown permission".to_owned();
    };
    let kind = right.kind().name();
    format!("{} {kind} {}", permission.name(), right.name).trim_end().to_owned()
}

/// Returns the permission and resource type, or `None` if the combination is invalid.
pub fn parse_permission(right: &v1::Right) -> Option<(Right, u32)> {
    let permission = match right.word() {
        v1::RightWord::See => Right::See,
        v1::RightWord::Publish => Right::Publish,
        v1::RightWord::Consume => Right::Consume,
        v1::RightWord::Ask => Right::Ask,
        v1::RightWord::Admin => Right::Admin,
        v1::RightWord::Unspecified => return None,
    };
    let kind = kafka_code(right.kind())?;
    (!permission.operations(kind).is_empty()).then_some((permission, kind))
}

/// Converts ACL rules to permissions. Rules that no permission expresses exactly are returned as
/// text.
pub fn to_permissions(rules: &[RightImage]) -> (Vec<v1::Right>, Vec<String>) {
    let mut remaining: Vec<&RightImage> = rules.iter().collect();
    let mut permissions = Vec::new();
    let mut resources: Vec<(u32, &str, bool)> =
        rules.iter().map(|it| (it.kind, it.name.as_str(), it.is_prefix)).collect();
    // The cluster comes first, because `admin cluster` absorbs the wildcard rules granted with it.
    resources.sort_by_key(|resource| (resource.0 != CLUSTER, *resource));
    resources.dedup();
    for (kind, name, is_prefix) in &resources {
        let mut types = ResourceKind::VALUES.iter().copied();
        let Some(resource_type) = types.find(|it| kafka_code(*it) == Some(*kind)) else {
            continue;
        };
        for permission in [
            v1::RightWord::Admin,
            v1::RightWord::Publish,
            v1::RightWord::Consume,
            v1::RightWord::Ask,
            v1::RightWord::See,
        ] {
            let name = match (kind, is_prefix) {
                (&CLUSTER, _) => String::new(),
                (_, true) => format!("{name}*"),
                (_, false) => (*name).to_owned(),
            };
            let right = v1::Right { word: permission.into(), kind: resource_type.into(), name };
            let principal = rules.first().map_or("", |rule| &rule.principal);
            let required = to_rules_of(principal, &right);
            if !required.is_empty() && required.iter().all(|it| remaining.contains(&it)) {
                remaining.retain(|it| !required.contains(it));
                permissions.push(right);
            }
        }
    }
    (permissions, remaining.into_iter().map(format_rule).collect())
}

/// Formats an ACL rule in Kafka's terms.
pub fn format_rule(rule: &RightImage) -> String {
    let operation = match rule.operation {
        2..=12 => Operation(rule.operation).name(),
        13 => "CREATE_TOKENS",
        14 => "DESCRIBE_TOKENS",
        _ => "an unknown operation",
    };
    let kind = match rule.kind {
        TOPIC => "topic",
        GROUP => "group",
        CLUSTER => "cluster",
        TRANSACTIONAL_ID => "transactional id",
        QUEUE => "queue",
        SUBJECT => "subject",
        6 => "delegation token",
        7 => "user",
        _ => "an unknown resource type",
    };
    let (deny, star) =
        (if rule.is_denied { "denied: " } else { "" }, if rule.is_prefix { "*" } else { "" });
    let host = if rule.host == ANY { String::new() } else { format!(" from {}", rule.host) };
    format!("{deny}{operation} on {kind} {}{star}{host}", rule.name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::Requester;

    fn right(permission: v1::RightWord, kind: ResourceKind, name: &str) -> v1::Right {
        v1::Right { word: permission.into(), kind: kind.into(), name: name.into() }
    }

    fn acls(grants: &[(&str, v1::Right)]) -> AclRules {
        let mut acls = AclRules::default();
        grants.iter().flat_map(|(user, right)| to_rules(user, right)).for_each(|it| acls.add(it));
        acls
    }

    fn may(acls: &AclRules, user: &str, right: Right, resource: Resource<'_>) -> bool {
        let principal = format!("User:{user}");
        acls.decide(
            Requester::without_groups(&principal, "10.0.0.1"),
            right.required_operation(),
            resource,
        )
        .is_ok()
    }

    #[test]
    fn each_permission_allows_exactly_its_operations() {
        use ResourceKind as Kind;
        use v1::RightWord;
        let acls = acls(&[
            ("billing", right(RightWord::Publish, Kind::Topic, "bills")),
            ("billing", right(RightWord::Consume, Kind::Topic, "orders.*")),
            ("ops", right(RightWord::Admin, Kind::Topic, "bills")),
            ("ada", right(RightWord::Admin, Kind::Cluster, "")),
        ]);
        let bills = Resource::Topic("bills");
        assert!(may(&acls, "billing", Right::Publish, bills));
        assert!(may(&acls, "billing", Right::See, bills), "publish implies see");
        assert!(!may(&acls, "billing", Right::Consume, bills));
        assert!(!may(&acls, "billing", Right::Admin, bills));
        assert!(may(&acls, "billing", Right::Consume, Resource::Topic("orders.eu")));
        assert!(!may(&acls, "billing", Right::Consume, Resource::Topic("order")));
        assert!(!may(&acls, "billing", Right::Consume, Resource::Group("orders.eu")));
        assert!(may(&acls, "ops", Right::Admin, bills));
        assert!(!may(&acls, "ops", Right::Publish, bills), "admin does not imply publish");
        for resource in [
            bills,
            Resource::Group("g"),
            Resource::Subject("s"),
            Resource::Cluster,
            Resource::Topic("__audit"),
        ] {
            for right in [Right::See, Right::Publish, Right::Consume, Right::Admin] {
                assert!(may(&acls, "ada", right, resource), "{right:?} {resource}");
            }
        }
        assert!(!may(&acls, "nobody", Right::See, bills));
    }

    #[test]
    fn every_permission_on_a_subject_allows_reading_it_unless_that_is_denied() {
        use v1::RightWord::{Admin, Consume, Publish, See};
        let orders = Resource::Subject("orders-value");
        for (permission, expected) in [
            (See, [true, false, false]),
            (Consume, [true, false, false]),
            (Publish, [true, true, false]),
            (Admin, [true, false, true]),
        ] {
            let mut acls = acls(&[("a", right(permission, ResourceKind::Subject, "orders-*"))]);
            let checked = [Right::Consume, Right::Publish, Right::Admin];
            assert_eq!(checked.map(|it| may(&acls, "a", it, orders)), expected, "{permission:?}");
            for other in [Resource::Subject("*"), Resource::Topic("orders-value")] {
                assert_eq!(checked.map(|it| may(&acls, "a", it, other)), [false; 3], "{other}");
            }
            let read = to_rules("a", &right(Consume, ResourceKind::Subject, "*")).remove(0);
            acls.add(RightImage { is_denied: true, ..read });
            assert!(!may(&acls, "a", Right::Consume, orders), "{permission:?}");
        }
    }

    #[test]
    fn wildcard_excludes_internal_topics_and_deny_wins() {
        use ResourceKind as Kind;
        use v1::RightWord;
        let mut acls = acls(&[("a", right(RightWord::Consume, Kind::Topic, "*"))]);
        assert!(may(&acls, "a", Right::Consume, Resource::Topic("orders")));
        assert!(!may(&acls, "a", Right::Consume, Resource::Topic("__consumer_offsets")));
        let mut denied = to_rules("a", &right(RightWord::Consume, Kind::Topic, "orders")).remove(0);
        denied.is_denied = true;
        acls.add(denied);
        assert!(!may(&acls, "a", Right::Consume, Resource::Topic("orders")));
        assert!(may(&acls, "a", Right::Consume, Resource::Topic("bills")));
    }

    #[test]
    fn permissions_round_trip_and_other_rules_become_text() {
        use ResourceKind as Kind;
        use v1::RightWord;
        let granted = [
            right(RightWord::Admin, Kind::Cluster, ""),
            right(RightWord::Publish, Kind::Topic, "bills"),
            right(RightWord::Consume, Kind::Topic, "orders.*"),
            right(RightWord::See, Kind::Group, "g"),
            right(RightWord::Admin, Kind::Transaction, "billing-*"),
            right(RightWord::Publish, Kind::Transaction, "billing-*"),
            right(RightWord::Publish, Kind::Subject, "bills-*"),
            right(RightWord::Consume, Kind::Subject, "bills-*"),
        ];
        let mut stored: Vec<RightImage> = granted.iter().flat_map(|it| to_rules("a", it)).collect();
        let mut custom = stored[0].clone();
        (custom.kind, custom.name, custom.operation, custom.host) =
            (TOPIC, "x".into(), 12, "10.0.0.7".into());
        stored.push(custom);
        let (permissions, others) = to_permissions(&stored);
        assert_eq!(permissions, granted);
        assert_eq!(others, ["IDEMPOTENT_WRITE on topic x from 10.0.0.7"]);
    }

    #[test]
    fn permission_must_apply_to_the_resource_type() {
        use ResourceKind as Kind;
        use v1::RightWord;
        assert!(parse_permission(&right(RightWord::Publish, Kind::Group, "g")).is_none());
        assert!(parse_permission(&right(RightWord::Consume, Kind::Cluster, "")).is_none());
        assert!(parse_permission(&right(RightWord::Consume, Kind::Transaction, "t")).is_none());
    }
}
