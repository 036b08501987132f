//! The `topic` subcommands: `create`, `list`, `describe`, `alter`, `delete`, `trim` and `options`.
//!
//! Names and values are validated by the broker, so that all clients get the same checks.

mod create;
mod starting;
mod trim;

use std::collections::BTreeMap;

use futures::{StreamExt, stream};
use highwater_client::inspection::Change;
use highwater_client::{Admin, reason};
use serde_json::json;

use super::{Session, losses};
use crate::args::Topic;
use crate::deletion::{Loss, warn_if_unit_is_missing};
use crate::failure::{Exit, Failure};
use crate::output::{
    self, human_bytes, human_setting, list, notice, or_dash, or_unknown, table, wrap_words,
};
use crate::views::{OptionView, TopicListView, TopicView};

/// The most requests in flight for a command that covers many topics or partitions.
const CONCURRENT_REQUESTS: usize = 32;

pub(crate) async fn run(session: &Session, subcommand: Topic) -> Result<(), Failure> {
    match subcommand {
        Topic::Create(arguments) => create::run(session, arguments).await,
        Topic::List { internal } => {
            let admin = session.connect().await?.admin();
            let topics =
                session.with_timeout("listing topics", admin.list_topics(internal)).await?;
            let mut topics: Vec<TopicListView> = topics.into_iter().map(Into::into).collect();
            let mut mirrors =
                session.with_timeout("listing topics", admin.read_only_topics()).await?;
            topics.iter_mut().for_each(|it| it.mirror = mirrors.remove(&it.topic.name));
            if tokio::time::timeout(session.timeout, add_sizes(&admin, &mut topics)).await.is_err()
            {
                notice("warning: some sizes are unknown; try a longer --timeout");
            }
            output::show(session.format(), &topics, |topics| topic_table(topics))
        }
        Topic::Describe { name } => {
            let admin = session.connect().await?.admin();
            let context = format!("describing '{name}'");
            let topic = session.with_timeout(&context, admin.get_topic(&name)).await?;
            let mut topic = TopicView::from(topic);
            session.with_timeout(&context, add_details(&admin, &mut topic)).await?;
            output::show(session.format(), &topic, describe)
        }
        Topic::Alter { name, config, unset, partitions, replication_factor, dry_run } => {
            let admin = session.connect().await?.admin();
            let context = format!("changing '{name}'");
            if let Some(factor) = replication_factor {
                // Validate it first, so that an invalid factor changes nothing else.
                session
                    .with_timeout(&context, admin.plan_replication_factor(&name, factor))
                    .await?;
                warn_if_two_replicas(&format!("topic {name}"), factor as usize);
            }
            if dry_run {
                let partitions = partitions.unwrap_or(0);
                return preview_change(session, &admin, &name, &config, &unset, partitions).await;
            }
            if let Some(partitions) = partitions {
                confirm_growth(session, &admin, &name, partitions).await?;
            }
            let mut topic = None;
            if !config.is_empty() || !unset.is_empty() {
                confirm_change(session, &admin, &name, &config, &unset, partitions).await?;
                let changed = admin.update_topic(&name, config.clone(), unset);
                topic = Some(session.with_timeout(&context, changed).await?);
            }
            let in_part = |failure: Failure, changed: &Option<_>| match changed {
                Some(_) => failure.and_hint("the other changes were made"),
                None => failure,
            };
            if let Some(partitions) = partitions {
                let added = session.change_with_retry(&context, async |admin: Admin| {
                    admin.add_partitions(&name, partitions).await
                });
                topic = Some(added.await.map_err(|it| in_part(with_limit_hint(it), &topic))?);
            }
            if let Some(factor) = replication_factor {
                let changed = admin.set_replication_factor(&name, factor);
                if session
                    .with_timeout(&context, changed)
                    .await
                    .map_err(|it| in_part(it, &topic))?
                    > 0
                {
                    notice(
                        "the replicas change in the background; 'cluster health --wait' waits for that",
                    );
                    topic = None;
                }
            }
            let topic = match topic {
                Some(topic) => topic,
                None => session.with_timeout(&context, admin.get_topic(&name)).await?,
            };
            notice(&format!("changed topic {name}"));
            let mut topic = match partitions {
                Some(_) => starting::wait(session, topic, session.format()).await,
                None => TopicView::from(topic),
            };
            // The change is done, so a failed lookup must not fail the command.
            _ = session.with_timeout(&context, add_details(&admin, &mut topic)).await;
            report_adjusted_settings(config, &topic);
            output::show(session.format(), &topic, summarize)
        }
        Topic::Delete { name, if_exists, dry_run } => match delete(session, &name, dry_run).await {
            Err(failure) if if_exists && failure.has_reason(reason::UNKNOWN_TOPIC) => {
                notice(&format!("topic {name} does not exist"));
                output::data(session.format(), &json!({"name": name, "deleted": false}))
            }
            outcome => outcome,
        },
        Topic::Trim(arguments) => trim::run(session, arguments).await,
        Topic::Restore(arguments) => super::backup::restore_topic(session, arguments).await,
        Topic::Options => {
            let admin = session.connect().await?.admin();
            let options = session.with_timeout("listing options", admin.topic_options()).await?;
            let options: Vec<OptionView> = options.into_iter().map(Into::into).collect();
            output::show(session.format(), &options, |options| option_table(options))
        }
    }
}

