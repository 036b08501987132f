//! The `auth`, `user` and `quota` subcommands.
//!
//! The only secret that they print is a newly created API key.

use highwater_client as client;

use super::{Session, acl, missing};
use crate::acl::user_of;
use crate::args::{Auth, Key, Quota, RightArgs, User};
use crate::failure::{Exit, Failure};
use crate::output::{self, or_dash, table};
use crate::position::Moment;
use crate::shapes::{AuthShape, ExplanationShape, KeyShape, NewKeyShape, QuotaShape, UserShape};

pub(crate) async fn run_auth(session: &Session, verb: Auth) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let state = match verb {
        Auth::Status { out } => {
            let (auth, principal) =
                session.within("reading the authorization state", admin.auth()).await?;
            let shape = AuthShape::new(auth, principal);
            return output::show(session.format(out), &shape, |it| {
                format!("{}: {}\nyou are {}\n", it.state, it.meaning(), it.principal)
            });
        }
        Auth::Missing { since, out } => return missing::run(session, &admin, since, out).await,
        Auth::Explain { principal, right, host, out } => {
            let user = user_of(&principal);
            let shape = match (right.read(), host) {
                // Every broker version supports this form.
                (Ok(right), None) => {
                    let explained = admin.explain(Some(user), &right);
                    ExplanationShape::from(
                        session.within("checking a permission", explained).await?,
                    )
                }
                _ => {
                    let host = host.map(|host| host.to_canonical().to_string());
                    acl::explain(session, &admin, user, &right, host).await?
                }
            };
            return output::show(session.format(out), &shape, |it| {
                format!("{}: {}\n", if it.is_allowed { "yes" } else { "no" }, it.why)
            });
        }
        Auth::Open => client::Auth::Open,
        Auth::Observe => client::Auth::Observe,
        Auth::On => client::Auth::On,
    };
    session.within("changing the authorization state", admin.set_auth(state)).await
}

fn read(right: &RightArgs) -> Result<client::Right, Failure> {
    right.read().map_err(Failure::usage)
}

pub(crate) async fn run_user(session: &Session, verb: User) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    match verb {
        User::Add { name, new_password_file, may } => {
            let password = session.new_password(new_password_file)?;
            let added = admin.add_user(&name, password.as_deref(), &may);
            session.within("adding a user", added).await
        }
        User::Password { name, new_password_file } => {
            let password = session
                .new_password(new_password_file)?
                .ok_or_else(|| Failure::usage("no new password: pass --new-password-file FILE"))?;
            session.within("changing a password", admin.set_password(&name, &password)).await
        }
        User::List { out } => {
            let users = users(session, &admin).await?;
            output::show(session.format(out), &users, |users| {
                let row = |user: &UserShape| {
                    let rights = user.rights.iter().chain(&user.other_rights);
                    let rights: Vec<String> = rights.cloned().collect();
                    vec![user.name.clone(), user.shows(), rights.join(", ")]
                };
                table(&["user", "credentials", "permissions"], users.iter().map(row))
            })
        }
        User::Describe { name, out } => {
            let user = one(session, &admin, &name).await?;
            output::show(session.format(out), &user, |user| {
                let rights = user.rights.iter().chain(&user.other_rights);
                let rights: String = rights.map(|right| format!("  {right}\n")).collect();
                format!(
                    "{} ({})\npermissions:\n{rights}{}",
                    user.name,
                    user.shows(),
                    keys(&user.keys)
                )
            })
        }
        User::Remove { name } => {
            output::confirm(
                session.yes,
                &format!("removes user '{name}' with its API keys and permissions"),
            )?;
            session.within("removing a user", admin.remove_user(&name)).await
        }
        User::May { name, right } => {
            session.within("granting a permission", admin.grant(&name, &read(&right)?)).await
        }
        User::MayNot { name, right } => {
            session.within("revoking a permission", admin.withdraw(&name, &read(&right)?)).await
        }
        User::Key(verb) => run_key(session, &admin, verb).await,
    }
}

