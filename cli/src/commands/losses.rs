//! Shows the broker's preview of what a command destroys. A failed preview counts as a loss, which
//! the user can confirm, because deleting must remain possible during an outage, and without permission to read.

use std::time::Duration;

use futures::future::join_all;
use highwater_client::inspection::Consent;
use highwater_client::inspection::{Change, LossPreview};
use highwater_client::queue::NewQueue;
use highwater_client::{Admin, AdminError, escape, reason};
use serde_json::json;

use super::{Session, report};
use crate::failure::{Exit, Failure};
use crate::output::notice;

/// The longest that a preview delays its command.
const PREVIEW_TIMEOUT: Duration = Duration::from_secs(8);

/// Prints what `change` would destroy, for `--dry-run`. Fails if that is unknown.
pub(super) async fn dry_run(session: &Session, change: Change) -> Result<(), Failure> {
    let preview = request(&session.connect().await?.admin(), &change).await?;
    warn(&preview);
    let losses = Vec::from_iter(preview.losses.iter().map(|loss| &loss.text));
    let view = json!({"summary": preview.summary, "events": preview.events, "losses": losses, "notes": preview.notes});
    report(session, &view, &format!("without --dry-run, this {}", escape::line(&preview.summary)))
}

/// Prints what `change` destroys, and asks for confirmation unless `--yes` was given.
pub(super) async fn confirm_loss(session: &Session, change: Change) -> Result<(), Failure> {
    session.check_can_confirm(&uncounted_summary(&change))?;
    // A share group without queues has no preview, and can still be deleted.
    let must_exist = !session.yes && !matches!(change, Change::DeleteGroup(_));
    let preview = match request(&session.connect().await?.admin(), &change).await {
        Ok(preview) => preview,
        Err(failure) if must_exist && is_callers_mistake(&failure) => return Err(failure),
        Err(failure) => unchecked(&change, &failure),
    };
    confirm_change(session, &change, &preview).await
}

/// Prints what `change` destroys according to `shown`, and asks for confirmation unless `--yes` was given.
async fn confirm_change(
    session: &Session,
    change: &Change,
    shown: &LossPreview,
) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    confirm_preview(session, shown, async || Ok(preview(&admin, change.clone()).await)).await
}

/// Prints the loss `shown`, and asks for confirmation unless `--yes` was given. `recount` returns the
/// loss as it is now.
pub(super) async fn confirm_preview(
    session: &Session,
    shown: &LossPreview,
    recount: impl AsyncFn() -> Result<LossPreview, Failure>,
) -> Result<(), Failure> {
    warn(shown);
    session.confirm(&shown.summary)?;
    ask_until_covered(session, Consent::to(shown), recount).await
}

/// Asks again for as long as the last answer does not cover the loss: a question can stay open for long.
async fn ask_until_covered(
    session: &Session,
    mut consent: Consent,
    recount: impl AsyncFn() -> Result<LossPreview, Failure>,
) -> Result<(), Failure> {
    while session.will_ask() {
        let current = recount().await?;
        if consent.covers(&current) {
            break;
        }
        notice("the loss has changed while the question was open");
        warn(&current);
        session.confirm(&current.summary)?;
        consent = Consent::to(&current);
    }
    Ok(())
}

/// Asks one question about the `loss` that `changes` cause, unless `--yes` was given.
pub(super) async fn confirm(
    session: &Session,
    changes: &[Change],
    loss: &str,
) -> Result<(), Failure> {
    if !session.will_ask() {
        return session.confirm(loss);
    }
    let admin = session.connect().await?.admin();
    let before = join_all(changes.iter().map(|it| preview(&admin, it.clone()))).await;
    session.confirm(loss)?;
    for (change, before) in changes.iter().zip(&before) {
        let recount = async || Ok(preview(&admin, change.clone()).await);
        ask_until_covered(session, Consent::to(before), recount).await?;
    }
    Ok(())
}

/// Returns the broker's preview, or else an incomplete one that explains why there is none.
pub(super) async fn preview(admin: &Admin, change: Change) -> LossPreview {
    request(admin, &change).await.unwrap_or_else(|failure| unchecked(&change, &failure))
}