async fn delete(session: &Session, name: &str, is_dry_run: bool) -> Result<(), Failure> {
    let change = Change::DeleteTopic(name.to_owned());
    if is_dry_run {
        return losses::dry_run(session, change).await;
    }
    losses::confirm_loss(session, change).await?;
    let admin = session.connect().await?.admin();
    session.with_timeout(&format!("deleting '{name}'"), admin.delete_topic(name)).await?;
    notice(&format!("deleted topic {name}"));
    output::data(session.format(), &json!({"name": name, "deleted": true}))
}

/// Validates a change and prints what it would delete, for `--dry-run`.
async fn preview_change(
    session: &Session,
    admin: &Admin,
    name: &str,
    set: &[(String, String)],
    unset: &[String],
    partitions: u32,
) -> Result<(), Failure> {
    set.iter().for_each(|(key, value)| warn_if_unit_is_missing(name, key, value));
    let planned = admin.preview_topic_update(name, set.to_vec(), unset.to_vec(), partitions);
    let planned = session.with_timeout(&format!("changing '{name}'"), planned).await?;
    losses::warn_before_update(admin, name, set, unset, partitions).await;
    let loss = Loss::for_change(planned.deletion.as_ref());
    let loss = loss.map_or_else(String::new, |loss| format!(", and {}", loss.summary));
    session.preview(&format!("changes topic '{name}'{loss}"))
}

/// Asks for confirmation before a configuration change that deletes records. Also validates the new
/// `partitions`, so that their rejection leaves the configuration unchanged.
async fn confirm_change(
    session: &Session,
    admin: &Admin,
    name: &str,
    set: &[(String, String)],
    unset: &[String],
    partitions: Option<u32>,
) -> Result<(), Failure> {
    set.iter().for_each(|(key, value)| warn_if_unit_is_missing(name, key, value));
    let planned =
        admin.preview_topic_update(name, set.to_vec(), unset.to_vec(), partitions.unwrap_or(0));
    let deletion = session.with_timeout(&format!("changing '{name}'"), planned).await?.deletion;
    match Loss::for_change(deletion.as_ref()).filter(|loss| loss.is_destructive) {
        Some(loss) => {
            losses::warn_before_update(admin, name, set, unset, 0).await;
            let (topic, set, unset) =
                (name.to_owned(), set.iter().cloned().collect(), unset.to_vec());
            let change = Change::UpdateTopic { topic, set, unset, partitions: 0 };
            losses::confirm(session, &[change], &format!("{} in topic {name}", loss.summary)).await
        }
        None => Ok(()),
    }
}

