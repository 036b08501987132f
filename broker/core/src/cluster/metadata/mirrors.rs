//! The commands of mirrors, and the rule that only its mirror changes a mirrored topic.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_wire::internal::change_mirror::Change;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{
    ChangeMirror, CreateTopic, FailMirroredTopic, FinishMirroredTopics, MetadataCommand,
    MetadataOutcome, MirrorImage, StopMirroredTopics,
};
use highwater_wire::shell;

use super::Metadata;
use crate::cluster::{MirrorState, MirrorView, MirroredTopic, TopicPatterns, topic_config};
use crate::error::{BrokerError, MirrorErrorKind};

const MIRRORS_MAX: usize = 8;

impl Metadata {
    pub(super) fn create_mirror(
        &mut self,
        index: u64,
        create: &MirrorImage,
    ) -> Result<(), BrokerError> {
        let id = self.id_floor + index;
        let mirror = MirrorView::from_image(MirrorImage { id, ..create.clone() });
        if self.mirrors.get(&mirror.name).is_some() {
            let why = format!("mirror '{}' already exists", mirror.name);
            return Err(MirrorErrorKind::Exists.error(why));
        }
        if self.mirrors.by_name.len() >= MIRRORS_MAX {
            return Err(invalid("mirror", format!("a cluster has at most {MIRRORS_MAX} mirrors")));
        }
        if let Some(other) = self.mirrors.schema_mirror().filter(|_| mirror.copies_schemas) {
            let why = format!("only one mirror can copy schemas, and '{}' does", other.name);
            return Err(invalid("schemas_url", why));
        }
        self.check_clashes(&mirror, &TopicPatterns::default())?;
        self.mirrors.by_name.insert(mirror.name.clone(), Arc::new(mirror));
        Ok(())
    }

    /// Fails if the mirror's patterns match a topic of another origin that `previous` did not.
    fn check_clashes(
        &self,
        mirror: &MirrorView,
        previous: &TopicPatterns,
    ) -> Result<(), BrokerError> {
        let mut clashes = self.topics.values().map(|topic| &topic.name).filter(|name| {
            mirror.patterns.matches(name)
                && !previous.matches(name)
                && self.mirrors.topic(name).is_none_or(|topic| topic.mirror != mirror.name)
        });
        let Some(first) = clashes.next() else { return Ok(()) };
        let existing = match clashes.count() {
            0 => format!("topic '{first}' already exists in this cluster; delete it"),
            more => format!(
                "topic '{first}' and {more} more already exist in this cluster; delete them"
            ),
        };
        Err(invalid("patterns", format!("{existing}, or narrow the patterns")))
    }

    pub(super) fn change_mirror(&mut self, command: &ChangeMirror) -> Result<(), BrokerError> {
        let name = &command.name;
        let found = self.mirrors.get(name).filter(|mirror| mirror.id == command.id);
        let mut mirror = MirrorView::clone(found.ok_or_else(|| MirrorErrorKind::unknown(name))?);
        match &command.change {
            Some(Change::SetPatterns(_)) if !mirror.is_discovering => {
                let why = format!("'{name}' has stopped; delete it, and create a new mirror");
                return Err(invalid("mirror", why));
            }
            Some(Change::SetPatterns(set)) => {
                let patterns = TopicPatterns(set.patterns.clone());
                let previous = std::mem::replace(&mut mirror.patterns, patterns);
                self.check_clashes(&mirror, &previous)?;
            }
            Some(Change::RecoveryPointMs(time_ms)) => {
                mirror.recovery_point_ms = mirror.recovery_point_ms.max(Some(*time_ms));
            }
            Some(Change::ReserveRounds(_)) => return Ok(()),
            Some(Change::Stop(stop)) => self.stop_topics(&mut mirror, stop)?,
            Some(Change::Survey(survey)) => mirror.survey = Some(Arc::new(survey.clone())),
            Some(Change::Finish(finish)) => self.finish_topics(&mut mirror, finish),
            Some(Change::ReleaseSchemas(_)) => {
                self.check_topics_reached(name, MirrorState::Stopping)?;
                mirror.copies_schemas = false;
            }
            Some(Change::Delete(_)) => return self.delete_mirror(&mirror),
            None => return Err(invalid("change", "this version does not support it".into())),
        }
        self.mirrors.by_name.insert(name.clone(), Arc::new(mirror));
        Ok(())
    }

