//! Selects the saved topics to restore, the run that each comes from, and its new name.

use highwater_client::feature_level;
use std::collections::{BTreeMap, BTreeSet};

use super::queue_settings::{fit_unfinished, rename_dead_letter_topics};
use crate::args::{Restore, RunChoice};
use crate::backup::coverage::Hidden;
use crate::backup::manifest::{Run, SavedOffset, SavedQueue, TopicCopy};
use crate::backup::repository::Repository;
use crate::commands::backup::create::within;
use crate::commands::backup::latest::{self, BlankRuns};
use crate::commands::backup::{check_patterns, is_selected, warn};
use crate::failure::Failure;
use crate::manifest::matches_any;
use crate::output;

const TOPIC_NAME_CHARS_MAX: usize = 249;

/// Committed offsets, each with its group.
pub(super) type Offsets = Vec<(String, SavedOffset)>;

/// A saved topic to restore.
pub(super) struct SelectedTopic {
    /// The topic's name in the backup.
    pub(super) source: String,
    /// The topic's name in the cluster.
    pub(super) name: String,
    pub(super) run: u64,
    pub(super) copy: TopicCopy,
    pub(super) offsets: Offsets,
    pub(super) queues: Vec<SelectedQueue>,
}

/// A saved queue to restore.
pub(super) struct SelectedQueue {
    /// The feature level of the cluster that was backed up.
    feature_level: u32,
    /// The queue's name in the cluster.
    pub(super) name: String,
    pub(super) saved: SavedQueue,
}

/// What to restore.
pub(super) struct Selected {
    pub(super) topics: Vec<SelectedTopic>,
    /// The damaged runs that `--skip-damaged` has left out.
    pub(super) skipped_runs: Vec<u64>,
    /// The runs whose schemas are needed, whichever topics are intact.
    pub(super) schema_runs: Vec<u64>,
}

/// Collects the newest copy of each topic. Runs must be added newest first.
struct Selection<'a> {
    arguments: &'a Restore,
    topics: Vec<SelectedTopic>,
    seen_ids: BTreeSet<String>,
    /// The cluster that the newest topic of each name came from.
    clusters: BTreeMap<String, String>,
    /// The clusters and names of the topics that lost to another cluster's.
    passed_over: BTreeSet<(String, String)>,
    /// By position in `topics`: what permissions hid from every run of the topic so far, or `None` if
    /// that is unknown.
    gaps: BTreeMap<usize, Option<BTreeSet<Hidden>>>,
    /// The clusters whose runs so far may lack schemas.
    lacking_schemas: BTreeSet<String>,
    schema_runs: Vec<u64>,
    /// The IDs of the topics of which an earlier run was found to have lost events.
    rolled_back: BTreeSet<String>,
}

pub(super) async fn select(
    repository: &Repository,
    arguments: &Restore,
) -> Result<Selected, Failure> {
    let mut selection = Selection::new(arguments);
    if let Some(damage) = repository.index_damage() {
        warn(format!("{damage}; using the manifests in runs/"));
    }
    let mut skipped_runs = Vec::new();
    match arguments.run {
        Some(choice) => {
            let run = repository.load(repository.resolve(choice)?).await??;
            if matches!(choice, RunChoice::Latest) {
                check_latest(repository, &run).await?;
            }
            selection.add(&run)?;
        }
        None => skipped_runs = selection.add_all(repository).await?,
    }
    let Selection { mut topics, clusters, schema_runs, .. } = selection;
    let names: Vec<&str> = clusters.keys().map(String::as_str).collect();
    check_patterns(&arguments.topics, &names, "the backup")?;
    if names.len() > 1 && !arguments.name.contains("{topic}") {
        return Err(Failure::usage(
            "several topics would get the same name: include {topic} in --as",
        ));
    }
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    if let Some([a, b]) = topics.windows(2).find(|pair| pair[0].name == pair[1].name) {
        let message = format!("'{}' and '{}' would both be named '{}'", a.source, b.source, a.name);
        return Err(Failure::usage(message).hint("restore them separately, with --topics or --run"));
    }
    topics.iter_mut().for_each(|topic| skip_queues(topic, &arguments.skip_queues));
    rename_dead_letter_topics(&mut topics);
    Ok(Selected { topics, skipped_runs, schema_runs })
}

