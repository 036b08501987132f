//! `acl add`, `acl list` and `acl remove`, and `auth explain` for a single operation or host.

use highwater_client::shell::printable;
use highwater_client::{self as client, AclCheck, AclOperation, AclResourceType, Admin};

use super::Session;
use crate::acl::{self, AclEntry};
use crate::args::{Acl, RightArgs};
use crate::failure::{Exit, Failure};
use crate::output::{self, table};
use crate::views::ExplanationView;

pub(crate) async fn run(session: &Session, subcommand: Acl) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    match subcommand {
        Acl::Add { rules } => {
            let acls = rules.to_acls();
            let created = admin.create_acls(&acls);
            session.with_timeout("adding rules", created).await?;
            warn_of_ineffective_rules(
                session,
                &admin,
                acls.iter().map(|acl| acl.principal.clone()),
            )
            .await;
            show(session, acls)
        }
        Acl::List { principal, resource } => {
            let (principal, resource) = (principal.as_deref().map(acl::principal), resource.get());
            let mut acls = list(session, &admin).await?;
            acls.retain(|acl| {
                principal.as_ref().is_none_or(|principal| *principal == acl.principal)
                    && resource.is_none_or(|resource| resource == (acl.resource_type, &acl.name))
            });
            warn_of_ineffective_rules(
                session,
                &admin,
                acls.iter().map(|acl| acl.principal.clone()),
            )
            .await;
            show(session, acls)
        }
        Acl::Remove { rules } => {
            let (acls, existing) = (rules.to_acls(), list(session, &admin).await?);
            if let Some(absent) = acls.iter().find(|acl| existing.binary_search(acl).is_err()) {
                let (principal, rule) = (printable(&absent.principal), acl::describe(absent));
                let message = format!("{principal} has no rule \"{rule}\"; nothing was removed");
                return Err(Failure::new(Exit::NotFound, message)
                    .hint("'broker-cli acl list' shows the rules"));
            }
            let deleted = admin.delete_acls(&acls);
            session.with_timeout("removing rules", deleted).await?;
            show(session, acls)
        }
    }
}

/// Warns of the principals whose rules match no client, or can be evaded.
pub(super) async fn warn_of_ineffective_rules(
    session: &Session,
    admin: &Admin,
    principals: impl IntoIterator<Item = String>,
) {
    let mut principals = Vec::from_iter(principals);
    principals.retain(|principal| !principal.starts_with(acl::USER_PREFIX));
    principals.sort_unstable();
    principals.dedup();
    let checked = admin.check_principals(&principals);
    // The command itself may have succeeded, so a failed check must not fail it.
    let warnings = session.with_timeout("checking the principals", checked).await;
    let unchecked = |_| vec!["cannot check whether rules for groups are in effect".to_owned()];
    for warning in warnings.unwrap_or_else(unchecked) {
        output::notice(&format!("warning: {warning}"));
    }
}

/// Returns every rule, sorted.
pub(super) async fn list(session: &Session, admin: &Admin) -> Result<Vec<client::Acl>, Failure> {
    session.with_timeout("listing rules", admin.acls()).await
}

fn show(session: &Session, acls: Vec<client::Acl>) -> Result<(), Failure> {
    let entries: Vec<AclEntry> = acls.into_iter().map(AclEntry).collect();
    output::show(session.format(), &entries, |entries| {
        let row = |AclEntry(acl): &AclEntry| {
            let pattern = if acl.is_prefix { "prefixed" } else { "literal" };
            let (operation, resource) = (acl.operation.as_str(), acl.resource_type.as_str());
            [
                &acl.principal,
                acl::permission(acl),
                operation,
                resource,
                &acl.name,
                pattern,
                &acl.host,
            ]
            .map(|cell| printable(cell).into_owned())
        };
        let headings =
            ["principal", "permission", "operation", "resource", "name", "pattern", "host"];
        table(&headings, entries.iter().map(row))
    })
}

/// Evaluates a permission or a single operation of `user` in `groups`, optionally from `host`.
pub(super) async fn explain(
    session: &Session,
    admin: &Admin,
    user: &str,
    right: &RightArgs,
    host: Option<String>,
    groups: &[String],
) -> Result<ExplanationView, Failure> {
    let operation = match right.action.as_str() {
        "see" => AclOperation::Describe,
        "publish" => AclOperation::Write,
        "consume" => AclOperation::Read,
        "admin" => AclOperation::Alter,
        action => action.parse().map_err(|why: String| {
            Failure::usage(why).hint("see, publish, consume and admin are accepted too")
        })?,
    };
    let (resource_type, name) = match (right.resource_type.as_str(), right.resource_name.as_deref())
    {
        ("topic", Some(name)) => (AclResourceType::Topic, name),
        ("group", Some(name)) => (AclResourceType::Group, name),
        ("queue", Some(name)) => (AclResourceType::Queue, name),
        ("subject", Some(name)) => (AclResourceType::Subject, name),
        ("transaction" | "transactional-id", Some(name)) => {
            (AclResourceType::TransactionalId, name)
        }
        ("cluster", None) => (AclResourceType::Cluster, client::Acl::CLUSTER_NAME),
        _ => {
            return Err(Failure::usage(
                "specify the resource: topic NAME, group NAME, queue NAME, transaction NAME, subject NAME or cluster",
            ));
        }
    };
    let mut check = AclCheck::new(acl::grantee(user), operation, resource_type, name);
    check.host = host;
    let names = groups.iter().map(|name| name.trim_prefix(acl::GROUP_PREFIX));
    check.groups = names.map(str::to_owned).collect();
    let principals = check.groups.iter().map(|name| [acl::GROUP_PREFIX, name].concat());
    warn_of_ineffective_rules(session, admin, principals.chain([check.principal.clone()])).await;
    let checks = [check];
    let checked = admin.check_acls(&checks);
    let decision = session.with_timeout("evaluating the rules", checked).await?.remove(0);
    let rule = |acl: &client::Acl| format!("{}: {}", printable(&acl.principal), acl::describe(acl));
    let why = match (&decision.allowed_by, decision.denied_by.as_slice()) {
        (Some(allowing), []) => rule(allowing),
        (None, []) => {
            format!("no rule allows {operation} on {}", acl::resource(resource_type, name))
        }
        (_, denying) => denying.iter().map(rule).collect::<Vec<_>>().join("; "),
    };
    Ok(ExplanationView { is_allowed: decision.is_allowed(), why })
}
