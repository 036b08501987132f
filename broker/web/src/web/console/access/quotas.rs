//! The list of quotas, and the form that sets or removes one.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use highwater_wire::internal::AlterQuota;
use highwater_wire::quantity::Quantity;
use highwater_wire::v1;
use maud::{Html, html};

use crate::service::Action;
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::console::Column::{Number, Text};
use crate::web::console::ui::form::{Form, INITIAL};
use crate::web::console::ui::text::{count, url_encode};
use crate::web::console::ui::units;
use crate::web::console::{PageResult, head, pages, redirect, select_page, table};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

const QUOTAS_PER_PAGE: usize = 100;
/// The field and label of each limit, in the order of [`limits`].
const LIMITS: [(&str, &str); 4] = [
    ("publish_bytes_per_s", "Published/s"),
    ("consume_bytes_per_s", "Consumed/s"),
    ("requests_per_s", "Requests/s"),
    ("connections", "Connections"),
];

/// Formats a quota's limits. One that is not set is empty.
fn limits(quota: &v1::Quota) -> impl Iterator<Item = (&'static str, &'static str, String)> {
    let values = [
        quota.publish_bytes_per_s,
        quota.consume_bytes_per_s,
        quota.requests_per_s,
        quota.connections,
    ];
    LIMITS.into_iter().zip(values).map(|((name, label), value)| match value {
        0 => (name, label, String::new()),
        _ => (name, label, units::format(Quantity::of(name), value)),
    })
}

/// Returns the path of the form for the quota of `user` and `client_id`.
pub(in crate::web) fn edit_path(user: &str, client_id: &str) -> String {
    format!("/quotas/edit?user={}&client_id={}", url_encode(user), url_encode(client_id))
}

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> PageResult {
    let query = Parameters::read(request.uri().query().unwrap_or_default().as_bytes(), &["page"])?;
    let (quotas, may_change) =
        (web.service.quotas().list(&caller.principal)?, web.may(&caller, Action::AlterQuotas));
    let total = quotas.iter().count();
    let (page, page_count) = select_page(&query, total, QUOTAS_PER_PAGE)?;
    let columns =
        [Text("User"), Text("Client ID")].into_iter().chain(LIMITS.map(|(_, label)| Number(label)));
    let columns: Vec<_> = columns.chain([Text("")]).collect();
    let main = html! {
        div.title {
            h1 { "Quotas" }
            @if may_change { a.button.primary href="/quotas/edit" { "New quota" } }
        }
        p { (count(i64::try_from(total).unwrap_or(i64::MAX), "quota")) ". Each limit applies on each node." }
        @if total > 0 {
            (table("Quotas", html! { table.stack {
                (head(&columns))
                tbody { @for (client_id, quota) in quotas.iter().skip((page - 1) * QUOTAS_PER_PAGE).take(QUOTAS_PER_PAGE) {
                    tr {
                        th scope="row" { (scope(&quota.user)) }
                        td data-label="Client ID" { (scope(client_id)) }
                        @for (_, label, value) in limits(quota) { td.number data-label=(label) { (value) } }
                        td { @if may_change { a href=(edit_path(&quota.user, client_id)) { "Edit" } } }
                    }
                } }
            } }))
        }
        (pages(page, page_count, |page| format!("/quotas?page={page}")))
    };
    Ok(web.page(&caller, "/quotas", "Quotas", main))
}

fn scope(name: &str) -> Html {
    html! { @match name { "" => span.none { "any" }, "*" => span.none { "default" }, _ => (name) } }
}

pub(in crate::web) async fn edit(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let query = request.uri().query().unwrap_or_default();
    let fields = Parameters::read(query.as_bytes(), &["user", "client_id"])?;
    let [user, client_id] = ["user", "client_id"].map(|name| fields.text(name).unwrap_or_default());
    let quotas = web.service.quotas().list(&caller.principal)?;
    let current = quotas.get(user, client_id).map(|quota| (client_id, quota));
    Ok(render(&web, &caller, &Form::submitted(&fields, None), current))
}

