//! The forms that return or dismiss a group's dead letters: select, confirm, and report the result.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::Uri;
use axum::response::Response;
use highwater_wire::v1::{self, DeadLetterAction};
use maud::{Html, html};

use super::dead_letters::{self, LetterState, Origin};
use crate::service::{Action, LetterCounts, Page, ReturnedLetters, offset_range, requeue_group_of};
use crate::web::caller::{Caller, PathParams};
use crate::web::console::Column::Text;
use crate::web::console::events::lookup;
use crate::web::console::ui::arguments::{parse_position, read_cursor};
use crate::web::console::ui::form::{Confirmation, confirm};
use crate::web::console::ui::paths;
use crate::web::console::ui::text::{count, excerpt, number};
use crate::web::console::{PageResult, head, redirect, table};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::{Web, positions};

/// The most letters that can be selected at once.
const SELECTED_MAX: usize = 200;
const REASON_CHARS: usize = 160;
/// The id of the form that the checkboxes belong to.
pub(super) const SELECTION_FORM: &str = "selected-letters";
pub(in crate::web) const DISMISSAL: &str =
    "A dismissed letter stops waiting, although no worker has handled it. It stays in its topic.";

fn path(topic: &str) -> String {
    paths::topic(topic, "/return")
}

/// Renders the checkbox that selects a letter.
pub(in crate::web) fn checkbox(partition: u32, offset: i64) -> Html {
    html! {
        input type="checkbox" form=(SELECTION_FORM) name="letter" value={ (partition) ":" (offset) }
            aria-label={ "Select " (partition) ":" (offset) };
    }
}

/// Renders the buttons above the list, unless the caller can return none of the letters on `page`.
pub(in crate::web) fn buttons(
    web: &Web,
    caller: &Caller,
    topic: &v1::Topic,
    counts: Option<LetterCounts>,
    page: &Page,
) -> Html {
    let origins: Vec<_> =
        page.records.iter().filter_map(|(_, it)| Origin::from_headers(&it.stored)).collect();
    let is_offered = match origins.is_empty() {
        true => !web.is_read_only(),
        false => origins.iter().any(|origin| origin.may_return(web, caller, &topic.name)),
    };
    let is_needed = !origins.is_empty() && counts.is_none_or(|it| it.waiting > 0);
    let may_return_all = web.may(caller, Action::CommitOffsets(&requeue_group_of(&topic.name)));
    html! {
        @if is_offered {
            // The live view shows the form once a letter arrives.
            form.letter-actions id=(SELECTION_FORM) method="get" action=(path(&topic.name)) hidden[!is_needed] {
                label.check hidden { input type="checkbox"; "Select this page" }
                button { "Redrive selected" }
                @if may_return_all {
                    button name="dismiss" value="true" { "Dismiss selected" }
                    a.button href={ (path(&topic.name)) "?all=true" } { "Redrive all waiting" }
                }
            }
        }
    }
}

/// Renders the link that returns one letter, after a confirmation.
pub(in crate::web) fn link(
    topic: &str,
    partition: u32,
    offset: i64,
    state: Option<LetterState>,
) -> Html {
    let is_returned = state == Some(LetterState::Returned);
    html! {
        a.button href={ (path(topic)) "?letter=" (partition) ":" (offset) @if is_returned { "&again=true" } } {
            @if is_returned { "Redrive again" } @else { "Redrive" }
        }
    }
}

/// Renders the result of a request from the redirect's `returned` parameter.
pub(in crate::web) fn report(parameter: &str) -> Html {
    let numbers: Option<Vec<i64>> =
        parameter.split('-').map(|it| it.parse::<u32>().ok().map(i64::from)).collect();
    let Some(&[returned, rejected, more, ref rest @ ..]) = numbers.as_deref() else {
        return html! {};
    };
    let [dismissed, expired] = <[i64; 2]>::try_from(rest).unwrap_or_default();
    html! {
        p.notice .good[rejected + more == 0] .busy[rejected + more != 0] role="status" {
            (count(returned, "event")) " redriven."
            @if dismissed > 0 { " " (count(dismissed, "letter")) " dismissed." }
            @if expired > 0 { " Up to " (count(expired, "letter")) " expired while waiting." }
            @if rejected > 0 {
                " " (count(rejected, "event")) " could not be redriven: the original partition is unknown, "
                "was deleted or rejected them. Dismiss them, or trim this topic. "
                "A queue's letters are never redriven here: use its Dead letters tab."
            }
            @if more > 0 { " More are waiting: redrive all again." }
            @if returned + rejected + more + dismissed == 0 { " None of them was waiting any more." }
        }
    }
}

