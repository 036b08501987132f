//! The `group` subcommands.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::{join, try_join};
use futures::stream::{self, StreamExt};
use highwater_client::GroupListing;
use highwater_client::escape;
use highwater_client::inspection::Change;
use highwater_client::{Admin, GroupMember, Start, reason};

use serde_json::json;

use super::losses::{self, confirm_loss};
use super::offsets::{self, Bounds};
use super::{Session, dead_letters};
use crate::args::{Group, Reset};
use crate::env;
use crate::failure::{Exit, Failure};
use crate::output::{self, Format, human_duration_ms, list, notice, or_dash, or_unknown, table};
use crate::views::{GroupListView, GroupView, LagView, OffsetChangeView, ResetView};

pub(crate) async fn run(session: &Session, subcommand: Group) -> Result<(), Failure> {
    match subcommand {
        Group::List => list_groups(session, session.format()).await,
        Group::Describe { name } => {
            let admin = session.connect().await?.admin();
            let context = format!("describing group '{name}'");
            let described = admin.describe_group_with_transactions(&name);
            let (group, blocking) = session.with_timeout(&context, described).await?;
            output::show(session.format(), &GroupView::from(group).held_by(blocking), describe)
        }
        Group::DeadLetters(group) => dead_letters::list(session, group.all(), &group.letters).await,
        Group::Redrive { group, dry_run: true, .. } => {
            dead_letters::preview(session, "redrives", group.all(), &group.letters).await
        }
        Group::Redrive { group, republish, again, .. } => {
            dead_letters::redrive(
                session,
                group.all().republish(republish).again(again),
                &group.letters,
            )
            .await
        }
        Group::Dismiss { group, dry_run: true } => {
            dead_letters::preview(session, "gives up on", group.all(), &group.letters).await
        }
        Group::Dismiss { group, .. } => {
            dead_letters::dismiss(session, group.all(), &group.letters).await
        }
        Group::Lag { name } => {
            let admin = session.connect().await?.admin();
            output::show(session.format(), &complete_lag(session, &admin, &name).await?, lag)
        }
        Group::ResetOffsets(reset) => reset_offsets(session, reset).await,
        Group::Delete { name: None, idle, dry_run, .. } => {
            delete_idle(session, idle.unwrap_or(Duration::MAX), dry_run).await
        }
        Group::Delete { name: Some(name), dry_run: true, .. } => {
            losses::dry_run(session, Change::DeleteGroup(name)).await
        }
        Group::Delete { name: Some(name), wait, .. } => {
            confirm_loss(session, Change::DeleteGroup(name.clone())).await?;
            let admin = session.connect().await?.admin();
            let context = format!("deleting group '{name}'");
            let delete = async || Ok(admin.delete_group(&name).await?);
            run_when_empty(session, &admin, &name, wait, &context, delete).await?;
            notice(&format!("deleted group {name}"));
            output::data(session.format(), &json!({"group": name, "deleted": true}))
        }
    }
}

/// Deletes the groups that have been idle for at least `idle`.
async fn delete_idle(session: &Session, idle: Duration, is_dry_run: bool) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let list = async || -> Result<Vec<String>, Failure> {
        let groups = session.with_timeout("listing groups", admin.list_groups()).await?;
        let is_idle =
            |it: &GroupListing| it.members == 0 && !it.idle_for.is_zero() && it.idle_for >= idle;
        // The others record which dead letters were redriven.
        let idle = groups.into_iter().filter(|it| is_idle(it) && !it.group.ends_with(".returned"));
        Ok(idle.map(|it| it.group).collect())
    };
    let confirmed = BTreeSet::from_iter(list().await?);
    confirmed.iter().for_each(|name| notice(&format!("idle: {}", escape::line(name))));
    let loss = format!(
        "deletes {} with their committed offsets",
        output::count(confirmed.len(), "idle group")
    );
    if is_dry_run {
        return session.preview(&loss);
    }
    if !confirmed.is_empty() {
        session.confirm(&loss)?;
    }
    // A group may have run while the question was open.
    let mut names = list().await?;
    names.retain(|name| confirmed.contains(name));
    for name in &names {
        session.with_timeout(&format!("deleting group '{name}'"), admin.delete_group(name)).await?;
    }
    notice(&format!("deleted {}", output::count(names.len(), "group")));
    output::data(session.format(), &json!({"deleted": names}))
}