    fn stop_topics(
        &mut self,
        mirror: &mut MirrorView,
        stop: &StopMirroredTopics,
    ) -> Result<(), BrokerError> {
        let listed: BTreeSet<&String> = stop.topic_ids.iter().collect();
        let is_selected = |topic: &MirroredTopic| {
            topic.state < MirrorState::Stopping
                && (stop.is_whole || listed.contains(&topic.topic_id))
        };
        if !stop.is_failover {
            // The proposer compared the listed topics with the source, but they may have changed.
            let refused = |why: String| Err(MirrorErrorKind::PromoteRefused.error(why));
            let mut deleted = listed.clone();
            for topic in self.mirrors.topics_of(&mirror.name) {
                let MirroredTopic { name, failure, .. } = &**topic;
                let is_listed = deleted.remove(&topic.topic_id);
                if is_selected(topic) && topic.state == MirrorState::Failed {
                    return refused(format!("topic '{name}' has failed: {failure}"));
                }
                if is_selected(topic) && !is_listed {
                    return refused(format!("topic '{name}' has just been added; try again"));
                }
            }
            if !deleted.is_empty() {
                return refused("a topic has just been deleted; try again".into());
            }
        }
        let stopped = self.advance_topics(&mirror.name, MirrorState::Stopping, is_selected);
        let ends_discovery = stop.is_whole && std::mem::take(&mut mirror.is_discovering);
        if stopped > 0 || ends_discovery {
            mirror.record_stop(stop);
        }
        Ok(())
    }

    /// Makes stopping topics writable. That also starts their retention, so the settings that would
    /// delete copied records are replaced in the same command.
    fn finish_topics(&mut self, mirror: &mut MirrorView, finish: &FinishMirroredTopics) {
        let listed: BTreeSet<&String> = finish.topic_ids.iter().collect();
        let is_selected = |topic: &MirroredTopic| {
            topic.state == MirrorState::Stopping && listed.contains(&topic.topic_id)
        };
        for setting in &finish.suspended {
            let topic = self.mirrors.topic(&setting.topic);
            if topic.is_some_and(|topic| topic.topic_id == setting.topic_id && is_selected(topic))
                && let Some(config) = self.topics.config_mut(&setting.topic)
            {
                config.insert(setting.key.clone(), setting.replacement.clone());
                Arc::make_mut(&mut mirror.suspended).push(setting.clone());
            }
        }
        self.advance_topics(&mirror.name, MirrorState::Stopped, is_selected);
    }

    /// Moves a mirror's selected topics to `state`, and returns their number.
    fn advance_topics(
        &mut self,
        mirror: &str,
        state: MirrorState,
        is_selected: impl Fn(&MirroredTopic) -> bool,
    ) -> usize {
        let before = self.mirrors.clone();
        let mut count = 0;
        for topic in before.topics_of(mirror).filter(|topic| is_selected(topic)) {
            let advanced = MirroredTopic { state, ..MirroredTopic::clone(topic) };
            self.mirrors.by_topic.insert(topic.name.clone(), Arc::new(advanced));
            self.topics.mark_changed(&topic.name);
            count += 1;
        }
        count
    }

    fn check_topics_reached(&self, mirror: &str, state: MirrorState) -> Result<(), BrokerError> {
        match self.mirrors.topics_of(mirror).find(|topic| topic.state < state) {
            Some(topic) => Err(MirrorErrorKind::Active.error(format!(
                "topic '{}' has not stopped mirroring; first run '{}' or '{}'",
                topic.name,
                shell::command("broker-cli mirror promote", mirror, ""),
                shell::command("broker-cli mirror failover", mirror, "")
            ))),
            None => Ok(()),
        }
    }

