//! Reads a source's topics, their settings, and the bounds of their logs.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use futures::future::join_all;

use super::brokers::Brokers;
use super::responses::{self, ByTopic, Coded};
use super::{failures, requests};
use crate::kafka::errors;
use crate::mirrors::source::{
    LogBound, SourceError, SourceErrorKind, SourceLeader, SourceMetadata, SourceResult,
    SourceSetting, SourceTopic, TopicPartition,
};

/// The topics or partitions in one request. With the longest names, it stays below 1 MiB.
pub(super) const REQUEST_ITEMS_MAX: usize = 2_000;
/// The topics in one DescribeConfigs request, whose response is large.
const CONFIG_TOPICS_MAX: usize = 200;
/// The memory for one topic's settings.
const SETTINGS_BYTES_MAX: usize = 256 << 10;
/// Values of `config_source`.
const TOPIC_CONFIG: i8 = 1;
const DEFAULT_CONFIG: i8 = 5;

const DESCRIBE: &str = "describe the topic";
const READ_SETTINGS: &str = "read the topic's settings";
const LIST_OFFSETS: &str = "list offsets";

pub(super) async fn metadata(
    brokers: &Brokers,
    names: Option<&[String]>,
) -> SourceResult<SourceMetadata> {
    let chunks: Vec<Option<&[String]>> = match names {
        Some(names) if !names.is_empty() => names.chunks(REQUEST_ITEMS_MAX).map(Some).collect(),
        all_or_none => vec![all_or_none],
    };
    let mut metadata = SourceMetadata::default();
    for chunk in chunks {
        let response = brokers.call_any(&requests::metadata(chunk), responses::metadata).await?;
        brokers.set_addresses(response.brokers)?;
        metadata.cluster_id = response.cluster_id;
        let mut topics: BTreeMap<_, _> =
            response.topics.into_iter().map(|(name, it)| (name, topic(it))).collect();
        match chunk {
            None => metadata.topics = topics,
            Some(names) => {
                for name in names {
                    let found = topics.remove(name);
                    let found = found.unwrap_or_else(|| Err(failures::omitted(DESCRIBE)));
                    metadata.topics.entry(name.clone()).or_insert(found);
                }
            }
        }
    }
    if !metadata.topics.values().all(|it| it.as_ref().is_ok_and(|it| !it.leaders.contains(&None))) {
        brokers.prefer_another();
    }
    Ok(metadata)
}

fn topic(topic: Coded<responses::Topic>) -> SourceResult<SourceTopic> {
    let responses::Topic { id, is_internal, leaders } =
        topic.map_err(|code| failures::from_code(DESCRIBE, code))?;
    if id == [0; 16] {
        let why =
            "the source's topic has no ID: it needs inter.broker.protocol.version 2.8 or later";
        return Err(SourceError::new(SourceErrorKind::Unsupported, why));
    }
    let leader = |(broker, epoch)| (broker >= 0).then_some(SourceLeader { broker, epoch });
    Ok(SourceTopic { id, is_internal, leaders: leaders.into_iter().map(leader).collect() })
}

pub(super) async fn configs(
    brokers: &Brokers,
    names: &[String],
) -> SourceResult<Vec<SourceResult<Vec<SourceSetting>>>> {
    let mut all = Vec::with_capacity(names.len());
    for chunk in names.chunks(CONFIG_TOPICS_MAX) {
        let request = requests::describe_configs(chunk);
        let found = brokers.call_any(&request, responses::describe_configs).await?;
        let mut found: HashMap<_, _> = found.into_iter().collect();
        all.extend(chunk.iter().map(|it| item(READ_SETTINGS, found.remove(it)).and_then(settings)));
    }
    Ok(all)
}