/// Returns what creating a queue deletes from its topic, or `None` if it deletes nothing. Only a
/// queue with `retention=acknowledged` can.
pub(super) async fn preview_queue_creation(admin: &Admin, queue: NewQueue) -> Option<LossPreview> {
    let preview = match in_time(admin.preview_queue_creation(queue)).await {
        Ok(preview) => preview,
        // The creation reports a mistake, and a topic that does not exist yet has no events.
        Err(failure) if is_callers_mistake(&failure) => return None,
        Err(failure) => {
            let summary = "lets the queue delete an unknown number of events from its topic";
            without_counts(summary.to_owned(), &failure)
        }
    };
    Some(preview).filter(is_destructive)
}

/// Returns whether a change destroys something, or may do so.
pub(super) fn is_destructive(preview: &LossPreview) -> bool {
    preview.events != Some(0) || !preview.losses.is_empty()
}

/// Prints a destructive preview, and asks for confirmation unless `--yes` was given.
pub(super) async fn confirm_if_destructive(
    session: &Session,
    change: &Change,
    preview: &LossPreview,
) -> Result<(), Failure> {
    if !is_destructive(preview) {
        return Ok(());
    }
    confirm_change(session, change, preview).await
}

pub(super) async fn request(admin: &Admin, change: &Change) -> Result<LossPreview, Failure> {
    in_time(admin.preview_loss(change.clone())).await
}

pub(super) async fn in_time<T>(
    preview: impl Future<Output = Result<T, AdminError>>,
) -> Result<T, Failure> {
    match tokio::time::timeout(PREVIEW_TIMEOUT, preview).await {
        Ok(response) => Ok(response?),
        Err(_) => Err(Failure::error(format!("no response within {PREVIEW_TIMEOUT:?}"))),
    }
}

/// Returns an incomplete preview that explains why the broker has sent none.
pub(super) fn unchecked(change: &Change, failure: &Failure) -> LossPreview {
    without_counts(uncounted_summary(change), failure)
}

fn without_counts(summary: String, failure: &Failure) -> LossPreview {
    let why = failure.message();
    let mut preview = LossPreview::default();
    preview.summary = summary;
    // The change itself reports a mistake.
    if !is_callers_mistake(failure) {
        preview.notes.push(format!(
            "the effect on groups, queues and schedules could not be checked: {why}"
        ));
    }
    preview
}

/// Prints a preview's losses and notes.
pub(super) fn warn(preview: &LossPreview) {
    preview.losses.iter().for_each(|it| notice(&format!("warning: {}", escape::line(&it.text))));
    preview.notes.iter().for_each(|it| notice(&format!("note: {}", escape::line(it))));
}

/// Prints what a topic's consumers lose through new settings, or through more `partitions`.
pub(super) async fn warn_before_update(
    admin: &Admin,
    topic: &str,
    set: &[(String, String)],
    unset: &[String],
    partitions: u32,
) {
    let (topic, set, unset) = (topic.to_owned(), set.iter().cloned().collect(), unset.to_vec());
    warn(&preview(admin, Change::UpdateTopic { topic, set, unset, partitions }).await);
}

pub(super) fn is_callers_mistake(failure: &Failure) -> bool {
    failure.exit_code() == Exit::NotFound as u8
        || failure.has_reason(reason::INVALID_ARGUMENT)
        || failure.has_reason(reason::OFFSET_OUT_OF_RANGE)
        || failure.has_reason(reason::READ_ONLY_TOPIC)
}

fn uncounted_summary(change: &Change) -> String {
    match change {
        Change::DeleteTopic(name) => format!("deletes topic '{name}' with all its events"),
        Change::TrimTopic { topic, .. } => format!("deletes events from topic '{topic}'"),
        Change::DeleteQueue(name) => format!("deletes queue '{name}' and its progress"),
        Change::DeleteGroup(name) => format!("deletes group '{name}' and its committed offsets"),
        Change::UpdateQueue { queue, .. } => {
            format!("changes queue '{queue}', which may lose an unknown number of events")
        }
        Change::SeekQueue { queue, .. } => {
            format!("moves queue '{queue}', which skips or repeats events")
        }
        Change::ResetOffsets { group, topic, .. } => {
            format!("may skip an unknown number of events of topic '{topic}' for group '{group}'")
        }
        _ => "may delete events".to_owned(),
    }
}
