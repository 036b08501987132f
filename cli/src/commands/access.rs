//! The `auth` and `user` subcommands.
//!
//! The only secret that they print is a newly created API key.

use highwater_client::views::access::{CreatedKeyView, KeySummaryView, UserView};
use highwater_client::{self as client, escape};
use serde_json::json;

use super::{Session, acl, missing};
use crate::acl::{GROUP_PREFIX, grantee, user_of};
use crate::args::{Auth, Key, RightArgs, User};
use crate::failure::{Exit, Failure};
use crate::output::{self, table};
use crate::position::Timestamp;
use crate::views::{self, AuthView, ExplanationView};

pub(crate) async fn run_auth(session: &Session, subcommand: Auth) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let (state, name) = match subcommand {
        Auth::Status => {
            let (auth, principal) =
                session.with_timeout("reading the authorization state", admin.auth()).await?;
            let groups = session.with_timeout("reading the caller's groups", admin.caller_groups());
            let view = AuthView::new(auth, principal, groups.await?);
            return output::show(session.format(), &view, |view| {
                let groups = view
                    .groups
                    .iter()
                    .map(|name| format!("member of Group:{}\n", escape::line(name)));
                format!(
                    "{}: {}\nyou are {}\n{}",
                    view.state,
                    view.meaning(),
                    escape::line(&view.principal),
                    groups.collect::<String>()
                )
            });
        }
        Auth::Missing { since } => return missing::run(session, &admin, since).await,
        Auth::Explain { principal, right, host, member_of } => {
            let user = user_of(&principal);
            let view = match (right.to_right(), host) {
                // Prefer `explain` where it can express the check, because every broker version
                // supports that call.
                (Ok(right), None) if member_of.is_empty() => {
                    let explained = admin.explain(Some(user), &right);
                    ExplanationView::from(
                        session.with_timeout("checking a permission", explained).await?,
                    )
                }
                _ => {
                    let host = host.map(|host| host.to_canonical().to_string());
                    acl::explain(session, &admin, &principal, &right, host, &member_of).await?
                }
            };
            return output::show(session.format(), &view, |view| {
                format!(
                    "{}: {}\n",
                    if view.is_allowed { "yes" } else { "no" },
                    escape::line(&view.why)
                )
            });
        }
        Auth::Open => (client::Auth::Open, "open"),
        Auth::Observe => (client::Auth::Observe, "observe"),
        Auth::On => (client::Auth::On, "on"),
    };
    session.with_timeout("changing the authorization state", admin.set_auth(state)).await?;
    output::data(session.format(), &json!({"state": name}))
}

fn parse_right(right: &RightArgs) -> Result<client::Right, Failure> {
    right.to_right().map_err(Failure::usage)
}

