//! Restores the queues of the restored topics. Every step can be repeated.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::dead_letters::Letters;
use highwater_client::feature_level;
use highwater_client::queue::{KeptFilter, MessageSelection, NewQueue, Queue};
use highwater_client::{Admin, Start, reason};

use super::Restorer;
use super::plan::{Job, Plan, Progress};
use super::queue_settings::{self, PAUSED, RETENTION};
use super::select::SelectedQueue;
use super::settings::Config;
use crate::backup::manifest::SavedFilter;
use crate::commands::backup::warn;
use crate::commands::dead_letters::all_steps;
use crate::commands::queue::{definitions, share_group_configs, share_group_of};
use crate::failure::Failure;

const SKIP_HINT: &str = "leave a queue out with --skip-queues NAME";

pub(super) fn queues(plan: &Plan) -> impl Iterator<Item = (&Job, &SelectedQueue)> {
    plan.unfinished().flat_map(|job| job.topic.queues.iter().map(move |queue| (job, queue)))
}

fn new_queue(job: &Job, queue: &SelectedQueue) -> NewQueue {
    NewQueue::new(&queue.name, &job.topic.name).settings(queue.saved.config.clone())
}

fn kept_filter(saved: &SavedFilter) -> KeptFilter {
    let offsets = saved.ranges.iter().map(|&(partition, start, end)| (partition, start..end));
    let mut kept = KeptFilter::new(&saved.filter, offsets.collect());
    kept.discards = saved.discards;
    kept
}

