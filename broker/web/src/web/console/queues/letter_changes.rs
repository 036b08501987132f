//! Returns or dismisses a queue's dead letters, after a confirmation that counts them.
//!
//! The confirmation carries the offsets that it counted, so a later letter is never affected.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::Uri;
use axum::response::Response;
use highwater_wire::dead_letter::parse_range;
use highwater_wire::v1::{self, DeadLetterAction, DeadLetterServiceProcessRequest as Step};
use maud::html;

use super::dead_letters::{process, single};
use super::frame::{self, QUEUE_ID, amount};
use super::letters::{LETTERS_PER_PAGE, letter_table, list_request, result_url};
use super::requeue::{DISMISSAL, parse_letters, read_selection};
use crate::error::BrokerError;
use crate::service::offset_range;
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::ui::arguments::check_topic_id;
use crate::web::console::ui::form::{Confirmation, confirm};
use crate::web::console::ui::paths;
use crate::web::console::{PageResult, redirect};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

/// How long a confirmation counts letters.
const COUNT_TIME_MAX: Duration = Duration::from_secs(20);

fn read_action(parameters: &Parameters) -> Result<DeadLetterAction, HttpError> {
    match parameters.text("action") {
        Some("redrive") => Ok(DeadLetterAction::Redrive),
        Some("dismiss") => Ok(DeadLetterAction::Dismiss),
        _ => Err(HttpError::invalid("action", "must be redrive or dismiss")),
    }
}

/// Selects everything that a topic has held so far.
fn current_ranges(topic: &v1::Topic) -> Result<Vec<v1::DeadLetterRange>, BrokerError> {
    let mut ranges = Vec::new();
    for it in &topic.partitions {
        let end_offset = offset_range(it).ok_or(BrokerError::NotLeader { leader: None })?.end;
        let range = v1::DeadLetterRange { partition: it.partition, start_offset: 0, end_offset };
        ranges.extend((end_offset > 0).then_some(range));
    }
    Ok(ranges)
}

/// Counts the letters of a list with ranges, and returns the first of them.
async fn count(
    web: &Web,
    caller: &Caller,
    mut list: Step,
) -> Result<(u64, Vec<v1::DeadLetter>), HttpError> {
    let ends_at = web.service.clock.monotonic() + COUNT_TIME_MAX;
    let (mut count, mut first, mut has_more) = (0, Vec::new(), !list.ranges.is_empty());
    while has_more {
        if web.service.clock.monotonic() >= ends_at {
            let why = "are too many to count here: select some, or use broker-cli";
            return Err(HttpError::invalid("letters", why));
        }
        let service = web.service.dead_letters();
        let step = service.process(&caller.principal, &caller.in_flight, list.clone()).await?;
        if let Some(waiting) = step.waiting.filter(|_| list.filter.is_empty()) {
            return Ok((waiting, step.letters));
        }
        count += step.letters.len() as u64;
        first.extend(step.letters);
        first.truncate(LETTERS_PER_PAGE as usize);
        has_more = !step.cursor.is_empty();
        (list.cursor, list.count_max) = (step.cursor, 0);
    }
    Ok((count, first))
}

pub(super) async fn ask(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> PageResult {
    web.check_writable()?;
    let (selected, parameters) = read_selection(&uri, &["action", "all", "search", "republish"])?;
    let is_dismissal = read_action(&parameters)? == DeadLetterAction::Dismiss;
    let republishes = parameters.boolean("republish")?;
    let text = |name| parameters.non_empty(name).unwrap_or_default();
    let queue = frame::definition(&web, &caller, &name).await?;
    let topic = frame::setting(&queue, "dead_letter_topic");
    let topic = web.service.partitions().get_topic(&caller.principal, topic).await?;
    let ranges = match parameters.boolean("all")? && selected.is_empty() {
        true => current_ranges(&topic)?,
        false => {
            parse_letters(selected.iter().map(String::as_str))?.into_iter().map(single).collect()
        }
    };
    let format = |it: &v1::DeadLetterRange| {
        format!("{}:{}-{}", it.partition, it.start_offset, it.end_offset - 1)
    };
    let pinned = Vec::from_iter(ranges.iter().map(format)).join(" ");
    let (count, first) =
        count(&web, &caller, Step { ranges, ..list_request(&name, text("search")) }).await?;
    let (letters, path) = (amount(count, "dead letter"), paths::queue(&name, "/dead-letters"));
    let verb = if is_dismissal { "Dismiss" } else { "Redrive" };
    let effect = html! {
        p {
            @if is_dismissal { "This dismisses " } @else { "This redrives " } strong { (letters) }
            @if !text("search").is_empty() { " matching " code { (text("search")) } } ". "
            @if is_dismissal { (DISMISSAL) } @else { "Each event gets a full set of deliveries, in this queue only." }
        }
        @if republishes {
            p { "If an original was deleted, its letter is published to the topic for every reader. In a compacted topic, it replaces any newer value of its key." }
        } @else if !is_dismissal {
            p {
                "A letter whose original was deleted keeps waiting, unless you "
                a href={ (path) "/confirm?" (uri.query().unwrap_or_default()) "&republish=true" } { "allow publishing copies" } "."
            }
        }
    };
    let question = Confirmation {
        effect,
        is_destructive: is_dismissal,
        action: &path,
        fields: &[
            (QUEUE_ID, &queue.id.to_string()),
            ("topic_id", &topic.id),
            ("action", text("action")),
            ("letters", &pinned),
            ("search", text("search")),
            ("republish", text("republish")),
        ],
        button: &format!("{verb} {letters}"),
        cancel: &path,
    };
    let content = html! {
        @if count == 0 { p.notice { "No such dead letter is waiting." } } @else {
            (confirm(&question))
            h2 { @if count > first.len() as u64 { "The first " (first.len()) } @else { "Selected" } }
            (letter_table(&web, &queue, &first, false))
        }
    };
    Ok(frame::task(&web, &caller, &name, &format!("{verb} dead letters"), content))
}

pub(super) async fn apply(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let known = [QUEUE_ID, "topic_id", "action", "letters", "search", "republish"];
    let fields = web.read_form(request, &known).await?;
    let text = |name| fields.non_empty(name).unwrap_or_default();
    let queue = frame::submitted_queue(&web, &caller, &name, &fields).await?;
    let topic = frame::setting(&queue, "dead_letter_topic");
    let topic = web.service.partitions().get_topic(&caller.principal, topic).await?;
    check_topic_id(text("topic_id"), &topic.id)?;
    let ranges: Option<Vec<_>> = text("letters").split(' ').map(parse_range).collect();
    let step = Step {
        action: read_action(&fields)?.into(),
        queue: queue.name,
        ranges: ranges
            .ok_or_else(|| HttpError::invalid("letters", "each must be PARTITION:FIRST-LAST"))?,
        filter: text("search").to_owned(),
        republish: fields.boolean("republish")?,
        ..Default::default()
    };
    Ok(redirect(&result_url(&name, &process(&web, &caller, step).await?)))
}
