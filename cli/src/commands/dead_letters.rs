//! The `dead-letters`, `redrive` and `dismiss` subcommands of `queue` and `group`. The timeout
//! applies to each step.

use std::collections::BTreeMap;

use highwater_client::dead_letters::{Letter, LetterStep, Letters};
use highwater_client::views::queue::{ChangedCountView, DeadLetterView};
use highwater_client::{Admin, AdminError, reason, timestamp};

use super::{Session, report};
use crate::args::LetterArgs;
use crate::failure::Failure;
use crate::output::{self, notice, or_dash};
use crate::views::{self, RedriveView};

/// Performs all steps of an action, and returns their sum.
pub(super) async fn all_steps(
    session: &Session,
    doing: &str,
    letters: Letters,
    step: impl AsyncFn(Letters) -> Result<LetterStep, AdminError>,
) -> Result<LetterStep, Failure> {
    let (mut total, mut next) = (LetterStep::default(), Some(letters));
    while let Some(letters) = next {
        let context = match total.reopened + total.republished + total.dismissed {
            0 => format!("{doing} dead letters"),
            done => format!("{doing} dead letters, after {done} were done"),
        };
        let step = session.with_timeout(&context, step(letters)).await?;
        total.letters.extend(step.letters);
        total.reopened += step.reopened;
        total.republished += step.republished;
        total.dismissed += step.dismissed;
        total.missing += step.missing;
        total.lost += step.lost;
        total.expired += step.expired;
        total.rejected += step.rejected;
        total.rejection = step.rejection.or(total.rejection);
        next = step.next;
    }
    Ok(total)
}

pub(super) async fn list(
    session: &Session,
    all: Letters,
    args: &LetterArgs,
) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let total = all_steps(session, "listing", args.select(all).with_values(), async |it| {
        admin.dead_letters(it).await
    })
    .await?;
    warn(&total);
    let row = |(it, view): (&Letter, &DeadLetterView)| {
        let original = it.original.as_ref();
        [
            format!("{}:{}", it.partition, it.offset),
            timestamp::rfc3339(it.timestamp_ms - it.timestamp_ms % 1_000),
            or_dash(
                original.map(|(topic, partition, offset)| format!("{topic} {partition}:{offset}")),
            ),
            or_dash(it.key.as_deref().map(String::from_utf8_lossy)),
            it.attempts.to_string(),
            it.reason.clone(),
            views::preview_cell(&view.preview),
        ]
    };
    let views: Vec<_> = total.letters.iter().cloned().map(views::dead_letter).collect();
    output::show(session.format(), &views, |_| {
        let headings = ["letter", "failed", "original", "key", "deliveries", "reason", "value"];
        output::table(&headings, total.letters.iter().zip(&views).map(row))
    })
}

/// Returns the number of selected letters, and the offset after the last in each partition.
async fn count_letters(
    session: &Session,
    admin: &Admin,
    selected: Letters,
) -> Result<(usize, BTreeMap<u32, i64>), Failure> {
    let (mut count, mut ends) = (0, BTreeMap::new());
    let mut next = Some(selected.republish(false));
    while let Some(letters) = next {
        let step =
            session.with_timeout("counting dead letters", admin.dead_letters(letters)).await?;
        count += step.letters.len();
        for letter in step.letters {
            let end: &mut i64 = ends.entry(letter.partition).or_default();
            *end = (*end).max(letter.offset + 1);
        }
        next = step.next;
    }
    Ok((count, ends))
}

/// Prints to how many letters a command would apply `verb`, for `--dry-run`.
pub(super) async fn preview(
    session: &Session,
    verb: &str,
    all: Letters,
    args: &LetterArgs,
) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let (count, _) = count_letters(session, &admin, args.select(all)).await?;
    session.preview(&format!("{verb} {}", output::count(count, "dead letter")))
}

/// Asks before `verb` is applied to letters that the user has not named one by one. Returns the
/// selection, limited to the offsets that were counted.
async fn confirm_selection(
    session: &Session,
    admin: &Admin,
    verb: &str,
    all: Letters,
    args: &LetterArgs,
) -> Result<Letters, Failure> {
    let selected = args.select(all);
    if !args.ranges.is_empty() || !session.will_ask() {
        return Ok(selected);
    }
    let counted = count_letters(session, admin, selected.clone()).await;
    let (count, ends) = counted.map_err(|it| it.and_hint("--yes skips the count"))?;
    if count > 0 {
        session.confirm(&format!("{verb} {}", output::count(count, "dead letter")))?;
    }
    Ok(ends.into_iter().fold(selected, |it, (partition, end)| it.range(partition, 0..end)))
}

pub(super) async fn redrive(
    session: &Session,
    all: Letters,
    args: &LetterArgs,
) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let selected = confirm_selection(session, &admin, "redrives", all, args).await?;
    let total = all_steps(session, "redriving", selected, async |it| admin.redrive(it).await);
    let hint = "repeat the command once workers have made room";
    let total = total.await.map_err(|failure| {
        let unknown =
            "some letters may have been redriven; 'dead-letters' lists those that still wait";
        failure.hint_if(reason::OVERLOADED, hint).hint_if(reason::CONNECTION, unknown)
    })?;
    warn(&total);
    let LetterStep { reopened, republished, missing, lost, dismissed, expired, rejected, .. } =
        total;
    let mut summary = format!("redrove {}", output::count(reopened + republished, "dead letter"));
    if reopened + republished + dismissed + missing + lost + rejected == 0
        && !args.ranges.is_empty()
    {
        summary += ": no letter is waiting at those positions";
    }
    if republished > 0 {
        summary += &format!(", {republished} of them as new events");
    }
    if dismissed > 0 {
        summary += &format!(", and closed {dismissed} whose events had been redriven before");
    }
    let view = RedriveView { reopened, republished, missing, lost, dismissed, expired, rejected };
    report(session, &view, &summary)?;
    if rejected > 0 && reopened + republished == 0 {
        return Err(Failure::error(format!(
            "{} could not be redriven",
            output::count(rejected, "dead letter")
        )));
    }
    Ok(())
}

pub(super) async fn dismiss(
    session: &Session,
    all: Letters,
    args: &LetterArgs,
) -> Result<(), Failure> {
    if args.ranges.is_empty() && !session.will_ask() {
        session.confirm("gives up on the selected dead letters")?;
    }
    let admin = session.connect().await?.admin();
    let selected = confirm_selection(session, &admin, "gives up on", all, args).await?;
    let total =
        all_steps(session, "dismissing", selected, async |it| admin.dismiss(it).await).await?;
    warn(&total);
    let count = total.dismissed;
    report(
        session,
        &ChangedCountView { count },
        &format!("dismissed {}", output::count(count, "dead letter")),
    )
}

fn warn(total: &LetterStep) {
    let why = total.rejection.as_deref().unwrap_or_default().replace(char::is_control, " ");
    // The broker names the request's field, which is a flag here.
    let why = why.replacen("republish: is required", "--republish is required", 1);
    let warnings = [
        (
            total.missing,
            "will keep waiting: the queue no longer has the original; --republish publishes the copy, which in a compacted topic replaces newer values",
        ),
        (total.lost, "cannot be redriven: the original was deleted before it could be copied"),
        (total.expired, "expired or had been deleted while waiting"),
        (total.rejected, &format!("remained unchanged ({why})")),
    ];
    for (count, what) in warnings.into_iter().filter(|(count, _)| *count > 0) {
        notice(&format!("warning: {} {what}", output::count(count, "dead letter")));
    }
}
