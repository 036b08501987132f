//! Proposes changes to mirrors, and a mirror's changes to its topics.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_wire::internal::change_mirror::Change;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{
    ChangeMirror, CreateTopic, FailMirroredTopic, FinishMirroredTopics, MetadataCommand,
    MirrorImage, MirrorSurvey, SetMirrorPatterns, UpdateTopic,
};

use super::commands::command;
use crate::cluster::node::Node;
use crate::cluster::{MirrorStop, MirrorView, MirroredTopic, TopicPatterns};
use crate::error::BrokerError;

/// Round numbers in one reservation. A metadata index has at most 53 bits, so they fit in 63.
const ROUNDS_PER_BLOCK: u64 = 1 << 10;
/// Maximum length of a stored failure, which may quote the source.
const FAILURE_BYTES_MAX: usize = 512;

impl Node {
    /// Stores a new mirror.
    pub async fn create_mirror(
        &self,
        name: &str,
        patterns: &TopicPatterns,
        source_cluster_id: &str,
        copies_schemas: bool,
    ) -> Result<(), BrokerError> {
        let create = MirrorImage {
            name: name.to_owned(),
            patterns: patterns.as_slice().to_vec(),
            source_cluster_id: source_cluster_id.to_owned(),
            is_discovering: true,
            copies_schemas,
            ..MirrorImage::default()
        };
        self.propose_command(command(Command::CreateMirror(create))).await.map(drop)
    }

    /// Replaces a mirror's patterns. The topics that it already copies are not affected.
    pub async fn alter_mirror(
        &self,
        mirror: &MirrorView,
        patterns: &TopicPatterns,
    ) -> Result<(), BrokerError> {
        let set = SetMirrorPatterns { patterns: patterns.as_slice().to_vec() };
        self.change_mirror(mirror, Change::SetPatterns(set)).await.map(drop)
    }

    /// Deletes a mirror whose topics have all stopped.
    pub async fn delete_mirror(&self, mirror: &MirrorView) -> Result<(), BrokerError> {
        self.change_mirror(mirror, Change::Delete(true)).await.map(drop)
    }

    pub async fn save_recovery_point(
        &self,
        mirror: &MirrorView,
        time_ms: i64,
    ) -> Result<(), BrokerError> {
        self.change_mirror(mirror, Change::RecoveryPointMs(time_ms)).await.map(drop)
    }

    pub async fn save_mirror_survey(
        &self,
        mirror: &MirrorView,
        survey: MirrorSurvey,
    ) -> Result<(), BrokerError> {
        self.change_mirror(mirror, Change::Survey(survey)).await.map(drop)
    }

    /// Returns round numbers above all that were reserved before, by any node for any mirror.
    pub async fn reserve_mirror_rounds(
        &self,
        mirror: &MirrorView,
    ) -> Result<Range<u64>, BrokerError> {
        let index = self.change_mirror(mirror, Change::ReserveRounds(true)).await?;
        Ok(index * ROUNDS_PER_BLOCK..(index + 1) * ROUNDS_PER_BLOCK)
    }

    /// Moves all of the topics to `Stopping`, or none.
    pub async fn stop_mirror(
        &self,
        mirror: &MirrorView,
        stop: MirrorStop,
    ) -> Result<(), BrokerError> {
        self.change_mirror(mirror, Change::Stop(stop)).await.map(drop)
    }

    /// Moves topics from `Stopping` to `Stopped`.
    pub async fn finish_mirrored_topics(
        &self,
        mirror: &MirrorView,
        finish: FinishMirroredTopics,
    ) -> Result<(), BrokerError> {
        self.change_mirror(mirror, Change::Finish(finish)).await.map(drop)
    }

    /// Opens the schema registry to clients. Fails unless every topic has begun to stop.
    pub async fn release_mirror_schemas(&self, mirror: &MirrorView) -> Result<(), BrokerError> {
        self.change_mirror(mirror, Change::ReleaseSchemas(true)).await.map(drop)
    }

    /// Returns the command's index.
    async fn change_mirror(&self, mirror: &MirrorView, change: Change) -> Result<u64, BrokerError> {
        let change =
            ChangeMirror { name: mirror.name.clone(), id: mirror.id, change: Some(change) };
        Ok(self.propose_command(command(Command::ChangeMirror(change))).await?.applied_index)
    }

    /// Creates a read-only topic with the default replication factor, and does not wait for its
    /// leaders. The caller must have validated `config`.
    pub async fn create_mirrored_topic(
        &self,
        mirror: &MirrorView,
        name: &str,
        source_id: [u8; 16],
        partitions: u32,
        config: BTreeMap<String, String>,
    ) -> Result<(), BrokerError> {
        let placed = self.place_topic(name, partitions, 0, Vec::new())?;
        let create = CreateTopic { config, source_id: source_id.to_vec().into(), ..placed };
        self.propose_as_mirror(mirror, Command::CreateTopic(create)).await
    }

    /// Grows a mirrored topic to `partitions` partitions.
    pub async fn grow_mirrored_topic(
        &self,
        mirror: &MirrorView,
        topic: &MirroredTopic,
        partitions: u32,
    ) -> Result<(), BrokerError> {
        let view = self.shared_member_view()?;
        let local = view.topics.get(&topic.name).filter(|local| local.id == topic.topic_id);
        let local = local.ok_or_else(|| self.unknown_topic(&topic.name))?;
        let Some(add) = self.place_partitions(local, partitions, Vec::new())? else {
            return Ok(());
        };
        self.propose_as_mirror(mirror, Command::AddPartitions(add)).await
    }

    /// Changes a mirrored topic's settings, which the caller must have validated.
    pub async fn configure_mirrored_topic(
        &self,
        mirror: &MirrorView,
        topic: &MirroredTopic,
        set: BTreeMap<String, String>,
        unset: Vec<String>,
    ) -> Result<(), BrokerError> {
        let update =
            UpdateTopic { name: topic.name.clone(), id: topic.topic_id.clone(), set, unset };
        self.propose_as_mirror(mirror, Command::UpdateTopic(update)).await
    }

    async fn propose_as_mirror(
        &self,
        mirror: &MirrorView,
        change: Command,
    ) -> Result<(), BrokerError> {
        let change = MetadataCommand { mirror_id: mirror.id, ..command(change) };
        self.propose_command(change).await.map(drop)
    }

    /// Moves a topic from `Mirroring` to `Failed`. Has no effect in another state.
    pub async fn fail_mirrored_topic(
        &self,
        topic: &MirroredTopic,
        why: &str,
    ) -> Result<(), BrokerError> {
        let fail = FailMirroredTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id.clone(),
            failure: why[..why.floor_char_boundary(FAILURE_BYTES_MAX)].to_owned(),
        };
        self.propose_command(command(Command::FailMirroredTopic(fail))).await.map(drop)
    }
}
