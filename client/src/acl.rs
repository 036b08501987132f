//! Individual access control rules in Kafka's model, and the [`Admin`] calls that manage them.
//!
//! A [`Right`] is shorthand for one or more allow rules.

use std::fmt;
use std::str::FromStr;

use highwater_wire::v1;
use highwater_wire::v1::ResourceKind;
use tonic::Code;

use crate::access::Right;
use crate::admin::Admin;
use crate::error::{AdminError, Refusal};
use crate::unary::RetryMode;

/// Matches every host. As a literal resource name, it matches every resource.
const WILDCARD: &str = "*";
/// The most checks that a broker accepts in one request.
const CHECKS_MAX: usize = 1_000;

/// Defines an enum with the conversions to and from its name and its protobuf counterpart.
macro_rules! named_enum {
    (
        $(#[$doc:meta])* $name:ident($wire:ty, $noun:literal) {
            $($(#[$variant_doc:meta])* $variant:ident = $text:literal,)*
        }
    ) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum $name {
            $($(#[$variant_doc])* $variant,)*
        }

        impl $name {
            /// Every value.
            pub const VALUES: &[Self] = &[$(Self::$variant),*];

            /// The name that `Display` prints and `FromStr` parses.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)*
                }
            }

            fn to_wire(self) -> i32 {
                match self {
                    $(Self::$variant => <$wire>::$variant.into(),)*
                }
            }

            fn from_wire(number: i32) -> Option<Self> {
                Self::VALUES.iter().copied().find(|value| value.to_wire() == number)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str(self.as_str())
            }
        }

        /// Also accepts Kafka's spellings, such as `DESCRIBE_CONFIGS` and `DescribeConfigs`.
        impl FromStr for $name {
            type Err = String;

            fn from_str(text: &str) -> Result<Self, String> {
                let normalize = |text: &str| text.replace(['-', '_'], "").to_ascii_lowercase();
                let wanted = normalize(text);
                let found = Self::VALUES.iter().find(|value| normalize(value.as_str()) == wanted);
                found.copied().ok_or_else(|| {
                    let names = [$($text),*].join(", ");
                    format!("{text:?} is not a valid {}: use one of {names}", $noun)
                })
            }
        }
    };
}

named_enum! {
    /// The operation that a rule allows or denies.
    AclOperation(v1::AclOperation, "operation") {
        /// Every operation.
        All = "all",
        /// Consume a topic or a queue, or join a group.
        Read = "read",
        /// Publish to a topic, or use a transactional ID.
        Write = "write",
        /// Create the resource.
        Create = "create",
        /// Delete the resource or its records.
        Delete = "delete",
        /// Change the resource.
        Alter = "alter",
        /// See the resource and its state.
        Describe = "describe",
        /// Kafka's requests between brokers.
        ClusterAction = "cluster-action",
        /// Read the configuration.
        DescribeConfigs = "describe-configs",
        /// Change the configuration.
        AlterConfigs = "alter-configs",
        /// Obtain a producer ID.
        IdempotentWrite = "idempotent-write",
        /// Create delegation tokens.
        CreateTokens = "create-tokens",
        /// List delegation tokens.
        DescribeTokens = "describe-tokens",
    }
}

named_enum! {
    /// The type of resource that a rule applies to.
    AclResourceType(v1::AclResourceType, "resource type") {
        /// A topic.
        Topic = "topic",
        /// A consumer group, or a service in the registry.
        Group = "group",
        /// The cluster, named [`Acl::CLUSTER_NAME`].
        Cluster = "cluster",
        /// A transactional ID.
        TransactionalId = "transactional-id",
        /// A delegation token.
        DelegationToken = "delegation-token",
        /// A user, as the owner of delegation tokens.
        User = "user",
        /// A work queue.
        Queue = "queue",
        /// A subject in the schema registry.
        Subject = "subject",
    }
}

/// One access control rule.
///
/// ```
/// use highwater_client::{Acl, AclOperation, AclResourceType};
///
/// let rule = Acl::deny("User:reports", AclOperation::Read, AclResourceType::Topic, "hr.")
///     .prefixed(true)
///     .host("10.0.0.7");
/// assert!(rule.is_deny);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Acl {
    /// `User:NAME`, `User:*` for every user, or `Group:NAME` for an identity provider's group.
    pub principal: String,
    /// The type of the resource.
    pub resource_type: AclResourceType,
    /// The name of the resource. Unless it is a prefix, `*` alone matches every name.
    pub name: String,
    /// Whether the rule applies to every name that starts with `name`.
    pub is_prefix: bool,
    /// The operation.
    pub operation: AclOperation,
    /// The client's IP address, or `*` for any.
    pub host: String,
    /// Whether the rule denies the operation. A deny rule overrides every allow rule.
    pub is_deny: bool,
}