/// Asks for confirmation before new partitions move the keys of an ordered queue or a compacted topic.
async fn confirm_growth(
    session: &Session,
    admin: &Admin,
    name: &str,
    partitions: u32,
) -> Result<(), Failure> {
    let (topic, set, unset) = (name.to_owned(), Default::default(), Vec::new());
    let change = Change::UpdateTopic { topic, set, unset, partitions };
    let preview = match losses::request(admin, &change).await {
        Ok(preview) => preview,
        // The change itself reports it.
        Err(failure) if losses::is_callers_mistake(&failure) => return Ok(()),
        Err(failure) => losses::unchecked(&change, &failure),
    };
    losses::confirm_if_destructive(session, &change, &preview).await
}

/// Fails unless a topic with `count` partitions has all the `selected` ones.
pub(super) fn check_partitions(count: usize, selected: &[u32]) -> Result<(), Failure> {
    let Some(missing) = selected.iter().find(|it| **it as usize >= count) else { return Ok(()) };
    Err(Failure::new(
        Exit::NotFound,
        format!("the topic has no partition {missing}: it has {count}"),
    ))
}

/// Warns about two replicas, which users of Kafka expect to survive the loss of one.
pub(super) fn warn_if_two_replicas(subject: &str, replicas: usize) {
    if replicas == 2 {
        notice(&format!(
            "warning: with 2 replicas, {subject} cannot lose a node, because a majority needs both; use 3 to survive a failure"
        ));
    }
}

/// Replaces the default `OVERLOADED` hint, because retrying does not help at a topic or partition
/// limit.
fn with_limit_hint(failure: Failure) -> Failure {
    failure.hint_if(
        reason::OVERLOADED,
        "delete unused topics, or raise the limit in the configuration of every broker",
    )
}

/// Reports settings that were not stored as requested: a value that an older broker has capped, or
/// a Kafka setting that has no effect here.
fn report_adjusted_settings(
    requested: impl IntoIterator<Item = (String, String)>,
    topic: &TopicView,
) {
    for (key, value) in requested {
        match topic.config.get(&key) {
            None => notice(&format!(
                "{key} is a Kafka setting that Highwater does not need; it was ignored"
            )),
            Some(stored) => {
                let numbers = value.parse::<i64>().ok().zip(stored.parse::<i64>().ok());
                if numbers.is_some_and(|(value, stored)| value != stored) {
                    notice(&format!("{key} was set to its maximum, {stored}, instead of {value}"));
                }
            }
        }
    }
}

/// Looks up the topics' sizes. A size stays unknown unless every partition's leader responds.
async fn add_sizes(admin: &Admin, topics: &mut [TopicListView]) {
    let add_size = async |listed: &mut TopicListView| {
        if let Ok(topic) = admin.get_topic(&listed.topic.name).await {
            let sizes = topic.partitions.iter().map(|it| it.offsets().map(|_| it.size_bytes));
            listed.size_bytes = sizes.sum();
        }
        if is_tiered(&listed.topic.config) {
            let status = admin.remote_status(Some(&listed.topic.name)).await.ok();
            listed.remote_bytes =
                Some(status.and_then(|it| it.partitions.iter().map(|it| it.remote_bytes).sum()));
        }
    };
    stream::iter(topics).for_each_concurrent(CONCURRENT_REQUESTS, add_size).await;
}

fn topic_table(topics: &[TopicListView]) -> String {
    table(
        &["name", "partitions", "replicas", "size", "configured"],
        topics.iter().map(|listed| {
            let topic = &listed.topic;
            let mirror = listed.mirror.iter().map(|mirror| format!("read-only (mirror {mirror})"));
            let config = topic.config.iter().map(|(key, value)| format!("{key}={value}"));
            let config: Vec<String> = mirror.chain(config).collect();
            let mut size = or_unknown(listed.size_bytes.map(human_bytes));
            if let Some(remote) = listed.remote_bytes {
                size += &format!(" ({} remote)", or_unknown(remote.map(human_bytes)));
            }
            [
                topic.name.clone(),
                topic.partitions.to_string(),
                topic.replication_factor.to_string(),
                size,
                list(&config),
            ]
        }),
    )
}