/// Returns the lag of every partition of a group, waiting up to the timeout for missing leaders.
async fn complete_lag(session: &Session, admin: &Admin, name: &str) -> Result<LagView, Failure> {
    let context = format!("reading the lag of group '{name}'");
    let deadline = env::now() + session.timeout;
    loop {
        let described = admin.describe_group_with_transactions(name);
        let (group, holds) = session.with_timeout(&context, described).await?;
        if let Some(lag) = LagView::complete(&group, holds) {
            return Ok(lag);
        }
        if env::now() + POLL_INTERVAL >= deadline {
            let unknown = group.partitions.iter().filter(|partition| partition.offsets().is_none());
            let unknown: Vec<_> = unknown
                .map(|partition| format!("{}/{}", partition.topic, partition.partition))
                .collect();
            let message = format!("{context}: no leader responded for {}", unknown.join(", "));
            return Err(Failure::new(Exit::TimedOut, message)
                .hint("'broker-cli group describe' shows the lag of the other partitions"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn reset_offsets(session: &Session, reset: Reset) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let context = format!("resetting group '{}'", reset.name);
    let to = reset.to.start()?;
    offsets::report_future_time(to);
    check_target(session, &admin, &reset, to).await?;
    let reset_all = async || reset_topics(&admin, &reset, to).await;
    let moved =
        run_when_empty(session, &admin, &reset.name, reset.wait, &context, reset_all).await?;
    if !reset.execute {
        notice("nothing was changed; --execute applies it");
    }
    if moved.iter().all(|it| it.from.is_none()) {
        notice(&format!("note: group '{}' had no offsets there, so check its name", reset.name));
    }
    let view = ResetView { group: reset.name, executed: reset.execute, offsets: moved };
    output::show(session.format(), &view, |view| {
        table(
            &["topic", "partition", "from", "to"],
            view.offsets.iter().map(|moved| {
                [
                    moved.topic.clone(),
                    moved.partition.to_string(),
                    or_dash(moved.from),
                    moved.to.to_string(),
                ]
            }),
        )
    })
}

/// Rejects an offset that a partition lacks, and shows the events that a reset skips. With
/// `--execute`, asks on a terminal, and otherwise warns.
async fn check_target(
    session: &Session,
    admin: &Admin,
    reset: &Reset,
    to: Start,
) -> Result<(), Failure> {
    if to == Start::Earliest {
        return Ok(());
    }
    let context = format!("resetting group '{}'", reset.name);
    let committed = session.with_timeout(&context, admin.group_offsets(&reset.name)).await?;
    let committed: BTreeSet<String> = committed.into_iter().map(|it| it.topic).collect();
    let topics = reset.topic.clone().map_or_else(|| committed.clone(), |only| [only].into());
    for topic in &topics {
        let bounds = Bounds::check(session, admin, topic, &reset.partitions, to).await?;
        bounds.check_contains(to).map_err(|it| it.context(&format!("{context} in '{topic}'")))?;
        if to == Start::Latest {
            offsets::report_open_transactions(admin, topic, &reset.partitions).await;
        }
    }
    for topic in topics.intersection(&committed).cloned() {
        let (group, partitions) = (reset.name.clone(), reset.partitions.clone());
        let change = Change::ResetOffsets { group, topic, partitions, to };
        let preview = match losses::request(admin, &change).await {
            Ok(preview) => preview,
            // The reset itself reports it.
            Err(failure) if losses::is_callers_mistake(&failure) => continue,
            Err(failure) => losses::unchecked(&change, &failure),
        };
        match reset.execute {
            true => losses::confirm_if_destructive(session, &change, &preview).await?,
            false => losses::warn(&preview),
        }
    }
    Ok(())
}

/// Interval between attempts while a group still has members, or a partition has no leader.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Runs an operation that requires an empty group. With `wait`, retries until the members are gone
/// or the timeout expires.
async fn run_when_empty<T>(
    session: &Session,
    admin: &Admin,
    group: &str,
    wait: bool,
    context: &str,
    operation: impl AsyncFn() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let deadline = env::now() + session.timeout;
    loop {
        match session.with_timeout(context, operation()).await {
            Err(failure) if failure.has_reason(reason::GROUP_NOT_EMPTY) => {
                if !wait || env::now() + POLL_INTERVAL >= deadline {
                    let members = session.with_timeout(context, admin.describe_group(group)).await;
                    return Err(match members {
                        Ok(group) => failure.hint(empty_group_hint(&group.members)),
                        Err(_) => failure,
                    });
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            done => return done,
        }
    }
}

/// Returns a hint on how to empty a group. A killed member could reconnect, so it stays in the
/// group until its session expires.
fn empty_group_hint(members: &[GroupMember]) -> String {
    let connected = members.iter().filter(|member| member.is_connected).count();
    let disconnected = members.len() - connected;
    let wait = "their sessions will expire (after 10 s by default; see groups.session_timeout_ms): try again then, or add --wait --timeout 30s";
    match (connected, disconnected) {
        (0, 0) => "the last member has just left: try again".to_owned(),
        (0, disconnected) => format!("{disconnected} of its members are disconnected, and {wait}"),
        (connected, 0) => format!(
            "stop the {} that 'broker-cli group describe' lists, or add --wait",
            output::count(connected, "connected member")
        ),
        (connected, disconnected) => format!(
            "stop the {} that 'broker-cli group describe' lists; {disconnected} more are disconnected, and {wait}",
            output::count(connected, "connected member")
        ),
    }
}

/// Resets the committed offsets, or only previews the reset without `--execute`.
async fn reset_topics(
    admin: &Admin,
    reset: &Reset,
    to: Start,
) -> Result<Vec<OffsetChangeView>, Failure> {
    let before = admin.group_offsets(&reset.name).await?;
    let topics: BTreeSet<String> = match &reset.topic {
        Some(topic) => BTreeSet::from([topic.clone()]),
        None => before.iter().map(|offset| offset.topic.clone()).collect(),
    };
    if topics.is_empty() {
        let message = format!("group '{}' has no committed offsets", reset.name);
        return Err(Failure::new(Exit::NotFound, message).hint(
            "pass --topic to set its first offsets, or check the name with 'broker-cli group list'",
        ));
    }
    let before: BTreeMap<(String, u32), i64> = before
        .into_iter()
        .map(|offset| ((offset.topic, offset.partition), offset.offset))
        .collect();
    let mut moved = Vec::new();
    for topic in topics {
        let dry_run = !reset.execute;
        let after =
            admin.reset_group_offsets(&reset.name, &topic, &reset.partitions, to, dry_run).await?;
        moved.extend(after.into_iter().map(|offset| OffsetChangeView {
            from: before.get(&(offset.topic.clone(), offset.partition)).copied(),
            topic: offset.topic,
            partition: offset.partition,
            to: offset.offset,
        }));
    }
    Ok(moved)
}

async fn list_groups(session: &Session, format: Format) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let listed = try_join(admin.list_available_groups(), admin.list_available_share_groups());
    let (consumer, share) = session.with_timeout("listing groups", listed).await?;
    let mut groups: Vec<GroupListView> = consumer.groups.iter().cloned().map(Into::into).collect();
    let mut share_groups: Vec<_> =
        share.groups.iter().cloned().map(GroupListView::of_share_group).collect();
    // The list is useful without some lags, which then show as unknown.
    let lags = join(add_lags(&admin, &mut groups), add_share_lags(&admin, &mut share_groups));
    if tokio::time::timeout(session.timeout, lags).await.is_err() {
        notice("the lag of some groups could not be read within --timeout");
    }
    groups.append(&mut share_groups);
    groups.sort_by(|a, b| a.group.cmp(&b.group));
    let complete = consumer.into_complete().and(share.into_complete());
    // Print a partial list only as a table. A user sees the error below it, but a script could
    // mistake the list for a complete one.
    if complete.is_ok() || (format == Format::Table && !groups.is_empty()) {
        output::show(format, &groups, |groups| group_table(groups))?;
    }
    Ok(complete.map(drop)?)
}

/// The groups whose lag `group list` reads concurrently.
const LAG_CONCURRENCY: usize = 16;

async fn add_lags(admin: &Admin, groups: &mut [GroupListView]) {
    stream::iter(groups)
        .for_each_concurrent(LAG_CONCURRENCY, |listed| async move {
            if let Ok((group, holds)) = admin.describe_group_with_transactions(&listed.group).await
            {
                listed.set_lag(&group, &holds);
            }
        })
        .await;
}

async fn add_share_lags(admin: &Admin, groups: &mut [GroupListView]) {
    if !groups.is_empty()
        && let Ok(queues) = admin.list_queues(None).await
    {
        groups.iter_mut().for_each(|group| group.set_share_lag(&queues));
    }
}

fn format_listed_lag(group: &GroupListView) -> String {
    let lag = match (group.lag, group.lag_min) {
        (None, known @ 1..) => format!("at least {known}"),
        (lag, _) => or_unknown(lag),
    };
    match group.held_back {
        0 => lag,
        held_back => format!("{lag} + {held_back} held back"),
    }
}

fn group_table(groups: &[GroupListView]) -> String {
    table(
        &["group", "state", "members", "coordinator", "type", "lag", "behind"],
        groups.iter().map(|group| {
            [
                group.group.clone(),
                group.state.clone(),
                group.members.to_string(),
                group.coordinator.to_string(),
                group.kind.to_owned(),
                format_listed_lag(group),
                format_lag_ms(group.lag_ms),
            ]
        }),
    )
}

fn describe(group: &GroupView) -> String {
    // Member IDs are long, so the partition table refers to members by row number.
    let labels: BTreeMap<&str, String> = (1..)
        .zip(&group.members)
        .map(|(label, member)| (member.member_id.as_str(), format!("#{label}")))
        .collect();
    let label = |id: &String| labels.get(id.as_str()).cloned().unwrap_or_else(|| id.clone());
    let members = table(
        &["", "client", "connected", "partitions", "topics", "member"],
        group.members.iter().map(|member| {
            let id = match member.static_id.as_str() {
                "" => member.member_id.clone(),
                static_id => format!("{} (static id {static_id})", member.member_id),
            };
            [
                label(&member.member_id),
                member.client_id.clone(),
                if member.connected { "yes" } else { "no" }.to_owned(),
                member.partitions.to_string(),
                list(&member.topics),
                id,
            ]
        }),
    );
    let partitions = table(
        &["topic", "part", "member", "committed", "from", "to", "lag", "behind", "status"],
        group.partitions.iter().map(|partition| {
            [
                partition.topic.clone(),
                partition.partition.to_string(),
                or_dash(partition.member_id.as_ref().map(label)),
                or_dash(partition.committed_offset),
                or_unknown(partition.log_start_offset),
                or_unknown(partition.high_watermark),
                or_unknown(partition.lag),
                format_lag_ms(partition.lag_ms),
                partition.status.clone(),
            ]
        }),
    );
    let held_back = group.partitions.iter().filter_map(|it| {
        Some(format!("partition {} of '{}' {}\n", it.partition, it.topic, it.held_by.as_ref()?))
    });
    let held_back: String = held_back.collect();
    let separator = if held_back.is_empty() { "" } else { "\n" };
    let (name, state) = (&group.group, &group.state);
    let (epoch, coordinator) = (group.epoch, group.coordinator);
    format!(
        "group {name}, {state}, epoch {epoch}, coordinated by node {coordinator}\n\n{members}\n{partitions}{separator}{held_back}"
    )
}

fn lag(lag: &LagView) -> String {
    let partitions = table(
        &["topic", "partition", "committed", "to", "lag", "behind"],
        lag.partitions.iter().map(|partition| {
            [
                partition.topic.clone(),
                partition.partition.to_string(),
                or_dash(partition.committed_offset),
                partition.high_watermark.to_string(),
                or_unknown(partition.lag),
                format_lag_ms(partition.lag_ms),
            ]
        }),
    );
    let time = lag.lag_ms.map(|ms| format!(", {}", format_lag_ms(Some(ms)))).unwrap_or_default();
    let unknown =
        format!("no committed offset for {}", output::count(lag.unknown_partitions, "partition"));
    let total = match (lag.lag, lag.unknown_partitions) {
        (None, _) => format!("unknown; {unknown}"),
        (Some(records), 0) => format!("{}{time} behind", output::count(records, "event")),
        (Some(records), _) => {
            format!("at least {}{time} behind; {unknown}", output::count(records, "event"))
        }
    };
    let held_back = match lag.held_back {
        0 => String::new(),
        count => format!("; up to {count} more held back"),
    };
    let holds = lag.partitions.iter().filter_map(|it| {
        Some(format!("partition {} of '{}' {}\n", it.partition, it.topic, it.held_by.as_ref()?))
    });
    format!("{partitions}\n{}total: {total}{held_back}\n", holds.collect::<String>())
}

fn format_lag_ms(lag_ms: Option<i64>) -> String {
    or_dash(lag_ms.map(|ms| human_duration_ms(u64::try_from(ms).unwrap_or(0))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hint_for_a_killed_member_mentions_the_session_timeout() {
        let member = |is_connected| GroupMember {
            member_id: "m".into(),
            static_id: String::new(),
            client_id: "billing".into(),
            is_connected,
            topics: vec!["orders".into()],
            partitions: 1,
        };
        let killed = empty_group_hint(&[member(false)]);
        assert!(killed.contains("10 s") && killed.contains("--wait"), "{killed}");
        assert!(!killed.contains("stop"), "{killed}");
        let alive = empty_group_hint(&[member(true)]);
        assert!(alive.contains("stop the 1") && !alive.contains("session"), "{alive}");
        let both = empty_group_hint(&[member(true), member(false)]);
        assert!(both.contains("stop the 1") && both.contains("10 s"), "{both}");
    }
}