impl Acl {
    /// The name of the cluster resource.
    pub const CLUSTER_NAME: &str = "kafka-cluster";

    /// Creates a rule that allows an operation on a literal name, from any host.
    pub fn allow(
        principal: impl Into<String>,
        operation: AclOperation,
        resource_type: AclResourceType,
        name: impl Into<String>,
    ) -> Self {
        Self {
            principal: principal.into(),
            resource_type,
            name: name.into(),
            is_prefix: false,
            operation,
            host: WILDCARD.to_owned(),
            is_deny: false,
        }
    }

    /// Creates a rule that denies an operation on a literal name, from any host.
    pub fn deny(
        principal: impl Into<String>,
        operation: AclOperation,
        resource_type: AclResourceType,
        name: impl Into<String>,
    ) -> Self {
        Self { is_deny: true, ..Self::allow(principal, operation, resource_type, name) }
    }

    /// Sets whether the name is a prefix.
    #[must_use]
    pub fn prefixed(self, is_prefix: bool) -> Self {
        Self { is_prefix, ..self }
    }

    /// Limits the rule to clients at one IP address.
    #[must_use]
    pub fn host(self, host: impl Into<String>) -> Self {
        Self { host: host.into(), ..self }
    }

    pub(crate) fn to_wire(&self) -> v1::Acl {
        v1::Acl {
            principal: self.principal.clone(),
            host: self.host.clone(),
            operation: self.operation.to_wire(),
            resource_type: self.resource_type.to_wire(),
            name: self.name.clone(),
            is_prefix: self.is_prefix,
            is_deny: self.is_deny,
        }
    }

    /// Converts a rule from protobuf. An unknown operation or resource type is an error, because
    /// skipping the rule could hide a denial.
    fn from_wire(acl: v1::Acl) -> Result<Self, AdminError> {
        let v1::Acl { principal, host, operation, resource_type, name, is_prefix, is_deny } = acl;
        match (AclOperation::from_wire(operation), AclResourceType::from_wire(resource_type)) {
            (Some(operation), Some(resource_type)) => {
                Ok(Self { principal, resource_type, name, is_prefix, operation, host, is_deny })
            }
            _ => Err(invalid_response(format!(
                "a rule has operation {operation} on resource type {resource_type}, which this \
                 client does not support; upgrade the client"
            ))),
        }
    }
}

/// An operation to evaluate with [`Admin::check_acls`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct AclCheck {
    /// `User:NAME`.
    pub principal: String,
    /// The names of the groups in the user's token.
    pub groups: Vec<String>,
    /// A topic, a group, a queue, a transactional ID or the cluster.
    pub resource_type: AclResourceType,
    /// The name of the resource.
    pub name: String,
    /// The operation.
    pub operation: AclOperation,
    /// The client's IP address. Without one, only rules for any host apply.
    pub host: Option<String>,
}

impl AclCheck {
    /// Creates a check without a host.
    pub fn new(
        principal: impl Into<String>,
        operation: AclOperation,
        resource_type: AclResourceType,
        name: impl Into<String>,
    ) -> Self {
        let (principal, name) = (principal.into(), name.into());
        Self { principal, groups: Vec::new(), resource_type, name, operation, host: None }
    }

