//! `mirror verify`, `promote` and `failover`, which all show the broker's verification.

use highwater_client::mirror::{Mirror, MirrorVerification, MirroredTopic};
use highwater_client::shell;
use highwater_client::{Admin, escape, reason, topic_patterns};

use super::{describe, recovery_point};
use crate::args::MirrorStop;
use crate::commands::{Session, report};
use crate::failure::Failure;
use crate::output::{self, count, notice, or_unknown, table};
use crate::position::Timestamp;

/// The hint for a switch whose outcome is unknown.
const REPEAT_HINT: &str = "it is safe to repeat the command, with a longer --timeout";

pub(super) async fn verify(
    session: &Session,
    admin: &Admin,
    name: &str,
    topics: &[String],
) -> Result<(), Failure> {
    let context = format!("verifying mirror '{name}'");
    let verification = session.with_timeout(&context, admin.verify_mirror(name, topics)).await?;
    output::show(session.format(), &verification, verification_text)?;
    match verification.can_promote {
        true => Ok(()),
        false => Err(Failure::error(format!("mirror '{name}' cannot be promoted without loss"))),
    }
}

pub(super) async fn promote(
    session: &Session,
    admin: &Admin,
    stop: MirrorStop,
) -> Result<(), Failure> {
    let MirrorStop { name, topics } = stop;
    // Only the summary depends on this lookup, so its failure must not prevent the promotion.
    let before = describe(session, admin, &name).await.ok();
    let stopped_before = before
        .map_or(0, |mirror| selected(&mirror, &topics).filter(|topic| topic.is_stopped()).count());
    let promoted = admin.promote_mirror(&name, &topics);
    let promoted = session.with_timeout(&format!("promoting mirror '{name}'"), promoted).await;
    let hint =
        format!("'{}' lists every finding", shell::command("broker-cli mirror verify", &name, ""));
    let promoted =
        promoted.map_err(|it| with_repeat_hint(it).hint_if(reason::PROMOTE_REFUSED, &hint));
    let mirror = warn_about_findings(session, admin, promoted?, &topics).await;
    let findings = mirror.verification.iter().flat_map(|it| &it.findings);
    let failed_over: usize =
        findings.filter(|it| it.kind == "failed_over").map(|it| it.topics.len()).sum();
    let total = selected(&mirror, &topics).count();
    let summary = match total.saturating_sub(failed_over) {
        0 if failed_over > 0 => {
            format!("the topics of mirror {name} have already been failed over")
        }
        promoted if promoted > 0 && stopped_before == total => {
            format!("{} of mirror {name} had already been promoted", count(promoted, "topic"))
        }
        promoted => format!(
            "promoted {} of mirror {name}; restart the clients against this cluster",
            count(promoted, "topic")
        ),
    };
    report(session, &mirror, &summary)
}

pub(super) async fn fail_over(
    session: &Session,
    admin: &Admin,
    stop: MirrorStop,
    is_dry_run: bool,
) -> Result<(), Failure> {
    let MirrorStop { name, topics } = stop;
    if is_dry_run || !session.yes {
        let mirror = describe(session, admin, &name).await?;
        let mirror = warn_about_findings(session, admin, mirror, &topics).await;
        let read_only = selected(&mirror, &topics).filter(|it| !it.is_stopped()).count();
        let read_only = count(read_only, "topic");
        let effect = format!("permanently stops copying {read_only}; {}", loss(&mirror));
        if is_dry_run {
            return session.preview(&effect);
        }
        session.confirm(&effect)?;
    }
    let stopped = admin.fail_over_mirror(&name, &topics);
    let stopped = session.with_timeout(&format!("failing over mirror '{name}'"), stopped).await;
    let mirror =
        warn_about_findings(session, admin, stopped.map_err(with_repeat_hint)?, &topics).await;
    let stopped = count(selected(&mirror, &topics).count(), "topic");
    notice(&format!("failed over {stopped} of mirror {name}; {}", loss(&mirror)));
    output::show(session.format(), &mirror, |mirror| end_offsets(mirror, &topics))
}

