//! Resets a consumer group's offsets and deletes a group, each after a preview.
//!
//! The coordinator rejects both while the group has members.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use highwater_wire::shell;
use highwater_wire::v1;
use maud::{Html, html};

use super::list;
use crate::error::Reason;
use crate::service::{Action, GroupReport};
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::Column::{Number, Text};
use crate::web::console::cluster::findings;
use crate::web::console::ui::arguments::{OFFSETS, check_topic_id, format_offsets, read_offsets};
use crate::web::console::ui::form::{Confirmation, Form, confirm};
use crate::web::console::ui::form::{SHOWN, is_outdated, shown};
use crate::web::console::ui::text::{count, number, number_if_known, rfc3339};
use crate::web::console::ui::typed_time;
use crate::web::console::{PageResult, command, head, redirect, table};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::positions;

const RESET_FIELDS: [&str; 5] = ["topic", "to", "zone", "topic_id", OFFSETS];

/// Renders the changes that the caller may make to a group.
pub(in crate::web) fn sections(web: &Web, caller: &Caller, report: &GroupReport) -> Html {
    let group = &report.group;
    let topics: BTreeSet<&str> = report.partitions.iter().map(|it| it.topic.as_str()).collect();
    html! {
        @if web.may(caller, Action::ResetGroup(group)) && !topics.is_empty() {
            section id="reset" {
                h2 { "Reset offsets" }
                p { "Make the group reprocess or skip events. Stop its members first. You will see a preview." }
                (reset_form(&Form::default(), group, &topics))
            }
        }
        @if web.may(caller, Action::DeleteGroup(group)) {
            section id="delete" {
                h2 { "Delete this group" }
                p { "Its committed offsets will be lost. You will see them first." }
                a.button href={ (list::path(group)) "/delete" } { "Delete group…" }
            }
        }
    }
}

fn reset_form(form: &Form<'_>, group: &str, topics: &BTreeSet<&str>) -> Html {
    let options: Vec<(&str, &str)> = topics.iter().map(|topic| (*topic, *topic)).collect();
    let hint = "start, end, an offset, or a time such as 2026-01-31 12:00 or -15m";
    html! {
        form method="get" action={ (list::path(group)) "/reset" } {
            (form.select("topic", "Topic", &options))
            (form.text("to", "To").time().value("start").required().hint(hint))
            (form.alert())
            button { "Preview the reset" }
        }
        (command(&shell::command("broker-cli group reset-offsets", group, " --to start")))
    }
}

fn required<'a>(fields: &'a Parameters, name: &str) -> Result<&'a str, HttpError> {
    fields.non_empty(name).ok_or_else(|| HttpError::invalid(name, "is required"))
}

/// Returns the field `to` as the CLI takes it. A time becomes absolute, and is given in UTC.
fn target(web: &Web, fields: &Parameters) -> Result<String, HttpError> {
    let to = required(fields, "to")?;
    if matches!(to, "start" | "end") || to.parse::<i64>().is_ok() {
        return Ok(to.to_owned());
    }
    Ok(format!("@{}", rfc3339(typed_time::read(fields, "to", web.service.clock.wall_ms())?)))
}

/// Resets a group's offsets as `fields` specify, or only computes them. Returns the new offsets.
async fn run_reset(
    web: &Web,
    caller: &Caller,
    group: &str,
    fields: &Parameters,
    dry_run: bool,
) -> Result<Vec<v1::CommittedOffset>, HttpError> {
    let (topic, to) = (required(fields, "topic")?, target(web, fields)?);
    let position = positions::parse_position("to", &to, web.service.clock.wall_ms())?;
    let position = position
        .ok_or_else(|| HttpError::invalid("to", "must be start, end, an offset or @TIME"))?;
    let request = v1::ResetOffsetsRequest {
        group: group.to_owned(),
        topic: topic.to_owned(),
        to: Some(position),
        dry_run,
        partitions: Vec::new(),
    };
    match web.service.offsets().reset_anywhere(&caller.principal, request).await {
        Ok(reset) => Ok(reset.offsets),
        Err(error) if error.reason() == Reason::OffsetOutOfRange => {
            Err(HttpError::invalid("to", error.to_string()))
        }
        Err(error) => Err(error.into()),
    }
}

