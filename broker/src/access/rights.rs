//! The vocabulary of permissions: Kafka's operations and resource types, which ACL rules are stored
//! in, and their translation to and from `see`, `publish`, `consume` and `admin`.

use std::fmt;

use highwater_proto::internal::RightImage;
use highwater_proto::v1;

pub(crate) use super::acl::Rights;
use super::{Resource, Right};
use crate::sorting::sort_by_key;

/// What somebody does, in Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Operation(pub(crate) u32);

impl Operation {
    pub(crate) const ALL: Self = Self(2);
    pub(crate) const READ: Self = Self(3);
    pub(crate) const WRITE: Self = Self(4);
    pub(crate) const CREATE: Self = Self(5);
    pub(crate) const DELETE: Self = Self(6);
    pub(crate) const ALTER: Self = Self(7);
    pub(crate) const DESCRIBE: Self = Self(8);
    pub(crate) const CLUSTER_ACTION: Self = Self(9);
    pub(crate) const DESCRIBE_CONFIGS: Self = Self(10);
    pub(crate) const ALTER_CONFIGS: Self = Self(11);
    pub(crate) const IDEMPOTENT_WRITE: Self = Self(12);

    /// As Kafka's tools write it.
    pub(crate) fn name(self) -> &'static str {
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

    /// Whether who may do this may do that too.
    pub(crate) fn implies(self, other: Self) -> bool {
        let shows = matches!(self, Self::READ | Self::WRITE | Self::DELETE | Self::ALTER);
        self == other
            || self == Self::ALL
            || (other == Self::DESCRIBE && shows)
            || (other == Self::DESCRIBE_CONFIGS && self == Self::ALTER_CONFIGS)
    }
}

/// Kinds of resources, in Kafka's numbers.
pub(crate) const TOPIC: u32 = 2;
pub(crate) const GROUP: u32 = 3;
pub(crate) const CLUSTER: u32 = 4;
pub(crate) const TRANSACTIONAL_ID: u32 = 5;

/// The cluster's name in tuples.
pub(crate) const CLUSTER_NAME: &str = "kafka-cluster";
/// Every principal, name or address.
pub(crate) const ANY: &str = "*";

impl Resource<'_> {
    pub(crate) fn kind(self) -> u32 {
        match self {
            Self::Topic(_) => TOPIC,
            Self::Group(_) => GROUP,
            Self::Cluster => CLUSTER,
        }
    }

    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Topic(name) | Self::Group(name) => name,
            Self::Cluster => CLUSTER_NAME,
        }
    }

    /// The operations that Kafka reports as authorized for this type of resource (KIP-430).
    pub(crate) fn operations(self) -> &'static [Operation] {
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

impl fmt::Display for Resource<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) => write!(formatter, "topic '{name}'"),
            Self::Group(name) => write!(formatter, "group '{name}'"),
            Self::Cluster => formatter.write_str("the cluster"),
        }
    }
}

impl Right {
    /// The word for it.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::See => "see",
            Self::Publish => "publish",
            Self::Consume => "consume",
            Self::Admin => "admin",
        }
    }

    /// What is asked for when somebody wants to do this.
    pub(crate) fn needs(self) -> Operation {
        match self {
            Self::See => Operation::DESCRIBE,
            Self::Publish => Operation::WRITE,
            Self::Consume => Operation::READ,
            Self::Admin => Operation::ALTER,
        }
    }

    /// What is kept when somebody is given this. Where the word means nothing for the kind: nothing.
    fn operations(self, kind: u32) -> &'static [Operation] {
        match (self, kind) {
            (Self::See, TOPIC) => &[Operation::DESCRIBE, Operation::DESCRIBE_CONFIGS],
            (Self::See, _) => &[Operation::DESCRIBE],
            (Self::Publish, TOPIC) => &[Operation::WRITE],
            (Self::Consume, TOPIC | GROUP) => &[Operation::READ],
            (Self::Admin, TOPIC) => {
                &[Operation::CREATE, Operation::DELETE, Operation::ALTER, Operation::ALTER_CONFIGS]
            }
            (Self::Admin, GROUP) => &[Operation::DELETE, Operation::ALTER],
            (Self::Admin, _) => &[Operation::ALL],
            _ => &[],
        }
    }
}

