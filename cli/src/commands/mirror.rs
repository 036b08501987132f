//! The `mirror` subcommands.

mod switch;

use highwater_client::mirror::{Mirror, MirroredTopic};
use highwater_client::shell;
use highwater_client::{Admin, escape, quantity, topic_patterns};
use serde_json::json;

use super::{Session, report};
use crate::args::{self, MirrorDefinition};
use crate::failure::Failure;
use crate::output::{self, count, list, notice, or_unknown, table};
use crate::position::Timestamp;

pub(crate) async fn run(session: &Session, subcommand: args::Mirror) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    match subcommand {
        args::Mirror::Create(MirrorDefinition { name, topics }) => {
            let created = admin.create_mirror(&name, &topics);
            let mirror =
                session.with_timeout(&format!("creating mirror '{name}'"), created).await?;
            warn_about_problems(&mirror);
            let describe = shell::command("broker-cli mirror describe", &name, "");
            let summary = format!("created mirror {name}; '{describe}' shows its progress");
            report(session, &mirror, &summary)
        }
        args::Mirror::Alter(MirrorDefinition { name, topics }) => {
            let changed = admin.alter_mirror(&name, &topics);
            let mirror =
                session.with_timeout(&format!("changing mirror '{name}'"), changed).await?;
            for it in mirror.topics.iter().filter(|it| !it.is_stopped()) {
                if !topic_patterns::matches(&topics, &it.name) {
                    notice(&format!(
                        "note: topic {} no longer matches, but stays mirrored",
                        it.name
                    ));
                }
            }
            report(session, &mirror, &format!("changed mirror {name}"))
        }
        args::Mirror::List => {
            let mirrors = session.with_timeout("listing mirrors", admin.list_mirrors()).await?;
            output::show(session.format(), &mirrors, |mirrors| list_table(mirrors))
        }
        args::Mirror::Describe { name } => {
            output::show(session.format(), &describe(session, &admin, &name).await?, description)
        }
        args::Mirror::Verify { name, topics } => {
            switch::verify(session, &admin, &name, &topics).await
        }
        args::Mirror::Promote(stop) => switch::promote(session, &admin, stop).await,
        args::Mirror::Failover { stop, dry_run } => {
            switch::fail_over(session, &admin, stop, dry_run).await
        }
        args::Mirror::Delete { name } => {
            let context = format!("deleting mirror '{name}'");
            session.with_timeout(&context, admin.delete_mirror(&name)).await?;
            notice(&format!("deleted mirror {name}; its topics stay"));
            output::data(session.format(), &json!({"name": name, "deleted": true}))
        }
    }
}

/// Lists the mirrors that have not stopped.
pub(super) async fn list_active(session: &Session, admin: &Admin) -> Result<Vec<Mirror>, Failure> {
    let listed = session.with_timeout("listing mirrors", admin.list_mirrors()).await?;
    Ok(listed.into_iter().filter(|it| !it.is_stopped()).collect())
}

async fn describe(session: &Session, admin: &Admin, name: &str) -> Result<Mirror, Failure> {
    session.with_timeout(&format!("describing mirror '{name}'"), admin.describe_mirror(name)).await
}

fn warn_about_problems(mirror: &Mirror) {
    mirror.problems.iter().for_each(|it| notice(&format!("warning: {}", it.text)));
}

fn recovery_point(mirror: &Mirror) -> String {
    match (mirror.recovery_point_ms, mirror.recovery_point_age_ms) {
        (Some(time_ms), Some(age_ms)) => {
            format!("{} ({} ago)", Timestamp(time_ms), rounded(age_ms))
        }
        (Some(time_ms), None) => Timestamp(time_ms).to_string(),
        (None, _) => "none".to_owned(),
    }
}

/// Formats a duration, rounded up to seconds.
fn rounded(ms: u64) -> String {
    quantity::format_duration(ms.div_ceil(1_000).max(1).saturating_mul(1_000), 2)
}

/// Formats a value that may be unknown, or a dash if it does not apply.
fn cell(applies: bool, value: Option<impl ToString>) -> String {
    if applies { or_unknown(value) } else { "-".to_owned() }
}

fn list_table(mirrors: &[Mirror]) -> String {
    let row = |it: &Mirror| {
        let is_active = !it.is_stopped();
        [
            it.name.clone(),
            it.state.to_owned(),
            it.topics.len().to_string(),
            cell(is_active, it.copied_percent.map(|percent| format!("{percent}%"))),
            cell(is_active, it.lag),
            cell(is_active && it.lag != Some(0), it.remaining_ms.map(rounded)),
            it.problems.len().to_string(),
            recovery_point(it),
        ]
    };
    let headings =
        ["name", "state", "topics", "copied", "lag", "time left", "problems", "recovery point"];
    table(&headings, mirrors.iter().map(row))
}

