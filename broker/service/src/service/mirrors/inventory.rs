//! Reports this cluster's queue filters, dead letters and pending schedules to the mirrors that copy
//! it, and makes a copy's queues follow those of its source.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use highwater_wire::feature_level;
use highwater_wire::internal::call_mirror_request::Request;
use highwater_wire::internal::update_queue::Kept;
use highwater_wire::internal::{
    KeptFilterList, MirroredLetterList, MirroredLetters, QueueFilters, QueueLetters,
    SourceInventory,
};
use highwater_wire::schedule::PAGE_MAX;
use highwater_wire::v1::{self, ScheduleState};

use super::MirrorService;
use super::routing::{REQUEST_PARTITIONS_MAX, call_for};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource};
use crate::cluster::forwarding::{REQUEST_TIMEOUT, within};
use crate::cluster::{MirrorState, QueueSettings, QueueView, SharedView, TopicView, group_by_node};
use crate::error::BrokerError;
use crate::mirrors::source::InventoryPart;
use crate::mirrors::target::concurrently;
use crate::service::CallError;
use crate::service::share_queues::find_queue;

/// How long an inventory waits for other nodes, and each of them for a partition.
const NODE_WAIT_MAX: Duration = Duration::from_secs(2);
const PARTITION_WAIT_MAX: Duration = Duration::from_secs(1);

/// Returns the name by which a Kafka client reads a queue's position.
fn group_of(queue: &QueueView) -> &str {
    queue.share_group().unwrap_or(&queue.name)
}

fn filters_of(queue: &QueueView) -> QueueFilters {
    QueueFilters {
        group: group_of(queue).to_owned(),
        topic: queue.topic.clone(),
        filter: queue.overrides.get(QueueSettings::FILTER).cloned().unwrap_or_default(),
        kept: queue.kept_filters.to_wire(),
    }
}

fn topic_changed() -> BrokerError {
    BrokerError::NotReady { why: "the topic or its queue has changed".into() }
}

/// Returns the queue through which `group` reads `topic`, unless the topic has stopped.
fn mirrored_queue(
    view: &SharedView,
    group: &str,
    topic: &TopicView,
) -> Result<Arc<QueueView>, BrokerError> {
    let mirrored = view.mirrors.topic(&topic.name);
    mirrored.filter(|it| it.state == MirrorState::Mirroring).ok_or_else(topic_changed)?;
    find_queue(view, group, topic).ok_or_else(topic_changed)
}

impl MirrorService {
    /// Returns what `principal` may see of `part`, or `None` while some nodes cannot report it.
    pub async fn inventory(
        &self,
        principal: &Principal,
        part: InventoryPart,
    ) -> Result<Option<SourceInventory>, BrokerError> {
        self.authorizer.check_authenticated(principal)?;
        self.node.shared_member_view()?;
        Ok(Some(match part {
            InventoryPart::Queues => {
                // A node that lags would report a filter from before the recovery point.
                within(NODE_WAIT_MAX, self.node.confirm_metadata()).await?;
                let mut queues = self.readable_queues();
                queues.retain(|(queue, _)| self.may_see_position(principal, queue));
                SourceInventory {
                    filters: queues.iter().map(|(queue, _)| filters_of(queue)).collect(),
                    letters: self.gather_letters(&queues).await,
                    ..SourceInventory::default()
                }
            }
            InventoryPart::Schedules => self.count_schedules(principal).await?,
        }))
    }

    /// After an error, the mirror keeps its last counts, which a failover then reports.
    async fn count_schedules(&self, principal: &Principal) -> Result<SourceInventory, BrokerError> {
        let deadline = self.schedules.deadline(Some(NODE_WAIT_MAX));
        let not_ready = |error: CallError| BrokerError::NotReady { why: error.to_string() };
        let may_see = |topic: &str| self.authorizer.may_see(principal, Resource::Topic(topic));
        let mut inventory = SourceInventory::default();
        if self.node.shared_view().feature_level >= feature_level::SCHEDULE_COUNTS {
            let counts = self.schedules.count_pending(deadline).await.map_err(not_ready)?;
            inventory.pending_schedules.extend(counts.into_iter().filter(|it| may_see(&it.0)));
            return Ok(inventory);
        }
        // A mirror asks in every round, so only the next page is counted.
        let filter = v1::ScheduleServiceListRequest { limit: PAGE_MAX, ..Default::default() };
        let request = v1::ListSchedulesRequest { filter: Some(filter), ..Default::default() };
        let is_counted =
            |it: &v1::Schedule| it.state() != ScheduleState::Failed && may_see(&it.topic);
        let page = self.schedules.list(request, is_counted, deadline).await.map_err(not_ready)?;
        inventory.has_more_schedules = !page.next_page_token.is_empty();
        for schedule in page.schedules.into_iter().filter_map(|it| it.schedule) {
            *inventory.pending_schedules.entry(schedule.topic).or_default() += 1;
        }
        Ok(inventory)
    }

    fn may_see_position(&self, principal: &Principal, queue: &QueueView) -> bool {
        self.authorizer.may_see(principal, Resource::Group(group_of(queue)))
            && self.authorizer.may_see(principal, Resource::Topic(&queue.topic))
            && !self.authorizer.has_queue_deny_rule(principal, Operation::DESCRIBE, &queue.name)
    }

