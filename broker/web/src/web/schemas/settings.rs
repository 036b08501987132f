//! The routes `/config` and `/mode`, for a subject or the whole registry.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::Request;
use highwater_wire::typed::excerpt;
use highwater_wire::v1::{self, CompatibilityLevel, SchemaMode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::errors::RestError;
use super::request::{Call, Unsupported};
use crate::config::COMPATIBILITY_VALUES;
use crate::error::SchemaErrorKind;
use crate::web::body::parse_object;
use crate::web::http_error::{HttpError, required};

/// The fields of `PUT /config` that the registry applies.
const CONFIG_FIELDS: [&str; 3] = ["compatibility", "compatibilityLevel", "normalize"];

/// The body of `PUT /config`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ConfigBody {
    compatibility: Option<String>,
    /// The name that `GET` uses, for clients that send its response back.
    compatibility_level: Option<String>,
    normalize: Option<bool>,
}

/// The response of `/config`. The level's field has another name after `PUT` than after `GET`.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ConfigView {
    #[serde(skip_serializing_if = "Option::is_none")]
    compatibility: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    compatibility_level: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    normalize: Option<bool>,
}

#[derive(Deserialize)]
struct ModeBody {
    mode: Option<String>,
}

/// The settings of the subject in the path, or of the whole registry.
struct Settings {
    subject: String,
    /// What has been set there; after a change, what had been set before.
    own: v1::SchemaSettings,
    effective: v1::SchemaSettings,
    /// Whether the client accepts a value that has not been set there.
    may_inherit: bool,
}

impl Settings {
    async fn get(call: &Call) -> Result<Self, HttpError> {
        let subject = call.subject()?;
        let may_inherit = call.flag("defaultToGlobal")? || subject.is_empty();
        let request = v1::SchemaServiceGetSettingsRequest { subject: subject.clone() };
        let found = call.web.service.schemas().get_settings(&call.principal, request).await?;
        let (own, effective) =
            (required(found.own, "own")?, required(found.effective, "effective")?);
        Ok(Self { subject, own, effective, may_inherit })
    }

    async fn update(
        call: &Call,
        change: v1::SchemaServiceUpdateSettingsRequest,
    ) -> Result<Self, HttpError> {
        let subject = call.subject()?;
        let request = v1::SchemaServiceUpdateSettingsRequest { subject: subject.clone(), ..change };
        let updated = call.web.service.schemas().update_settings(&call.principal, request).await?;
        Ok(Self {
            may_inherit: subject.is_empty(),
            subject,
            own: required(updated.previous, "previous")?,
            effective: required(updated.effective, "effective")?,
        })
    }

    fn level(&self) -> Result<&'static str, HttpError> {
        match self.own.compatibility() {
            CompatibilityLevel::Unspecified if self.may_inherit || self.own.normalize.is_some() => {
                Ok(self.effective.compatibility().name())
            }
            CompatibilityLevel::Unspecified => {
                let applied = self.effective.compatibility().name();
                Err(RestError::NoSubjectLevel.error(self.inherits("compatibility level", applied)))
            }
            own => Ok(own.name()),
        }
    }

    fn mode(&self) -> Result<&'static str, HttpError> {
        let applied = self.effective.mode().name();
        match self.own.mode() {
            SchemaMode::Unspecified if self.may_inherit => Ok(applied),
            SchemaMode::Unspecified => {
                Err(RestError::NoSubjectMode.error(self.inherits("mode", applied)))
            }
            own => Ok(own.name()),
        }
    }

    fn inherits(&self, setting: &str, applied: &str) -> String {
        let subject = excerpt(&self.subject);
        format!("subject '{subject}' has no {setting} of its own; the registry's is {applied}")
    }
}