/// The tuples that a right in words is kept as; none if the word means nothing there.
pub(crate) fn tuples(user: &str, right: &v1::Right) -> Vec<RightImage> {
    let Some((word, kind)) = read(right) else { return Vec::new() };
    let tuple = |kind: u32, name: &str, operation: Operation| {
        let prefix = name.strip_suffix('*').filter(|prefix| !prefix.is_empty());
        RightImage {
            principal: format!("User:{user}"),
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
        word.operations(kind).iter().map(|operation| tuple(kind, name, *operation)).collect();
    if kind == CLUSTER && word == Right::Admin {
        // In Kafka the cluster does not hold its topics: each kind is said for itself.
        all.extend([TOPIC, GROUP, TRANSACTIONAL_ID].map(|kind| tuple(kind, ANY, Operation::ALL)));
    }
    all
}

/// A right as people say it, and as the command line takes it.
pub(crate) fn spoken(right: &v1::Right) -> String {
    let Some((word, kind)) = read(right) else { return "a right of a later version".to_owned() };
    let kind = match kind {
        TOPIC => "topic",
        GROUP => "group",
        _ => "cluster",
    };
    format!("{} {kind} {}", word.word(), right.name).trim_end().to_owned()
}

/// What a right in words is about.
pub(crate) fn read(right: &v1::Right) -> Option<(Right, u32)> {
    let word = match right.word() {
        v1::RightWord::See => Right::See,
        v1::RightWord::Publish => Right::Publish,
        v1::RightWord::Consume => Right::Consume,
        v1::RightWord::Admin => Right::Admin,
        v1::RightWord::Unspecified => return None,
    };
    let kind = match right.kind() {
        v1::ResourceKind::Topic => TOPIC,
        v1::ResourceKind::Group => GROUP,
        v1::ResourceKind::Cluster => CLUSTER,
        v1::ResourceKind::Unspecified => return None,
    };
    (!word.operations(kind).is_empty()).then_some((word, kind))
}

/// Tuples in words; what those cannot say is told as it is, never hidden or rounded.
pub(crate) fn in_words(tuples: &[RightImage]) -> (Vec<v1::Right>, Vec<String>) {
    let mut left: Vec<&RightImage> = tuples.iter().collect();
    let mut words = Vec::new();
    let mut places: Vec<(u32, &str, bool)> =
        tuples.iter().map(|it| (it.kind, it.name.as_str(), it.is_prefix)).collect();
    // The cluster's own right holds the others that came with it.
    sort_by_key(&mut places, |place| (place.0 != CLUSTER, *place));
    places.dedup();
    for (kind, name, is_prefix) in &places {
        let kinds = [
            (TOPIC, v1::ResourceKind::Topic),
            (GROUP, v1::ResourceKind::Group),
            (CLUSTER, v1::ResourceKind::Cluster),
        ];
        let Some((_, named)) = kinds.into_iter().find(|(number, _)| number == kind) else {
            continue;
        };
        for word in [
            v1::RightWord::Admin,
            v1::RightWord::Publish,
            v1::RightWord::Consume,
            v1::RightWord::See,
        ] {
            let name = match (kind, is_prefix) {
                (&CLUSTER, _) => String::new(),
                (_, true) => format!("{name}*"),
                (_, false) => (*name).to_owned(),
            };
            let right = v1::Right { word: word.into(), kind: named.into(), name };
            let user = tuples.first().map_or("", |it| it.principal.trim_start_matches("User:"));
            let whole = self::tuples(user, &right);
            if !whole.is_empty() && whole.iter().all(|it| left.contains(&it)) {
                left.retain(|it| !whole.contains(it));
                words.push(right);
            }
        }
    }
    (words, left.into_iter().map(plain).collect())
}

/// A tuple as it is.
pub(crate) fn plain(right: &RightImage) -> String {
    let operation = match right.operation {
        2 => "ALL",
        3 => "READ",
        4 => "WRITE",
        5 => "CREATE",
        6 => "DELETE",
        7 => "ALTER",
        8 => "DESCRIBE",
        9 => "CLUSTER_ACTION",
        10 => "DESCRIBE_CONFIGS",
        11 => "ALTER_CONFIGS",
        12 => "IDEMPOTENT_WRITE",
        13 => "CREATE_TOKENS",
        14 => "DESCRIBE_TOKENS",
        _ => "an operation of a later version",
    };
    let kind = match right.kind {
        TOPIC => "topic",
        GROUP => "group",
        CLUSTER => "cluster",
        TRANSACTIONAL_ID => "transactional id",
        6 => "delegation token",
        7 => "user",
        _ => "a resource of a later version",
    };
    let (deny, star) =
        (if right.is_denied { "denied: " } else { "" }, if right.is_prefix { "*" } else { "" });
    let host = if right.host == ANY { String::new() } else { format!(" from {}", right.host) };
    format!("{deny}{operation} on {kind} {}{star}{host}", right.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn right(word: v1::RightWord, kind: v1::ResourceKind, name: &str) -> v1::Right {
        v1::Right { word: word.into(), kind: kind.into(), name: name.into() }
    }

    fn rights(of: &[(&str, v1::Right)]) -> Rights {
        let mut rights = Rights::default();
        of.iter().flat_map(|(user, right)| tuples(user, right)).for_each(|it| rights.add(it));
        rights
    }

    fn may(rights: &Rights, user: &str, right: Right, resource: Resource<'_>) -> bool {
        rights.decide(&format!("User:{user}"), "10.0.0.1", right.needs(), resource).is_ok()
    }

    #[test]
    fn each_word_allows_what_it_says_and_no_more() {
        use v1::{ResourceKind as Kind, RightWord as Word};
        let rights = rights(&[
            ("billing", right(Word::Publish, Kind::Topic, "bills")),
            ("billing", right(Word::Consume, Kind::Topic, "orders.*")),
            ("ops", right(Word::Admin, Kind::Topic, "bills")),
            ("ada", right(Word::Admin, Kind::Cluster, "")),
        ]);
        let bills = Resource::Topic("bills");
        assert!(may(&rights, "billing", Right::Publish, bills));
        assert!(may(&rights, "billing", Right::See, bills), "who writes it may look at it");
        assert!(!may(&rights, "billing", Right::Consume, bills));
        assert!(!may(&rights, "billing", Right::Admin, bills));
        assert!(may(&rights, "billing", Right::Consume, Resource::Topic("orders.eu")));
        assert!(!may(&rights, "billing", Right::Consume, Resource::Topic("order")));
        assert!(!may(&rights, "billing", Right::Consume, Resource::Group("orders.eu")));
        assert!(may(&rights, "ops", Right::Admin, bills));
        assert!(!may(&rights, "ops", Right::Publish, bills), "who runs a topic sees no payloads");
        for resource in [bills, Resource::Group("g"), Resource::Cluster, Resource::Topic("__audit")]
        {
            for right in [Right::See, Right::Publish, Right::Consume, Right::Admin] {
                assert!(may(&rights, "ada", right, resource), "{right:?} {resource}");
            }
        }
        assert!(!may(&rights, "nobody", Right::See, bills));
    }

    #[test]
    fn every_name_is_not_the_brokers_own_and_deny_wins() {
        use v1::{ResourceKind as Kind, RightWord as Word};
        let mut rights = rights(&[("a", right(Word::Consume, Kind::Topic, "*"))]);
        assert!(may(&rights, "a", Right::Consume, Resource::Topic("orders")));
        assert!(!may(&rights, "a", Right::Consume, Resource::Topic("__consumer_offsets")));
        let mut denied = tuples("a", &right(Word::Consume, Kind::Topic, "orders")).remove(0);
        denied.is_denied = true;
        rights.add(denied);
        assert!(!may(&rights, "a", Right::Consume, Resource::Topic("orders")));
        assert!(may(&rights, "a", Right::Consume, Resource::Topic("bills")));
    }

    #[test]
    fn words_come_back_as_they_were_said_and_other_tuples_as_they_are() {
        use v1::{ResourceKind as Kind, RightWord as Word};
        let said = [
            right(Word::Admin, Kind::Cluster, ""),
            right(Word::Publish, Kind::Topic, "bills"),
            right(Word::Consume, Kind::Topic, "orders.*"),
            right(Word::See, Kind::Group, "g"),
        ];
        let mut kept: Vec<RightImage> = said.iter().flat_map(|it| tuples("a", it)).collect();
        let mut odd = kept[0].clone();
        (odd.kind, odd.name, odd.operation, odd.host) = (TOPIC, "x".into(), 12, "10.0.0.7".into());
        kept.push(odd);
        let (words, others) = in_words(&kept);
        assert_eq!(words, said);
        assert_eq!(others, ["IDEMPOTENT_WRITE on topic x from 10.0.0.7"]);
    }

    #[test]
    fn a_word_that_means_nothing_there_is_no_right() {
        use v1::{ResourceKind as Kind, RightWord as Word};
        assert!(read(&right(Word::Publish, Kind::Group, "g")).is_none());
        assert!(read(&right(Word::Consume, Kind::Cluster, "")).is_none());
    }
}
