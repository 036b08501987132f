//! A topic's settings in human units, and the confirmation of a change that deletes events.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use highwater_wire::quantity::Quantity;
use highwater_wire::shell;
use highwater_wire::v1;
use maud::{Html, html};

use super::topic::{Tab, TopicPage};
use crate::error::Argument;
use crate::service::topic_config::{self, TOPIC_KEYS, TopicKey, ValueKind};
use crate::service::{Action, UpdatePlan};
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::Column::Text;
use crate::web::console::cluster::findings;
use crate::web::console::ui::arguments::check_topic_id;
use crate::web::console::ui::form::{CONFIRMED, Confirmation, Form, INITIAL, confirm};
use crate::web::console::ui::form::{SHOWN, is_outdated, shown};
use crate::web::console::ui::paths;
use crate::web::console::ui::units::{self, UNLIMITED};
use crate::web::console::{command, done, head, redirect, table};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

/// A heading of the form, with its keys and their labels.
type Section = (&'static str, Vec<(&'static str, &'static str)>);

/// The section for a node that has an object store. A mirrored topic has only this one.
const TIERING: &[(&str, &str)] = &[
    ("remote.storage.enable", "Move old events to the store"),
    ("local.retention.ms", "Keep on disk for"),
    ("local.retention.bytes", "Size on disk of each partition"),
    ("remote.log.copy.disable", "Pause uploads"),
    ("remote.log.delete.on.disable", "Delete remote events when turned off"),
];
pub(in crate::web) const POLICIES: [(&str, &str); 3] = [
    ("delete", "are deleted"),
    ("compact", "are compacted by key"),
    ("compact,delete", "are compacted and deleted"),
];
/// The short field names that `/topics` and `/topics/{topic}/retention` accept, and their keys.
pub(in crate::web) const SHORT_NAMES: [(&str, &str); 3] =
    [("retention", "retention.ms"), ("size", "retention.bytes"), ("policy", "cleanup.policy")];
/// The field in which a confirmation identifies its topic.
const TOPIC_ID: &str = "topic_id";

/// Formats a stored value for people.
fn display(key: &str, stored: &str) -> String {
    match (Quantity::of(key), stored.parse::<i64>()) {
        (Quantity::Count, _) | (_, Err(_)) => stored.to_owned(),
        (_, Ok(-2)) if key.starts_with("local.retention.") => key.replacen("local.", "same as ", 1),
        (_, Ok(..0 | i64::MAX)) => UNLIMITED.to_owned(),
        (quantity, Ok(value)) => units::format(quantity, value.unsigned_abs()),
    }
}

/// Converts what the user typed for `key` into `field` to the stored form.
pub(in crate::web) fn stored(key: &str, field: &str, typed: &str) -> Result<String, HttpError> {
    let is_retention = key.trim_start_matches("local.").starts_with("retention.");
    match Quantity::of(key) {
        Quantity::Count => Ok(typed.to_owned()),
        // Kafka spells "no limit" differently for retention than for all other keys.
        _ if units::is_unlimited(typed) && is_retention => Ok("-1".to_owned()),
        _ if units::is_unlimited(typed) => Ok(i64::MAX.to_string()),
        quantity => match units::parse(quantity, typed) {
            Ok(value) => Ok(value.to_string()),
            Err(why) => Err(HttpError::invalid(field, why)),
        },
    }
}

/// Summarizes how long events are kept, or returns `None` if the configuration is hidden.
pub(in crate::web) fn retention_summary(config: &BTreeMap<String, String>) -> Option<String> {
    let policy = config.get("cleanup.policy")?;
    let limits =
        ["retention.ms", "retention.bytes"].into_iter().filter(|_| policy.contains("delete"));
    let limits =
        limits.filter_map(|key| Some(display(key, config.get(key)?))).filter(|it| it != UNLIMITED);
    let parts =
        policy.contains("compact").then(|| "compacted".to_owned()).into_iter().chain(limits);
    Some(parts.reduce(|all, part| format!("{all}, {part}")).unwrap_or_else(|| UNLIMITED.to_owned()))
}

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let notices = [("saved", "The settings were saved."), ("nothing", "No setting was changed.")];
    let notice = done(request.uri(), &notices)?;
    let page = TopicPage::load(&web, &caller, &topic).await?;
    Ok(render(&page, notice, &Form::default()))
}

fn render(page: &TopicPage<'_>, notice: Html, form: &Form<'_>) -> Response {
    let (topic, set) = (page.name(), &page.view.config);
    let sections =
        TOPIC_KEYS.chunk_by(|a, b| a.section == b.section).filter(|_| page.mirror.is_none());
    let sections =
        sections.map(|keys| (keys[0].section, keys.iter().map(|it| (it.name, it.label)).collect()));
    let has_store = page.web.service.config.remote.is_configured();
    let tiering = has_store.then(|| ("Tiered storage", TIERING.to_vec()));
    let sections: Vec<Section> = sections.chain(tiering).collect();
    let mut others = if page.mirror.is_none() { set.clone() } else { topic_config::complete(set) };
    others.retain(|name, _| keys_of(&sections).all(|key| key != name));
    let content = html! {
        (notice)
        @if page.described.config.is_empty() {
            p.notice { "A deny rule for DESCRIBE_CONFIGS hides this topic's configuration from you." }
        } @else if page.may(Action::ConfigureTopic) && !sections.is_empty() {
            (settings_form(topic, &sections, set, form))
            @if !others.is_empty() {
                h2 { "Other settings" }
                (settings_table(others.iter()))
            }
        } @else {
            (settings_table(topic_config::complete(set).iter()))
        }
        (form.alert())
        @if page.may(Action::DeleteTopic) {
            h2 { "Delete this topic" }
            a.button.danger href=(paths::topic(topic, "/delete")) { "Delete topic…" }
        }
    };
    form.respond(page.render(Tab::SETTINGS, content))
}