/// Returns the checked letters, and the other parameters. Checkboxes repeat their name, which
/// [`Parameters`] rejects.
pub(super) fn read_selection(
    uri: &Uri,
    known: &[&str],
) -> Result<(Vec<String>, Parameters), HttpError> {
    let pairs = uri.query().unwrap_or_default().split('&');
    let (selected, others): (Vec<&str>, Vec<&str>) =
        pairs.partition(|it| it.starts_with("letter="));
    let selected = selected.join("&");
    let selected = form_urlencoded::parse(selected.as_bytes()).map(|(_, it)| it.into_owned());
    Ok((selected.collect(), Parameters::read(others.join("&").as_bytes(), known)?))
}

pub(super) fn parse_letters<'a>(
    texts: impl Iterator<Item = &'a str>,
) -> Result<BTreeSet<(u32, i64)>, HttpError> {
    let invalid = |why: String| HttpError::invalid("letters", why);
    let letters: Option<BTreeSet<_>> = texts.take(SELECTED_MAX + 1).map(parse_position).collect();
    match letters.ok_or_else(|| invalid("each must have the form PARTITION:OFFSET".to_owned()))? {
        letters if letters.is_empty() => Err(invalid("select at least one".to_owned())),
        letters if letters.len() > SELECTED_MAX => {
            Err(invalid(format!("select at most {SELECTED_MAX}, or redrive all")))
        }
        letters => Ok(letters),
    }
}

