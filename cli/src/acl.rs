//! The text forms of an ACL rule: in files and JSON, in a sentence, and as a command.

use std::str::FromStr;

use highwater_client::shell::{self, quote};
use highwater_client::{Acl, AclOperation, AclResourceType};
use serde::{Deserialize, Serialize};

/// Matches any host or, as a literal name, every resource or user.
pub(crate) const WILDCARD: &str = "*";
pub(crate) const USER_PREFIX: &str = "User:";
pub(crate) const GROUP_PREFIX: &str = "Group:";

/// A rule as `acl list -o json` prints it and `apply` reads it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(try_from = "Fields", into = "Fields")]
pub(crate) struct AclEntry(pub(crate) Acl);

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Fields {
    principal: String,
    permission: Permission,
    operation: String,
    resource: String,
    name: Option<String>,
    #[serde(default)]
    pattern: Pattern,
    host: Option<String>,
}

#[derive(PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
enum Permission {
    Allow,
    Deny,
}

#[derive(Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
enum Pattern {
    #[default]
    Literal,
    Prefixed,
}

impl From<AclEntry> for Fields {
    fn from(AclEntry(acl): AclEntry) -> Self {
        Self {
            principal: acl.principal,
            permission: if acl.is_deny { Permission::Deny } else { Permission::Allow },
            operation: acl.operation.to_string(),
            resource: acl.resource_type.to_string(),
            name: Some(acl.name),
            pattern: if acl.is_prefix { Pattern::Prefixed } else { Pattern::Literal },
            host: Some(acl.host),
        }
    }
}

impl TryFrom<Fields> for AclEntry {
    type Error = String;

    fn try_from(fields: Fields) -> Result<Self, String> {
        let resource_type = AclResourceType::from_str(&fields.resource)?;
        let name = match (fields.name, resource_type) {
            (Some(name), _) => name,
            (None, AclResourceType::Cluster) => Acl::CLUSTER_NAME.to_owned(),
            (None, _) => return Err(format!("a rule on a {resource_type} needs a name")),
        };
        let host = fields.host.unwrap_or_else(|| WILDCARD.to_owned());
        if [&fields.principal, &name, &host].iter().any(|text| text.is_empty()) {
            return Err("the principal, name and host of a rule must not be empty".to_owned());
        }
        let operation = AclOperation::from_str(&fields.operation)?;
        let mut acl = Acl::allow(principal(&fields.principal), operation, resource_type, name);
        acl.is_deny = fields.permission == Permission::Deny;
        Ok(Self(acl.prefixed(fields.pattern == Pattern::Prefixed).host(host)))
    }
}

/// Prefixes a bare user name with `User:`. Text with a colon is assumed to have a type already.
pub(crate) fn principal(text: &str) -> String {
    if text.contains(':') { text.to_owned() } else { principal_of(text) }
}

/// Returns the principal of a user.
pub(crate) fn principal_of(user: &str) -> String {
    format!("{USER_PREFIX}{user}")
}

/// Returns the principal for a user's name or for `Group:NAME`.
pub(crate) fn grantee(name: &str) -> String {
    if name.starts_with(GROUP_PREFIX) { name.to_owned() } else { principal_of(user_of(name)) }
}

/// Returns the user name in a principal. A principal of another type is returned unchanged.
pub(crate) fn user_of(principal: &str) -> &str {
    principal.trim_prefix(USER_PREFIX)
}

/// Whether every broker version accepts `name` in `user add`. Rules can also refer to other names,
/// such as `CN=app,OU=x` or `*`.
pub(crate) fn is_plain_user_name(name: &str) -> bool {
    let is_legal = |c: char| !c.is_control() && !c.is_whitespace() && !"*:,='\"".contains(c);
    (1..=128).contains(&name.len())
        && name.chars().all(is_legal)
        && !["anonymous", "local"].contains(&name)
}

pub(crate) fn permission(acl: &Acl) -> &'static str {
    if acl.is_deny { "deny" } else { "allow" }
}

/// Formats a resource, such as `topic orders` or `cluster`.
pub(crate) fn resource(resource_type: AclResourceType, name: &str) -> String {
    match (resource_type, name) {
        (AclResourceType::Cluster, Acl::CLUSTER_NAME) => resource_type.to_string(),
        _ => format!("{resource_type} {}", quote(name)),
    }
}

/// Formats a rule without its principal: `deny read on topic prefix hr. from 10.0.0.7`.
pub(crate) fn describe(acl: &Acl) -> String {
    let target = match acl.is_prefix {
        true => format!("{} prefix {}", acl.resource_type, quote(&acl.name)),
        false => resource(acl.resource_type, &acl.name),
    };
    let mut text = format!("{} {} on {target}", permission(acl), acl.operation);
    if acl.host != WILDCARD {
        text += &format!(" from {}", quote(&acl.host));
    }
    text
}

/// Returns the `acl add` or `acl remove` command for exactly this rule.
pub(crate) fn command(verb: &str, acl: &Acl) -> String {
    let option =
        |name: &str, value: &str| format!(" {}", shell::option(&format!("--{name}"), value));
    let mut command = format!("broker-cli acl {verb}");
    command += &option("principal", &acl.principal);
    command += &option(permission(acl), acl.operation.as_str());
    command += &match (acl.resource_type, acl.name.as_str()) {
        (AclResourceType::Cluster, Acl::CLUSTER_NAME) => " --cluster".to_owned(),
        (AclResourceType::Cluster, name) => format!(" --cluster={}", quote(name)),
        (AclResourceType::User, name) => option("user-resource", name),
        (resource_type, name) => option(resource_type.as_str(), name),
    };
    if acl.is_prefix {
        command += " --prefixed";
    }
    if acl.host != WILDCARD {
        command += &option("host", &acl.host);
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(yaml: &str) -> Result<Acl, String> {
        let entry = serde_saphyr::from_str::<AclEntry>(yaml);
        entry.map(|entry| entry.0).map_err(|error| error.to_string())
    }

    #[test]
    fn omitted_fields_get_defaults() {
        let acl = parse("{principal: ada, permission: deny, operation: Alter, resource: cluster}");
        let (operation, cluster) = (AclOperation::Alter, AclResourceType::Cluster);
        assert_eq!(acl, Ok(Acl::deny("User:ada", operation, cluster, Acl::CLUSTER_NAME)));
    }

    #[test]
    fn an_incomplete_or_misspelled_entry_is_rejected() {
        for (fields, expected) in [
            ("operation: read, resource: topic, name: a", "missing field `permission`"),
            ("permission: deny, operation: read, resource: topic", "needs a name"),
            ("permission: deny, operation: raed, resource: cluster", "not a valid operation"),
            ("permission: deny, operation: read, resource: topic, name: ''", "must not be empty"),
            ("permission: deny, operation: read, resource: cluster, hots: a", "unknown field"),
        ] {
            let error = parse(&format!("{{principal: a, {fields}}}")).unwrap_err();
            assert!(error.contains(expected), "{fields}: {error}");
        }
    }
}
