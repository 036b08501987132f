//! The lists of subjects: all of them, and those of one topic.
//!
//! A registry can hold 100,000 subjects. Pages therefore start at a name, and nothing counts
//! them all.

use std::sync::Arc;

use axum::extract::State;
use axum::http::Uri;
use highwater_wire::shell;
use highwater_wire::v1::{self, DeletedFilter};
use maud::{Html, html};

use super::schema_text::{deleted_badge, type_name};
use super::{outcome, register, settings};
use crate::service::{Action, CallError, is_subject_of_topic};
use crate::web::Web;
use crate::web::api::query;
use crate::web::caller::Caller;
use crate::web::console::Column::{Number, Text};
use crate::web::console::ui::form::Form;
use crate::web::console::ui::paths;
use crate::web::console::ui::text::{number, url_encode};
use crate::web::console::{PageResult, command, head, table};
use crate::web::http_error::required;
use crate::web::parameters::Parameters;

const SUBJECTS_PER_PAGE: usize = 100;

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> PageResult {
    let parameters = Parameters::read(query(&uri), &["q", "deleted", "from", "done"])?;
    let prefix = parameters.non_empty("q").unwrap_or_default();
    let from = parameters.text("from").unwrap_or_default();
    let with_deleted = parameters.boolean("deleted")?;
    let deleted = if with_deleted { DeletedFilter::Include } else { DeletedFilter::Unspecified };
    let request = v1::SchemaServiceListSubjectsRequest {
        prefix: prefix.to_owned(),
        deleted: deleted.into(),
        page_token: from.to_owned(),
        ..Default::default()
    };
    let list = SubjectList::load(&web, &caller, request, |_| true).await?;
    let first_page = format!("/schemas?q={}&deleted={with_deleted}", url_encode(prefix));
    let form = Form::submitted(&parameters, None);
    let main = html! {
        div.title {
            h1 { "Schemas" }
            div.actions {
                @if web.may(&caller, Action::ConfigureRegistry) { a.button href=(settings::url("")) { "Registry settings" } }
                @if web.check_writable().is_ok() { a.button.primary href=(register::url("")) { "Register a schema" } }
            }
        }
        (outcome::render(&parameters))
        form.filter method="get" action="/schemas" role="search" {
            (form.text("q", "Subject begins with").search())
            label.check { input type="checkbox" name="deleted" value="true" checked[with_deleted]; "Include deleted subjects" }
            button { "Search" }
        }
        @if !list.subjects.is_empty() {
            (list.render())
        } @else if prefix.is_empty() && from.is_empty() {
            (getting_started("No schemas found.", "TOPIC-value"))
        } @else {
            p.none { "No subjects found. The search is case-sensitive." }
        }
        @if list.next.is_some() || !from.is_empty() {
            nav.pages aria-label="Pages" {
                @if !from.is_empty() { a href=(first_page) { "First" } }
                @if let Some(next) = &list.next {
                    a rel="next" href={ (first_page) "&from=" (url_encode(next)) } { "Next" }
                }
            }
        }
    };
    Ok(web.page(&caller, "/schemas", "Schemas", main))
}

/// Renders the subjects that serializers name after a topic: `TOPIC-key`, `TOPIC-value` and
/// `TOPIC-RECORD`.
pub(in crate::web) async fn of_topic(
    web: &Web,
    caller: &Caller,
    topic: &str,
) -> Result<Html, CallError> {
    let prefix = format!("{topic}-");
    let is_of_topic = |name: &str| is_subject_of_topic(name, topic);
    let value_subject = format!("{topic}-value");
    let request =
        v1::SchemaServiceListSubjectsRequest { prefix: prefix.clone(), ..Default::default() };
    let list = SubjectList::load(web, caller, request, is_of_topic).await?;
    Ok(html! {
        @if list.subjects.is_empty() {
            (getting_started("No subject is named after this topic.", &value_subject))
        } @else {
            (list.render())
        }
        @if list.subjects.iter().all(|it| it.name != value_subject) && web.may(caller, Action::RegisterSchema(&value_subject)) {
            p.actions { a.button href=(register::url(&value_subject)) { "Register a schema" } }
        }
        @if list.next.is_some() { p { a href={ "/schemas?q=" (url_encode(&prefix)) } { "More subjects" } } }
    })
}

fn getting_started(finding: &str, subject: &str) -> Html {
    html! {
        p {
            (finding) " With a registered Avro, Protobuf or JSON schema, the console shows events as JSON and searches their fields. "
            "Set your serializers' " code { "schema.registry.url" } " to the broker's schema listener (port 8081 by default), or register a file."
        }
        (command(&shell::command("broker-cli schema register", subject, " FILE")))
    }
}

/// One page of subjects.
struct SubjectList {
    subjects: Vec<v1::Subject>,
    /// The first subject of the next page. Its name is the token for that page.
    next: Option<String>,
    /// The level of the subjects that have none of their own.
    default_level: v1::CompatibilityLevel,
}

impl SubjectList {
    async fn load(
        web: &Web,
        caller: &Caller,
        mut request: v1::SchemaServiceListSubjectsRequest,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Self, CallError> {
        let mut subjects = Vec::new();
        loop {
            let page =
                web.service.schemas().list_subjects(&caller.principal, request.clone()).await?;
            subjects.extend(page.subjects.into_iter().filter(|it| is_wanted(&it.name)));
            request.page_token = page.next_page_token;
            if request.page_token.is_empty() || subjects.len() > SUBJECTS_PER_PAGE {
                break;
            }
        }
        let next = subjects.get(SUBJECTS_PER_PAGE).map(|it| it.name.clone());
        subjects.truncate(SUBJECTS_PER_PAGE);
        let registry = v1::SchemaServiceGetSettingsRequest::default();
        let settings = web.service.schemas().get_settings(&caller.principal, registry).await?;
        let default_level = required(settings.effective, "effective")?.compatibility();
        Ok(Self { subjects, next, default_level })
    }

    fn render(&self) -> Html {
        let rows = html! {
            table.stack {
                (head(&[
                    Text("Subject"), Text("Type"), Text("Compatibility"), Number("Versions"),
                    Number("Latest version"), Number("Latest ID"),
                ]))
                tbody { @for subject in &self.subjects { (self.row(subject)) } }
            }
        };
        table("Subjects", rows)
    }

    fn row(&self, subject: &v1::Subject) -> Html {
        let Some(latest) = &subject.latest else { return html! {} };
        html! {
            tr {
                th scope="row" { a href=(paths::subject(&subject.name)) { (subject.name) } }
                td.unbroken data-label="Type" { (type_name(latest)) }
                td data-label="Compatibility" { @match subject.settings.unwrap_or_default().compatibility() {
                    v1::CompatibilityLevel::Unspecified => { (self.default_level.name()) " " span.none { "(default)" } }
                    own => (own.name()),
                } }
                td.number data-label="Versions" { (number(subject.versions)) }
                td.number data-label="Latest version" { (latest.version) (deleted_badge(latest)) }
                td.number data-label="Latest ID" { (latest.id) }
            }
        }
    }
}