/// Asks before the selected letters, or all waiting ones, are returned.
pub(in crate::web) async fn ask(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> PageResult {
    web.check_writable()?;
    let (selected, parameters) = read_selection(request.uri(), &["all", "again", "dismiss"])?;
    let is_again = parameters.boolean("again")?;
    let returned = web.service.dead_letters().returned_letters(&caller.principal, &topic).await?;
    let (action, cancel) = (path(&topic), paths::topic(&topic, ""));
    if parameters.boolean("dismiss")? {
        let letters = parse_letters(selected.iter().map(String::as_str))?;
        let question = Confirmation {
            effect: html! { p { "Selected letters: " (number(letters.len())) ". " (DISMISSAL) } },
            is_destructive: true,
            action: &action,
            fields: &[
                ("topic_id", returned.topic_id()),
                ("letters", &selected.join(" ")),
                ("dismiss", "true"),
            ],
            button: "Dismiss",
            cancel: &cancel,
        };
        return Ok(web.topic_task(&caller, &topic, "Dismiss dead letters", confirm(&question)));
    }
    let (due, list, (field, selection)) = if parameters.boolean("all")? && selected.is_empty() {
        let mut end =
            web.service.cursors().open(&caller.principal, &topic, None, positions::end()).await?;
        let partitions =
            web.service.partitions().get_topic(&caller.principal, &topic).await?.partitions;
        // Return exactly the letters that were counted.
        end.next
            .extend(partitions.iter().filter_map(|it| Some((it.partition, offset_range(it)?.end))));
        let dead_letters = web.service.dead_letters();
        let counts = dead_letters.count_letters(&caller.principal, &returned, &partitions).await;
        (counts.map(|it| it.waiting), html! {}, ("until", end.to_text()))
    } else {
        let letters = parse_letters(selected.iter().map(String::as_str))?;
        let (due, list) = preview(&web, &caller, &topic, &letters, &returned, is_again).await?;
        (Some(due), list, ("letters", selected.join(" ")))
    };
    let letters = match due.and_then(|due| i64::try_from(due).ok()) {
        Some(due) => count(due, "dead letter"),
        None => "all waiting dead letters".to_owned(),
    };
    let effect = html! {
        p {
            "This publishes " strong { (letters) } " to the original topic and partition. "
            "The group that failed processes each again, and workers of other groups skip it. "
            "Other consumers of that topic receive it a second time. "
            "In a compacted topic, it replaces any newer value of its key."
        }
        @if is_again { p { "This includes letters that were redriven before." } }
    };
    let again = if is_again { "true" } else { "false" };
    let question = Confirmation {
        effect,
        is_destructive: false,
        action: &action,
        fields: &[("topic_id", returned.topic_id()), (field, &selection), ("again", again)],
        button: &format!("Redrive {letters}"),
        cancel: &cancel,
    };
    let main = html! {
        @if due == Some(0) { p.notice { "There is nothing to redrive." } } @else { (confirm(&question)) }
        (list)
    };
    Ok(web.topic_task(&caller, &topic, "Redrive dead letters", main))
}

/// Counts the letters that would be returned, and renders what would happen to each.
async fn preview(
    web: &Web,
    caller: &Caller,
    topic: &str,
    letters: &BTreeSet<(u32, i64)>,
    returned: &ReturnedLetters,
    is_again: bool,
) -> Result<(u64, Html), HttpError> {
    let (mut due, mut rows) = (0, Vec::new());
    for &(partition, offset) in letters {
        let record = lookup::find(web, caller, topic, partition, offset).await?;
        let origin = Origin::from_headers(&record).filter(|origin| origin.topic != topic);
        let state = LetterState::of(returned, partition, offset);
        let is_due = is_again || state == LetterState::Waiting;
        let destination =
            origin.as_ref().filter(|it| is_due && it.is_returnable(web, caller, topic));
        due += u64::from(destination.is_some());
        rows.push(html! {
            tr {
                th scope="row" { a href=(paths::event(topic, partition, offset)) { (partition) ":" (offset) } }
                td data-label="State" { (dead_letters::badge(Some(state))) }
                td data-label="Goes to" { @match destination {
                    Some(origin) => { (origin.topic) ", partition " (origin.partition) }
                    None => span.none { "stays here" },
                } }
                td data-label="Failure" { @if let Some(origin) = &origin { (excerpt(&origin.reason, REASON_CHARS)) } }
            }
        });
    }
    let list = html! {
        h2 { "Selected" }
        (table("Selected dead letters", html! {
            table.stack {
                (head(&[Text("Event"), Text("State"), Text("Goes to"), Text("Failure")]))
                tbody { @for row in rows { (row) } }
            }
        }))
    };
    Ok((due, list))
}

/// Returns or dismisses the letters in the field `letters`, or else all waiting ones.
pub(in crate::web) async fn many(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let fields =
        web.read_form(request, &["topic_id", "letters", "until", "again", "dismiss"]).await?;
    let letters =
        fields.text("letters").map(|it| parse_letters(it.split_whitespace())).transpose()?;
    let until = fields.non_empty("until").map(|it| read_cursor(&topic, "until", it)).transpose()?;
    let is_again = fields.boolean("again")?;
    if letters.is_none() && is_again {
        return Err(HttpError::invalid("again", "applies only to selected letters"));
    }
    let current = web.service.partitions().get_topic(&caller.principal, &topic).await?.id;
    if fields.non_empty("topic_id").is_some_and(|id| id != current) {
        return Err(HttpError::invalid("topic_id", "the topic was deleted and created again"));
    }
    let before =
        |(partition, end_offset)| v1::DeadLetterRange { partition, start_offset: 0, end_offset };
    let ranges: Option<Vec<_>> = match letters {
        Some(letters) => Some(letters.into_iter().map(dead_letters::single).collect()),
        None => until.map(|it| it.next.into_iter().filter(|it| it.1 > 0).map(before).collect()),
    };
    if ranges.as_ref().is_some_and(Vec::is_empty) {
        return Err(HttpError::invalid("until", "precedes every letter"));
    }
    let mut request = redrive(&topic, ranges.unwrap_or_default(), is_again);
    if fields.boolean("dismiss")? {
        request.set_action(DeadLetterAction::Dismiss);
        request.republish = false;
    }
    let done = dead_letters::process(&web, &caller, request).await?;
    let more = u8::from(!done.cursor.is_empty());
    let mut query = format!("?returned={}-{}-{more}", done.republished, done.rejected);
    if done.dismissed + done.expired > 0 {
        query += &format!("-{}-{}", done.dismissed, done.expired);
    }
    Ok(redirect(&paths::topic(&topic, &query)))
}

fn redrive(
    topic: &str,
    ranges: Vec<v1::DeadLetterRange>,
    again: bool,
) -> v1::DeadLetterServiceProcessRequest {
    let (action, topic) = (DeadLetterAction::Redrive.into(), topic.to_owned());
    v1::DeadLetterServiceProcessRequest {
        action,
        topic,
        ranges,
        again,
        republish: true,
        ..Default::default()
    }
}

/// Returns one letter, whatever its state, and redirects to the copy.
pub(in crate::web) async fn one(
    State(web): State<Arc<Web>>,
    PathParams((topic, partition, offset)): PathParams<(String, u32, i64)>,
    caller: Caller,
    _: Request,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let record = lookup::find(&web, &caller, &topic, partition, offset).await?;
    let request = redrive(&topic, vec![dead_letters::single((partition, offset))], true);
    let done = dead_letters::process(&web, &caller, request).await?;
    let (Origin { topic, .. }, v1::QueueOffset { partition, offset }) =
        Origin::from_headers(&record).zip(done.last_copy).ok_or_else(|| {
            HttpError::invalid("event", format!("was not redriven: {}", done.rejection))
        })?;
    Ok(redirect(&format!("{}?done=returned", paths::event(&topic, partition, offset))))
}
