//! `produce` with a condition: publishes all of the input as one atomic batch.

use futures::StreamExt;
use highwater_client::{Client, LARGE_BATCH_BYTES_MAX, Record, SendError, reason};

use super::records::{InputPosition, Records};
use super::{Report, rejection_of, stall_timeout};
use crate::args::Produce;
use crate::commands::Session;
use crate::commands::diagnosis::diagnose_outage;
use crate::failure::Failure;
use crate::output::notice;

/// The least that a record adds to a batch, beyond its payload.
const RECORD_OVERHEAD_BYTES_MIN: usize = 7;

const NOTHING_PUBLISHED: &str = "no event was published";

/// Publishes the input to a topic that has this many `partitions`.
pub(super) async fn run(
    session: &Session,
    client: &Client,
    produce: &Produce,
    records: Records<'_>,
    partitions: usize,
) -> Result<(), Failure> {
    let (topic, condition) = (&produce.topic, &produce.condition);
    let needs_partition = condition.expected_offset.is_some() || condition.fence.is_some();
    if needs_partition && partitions > 1 && produce.partition.is_none() {
        let message = format!(
            "topic '{topic}' has {partitions} partitions, and --expected-offset and --fence apply to one"
        );
        return Err(Failure::usage(message).hint("choose it with -p PARTITION"));
    }
    let mut builder = client
        .producer(topic)
        .compression(produce.compression)
        .retry_on_disk_full(false)
        .delivery_timeout(stall_timeout(session));
    if let Some(partition) = produce.partition {
        builder = builder.partition(partition);
    }
    let producer = builder.build();
    let (positions, records) =
        read_all(records).await.map_err(|it| it.and_hint(NOTHING_PUBLISHED))?;
    if records.is_empty() {
        return Err(Failure::usage("the input has no events, so the condition cannot be checked"));
    }
    let mut batch = producer.batch();
    if let Some(offset) = condition.expected_offset {
        batch = batch.expected_offset(offset);
    }
    if let Some(name) = &condition.fence {
        batch = batch.fence(name);
    }
    if let Some(key) = &condition.idempotency_key {
        batch = batch.idempotency_key(key);
    }
    let acks = match batch.send_together(records).await {
        Ok(acks) => acks,
        Err(error) => return Err(diagnose_outage(client, rejected(error, &positions)).await),
    };
    let mut report = Report::new(topic, session.format());
    acks.iter().try_for_each(|ack| report.acknowledged(ack))?;
    if condition.idempotency_key.is_some() && acks.iter().all(|ack| ack.duplicate) {
        report.clear_progress();
        notice(&format!("already published to {topic} with this idempotency key"));
    } else {
        report.finish();
    }
    Ok(())
}

/// Reads the input, but no more than the largest batch of any topic can hold.
async fn read_all(mut input: Records<'_>) -> Result<(Vec<InputPosition>, Vec<Record>), Failure> {
    let (mut positions, mut records, mut bytes) = (Vec::new(), Vec::new(), 0);
    while let Some((position, record)) = input.next().await {
        let record = record?;
        bytes += record.payload_bytes() + RECORD_OVERHEAD_BYTES_MIN;
        if bytes > LARGE_BATCH_BYTES_MAX {
            let message = format!("the input is too large for one batch ({})", reason::TOO_LARGE);
            return Err(Failure::error(message).hint("split it, or use --transaction"));
        }
        positions.push(position);
        records.push(record);
    }
    Ok((positions, records))
}

/// Adds the hints for a batch that was not acknowledged.
fn rejected(error: SendError, positions: &[InputPosition]) -> Failure {
    if let Some(position) = error.rejected_index().and_then(|index| positions.get(index as usize)) {
        return rejection_of(*position, error).and_hint(NOTHING_PUBLISHED);
    }
    if error.may_have_been_written() {
        return Failure::from(error)
            .hint("all events were published or none: check with 'broker-cli consume TOPIC'");
    }
    Failure::from(error)
        .hint_if(reason::WRONG_OFFSET, "read the partition to its end, and retry with that offset")
        .hint_if(reason::SEVERAL_PARTITIONS, "choose one with -p PARTITION")
        .and_hint(NOTHING_PUBLISHED)
}
