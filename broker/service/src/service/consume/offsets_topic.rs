//! Gives Kafka clients the batches of the offsets topic in Kafka's format (ADR 123).

use std::sync::Arc;

use bytes::Bytes;
use highwater_wire::batch::BatchView;

use super::ConsumeService;
use super::poll_response::{PartitionRead, ResponseBuilder};
use crate::budget::Reservation;
use crate::error::BrokerError;
use crate::groups::{OFFSETS_TOPIC, to_kafka_record};
use crate::service::run_blocking;

impl PartitionRead {
    pub(super) fn needs_conversion(&self) -> bool {
        self.topic.name == OFFSETS_TOPIC && !self.polled.batches.is_empty()
    }
}

impl ConsumeService {
    /// Replaces the batches of the offsets topic in a response. The copies are about as large as
    /// the stored batches, or smaller.
    pub(super) async fn convert_offsets_topic(&self, response: &mut ResponseBuilder) {
        let mut holds_memory = false;
        for partition in &mut response.partitions {
            let Some(reading) = partition.as_mut().ok().filter(|it| it.needs_conversion()) else {
                continue;
            };
            let stored = std::mem::take(&mut reading.polled.batches);
            let bytes = stored.iter().map(Bytes::len).sum();
            let Some(memory) = self.reserve_copy(bytes, holds_memory).await else {
                // The client fetches these batches again.
                reading.polled.reached_end = None;
                continue;
            };
            holds_memory |= !memory.is_empty();
            let work = move || convert(stored, memory);
            match run_blocking(&self.tasks, "converting committed offsets", work).await {
                Ok(batches) => reading.polled.batches = batches,
                Err(error) => *partition = Err(error.into()),
            }
        }
    }

    /// Reserves memory. To avoid a deadlock, it does not wait if the response already holds some.
    async fn reserve_copy(&self, bytes: usize, holds_memory: bool) -> Option<Reservation> {
        let budget = &self.read_limits.pages;
        let mut memory = Reservation::default();
        if budget.try_grow(OFFSETS_TOPIC, &mut memory, bytes) {
            return Some(memory);
        }
        if holds_memory { None } else { budget.reserve(OFFSETS_TOPIC, bytes).await.ok() }
    }
}

fn convert(stored: Vec<Bytes>, memory: Reservation) -> Result<Vec<Bytes>, BrokerError> {
    let memory = Arc::new(memory);
    let mut converted = Vec::with_capacity(stored.len());
    for batch in stored {
        let batch = BatchView::parse(batch)?.convert_records(to_kafka_record)?;
        converted.push(Arc::clone(&memory).attach(batch));
    }
    Ok(converted)
}