pub(super) async fn config(call: Call) -> Result<Json<ConfigView>, HttpError> {
    let settings = Settings::get(&call).await?;
    let inherited = settings.effective.normalize.filter(|is_on| *is_on && settings.may_inherit);
    Ok(Json(ConfigView {
        compatibility_level: Some(settings.level()?),
        normalize: settings.own.normalize.or(inherited),
        ..ConfigView::default()
    }))
}

pub(super) async fn set_config(
    call: Call,
    request: Request,
) -> Result<Json<ConfigView>, HttpError> {
    let text = call.text(request).await?;
    reject_unsupported(parse_object(text.as_bytes())?)?;
    let body: ConfigBody = parse_object(text.as_bytes())?;
    let level = match body.compatibility.or(body.compatibility_level) {
        None if body.normalize.is_some() => None,
        name => Some(parse_level(&name.unwrap_or_default())?),
    };
    let change = v1::SchemaServiceUpdateSettingsRequest {
        compatibility: level.map(i32::from),
        normalize: body.normalize,
        ..Default::default()
    };
    Settings::update(&call, change).await?;
    Ok(Json(ConfigView {
        compatibility: level.map(CompatibilityLevel::name),
        normalize: body.normalize,
        ..ConfigView::default()
    }))
}

/// Rejects a setting that would have no effect, such as `alias` or `defaultRuleSet`.
fn reject_unsupported(fields: BTreeMap<String, Unsupported>) -> Result<(), HttpError> {
    let mut set = fields.iter().filter(|(_, value)| value.is_set).map(|(name, _)| name.as_str());
    let Some(name) = set.find(|name| !CONFIG_FIELDS.contains(name)) else { return Ok(()) };
    let why = format!(
        "this registry does not support the setting '{}': set only 'compatibility' and 'normalize'",
        excerpt(name)
    );
    Err(SchemaErrorKind::NotPermitted.error(why).into())
}

fn parse_level(name: &str) -> Result<CompatibilityLevel, HttpError> {
    CompatibilityLevel::from_name(name).ok_or_else(|| {
        RestError::InvalidLevel.error(format!(
            "invalid compatibility level '{}': set 'compatibility' to {COMPATIBILITY_VALUES}",
            excerpt(name)
        ))
    })
}

/// Returns the removed level under both of its names, because clients differ in which they read.
pub(super) async fn delete_config(call: Call) -> Result<Json<ConfigView>, HttpError> {
    let compatibility = Some(CompatibilityLevel::Unspecified.into());
    let change = v1::SchemaServiceUpdateSettingsRequest { compatibility, ..Default::default() };
    let settings = Settings::update(&call, change).await?;
    let level = Some(settings.level()?);
    let normalize = settings.own.normalize;
    Ok(Json(ConfigView { compatibility: level, compatibility_level: level, normalize }))
}

pub(super) async fn mode(call: Call) -> Result<Json<Value>, HttpError> {
    Ok(Json(json!({"mode": Settings::get(&call).await?.mode()?})))
}

pub(super) async fn set_mode(call: Call, request: Request) -> Result<Json<Value>, HttpError> {
    let name = call.json::<ModeBody>(request).await?.mode.unwrap_or_default();
    let mode = SchemaMode::from_name(&name).ok_or_else(|| {
        RestError::InvalidMode.error(format!(
            "invalid mode '{}': set 'mode' to READWRITE, READONLY or IMPORT",
            excerpt(&name)
        ))
    })?;
    let change = v1::SchemaServiceUpdateSettingsRequest {
        mode: Some(mode.into()),
        force: call.flag("force")?,
        ..Default::default()
    };
    Settings::update(&call, change).await?;
    Ok(Json(json!({"mode": mode.name()})))
}

/// Returns the removed mode.
pub(super) async fn delete_mode(call: Call) -> Result<Json<Value>, HttpError> {
    let mode = Some(SchemaMode::Unspecified.into());
    let change = v1::SchemaServiceUpdateSettingsRequest { mode, ..Default::default() };
    let removed = Settings::update(&call, change).await?.mode()?;
    Ok(Json(json!({"mode": removed})))
}
