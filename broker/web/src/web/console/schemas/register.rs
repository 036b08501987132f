//! The form that registers a schema, or only checks its compatibility.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::Uri;
use axum::response::Response;
use highwater_schemas::selector::parse_reference;
use highwater_wire::schema::LATEST_VERSION;
use highwater_wire::shell;
use highwater_wire::v1;
use maud::{Html, html};

use super::schema_text::FormattedText;
use super::versions::fetch_version;
use crate::error::{Reason, SchemaErrorKind};
use crate::service::Action;
use crate::web::Web;
use crate::web::api::query;
use crate::web::caller::Caller;
use crate::web::console::ui::form::Form;
use crate::web::console::ui::layout::Document;
use crate::web::console::ui::paths;
use crate::web::console::ui::text::url_encode;
use crate::web::console::{PageResult, command, redirect};
use crate::web::http_error::{HttpError, required};
use crate::web::parameters::Parameters;

const FIELDS: [&str; 6] = ["subject", "type", "schema", "references", "metadata", "check"];
const TYPES: [(&str, &str); 3] =
    [("AVRO", "Avro"), ("PROTOBUF", "Protobuf"), ("JSON", "JSON Schema")];

/// Returns the URL of the form. `subject` may be empty.
pub(super) fn url(subject: &str) -> String {
    format!("/schemas/register?name={}", url_encode(subject))
}

/// Shows the form, with the version to start from if the parameter `version` names one.
pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> PageResult {
    let parameters = Parameters::read(query(&uri), &["name", "version"])?;
    let subject = parameters.text("name").unwrap_or_default();
    let base = match parameters.number("version")? {
        Some(version) => fetch_version(&web, &caller, subject, version).await?.definition,
        None => None,
    };
    Ok(page(&web, &caller, subject, &base.unwrap_or_default(), &Form::default(), html! {}))
}