    /// Sets the client's IP address.
    #[must_use]
    pub fn host(self, host: impl Into<String>) -> Self {
        Self { host: Some(host.into()), ..self }
    }

    fn to_wire(&self) -> v1::AclCheck {
        v1::AclCheck {
            principal: self.principal.clone(),
            host: self.host.clone().unwrap_or_default(),
            operation: self.operation.to_wire(),
            resource_type: self.resource_type.to_wire(),
            name: self.name.clone(),
        }
    }
}

/// The rules that apply to an [`AclCheck`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AclDecision {
    /// An allow rule that matches, even if a deny rule overrides it.
    pub allowed_by: Option<Acl>,
    /// Every deny rule that matches.
    pub denied_by: Vec<Acl>,
}

impl AclDecision {
    /// Whether the operation is allowed when authorization is on.
    pub fn is_allowed(&self) -> bool {
        self.allowed_by.is_some() && self.denied_by.is_empty()
    }

    fn from_wire(decision: v1::AclDecision) -> Result<Self, AdminError> {
        let denied_by = decision.denied_by.into_iter().map(Acl::from_wire);
        Ok(Self {
            allowed_by: decision.allowed_by.map(Acl::from_wire).transpose()?,
            denied_by: denied_by.collect::<Result<_, _>>()?,
        })
    }
}

impl Right {
    /// Returns the rules that granting this permission to `user` creates. The list is empty for a
    /// permission that brokers reject, such as `publish group`.
    pub fn acls(&self, user: &str) -> Vec<Acl> {
        use AclOperation as Op;
        use AclResourceType::{Cluster, Group, Queue, Subject, Topic, TransactionalId};
        use v1::RightWord::{Admin, Ask, Consume, Publish, See};

        let (resource_type, name) = match self.0.kind() {
            ResourceKind::Topic => (Topic, self.0.name.as_str()),
            ResourceKind::Group => (Group, self.0.name.as_str()),
            ResourceKind::Queue => (Queue, self.0.name.as_str()),
            ResourceKind::Transaction => (TransactionalId, self.0.name.as_str()),
            ResourceKind::Subject => (Subject, self.0.name.as_str()),
            ResourceKind::Cluster => (Cluster, Acl::CLUSTER_NAME),
            ResourceKind::Unspecified => return Vec::new(),
        };
        let allow =
            |op, resource_type, name| Acl::allow(format!("User:{user}"), op, resource_type, name);
        let operations: &[Op] = match (self.0.word(), resource_type) {
            (See, Topic) => &[Op::Describe, Op::DescribeConfigs],
            (See, _) => &[Op::Describe],
            (Publish, Topic | TransactionalId | Subject) | (Ask, Group) => &[Op::Write],
            (Consume, Topic | Group | Queue | Subject) => &[Op::Read],
            (Admin, Topic) => &[Op::Create, Op::Delete, Op::Alter, Op::AlterConfigs],
            (Admin, Group) => &[Op::Delete, Op::Alter],
            (Admin, Queue) => &[Op::Create, Op::Delete, Op::Alter],
            (Admin, TransactionalId | Subject) => &[Op::Alter],
            (Admin, _) => {
                let others =
                    [Topic, Group, TransactionalId].map(|other| allow(Op::All, other, WILDCARD));
                return [allow(Op::All, Cluster, name)].into_iter().chain(others).collect();
            }
            _ => &[],
        };
        let prefix = name.strip_suffix('*').filter(|prefix| !prefix.is_empty());
        let rule =
            |op: &Op| allow(*op, resource_type, prefix.unwrap_or(name)).prefixed(prefix.is_some());
        operations.iter().map(rule).collect()
    }
}