async fn run_key(session: &Session, admin: &client::Admin, verb: Key) -> Result<(), Failure> {
    match verb {
        Key::Add { name, expires, out } => {
            let new = session.within("creating a key", admin.create_key(&name, expires)).await?;
            let shape = NewKeyShape { id: new.id, key: new.key };
            output::show(session.format(out), &shape, |it| format!("{}\n", it.key))
        }
        Key::List { name, out } => {
            let user = one(session, admin, &name).await?;
            output::show(session.format(out), &user.keys, |it| keys(it))
        }
        Key::Revoke { name, id } => {
            session.within("revoking a key", admin.revoke_key(&name, &id)).await
        }
    }
}

pub(crate) async fn run_quota(session: &Session, verb: Quota) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let listed = session.within("listing quotas", admin.quotas()).await?;
    match verb {
        Quota::Set { user, limits } => {
            let known = listed.into_iter().find(|quota| quota.user == user);
            let mut quota = known.unwrap_or_else(|| client::Quota::new(user));
            for (limit, value) in &limits {
                set_limit(&mut quota, limit, value)?;
            }
            let names: Vec<&str> = limits.iter().map(|(limit, _)| limit.as_str()).collect();
            session.within("setting a quota", admin.set_quota_limits(&quota, &names)).await
        }
        Quota::Unset { user } => {
            if !listed.iter().any(|quota| quota.user == user) {
                let what = format!("'{user}' has no quota");
                return Err(Failure::new(Exit::NotFound, what)
                    .mend("'broker-cli quota list' shows the quotas"));
            }
            let none = client::Quota::new(user);
            session.within("removing a quota", admin.set_quota(&none)).await
        }
        Quota::List { out } => {
            let quotas: Vec<QuotaShape> = listed.into_iter().map(QuotaShape::from).collect();
            output::show(session.format(out), &quotas, |quotas| {
                let bytes = |it: Option<u64>| or_dash(it.map(output::human_bytes));
                let row = |it: &QuotaShape| {
                    let (publish, consume) = (it.publish_bytes_per_s, it.consume_bytes_per_s);
                    let (calls, connections) =
                        (or_dash(it.requests_per_s), or_dash(it.connections));
                    [it.user.clone(), bytes(publish), bytes(consume), calls, connections]
                };
                let heads = ["user", "publish/s", "consume/s", "requests/s", "connections"];
                table(&heads, quotas.iter().map(row))
            })
        }
    }
}

/// Sets one limit of a quota by name. A value of 0 removes the limit.
pub(super) fn set_limit(
    quota: &mut client::Quota,
    limit: &str,
    value: &str,
) -> Result<(), Failure> {
    let number = match limit {
        "requests_per_s" | "connections" => {
            value.parse().map_err(|_| format!("'{value}' is not a valid number"))
        }
        _ => output::parse_size(value),
    };
    let place = match limit {
        "publish_bytes_per_s" => &mut quota.publish_bytes_per_s,
        "consume_bytes_per_s" => &mut quota.consume_bytes_per_s,
        "requests_per_s" => &mut quota.requests_per_s,
        "connections" => &mut quota.connections,
        _ => {
            let mend =
                "use publish_bytes_per_s, consume_bytes_per_s, requests_per_s or connections";
            return Err(Failure::usage(format!("unknown limit '{limit}'")).mend(mend));
        }
    };
    *place = Some(number.map_err(Failure::usage)?).filter(|number| *number > 0);
    Ok(())
}

async fn users(session: &Session, admin: &client::Admin) -> Result<Vec<UserShape>, Failure> {
    let users = session.within("listing users", admin.users()).await?;
    Ok(users.into_iter().map(UserShape::from).collect())
}

async fn one(session: &Session, admin: &client::Admin, name: &str) -> Result<UserShape, Failure> {
    let found = users(session, admin).await?.into_iter().find(|user| user.name == name);
    found.ok_or_else(|| {
        Failure::new(Exit::NotFound, format!("user '{name}' does not exist"))
            .mend("'broker-cli user list' shows the users")
    })
}

fn keys(keys: &[KeyShape]) -> String {
    let row = |key: &KeyShape| {
        let ends =
            key.expires_at_ms.map_or_else(|| "never".to_owned(), |at| Moment(at).to_string());
        vec![key.id.clone(), Moment(key.created_at_ms).to_string(), ends]
    };
    match keys.is_empty() {
        true => String::new(),
        false => table(&["key", "created", "expires"], keys.iter().map(row)),
    }
}
