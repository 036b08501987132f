//! Locks messages in the partitions that this node leads, within the limits of one response.

pub(super) mod receipts;

use std::sync::OnceLock;
use std::time::Duration;

use futures::TryFutureExt;
use highwater_wire::v1;
use tokio::sync::watch;

use super::{QueueService, check_max};
use crate::budget::{Reservation, UNRESERVED_BYTES_MAX};
use crate::cluster::QueueView;
use crate::error::{BrokerError, Reason};
use crate::queues::{Demand, Holding, Message, PendingLocks, Sequel, Supply, Worker};
use crate::service::{FaultPoint, memory_bytes, wire_offset};

const WAIT_MS_MAX: usize = 60_000;
const BYTES_DEFAULT: u64 = 1 << 20;
/// The last message may exceed the limit, and the response must still fit gRPC's default of 4 MiB.
const BYTES_MAX: u64 = 2 << 20;
/// The backoff after partitions that seemed ready delivered nothing.
pub(super) const EMPTY_BACKOFF: Duration = Duration::from_millis(20);
/// A shorter wait between a lock's start and its response is like the network's delay.
const NEGLIGIBLE_WAIT: Duration = Duration::from_millis(250);
/// The longest that a shutdown waits for named subscriptions to release their messages.
const SUBSCRIPTIONS_WAIT_MAX: Duration = Duration::from_secs(3);

pub(super) fn parse_wait(wait_ms: u32) -> Result<Duration, BrokerError> {
    check_max("wait_ms_max", wait_ms as usize, WAIT_MS_MAX)?;
    Ok(Duration::from_millis(wait_ms.into()))
}

pub(super) fn bytes_max(requested: u32) -> u64 {
    if requested == 0 { BYTES_DEFAULT } else { u64::from(requested).min(BYTES_MAX) }
}

pub(super) fn lock_ms(lock: Duration) -> u64 {
    u64::try_from(lock.as_millis()).unwrap_or(u64::MAX)
}

/// Shortens the reported lock by the time for which messages have waited for other partitions.
pub(super) fn deduct_wait(delivery: &mut v1::WorkDelivery, waited: Duration) {
    if waited > NEGLIGIBLE_WAIT {
        delivery.lock_ms = delivery.lock_ms.saturating_sub(lock_ms(waited));
    }
}

/// Whether a delivery has nothing to tell its worker.
pub(super) fn is_empty(delivery: &v1::WorkDelivery) -> bool {
    delivery.messages.is_empty() && delivery.resets.is_empty()
}

fn records(messages: &[v1::QueueMessage]) -> impl Iterator<Item = &v1::FetchedRecord> {
    messages.iter().filter_map(|message| message.record.as_ref())
}

/// The memory of the messages' records, which byte limits count. It exceeds their encoded size.
pub(in crate::service) fn held_bytes(messages: &[v1::QueueMessage]) -> usize {
    records(messages).map(memory_bytes).sum()
}

/// The size of the messages' keys, values and headers, which quotas and metrics count.
pub(in crate::service) fn payload_bytes(messages: &[v1::QueueMessage]) -> usize {
    let overhead = |record: &v1::FetchedRecord| {
        size_of::<v1::FetchedRecord>() + record.headers.len() * size_of::<v1::Header>()
    };
    records(messages).map(|record| memory_bytes(record) - overhead(record)).sum()
}

impl QueueService {
    /// Locks messages from the ready partitions. It begins with the first one at or after `first`,
    /// which callers vary so that no partition starves. Also returns how the last partition
    /// limited the delivery.
    pub(super) async fn acquire_here(
        &self,
        queue: &QueueView,
        worker: &Worker,
        mut demand: Demand,
        first: u32,
    ) -> Result<(v1::WorkDelivery, Sequel), BrokerError> {
        self.faults.check(FaultPoint::Read, &queue.topic)?;
        let (partitions, has_crash_suspects) = {
            let supply = self.queues.watch_ready(queue.id);
            let Supply { ready, crash_suspects, .. } = &*supply.borrow();
            let mut partitions: Vec<u32> =
                ready.range(first..).chain(ready.range(..first)).copied().collect();
            // A suspect must be offered to an idle worker before other messages make it busy.
            partitions.sort_by_key(|partition| !crash_suspects.contains(partition));
            (partitions, !crash_suspects.is_empty())
        };
        if has_crash_suspects && worker.has_stream() {
            match self.queues.holding_of(queue.id, worker) {
                Holding::Nothing => {}
                Holding::Messages => demand.availability.is_idle = false,
                Holding::MessageAlone => return Ok((v1::WorkDelivery::default(), Sequel::Respond)),
            }
        }
        let (mut delivery, mut pending) = (v1::WorkDelivery::default(), Vec::new());
        // When the first of the locks began to run.
        let locked_at = OnceLock::new();
        let start_clock = || _ = locked_at.get_or_init(|| self.clock.monotonic());
        let (mut sequel, mut unavailable) = (Sequel::More, None);
        for partition in partitions {
            let acquiring =
                async { self.queues.partition(queue, partition)?.acquire(worker, demand).await };
            let acquired = match acquiring.await {
                Ok(acquired) => acquired,
                Err(error) if error.reason() == Reason::RemoteUnavailable => {
                    unavailable = Some(error);
                    continue;
                }
                // The messages that are already locked must reach the worker.
                Err(error) if error.is_retriable() || !is_empty(&delivery) => continue,
                Err(error) => return Err(error),
            };
            delivery.resets.extend(acquired.loss.map(|loss| v1::QueueReset {
                partition,
                count: loss.count,
                next_offset: wire_offset(loss.next_offset),
                receipt: Some(receipts::to_wire(partition, loss.receipt)),
            }));
            let (count, taken_before) = (acquired.messages.len(), delivery.messages.len());
            delivery
                .messages
                .extend(acquired.messages.into_iter().map(|it| to_wire(partition, it)));
            let bytes = held_bytes(&delivery.messages[taken_before..]);
            match acquired.pending {
                Some(locks) => pending.push((partition, locks)),
                None if count > 0 && !worker.has_stream() => start_clock(),
                None => {}
            }
            // While the setting changes, partitions may differ.
            let shortest_ms = if taken_before == 0 { u64::MAX } else { delivery.lock_ms };
            delivery.lock_ms = lock_ms(acquired.lock).min(shortest_ms);
            sequel = acquired.sequel;
            delivery.must_drain = sequel == Sequel::Alone && count > 0;
            demand = Demand {
                count_max: demand.count_max.saturating_sub(count),
                bytes_max: demand.bytes_max.saturating_sub(bytes),
                availability: if count == 0 {
                    demand.availability
                } else {
                    demand.availability.served()
                },
                ..demand
            };
            if sequel != Sequel::More || demand.count_max == 0 || demand.bytes_max == 0 {
                break;
            }
        }
        // An empty delivery would suggest an empty queue.
        if let Some(error) = unavailable
            && is_empty(&delivery)
        {
            return Err(error);
        }
        if !pending.is_empty() {
            wait_for_locks(&mut delivery, pending, &start_clock).await?;
        }
        if let Some(at) = locked_at.get() {
            deduct_wait(&mut delivery, self.clock.monotonic().saturating_sub(*at));
        }
        for messages in delivery.messages.chunk_by(|a, b| partition_of(a) == partition_of(b)) {
            self.count_messages(queue, partition_of(&messages[0]), messages);
        }
        Ok((delivery, sequel))
    }