fn settings_table<'a>(settings: impl Iterator<Item = (&'a String, &'a String)>) -> Html {
    table(
        "Settings",
        html! { table {
            (head(&[Text("Setting"), Text("Value")]))
            tbody { @for (key, value) in settings {
                tr { th scope="row" { code { (key) } } td { (display(key, value)) } }
            } }
        } },
    )
}

fn keys_of(sections: &[Section]) -> impl Iterator<Item = &'static str> {
    sections.iter().flat_map(|(_, labels)| labels).map(|(key, _)| *key)
}

fn settings_form(
    topic: &str,
    sections: &[Section],
    set: &BTreeMap<String, String>,
    form: &Form<'_>,
) -> Html {
    // A browser does not distinguish an empty value from a missing one.
    let value = |key: &str| match set.get(key).map(String::as_str) {
        Some("") => "[]".to_owned(),
        stored => stored.map(|stored| display(key, stored)).unwrap_or_default(),
    };
    html! {
        form.settings method="post" action=(Tab::SETTINGS.path(topic)) {
            p.none { "Write durations and sizes with a unit, such as 12h, 30d or 10GiB, or write 'unlimited'. An empty field has the default value." }
            @for (heading, labels) in sections {
                fieldset.card {
                    legend { (heading) }
                    @for (name, label) in labels {
                        @if let Some(key) = FormKey::find(name) {
                            (setting_field(form, &key, label, &value(name)))
                        }
                    }
                }
            }
            (form.initial(keys_of(sections).map(|key| (key, value(key)))))
            (form.alert())
            button { "Save settings" }
        }
    }
}

/// What the form shows about a key.
struct FormKey {
    name: &'static str,
    default_value: String,
    description: &'static str,
    /// Empty if the value is typed.
    words: &'static [&'static str],
}

impl FormKey {
    fn find(name: &'static str) -> Option<Self> {
        if let Some(key) = TOPIC_KEYS.iter().find(|key| key.name == name) {
            let TopicKey { default_value, description, .. } = *key;
            let default_value = default_value.to_owned();
            return Some(Self { name, default_value, description, words: key.words() });
        }
        let defaults = topic_config::settings(&BTreeMap::new(), 1);
        let key = defaults.into_iter().find(|key| key.name == name)?;
        let words: &[&str] = if key.kind == ValueKind::Boolean { &["false", "true"] } else { &[] };
        Some(Self { name, default_value: key.value, description: key.description, words })
    }
}

fn setting_field(form: &Form<'_>, key: &FormKey, label: &str, value: &str) -> Html {
    let mut choices: Vec<(&str, &str)> = match key.name {
        "cleanup.policy" => POLICIES.into(),
        _ => key.words.iter().map(|word| (*word, *word)).collect(),
    };
    let default = choices.iter().find(|(it, _)| *it == key.default_value).map(|(_, label)| *label);
    let default = format!(
        "{} (default)",
        default.map_or_else(|| display(key.name, &key.default_value), str::to_owned)
    );
    let field = if choices.is_empty() {
        form.text(key.name, label).placeholder(&default)
    } else {
        // The default appears once, and so does a value that has another spelling.
        choices.retain(|(it, _)| *it != key.default_value || *it == value);
        choices.insert(0, ("", &default));
        if choices.iter().all(|(it, _)| *it != value) {
            choices.push((value, value));
        }
        form.select(key.name, label, &choices)
    };
    let (hint, argument) =
        (format!("{}: {}", key.name, key.description), Argument::TopicConfig.with_value(key.name));
    html! { (field.value(value).hint(&hint).argument(&argument)) }
}

/// What the user typed, by key. An empty value restores the default.
type Edits = BTreeMap<&'static str, String>;

pub(in crate::web) async fn save(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let keys = || TOPIC_KEYS.iter().map(|key| key.name).chain(TIERING.iter().map(|it| it.0));
    let known: Vec<&str> = keys().chain([INITIAL, CONFIRMED, SHOWN, TOPIC_ID]).collect();
    let fields = web.read_form(request, &known).await?;
    let initial = Parameters::read(fields.text(INITIAL).unwrap_or_default().as_bytes(), &known)?;
    let edit = |key| {
        let typed = fields.text(key)?.trim();
        (initial.text(key) != Some(typed)).then(|| (key, typed.to_owned()))
    };
    let edits: Edits = keys().filter_map(edit).collect();
    if edits.is_empty() {
        return Ok(redirect(&format!("{}?done=nothing", Tab::SETTINGS.path(&topic))));
    }
    let error = match change(&web, &caller, &topic, &edits, Step::from(&fields)).await {
        Ok(response) => return Ok(response),
        Err(error) => error,
    };
    let page = TopicPage::load(&web, &caller, &topic).await?;
    Ok(render(&page, html! {}, &Form::submitted(&fields, Some(&error))))
}

