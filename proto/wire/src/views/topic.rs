//! Topics in a list.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::v1;

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct TopicSummaryView {
    pub name: String,
    pub id: String,
    pub partitions: u32,
    pub replication_factor: u32,
    /// The settings that were set; empty if the caller may not see them.
    pub config: BTreeMap<String, String>,
}

impl From<v1::TopicSummary> for TopicSummaryView {
    fn from(topic: v1::TopicSummary) -> Self {
        let v1::TopicSummary { name, id, partitions, replication_factor, config, .. } = topic;
        Self { name, id, partitions, replication_factor, config }
    }
}