pub(crate) async fn run_user(session: &Session, subcommand: User) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    match subcommand {
        User::Add { name, new_password_file, may } => {
            if name.starts_with(GROUP_PREFIX) {
                output::notice(
                    "warning: this adds a user, not a group; a group needs only 'user may'",
                );
            }
            let password = session.new_password(new_password_file)?;
            let added = admin.add_user(&name, password.as_deref(), &may);
            session.with_timeout("adding a user", added).await?;
            let rights: Vec<String> = may.iter().map(ToString::to_string).collect();
            let user = json!({"name": name, "has_password": password.is_some(), "rights": rights});
            output::data(session.format(), &user)
        }
        User::Password { name, new_password_file } => {
            let password = session
                .new_password(new_password_file)?
                .ok_or_else(|| Failure::usage("no new password: pass --new-password-file FILE"))?;
            session
                .with_timeout("changing a password", admin.set_password(&name, &password))
                .await?;
            output::data(session.format(), &json!({"name": name, "password_changed": true}))
        }
        User::List => {
            let users = users(session, &admin).await?;
            output::show(session.format(), &users, |users| {
                let row = |user: &UserView| {
                    let rights = user.rights.iter().chain(&user.other_rights);
                    let rights: Vec<String> = rights.cloned().collect();
                    vec![user.name.clone(), views::credentials(user), rights.join(", ")]
                };
                table(&["user", "credentials", "permissions"], users.iter().map(row))
            })
        }
        User::Describe { name } => {
            let user = find_user(session, &admin, &name).await?;
            output::show(session.format(), &user, |user| {
                let rights = user.rights.iter().chain(&user.other_rights);
                let rights: String =
                    rights.map(|right| format!("  {}\n", escape::line(right))).collect();
                format!(
                    "{} ({})\npermissions:\n{rights}{}",
                    user.name,
                    views::credentials(user),
                    keys(&user.keys)
                )
            })
        }
        User::Remove { name, dry_run } => {
            let loss = format!("removes user '{name}' with its API keys and permissions");
            if dry_run {
                find_user(session, &admin, &name).await?;
                return session.preview(&loss);
            }
            session.confirm(&loss)?;
            session.with_timeout("removing a user", admin.remove_user(&name)).await?;
            output::notice(
                "its schedules stay pending ('schedule cancel --created-by' cancels them), and queues \
                 whose dead-letter topic it chose keep failed events until that is set again",
            );
            output::data(session.format(), &json!({"name": name, "deleted": true}))
        }
        User::May { name, right } => {
            let right = parse_right(&right)?;
            session.with_timeout("granting a permission", admin.grant(&name, &right)).await?;
            acl::warn_of_ineffective_rules(session, &admin, [grantee(&name)]).await;
            output::data(session.format(), &json!({"name": name, "granted": right.to_string()}))
        }
        User::MayNot { name, right } => {
            let right = parse_right(&right)?;
            session.with_timeout("revoking a permission", admin.withdraw(&name, &right)).await?;
            output::data(session.format(), &json!({"name": name, "revoked": right.to_string()}))
        }
        User::Key(subcommand) => run_key(session, &admin, subcommand).await,
    }
}

async fn run_key(session: &Session, admin: &client::Admin, subcommand: Key) -> Result<(), Failure> {
    match subcommand {
        Key::Add { name, expires } => {
            let new =
                session.with_timeout("creating a key", admin.create_key(&name, expires)).await?;
            // The shell has created the file of `>ada.key` under its umask.
            if let Err(error) = highwater_platform::private::close_standard_output() {
                output::notice(&format!(
                    "warning: cannot close the key's file to other users: {error}"
                ));
            }
            let view = CreatedKeyView { id: new.id, key: new.key };
            output::show(session.format(), &view, |view| format!("{}\n", view.key))
        }
        Key::List { name } => {
            let user = find_user(session, admin, &name).await?;
            output::show(session.format(), &user.keys, |key_views| keys(key_views))
        }
        Key::Revoke { name, id } => {
            session.with_timeout("revoking a key", admin.revoke_key(&name, &id)).await?;
            output::data(session.format(), &json!({"name": name, "id": id, "deleted": true}))
        }
    }
}

async fn users(session: &Session, admin: &client::Admin) -> Result<Vec<UserView>, Failure> {
    let users = session.with_timeout("listing users", admin.users()).await?;
    Ok(users.into_iter().map(views::user).collect())
}

async fn find_user(
    session: &Session,
    admin: &client::Admin,
    name: &str,
) -> Result<UserView, Failure> {
    let found = users(session, admin).await?.into_iter().find(|user| user.name == name);
    found.ok_or_else(|| {
        Failure::new(Exit::NotFound, format!("user '{name}' does not exist"))
            .hint("'broker-cli user list' shows the users")
    })
}

fn keys(keys: &[KeySummaryView]) -> String {
    let row = |key: &KeySummaryView| {
        let expires =
            key.expires_at_ms.map_or_else(|| "never".to_owned(), |at| Timestamp(at).to_string());
        vec![key.id.clone(), Timestamp(key.created_at_ms).to_string(), expires]
    };
    match keys.is_empty() {
        true => String::new(),
        false => table(&["key", "created", "expires"], keys.iter().map(row)),
    }
}
