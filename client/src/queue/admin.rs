//! The [`Admin`] calls that manage queues.

use std::collections::BTreeMap;

use futures::TryFutureExt;
use highwater_wire::v1;
use tonic::Code;

use super::error::topic_deleted;
use super::requests::{MessageFilter, MessageSelection, NewQueue};
use super::types::{
    Queue, QueueCounts, QueueDescription, QueueListing, QueuePartition, QueueProgress, QueueState,
    QueueWorker, Redriven, UnfinishedMessage,
};
use crate::admin::Admin;
use crate::error::{AdminError, Refusal, reason};
use crate::types::{Start, required};
use crate::unary::RetryMode;

/// One page of [`Admin::unfinished_messages`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MessagePage {
    /// The messages, by partition and offset.
    pub messages: Vec<UnfinishedMessage>,
    /// The partitions whose leader did not respond.
    pub missing_partitions: Vec<u32>,
    /// The filter for the next page, or `None` if this is the last.
    pub next: Option<MessageFilter>,
}

impl Admin {
    /// Creates a queue and its dead-letter topic, and waits until every partition has stored where
    /// the queue starts.
    pub async fn create_queue(&self, NewQueue(request): NewQueue) -> Result<Queue, AdminError> {
        let is_idempotent = request.if_not_exists || request.validate_only;
        let mode = if is_idempotent { RetryMode::Always } else { RetryMode::IfNotApplied };
        definition(self.call(mode, request).await?.queue)
    }

    /// Returns the queue that [`Admin::create_queue`] would create, or its error.
    pub async fn plan_queue(&self, mut queue: NewQueue) -> Result<Queue, AdminError> {
        queue.0.validate_only = true;
        self.create_queue(queue).await
    }

    /// Returns a queue's definition, without contacting its partitions' leaders.
    pub async fn get_queue(&self, name: &str) -> Result<Queue, AdminError> {
        let request = v1::QueueServiceGetRequest { definition_only: true, ..get_request(name) };
        definition(self.request_queue(request).await?.queue)
    }

    /// Describes a queue, the state of each partition, and its workers.
    pub async fn describe_queue(&self, name: &str) -> Result<QueueDescription, AdminError> {
        let request = v1::DescribeQueueRequest { name: name.to_owned() };
        let described = self.call(RetryMode::Always, request).await?;
        let response = required(described.description, "description")?;
        let mut outcomes = described.outcomes.into_iter();
        let partition = |wire| QueuePartition::from_wire(wire, outcomes.next());
        let worker = |v1::QueueWorker { name, in_flight }| QueueWorker { name, in_flight };
        Ok(QueueDescription {
            queue: definition(response.queue)?,
            partitions: response.partitions.into_iter().map(partition).collect(),
            workers: response.workers.into_iter().map(worker).collect(),
        })
    }

    /// Returns a queue, and the finished messages of each partition. Fails unless every leader
    /// responds within the request timeout.
    pub async fn queue_progress(
        &self,
        name: &str,
    ) -> Result<(Queue, Vec<QueueProgress>), AdminError> {
        let request = v1::QueueServiceGetRequest { with_progress: true, ..get_request(name) };
        let is_complete = |response: &v1::QueueServiceGetResponse| {
            response.partitions.iter().all(|partition| partition.progress.is_some())
        };
        let response =
            self.retry_until_complete(|| self.request_queue(request.clone()), is_complete);
        let response = response.await?;
        let queue = definition(response.queue)?;
        if queue.is_topic_deleted {
            return Err(AdminError::Refused(topic_deleted(&queue.topic)));
        }
        let progress = |wire: v1::QueuePartition| {
            let Some(v1::QueueProgress { end_offset, unfinished, unreported }) = wire.progress
            else {
                let text = format!("the leader of partition {} did not respond", wire.partition);
                return Err(Refusal::local(reason::NOT_LEADER, Code::Unavailable, text));
            };
            Ok(QueueProgress {
                start_offset: wire.start_offset,
                end_offset,
                unfinished,
                unreported,
            })
        };
        let partitions: Result<_, _> = response.partitions.into_iter().map(progress).collect();
        Ok((queue, partitions.map_err(AdminError::Refused)?))
    }

    async fn request_queue(
        &self,
        request: v1::QueueServiceGetRequest,
    ) -> Result<v1::QueueServiceGetResponse, AdminError> {
        self.call(RetryMode::Always, request).await
    }

