//! The `group` subcommands: `list`, `describe`, `lag`, `reset-offsets` and `delete`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_client::{Admin, GroupMember, Start, reason};

use super::Session;
use crate::args::{Group, Reset};
use crate::env;
use crate::failure::{Exit, Failure};
use crate::output::{
    self, Format, confirm, human_duration_ms, list, notice, or_dash, or_unknown, table,
};
use crate::shapes::{GroupListShape, GroupShape, LagShape, MovedShape, ResetShape};

pub(crate) async fn run(session: &Session, verb: Group) -> Result<(), Failure> {
    match verb {
        Group::List { out } => {
            let admin = session.connect().await?.admin();
            let listed = session.within("listing groups", admin.list_available_groups()).await?;
            let format = session.format(out);
            // Print a partial list only as a table. A user sees the error below it, but a script
            // could mistake the list for a complete one.
            if listed.is_complete() || (format == Format::Table && !listed.groups.is_empty()) {
                let groups: Vec<_> = listed.groups.iter().cloned().map(Into::into).collect();
                output::show(format, &groups, |groups| summary(groups))?;
            }
            Ok(listed.into_complete().map(drop)?)
        }
        Group::Describe { name, out } => {
            let admin = session.connect().await?.admin();
            let doing = format!("describing group '{name}'");
            let group = session.within(&doing, admin.describe_group(&name)).await?;
            output::show(session.format(out), &GroupShape::from(group), describe)
        }
        Group::Lag { name, out } => {
            let admin = session.connect().await?.admin();
            output::show(session.format(out), &complete_lag(session, &admin, &name).await?, lag)
        }
        Group::ResetOffsets(reset) => reset_offsets(session, reset).await,
        Group::Delete { name, wait } => {
            confirm(session.yes, &format!("deletes group '{name}' and its committed offsets"))?;
            let admin = session.connect().await?.admin();
            let doing = format!("deleting group '{name}'");
            let delete = async || Ok(admin.delete_group(&name).await?);
            once_empty(session, &admin, &name, wait, &doing, delete).await?;
            notice(&format!("deleted group {name}"));
            Ok(())
        }
    }
}

