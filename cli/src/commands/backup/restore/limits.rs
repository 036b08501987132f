//! Checks that a whole restore fits into the cluster's limits.

use std::collections::BTreeSet;

use highwater_client::{Code, RestoreSize};

use super::Restorer;
use super::plan::{self, Plan, Progress};
use super::queues::queues;
use crate::commands::backup::warn;
use crate::failure::Failure;

impl Restorer<'_> {
    pub(super) async fn check_limits(&self, plan: &Plan, has_schemas: bool) -> Result<(), Failure> {
        let Self { session, admin, arguments, .. } = self;
        // A queue creates its dead-letter topic, with one partition.
        let mut implied: BTreeSet<String> =
            queues(plan).filter_map(|(_, queue)| queue.dead_letter_topic()).collect();
        let listed = session.with_timeout("listing topics", admin.list_topics_at_leader()).await?;
        let restored = plan.jobs.iter().map(|job| &job.topic.name);
        for name in listed.iter().map(|topic| &topic.name).chain(restored) {
            implied.remove(name);
        }
        let mut size = RestoreSize::default();
        let new = plan.jobs.iter().filter(|job| job.progress == Progress::New);
        for partitions in
            new.map(|job| job.topic.copy.partitions.len()).chain(implied.iter().map(|_| 1))
        {
            size.topics += 1;
            size.partitions += partitions as u64;
        }
        let existing = self.existing_queues().await?;
        size.queues =
            queues(plan).filter(|(_, it)| !existing.contains_key(&it.name)).count() as u64;
        size.groups = plan::groups(plan.unfinished()).into_iter().map(str::to_owned).collect();
        size.has_schedules = !plan.topics_with_schedules().is_empty();
        size.has_schemas = has_schemas;

        match admin.exceeded_limits(size).await {
            Ok(exceeded) if exceeded.is_empty() => Ok(()),
            Ok(exceeded) => Err(Failure::error(exceeded.join("; ")).hint(
                "raise the limit, or restore less with --topics, --skip-groups or --skip-queues",
            )),
            Err(error) if error.code() == Code::PermissionDenied => {
                if arguments.dry_run {
                    warn(format!("the cluster's limits were not checked: {error}"));
                }
                Ok(())
            }
            Err(error) => Err(Failure::from(error).context("checking the cluster's limits")),
        }
    }
}
