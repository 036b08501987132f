//! The form that changes a topic's retention, and the page that confirms what it deletes.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::{Html, IntoResponse, Response};
use highwater_proto::deletion::Deletion;
use highwater_proto::v1;
use maud::{Markup, html};

use super::Column::Text;
use super::text::{shell_quote, url_encode};
use super::{PageResult, command, field, head, redirect, table};
use crate::service::topic_config;
use crate::service::{TopicUpdate, UpdatePlan};
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

/// The form's fields, with the configuration keys that they set.
const FIELDS: [(&str, &str); 3] =
    [("retention", "retention.ms"), ("size", "retention.bytes"), ("policy", "cleanup.policy")];
/// The form field that holds the effect that the user has confirmed.
const CONFIRMED: &str = "confirmed";

/// Reads the retention fields of a form as configuration. Empty fields are left out.
///
/// Limits need a unit: a user who types `30` means days, not milliseconds.
pub(super) fn settings(fields: &Parameters) -> Result<BTreeMap<String, String>, HttpError> {
    for (name, example) in [("retention", "12h or 30d"), ("size", "500MiB or 10GiB")] {
        let has_unit = |value: &str| value.ends_with(char::is_alphabetic);
        if fields.non_empty(name).is_some_and(|value| value != "-1" && !has_unit(value)) {
            let why = format!("needs a unit, as in {example}; -1 means no limit");
            return Err(HttpError::invalid(name, why));
        }
    }
    let setting =
        |(name, key): (&str, &str)| Some((key.to_owned(), fields.non_empty(name)?.to_owned()));
    Ok(FIELDS.into_iter().filter_map(setting).collect())
}

pub(super) fn form(topic: &str, config: &BTreeMap<String, String>) -> Markup {
    let policy = topic_config::complete(config).remove("cleanup.policy");
    let current =
        policy.filter(|it| !it.is_empty()).map(|it| format!(" ({it})")).unwrap_or_default();
    html! {
        h3 { "Change retention" }
        form method="get" action={ "/topics/" (url_encode(topic)) "/retention" } {
            (field(
                "Keep events for",
                html! { input name="retention" autocomplete="off"; },
                "With a unit, such as 12h or 30d; -1 for no limit. Leave empty to keep the current value.",
            ))
            (field(
                "Size of each partition",
                html! { input name="size" autocomplete="off"; },
                "With a unit, such as 10GiB; -1 for no limit. Leave empty to keep the current value.",
            ))
            label { "Cleanup policy"
                select name="policy" {
                    option value="" selected { "Keep the current policy" (current) }
                    option value="delete" { "delete: these limits apply" }
                    option value="compact" { "compact: keeps the last event of each key; these limits do not apply" }
                    option value="compact,delete" { "compact,delete: keeps the last event of each key within these limits" }
                }
            }
            button { "Preview the change" }
        }
    }
}

/// A validated change and its effect.
struct Plan<'a> {
    update: TopicUpdate<'a>,
    topic: &'a str,
    /// The values as the user typed them.
    set: BTreeMap<String, String>,
    /// Empty if the user may not see the configuration.
    current: BTreeMap<String, String>,
    planned: BTreeMap<String, String>,
    deletion: Deletion,
}

impl<'a> Plan<'a> {
    async fn new(
        web: &'a Web,
        caller: &'a Caller,
        topic: &'a str,
        fields: &Parameters,
    ) -> Result<Self, HttpError> {
        let set = settings(fields)?;
        let name = topic.to_owned();
        let request =
            v1::TopicServiceUpdateRequest { name, set: set.clone(), ..Default::default() };
        let update = web.service.begin_topic_update(&caller.principal, request).await?;
        if set.is_empty() {
            return Err(HttpError::invalid(
                "retention",
                "enter a time or a size, or choose a policy",
            ));
        }
        let UpdatePlan { current, planned, deletion } = update.plan().await?;
        let current = current.map(|it| topic_config::complete(&it.config)).unwrap_or_default();
        Ok(Self { update, topic, set, current, planned: planned.config, deletion })
    }

    /// Returns the effect that the user confirms: `delete` or `keep`. It omits the number of
    /// records, which grows while the topic is written.
    fn effect(&self) -> &'static str {
        if self.deletion.is_destructive() { "delete" } else { "keep" }
    }

    fn page(&self, web: &Web, caller: &Caller) -> Html<String> {
        let (topic, set) = (self.topic, &self.set);
        let path = format!("/topics/{}", url_encode(topic));
        let is_destructive = self.deletion.is_destructive();
        let summary = self.deletion.summary().unwrap_or_else(|| "deletes no records".to_owned());
        let options: Vec<String> = set
            .iter()
            .map(|(key, value)| format!("-c {}", shell_quote(&format!("{key}={value}"))))
            .collect();
        let main = html! {
            p.crumbs { a href=(path) { (topic) } }
            h1 { "Change the retention of " (topic) "?" }
            p.notice .bad[is_destructive] role="status" {
                "This change " strong { (summary) } "."
                @if is_destructive { " Deleted records cannot be recovered." }
            }
            (table("Changes", html! {
                table {
                    (head(&[Text("Setting"), Text("From"), Text("To")]))
                    tbody {
                        @for (key, typed) in set {
                            @let value = self.planned.get(key).unwrap_or(typed);
                            tr {
                                th scope="row" { code { (key) } }
                                td { (self.current.get(key).map_or("", String::as_str)) }
                                td { (value) @if value != typed { " (" (typed) ")" } }
                            }
                        }
                    }
                }
            }))
            @if !web.is_read_only() {
                form method="post" action={ (path) "/retention" } {
                    @for (name, key) in FIELDS {
                        @if let Some(value) = set.get(key) { input type="hidden" name=(name) value=(value); }
                    }
                    input type="hidden" name=(CONFIRMED) value=(self.effect());
                    div.actions {
                        button { @if is_destructive { "Change and delete records" } @else { "Change retention" } }
                        a.button href=(path) { "Cancel" }
                    }
                }
                (command(&format!("broker-cli topic alter {} {}", shell_quote(topic), options.join(" "))))
            }
        };
        web.page(caller, "/topics", &format!("Retention of {topic}"), main)
    }
}

pub(super) async fn preview(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> PageResult {
    let query = request.uri().query().unwrap_or_default();
    let fields = Parameters::read(query.as_bytes(), &FIELDS.map(|(name, _)| name))?;
    Ok(Plan::new(&web, &caller, &topic, &fields).await?.page(&web, &caller))
}

pub(super) async fn change(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let body = web.read_body(request.into_body()).await?;
    let fields = Parameters::read(&body.bytes, &["retention", "size", "policy", CONFIRMED])?;
    let plan = Plan::new(&web, &caller, &topic, &fields).await?;
    // Ask again unless the user confirmed this effect. The request may have bypassed the preview,
    // or the change may have been harmless when it was previewed.
    if plan.deletion.is_destructive() && fields.non_empty(CONFIRMED) != Some(plan.effect()) {
        return Ok(plan.page(&web, &caller).into_response());
    }
    plan.update.apply().await?;
    Ok(redirect(&format!("/topics/{}#configuration", url_encode(&topic))))
}
