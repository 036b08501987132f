//! Passes the steps of a queue to its partitions' leaders, and serves `QueueService.Redrive`, which
//! has no cursor.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use highwater_wire::internal::call_queue_request::Request as Call;
use highwater_wire::internal::{ProcessLetters, ProcessedLetters};
use highwater_wire::queue::RECEIPTS_MAX;
use highwater_wire::v1::{self, DeadLetterAction};
use parking_lot::Mutex;

use super::{DeadLetterService, Outcome, Request};
use crate::access::{Principal, Resource, Right};
use crate::cluster::{QueueId, QueueView};
use crate::error::BrokerError;
use crate::net::InFlight;
use crate::service::CallError;
use crate::service::queues::redrive::{to_response, to_step};
use crate::service::queues::{count_or, select_partitions};

/// How long a node keeps a cursor for the next call of `QueueService.Redrive`.
const CURSOR_IDLE_MAX: Duration = Duration::from_secs(30);

/// The redrives that returned `has_more`, by queue and user.
pub(super) type KeptCursors = Mutex<HashMap<(QueueId, String), KeptCursor>>;

/// Where a caller without a cursor continues.
#[derive(Clone, Default)]
pub(super) struct KeptCursor {
    cursor: String,
    count_max: usize,
    republish: bool,
    /// Such a caller takes the last call's count for the total.
    missing: u64,
    expires_at: Duration,
}

impl DeadLetterService {
    pub(super) async fn authorize_queue_letters(
        &self,
        principal: &Principal,
        request: &Request,
    ) -> Result<Arc<QueueView>, BrokerError> {
        if request.action() == DeadLetterAction::List {
            self.authorizer.authorize(principal, Right::See, Resource::Queue(&request.queue))?;
            return self.queue_service.find_queue(&request.queue, 0).await;
        }
        let queue = self.queue_service.queue_to_operate(principal, &request.queue).await?;
        if request.republish {
            self.authorizer.authorize(principal, Right::Publish, Resource::Topic(&queue.topic))?;
        }
        Ok(queue)
    }

    /// Counts the expired letters, and the waiting ones in `ranges`, which is empty for all.
    pub(super) async fn count_queue_letters(
        &self,
        queue: &QueueView,
        topic_id: &str,
        ranges: &[v1::DeadLetterRange],
    ) -> Result<Outcome, CallError> {
        let (action, ranges) = (DeadLetterAction::List.into(), ranges.to_vec());
        let request = Some(Request { action, ranges, ..Default::default() });
        let call =
            Call::Letters(ProcessLetters { request, topic_id: topic_id.into(), from_offset: 0 });
        let partitions = select_partitions(&*self.queue_service.queue_topic(queue)?, None)?;
        let parts = self.queue_service.call_partitions(queue, partitions, &call);
        let parts: Vec<Outcome> = parts
            .map_ok(|it| it.letters.and_then(|it| it.outcome).unwrap_or_default())
            .try_collect()
            .await?;
        let waiting = parts.iter().map(|it| it.waiting).sum();
        Ok(Outcome {
            waiting,
            expired: parts.iter().map(|it| it.expired).sum(),
            ..Default::default()
        })
    }

    /// Performs the part of `request` that concerns one of the queue's partitions.
    pub(super) async fn queue_step(
        &self,
        queue: &QueueView,
        partition: u32,
        step: ProcessLetters,
    ) -> Result<ProcessedLetters, CallError> {
        let response =
            self.queue_service.call_partition(queue, partition, &Call::Letters(step)).await?;
        Ok(response.letters.unwrap_or_default())
    }

    /// Redrives a queue for a caller that repeats its request while `has_more` is set.
    pub async fn redrive_queue(
        &self,
        principal: &Principal,
        in_flight: &InFlight,
        request: v1::QueueServiceRedriveRequest,
    ) -> Result<v1::QueueServiceRedriveResponse, CallError> {
        let queue = self.queue_service.queue_to_operate(principal, &request.queue).await?;
        let count_max = count_or(request.count_max, RECEIPTS_MAX, RECEIPTS_MAX)?;
        let (key, republish) = ((queue.id, principal.name().to_owned()), request.republish);
        let kept = {
            let mut cursors = self.redrives.cursors.lock();
            cursors.retain(|_, it| self.clock.monotonic() < it.expires_at);
            cursors.get(&key).cloned()
        };
        // A loop never raises its count, so a larger one starts another redrive.
        let kept = kept.filter(|it| count_max <= it.count_max && republish == it.republish);
        let KeptCursor { cursor, missing, .. } = kept.unwrap_or_default();
        let request = Request { cursor, ..to_step(request) };
        let mut outcome = self.process(principal, in_flight, request).await?;
        outcome.missing += missing;
        let response = to_response(&outcome, !outcome.cursor.is_empty());
        let Outcome { cursor, missing, .. } = outcome;
        let expires_at = self.clock.monotonic() + CURSOR_IDLE_MAX;
        let kept = KeptCursor { cursor, count_max, republish, missing, expires_at };
        match response.has_more {
            true => self.redrives.cursors.lock().insert(key, kept),
            false => self.redrives.cursors.lock().remove(&key),
        };
        Ok(response)
    }
}