/// The maximum number of partitions listed individually after `alter`.
const LISTED_MAX: usize = 20;

/// Formats a topic after a change. Above [`LISTED_MAX`], partitions are only counted by state.
fn summarize(topic: &TopicView) -> String {
    if topic.partitions.len() <= LISTED_MAX {
        return describe(topic);
    }
    let mut states: BTreeMap<&str, usize> = BTreeMap::new();
    for partition in &topic.partitions {
        *states.entry(partition.state.as_str()).or_default() += 1;
    }
    let states: Vec<String> =
        states.iter().map(|(state, count)| format!("{count} {state}")).collect();
    format!(
        "{}\n\n{} partitions: {} ('topic describe' lists them)\n\n{}",
        title(topic),
        topic.partitions.len(),
        list(&states),
        settings(topic)
    )
}

fn title(TopicView { name, id, mirror, .. }: &TopicView) -> String {
    match mirror {
        Some(mirror) => format!("topic {name}, id {id}, read-only (mirror {mirror})"),
        None => format!("topic {name}, id {id}"),
    }
}

fn is_tiered(config: &BTreeMap<String, String>) -> bool {
    config.get("remote.storage.enable").is_some_and(|value| value == "true")
}

/// Formats the local and the remote part of each partition, if the topic is tiered.
fn tiers(topic: &TopicView) -> String {
    if !is_tiered(&topic.config) {
        return String::new();
    }
    let rows = topic.partitions.iter().map(|it| {
        [
            it.partition.to_string(),
            or_unknown(it.local_start_offset),
            or_unknown(it.size_bytes.map(human_bytes)),
            or_unknown(it.remote_bytes.map(human_bytes)),
        ]
    });
    table(&["partition", "local from", "local size", "remote size"], rows) + "\n"
}

fn settings(topic: &TopicView) -> String {
    table(
        &["key", "value"],
        topic.config.iter().map(|(key, value)| [key.clone(), human_setting(key, value)]),
    )
}

/// Looks up what a topic's description does not include.
async fn add_details(admin: &Admin, topic: &mut TopicView) -> Result<(), Failure> {
    add_tiers(admin, topic).await?;
    add_stable_offsets(admin, topic).await?;
    topic.mirror = admin.read_only_topics().await?.remove(&topic.name);
    Ok(())
}

async fn add_tiers(admin: &Admin, topic: &mut TopicView) -> Result<(), Failure> {
    // The settings are empty if the caller may not see them.
    if !is_tiered(&topic.config) && !topic.config.is_empty() {
        return Ok(());
    }
    let status = admin.remote_status(Some(&topic.name)).await?;
    for tiered in status.partitions {
        if let Some(partition) = topic.partitions.get_mut(tiered.partition as usize) {
            partition.local_start_offset = tiered.local_start_offset;
            partition.remote_bytes = tiered.remote_bytes;
        }
    }
    Ok(())
}

/// Looks up the open transactions. A stable offset is unknown if its leader does not respond.
async fn add_stable_offsets(admin: &Admin, topic: &mut TopicView) -> Result<(), Failure> {
    let mut filled: Vec<_> =
        topic.partitions.iter_mut().filter(|it| it.high_watermark > it.log_start_offset).collect();
    filled.iter_mut().for_each(|it| it.stable_offset = None);
    let ranges: Vec<_> = filled.iter().map(|it| (it.partition, 0..0)).collect();
    let backlogs = admin.backlogs_with_names(&topic.name, &ranges).await?;
    for (partition, backlog) in filled.into_iter().zip(backlogs) {
        let Some(backlog) = backlog else { continue };
        // A transaction may have begun since the high watermark was read.
        let held_by =
            backlog.held_by.filter(|it| Some(it.stable_offset) < partition.high_watermark);
        partition.stable_offset =
            held_by.as_ref().map(|it| it.stable_offset).or(partition.high_watermark);
        partition.held_by = held_by.map(Into::into);
    }
    Ok(())
}