/// Shows the reset form again with its input and `error`, if the user can correct that.
async fn reject_reset(
    web: &Web,
    caller: &Caller,
    group: &str,
    fields: &Parameters,
    error: HttpError,
) -> Result<Response, HttpError> {
    if ![StatusCode::BAD_REQUEST, StatusCode::NOT_FOUND, StatusCode::CONFLICT]
        .contains(&error.status())
    {
        return Err(error);
    }
    // Without the report, the form offers only the topic that was submitted.
    let report = web.service.groups().report(&caller.principal, group).await.ok();
    let known = report.iter().flat_map(|report| &report.partitions).map(|it| it.topic.as_str());
    let topics: BTreeSet<&str> = known.chain(fields.non_empty("topic")).collect();
    let form = Form::submitted(fields, Some(&error));
    let main = html! {
        (crumbs(group))
        h1 { "Reset offsets" }
        (reset_form(&form, group, &topics))
    };
    Ok(form.respond(web.page(caller, "/groups", &format!("Reset {group}"), main)))
}

pub(in crate::web) async fn preview_reset(
    State(web): State<Arc<Web>>,
    PathParams(group): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let report = web.service.groups().report(&caller.principal, &group).await?;
    let query = request.uri().query().unwrap_or_default();
    let fields = Parameters::read(query.as_bytes(), &RESET_FIELDS)?;
    let dry_run = true;
    let offsets = match run_reset(&web, &caller, &group, &fields, dry_run).await {
        Ok(offsets) => offsets,
        Err(error) => return reject_reset(&web, &caller, &group, &fields, error).await,
    };
    let (topic, to) = (required(&fields, "topic")?, &*target(&web, &fields)?);
    let of_topic = report.partitions.iter().filter(|it| it.topic == topic);
    let before: HashMap<u32, i64> =
        of_topic.filter_map(|it| Some((it.partition, it.committed_offset?))).collect();
    let moves = offsets.iter().filter_map(|it| Some(it.offset - before.get(&it.partition)?));
    let skipped: i64 = moves.clone().filter(|ahead| *ahead > 0).sum();
    let reprocessed: i64 = -moves.filter(|ahead| *ahead < 0).sum::<i64>();
    let path = list::path(&group);
    let action = format!("{path}/reset");
    let topic_id = offsets.first().map_or("", |it| &it.topic_id);
    let targets = format_offsets(offsets.iter().map(|it| (it.partition, it.offset)));
    let question = Confirmation {
        effect: html! {
            p {
                "The group will skip " strong { (count(skipped, "event")) } " and reprocess "
                strong { (count(reprocessed, "event")) }
                @if before.len() < offsets.len() { " in the partitions that have a committed offset" }
                "."
            }
        },
        is_destructive: skipped > 0,
        action: &action,
        fields: &[("topic", topic), ("to", to), ("topic_id", topic_id), (OFFSETS, &targets)],
        button: "Reset offsets",
        cancel: &path,
    };
    let main = html! {
        (crumbs(&group))
        h1 { "Reset " (group) " to " (to) "?" }
        p { "Nothing has changed yet. The reset would have this effect:" }
        (table("Changes", changes(&offsets, &before)))
        @if web.may(&caller, Action::ResetGroup(&group)) {
            div.question { (confirm(&question)) }
            (command(&shell::command(
                "broker-cli group reset-offsets",
                &group,
                &format!(" {} {} --execute", shell::option("--topic", topic), shell::option("--to", to))
            )))
        }
    };
    Ok(web.page(&caller, "/groups", &format!("Reset {group}"), main).into_response())
}

fn changes(offsets: &[v1::CommittedOffset], before: &HashMap<u32, i64>) -> Html {
    html! {
        table.stack {
            (head(&[Text("Topic"), Number("Partition"), Number("From"), Number("To"), Text("Effect")]))
            tbody {
                @for it in offsets {
                    @let from = before.get(&it.partition).copied();
                    tr {
                        th scope="row" { (it.topic) }
                        td.number data-label="Partition" { (it.partition) }
                        td.number data-label="From" { (from.map_or_else(|| "-".to_owned(), number)) }
                        td.number data-label="To" { (number(it.offset)) }
                        td data-label="Effect" { (describe_effect(from, it.offset)) }
                    }
                }
            }
        }
    }
}

fn describe_effect(from: Option<i64>, to: i64) -> String {
    match from.map(|from| to - from) {
        Some(0) => "nothing changes".to_owned(),
        Some(ahead) if ahead > 0 => format!("{} skipped", count(ahead, "event")),
        Some(back) => format!("{} reprocessed", count(-back, "event")),
        None => "starts at this offset".to_owned(),
    }
}

pub(in crate::web) async fn reset(
    State(web): State<Arc<Web>>,
    PathParams(group): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let fields = web.read_form(request, &RESET_FIELDS).await?;
    match apply_reset(&web, &caller, &group, &fields).await {
        Ok(()) => Ok(redirect(&format!("{}?done=moved", list::path(&group)))),
        Err(error) => reject_reset(&web, &caller, &group, &fields, error).await,
    }
}