impl Admin {
    /// Lists every rule, sorted by principal and resource.
    pub async fn acls(&self) -> Result<Vec<Acl>, AdminError> {
        let response = self.call(RetryMode::Always, v1::ListAclsRequest {}).await?;
        let acls = response.acls.into_iter().map(Acl::from_wire);
        let mut acls = acls.collect::<Result<Vec<_>, _>>()?;
        acls.sort();
        Ok(acls)
    }

    /// Adds these rules atomically. A rule that already exists is not an error.
    pub async fn create_acls(&self, acls: &[Acl]) -> Result<(), AdminError> {
        let request = v1::CreateAclsRequest { acls: acls.iter().map(Acl::to_wire).collect() };
        self.call(RetryMode::Always, request).await.map(drop)
    }

    /// Removes these rules atomically. A rule that does not exist is not an error.
    pub async fn delete_acls(&self, acls: &[Acl]) -> Result<(), AdminError> {
        let request = v1::DeleteAclsRequest { acls: acls.iter().map(Acl::to_wire).collect() };
        self.call(RetryMode::Always, request).await.map(drop)
    }

    /// Evaluates the rules as if authorization were on. Returns one decision for each check.
    pub async fn check_acls(&self, checks: &[AclCheck]) -> Result<Vec<AclDecision>, AdminError> {
        let mut decisions = Vec::with_capacity(checks.len());
        let by_groups = checks.chunk_by(|one, next| one.groups == next.groups);
        for chunk in by_groups.flat_map(|checks| checks.chunks(CHECKS_MAX)) {
            let checks = chunk.iter().map(AclCheck::to_wire).collect();
            let response = if chunk[0].groups.is_empty() {
                self.call(RetryMode::Always, v1::CheckAclsRequest { checks }).await?
            } else {
                let mut request = v1::CheckMemberAclsRequest { checks, ..Default::default() };
                request.groups.clone_from(&chunk[0].groups);
                self.call(RetryMode::Always, request).await?
            };
            let (expected, received) = (chunk.len(), response.decisions.len());
            if received != expected {
                return Err(invalid_response(format!("{received} results for {expected} checks")));
            }
            for decision in response.decisions {
                decisions.push(AclDecision::from_wire(decision)?);
            }
        }
        Ok(decisions)
    }

    /// Returns warnings about the principals whose rules cannot match any client, such as a group
    /// while the broker has no `auth.oidc.groups_claim`.
    pub async fn check_principals(&self, principals: &[String]) -> Result<Vec<String>, AdminError> {
        let mut warnings = Vec::new();
        for chunk in principals.chunks(CHECKS_MAX) {
            let request = v1::CheckPrincipalsRequest { principals: chunk.to_vec() };
            warnings.extend(self.call(RetryMode::Always, request).await?.warnings);
        }
        Ok(warnings)
    }

    /// Returns the names of the groups that the broker reads from this client's token.
    pub async fn caller_groups(&self) -> Result<Vec<String>, AdminError> {
        Ok(self.call(RetryMode::Always, v1::GetCallerGroupsRequest::default()).await?.groups)
    }
}

fn invalid_response(message: String) -> AdminError {
    AdminError::Refused(Refusal::from_status(&tonic::Status::new(Code::Internal, message)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_parse_in_kafkas_spellings() {
        for text in ["describe-configs", "DESCRIBE_CONFIGS", "DescribeConfigs"] {
            assert_eq!(text.parse(), Ok(AclOperation::DescribeConfigs));
        }
        assert!("any".parse::<AclOperation>().unwrap_err().contains("all, read, write"));
    }

    #[test]
    fn rule_from_a_newer_version_is_an_error() {
        let known = Acl::deny("User:a", AclOperation::Read, AclResourceType::Topic, "t");
        assert_eq!(Acl::from_wire(known.to_wire()).unwrap(), known);
        let error = Acl::from_wire(v1::Acl { operation: 99, ..known.to_wire() }).unwrap_err();
        assert!(error.to_string().contains("upgrade the client"), "{error}");
    }
}