fn settings(found: Vec<responses::Setting>) -> SourceResult<Vec<SourceSetting>> {
    let with_value = |responses::Setting { name, value, origin }| {
        let (is_default, is_topic_override) = (origin == DEFAULT_CONFIG, origin == TOPIC_CONFIG);
        Some(SourceSetting { name, value: value?, is_default, is_topic_override })
    };
    let settings: Vec<SourceSetting> = found.into_iter().filter_map(with_value).collect();
    let bytes = settings.iter().map(|it| size_of_val(it) + it.name.len() + it.value.len());
    match bytes.sum::<usize>() <= SETTINGS_BYTES_MAX {
        true => Ok(settings),
        false => Err(failures::invalid("the source", "the topic's settings are too large")),
    }
}

pub(super) async fn list_offsets(
    brokers: &Brokers,
    partitions: &[TopicPartition],
    bound: LogBound,
) -> SourceResult<Vec<SourceResult<u64>>> {
    let names: BTreeSet<String> = partitions.iter().map(|(name, _)| name.clone()).collect();
    let names = Vec::from_iter(names);
    let metadata = metadata(brokers, Some(&names)).await?;
    let mut results: HashMap<TopicPartition, SourceResult<u64>> = HashMap::new();
    let mut by_address: BTreeMap<String, Vec<(TopicPartition, i32)>> = BTreeMap::new();
    for partition in partitions {
        match leader(&metadata, partition).and_then(|it| Ok((brokers.address(it.broker)?, it))) {
            Ok((address, leader)) => {
                by_address.entry(address).or_default().push((partition.clone(), leader.epoch));
            }
            Err(error) => _ = results.insert(partition.clone(), Err(error)),
        }
    }
    let mut calls = Vec::new();
    for (address, led) in &by_address {
        for chunk in led.chunks(REQUEST_ITEMS_MAX) {
            calls.push(list_offsets_at(brokers, address, chunk, bound));
        }
    }
    results.extend(join_all(calls).await.into_iter().flatten());
    if results.values().any(Result::is_err) {
        brokers.prefer_another();
    }
    Ok(partitions.iter().map(|partition| results[partition].clone()).collect())
}

fn leader(metadata: &SourceMetadata, (name, index): &TopicPartition) -> SourceResult<SourceLeader> {
    let topic = metadata.topics[name].as_ref().map_err(SourceError::clone)?;
    let leader = topic.leaders.get(*index as usize).ok_or(errors::UNKNOWN_TOPIC_OR_PARTITION);
    item(LIST_OFFSETS, Some(leader.and_then(|it| it.ok_or(errors::LEADER_NOT_AVAILABLE))))
}

async fn list_offsets_at(
    brokers: &Brokers,
    address: &str,
    partitions: &[(TopicPartition, i32)],
    bound: LogBound,
) -> Vec<(TopicPartition, SourceResult<u64>)> {
    let request = requests::list_offsets(partitions, bound);
    let found = brokers.call(address, &request, responses::list_offsets).await;
    let found = found.map(PartitionResults::new);
    let offset = |partition: &TopicPartition| -> SourceResult<u64> {
        let offset = found.as_ref().map_err(SourceError::clone)?.get(LIST_OFFSETS, partition)?;
        offset.ok_or_else(|| failures::omitted(LIST_OFFSETS))
    };
    partitions.iter().map(|(partition, _)| (partition.clone(), offset(partition))).collect()
}

/// The partitions of a response, which may be in any order.
pub(super) struct PartitionResults<T>(HashMap<String, HashMap<u32, Coded<T>>>);

impl<T: Copy> PartitionResults<T> {
    pub(super) fn new(topics: ByTopic<T>) -> Self {
        Self(topics.into_iter().map(|(name, it)| (name, it.into_iter().collect())).collect())
    }

    pub(super) fn get(&self, action: &str, (name, index): &TopicPartition) -> SourceResult<T> {
        item(action, self.0.get(name).and_then(|partitions| partitions.get(index)).copied())
    }
}

/// Converts what a response holds for one requested item.
pub(super) fn item<T>(action: &str, found: Option<Coded<T>>) -> SourceResult<T> {
    found.ok_or_else(|| failures::omitted(action))?.map_err(|it| failures::from_code(action, it))
}