impl Restorer<'_> {
    /// Checks that each queue's name is free, and asks the cluster to validate the queue.
    pub(super) async fn check_queues(&self, plan: &Plan) -> Result<(), Failure> {
        let Self { session, admin, .. } = self;
        if queues(plan).next().is_none() {
            return Ok(());
        }
        self.check_feature_level(plan).await?;
        let existing = self.existing_queues().await?;
        let mut names = BTreeSet::new();
        for (job, queue) in queues(plan) {
            let name = queue.name.escape_debug();
            if !names.insert(&queue.name) {
                return Err(Failure::error(format!("two saved queues are named '{name}'"))
                    .hint("restore their topics separately, with --topics and --as"));
            }
            match existing.get(&queue.name) {
                // The first is what remains of the queue, and the second an earlier attempt's.
                Some(found) if found.is_topic_deleted || found.topic_id == job.topic_id => continue,
                Some(_) => {
                    let message = format!("queue '{name}' already exists");
                    return Err(Failure::error(message).hint(format!("delete it, or {SKIP_HINT}")));
                }
                None => {}
            }
            let planned = admin.plan_queue(new_queue(job, queue));
            match session.with_timeout(&format!("checking queue '{name}'"), planned).await {
                Err(failure) if !failure.has_reason(reason::UNKNOWN_TOPIC) => {
                    return Err(failure.and_hint(SKIP_HINT));
                }
                _ => {}
            }
        }
        // The cluster cannot check this before the queue's topic exists.
        let targets = queues(plan).filter_map(|(_, queue)| queue.dead_letter_topic());
        let permissions = targets.map(|topic| format!("publish topic {topic}"));
        self.require(permissions).await.map_err(|it| it.and_hint(SKIP_HINT))?;
        for (group, config) in self.missing_share_groups(plan).await? {
            let context = format!("checking share group '{}'", group.escape_debug());
            let planned = admin.plan_share_group_config(group, config.clone(), []);
            session.with_timeout(&context, planned).await.map_err(|it| it.and_hint(SKIP_HINT))?;
        }
        Ok(())
    }

    /// Fails if the cluster cannot store all of a queue's state.
    async fn check_feature_level(&self, plan: &Plan) -> Result<(), Failure> {
        let cluster = self.admin.cluster_info();
        let cluster = self.session.with_timeout("describing the cluster", cluster).await?;
        let has_losses =
            |it: &&SelectedQueue| it.saved.partitions.iter().any(|it| it.unreported > 0);
        let level = feature_level::SAFE_QUEUES;
        let queue = queues(plan).map(|(_, queue)| queue).find(has_losses);
        let Some(queue) = queue.filter(|_| cluster.broker.feature_level < level) else {
            return Ok(());
        };
        let name = queue.name.escape_debug();
        let message =
            format!("queue '{name}' has unreported losses, which need feature level {level}");
        Err(Failure::error(message).hint(format!(
            "upgrade all nodes and run 'broker-cli cluster finalize', or {SKIP_HINT}"
        )))
    }

    /// Fails if an empty topic has a queue that the restore does not replace, and that would delete
    /// records while the topic is filled.
    pub(super) async fn check_other_queues(&self, plan: &Plan) -> Result<(), Failure> {
        let empty = || plan.jobs.iter().filter(|job| job.progress == Progress::Empty);
        if empty().next().is_none() {
            return Ok(());
        }
        for (name, queue) in self.existing_queues().await? {
            let deletes = queue.settings.get(RETENTION).is_some_and(|it| it == "acknowledged");
            let stays = |job: &Job| {
                job.topic_id == queue.topic_id && job.topic.queues.iter().all(|it| it.name != name)
            };
            if deletes && empty().any(stays) {
                let message =
                    format!("queue '{}' could delete restored events", name.escape_debug());
                return Err(Failure::error(message).hint(
                    "delete it, or set its retention to 'topic' until the restore has finished",
                ));
            }
        }
        Ok(())
    }

    /// Returns the saved configurations of the share groups that have none in the cluster. The
    /// others keep theirs, which also applies to topics that are not restored.
    async fn missing_share_groups<'a>(
        &self,
        plan: &'a Plan,
    ) -> Result<BTreeMap<&'a str, &'a Config>, Failure> {
        let existing = share_group_configs(self.session, &self.admin).await?;
        let saved =
            queues(plan).map(|(_, it)| (share_group_of(&it.name), &it.saved.share_group_config));
        Ok(saved.filter(|(group, it)| !it.is_empty() && !existing.contains_key(*group)).collect())
    }

    pub(super) async fn existing_queues(&self) -> Result<BTreeMap<String, Queue>, Failure> {
        let queues = definitions(self.session, &self.admin).await?;
        Ok(queues.into_iter().map(|queue| (queue.name.clone(), queue)).collect())
    }

    /// Deletes the saved queues of an empty topic, so that they are created with their progress.
    pub(super) async fn delete_unused_queues(&self, job: &Job) -> Result<(), Failure> {
        for SelectedQueue { name, .. } in &job.topic.queues {
            let context = format!("replacing queue '{}'", name.escape_debug());
            match self.session.with_timeout(&context, self.admin.delete_queue(name)).await {
                Err(failure) if failure.has_reason(reason::UNKNOWN_QUEUE) => {}
                deleted => deleted?,
            }
        }
        Ok(())
    }

    pub(super) async fn restore_queues(&self, plan: &Plan) -> Result<(), Failure> {
        if queues(plan).next().is_none() {
            return Ok(());
        }
        for (group, config) in self.missing_share_groups(plan).await? {
            let context = format!("configuring share group '{}'", group.escape_debug());
            let configured = self.admin.update_share_group_config(group, config.clone(), []);
            self.session.with_timeout(&context, configured).await?;
        }
        let existing = self.existing_queues().await?;
        for (job, queue) in queues(plan) {
            let context = format!("restoring queue '{}'", queue.name.escape_debug());
            if existing.get(&queue.name).is_some_and(|found| found.is_topic_deleted) {
                self.session.with_timeout(&context, self.admin.delete_queue(&queue.name)).await?;
            }
            self.restore_queue(&context, plan, job, queue).await?;
        }
        Ok(())
    }

    /// Gives the queues their saved settings. With `retention=acknowledged`, one queue deletes what
    /// the others have finished too, so all of them must be restored first.
    pub(super) async fn start_queues(&self, plan: &Plan) -> Result<(), Failure> {
        for (_, SelectedQueue { name, saved, .. }) in queues(plan) {
            let unset = queue_settings::suspended()
                .into_keys()
                .filter(|key| !saved.config.contains_key(key));
            let context = format!("starting queue '{}'", name.escape_debug());
            let update = self.admin.update_queue(name, saved.config.clone(), unset);
            self.session.with_timeout(&context, update).await?;
        }
        Ok(())
    }

    /// Creates a queue paused, so that no worker receives a finished message before it has moved.
    async fn restore_queue(
        &self,
        context: &str,
        plan: &Plan,
        job: &Job,
        queue: &SelectedQueue,
    ) -> Result<(), Failure> {
        let Self { session, admin, .. } = self;
        let (name, saved) = (&queue.name, &queue.saved);
        let partitions = || (0..).zip(&saved.partitions);
        let new = new_queue(job, queue).settings(queue_settings::suspended()).if_not_exists();
        let new = partitions().fold(new, |new, (number, it)| new.start_at(number, it.start_offset));
        let create = async |admin: Admin| admin.create_queue(new.clone()).await;
        let created = session.change_with_retry(context, create).await?;
        if created.settings.get(PAUSED).is_some_and(|paused| paused != "true") {
            // An earlier attempt has completed the queue, and workers may have used it since.
            return Ok(());
        }
        // A share group's configuration or an earlier attempt may have left other values.
        let mut set = queue_settings::suspended();
        set.retain(|key, value| created.settings.get(key) != Some(&*value));
        if !set.is_empty() {
            session.with_timeout(context, admin.update_queue(name, set, [])).await?;
        }
        // Before the seek, which reopens what the queue has passed over without them.
        let kept: Vec<_> = saved.kept_filters.iter().map(kept_filter).collect();
        if !kept.is_empty() {
            session.with_timeout(context, admin.set_kept_filters(name, kept.clone())).await?;
        }
        // The seek also gives the queue the dead letters of its finished messages (ADR 67).
        for (number, progress) in partitions() {
            let to = Start::Offset(progress.end_offset);
            let seek = admin.restore_queue_position(name, Some(number), to, progress.unreported);
            session.with_timeout(context, seek).await?;
        }
        // The seek has removed these.
        if kept.iter().any(|it| it.discards) {
            session.with_timeout(context, admin.set_kept_filters(name, kept)).await?;
        }
        self.close_letters(context, plan, &created, queue).await?;
        for (number, progress) in partitions() {
            for offsets in progress.unfinished.chunks(MessageSelection::OFFSETS_MAX) {
                let selection =
                    MessageSelection::offsets(offsets.iter().copied()).partition(number);
                session.with_timeout(context, admin.retry_messages(name, selection)).await?;
            }
        }
        Ok(())
    }

    /// Dismisses the letters that were not waiting, if the queue has their topic or a copy of it.
    async fn close_letters(
        &self,
        context: &str,
        plan: &Plan,
        created: &Queue,
        queue: &SelectedQueue,
    ) -> Result<(), Failure> {
        let Self { session, admin, .. } = self;
        let (Some(closed), Some(name)) =
            (&queue.saved.closed_letters, created.settings.get("dead_letter_topic"))
        else {
            return Ok(());
        };
        let is_copy = |job: &Job| job.topic.name == *name && job.topic.copy.id == closed.topic_id;
        if !plan.jobs.iter().any(is_copy) {
            match session.with_timeout(context, admin.get_topic(name)).await {
                Ok(topic) if topic.id == closed.topic_id => {}
                Ok(_) => return Ok(()),
                Err(failure) if failure.has_reason(reason::UNKNOWN_TOPIC) => return Ok(()),
                Err(failure) if failure.has_reason(reason::NOT_ALLOWED) => {
                    warn(format!("{}; redriven letters may be waiting again", failure.message()));
                    return Ok(());
                }
                Err(failure) => return Err(failure),
            }
        }
        for ranges in closed.ranges.chunks(Letters::RANGES_MAX) {
            let add = |it: Letters, &(partition, start, end)| it.range(partition, start..end);
            let letters = ranges.iter().fold(Letters::of_queue(&queue.name), add);
            let lasting = [reason::NOT_ALLOWED, reason::INVALID_ARGUMENT];
            match all_steps(session, "closing", letters, async |it| admin.dismiss(it).await).await {
                Err(failure) if lasting.iter().any(|it| failure.has_reason(it)) => {
                    warn(format!(
                        "{context}: redriven letters are waiting again: {}",
                        failure.message()
                    ));
                    break;
                }
                dismissed => drop(dismissed?),
            }
        }
        Ok(())
    }
}
