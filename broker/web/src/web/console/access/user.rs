//! The page of one user: permissions, API keys, password and quota.
//!
//! It never displays a password, and displays a key only once, when it is created.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use highwater_wire::duration;
use highwater_wire::shell;
use highwater_wire::v1;
use highwater_wire::v1::ResourceKind;
use maud::{Html, html};

use super::quotas;
use crate::access::rights;
use crate::service::{Action, format_quota};
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::Column::Text;
use crate::web::console::ui::form::Form;
use crate::web::console::ui::text::{timestamp, url_encode};
use crate::web::console::{command, head, redirect, table};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

/// The fields of this page's forms.
const FIELDS: [&str; 7] = ["do", "word", "kind", "name", "key", "expires", "password"];

const ACTIONS: [(&str, v1::RightWord); 5] = [
    ("publish", v1::RightWord::Publish),
    ("consume", v1::RightWord::Consume),
    ("ask", v1::RightWord::Ask),
    ("see", v1::RightWord::See),
    ("admin", v1::RightWord::Admin),
];

pub(in crate::web) fn path(name: &str) -> String {
    format!("/users/{}", url_encode(name))
}

/// Renders the three form fields that specify a permission.
pub(in crate::web) fn permission_fields(form: &Form<'_>) -> Html {
    let kinds: Vec<_> = ResourceKind::VALUES.iter().map(|it| (it.name(), it.name())).collect();
    html! {
        (form.select("word", "Action", &ACTIONS.map(|(action, _)| (action, action))))
        (form.select("kind", "Resource", &kinds))
        (form.text("name", "Name").placeholder("orders, orders.* or *").argument("right")
            .hint("Leave empty for the cluster."))
    }
}

/// Parses the permission in a form. Returns `None` if it needs a name and none was entered.
pub(in crate::web) fn parse_permission(
    fields: &Parameters,
) -> Result<Option<v1::Right>, HttpError> {
    let name = fields.non_empty("name").unwrap_or_default().to_owned();
    let value_of = |field: &str| fields.non_empty(field).unwrap_or_default().to_owned();
    let kind = ResourceKind::named(&value_of("kind"));
    let action =
        ACTIONS.iter().find(|(action, _)| *action == value_of("word")).map(|(_, action)| *action);
    let (Some(action), Some(kind)) = (action, kind) else {
        return Err(HttpError::invalid(
            "right",
            "needs an action (publish, consume, ask, see, admin) and a resource (topic, group, queue, transaction, subject, cluster)",
        ));
    };
    let is_complete = !name.is_empty() || kind == ResourceKind::Cluster;
    Ok(is_complete.then(|| v1::Right { word: action.into(), kind: kind.into(), name }))
}

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
) -> Result<Response, HttpError> {
    render(&web, &caller, &name, &Form::default())
}

fn render(web: &Web, caller: &Caller, name: &str, form: &Form<'_>) -> Result<Response, HttpError> {
    let (user, quotas) =
        web.service.access().user(&caller.principal, name)?.ok_or_else(|| unknown_user(name))?;
    let may_change = web.may(caller, Action::AlterCluster);
    let main = html! {
        p.crumbs { a href="/users" { "Users" } }
        h1 { (name) }
        h2 { "Permissions" }
        @if user.rights.is_empty() && user.other_rights.is_empty() { p.none { "none" } } @else {
            (table("Permissions", permissions_table(&user, may_change)))
        }
        @if may_change {
            form.filter method="post" {
                (permission_fields(form))
                button name="do" value="give" { "Grant permission" }
            }
            (command(&shell::command("broker-cli user may", name, " publish topic orders")))
        }
        h2 { "API keys" }
        @if user.keys.is_empty() { p.none { "none" } } @else { (table("Keys", keys(&user, may_change))) }
        @if may_change {
            form.filter method="post" {
                (form.text("expires", "Expires after").placeholder("90d")
                    .hint("Leave empty for a key that is valid until revoked."))
                button name="do" value="new-key" { "Create key" }
            }
        }
        h2 { "Password" }
        p { @if user.has_password { "A password is set." } @else { "none" } }
        @if may_change {
            form.filter method="post" {
                (form.password("password", "New password", "new-password").required().hint("At least 8 characters."))
                button name="do" value="password" { "Set password" }
            }
        }
        h2 { "Quota" }
        p { (quotas.get(name, "").map_or_else(|| "no quota of its own".to_owned(), format_quota)) }
        @for (client_id, quota) in quotas.iter().filter(|(client_id, _)| !client_id.is_empty()) {
            p { "Client ID " code { (client_id) } ": " (format_quota(quota)) }
        }
        @if web.may(caller, Action::AlterQuotas) { p { a href=(quotas::edit_path(name, "")) { "Edit the quota" } } }
        (form.alert())
        @if may_change {
            details {
                summary { "Remove this user" }
                p { "The password, keys and permissions are deleted immediately, and open connections are closed." }
                form method="post" { button.danger name="do" value="remove" { "Remove " (name) } }
            }
        }
    };
    Ok(form.respond(web.page(caller, "/users", name, main)))
}

fn unknown_user(name: &str) -> HttpError {
    HttpError::new(StatusCode::NOT_FOUND, "UNKNOWN_USER", format!("there is no user '{name}'"))
}

