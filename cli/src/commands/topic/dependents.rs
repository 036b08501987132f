//! Warns about the queues and schedules that a change to a topic affects. A failed lookup is only
//! reported, because deleting must remain possible while parts of the cluster are down.

use std::time::Duration;

use highwater_client::dependents::{Impact, unfinished_before};
use highwater_client::queue::Queue;
use highwater_client::{Admin, ScheduleFilter, ScheduleState, Start, reason};

use super::trim_offsets;
use crate::commands::schedule::PAGE_SCHEDULES;
use crate::failure::Failure;
use crate::output::notice;

/// The longest that a lookup delays its command.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(4);

pub(in crate::commands) async fn warn_before_deletion(admin: &Admin, topic: &str) {
    let queues = look_up("queues", async {
        for listed in admin.list_queues(Some(topic)).await? {
            if reads(&listed.queue, topic) {
                warn(Impact::QueueStops(
                    &listed.queue.name,
                    listed.counts.map(|it| it.unfinished()),
                ));
            }
        }
        for queue in admin.queue_definitions().await? {
            if queue.dead_letter_topic() == Some(topic) && !queue.is_topic_deleted {
                warn(Impact::DeadLettersStop(&queue.name));
            }
        }
        Ok(())
    });
    let schedules = look_up("schedules", async {
        let pending = ScheduleFilter::default().topic(topic).state(ScheduleState::Scheduled);
        let page = admin.list_schedules(pending.page_size(PAGE_SCHEDULES)).await?;
        Impact::on_schedules(page.schedules.len(), page.next.is_some()).into_iter().for_each(warn);
        Ok(())
    });
    tokio::join!(queues, schedules);
}

pub(super) async fn warn_before_trim(admin: &Admin, topic: &str, partition: u32, to: Start) {
    let lookup = async {
        let mut queues = admin.list_queues(Some(topic)).await?;
        queues.retain(|listed| reads(&listed.queue, topic));
        if queues.is_empty() {
            return Ok(());
        }
        let offsets = trim_offsets(admin, topic, partition, to).await.ok().flatten();
        for listed in queues {
            let (queue, progress) = admin.queue_progress(&listed.queue.name).await?;
            let known = offsets.as_ref().zip(progress.get(partition as usize));
            let lost =
                known.map(|((_, cut), it)| unfinished_before(*cut, it.end_offset, &it.unfinished));
            if lost != Some(0) {
                warn(Impact::MessagesExpire(&queue.name, lost));
            }
        }
        Ok(())
    };
    look_up("queues", lookup).await;
}

pub(in crate::commands) async fn warn_before_growth(admin: &Admin, topic: &str, partitions: u32) {
    let lookup = async {
        for queue in admin.queue_definitions().await? {
            let is_ordered = queue.settings.get("order").is_some_and(|order| order != "none");
            if reads(&queue, topic) && is_ordered && queue.partitions < partitions {
                warn(Impact::OrderBreaks(&queue.name));
            }
        }
        Ok(())
    };
    look_up("queues", lookup).await;
}

fn reads(queue: &Queue, topic: &str) -> bool {
    queue.topic == topic && !queue.is_topic_deleted
}

async fn look_up(what: &str, lookup: impl Future<Output = Result<(), Failure>>) {
    match tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await {
        Ok(Ok(())) => {}
        // An older broker has neither queues nor schedules.
        Ok(Err(failure)) if failure.has_reason(reason::UNIMPLEMENTED) => {}
        _ => warn(Impact::Unknown(what)),
    }
}

fn warn(impact: Impact<'_>) {
    notice(&format!("warning: {impact}"));
}
