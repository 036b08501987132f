//! Plans a restore: runs the checks that precede any change, and detects an earlier attempt.

use std::collections::{BTreeMap, BTreeSet};

use futures::stream::{self, StreamExt, TryStreamExt};
use highwater_client::{AdminError, Isolation, NewTopic, NodeState, Start, TopicListing, reason};

use super::Restorer;
use super::partition::{self, Contents, Target};
use super::schedules::with_schedules;
use super::select::SelectedTopic;
use super::settings::{self, Config, Marker};
use crate::backup::data;
use crate::backup::manifest::is_compacted;
use crate::backup::meter::Goal;
use crate::commands::backup::{
    CONCURRENT_PARTITIONS, enforces_permissions, lacks_permission, warn,
};
use crate::commands::topic::warn_if_two_replicas;
use crate::failure::{Exit, Failure};
use crate::output::notice;

const EXISTS_HINT: &str = "delete it first, or restore under another name: --as 'restored-{topic}'";

pub(super) struct Plan {
    pub(super) marker: Marker,
    /// The number of nodes that can take a replica.
    nodes: u32,
    pub(super) jobs: Vec<Job>,
    /// The topics that `--skip-damaged` excludes.
    pub(super) damaged_topics: Vec<String>,
}

/// The restore of one topic.
pub(super) struct Job {
    pub(super) topic: SelectedTopic,
    /// The id of the topic in the cluster; empty until it is created.
    pub(super) topic_id: String,
    pub(super) progress: Progress,
    /// The settings that the topic ends up with.
    pub(super) config: Config,
    /// The saved settings that [`settings::hold_back_retention`] turned off.
    pub(super) held_back: Config,
    replication_factor: u32,
    pub(super) contents: Vec<Contents>,
}

/// The state in which an earlier attempt at the same restore left a topic.
#[derive(PartialEq, Eq)]
pub(super) enum Progress {
    New,
    /// It was created otherwise, and has never had a record.
    Empty,
    /// Each partition matches the backup up to the end offset listed here.
    Partial(Vec<i64>),
    Finished,
}

impl Plan {
    pub(super) fn topics_with_schedules(&self) -> Vec<&SelectedTopic> {
        with_schedules(self.unfinished().map(|job| &job.topic))
    }

    pub(super) fn unfinished(&self) -> impl Iterator<Item = &Job> {
        self.jobs.iter().filter(|job| job.progress != Progress::Finished)
    }
}

impl Job {
    pub(super) fn new_topic(&self) -> NewTopic {
        NewTopic {
            name: self.topic.name.clone(),
            partitions: u32::try_from(self.topic.copy.partitions.len()).unwrap_or(u32::MAX),
            replication_factor: self.replication_factor,
            config: self.config.clone(),
        }
    }
}

/// Returns the groups that have offsets in these topics.
pub(super) fn groups<'a>(jobs: impl Iterator<Item = &'a Job>) -> BTreeSet<&'a str> {
    jobs.flat_map(|job| &job.topic.offsets).map(|(group, _)| group.as_str()).collect()
}

