//! The page of one subject: one of its versions in full, and the list of all.

use std::sync::Arc;

use axum::extract::State;
use axum::http::Uri;
use highwater_wire::schema::LATEST_VERSION;
use highwater_wire::shell;
use highwater_wire::v1;
use highwater_wire::v1::schema_service_list_versions_request::Filter;
use maud::{Html, html};

use super::schema_text::{FormattedText, deleted_badge, type_name};
use super::versions::{fetch_version, list_versions, read_name};
use super::{deletion, outcome, register, schema_diff, settings};
use crate::error::SchemaErrorKind;
use crate::service::Action;
use crate::web::Web;
use crate::web::api::query;
use crate::web::caller::Caller;
use crate::web::console::Column::Text;
use crate::web::console::ui::paths;
use crate::web::console::ui::text::number;
use crate::web::console::{PageResult, command, head, pages, select_page, table};
use crate::web::http_error::{HttpError, required};
use crate::web::parameters::Parameters;

const VERSIONS_PER_PAGE: usize = 50;
const REFERRERS_MAX: usize = 100;

/// Returns the version that the parameters `version` and `id` select; by default, the latest.
/// `versions` is sorted, the newest first.
fn select_version(
    parameters: &Parameters,
    name: &str,
    versions: &[v1::SchemaVersion],
) -> Result<i32, HttpError> {
    if let Some(version) = parameters.number("version")? {
        return Ok(version);
    }
    let id = parameters.number::<i32>("id")?;
    let candidates = versions.iter().filter(|it| id.is_none_or(|id| it.id == id));
    match (candidates.min_by_key(|it| it.is_deleted), id) {
        (Some(found), _) => Ok(found.version),
        (None, None) => Ok(LATEST_VERSION),
        (None, Some(id)) => {
            let why = format!("subject '{name}' has no version with schema ID {id}");
            Err(SchemaErrorKind::UnknownSchema.error(why).into())
        }
    }
}

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> PageResult {
    let parameters = Parameters::read(query(&uri), &["name", "version", "id", "page", "done"])?;
    let name = read_name(&parameters)?;
    let subject = Filter::Subject(name.to_owned());
    let mut versions = list_versions(&web, &caller, subject, usize::MAX).await?;
    versions.reverse();
    let selected = select_version(&parameters, name, &versions)?;
    let shown = fetch_version(&web, &caller, name, selected).await?;
    let target =
        v1::SchemaReference { name: String::new(), subject: name.into(), version: shown.version };
    let referrers =
        list_versions(&web, &caller, Filter::ReferringTo(target), REFERRERS_MAX).await?;
    let request = v1::SchemaServiceGetSettingsRequest { subject: name.to_owned() };
    let settings = web.service.schemas().get_settings(&caller.principal, request).await?;
    let settings = required(settings.effective, "effective")?;
    let (page, page_count) = select_page(&parameters, versions.len(), VERSIONS_PER_PAGE)?;
    let previous = versions.iter().find(|it| it.version < shown.version);
    let may_manage = web.may(&caller, Action::ManageSubject(name));
    let may_delete = may_manage && settings.mode() != v1::SchemaMode::Readonly;
    let may_register = web.may(&caller, Action::RegisterSchema(name));
    let main = html! {
        p.crumbs { a href="/schemas" { "Schemas" } }
        div.title {
            h1 { (name) }
            div.actions {
                a.button.primary href={ (register::url(name)) "&version=" (shown.version) } {
                    @if may_register { "New version" } @else { "Check a schema" }
                }
                @if may_manage { a.button href=(settings::url(name)) { "Settings" } }
                @if may_delete { (deletion::link(name, None, versions.iter().all(|it| it.is_deleted))) }
            }
        }
        (outcome::render(&parameters))
        dl.facts {
            div { dt { "Type" } dd { (type_name(&shown)) } }
            div { dt { "Versions" } dd { (number(versions.iter().filter(|it| !it.is_deleted).count())) } }
            div { dt { "Compatibility" } dd { (settings.compatibility().name()) } }
            div { dt { "Mode" } dd { (settings.mode().name()) } }
        }
        (version_details(&shown, previous))
        @if !referrers.is_empty() { h2 { "Referenced by" } (referrer_list(&referrers)) }
        @if may_delete { p.actions { (deletion::link(name, Some(shown.version), shown.is_deleted)) } }
        h2 { "All versions" }
        (version_table(&versions, (page - 1) * VERSIONS_PER_PAGE, shown.version))
        (pages(page, page_count, |page| format!("{}&page={page}", paths::schema_version(name, shown.version))))
        @if let [newest, older, ..] = &versions[..] { (schema_diff::form(name, older.version, newest.version)) }
    };
    Ok(web.page(&caller, "/schemas", name, main))
}

fn version_details(shown: &v1::SchemaVersion, previous: Option<&v1::SchemaVersion>) -> Html {
    let Some(definition) = &shown.definition else { return html! {} };
    html! {
        h2 { "Version " (shown.version) (deleted_badge(shown)) }
        p {
            "ID " (shown.id) ", GUID " code { (shown.guid) } "."
            @if let Some(previous) = previous {
                " " a href=(paths::schema_diff(&shown.subject, previous.version, shown.version)) {
                    "Changes since version " (previous.version)
                }
            }
        }
        @if shown.is_deleted {
            p.notice { "This version is soft-deleted. Its events stay readable, but new versions are not checked against it." }
        }
        (FormattedText::of_schema(definition).render())
        @if !shown.is_deleted {
            (command(&shell::command("broker-cli schema get", &shown.subject, &format!(" --version {}", shown.version))))
        }
        @if !definition.metadata.is_empty() {
            h2 { "Metadata" }
            (FormattedText::of_json(&definition.metadata).render())
        }
        @if !definition.references.is_empty() {
            h2 { "References" }
            ul.schema-links {
                @for it in &definition.references {
                    li { code { (it.name) } ": " (version_link(&it.subject, it.version)) }
                }
            }
        }
    }
}

fn version_link(subject: &str, version: i32) -> Html {
    html! { a href=(paths::schema_version(subject, version)) { (subject) ", version " (version) } }
}

fn referrer_list(referrers: &[v1::SchemaVersion]) -> Html {
    html! {
        ul.schema-links {
            @for it in referrers.iter().take(REFERRERS_MAX) {
                li { (version_link(&it.subject, it.version)) (deleted_badge(it)) }
            }
        }
        @if referrers.len() > REFERRERS_MAX { p.none { "The first " (REFERRERS_MAX) " are shown." } }
    }
}

/// Renders one page of `versions`, from the index `first` on.
fn version_table(versions: &[v1::SchemaVersion], first: usize, shown: i32) -> Html {
    let rows = html! {
        table.stack {
            (head(&[Text("Version"), Text("ID"), Text("Type"), Text("Changes")]))
            tbody {
                @for (index, it) in versions.iter().enumerate().skip(first).take(VERSIONS_PER_PAGE) {
                    tr {
                        th scope="row" {
                            a href=(paths::schema_version(&it.subject, it.version))
                                aria-current=[(it.version == shown).then_some("true")] { "Version " (it.version) }
                            (deleted_badge(it))
                        }
                        td data-label="ID" { (it.id) }
                        td data-label="Type" { (type_name(it)) }
                        td data-label="Changes" {
                            @if let Some(previous) = versions.get(index + 1) {
                                a href=(paths::schema_diff(&it.subject, previous.version, it.version)) {
                                    "since version " (previous.version)
                                }
                            }
                        }
                    }
                }
            }
        }
    };
    table("Versions", rows)
}