fn permissions_table(user: &v1::User, may_change: bool) -> Html {
    html! {
        table {
            (head(&[Text("Permission"), Text("")]))
            tbody {
                @for right in &user.rights {
                    @let label = rights::format_permission(right);
                    tr {
                        th scope="row" { (label) }
                        td { @if may_change {
                            form method="post" {
                                input type="hidden" name="word" value=(action_name(right.word()));
                                input type="hidden" name="kind" value=(right.kind().name());
                                input type="hidden" name="name" value=(right.name);
                                button name="do" value="take" aria-label={ "Revoke " (label) } { "Revoke" }
                            }
                        } }
                    }
                }
                @for right in &user.other_rights { tr { th scope="row" { (right) } td { "set with Kafka's tools" } } }
            }
        }
    }
}

fn action_name(wanted: v1::RightWord) -> &'static str {
    ACTIONS.iter().find(|(_, it)| *it == wanted).map_or("", |(action, _)| action)
}

fn keys(user: &v1::User, may_change: bool) -> Html {
    html! {
        table {
            (head(&[Text("Key"), Text("Created"), Text("Expires"), Text("")]))
            tbody {
                @for key in &user.keys {
                    tr {
                        th scope="row" { code { (key.id) } }
                        td { (timestamp(key.created_at_ms)) }
                        td { @if key.expires_at_ms == 0 { "never" } @else { (timestamp(key.expires_at_ms)) } }
                        td { @if may_change {
                            details {
                                summary { "Revoke…" }
                                form method="post" {
                                    "Clients that use this key lose access. It cannot be restored."
                                    input type="hidden" name="key" value=(key.id);
                                    button name="do" value="revoke" { "Revoke key " (key.id) }
                                }
                            }
                        } }
                    }
                }
            }
        }
    }
}

/// Performs the action that the form's `do` field selects.
pub(in crate::web) async fn change(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let fields = web.read_form(request, &FIELDS).await?;
    let changed = try_change(&web, &caller, &name, &fields).await;
    changed.or_else(|error| {
        render(&web, &caller, &name, &Form::submitted(&fields, Some(&error)))
            .map_err(|_| error.clone())
    })
}

async fn try_change(
    web: &Web,
    caller: &Caller,
    name: &str,
    fields: &Parameters,
) -> Result<Response, HttpError> {
    let (service, principal) = (&web.service, &caller.principal);
    // A grant would create a user again who was removed while the page was open.
    service.access().user(principal, name)?.ok_or_else(|| unknown_user(name))?;
    match fields.non_empty("do").unwrap_or_default() {
        verb @ ("give" | "take") => {
            let right = parse_permission(fields)?;
            let right = right.ok_or_else(|| {
                HttpError::invalid("name", "must specify a topic, group or transaction")
            })?;
            service.access().change_right(principal, name, &right, verb == "take").await?;
            if matches!(service.access().user(principal, name), Ok(None)) {
                // The user had no record apart from the withdrawn permission, so its page is gone.
                return Ok(redirect("/users"));
            }
        }
        "new-key" => {
            let lifetime = fields.non_empty("expires").map(lifetime).transpose()?;
            let created =
                service.access().create_key(principal, name, lifetime.unwrap_or(0)).await?;
            return Ok(new_key(web, caller, name, &created.key));
        }
        "revoke" => {
            let id = fields.non_empty("key").unwrap_or_default();
            service.access().revoke_key(principal, name, id).await?;
        }
        "password" => {
            let password = fields.text("password").unwrap_or_default().to_owned();
            if password.is_empty() {
                return Err(HttpError::invalid("password", "is missing"));
            }
            let user = v1::PutUserRequest { name: name.to_owned(), password, ..Default::default() };
            service.access().put_user(principal, user).await?;
        }
        "remove" => {
            service.access().remove_user(principal, name).await?;
            return Ok(redirect("/users"));
        }
        _ => return Err(HttpError::invalid("do", "is not a known action")),
    }
    Ok(redirect(&path(name)))
}

fn lifetime(text: &str) -> Result<i64, HttpError> {
    let ms = duration::parse_ms(text)
        .map_err(|error| HttpError::invalid("expires", error.to_string()))?;
    let ms = i64::try_from(ms).ok().filter(|ms| *ms > 0);
    ms.ok_or_else(|| HttpError::invalid("expires", "must be a positive duration, for example 90d"))
}

/// Shows a new key in the response to the POST. On a reload, the browser asks before it resubmits
/// the form and creates another key.
fn new_key(web: &Web, caller: &Caller, name: &str, key: &str) -> Response {
    let main = html! {
        p.crumbs { a href=(path(name)) { (name) } }
        h1 { "A key for " (name) }
        p.notice.good role="status" data-once { "Copy this key now. It will not be shown again." }
        div.command {
            code { (key) }
            button type="button" data-copy=(key) hidden { "Copy" }
        }
        p { "Clients pass it as " code { "HIGHWATER_API_KEY" } ", or as " code { "Authorization: Bearer KEY" } " over HTTP." }
        p { a.button href=(path(name)) { "Done" } }
    };
    web.page(caller, "/users", name, main).into_response()
}
