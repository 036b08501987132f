//! The form for the compatibility level and the mode of a subject, or of the whole registry.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::Uri;
use axum::response::Response;
use highwater_wire::shell;
use highwater_wire::v1::{self, CompatibilityLevel, SchemaMode};
use maud::html;

use crate::web::Web;
use crate::web::api::query;
use crate::web::caller::Caller;
use crate::web::console::ui::form::{Form, INITIAL};
use crate::web::console::ui::paths;
use crate::web::console::ui::text::url_encode;
use crate::web::console::{PageResult, command, redirect};
use crate::web::http_error::{HttpError, required};
use crate::web::parameters::Parameters;

/// The option that removes a setting.
const DEFAULT: &str = "UNSPECIFIED";
const LEVELS: [(&str, &str); 8] = [
    (DEFAULT, "Default"),
    ("BACKWARD", "BACKWARD: reads data of the latest version"),
    ("BACKWARD_TRANSITIVE", "BACKWARD_TRANSITIVE: reads data of every version"),
    ("FORWARD", "FORWARD: the latest version reads its data"),
    ("FORWARD_TRANSITIVE", "FORWARD_TRANSITIVE: every version reads its data"),
    ("FULL", "FULL: both ways, with the latest version"),
    ("FULL_TRANSITIVE", "FULL_TRANSITIVE: both ways, with every version"),
    ("NONE", "NONE: is not checked"),
];
const MODES: [(&str, &str); 4] = [
    (DEFAULT, "Default"),
    ("READWRITE", "READWRITE: versions can be added and deleted"),
    ("READONLY", "READONLY: versions and the level cannot change"),
    ("IMPORT", "IMPORT: only imports can add versions"),
];

/// Returns the URL of the form. An empty `subject` is the whole registry.
pub(super) fn url(subject: &str) -> String {
    format!("/schemas/settings?name={}", url_encode(subject))
}

fn read_subject(uri: &Uri) -> Result<String, HttpError> {
    Ok(Parameters::read(query(uri), &["name"])?.text("name").unwrap_or_default().to_owned())
}

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> PageResult {
    web.check_writable()?;
    let subject = read_subject(&uri)?;
    page(&web, &caller, &subject, &Parameters::default(), None).await
}

async fn page(
    web: &Web,
    caller: &Caller,
    subject: &str,
    fields: &Parameters,
    error: Option<&HttpError>,
) -> PageResult {
    let request = v1::SchemaServiceGetSettingsRequest { subject: subject.to_owned() };
    let settings = web.service.schemas().get_settings(&caller.principal, request).await?;
    let (own, effective) =
        (settings.own.unwrap_or_default(), required(settings.effective, "effective")?);
    let (level, mode) = (own.compatibility().name(), own.mode().name());
    let level_hint =
        format!("The rule for a new version. {} applies now.", effective.compatibility().name());
    let mode_hint = format!("{} applies now.", effective.mode().name());
    let title = if subject.is_empty() { "Registry settings" } else { "Subject settings" };
    let change = |command: &str, option: &str| match subject {
        "" => format!("{command}{option}"),
        _ => shell::command(command, subject, option),
    };
    let set_level = change("broker-cli schema compatibility", " --set LEVEL");
    let set_mode = change("broker-cli schema mode", " --set MODE");
    let form = Form::submitted(fields, error);
    let main = html! {
        p.crumbs { @if subject.is_empty() { a href="/schemas" { "Schemas" } } @else { a href=(paths::subject(subject)) { (subject) } } }
        h1 { (title) }
        p { "A subject without a setting of its own has the registry's." }
        form method="post" action=(url(subject)) {
            (form.initial([("compatibility", level.to_owned()), ("mode", mode.to_owned())].into_iter()))
            (form.select("compatibility", "Compatibility", &LEVELS).value(level).hint(&level_hint))
            (form.select("mode", "Mode", &MODES).value(mode).hint(&mode_hint))
            (form.alert())
            @if fields.text("mode") == Some(SchemaMode::Import.name()) {
                label.check { input type="checkbox" name="force" value="true"; "Force IMPORT mode although there are versions" }
            }
            button { "Save settings" }
        }
        (command(&format!("{set_level}; {set_mode}")))
    };
    Ok(web.page(caller, "/schemas", title, main))
}

pub(in crate::web) async fn save(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let subject = read_subject(request.uri())?;
    let fields = web.read_form(request, &["compatibility", "mode", "force", INITIAL]).await?;
    match update(&web, &caller, &subject, &fields).await {
        Ok(()) if subject.is_empty() => Ok(redirect("/schemas?done=saved")),
        Ok(()) => Ok(redirect(&format!("{}&done=saved", paths::subject(&subject)))),
        Err(error) => {
            let page = page(&web, &caller, &subject, &fields, Some(&error)).await?;
            Ok(Form::submitted(&fields, Some(&error)).respond(page))
        }
    }
}

async fn update(
    web: &Web,
    caller: &Caller,
    subject: &str,
    fields: &Parameters,
) -> Result<(), HttpError> {
    let request = v1::SchemaServiceUpdateSettingsRequest {
        subject: subject.to_owned(),
        compatibility: edited(fields, "compatibility", CompatibilityLevel::from_name)?,
        mode: edited(fields, "mode", SchemaMode::from_name)?,
        normalize: None,
        force: fields.boolean("force")?,
    };
    if request.compatibility.is_some() || request.mode.is_some() {
        web.service.schemas().update_settings(&caller.principal, request).await?;
    }
    Ok(())
}

/// Returns a setting's new value, if the user has changed it.
fn edited<T: Default + Into<i32>>(
    fields: &Parameters,
    name: &str,
    parse: fn(&str) -> Option<T>,
) -> Result<Option<i32>, HttpError> {
    let initial = fields.text(INITIAL).unwrap_or_default();
    let initial = Parameters::read(initial.as_bytes(), &["compatibility", "mode"])?;
    let value = match fields.non_empty(name).filter(|it| initial.text(name) != Some(it)) {
        None => return Ok(None),
        Some(DEFAULT) => T::default(),
        Some(text) => {
            parse(text).ok_or_else(|| HttpError::invalid(name, "is not one of the options"))?
        }
    };
    Ok(Some(value.into()))
}