/// Returns the lag of every partition of a group, waiting up to the timeout for missing leaders.
async fn complete_lag(session: &Session, admin: &Admin, name: &str) -> Result<LagShape, Failure> {
    let doing = format!("reading the lag of group '{name}'");
    let deadline = env::now() + session.timeout;
    loop {
        let group = session.within(&doing, admin.describe_group(name)).await?;
        if let Some(lag) = LagShape::complete(&group) {
            return Ok(lag);
        }
        if env::now() + POLL >= deadline {
            let unknown = group.partitions.iter().filter(|it| it.known_lag().is_none());
            let unknown: Vec<_> =
                unknown.map(|it| format!("{}/{}", it.topic, it.partition)).collect();
            let what = format!("{doing}: no leader responded for {}", unknown.join(", "));
            return Err(Failure::new(Exit::TimedOut, what)
                .mend("'broker-cli group describe' shows the lag of the other partitions"));
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn reset_offsets(session: &Session, reset: Reset) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let doing = format!("resetting group '{}'", reset.name);
    let to = reset.to.start()?;
    let move_all = async || moves(&admin, &reset, to).await;
    let moved = once_empty(session, &admin, &reset.name, reset.wait, &doing, move_all).await?;
    if !reset.execute {
        notice("nothing was changed; --execute applies it");
    }
    let shape = ResetShape { group: reset.name, executed: reset.execute, offsets: moved };
    output::show(session.format(reset.out), &shape, |shape| {
        table(
            &["topic", "partition", "from", "to"],
            shape.offsets.iter().map(|moved| {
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

/// Interval between attempts while a group still has members, or a partition has no leader.
const POLL: Duration = Duration::from_millis(200);

/// Runs an operation that requires an empty group. With `wait`, retries until the members are gone
/// or the timeout expires.
async fn once_empty<T>(
    session: &Session,
    admin: &Admin,
    group: &str,
    wait: bool,
    doing: &str,
    act: impl AsyncFn() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let deadline = env::now() + session.timeout;
    loop {
        match session.within(doing, act()).await {
            Err(why) if why.is(reason::GROUP_NOT_EMPTY) => {
                if !wait || env::now() + POLL >= deadline {
                    let members = session.within(doing, admin.describe_group(group)).await;
                    return Err(match members {
                        Ok(group) => why.mend(how_to_empty(&group.members)),
                        Err(_) => why,
                    });
                }
                tokio::time::sleep(POLL).await;
            }
            done => return done,
        }
    }
}

/// Returns a hint on how to empty a group. A killed member could reconnect, so it stays in the
/// group until its session expires.
fn how_to_empty(members: &[GroupMember]) -> String {
    let connected = members.iter().filter(|member| member.is_connected).count();
    let gone = members.len() - connected;
    let wait = "their sessions will expire (after 10 s by default; see groups.session_timeout_ms): try again then, or add --wait --timeout 30s";
    match (connected, gone) {
        (0, 0) => "the last member has just left: try again".to_owned(),
        (0, gone) => format!("{gone} of its members are disconnected, and {wait}"),
        (connected, 0) => format!(
            "stop the {connected} connected member(s) that 'broker-cli group describe' lists, or add --wait"
        ),
        (connected, gone) => format!(
            "stop the {connected} connected member(s) that 'broker-cli group describe' lists; {gone} more are disconnected, and {wait}"
        ),
    }
}

/// Resets the committed offsets, or only previews the reset without `--execute`.
async fn moves(admin: &Admin, reset: &Reset, to: Start) -> Result<Vec<MovedShape>, Failure> {
    let before = admin.group_offsets(&reset.name).await?;
    let topics: BTreeSet<String> = match &reset.topic {
        Some(topic) => BTreeSet::from([topic.clone()]),
        None => before.iter().map(|offset| offset.topic.clone()).collect(),
    };
    if topics.is_empty() {
        let what = format!("group '{}' has no committed offsets", reset.name);
        return Err(Failure::new(Exit::NotFound, what).mend(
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
        moved.extend(after.into_iter().map(|offset| MovedShape {
            from: before.get(&(offset.topic.clone(), offset.partition)).copied(),
            topic: offset.topic,
            partition: offset.partition,
            to: offset.offset,
        }));
    }
    Ok(moved)
}

fn summary(groups: &[GroupListShape]) -> String {
    table(
        &["group", "state", "members", "coordinator"],
        groups.iter().map(|group| {
            [
                group.group.clone(),
                group.state.clone(),
                group.members.to_string(),
                group.coordinator.to_string(),
            ]
        }),
    )
}

fn describe(group: &GroupShape) -> String {
    // Member IDs are long, so the partition table refers to members by row number.
    let places: BTreeMap<&str, String> = (1..)
        .zip(&group.members)
        .map(|(place, member)| (member.member_id.as_str(), format!("#{place}")))
        .collect();
    let place = |id: &String| places.get(id.as_str()).cloned().unwrap_or_else(|| id.clone());
    let members = table(
        &["", "client", "connected", "partitions", "topics", "member"],
        group.members.iter().map(|member| {
            let id = match member.static_id.as_str() {
                "" => member.member_id.clone(),
                static_id => format!("{} (static id {static_id})", member.member_id),
            };
            [
                place(&member.member_id),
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
                or_dash(partition.member_id.as_ref().map(place)),
                or_dash(partition.committed_offset),
                or_unknown(partition.log_start_offset),
                or_unknown(partition.high_watermark),
                or_unknown(partition.lag),
                behind(partition.lag_ms),
                partition.status.clone(),
            ]
        }),
    );
    let (name, state) = (&group.group, &group.state);
    let (epoch, coordinator) = (group.epoch, group.coordinator);
    format!(
        "group {name}, {state}, epoch {epoch}, coordinated by node {coordinator}\n\n{members}\n{partitions}"
    )
}

fn lag(lag: &LagShape) -> String {
    let partitions = table(
        &["topic", "partition", "committed", "to", "lag", "behind"],
        lag.partitions.iter().map(|partition| {
            [
                partition.topic.clone(),
                partition.partition.to_string(),
                or_dash(partition.committed_offset),
                partition.high_watermark.to_string(),
                partition.lag.to_string(),
                behind(partition.lag_ms),
            ]
        }),
    );
    let time = lag.lag_ms.map(|ms| format!(", {}", behind(Some(ms)))).unwrap_or_default();
    format!("{partitions}\ntotal: {} records{time} behind\n", lag.lag)
}

fn behind(lag_ms: Option<i64>) -> String {
    or_dash(lag_ms.map(|ms| human_duration_ms(u64::try_from(ms).unwrap_or(0))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_waits_for_a_member_that_was_killed_is_told_for_how_long() {
        let member = |is_connected| GroupMember {
            member_id: "m".into(),
            static_id: String::new(),
            client_id: "billing".into(),
            is_connected,
            topics: vec!["orders".into()],
            partitions: 1,
        };
        let killed = how_to_empty(&[member(false)]);
        assert!(killed.contains("10 s") && killed.contains("--wait"), "{killed}");
        assert!(!killed.contains("stop"), "{killed}");
        let alive = how_to_empty(&[member(true)]);
        assert!(alive.contains("stop the 1") && !alive.contains("session"), "{alive}");
        let both = how_to_empty(&[member(true), member(false)]);
        assert!(both.contains("stop the 1") && both.contains("10 s"), "{both}");
    }
}