fn progress(mirror: &Mirror) -> String {
    match mirror.lag.zip(mirror.copied_percent) {
        None if mirror.topics.iter().all(MirroredTopic::is_stopped) => {
            "no topic is being copied".to_owned()
        }
        None => "unknown".to_owned(),
        Some((0, _)) => "caught up".to_owned(),
        Some((lag, percent)) => {
            let left = mirror.remaining_ms.map(|ms| format!("about {} left", rounded(ms)));
            let left = left.unwrap_or_else(|| "time left unknown".to_owned());
            format!("{percent}% copied, {} behind, {left}", count(lag, "offset"))
        }
    }
}

fn description(mirror: &Mirror) -> String {
    let schemas = if mirror.copies_schemas { "being copied" } else { "not being copied" };
    let facts = [
        ("mirror", mirror.name.clone()),
        ("state", mirror.state.to_owned()),
        ("source cluster", or_unknown(mirror.source_cluster_id.as_ref())),
        ("patterns", list(&mirror.patterns)),
        ("schemas", schemas.to_owned()),
        ("progress", progress(mirror)),
        ("recovery point", recovery_point(mirror)),
    ];
    let mut text =
        facts.map(|(name, value)| format!("{name:16}{}\n", escape::line(&value))).concat();
    let row = |it: &MirroredTopic| {
        [
            it.name.clone(),
            it.state.to_owned(),
            it.partitions.len().to_string(),
            cell(!it.is_stopped(), it.lag),
            it.skipped_offsets.to_string(),
            cell(it.is_stopped(), it.unmirrored_offsets),
        ]
    };
    if !mirror.topics.is_empty() {
        let headings = ["topic", "state", "partitions", "lag", "skipped", "unmirrored"];
        text += &format!("\n{}", table(&headings, mirror.topics.iter().map(row)));
    }
    for (heading, is_blocking) in [("needs attention", true), ("not copied", false)] {
        let problems = mirror.problems.iter().filter(|it| it.is_blocking == is_blocking);
        let lines: String = problems.map(|it| format!("- {}\n", escape::line(&it.text))).collect();
        if !lines.is_empty() {
            text += &format!("\n{heading}\n{lines}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use highwater_client::mirror::{MirrorProblem, MirroredPartition};
    use insta::assert_snapshot;

    use super::*;

    /// Returns a mirror whose source does not respond.
    fn unreachable() -> Mirror {
        let mut topic = MirroredTopic::default();
        (topic.name, topic.state) = ("orders".to_owned(), "mirroring");
        topic.partitions.push(MirroredPartition::default());
        let mut problem = MirrorProblem::default();
        (problem.text, problem.is_blocking) = ("no response".to_owned(), true);
        let mut mirror = Mirror::default();
        (mirror.name, mirror.state) = ("old".to_owned(), "degraded");
        (mirror.topics, mirror.problems) = (vec![topic], vec![problem]);
        mirror
    }

    #[test]
    fn unknown_values_are_not_shown_as_zero() {
        assert_snapshot!(description(&unreachable()), @r"
        mirror          old
        state           degraded
        source cluster  ?
        patterns        -
        schemas         not being copied
        progress        unknown
        recovery point  none

        TOPIC   STATE      PARTITIONS  LAG  SKIPPED  UNMIRRORED
        orders  mirroring  1           ?    0        -

        needs attention
        - no response
        ");
        assert_snapshot!(serde_json::to_string(&unreachable()).unwrap(), @r#"{"name":"old","state":"degraded","patterns":[],"source_cluster_id":null,"discovering":false,"copies_schemas":false,"recovery_point_ms":null,"recovery_point_age_ms":null,"lag":null,"copied_percent":null,"remaining_ms":null,"topics":[{"name":"orders","state":"mirroring","lag":null,"copied_offsets":0,"skipped_offsets":0,"unmirrored_offsets":null,"partitions":[{"partition":0,"end_offset":null,"source_end_offset":null}]}],"problems":[{"resource":"","name":"","text":"no response","blocking":true}]}"#);
    }

    #[test]
    fn progress_includes_the_time_left() {
        let mut mirror = unreachable();
        (mirror.lag, mirror.copied_percent, mirror.remaining_ms) =
            (Some(30), Some(70), Some(89_001));
        assert_eq!(progress(&mirror), "70% copied, 30 offsets behind, about 1m 30s left");
    }

    #[test]
    fn text_from_the_source_adds_no_lines() {
        let mut mirror = unreachable();
        let lines = description(&mirror).lines().count();
        mirror.source_cluster_id = Some("a\nb".to_owned());
        mirror.problems[0].text += "\nc";
        assert_eq!(description(&mirror).lines().count(), lines);
    }
}