    /// Makes sure that a shutdown leaves no message locked that no worker has received.
    pub async fn flush_locks_before_stopping(&self) {
        self.subscriptions_end.send_replace(true);
        // A subscription has released its messages when it drops its receiver.
        _ = tokio::time::timeout(SUBSCRIPTIONS_WAIT_MAX, self.subscriptions_end.closed()).await;
        self.queues.prepare_to_stop().await;
    }

    /// Returns a receiver that is set when named subscriptions must end. The node's shutdown waits
    /// until it is dropped.
    pub(in crate::service) fn watch_subscriptions_end(&self) -> watch::Receiver<bool> {
        self.subscriptions_end.subscribe()
    }

    fn count_messages(&self, queue: &QueueView, partition: u32, messages: &[v1::QueueMessage]) {
        let repeated = messages.iter().filter(|message| message.delivery_count > 1).count();
        let counts = (messages.len() as u64, repeated as u64);
        self.count_delivered(queue, partition, counts, payload_bytes(messages) as u64);
    }

    /// Counts a delivery of `messages`, of which `repeated` had failed before.
    pub(in crate::service) fn count_delivered(
        &self,
        queue: &QueueView,
        partition: u32,
        (messages, repeated): (u64, u64),
        bytes: u64,
    ) {
        self.metrics.queue_delivered(messages, repeated);
        if let Ok((_, replica)) = self.node.route(&queue.topic, &queue.topic_id, partition) {
            self.consume.count_fetched(&queue.topic, &replica, messages, bytes);
        }
    }

    /// Reserves memory for a delivery before any lock begins, and returns its size limit. When
    /// memory is scarce, the delivery shrinks instead of waiting.
    pub(super) fn reserve_delivery(&self, topic: &str, bytes_max: u64) -> (Reservation, usize) {
        let bytes_max = usize::try_from(bytes_max).unwrap_or(usize::MAX).max(1);
        let mut memory = Reservation::default();
        match self.read_limits.records.try_grow(topic, &mut memory, bytes_max) {
            true => (memory, bytes_max),
            false => (memory, UNRESERVED_BYTES_MAX / 2),
        }
    }

    /// Returns a reservation that covers `messages`. Hold it until they are sent.
    pub(super) async fn cover_delivery(
        &self,
        topic: &str,
        mut memory: Reservation,
        messages: &[v1::QueueMessage],
    ) -> Result<Reservation, BrokerError> {
        let bytes = held_bytes(messages);
        if bytes <= UNRESERVED_BYTES_MAX {
            return Ok(Reservation::default());
        }
        if self.read_limits.records.try_grow(topic, &mut memory, bytes) {
            return Ok(memory);
        }
        drop(memory);
        self.read_limits.records.reserve(topic, bytes).await
    }
}

/// Waits until each partition has stored its locks, and removes the messages of those that cannot.
/// Fails if that leaves nothing.
async fn wait_for_locks(
    delivery: &mut v1::WorkDelivery,
    pending: Vec<(u32, PendingLocks)>,
    on_commit: &(dyn Fn() + Sync),
) -> Result<(), BrokerError> {
    let commits: Vec<_> =
        pending.iter().map(|(_, locks)| locks.committed().map_ok(|()| on_commit())).collect();
    let outcomes = futures::future::join_all(commits).await;
    for ((partition, locks), outcome) in pending.into_iter().zip(outcomes) {
        match outcome {
            Ok(()) => locks.keep(),
            Err(error) => {
                delivery.messages.retain(|message| partition_of(message) != partition);
                if is_empty(delivery) {
                    return Err(error);
                }
            }
        }
    }
    Ok(())
}

fn partition_of(message: &v1::QueueMessage) -> u32 {
    message.receipt.unwrap_or_default().partition
}

fn to_wire(partition: u32, message: Message) -> v1::QueueMessage {
    let Message { receipt, delivery_count, record } = message;
    let receipt = receipts::to_wire(partition, receipt);
    v1::QueueMessage { receipt: Some(receipt), record: Some(record.into()), delivery_count }
}
