//! The list of users and their permissions, and the form that adds a user.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use highwater_wire::v1::{self, AuthState};
use maud::{Html, html};

use super::user;
use crate::access::rights;
use crate::service::Action;
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::console::Column::Text;
use crate::web::console::ui::form::Form;
use crate::web::console::{command, head, redirect, table};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    caller: Caller,
) -> Result<Response, HttpError> {
    render(&web, &caller, &Form::default())
}

fn render(web: &Web, caller: &Caller, form: &Form<'_>) -> Result<Response, HttpError> {
    let users = web.service.access().users(&caller.principal)?;
    let rows = html! {
        table.stack {
            (head(&[Text("User"), Text("Credentials"), Text("Permissions")]))
            tbody {
                @for user in &users {
                    tr {
                        th scope="row" { a href=(user::path(&user.name)) { (user.name) } }
                        td data-label="Credentials" { (describe_credentials(user)) }
                        td data-label="Permissions" {
                            @for right in &user.rights { div { (rights::format_permission(right)) } }
                            @for right in &user.other_rights { div { (right) } }
                        }
                    }
                }
            }
        }
    };
    let groups = web.service.access().group_permissions(&caller.principal)?;
    let main = html! {
        h1 { "Users" }
        @match web.service.authorizer().auth_state() {
            AuthState::On => p { "Access control is on: requests without a matching permission are denied." },
            AuthState::Observe => p.notice {
                "Everything is allowed. The brokers log the requests that would be denied."
            },
            _ => p.notice { "Access control is off: any client that can connect has full access." },
        }
        @if users.is_empty() { p { "There are no users yet." } } @else { (table("Users", rows)) }
        @if !groups.is_empty() { (provider_groups(web, &groups)) }
        @if web.may(caller, Action::AlterCluster) { (new_user(form)) }
    };
    Ok(form.respond(web.page(caller, "/users", "Users", main)))
}

fn provider_groups(web: &Web, groups: &[(String, Vec<String>)]) -> Html {
    let rows = html! {
        table.stack {
            (head(&[Text("Group"), Text("Permissions")]))
            tbody {
                @for (group, permissions) in groups {
                    tr {
                        th scope="row" { (group) }
                        td data-label="Permissions" { @for text in permissions { div { (text) } } }
                    }
                }
            }
        }
    };
    html! {
        section {
            h2 { "Groups of the identity provider" }
            @if web.service.config.oidc.groups_claim.is_none() {
                p.notice { "These rules match no client: auth.oidc.groups_claim is not set." }
            }
            (table("Permissions of groups", rows))
        }
    }
}

fn new_user(form: &Form<'_>) -> Html {
    html! {
        section {
            h2 { "New user" }
            form.card method="post" action="/users" {
                (form.text("user", "User").required()
                    .hint("The name that a service logs in with, or the name in its certificate."))
                (form.password("password", "Password", "new-password")
                    .hint("Optional. You can create an API key afterwards."))
                (user::permission_fields(form))
                (form.alert())
                button { "Add" }
            }
            (command("broker-cli user add NAME --may 'publish topic orders'"))
        }
    }
}

pub(in crate::web) async fn add(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let fields = web.read_form(request, &["user", "password", "word", "kind", "name"]).await?;
    let added = try_add(&web, &caller, &fields).await;
    added.or_else(|error| render(&web, &caller, &Form::submitted(&fields, Some(&error))))
}

async fn try_add(web: &Web, caller: &Caller, fields: &Parameters) -> Result<Response, HttpError> {
    let name = fields.non_empty("user").unwrap_or_default().to_owned();
    let right = user::parse_permission(fields)?;
    let password = fields.text("password").unwrap_or_default().to_owned();
    let request = v1::PutUserRequest {
        name: name.clone(),
        password,
        rights: right.into_iter().collect(),
        is_new: true,
    };
    web.service.access().put_user(&caller.principal, request).await?;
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