    /// Lists the queues that the caller may see, by name, with their counts. With a `topic`, lists
    /// only its queues.
    pub async fn list_queues(&self, topic: Option<&str>) -> Result<Vec<QueueListing>, AdminError> {
        self.search_queues(topic, "").await
    }

    /// Like [`Admin::list_queues`], for the queues whose name or topic contains `text` in any case.
    pub async fn search_queues(
        &self,
        topic: Option<&str>,
        text: &str,
    ) -> Result<Vec<QueueListing>, AdminError> {
        let topic = topic.unwrap_or_default().to_owned();
        let first = v1::QueueServiceListRequest { topic, with_counts: true, ..Default::default() };
        let search = |list| v1::SearchQueuesRequest { text: text.to_owned(), list: Some(list) };
        all_pages(first, |list| self.call(RetryMode::Always, search(list))).await
    }

    /// Lists the definitions of the queues that the caller may see. It queries the metadata leader,
    /// because a node that is lagging omits the newest queues.
    pub async fn queue_definitions(&self) -> Result<Vec<Queue>, AdminError> {
        let page = |list: v1::QueueServiceListRequest| {
            self.read_at_metadata_leader(list).map_ok(without_outcomes)
        };
        let listed = all_pages(v1::QueueServiceListRequest::default(), page).await?;
        Ok(listed.into_iter().map(|listing| listing.queue).collect())
    }

    /// Changes a queue's settings, and resets those in `unset` to their defaults.
    ///
    /// A new filter passes over the waiting messages that do not match it, and their number is
    /// logged as a warning. [`Admin::update_queue_with`] can keep them.
    pub async fn update_queue(
        &self,
        name: &str,
        set: impl IntoIterator<Item = (String, String)>,
        unset: impl IntoIterator<Item = String>,
    ) -> Result<Queue, AdminError> {
        self.request_update(update_request(name, set, unset)).await
    }

    /// Returns the queue as [`Admin::update_queue`] would leave it, or its error.
    pub async fn plan_queue_update(
        &self,
        name: &str,
        set: impl IntoIterator<Item = (String, String)>,
        unset: impl IntoIterator<Item = String>,
    ) -> Result<Queue, AdminError> {
        let update = update_request(name, set, unset);
        self.request_update(v1::QueueServiceUpdateRequest { validate_only: true, ..update }).await
    }

    async fn request_update(
        &self,
        request: v1::QueueServiceUpdateRequest,
    ) -> Result<Queue, AdminError> {
        // Setting the same values again is idempotent.
        definition(self.call(RetryMode::Always, request).await?.queue)
    }

    /// Deletes a queue and its state. Its topic and its dead-letter topic remain.
    pub async fn delete_queue(&self, name: &str) -> Result<(), AdminError> {
        let request = v1::QueueServiceDeleteRequest { name: name.to_owned(), queue_id: 0 };
        self.call(RetryMode::IfNotApplied, request).await.map(drop)
    }

    /// Returns a page of the messages that were delivered but are not finished.
    pub async fn unfinished_messages(
        &self,
        MessageFilter(request): MessageFilter,
    ) -> Result<MessagePage, AdminError> {
        let response = self.call(RetryMode::Always, request.clone()).await?;
        let next = response.messages.last().filter(|_| response.has_more).map(|last| {
            let after = Some(v1::QueueOffset { partition: last.partition, offset: last.offset });
            MessageFilter(v1::QueueServiceListStuckRequest { after, ..request })
        });
        let messages = response.messages.into_iter().map(UnfinishedMessage::from_wire).collect();
        Ok(MessagePage { messages, missing_partitions: response.partitions_missing, next })
    }

    /// Moves a queue in one or all partitions: earlier messages count as acknowledged, and all
    /// others are ready. Returns the new offsets by partition. After an error, some partitions may
    /// have moved.
    pub async fn seek_queue(
        &self,
        name: &str,
        partition: Option<u32>,
        to: Start,
    ) -> Result<BTreeMap<u32, i64>, AdminError> {
        self.restore_queue_position(name, partition, to, 0).await
    }