fn render(
    web: &Web,
    caller: &Caller,
    form: &Form<'_>,
    current: Option<(&str, &v1::Quota)>,
) -> Response {
    let none = v1::Quota::default();
    let (client_id, quota) = current.unwrap_or(("", &none));
    let names = [("user", quota.user.clone()), ("client_id", client_id.to_owned())];
    let main = html! {
        p.crumbs { a href="/quotas" { "Quotas" } }
        h1 { "Set a quota" }
        form.card method="post" action="/quotas" {
            (form.text("user", "User").hint("* is the default for every user. Leave it empty for a client ID of any user."))
            (form.text("client_id", "Client ID").hint("Optional. * is the default for every client ID."))
            @for (name, label, value) in limits(quota) {
                (form.text(name, label).value(&value).placeholder("not set")
                    .hint(if Quantity::of(name) == Quantity::Size { "Bytes per second, with a unit such as 10MiB." } else { "" }))
            }
            p.none { "Only the limits that you edit are changed. To remove one, empty its field." }
            (form.initial(limits(quota).map(|(name, _, value)| (name, value)).chain(names)))
            (form.alert())
            div.actions { button { "Save quota" } a.button href="/quotas" { "Cancel" } }
        }
    };
    form.respond(web.page(caller, "/quotas", "Set a quota", main))
}

pub(in crate::web) async fn save(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let known: Vec<&str> =
        LIMITS.iter().map(|(name, _)| *name).chain(["user", "client_id", INITIAL]).collect();
    let fields = web.read_form(request, &known).await?;
    let saved = async {
        Ok(web.service.quotas().alter(&caller.principal, read(&fields, &known)?, false).await?)
    };
    Ok(match saved.await {
        Ok(()) => redirect("/quotas"),
        Err(error) => render(&web, &caller, &Form::submitted(&fields, Some(&error)), None),
    })
}

fn read(fields: &Parameters, known: &[&str]) -> Result<AlterQuota, HttpError> {
    let initial = Parameters::read(fields.text(INITIAL).unwrap_or_default().as_bytes(), known)?;
    let is_unedited = |name| fields.text(name) == initial.text(name);
    // If the user has named another quota, the form has not shown its limits.
    let is_shown = is_unedited("user") && is_unedited("client_id");
    let limit = |name: &'static str| {
        let is_kept = if is_shown { is_unedited(name) } else { fields.non_empty(name).is_none() };
        if is_kept {
            return Ok(None);
        }
        let Some(typed) = fields.non_empty(name) else { return Ok(Some(0)) };
        let (quantity, typed) = (Quantity::of(name), typed.trim_end_matches("/s"));
        let value = match quantity {
            Quantity::Size => units::parse(quantity, typed),
            _ => quantity.read(typed).ok_or_else(|| format!("'{typed}' is not a whole number")),
        };
        match value {
            // The broker stores "not set" as 0, which the user would take for "nothing".
            Ok(0) => {
                Err(HttpError::invalid(name, "must be above 0; leave it empty to remove the limit"))
            }
            value => value.map(Some).map_err(|why| HttpError::invalid(name, why)),
        }
    };
    let [publish, consume, requests, connections] = LIMITS.map(|(name, _)| limit(name));
    // A stored client ID may end with a space, but a pasted one is not meant to.
    let client_id = if is_shown { fields.text("client_id") } else { fields.non_empty("client_id") };
    Ok(AlterQuota {
        user: fields.non_empty("user").unwrap_or_default().to_owned(),
        client_id: client_id.filter(|id| !id.is_empty()).map(str::to_owned),
        publish_bytes_per_s: publish?,
        consume_bytes_per_s: consume?,
        requests_per_s: requests?,
        connections: connections?,
    })
}