    /// Returns an entry for every partition of `queues`, also for those that do not respond.
    async fn gather_letters(&self, queues: &[(Arc<QueueView>, usize)]) -> Vec<QueueLetters> {
        let view = self.node.shared_view();
        let mut calls = Vec::new();
        for node in view.nodes.keys().copied().filter(|node| self.node.is_alive(*node)) {
            let call = self.call_node(node, call_for(Request::ReadLetters(true)));
            calls.push(within(NODE_WAIT_MAX, call).boxed());
        }
        let responses = concurrently(calls).await;
        let mut reported = BTreeMap::new();
        for letters in responses.into_iter().flatten().flat_map(|response| response.letters) {
            let key = (letters.group.clone(), letters.topic.clone(), letters.partition);
            reported.insert(key, letters);
        }
        let mut all = Vec::new();
        for (queue, partitions) in queues {
            let (group, topic) = (group_of(queue).to_owned(), &queue.topic);
            for partition in (0..).take(*partitions) {
                let letters = reported.remove(&(group.clone(), topic.clone(), partition));
                let unknown = || QueueLetters {
                    group: group.clone(),
                    topic: topic.clone(),
                    partition,
                    ..QueueLetters::default()
                };
                all.push(letters.unwrap_or_else(unknown));
            }
        }
        all
    }

    /// Returns the queues whose positions a mirror can read, with their numbers of partitions.
    fn readable_queues(&self) -> Vec<(Arc<QueueView>, usize)> {
        let view = self.node.shared_view();
        let queues = view.queues.values().filter_map(|queue| {
            let topic = view.topic_of(queue)?;
            // A native queue hides the own queue of a share group with its name.
            let is_visible = find_queue(&view, group_of(queue), topic)?.id == queue.id;
            is_visible.then(|| (Arc::clone(queue), topic.partitions.len()))
        });
        queues.collect()
    }

    /// Reports the letters of the queues' partitions that this node leads.
    pub(super) async fn read_letters_here(&self) -> Vec<QueueLetters> {
        let mut reads = Vec::new();
        for (queue, partitions) in self.readable_queues() {
            for index in (0..).take(partitions) {
                let Ok(partition) = self.queues.partition(&queue, index) else { continue };
                let (group, topic) = (group_of(&queue).to_owned(), queue.topic.clone());
                let read = async move {
                    let letters =
                        within(PARTITION_WAIT_MAX, partition.report_letters()).await.ok()?;
                    Some(QueueLetters { group, topic, ..letters })
                };
                reads.push(read.boxed());
            }
        }
        concurrently(reads).await.into_iter().flatten().collect()
    }

    /// Changes the filter and the kept filters in one command, if they differ from the source's.
    pub(super) async fn store_filters(
        &self,
        topic: &TopicView,
        source: &QueueFilters,
    ) -> Result<(), BrokerError> {
        let view = self.node.shared_view();
        let queue = mirrored_queue(&view, &source.group, topic)?;
        if filters_of(&queue) == *source {
            return Ok(());
        }
        let kept = Kept::Replace(KeptFilterList { filters: source.kept.clone() });
        let key = QueueSettings::FILTER.to_owned();
        let (set, unset) = match source.filter.as_str() {
            "" => (BTreeMap::new(), vec![key]),
            filter => (BTreeMap::from([(key, filter.to_owned())]), Vec::new()),
        };
        self.node.update_queue(&queue, set, unset, None, Some(kept)).await?;
        tracing::info!(queue = queue.name, filter = source.filter, "copied a queue's filter");
        Ok(())
    }

    /// Sends a round's letters to the leaders of their queues' partitions.
    pub(super) async fn store_letters(
        &self,
        mut letters: Vec<MirroredLetters>,
    ) -> Result<(), CallError> {
        if self.node.shared_view().feature_level < feature_level::SAFE_QUEUES {
            letters.retain(|it| it.letter_group != 0);
        }
        let routed = letters.into_iter().map(|it| (self.live_leader_or_self(it.raft_group), it));
        let mut calls = Vec::new();
        for (leader, letters) in group_by_node(routed) {
            for chunk in letters.chunks(REQUEST_PARTITIONS_MAX) {
                let request = Request::StoreLetters(MirroredLetterList { letters: chunk.to_vec() });
                calls.push(
                    within(REQUEST_TIMEOUT, self.call_node(leader, call_for(request))).boxed(),
                );
            }
        }
        concurrently(calls).await.into_iter().try_for_each(|result| result.map(drop))
    }

    pub(super) async fn store_letters_here(
        &self,
        letters: Vec<MirroredLetters>,
    ) -> Result<(), BrokerError> {
        let (view, mut writes) = (self.node.shared_view(), Vec::new());
        for MirroredLetters { group, raft_group, letter_group, closed, losses } in letters {
            let (topic, index, _) = view.topics.locate(raft_group).ok_or_else(topic_changed)?;
            let queue = mirrored_queue(&view, &group, topic)?;
            let partition = self.queues.partition(&queue, index)?;
            let write = async move {
                if letter_group != 0 {
                    partition.follow_letters(letter_group, closed).await?;
                }
                partition.follow_losses(losses).await
            };
            writes.push(write.boxed());
        }
        concurrently(writes).await.into_iter().collect()
    }
}
