//! The list of users and their permissions, and the form that adds a user.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use highwater_proto::v1::{self, AuthState};
use maud::{Markup, html};

use super::Column::Text;
use super::{PageResult, command, field, head, redirect, table, user};
use crate::access::rights;
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

pub(super) async fn show(State(web): State<Arc<Web>>, caller: Caller) -> PageResult {
    let users = web.service.users(&caller.principal)?;
    let rows = html! {
        table {
            (head(&[Text("User"), Text("Credentials"), Text("Permissions")]))
            tbody {
                @for user in &users {
                    tr {
                        th scope="row" { a href=(user::path(&user.name)) { (user.name) } }
                        td { (describe_credentials(user)) }
                        td {
                            @for right in &user.rights { div { (rights::format_permission(right)) } }
                            @for right in &user.other_rights { div { (right) } }
                        }
                    }
                }
            }
        }
    };
    let main = html! {
        h1 { "Users" }
        @match web.service.auth_state() {
            AuthState::On => p { "Access control is on: requests without a matching permission are denied." },
            AuthState::Observe => p.notice {
                "Everything is allowed. The brokers log the requests that would be denied."
            },
            _ => p.notice { "Access control is off: any client that can connect has full access." },
        }
        @if users.is_empty() { p { "There are no users yet." } } @else { (table("Users", rows)) }
        @if !web.is_read_only() { (new_user()) }
    };
    Ok(web.page(&caller, "/users", "Users", main))
}

fn new_user() -> Markup {
    html! {
        section {
            h2 { "New user" }
            form method="post" action="/users" {
                (field("User", html! {
                    input name="user" required maxlength="128" autocomplete="off";
                }, "The name that a service logs in with, or the name in its certificate."))
                (field("Password", html! {
                    input type="password" name="password" minlength="8" autocomplete="new-password";
                }, "Optional. You can create an API key afterwards."))
                (user::permission_fields())
                button { "Add" }
            }
            (command("broker-cli user add NAME --may 'publish topic orders'"))
        }
    }
}

pub(super) async fn add(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let body = web.read_body(request.into_body()).await?;
    let fields = Parameters::read(&body.bytes, &["user", "password", "word", "kind", "name"])?;
    let name = fields.non_empty("user").unwrap_or_default().to_owned();
    let right = user::parse_permission(&fields)?;
    let password = fields.text("password").unwrap_or_default().to_owned();
    let request = v1::PutUserRequest {
        name: name.clone(),
        password,
        rights: right.into_iter().collect(),
        is_new: true,
    };
    web.service.put_user(&caller.principal, request).await?;
    Ok(redirect(&user::path(&name)))
}

/// Describes the credentials with which a user can authenticate.
fn describe_credentials(user: &v1::User) -> String {
    match (user.has_password, user.keys.len()) {
        (false, 0) => "none stored".to_owned(),
        (true, 0) => "a password".to_owned(),
        (false, keys) => format!("API keys: {keys}"),
        (true, keys) => format!("a password; API keys: {keys}"),
    }
}