    fn delete_mirror(&mut self, mirror: &MirrorView) -> Result<(), BrokerError> {
        let name = &mirror.name;
        self.check_topics_reached(name, MirrorState::Stopped)?;
        // Until the registry has skipped IDs, it could repeat those that the source assigned last.
        if mirror.copies_schemas && mirror.has_failed_over {
            return Err(MirrorErrorKind::Active.error(format!(
                "the schema registry has not failed over; first run '{}'",
                shell::command("broker-cli mirror failover", name, "")
            )));
        }
        let before = self.mirrors.clone();
        for topic in before.topics_of(name) {
            self.mirrors.by_topic.remove(&topic.name);
        }
        self.mirrors.by_name.remove(name);
        Ok(())
    }

    /// Keeps the first failure. A topic that has begun to stop cannot fail.
    pub(super) fn fail_mirrored_topic(&mut self, fail: &FailMirroredTopic) -> MetadataOutcome {
        if let Some(topic) = self.mirrors.by_topic.get_mut(&fail.name)
            && topic.topic_id == fail.topic_id
            && topic.state == MirrorState::Mirroring
        {
            let topic = Arc::make_mut(topic);
            topic.state = MirrorState::Failed;
            topic.failure.clone_from(&fail.failure);
        }
        MetadataOutcome::default()
    }

    /// Rejects a client's change to a mirrored topic, and a mirror's change to any other topic.
    pub(super) fn check_topic_owner(&self, command: &MetadataCommand) -> Result<(), BrokerError> {
        let mirror = self.mirror_with_id(command.mirror_id);
        let name = match (&command.command, command.mirror_id) {
            (Some(Command::CreateTopic(create)), 1..) => {
                let is_wanted =
                    |it: &MirrorView| it.is_discovering && it.patterns.matches(&create.name);
                return check_copied(&create.name, mirror.is_some_and(is_wanted));
            }
            (Some(Command::UpdateTopic(update)), 0) => {
                let Some(topic) = self.topics.get(&update.name) else { return Ok(()) };
                if topic_config::is_local_change(&topic.config, &update.set, &update.unset) {
                    return Ok(());
                }
                &update.name
            }
            (Some(Command::UpdateTopic(update)), _) => &update.name,
            (Some(Command::AddPartitions(add)), _) => &add.name,
            _ => return Ok(()),
        };
        if command.mirror_id == 0 {
            return self.mirrors.check_writable(name);
        }
        let topic = self.mirrors.topic(name).filter(|it| it.state == MirrorState::Mirroring);
        check_copied(name, topic.zip(mirror).is_some_and(|(it, mirror)| it.mirror == mirror.name))
    }

    /// Records the origin of a new topic, if a mirror created it.
    pub(super) fn record_topic_origin(&mut self, create: &CreateTopic, mirror_id: u64) {
        let Some(mirror) = self.mirror_with_id(mirror_id) else { return };
        let topic = MirroredTopic {
            name: create.name.clone(),
            topic_id: create.id.clone(),
            mirror: mirror.name.clone(),
            source_id: create.source_id[..].try_into().unwrap_or_default(),
            state: MirrorState::Mirroring,
            failure: String::new(),
        };
        self.mirrors.by_topic.insert(create.name.clone(), Arc::new(topic));
    }

    fn mirror_with_id(&self, id: u64) -> Option<&MirrorView> {
        self.mirrors.values().find(|mirror| mirror.id == id).map(AsRef::as_ref)
    }
}

fn check_copied(topic: &str, is_copied: bool) -> Result<(), BrokerError> {
    match is_copied {
        true => Ok(()),
        false => Err(invalid("mirror", format!("topic '{topic}' is no longer being copied"))),
    }
}

fn invalid(field: &str, why: String) -> BrokerError {
    BrokerError::InvalidArgument { field: field.to_owned(), why }
}