/// Moves the group to the offsets of the preview, so that it skips no event published since then.
async fn apply_reset(
    web: &Web,
    caller: &Caller,
    group: &str,
    fields: &Parameters,
) -> Result<(), HttpError> {
    let topic = required(fields, "topic")?;
    if let Some(topic_id) = fields.non_empty("topic_id") {
        check_topic_id(
            topic_id,
            &web.service.partitions().topic_for(&caller.principal, topic)?.id,
        )?;
    }
    // Retention may have moved the start past the offsets of the preview.
    if fields.text(OFFSETS).is_none() || fields.non_empty("to") == Some("start") {
        let dry_run = false;
        return run_reset(web, caller, group, fields, dry_run).await.map(drop);
    }
    let mut by_offset: BTreeMap<i64, Vec<u32>> = BTreeMap::new();
    for (partition, offset) in read_offsets(fields)? {
        by_offset.entry(offset).or_default().push(partition);
    }
    for (offset, partitions) in by_offset {
        let (group, topic, to) =
            (group.to_owned(), topic.to_owned(), Some(positions::offset(offset)));
        let request = v1::ResetOffsetsRequest { group, topic, to, dry_run: false, partitions };
        web.service.offsets().reset_anywhere(&caller.principal, request).await?;
    }
    Ok(())
}

pub(in crate::web) async fn preview_deletion(
    State(web): State<Arc<Web>>,
    PathParams(group): PathParams<String>,
    caller: Caller,
    _: Request,
) -> PageResult {
    let report = web.service.groups().report(&caller.principal, &group).await?;
    let committed = || report.partitions.iter().filter(|it| it.committed_offset.is_some());
    let members = i64::try_from(report.members.len()).unwrap_or(i64::MAX);
    let path = list::path(&group);
    let action = format!("{path}/delete");
    let change = v1::preview_loss_request::Change::DeleteGroup(group.clone());
    let preview = web.service.inspection().preview_loss(&caller.principal, change).await?;
    let question = Confirmation {
        effect: html! {
            (findings::losses(&preview))
            p {
                "The events stay. A consumer that joins it again starts "
                "where its own settings specify, and may skip or reprocess events."
            }
        },
        is_destructive: true,
        action: &action,
        fields: &[(SHOWN, &shown(&preview))],
        button: "Delete group",
        cancel: &path,
    };
    let offsets = html! {
        table.stack {
            (head(&[Text("Topic"), Number("Partition"), Number("Committed offset"), Number("Events behind")]))
            tbody {
                @for it in committed() {
                    tr {
                        th scope="row" { (it.topic) }
                        td.number data-label="Partition" { (it.partition) }
                        td.number data-label="Committed" { (number_if_known(it.committed_offset)) }
                        td.number data-label="Events behind" { (number_if_known(it.lag)) }
                    }
                }
            }
        }
    };
    let main = html! {
        (crumbs(&group))
        h1 { "Delete " (group) "?" }
        @if committed().next().is_some() {
            p { "These committed offsets would be lost:" }
            (table("Committed offsets", offsets))
        }
        div.question {
            @if members > 0 {
                p.notice.busy role="status" {
                    "A group with members cannot be deleted. Stop its " (count(members, "member")) " first."
                }
            } @else if web.may(&caller, Action::DeleteGroup(&group)) {
                (confirm(&question))
                (command(&shell::command("broker-cli group delete", &group, "")))
            } @else {
                p.notice role="status" { "You may not delete this group here." }
            }
        }
    };
    Ok(web.page(&caller, "/groups", &format!("Delete {group}"), main))
}

pub(in crate::web) async fn delete(
    State(web): State<Arc<Web>>,
    PathParams(group): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let body = web.read_body(request.into_body()).await?;
    let fields = Parameters::read(&body.bytes, &[SHOWN])?;
    let change = v1::preview_loss_request::Change::DeleteGroup(group.clone());
    if is_outdated(
        &fields,
        &web.service.inspection().preview_loss(&caller.principal, change).await?,
    ) {
        return Ok(redirect(&format!("{}/delete", list::path(&group))));
    }
    web.service.groups().delete_anywhere(&caller.principal, &group).await?;
    Ok(redirect("/groups?done=deleted"))
}

fn crumbs(group: &str) -> Html {
    html! {
        p.crumbs { a href="/groups" { "Consumer groups" } " / " a href=(list::path(group)) { (group) } }
    }
}
