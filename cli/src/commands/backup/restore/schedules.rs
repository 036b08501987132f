//! Restores schedules, with their topics or alone (`--only-schedules`).

use std::collections::HashSet;
use std::time::{Duration, UNIX_EPOCH};

use highwater_client::{NewSchedule, PublishTime, ScheduleFilter, ScheduleState, reason};
use serde::Serialize;

use super::Restorer;
use super::select::SelectedTopic;
use crate::backup::data::PartitionBatches;
use crate::commands::backup::{count, report, warn};
use crate::commands::schedule::PAGE_SCHEDULES;
use crate::failure::{Exit, Failure};
use crate::{cron, env};

/// The maximum size of a schedule's ID.
const ID_BYTES_MAX: usize = 256;

/// What becomes of the saved schedules.
#[derive(Default, Serialize)]
pub(super) struct ScheduleCounts {
    restored: usize,
    /// Pending in the cluster, and left as they are.
    existing: usize,
    /// Left out because their time has passed.
    overdue: usize,
    /// Not accepted by their topic.
    rejected: usize,
}

#[derive(Serialize)]
struct SchedulesReport {
    dry_run: bool,
    schedules: ScheduleCounts,
}

impl ScheduleCounts {
    pub(super) fn check_none_rejected(&self) -> Result<(), Failure> {
        match self.rejected {
            0 => Ok(()),
            rejected => {
                Err(Failure::error(format!("cannot restore {}", count(rejected, "schedule"))))
            }
        }
    }
}

impl Restorer<'_> {
    pub(super) async fn restore_only_schedules(
        &self,
        topics: &[SelectedTopic],
    ) -> Result<(), Failure> {
        let Self { session, admin, arguments, .. } = self;
        let topics = with_schedules(topics.iter());
        let listed = session.with_timeout("listing topics", admin.list_topics_at_leader()).await?;
        if let Some(absent) =
            topics.iter().find(|topic| listed.iter().all(|it| it.name != topic.name))
        {
            let message = format!("nothing was restored: topic '{}' does not exist", absent.name);
            return Err(Failure::new(Exit::NotFound, message)
                .hint("restore it without --only-schedules, or select the others with --topics"));
        }
        self.check_schedules(&topics).await.map_err(|it| it.context("nothing was restored"))?;
        let schedules = self.restore_schedules(&topics).await?;
        if schedules.overdue > 0 {
            let overdue = count(schedules.overdue, "overdue schedule");
            warn(format!(
                "left out {overdue}, which may have been published; see --include-overdue"
            ));
        }
        let verb = if arguments.dry_run { "would restore" } else { "restored" };
        let (restored, existing) = (count(schedules.restored, "schedule"), schedules.existing);
        let summary = format!("{verb} {restored}; {existing} already present");
        let outcome = schedules.check_none_rejected();
        report(session, &SchedulesReport { dry_run: arguments.dry_run, schedules }, &summary)?;
        outcome.map_err(|it| it.hint("change the topics' settings, and repeat the command"))
    }

    /// Checks that the caller may create the schedules.
    pub(super) async fn check_schedules(&self, topics: &[&SelectedTopic]) -> Result<(), Failure> {
        if topics.is_empty() {
            return Ok(());
        }
        self.require(topics.iter().map(|topic| format!("publish topic {}", topic.name))).await
    }

    /// Creates the saved schedules that are not pending yet. A dry run only counts them.
    pub(super) async fn restore_schedules(
        &self,
        topics: &[&SelectedTopic],
    ) -> Result<ScheduleCounts, Failure> {
        let (session, arguments, mut counts) =
            (self.session, self.arguments, ScheduleCounts::default());
        if topics.is_empty() {
            return Ok(counts);
        }
        let pending = self.pending_schedules().await?;
        let now = UNIX_EPOCH + Duration::from_millis(env::wall_ms().try_into().unwrap_or(0));
        let skips_overdue = arguments.only_schedules && !arguments.include_overdue;
        let client = session.connect().await?;
        for topic in topics {
            let producer = client.producer(&topic.name).delivery_timeout(session.timeout).build();
            let context = format!("restoring the schedules of '{}'", topic.name);
            let mut batches = PartitionBatches::new(self.files, &topic.copy.schedules, 0);
            while let Some(batch) = next_schedules(&mut batches, topic).await? {
                let mut schedules = Vec::new();
                for mut schedule in batch {
                    schedule.recurrence = schedule.recurrence.map(cron::redeclarable);
                    if skips_overdue
                        && schedule.recurrence.is_some()
                        && matches!(schedule.time, PublishTime::At(at) if at <= now)
                    {
                        schedule.time = Duration::ZERO.into();
                    }
                    match (&schedule.id, schedule.time) {
                        (Some(id), _) if pending.contains(&(id.clone(), topic.name.clone())) => {
                            counts.existing += 1
                        }
                        (_, PublishTime::At(at)) if skips_overdue && at <= now => {
                            counts.overdue += 1
                        }
                        _ => schedules.push(schedule),
                    }
                }
                if arguments.dry_run {
                    counts.restored += schedules.len();
                    continue;
                }
                // A batch is at most one page of a list, which fits into one request. One invalid
                // event fails a request, which is then halved. A recurring schedule needs its own.
                let mut requests: Vec<_> = schedules
                    .chunk_by(|a, b| a.recurrence.is_none() && b.recurrence.is_none())
                    .rev()
                    .collect();
                while let Some(request) = requests.pop() {
                    let created = async {
                        match producer.schedule_all(request.to_vec()).await {
                            Err(error) if is_rejection(error.reason()) => Ok(Some(error)),
                            created => created.map(|_| None),
                        }
                    };
                    match (session.with_timeout(&context, created).await?, request) {
                        (None, _) => counts.restored += request.len(),
                        (Some(error), [NewSchedule { id, .. }]) => {
                            let id = id.as_deref().unwrap_or_default().escape_debug();
                            warn(format!("'{}' rejects schedule '{id}': {error}", topic.name));
                            counts.rejected += 1;
                        }
                        (Some(_), _) => requests.extend(request.rchunks(request.len().div_ceil(2))),
                    }
                }
            }
        }
        Ok(counts)
    }

    /// Returns the ID and the topic of each schedule that waits in the cluster.
    async fn pending_schedules(&self) -> Result<HashSet<(String, String)>, Failure> {
        // A list with records omits the schedules of deleted topics, which must be replaced.
        let mut next = Some(ScheduleFilter::default().with_records().page_size(PAGE_SCHEDULES));
        let mut pending = HashSet::new();
        while let Some(filter) = next {
            let page = self.admin.list_schedules(filter);
            let page = self.session.with_timeout("listing schedules", page).await?;
            let listed = page.schedules.iter().filter(|it| it.state() != ScheduleState::Failed);
            pending.extend(listed.map(|it| (it.id().to_owned(), it.topic().to_owned())));
            next = page.next;
        }
        Ok(pending)
    }
}

