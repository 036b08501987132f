//! The output of `auth missing`, and the choice of commands that grant a permission.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::shell::{printable, quote};
use highwater_client::{Acl, AclCheck, AclDecision, AclOperation, AclResourceType};
use serde::Serialize;

use super::tally::{Occurrences, Tally, UnauthenticatedClient};
use crate::acl::{self, AclEntry, WILDCARD, is_plain_user_name, user_of};
use crate::output::{or_dash, table};
use crate::position::Timestamp;

/// The output of `auth missing`.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    missing: Vec<Permission>,
    /// The commands that grant everything in `missing`, without duplicates.
    commands: Vec<String>,
    /// Resources that list responses omit under `auth on`.
    hidden: Vec<Permission>,
    unauthenticated: Vec<Client>,
    complete: bool,
    pub(super) gaps: Vec<String>,
}

/// A permission that a principal lacks.
#[derive(Debug, Serialize)]
struct Permission {
    principal: String,
    operation: &'static str,
    resource: &'static str,
    name: String,
    addresses: Vec<String>,
    #[serde(flatten)]
    occurrences: Occurrences,
    denied_by: Vec<AclEntry>,
    /// Empty if no rule can grant exactly this permission.
    commands: Vec<String>,
    #[serde(skip)]
    check: AclCheck,
    #[serde(skip)]
    grant: Option<String>,
}

#[derive(Debug, Serialize)]
struct Client {
    #[serde(flatten)]
    client: UnauthenticatedClient,
    #[serde(flatten)]
    occurrences: Occurrences,
}

impl Report {
    /// Builds the report. `decisions` must have an entry for each of the tally's checks.
    pub(super) fn new(
        tally: &Tally,
        decisions: &BTreeMap<AclCheck, AclDecision>,
        gaps: Vec<String>,
    ) -> Self {
        let missing = still_missing(&tally.denied, decisions);
        let granted = granted_by(&missing);
        let mut hidden = still_missing(&tally.filtered, decisions);
        hidden.retain(|permission| {
            !permission.denied_by.is_empty() || !granted.contains(&permission.check)
        });
        let clients = tally.unauthenticated().into_iter();
        let clients = clients.map(|(client, occurrences)| Client { client, occurrences });
        Self {
            commands: commands(&missing),
            missing,
            hidden,
            unauthenticated: clients.collect(),
            complete: gaps.is_empty(),
            gaps,
        }
    }

    pub(super) fn to_text(&self) -> String {
        let mut text = match self.missing.is_empty() {
            true => "No missing permission is recorded.\n".to_owned(),
            false => section("Missing permissions", &self.missing),
        };
        if !self.unauthenticated.is_empty() {
            let row = |Client { client, occurrences }: &Client| {
                let user = or_dash(client.user.as_deref().map(printable));
                let (count, last) =
                    (occurrences.count.to_string(), Timestamp(occurrences.last_ms).to_string());
                [client.address.clone(), client.credentials.clone(), user, count, last]
            };
            let headings = ["address", "credentials", "user", "count", "last"];
            text += "\nClients without valid credentials:\n";
            text += &table(&headings, self.unauthenticated.iter().map(row));
        }
        if !self.hidden.is_empty() {
            let title =
                "\nOmitted from list responses under 'auth on' (affects pattern subscriptions)";
            text += &section(title, &self.hidden);
        }
        text
    }
}

fn section(title: &str, permissions: &[Permission]) -> String {
    let row = |permission: &Permission| {
        [
            printable(user_of(&permission.principal)).into_owned(),
            permission.operation.to_owned(),
            acl::resource(permission.check.resource_type, &permission.name),
            permission.occurrences.count.to_string(),
            Timestamp(permission.occurrences.last_ms).to_string(),
            match (permission.commands.is_empty(), permission.denied_by.is_empty()) {
                (true, _) => "no rule can match only this name",
                (false, true) => "no allow rule",
                (false, false) => "deny rule",
            }
            .to_owned(),
        ]
    };
    let headings = ["user", "operation", "resource", "count", "last", "cause"];
    let mut text = format!("{title}:\n{}", table(&headings, permissions.iter().map(row)));
    let commands = commands(permissions);
    if !commands.is_empty() {
        text += "\nReview these commands, and run those that grant what is intended.";
        if permissions.iter().any(|permission| !permission.denied_by.is_empty()) {
            text += "\nRemoving a deny rule affects every user and name that it matches.";
        }
        text += &format!("\n\n{}\n", commands.join("\n"));
    }
    text
}