/// Prints the findings about the selected topics, and adds their verification to `mirror`. A switch
/// does not depend on it: without it, the mirror's problems have the same findings.
async fn warn_about_findings(
    session: &Session,
    admin: &Admin,
    mut mirror: Mirror,
    patterns: &[String],
) -> Mirror {
    let verified = admin.latest_mirror_verification(&mirror.name, patterns);
    let verified = session.with_timeout("verifying the mirror", verified).await;
    mirror.verification = verified.ok();
    let findings = mirror.verification.iter().flat_map(|it| &it.findings);
    let mut texts: Vec<&String> = findings.map(|finding| &finding.text).collect();
    for problem in &mirror.problems {
        let is_about_topic = ["topic", "setting"].contains(&problem.resource.as_str());
        let is_selected = match &mirror.verification {
            Some(_) if is_about_topic => selects(patterns, &problem.name),
            Some(_) => patterns.is_empty(),
            None => true,
        };
        if is_selected && !texts.contains(&&problem.text) {
            texts.push(&problem.text);
        }
    }
    texts.into_iter().for_each(|text| notice(&format!("warning: {text}")));
    // Later rounds of the remaining topics do not cover those that have stopped.
    let point_ms = mirror.verification.as_ref().and_then(|it| it.recovery_point_ms);
    if point_ms.is_some() && point_ms < mirror.recovery_point_ms {
        (mirror.recovery_point_ms, mirror.recovery_point_age_ms) = (point_ms, None);
    }
    mirror
}

fn selects(patterns: &[String], topic: &str) -> bool {
    patterns.is_empty() || topic_patterns::matches(patterns, topic)
}

/// Returns the topics that `--topics` selects.
fn selected<'a>(
    mirror: &'a Mirror,
    patterns: &'a [String],
) -> impl Iterator<Item = &'a MirroredTopic> {
    mirror.topics.iter().filter(move |topic| selects(patterns, &topic.name))
}

fn with_repeat_hint(failure: Failure) -> Failure {
    let reasons = [reason::OUTCOME_UNKNOWN, reason::DEADLINE_EXCEEDED, reason::CONNECTION];
    reasons.into_iter().fold(failure, |failure, reason| failure.hint_if(reason, REPEAT_HINT))
}

/// Describes what a failover loses.
fn loss(mirror: &Mirror) -> String {
    if mirror.recovery_point_ms.is_none() {
        return "there is no recovery point, so any event or offset may be missing".to_owned();
    }
    let mut findings = mirror.verification.iter().flat_map(|it| &it.findings);
    let is_expected = |kind: &str| ["failed_over", "source_unreadable"].contains(&kind);
    let has_more = findings.any(|it| it.severity != "note" && !is_expected(&it.kind));
    format!(
        "what the source received after {} may be missing{}",
        recovery_point(mirror),
        if has_more { ", in addition to what the warnings name" } else { "" }
    )
}

fn end_offsets(mirror: &Mirror, patterns: &[String]) -> String {
    let rows = selected(mirror, patterns).flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(move |it| {
            [topic.name.clone(), it.partition.to_string(), or_unknown(it.end_offset)]
        })
    });
    let offsets = table(&["topic", "partition", "end offset"], rows);
    format!("recovery point  {}\n\n{offsets}", recovery_point(mirror))
}

fn verification_text(verification: &MirrorVerification) -> String {
    let time = |ms: Option<i64>, absent: &str| {
        ms.map_or_else(|| absent.to_owned(), |ms| Timestamp(ms).to_string())
    };
    let facts = [
        ("mirror", verification.name.clone()),
        ("result", verification.result.to_owned()),
        ("source read", time(verification.compared_ms, "?")),
        ("recovery point", time(verification.recovery_point_ms, "none")),
    ];
    let mut text =
        facts.map(|(name, value)| format!("{name:16}{}\n", escape::line(&value))).concat();
    for (heading, is_blocking) in [("prevents a promotion", true), ("other findings", false)] {
        let findings = verification.findings.iter().filter(|it| it.is_blocking == is_blocking);
        let lines = findings
            .map(|it| format!("- {}: {}\n", escape::line(&it.severity), escape::line(&it.text)));
        let lines: String = lines.collect();
        if !lines.is_empty() {
            text += &format!("\n{heading}\n{lines}");
        }
    }
    text
}