fn describe(topic: &TopicView) -> String {
    let partitions = table(
        &[
            "partition",
            "leader",
            "epoch",
            "replicas",
            "in sync",
            "from",
            "to",
            "stable",
            "size",
            "state",
        ],
        topic.partitions.iter().map(|partition| {
            [
                partition.partition.to_string(),
                or_dash(partition.leader),
                or_unknown(Some(partition.epoch).filter(|epoch| *epoch > 0)),
                list(&partition.replicas),
                list(&partition.in_sync),
                or_unknown(partition.log_start_offset),
                or_unknown(partition.high_watermark),
                or_unknown(partition.stable_offset),
                or_unknown(partition.size_bytes.map(human_bytes)),
                partition.state.clone(),
            ]
        }),
    );
    let held_back = topic.partitions.iter();
    let held_back = held_back
        .filter_map(|it| Some(format!("partition {} {}\n", it.partition, it.held_by.as_ref()?)));
    let partitions = match held_back.collect::<String>() {
        held_back if held_back.is_empty() => partitions,
        held_back => format!("{partitions}\n{held_back}"),
    };
    let config = settings(topic);
    let quarantined = topic.partitions.iter().flat_map(|partition| {
        partition.quarantined.iter().map(move |replica| {
            [
                partition.partition.to_string(),
                replica.node.to_string(),
                replica.why.clone(),
                or_dash(Some(&replica.repair).filter(|repair| !repair.is_empty())),
            ]
        })
    });
    let quarantined: Vec<[String; 4]> = quarantined.collect();
    let quarantined = match quarantined.is_empty() {
        true => String::new(),
        false => table(&["partition", "node", "quarantine reason", "repair"], quarantined) + "\n",
    };
    format!("{}\n\n{partitions}\n{}{quarantined}{config}", title(topic), tiers(topic))
}

/// Formats each key with its default, description and allowed values, wrapped to 80 columns.
fn option_table(options: &[OptionView]) -> String {
    let mut text = String::new();
    for option in options {
        let default = human_setting(&option.key, &option.default);
        text += &format!("{} = {default}\n", option.key);
        for line in wrap_words(&option.description, OPTION_COLUMNS)
            .into_iter()
            .chain(wrap_words(&format!("Values: {}", option.bounds), OPTION_COLUMNS))
        {
            text += &format!("    {line}\n");
        }
    }
    text
}

/// The terminal width minus the indent.
const OPTION_COLUMNS: usize = 76;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::views::PartitionView;

    #[test]
    fn summary_counts_the_partitions_of_a_large_topic() {
        let partition = |partition| PartitionView {
            partition,
            leader: Some(1),
            epoch: 1,
            replicas: vec![1],
            in_sync: vec![1],
            log_start_offset: Some(0),
            high_watermark: Some(0),
            stable_offset: Some(0),
            held_by: None,
            size_bytes: Some(0),
            local_start_offset: Some(0),
            remote_bytes: Some(0),
            state: if partition == 7 { "leaderless" } else { "healthy" }.to_owned(),
            quarantined: vec![],
        };
        let topic = |partitions| TopicView {
            name: "wide".into(),
            id: "1".into(),
            partitions: (0..partitions).map(partition).collect(),
            config: BTreeMap::new(),
            mirror: None,
        };
        let text = summarize(&topic(1_000));
        assert!(text.lines().count() < 10, "{text}");
        assert!(text.contains("1000 partitions: 999 healthy, 1 leaderless"), "{text}");
        assert_eq!(describe(&topic(1_000)).lines().count(), 1_005);
        assert_eq!(summarize(&topic(3)), describe(&topic(3)));
    }

    #[test]
    fn the_options_fit_a_terminal() {
        let option = OptionView {
            key: "cleanup.policy".into(),
            default: "delete".into(),
            bounds: "delete, compact or compact,delete (empty to keep every record)".into(),
            description: "What happens to old records: delete drops whole segments by age and size, compact keeps the last record of each key.".into(),
        };
        let text = option_table(&[option]);
        assert!(text.lines().all(|line| line.len() <= 80) && text.lines().count() == 4, "{text}");
    }
}
