//! The `quota` subcommands.

use std::collections::BTreeMap;

use highwater_client::typed::suggestion;
use highwater_client::{Admin, Quota};
use serde_json::json;

use super::Session;
use crate::args::{self, ClientArgs, ClientQuota};
use crate::failure::{Exit, Failure};
use crate::output::{self, Format, human_bytes, notice, or_dash, table};
use crate::plan::quota_subject;
use crate::views::{ClientQuotaView, QuotaView};

pub(crate) async fn run(session: &Session, subcommand: args::Quota) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    match subcommand {
        args::Quota::Set { user, limits } => set(session, &admin, Quota::new(user), &limits).await,
        args::Quota::Unset { user } => {
            if !user_quotas(session, &admin).await?.iter().any(|quota| quota.user == user) {
                return Err(Failure::new(Exit::NotFound, format!("'{user}' has no quota"))
                    .hint("'broker-cli quota list' shows the quotas"));
            }
            unset(session, &admin, &Quota::new(user)).await
        }
        args::Quota::List => {
            let listed = user_quotas(session, &admin).await?;
            let quotas: Vec<QuotaView> = listed.into_iter().map(QuotaView::from).collect();
            let format = session.format();
            output::show(format, &quotas, |quotas| user_table(quotas))?;
            if format == Format::Table && !client_quotas(session, &admin).await?.is_empty() {
                notice("client IDs have quotas too: 'broker-cli quota client list' shows them");
            }
            Ok(())
        }
        args::Quota::Client(subcommand) => run_client(session, &admin, subcommand).await,
    }
}

async fn run_client(
    session: &Session,
    admin: &Admin,
    subcommand: ClientQuota,
) -> Result<(), Failure> {
    let unlimited = |ClientArgs { client_id, for_user }| {
        Quota::for_client(for_user.as_deref().unwrap_or_default(), client_id)
    };
    match subcommand {
        ClientQuota::Set { client, limits } => {
            set(session, admin, unlimited(client), &limits).await
        }
        ClientQuota::Unset { client } => {
            let quota = unlimited(client);
            if find(&client_quotas(session, admin).await?, &quota).is_none() {
                let message = format!("{} has no quota", quota_subject(&quota));
                return Err(Failure::new(Exit::NotFound, message)
                    .hint("'broker-cli quota client list' shows the quotas"));
            }
            unset(session, admin, &quota).await
        }
        ClientQuota::List => {
            let listed = client_quotas(session, admin).await?;
            let quotas: Vec<_> = listed.into_iter().map(ClientQuotaView::from).collect();
            output::show(session.format(), &quotas, |quotas| client_table(quotas))
        }
    }
}

/// Sets the given limits of `quota`, and leaves its others unchanged.
async fn set(
    session: &Session,
    admin: &Admin,
    mut quota: Quota,
    limits: &[(String, String)],
) -> Result<(), Failure> {
    for (limit, value) in limits {
        set_limit(&mut quota, limit, value)?;
    }
    let names: Vec<&str> = limits.iter().map(|(limit, _)| limit.as_str()).collect();
    session.with_timeout("setting a quota", admin.set_quota_limits(&quota, &names)).await?;
    let all = json!(QuotaView::from(quota.clone()));
    let limits: BTreeMap<_, _> = names.into_iter().map(|name| (name, &all[name])).collect();
    let changed = json!({"user": user_of(&quota), "client_id": quota.client_id, "limits": limits});
    output::data(session.format(), &changed)
}

/// Removes a quota by replacing it with `quota`, which has no limits.
async fn unset(session: &Session, admin: &Admin, quota: &Quota) -> Result<(), Failure> {
    session.with_timeout("removing a quota", admin.set_quota(quota)).await?;
    let removed = json!({"user": user_of(quota), "client_id": quota.client_id, "deleted": true});
    output::data(session.format(), &removed)
}

/// Returns `None` if all users share the quota.
fn user_of(quota: &Quota) -> Option<&str> {
    Some(quota.user.as_str()).filter(|user| !user.is_empty())
}

/// Sets one limit of a quota by name. A value of 0 removes the limit.
pub(super) fn set_limit(quota: &mut Quota, limit: &str, value: &str) -> Result<(), Failure> {
    let count = || value.parse().map_err(|_| format!("'{value}' is not a valid number"));
    let (slot, number) = match limit {
        "publish_bytes_per_s" => (&mut quota.publish_bytes_per_s, output::parse_size(value)),
        "consume_bytes_per_s" => (&mut quota.consume_bytes_per_s, output::parse_size(value)),
        "requests_per_s" => (&mut quota.requests_per_s, count()),
        "connections" if quota.client_id.is_some() => {
            return Err(Failure::usage("'connections' can be limited only by user"));
        }
        "connections" => (&mut quota.connections, count()),
        _ => {
            let names =
                ["publish_bytes_per_s", "consume_bytes_per_s", "requests_per_s", "connections"];
            let message = format!("unknown limit '{limit}'{}", suggestion(limit, names));
            let hint = format!("use {} or {}", names[..3].join(", "), names[3]);
            return Err(Failure::usage(message).hint(hint));
        }
    };
    *slot = Some(number.map_err(Failure::usage)?).filter(|number| *number > 0);
    Ok(())
}

/// Finds the quota that has the same user and client ID as `subject`.
pub(super) fn find<'a>(quotas: &'a [Quota], subject: &Quota) -> Option<&'a Quota> {
    quotas.iter().find(|it| it.user == subject.user && it.client_id == subject.client_id)
}

/// Lists the quotas of users, followed by those of client IDs.
pub(super) async fn all_quotas(session: &Session, admin: &Admin) -> Result<Vec<Quota>, Failure> {
    Ok([user_quotas(session, admin).await?, client_quotas(session, admin).await?].concat())
}

async fn user_quotas(session: &Session, admin: &Admin) -> Result<Vec<Quota>, Failure> {
    session.with_timeout("listing quotas", admin.quotas()).await
}

async fn client_quotas(session: &Session, admin: &Admin) -> Result<Vec<Quota>, Failure> {
    session.with_timeout("listing quotas", admin.client_quotas()).await
}

fn user_table(quotas: &[QuotaView]) -> String {
    let row = |quota: &QuotaView| {
        [
            quota.user.clone(),
            or_dash(quota.publish_bytes_per_s.map(human_bytes)),
            or_dash(quota.consume_bytes_per_s.map(human_bytes)),
            or_dash(quota.requests_per_s),
            or_dash(quota.connections),
        ]
    };
    table(&["user", "publish/s", "consume/s", "requests/s", "connections"], quotas.iter().map(row))
}

fn client_table(quotas: &[ClientQuotaView]) -> String {
    let row = |quota: &ClientQuotaView| {
        [
            quota.client_id.clone(),
            or_dash(quota.user.as_ref()),
            or_dash(quota.publish_bytes_per_s.map(human_bytes)),
            or_dash(quota.consume_bytes_per_s.map(human_bytes)),
            or_dash(quota.requests_per_s),
        ]
    };
    table(&["client id", "user", "publish/s", "consume/s", "requests/s"], quotas.iter().map(row))
}