/// Fails if the newest run is from a cluster that was never restored or used.
async fn check_latest(repository: &Repository, run: &Run) -> Result<(), Failure> {
    if let Some(BlankRuns { runs, earlier_run }) = latest::blank_runs(repository).await?
        && runs.contains(&run.number)
    {
        let number = run.number;
        return Err(Failure::error(format!(
            "nothing was restored: run {number} has no events, and is from another cluster than run {earlier_run}"
        ))
        .hint(format!("choose with --run {earlier_run} or --run {number}")));
    }
    latest::alternatives(repository, run).await.iter().for_each(warn);
    Ok(())
}

/// Leaves out the queues that `patterns` match, and gives the others their names in the cluster.
fn skip_queues(topic: &mut SelectedTopic, patterns: &[String]) {
    let saved_queues = topic.queues.len();
    topic.queues.retain(|queue| !matches_any(patterns, &queue.name));
    let skips_any = topic.queues.len() < saved_queues;
    for queue in &mut topic.queues {
        queue.name = queue_name(&queue.name, &topic.source, &topic.name);
        if skips_any {
            queue.hold_back_retention();
        }
    }
    fit_unfinished(&mut topic.queues);
}

impl<'a> Selection<'a> {
    fn new(arguments: &'a Restore) -> Self {
        let (topics, seen_ids, clusters, passed_over) = Default::default();
        let (gaps, lacking_schemas, schema_runs, rolled_back) = Default::default();
        Self {
            arguments,
            topics,
            seen_ids,
            clusters,
            passed_over,
            gaps,
            lacking_schemas,
            schema_runs,
            rolled_back,
        }
    }

    /// Adds every run, and returns the damaged ones that `--skip-damaged` has left out.
    async fn add_all(&mut self, repository: &Repository) -> Result<Vec<u64>, Failure> {
        let mut blank_runs = Vec::new();
        if let Some(BlankRuns { runs, earlier_run }) = latest::blank_runs(repository).await? {
            warn(format!(
                "ignoring run {}: no events, and from another cluster than run {earlier_run}; --run restores a single run",
                output::list(&runs)
            ));
            blank_runs = runs;
        }
        let (mut has_all_topics, mut skipped_runs) = (false, Vec::new());
        for number in repository.runs().rev().filter(|number| !blank_runs.contains(number)) {
            match repository.load(number).await? {
                Ok(run) => {
                    let newer = self.topics.len();
                    if newer == 0 && !run.missing.is_empty() {
                        latest::alternatives(repository, &run).await.iter().for_each(warn);
                    }
                    self.add(&run)?;
                    if !has_all_topics && (1..self.topics.len()).contains(&newer) {
                        warn(format!(
                            "the topics from run {number} may lack the results of what was consumed in later runs; --run restores a single run"
                        ));
                    }
                    has_all_topics |= run.selection.is_empty() && !run.hides(Hidden::Topics);
                }
                Err(damage) if self.has_all_named_topics() => {
                    warn(format!("{damage}; topics that only this run has are not restored"));
                }
                // It may hold the last copy of a topic that was deleted since.
                Err(damage) if has_all_topics => {
                    if !self.arguments.skip_damaged {
                        return Err(Failure::from(damage).hint(
                            "restore the other runs with --skip-damaged, or choose one with --run",
                        ));
                    }
                    warn(damage);
                    skipped_runs.insert(0, number);
                }
                // Falling back to an older run would silently restore stale data.
                Err(damage) => {
                    return Err(Failure::from(damage).hint("choose another run with --run"));
                }
            }
        }
        Ok(skipped_runs)
    }

    fn has_all_named_topics(&self) -> bool {
        let patterns = &self.arguments.topics;
        !patterns.is_empty() && patterns.iter().all(|name| self.clusters.contains_key(name))
    }