/// Returns the permissions that are still denied, merging the client addresses of each.
fn still_missing(
    occurrences: &BTreeMap<AclCheck, Occurrences>,
    decisions: &BTreeMap<AclCheck, AclDecision>,
) -> Vec<Permission> {
    let mut by_permission: BTreeMap<AclCheck, Vec<&AclCheck>> = BTreeMap::new();
    for check in occurrences.keys().filter(|check| !decisions[check].is_allowed()) {
        let mut permission = check.clone();
        permission.host = None;
        permission.groups.clear();
        by_permission.entry(permission).or_default().push(check);
    }
    let permission = |(check, by_host): (AclCheck, Vec<&AclCheck>)| {
        let mut total = Occurrences::default();
        by_host.iter().for_each(|host_check| total.merge(occurrences[host_check]));
        let denials: BTreeSet<&Acl> =
            by_host.iter().flat_map(|host_check| &decisions[host_check].denied_by).collect();
        let lacks_allow_rule =
            by_host.iter().any(|host_check| decisions[host_check].allowed_by.is_none());
        let grant = grant_command(&check).filter(|_| lacks_allow_rule);
        let removals = denials.iter().map(|acl| acl::command("remove", acl));
        Permission {
            principal: check.principal.clone(),
            operation: check.operation.as_str(),
            resource: check.resource_type.as_str(),
            name: check.name.clone(),
            addresses: by_host.iter().filter_map(|host_check| host_check.host.clone()).collect(),
            occurrences: total,
            commands: match lacks_allow_rule && grant.is_none() {
                true => Vec::new(),
                false => grant.iter().cloned().chain(removals).collect(),
            },
            denied_by: denials.into_iter().cloned().map(AclEntry).collect(),
            check,
            grant,
        }
    };
    by_permission.into_iter().map(permission).collect()
}

/// Returns the command that adds one allow rule for exactly this operation and name, or `None` if
/// the name would act as a wildcard or cannot be passed as an argument.
fn grant_command(check: &AclCheck) -> Option<String> {
    let AclCheck { principal, resource_type, name, operation, .. } = check;
    let user = user_of(principal);
    if [user, name].iter().any(|text| text.is_empty() || *text == WILDCARD || text.contains('\0')) {
        return None;
    }
    let permission = match (operation, resource_type) {
        (AclOperation::Write, AclResourceType::Topic) => Some("publish topic"),
        (AclOperation::Write, AclResourceType::TransactionalId) => Some("publish transaction"),
        (AclOperation::Read, AclResourceType::Topic) => Some("consume topic"),
        (AclOperation::Read, AclResourceType::Group) => Some("consume group"),
        (AclOperation::Read, AclResourceType::Queue) => Some("consume queue"),
        (AclOperation::Read, AclResourceType::Subject) => Some("consume subject"),
        (AclOperation::Write, AclResourceType::Subject) => Some("publish subject"),
        (AclOperation::Alter, AclResourceType::Subject) => Some("admin subject"),
        _ => None,
    };
    // `user may` treats a trailing `*` as a prefix match.
    let is_plain = is_plain_user_name(user)
        && quote(name) == name.as_str()
        && !user.starts_with('-')
        && !name.starts_with('-');
    Some(match permission.filter(|_| is_plain) {
        Some(permission) => {
            format!("broker-cli user may {} {permission} {name}", quote(user))
        }
        None => acl::command("add", &Acl::allow(principal, *operation, *resource_type, name)),
    })
}

/// Returns the operation that an allow rule for `check` also grants.
fn implied_by(check: &AclCheck) -> Option<AclCheck> {
    use AclOperation::{Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    let mut implied = check.clone();
    implied.operation = match check.operation {
        Read | Write | Delete | Alter => Describe,
        AlterConfigs => DescribeConfigs,
        _ => return None,
    };
    Some(implied)
}

/// Returns everything that granting these permissions would allow.
fn granted_by(permissions: &[Permission]) -> BTreeSet<AclCheck> {
    let granted = permissions.iter().filter(|permission| permission.grant.is_some());
    granted
        .flat_map(|permission| {
            implied_by(&permission.check).into_iter().chain([permission.check.clone()])
        })
        .collect()
}

/// Returns the commands of all permissions, without duplicates or grants that others imply.
fn commands(permissions: &[Permission]) -> Vec<String> {
    let granted = permissions.iter().filter(|permission| permission.grant.is_some());
    let implied: BTreeSet<AclCheck> =
        granted.filter_map(|permission| implied_by(&permission.check)).collect();
    let redundant = permissions.iter().filter(|permission| implied.contains(&permission.check));
    let mut skipped: BTreeSet<&String> =
        redundant.filter_map(|permission| permission.grant.as_ref()).collect();
    let all = permissions.iter().flat_map(|permission| &permission.commands);
    all.filter(|command| skipped.insert(command)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_never_covers_more_than_the_denied_name() {
        let command = |user: &str, name: &str| {
            let (operation, group) = (AclOperation::Read, AclResourceType::Group);
            grant_command(&AclCheck::new(acl::principal_of(user), operation, group, name))
        };
        assert_eq!(command("a", "g").unwrap(), "broker-cli user may a consume group g");
        let (write, id) = (AclOperation::Write, AclResourceType::TransactionalId);
        let transaction = grant_command(&AclCheck::new("User:a", write, id, "t"));
        assert_eq!(transaction.unwrap(), "broker-cli user may a publish transaction t");
        let literal = "broker-cli acl add --principal User:a --allow read --group 'g*'";
        assert_eq!(command("a", "g*").unwrap(), literal);
        for (user, name) in [("a", "*"), ("*", "g"), ("a", ""), ("a", "g\0h")] {
            assert_eq!(command(user, name), None, "{user} {name:?}");
        }
    }
}