fn page(
    web: &Web,
    caller: &Caller,
    subject: &str,
    base: &v1::SchemaDefinition,
    form: &Form<'_>,
    verdict: Html,
) -> Document {
    let formatted = FormattedText::of_schema(base);
    let text = if formatted.is_truncated { &base.text } else { &formatted.text };
    let references =
        base.references.iter().map(|it| format!("{}={}:{}", it.name, it.subject, it.version));
    let references = Vec::from_iter(references).join("\n");
    // The user can correct a subject that is not given yet or was rejected.
    let may_register = match subject.is_empty() || form.is_rejected() {
        true => web.check_writable().is_ok(),
        false => web.may(caller, Action::RegisterSchema(subject)),
    };
    let (title, verb) =
        if may_register { ("Register a schema", "register") } else { ("Check a schema", "check") };
    let name = if subject.is_empty() { "SUBJECT" } else { subject };
    let main = html! {
        p.crumbs { a href="/schemas" { "Schemas" } }
        h1 { (title) }
        (verdict)
        form method="post" action="/schemas/register" {
            (form.text("subject", "Subject").value(subject).required().hint("Serializers use TOPIC-value and TOPIC-key."))
            (form.select("type", "Type", &TYPES).value(base.r#type().name()))
            (form.text("schema", "Schema").value(text).lines(16).required())
            (form.text("references", "References").value(&references).lines(2).placeholder("NAME=SUBJECT:VERSION")
                .hint("One per line. NAME is an Avro type, a Protobuf import or a $ref. The version defaults to the latest."))
            @if !base.metadata.is_empty() { (form.text("metadata", "Metadata").value(&base.metadata).lines(2)) }
            (form.alert())
            div.actions {
                @if may_register { button { "Register" } }
                button.button[may_register] name="check" value="true" { "Check compatibility" }
            }
        }
        (command(&shell::command(&format!("broker-cli schema {verb}"), name, " FILE")))
    };
    web.page(caller, "/schemas", title, main)
}

pub(in crate::web) async fn submit(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    // A check changes nothing, so a read-only listener accepts this form too.
    let body = web.read_body(request.into_body()).await?;
    let fields = Parameters::read(&body.bytes, &FIELDS)?;
    let subject = fields.text("subject").unwrap_or_default();
    let outcome = match fields.boolean("check")? {
        true => check(&web, &caller, subject, &fields).await,
        false => match register(&web, &caller, subject, &fields).await {
            Ok(url) => return Ok(redirect(&url)),
            Err(error) => Err(error),
        },
    };
    let (verdict, error) = match outcome {
        Ok(verdict) => (verdict, None),
        Err(error) => (html! {}, Some(locate(error))),
    };
    let form = Form::submitted(&fields, error.as_ref());
    let metadata = fields.text("metadata").unwrap_or_default().to_owned();
    let base = v1::SchemaDefinition { metadata, ..Default::default() };
    Ok(form.respond(page(&web, &caller, subject, &base, &form, verdict)))
}

/// Returns the URL of the new or existing version.
async fn register(
    web: &Web,
    caller: &Caller,
    subject: &str,
    fields: &Parameters,
) -> Result<String, HttpError> {
    web.check_writable()?;
    // A pasted space would create a subject that looks like the intended one.
    if subject.trim() != subject
        && fetch_version(web, caller, subject, LATEST_VERSION).await.is_err()
    {
        return Err(HttpError::invalid("subject", "begins or ends with a space"));
    }
    let request = v1::SchemaServiceRegisterRequest {
        subject: subject.to_owned(),
        definition: Some(definition(fields)?),
        ..Default::default()
    };
    let response = web.service.schemas().register(&caller.principal, request).await?;
    let version = required(response.version, "version")?.version;
    let done = if response.is_new { "registered" } else { "unchanged" };
    Ok(format!("{}&done={done}", paths::schema_version(subject, version)))
}

async fn check(
    web: &Web,
    caller: &Caller,
    subject: &str,
    fields: &Parameters,
) -> Result<Html, HttpError> {
    let request = v1::SchemaServiceCheckRequest {
        subject: subject.to_owned(),
        definition: Some(definition(fields)?),
        ..Default::default()
    };
    let verdict = web.service.schemas().check(&caller.principal, request).await?;
    // Every schema is compatible with a misspelt subject.
    let is_new = fetch_version(web, caller, subject, LATEST_VERSION).await.is_err_and(|error| {
        HttpError::from(error).reason == SchemaErrorKind::UnknownSubject.reason()
    });
    let level = verdict.compatibility().name();
    Ok(html! {
        div.notice .good[verdict.is_compatible] .bad[!verdict.is_compatible] role="status" {
            p {
                @if is_new { "The schema is valid. The subject has no version to compare it with." }
                @else if verdict.is_compatible { "The schema is compatible at the level " (level) "." }
                @else { "The schema is not compatible at the level " (level) "." }
                " Nothing was registered."
            }
            @if !verdict.messages.is_empty() { ul.schema-links { @for it in &verdict.messages { li { (it) } } } }
        }
    })
}

fn definition(fields: &Parameters) -> Result<v1::SchemaDefinition, HttpError> {
    let schema_type = v1::SchemaType::from_name(fields.non_empty("type").unwrap_or("AVRO"))
        .ok_or_else(|| HttpError::invalid("type", "must be AVRO, PROTOBUF or JSON"))?;
    let mut references = Vec::new();
    let lines = fields.text("references").unwrap_or_default().lines().map(str::trim);
    for (line, number) in lines.zip(1..).filter(|(line, _)| !line.is_empty()) {
        let (name, subject, version) = parse_reference(line)
            .map_err(|why| HttpError::invalid("references", format!("line {number}: {why}")))?;
        references.push(v1::SchemaReference {
            name: name.trim().to_owned(),
            subject: subject.trim().to_owned(),
            version: version.unwrap_or(LATEST_VERSION),
        });
    }
    Ok(v1::SchemaDefinition {
        r#type: schema_type.into(),
        text: fields.text("schema").unwrap_or_default().to_owned(),
        references,
        metadata: fields.non_empty("metadata").unwrap_or_default().to_owned(),
    })
}

/// Attributes an error of the registry to the field that can fix it.
fn locate(error: HttpError) -> HttpError {
    use SchemaErrorKind::{Incompatible, InvalidSchema, InvalidSubject, TooLarge};
    let field = match SchemaErrorKind::from_reason(Reason::from_wire(&error.reason)) {
        Some(Incompatible | InvalidSchema | TooLarge) => "schema",
        Some(InvalidSubject) => "subject",
        _ => return error,
    };
    error.with_field("field", field.to_owned())
}