/// Reads the next batch of a topic's schedules, with the IDs that they get in the cluster.
async fn next_schedules(
    batches: &mut PartitionBatches<'_>,
    topic: &SelectedTopic,
) -> Result<Option<Vec<NewSchedule>>, Failure> {
    let Some(batch) = batches.next_batch().await? else { return Ok(None) };
    let mut schedules = batch.to_schedules().map_err(Failure::error)?;
    if topic.name != topic.source {
        for NewSchedule { id, .. } in &mut schedules {
            *id = id.as_deref().map(|id| renamed(id, &topic.name));
        }
    }
    Ok(Some(schedules))
}

/// Returns those of `topics` that have schedules.
pub(super) fn with_schedules<'a>(
    topics: impl Iterator<Item = &'a SelectedTopic>,
) -> Vec<&'a SelectedTopic> {
    topics.filter(|topic| !topic.copy.schedules.is_empty()).collect()
}

/// Whether an error is caused by a single schedule of a request.
fn is_rejection(cause: &str) -> bool {
    [reason::INVALID_BATCH, reason::TOO_LARGE, reason::UNKNOWN_PARTITION].contains(&cause)
}

/// Returns a schedule's ID in a topic that is restored under another name, while the original
/// schedule may still exist.
fn renamed(id: &str, topic: &str) -> String {
    let renamed = format!("{id}~{topic}");
    if renamed.len() <= ID_BYTES_MAX {
        return renamed;
    }
    let suffix = format!("~{:08x}", crc32fast::hash(renamed.as_bytes()));
    format!("{}{suffix}", &renamed[..renamed.floor_char_boundary(ID_BYTES_MAX - suffix.len())])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renamed_ids_stay_distinct_and_within_the_limit() {
        assert_eq!(renamed("order-7", "copy"), "order-7~copy");
        let [a, b] = ["a", "b"].map(|last| renamed(&("é".repeat(127) + last), "copy"));
        assert!(a != b && a.len() <= ID_BYTES_MAX);
    }
}