impl Restorer<'_> {
    pub(super) async fn plan(&self, mut topics: Vec<SelectedTopic>) -> Result<Plan, Failure> {
        let Self { session, admin, .. } = self;
        let cluster = session.with_timeout("describing the cluster", admin.cluster_info()).await?;
        let level = cluster.broker.feature_level;
        topics.iter_mut().flat_map(|it| &mut it.queues).for_each(|it| it.upgrade_to(level));
        // A partition with replicas on dead nodes may never elect a leader.
        let live = cluster.nodes.iter().filter(|it| it.alive && it.state != NodeState::Draining);
        let nodes = u32::try_from(live.count()).unwrap_or(u32::MAX).max(1);

        let marker = Marker::new(&topics);
        let mut plan = Plan { marker, nodes, jobs: Vec::new(), damaged_topics: Vec::new() };
        for topic in topics {
            let mut config = topic.copy.config.clone();
            let replication_factor = topic.copy.replication_factor.min(nodes);
            if let Some((key, value)) = settings::fit_to_replicas(
                &mut config,
                if replication_factor == 0 { nodes } else { replication_factor },
            ) {
                warn(format!(
                    "'{}' is restored without {key}={value}: it has too few replicas",
                    topic.name
                ));
            }
            config.extend(self.arguments.config.iter().cloned());
            plan.jobs.push(Job {
                replication_factor,
                topic,
                topic_id: String::new(),
                progress: Progress::New,
                config,
                held_back: Config::new(),
                contents: Vec::new(),
            });
        }
        let goal = Goal::read(plan.jobs.iter().flat_map(|job| job.topic.copy.files()));
        self.files.meter.during("checking the files", goal, self.check_files(&mut plan)).await?;
        self.check_existing_topics(&mut plan).await?;
        self.check_settings(&mut plan).await?;
        self.check_groups(&plan).await?;
        self.check_queues(&plan).await?;
        self.check_other_queues(&plan).await?;
        self.check_schedules(&plan.topics_with_schedules()).await?;
        Ok(plan)
    }

    /// Reads every file that the restore needs, and reports all damage.
    async fn check_files(&self, plan: &mut Plan) -> Result<(), Failure> {
        for mut job in std::mem::take(&mut plan.jobs) {
            let copy = &job.topic.copy;
            let checked: Vec<_> = stream::iter(&copy.partitions)
                .map(|saved| partition::check(self.files, saved, is_compacted(&copy.config)))
                .buffered(CONCURRENT_PARTITIONS)
                .try_collect()
                .await?;
            job.contents.extend(checked.into_iter().flatten());
            let mut is_intact = job.contents.len() == copy.partitions.len();
            for file in &copy.schedules {
                let scanned = data::scan(self.files, file, 0).await?;
                is_intact &= scanned.inspect_err(|damage| notice(&damage.to_string())).is_ok();
            }
            if is_intact {
                plan.jobs.push(job);
            } else {
                plan.damaged_topics.push(job.topic.source);
            }
        }
        if plan.damaged_topics.is_empty() || self.arguments.skip_damaged {
            return Ok(());
        }
        let names = plan.damaged_topics.join("', '");
        Err(Failure::error(format!("the backup of '{names}' is damaged"))
            .hint("restore the other topics with --skip-damaged, or an earlier run with --run"))
    }

    /// Accepts an existing topic only if an earlier attempt at this restore created it, or with
    /// `--into-empty` if it is empty.
    async fn check_existing_topics(&self, plan: &mut Plan) -> Result<(), Failure> {
        let listed =
            self.session.with_timeout("listing topics", self.admin.list_topics_at_leader());
        let existing: BTreeMap<String, TopicListing> =
            listed.await?.into_iter().map(|topic| (topic.name.clone(), topic)).collect();
        let mirrored = self
            .session
            .with_timeout("listing mirrored topics", self.admin.read_only_topics())
            .await?;
        let mut unmarked = Vec::new();
        for (index, job) in plan.jobs.iter_mut().enumerate() {
            let Some(existing_topic) = existing.get(&job.topic.name) else { continue };
            if let Some(mirror) = mirrored.get(&job.topic.name) {
                let message = format!(
                    "topic '{}' already exists, and only mirror '{mirror}' can write to it",
                    job.topic.name
                );
                return Err(Failure::error(message)
                    .hint("restore under another name: --as 'restored-{topic}'"));
            }
            job.topic_id.clone_from(&existing_topic.id);
            let has_same_partitions = existing_topic.partitions == job.new_topic().partitions;
            match Marker::from_config(&existing_topic.config) {
                Some(marker) if marker == plan.marker && has_same_partitions => {
                    job.progress = Progress::Partial(self.restored_ends(job).await?);
                }
                Some(_) => {
                    let message = format!(
                        "'{}' belongs to a different, unfinished restore",
                        existing_topic.name
                    );
                    return Err(Failure::error(message)
                        .hint("resume that restore with its original --run, --topics and --as, or delete the topic"));
                }
                None => unmarked.push((index, has_same_partitions)),
            }
        }
        // Markers are removed last, one topic at a time. So an unmarked topic can belong to this
        // restore only if all other topics exist and are fully restored, and at least one is still
        // marked.
        let is_full = |job: &Job| match &job.progress {
            Progress::Partial(ends) => ends.iter().eq(job
                .topic
                .copy
                .partitions
                .iter()
                .map(|partition| &partition.next_offset)),
            _ => false,
        };
        let full = plan.jobs.iter().filter(|job| is_full(job)).count();
        let was_finishing = full > 0 && full + unmarked.len() == plan.jobs.len();
        let mut conflicts = Vec::new();
        for (index, has_same_partitions) in unmarked {
            let job = &mut plan.jobs[index];
            if was_finishing && has_same_partitions && self.is_finished(job).await? {
                job.progress = Progress::Finished;
            } else if !self.arguments.into_empty {
                conflicts.push(format!("topic '{}' already exists", job.topic.name));
            } else if !has_same_partitions {
                conflicts.push(format!(
                    "topic '{}' already exists with another number of partitions",
                    job.topic.name
                ));
            } else if self.session.with_timeout("checking for events", self.is_empty(job)).await? {
                job.progress = Progress::Empty;
            } else {
                conflicts
                    .push(format!("topic '{}' already exists and has had events", job.topic.name));
            }
        }
        if conflicts.is_empty() {
            return Ok(());
        }
        let failure = Failure::error(conflicts.join("; ")).hint(EXISTS_HINT);
        Err(match self.arguments.into_empty {
            true => failure,
            false => {
                failure.and_hint("if it has never had an event, as after 'apply', add --into-empty")
            }
        })
    }

    /// Whether a job's existing topic has never had a record.
    pub(super) async fn is_empty(&self, job: &Job) -> Result<bool, AdminError> {
        let (name, id) = (&job.topic.name, &job.topic_id);
        for partition in 0..job.new_topic().partitions {
            let end = self.admin.fetch_batches_with_isolation(
                name,
                id,
                partition,
                Start::Latest,
                1,
                Isolation::Uncommitted,
            );
            if end.await?.high_watermark > 0 {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn restored_ends(&self, job: &Job) -> Result<Vec<i64>, Failure> {
        let mut ends = Vec::new();
        for target in self.targets(job) {
            ends.push(match target.verified_end_offset(0).await? {
                Some(end) => end,
                // Restored schedules and queues may already have added or deleted records.
                None if target.is_finished(false).await? => target.copy.next_offset,
                None => return Err(target.divergence_error()),
            });
        }
        Ok(ends)
    }

    async fn is_finished(&self, job: &Job) -> Result<bool, Failure> {
        for target in self.targets(job) {
            if !target.is_finished(is_compacted(&job.topic.copy.config)).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) fn targets<'a>(&'a self, job: &'a Job) -> impl Iterator<Item = Target<'a>> {
        let partitions = job.topic.copy.partitions.iter().zip(&job.contents);
        (0..).zip(partitions).map(move |(partition, (copy, contents))| Target {
            session: self.session,
            admin: &self.admin,
            files: self.files,
            topic: &job.topic.name,
            topic_id: &job.topic_id,
            partition,
            copy,
            start: contents.start,
        })
    }

    /// Asks the cluster to validate each topic's name, settings, limits and permissions.
    async fn check_settings(&self, plan: &mut Plan) -> Result<(), Failure> {
        let Self { session, admin, .. } = self;
        let options = session.with_timeout("listing topic settings", admin.topic_options()).await?;
        let defaults: Config =
            options.into_iter().map(|option| (option.key, option.default_value)).collect();
        let overrides: Config = self.arguments.config.iter().cloned().collect();
        for job in plan.jobs.iter_mut().filter(|job| job.progress != Progress::Finished) {
            let name = &job.topic.name;
            let context = format!("checking '{}'", name.escape_debug());
            let validate = async |config: Config| match job.progress {
                Progress::New => admin.plan_topic(NewTopic { config, ..job.new_topic() }).await,
                _ => admin.plan_topic_update(name, config, [], 0).await,
            };
            let mut planned = validate(job.config.clone()).await;
            // The cluster may have no store, or too low a feature level.
            if let Err(error) = &planned
                && !error.is_retriable()
                && let Some(local) = settings::without_tiering(&job.config, &overrides)
                && let Ok(accepted) = validate(local.clone()).await
            {
                warn(format!(
                    "'{name}' is restored without tiered storage, so all of it needs local disk space: {error}"
                ));
                (job.config, planned) = (local, Ok(accepted));
            }
            let planned = planned.map_err(|error| {
                Failure::from(error).context(&context).hint_if(reason::TOPIC_EXISTS, EXISTS_HINT)
            })?;
            // Without a saved factor, the broker's default counts dead nodes too.
            let wanted = job.topic.copy.replication_factor.max(planned.replication_factor);
            job.replication_factor = wanted.min(plan.nodes);
            warn_if_two_replicas(&format!("topic {name}"), job.replication_factor as usize);
            // The broker returns values such as '7d' in their stored form.
            job.config.extend(
                planned.config.into_iter().filter(|setting| overrides.contains_key(&setting.0)),
            );

            job.held_back = settings::hold_back_retention(
                &mut job.config,
                &defaults,
                &overrides,
                &job.contents,
            );
            let possible = job.replication_factor;
            if possible < wanted && job.progress == Progress::New {
                warn(format!(
                    "'{name}' is restored with replication factor {possible} instead of {wanted}, because only {possible} of the nodes can take replicas"
                ));
            }
            if job.topic.copy.replication_factor == 0 && possible == wanted {
                job.replication_factor = 0;
            }
        }
        Ok(())
    }

    /// Checks that each group has no members, and that the caller may commit its offsets.
    async fn check_groups(&self, plan: &Plan) -> Result<(), Failure> {
        let Self { session, admin, .. } = self;
        let groups = groups(plan.unfinished());
        if groups.is_empty() {
            return Ok(());
        }
        let listed = session.with_timeout("listing groups", admin.list_groups()).await?;
        let active: Vec<String> = listed
            .iter()
            .filter(|listing| listing.members > 0 && groups.contains(listing.group.as_str()))
            .map(|listing| format!("group '{}' has active members", listing.group.escape_debug()))
            .collect();
        if !active.is_empty() {
            return Err(Failure::error(active.join("; "))
                .hint("stop them, or leave a group's offsets alone with --skip-groups NAME"));
        }
        let permissions = groups.iter().map(|group| format!("consume group {group}"));
        let hint = "grant it, or leave the group's offsets alone with --skip-groups NAME";
        self.require(permissions).await.map_err(|failure| failure.hint(hint))
    }

    /// Fails if the caller lacks any of these permissions.
    pub(super) async fn require(
        &self,
        permissions: impl Iterator<Item = String>,
    ) -> Result<(), Failure> {
        if !enforces_permissions(self.session, &self.admin).await? {
            return Ok(());
        }
        for permission in permissions {
            if lacks_permission(self.session, &self.admin, &permission).await? {
                let message = format!("permission '{}' is missing", permission.escape_debug());
                return Err(Failure::new(Exit::NotAllowed, message));
            }
        }
        Ok(())
    }
}