/// How far a request may take a change.
#[derive(Clone, Copy)]
enum Step<'a> {
    Preview,
    ApplyIfHarmless,
    /// The user has agreed to delete records, in the form with these fields.
    Apply(&'a Parameters),
}

impl<'a> From<&'a Parameters> for Step<'a> {
    /// A change that was harmless when it was confirmed may delete events by now.
    fn from(fields: &'a Parameters) -> Self {
        match fields.non_empty(CONFIRMED) {
            Some("delete") => Self::Apply(fields),
            _ => Self::ApplyIfHarmless,
        }
    }
}

async fn change(
    web: &Web,
    caller: &Caller,
    topic: &str,
    edits: &Edits,
    step: Step<'_>,
) -> Result<Response, HttpError> {
    let mut request =
        v1::TopicServiceUpdateRequest { name: topic.to_owned(), ..Default::default() };
    for (key, typed) in edits {
        match typed.as_str() {
            "" => request.unset.push((*key).to_owned()),
            typed => _ = request.set.insert((*key).to_owned(), stored(key, key, typed)?),
        }
    }
    let set = request
        .set
        .iter()
        .map(|(key, value)| format!(" -c {}", shell::quote(&format!("{key}={value}"))));
    let options: String =
        set.chain(request.unset.iter().map(|key| format!(" --unset {key}"))).collect();
    let update = web.service.topics().begin_update(&caller.principal, request).await?;
    let plan = update.plan().await?;
    let UpdatePlan { current, planned, deletion, .. } = &plan;
    let (tab, is_destructive) = (Tab::SETTINGS.path(topic), deletion.is_destructive());
    let preview = web.service.inspection().preview_update(&caller.principal, &plan).await?;
    let may_apply = match step {
        Step::Preview => false,
        Step::ApplyIfHarmless => !is_destructive,
        Step::Apply(fields) => {
            check_topic_id(fields.non_empty(TOPIC_ID).unwrap_or(&planned.id), &planned.id)?;
            !is_outdated(fields, &preview)
        }
    };
    if may_apply {
        update.apply().await?;
        return Ok(redirect(&format!("{tab}?done=saved")));
    }
    let shown = shown(&preview);
    let before = current.as_ref().map(|it| topic_config::complete(&it.config)).unwrap_or_default();
    let after = topic_config::complete(&planned.config);
    let confirmed = (CONFIRMED, if is_destructive { "delete" } else { "keep" });
    let fields: Vec<_> = edits
        .iter()
        .map(|(key, typed)| (*key, typed.as_str()))
        .chain([confirmed, (SHOWN, &shown), (TOPIC_ID, &planned.id)])
        .collect();
    let content = html! {
        (table("Changes", html! { table {
            (head(&[Text("Setting"), Text("From"), Text("To")]))
            tbody { @for key in edits.keys() { tr {
                th scope="row" { code { (key) } }
                @for config in [&before, &after] { td { @if let Some(value) = config.get(*key) { (display(key, value)) } } }
            } } }
        } }))
        (confirm(&Confirmation {
            effect: findings::losses(&preview),
            is_destructive,
            action: &tab,
            fields: &fields,
            button: if is_destructive { "Save and delete records" } else { "Save settings" },
            cancel: &tab,
        }))
        (command(&shell::command("broker-cli topic alter", topic, &options)))
    };
    Ok(web
        .topic_task(caller, topic, &format!("Change the settings of {topic}?"), content)
        .into_response())
}

/// Serves the released route for retention alone: GET previews a change, and POST makes it.
pub(in crate::web) async fn change_retention(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let known: Vec<&str> =
        SHORT_NAMES.iter().map(|(name, _)| *name).chain([CONFIRMED, SHOWN]).collect();
    let is_preview = request.method().is_safe();
    let fields = match is_preview {
        true => Parameters::read(request.uri().query().unwrap_or_default().as_bytes(), &known)?,
        false => web.read_form(request, &known).await?,
    };
    let step = if is_preview { Step::Preview } else { Step::from(&fields) };
    let edit = |(name, key): (&str, &'static str)| Some((key, fields.non_empty(name)?.to_owned()));
    let edits: Edits = SHORT_NAMES.into_iter().filter_map(edit).collect();
    if edits.is_empty() {
        return Err(HttpError::invalid("retention", "enter a time or a size, or choose a policy"));
    }
    change(&web, &caller, &topic, &edits, step).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn form_reads_back_each_default() {
        for TopicKey { name, default_value, .. } in TOPIC_KEYS {
            assert_eq!(stored(name, name, &display(name, default_value)).unwrap(), *default_value);
        }
    }
}
