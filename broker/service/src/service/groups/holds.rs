//! Finds the open transactions at which a topic's readers stop, so that none claims to be done.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream, StreamExt};
use highwater_wire::v1;

use super::GroupService;
use crate::access::Principal;
use crate::error::BrokerError;
use crate::service::{Cursor, Isolation};

/// A stream does not report younger transactions, which are part of normal operation.
const WATCHED_AGE_MS_MIN: i64 = 1_000;
/// The interval between a stream's checks.
const WATCH_INTERVAL: Duration = Duration::from_secs(5);

/// A partition's oldest open transaction, at which committed reads stop.
#[derive(Clone, Debug, PartialEq)]
pub struct Hold {
    pub partition: u32,
    pub transaction: v1::BlockingTransaction,
}

/// What the end of a committed read means.
#[derive(Debug)]
pub struct ReadEnd {
    /// Whether every leader has reported that no open transaction hides events.
    pub is_caught_up: bool,
    pub holds: Vec<Hold>,
}

impl GroupService {
    /// Returns the holds on one partition, or on all. Requires `see` on the topic.
    pub async fn holds(
        &self,
        principal: &Principal,
        topic: &str,
        partition: Option<u32>,
    ) -> Result<Vec<Hold>, BrokerError> {
        let select = |it: u32| partition.is_none_or(|one| one == it);
        let mut holds = self.find_end(principal, topic, select).await?.holds;
        self.name_holds(principal, &mut holds).await;
        Ok(holds)
    }

    /// Reports where reads of a cursor's partitions end. Requires `see` on the topic.
    ///
    /// A transaction can end just after it has stopped a read, so call this before the read.
    pub async fn read_end(
        &self,
        principal: &Principal,
        cursor: &Cursor,
    ) -> Result<ReadEnd, BrokerError> {
        let select = |partition: u32| cursor.next.contains_key(&partition);
        let mut end = self.find_end(principal, &cursor.topic, select).await?;
        self.name_holds(principal, &mut end.holds).await;
        Ok(end)
    }

    /// Yields the holds on a cursor's partitions whenever they change, and never ends.
    pub fn watch_holds(
        self: &Arc<Self>,
        principal: &Principal,
        cursor: &Cursor,
    ) -> BoxStream<'static, Vec<Hold>> {
        let state = (Arc::clone(self), principal.clone(), cursor.clone(), Vec::new());
        let changes = stream::unfold(state, |(service, principal, cursor, known)| async move {
            let current = service.changed_holds(&principal, &cursor, &known).await;
            let mut named = current.clone();
            service.name_holds(&principal, &mut named).await;
            Some((named, (service, principal, cursor, current)))
        });
        changes.boxed()
    }

    async fn changed_holds(
        &self,
        principal: &Principal,
        cursor: &Cursor,
        known: &[Hold],
    ) -> Vec<Hold> {
        let select = |it: u32| cursor.covers_all_partitions || cursor.next.contains_key(&it);
        loop {
            // The reads of the stream report errors.
            if let Ok(mut end) = self.find_end(principal, &cursor.topic, select).await {
                let is_unknown = end.holds.is_empty() && !end.is_caught_up;
                let started_by_ms = self.clock.wall_ms() - WATCHED_AGE_MS_MIN;
                end.holds.retain(|it| it.transaction.started_at_ms <= started_by_ms);
                if !is_unknown && end.holds != known {
                    return end.holds;
                }
            }
            tokio::time::sleep(WATCH_INTERVAL).await;
        }
    }

    /// Queries the leaders of the selected partitions. The holds have no names yet.
    async fn find_end(
        &self,
        principal: &Principal,
        topic: &str,
        select: impl Fn(u32) -> bool,
    ) -> Result<ReadEnd, BrokerError> {
        let topic = self.partitions.topic_for(principal, topic)?;
        let (partitions, ranges): (Vec<u32>, Vec<_>) = (0..)
            .zip(&topic.partitions)
            .filter_map(|(partition, it)| {
                select(partition).then_some((partition, (it.group, 0..0)))
            })
            .unzip();
        let backlogs = self.partitions.measure(&ranges, Isolation::Committed).await;
        let is_done = |it: &v1::PartitionBacklog| it.held_by.is_none();
        let is_caught_up = backlogs.iter().all(|it| it.as_ref().is_some_and(is_done));
        let holds = partitions.into_iter().zip(backlogs);
        let holds =
            holds.filter_map(|(partition, it)| Some(Hold { partition, transaction: it?.held_by? }));
        Ok(ReadEnd { is_caught_up, holds: holds.collect() })
    }

    async fn name_holds(&self, principal: &Principal, holds: &mut [Hold]) {
        let transactions = holds.iter_mut().map(|it| &mut it.transaction).collect();
        self.transaction_service.name_transactions(principal, transactions).await;
    }
}
