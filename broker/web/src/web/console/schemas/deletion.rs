//! Deletes a subject or one of its versions, after a confirmation.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::Uri;
use axum::response::{IntoResponse, Response};
use highwater_wire::shell;
use highwater_wire::v1::SchemaServiceDeleteRequest as Deletion;
use highwater_wire::v1::schema_service_list_versions_request::Filter;
use maud::{Html, html};

use super::versions::{fetch_version, list_versions, read_name};
use crate::web::Web;
use crate::web::api::query;
use crate::web::caller::Caller;
use crate::web::console::ui::form::{CONFIRMED, Confirmation, confirm};
use crate::web::console::ui::paths;
use crate::web::console::ui::text::{number, url_encode};
use crate::web::console::{PageResult, command, redirect};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

/// Renders the link to the confirmation. Without `version`, it is for the whole subject.
pub(super) fn link(subject: &str, version: Option<i32>, permanent: bool) -> Html {
    let deletion = Deletion { subject: subject.to_owned(), version, permanent };
    html! { a.button.danger href=(url(&deletion)) { (title(&deletion)) } }
}

fn url(Deletion { subject, version, permanent }: &Deletion) -> String {
    let version = version.map(|it| format!("&version={it}")).unwrap_or_default();
    format!("/schemas/delete?name={}{version}&permanent={permanent}", url_encode(subject))
}

fn title(deletion: &Deletion) -> String {
    let what = deletion.version.map_or_else(|| "subject".to_owned(), |it| format!("version {it}"));
    format!("Delete {what}{}", if deletion.permanent { " permanently" } else { "" })
}

fn read(uri: &Uri) -> Result<Deletion, HttpError> {
    let parameters = Parameters::read(query(uri), &["name", "version", "permanent"])?;
    Ok(Deletion {
        subject: read_name(&parameters)?.to_owned(),
        version: parameters.number("version")?,
        permanent: parameters.boolean("permanent")?,
    })
}

pub(in crate::web) async fn ask(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> PageResult {
    web.check_writable()?;
    let mut deletion = read(&uri)?;
    let (subject, permanent) = (&deletion.subject, deletion.permanent);
    let (what, option) = match deletion.version {
        Some(version) => {
            let found = fetch_version(&web, &caller, subject, version).await?;
            // "The latest" could be another version by the time the user confirms.
            deletion.version = Some(found.version);
            let what = format!("version {} (schema ID {})", found.version, found.id);
            (what, format!(" --version {}", found.version))
        }
        None => {
            let all =
                list_versions(&web, &caller, Filter::Subject(subject.clone()), usize::MAX).await?;
            let count = all.iter().filter(|it| permanent || !it.is_deleted).count();
            let settings = if permanent { "the settings and " } else { "" };
            (format!("{settings}all versions ({})", number(count)), String::new())
        }
    };
    let effect = html! {
        p { "This deletes " (what) " of " strong { (subject) } "." }
        p { @if permanent {
            "Events that were written with a deleted schema can no longer be decoded, unless another subject has it or it is registered again. A topic with schema.validation rejects new events that have it."
        } @else {
            "Existing events stay readable. Producers can no longer look up a deleted version, and new versions are not checked against it."
        } }
    };
    let (title, flag) = (title(&deletion), if permanent { " --permanent" } else { "" });
    let main = html! {
        p.crumbs { a href=(paths::subject(subject)) { (subject) } }
        h1 { (title) }
        (confirm(&Confirmation {
            effect,
            is_destructive: true,
            action: &url(&deletion),
            fields: &[(CONFIRMED, "true")],
            button: &title,
            cancel: &paths::subject(subject),
        }))
        (command(&shell::command("broker-cli schema delete", subject, &format!("{option}{flag}"))))
    };
    Ok(web.page(&caller, "/schemas", &title, main))
}

pub(in crate::web) async fn delete(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let uri = request.uri().clone();
    if !web.read_form(request, &[CONFIRMED]).await?.boolean(CONFIRMED)? {
        return Ok(ask(State(web), caller, uri).await?.into_response());
    }
    let deletion = read(&uri)?;
    let next = match deletion.permanent {
        // The subject may have no page afterwards.
        true => "/schemas?done=removed".to_owned(),
        false => format!("{}&done=deleted", paths::subject(&deletion.subject)),
    };
    web.service.schemas().delete(&caller.principal, deletion).await?;
    Ok(redirect(&next))
}
