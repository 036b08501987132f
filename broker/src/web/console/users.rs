//! Users and what they may do. Owns: that page, and making a user. Never: shows a secret.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use highwater_proto::v1::{self, AuthState};
use maud::{Markup, html};

use super::Column::Text;
use super::{Shown, command, field, go_to, head, table, user};
use crate::access::rights;
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::parameters::Parameters;
use crate::web::refusal::Refusal;

pub(super) async fn show(State(web): State<Arc<Web>>, caller: Caller) -> Shown {
    let users = web.service.users(&caller.principal)?;
    let rows = html! {
        table {
            (head(&[Text("User"), Text("Shows"), Text("May")]))
            tbody {
                @for user in &users {
                    tr {
                        th scope="row" { a href=(user::path(&user.name)) { (user.name) } }
                        td { (shows(user)) }
                        td {
                            @for right in &user.rights { div { (rights::spoken(right)) } }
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
            AuthState::On => p { "What is not allowed is refused." },
            AuthState::Observe => p.notice {
                "Everything is allowed. The brokers' logs say what would be refused."
            },
            _ => p.notice { "Everybody who reaches a port may do everything." },
        }
        @if users.is_empty() { p { "There are no users yet." } } @else { (table("Users", rows)) }
        @if !web.is_read_only() { (new_user()) }
    };
    Ok(web.page("/users", "Users", main))
}

fn new_user() -> Markup {
    html! {
        section {
            h2 { "New user" }
            form method="post" action="/users" {
                (field("User", html! {
                    input name="user" required maxlength="128" autocomplete="off";
                }, "The name that a service logs in with, or that its certificate says."))
                (field("Password", html! {
                    input type="password" name="password" minlength="8" autocomplete="new-password";
                }, "Empty: none. An API key can be made afterwards."))
                (user::right_fields())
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
) -> Result<Response, Refusal> {
    web.may_change()?;
    let body = web.read(request.into_body()).await?;
    let fields = Parameters::read(&body.bytes, &["user", "password", "word", "kind", "name"])?;
    let name = fields.said("user").unwrap_or_default().to_owned();
    let right = user::right_of(&fields)?;
    let password = fields.text("password").unwrap_or_default().to_owned();
    let request = v1::PutUserRequest {
        name: name.clone(),
        password,
        rights: right.into_iter().collect(),
        is_new: true,
    };
    web.service.put_user(&caller.principal, request).await?;
    Ok(go_to(&user::path(&name)))
}

/// By what somebody can show who he is.
fn shows(user: &v1::User) -> String {
    match (user.has_password, user.keys.len()) {
        (false, 0) => "none stored".to_owned(),
        (true, 0) => "a password".to_owned(),
        (false, keys) => format!("API keys: {keys}"),
        (true, keys) => format!("a password; API keys: {keys}"),
    }
}