    fn add(&mut self, run: &Run) -> Result<(), Failure> {
        let mut offsets: BTreeMap<&str, Offsets> = BTreeMap::new();
        for (group, saved) in &run.groups {
            for offset in saved.iter().filter(|_| !matches_any(&self.arguments.skip_groups, group))
            {
                offsets.entry(&offset.topic).or_default().push((group.clone(), offset.clone()));
            }
        }
        self.fill_gaps(run, &mut offsets);
        for topic in &self.topics {
            let earlier = run.topics.get(&topic.source);
            if earlier.is_some_and(|earlier| topic.copy.is_rolled_back_from(earlier))
                && self.rolled_back.insert(topic.copy.id.clone())
            {
                warn(latest::rollback_advice(&topic.source, topic.run, run.number));
            }
        }
        let selected_before = self.topics.len();
        for (source, copy) in &run.topics {
            if !is_selected(&self.arguments.topics, source)
                || !self.seen_ids.insert(copy.id.clone())
            {
                continue;
            }
            let Some(name) = self.name_for(run, source, copy)? else { continue };
            if run.hidden.as_ref().is_none_or(|hidden| !hidden.is_empty()) {
                self.gaps.insert(self.topics.len(), run.hidden.clone());
            }
            self.topics.push(SelectedTopic {
                source: source.clone(),
                name,
                run: run.number,
                copy: copy.clone(),
                offsets: offsets.remove(source.as_str()).unwrap_or_default(),
                queues: queues_of(run, source).collect(),
            });
        }
        let adds_topics = self.topics.len() > selected_before;
        let explains_empty_restore = self.topics.is_empty() && !run.missing.is_empty();
        if adds_topics || explains_empty_restore {
            run.warnings().iter().for_each(warn);
        }
        self.add_schemas(run, adds_topics);
        Ok(())
    }

    /// Returns the name under which to restore a topic, or `None` to leave it out.
    fn name_for(
        &mut self,
        run: &Run,
        source: &str,
        copy: &TopicCopy,
    ) -> Result<Option<String>, Failure> {
        let (name, number) = (self.arguments.name.replace("{topic}", source), run.number);
        match self.clusters.get(source) {
            None => {
                self.clusters.insert(source.to_owned(), run.cluster_id.clone());
                Ok(Some(name))
            }
            // A producer can re-create a topic that was deleted by mistake. The user then needs the
            // deleted topic rather than the newer one, so both are restored.
            Some(cluster) if *cluster == run.cluster_id || run.cluster_id.is_empty() => {
                let name = deleted_name(&name, &copy.id);
                warn(format!(
                    "'{source}' was deleted and created again; the deleted topic from run {number} is restored as '{name}'"
                ));
                Ok(Some(name))
            }
            // The older run is from another cluster, typically the one that the current cluster was
            // restored from.
            Some(_) => {
                if self.passed_over.insert((run.cluster_id.clone(), source.to_owned()))
                    && let Some(newer) = self.topics.iter().find(|topic| topic.source == source)
                    && newer.copy.ends_before(copy)
                {
                    let newer = newer.run;
                    return Err(Failure::error(format!(
                        "nothing was restored: '{source}' in run {newer} is from another cluster than in run {number}, and lacks some of its events"
                    ))
                    .hint(format!("choose with --run {number} or --run {newer}")));
                }
                warn(format!(
                    "run {number} has a '{source}' from another cluster; restore it with --run"
                ));
                Ok(None)
            }
        }
    }

    /// Takes from an earlier run what permissions hid from the later runs of the same topics. Earlier
    /// progress only repeats work.
    fn fill_gaps(&mut self, run: &Run, offsets: &mut BTreeMap<&str, Offsets>) {
        let number = run.number;
        let selected = self.topics.iter().flat_map(|topic| &topic.queues);
        let queue_names: BTreeSet<String> = selected.map(|queue| queue.name.clone()).collect();
        self.gaps.retain(|position, gaps| {
            let topic = &mut self.topics[*position];
            let earlier = run.topics.get(&topic.source).filter(|it| it.id == topic.copy.id);
            let Some(earlier) = earlier else { return true };
            let queues = queues_of(run, &topic.source).filter(|it| !queue_names.contains(&it.name));
            let queues: Vec<_> = queues.collect();
            let Some(gaps) = gaps else {
                for queue in &queues {
                    let (name, newer) = (queue.name.escape_debug(), topic.run);
                    warn(format!(
                        "queue '{name}' was deleted, or hidden from run {newer}; --run {number} restores it"
                    ));
                }
                return queues.is_empty() && run.hidden.is_none();
            };
            let mut taken = Vec::new();
            if gaps.contains(&Hidden::TopicSettings)
                && topic.copy.config.is_empty()
                && !earlier.config.is_empty()
            {
                topic.copy.config.clone_from(&earlier.config);
                taken.push("settings");
            }
            if gaps.contains(&Hidden::Offsets)
                && topic.add_offsets(offsets.remove(topic.source.as_str()).unwrap_or_default())
            {
                taken.push("committed offsets");
            }
            if gaps.contains(&Hidden::Queues) && !queues.is_empty() {
                topic.add_queues(queues);
                taken.push("queues");
            }
            if !taken.is_empty() {
                let (source, taken) = (&topic.source, taken.join(" and "));
                warn(format!(
                    "'{source}' gets the {taken} that later runs lack from run {number}, so work since then can repeat"
                ));
            }
            if let Some(hidden) = &run.hidden {
                gaps.retain(|kind| hidden.contains(kind));
            }
            !gaps.is_empty()
        });
    }