    /// Like [`Self::seek_queue`], and also restores [`QueueProgress::unreported`].
    pub async fn restore_queue_position(
        &self,
        name: &str,
        partition: Option<u32>,
        to: Start,
        unreported: u64,
    ) -> Result<BTreeMap<u32, i64>, AdminError> {
        let (queue, position) = (name.to_owned(), Some(to.into()));
        let request = v1::QueueServiceSeekRequest { queue, partition, position, unreported };
        // A second seek would redeliver what workers have finished since the first.
        let response = self.call(RetryMode::IfNotApplied, request).await?;
        Ok(response.floors.into_iter().map(|floor| (floor.partition, floor.offset)).collect())
    }

    /// Makes stuck, delayed or acknowledged messages ready, with a full set of deliveries. Returns
    /// how many changed.
    pub async fn retry_messages(
        &self,
        queue: &str,
        MessageSelection(selection): MessageSelection,
    ) -> Result<u64, AdminError> {
        let (queue, selection) = (queue.to_owned(), Some(selection));
        let request = v1::QueueServiceRetryRequest { queue, selection };
        Ok(self.call(RetryMode::IfNotApplied, request).await?.count)
    }

    /// Acknowledges messages that no worker has finished. Returns how many changed.
    pub async fn skip_messages(
        &self,
        queue: &str,
        MessageSelection(selection): MessageSelection,
    ) -> Result<u64, AdminError> {
        let (queue, selection) = (queue.to_owned(), Some(selection));
        let request = v1::QueueServiceSkipRequest { queue, selection };
        Ok(self.call(RetryMode::IfNotApplied, request).await?.count)
    }

    /// Returns up to `count_max` dead letters (at most 10,000, which 0 also means) to their queue,
    /// oldest first and each once. Other readers of the topic do not see them again.
    ///
    /// With `republish`, a dead letter whose original has been deleted is published to the topic,
    /// where every reader sees it. [`Admin::redrive`] can also select letters.
    pub async fn redrive_queue(
        &self,
        name: &str,
        count_max: u32,
        republish: bool,
    ) -> Result<Redriven, AdminError> {
        let request =
            v1::QueueServiceRedriveRequest { queue: name.to_owned(), count_max, republish };
        let v1::QueueServiceRedriveResponse { reopened, republished, missing, lost, has_more } =
            self.call(RetryMode::IfNotApplied, request).await?;
        Ok(Redriven { reopened, republished, missing, lost, has_more })
    }
}

pub(super) fn definition(wire: Option<v1::Queue>) -> Result<Queue, AdminError> {
    required(wire, "queue").map(Queue::from_wire)
}

fn get_request(name: &str) -> v1::QueueServiceGetRequest {
    v1::QueueServiceGetRequest { name: name.to_owned(), ..Default::default() }
}

pub(super) fn update_request(
    name: &str,
    set: impl IntoIterator<Item = (String, String)>,
    unset: impl IntoIterator<Item = String>,
) -> v1::QueueServiceUpdateRequest {
    let (set, unset) = (set.into_iter().collect(), unset.into_iter().collect());
    v1::QueueServiceUpdateRequest { name: name.to_owned(), set, unset, validate_only: false }
}

fn without_outcomes(page: v1::QueueServiceListResponse) -> v1::SearchQueuesResponse {
    let status = |summary| v1::QueueStatus { summary: Some(summary), outcomes: None };
    v1::SearchQueuesResponse {
        queues: page.queues.into_iter().map(status).collect(),
        has_more: page.has_more,
    }
}

/// Requests one page of queues after another.
async fn all_pages<F>(
    mut request: v1::QueueServiceListRequest,
    page: impl Fn(v1::QueueServiceListRequest) -> F,
) -> Result<Vec<QueueListing>, AdminError>
where
    F: Future<Output = Result<v1::SearchQueuesResponse, AdminError>>,
{
    let mut listed = Vec::new();
    loop {
        let response = page(request.clone()).await?;
        for v1::QueueStatus { summary, outcomes } in response.queues {
            let summary = required(summary, "summary")?;
            let state = QueueState::from_wire(summary.state());
            let counts = summary.counts.filter(|_| summary.partitions_missing == 0);
            listed.push(QueueListing {
                queue: definition(summary.queue)?,
                state,
                counts: counts.map(|it| QueueCounts::from_wire(it, outcomes)),
                waiting_dead_letters: outcomes.and_then(|it| it.waiting_letters),
            });
        }
        match listed.last().filter(|last| response.has_more && last.queue.name > request.after) {
            Some(last) => request.after.clone_from(&last.queue.name),
            None => return Ok(listed),
        }
    }
}