    /// The schemas come from the newest run, from those of the topics, and from earlier runs as long
    /// as the later ones may lack some.
    fn add_schemas(&mut self, run: &Run, adds_topics: bool) {
        let is_newest = self.arguments.topics.is_empty() && self.schema_runs.is_empty();
        let fills_gap = self.lacking_schemas.remove(&run.cluster_id);
        if is_newest || fills_gap {
            self.schema_runs.push(run.number);
        }
        // A registry that has been used is saved even if it is empty.
        let may_lack_schemas =
            run.hides(Hidden::Schemas) || (run.hidden.is_none() && run.schemas.is_none());
        if (is_newest || fills_gap || adds_topics) && may_lack_schemas {
            self.lacking_schemas.insert(run.cluster_id.clone());
        }
    }
}

impl SelectedTopic {
    /// Adds an earlier run's offsets of the groups that have none. Returns whether there were any.
    fn add_offsets(&mut self, earlier: Offsets) -> bool {
        let groups: BTreeSet<String> =
            self.offsets.iter().map(|(group, _)| group.clone()).collect();
        let before = self.offsets.len();
        for (group, mut saved) in earlier.into_iter().filter(|(group, _)| !groups.contains(group)) {
            if let Some(partition) = self.copy.partitions.get(saved.partition as usize) {
                saved.offset = saved.offset.min(partition.next_offset);
                self.offsets.push((group, saved));
            }
        }
        self.offsets.len() > before
    }

    /// Adds queues of an earlier run.
    fn add_queues(&mut self, earlier: Vec<SelectedQueue>) {
        for mut queue in earlier {
            let partitions = queue.saved.partitions.into_iter().zip(&self.copy.partitions);
            queue.saved.partitions = partitions.map(|(saved, copy)| within(saved, copy)).collect();
            self.queues.push(queue);
        }
    }
}

/// Returns the queues of a topic, under their saved names.
fn queues_of(run: &Run, topic: &str) -> impl Iterator<Item = SelectedQueue> {
    let queues = run.queues.iter().filter(move |(_, saved)| saved.topic == topic);
    let feature_level = run.feature_level;
    queues.map(move |(name, saved)| SelectedQueue {
        name: name.clone(),
        saved: saved.clone(),
        feature_level,
    })
}

impl SelectedQueue {
    /// Changes a share group's queue as finalizing the upgrade to `level` would have done.
    pub(super) fn upgrade_to(&mut self, level: u32) {
        let is_share_queue = self.name.contains(':');
        if !(is_share_queue
            && (self.feature_level + 1..=level).contains(&feature_level::SAFE_QUEUES))
        {
            return;
        }
        let saved = &mut self.saved;
        if !saved.share_group_config.contains_key("share.isolation.level") {
            saved.config.remove("isolation");
        }
        if let Some(action) = saved.config.get_mut("on_failure").filter(|action| *action == "drop")
        {
            "drop-rejected".clone_into(action);
        }
    }
}

/// Returns the name of a queue whose topic `source` is restored as `topic`. The original queue may
/// still exist, so a renamed topic's queues are renamed too.
fn queue_name(queue: &str, source: &str, topic: &str) -> String {
    match queue.rsplit_once(':') {
        // A share group finds its queue by the name `GROUP:TOPIC`.
        Some((group, _)) => format!("{group}:{topic}"),
        None if topic == source => queue.to_owned(),
        None => format!("{topic}.{queue}"),
    }
}

/// Returns the name under which to restore a deleted topic whose name has been reused.
fn deleted_name(name: &str, id: &str) -> String {
    let suffix = format!(".deleted-{}", id.get(..8).unwrap_or(id));
    name.chars().take(TOPIC_NAME_CHARS_MAX - suffix.len()).chain(suffix.chars()).collect()
}
