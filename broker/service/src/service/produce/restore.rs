//! Restores records at their original offsets, preserving the gaps between them.
//!
//! The backup format is the client's concern.

use bytes::Bytes;
use highwater_wire::batch::{self, BatchError, BatchHeader, BatchLimits};
use highwater_wire::v1;

use super::ProduceService;
use crate::access::Principal;
use crate::cluster::forwarding::RetryMode;
use crate::error::BrokerError;
use crate::net::InFlight;
use crate::replica::{AppendTicket, PartitionHandle};
use crate::service::error::{CallError, invalid};
use crate::service::{reject_internal_topic, with_deferred_inputs};

/// A restore of one partition in progress.
struct PartitionRestore<'a> {
    handle: &'a PartitionHandle,
    /// The log end offset once all pending appends are written.
    end: u64,
    pending: Vec<AppendTicket>,
}

impl ProduceService {
    /// Restores a part of a partition, wherever its leader is.
    pub async fn restore(
        &self,
        principal: &Principal,
        in_flight: &InFlight,
        request: &v1::TopicServiceRestoreRequest,
    ) -> Result<v1::TopicServiceRestoreResponse, CallError> {
        self.authorizer.authorize_restore(principal, &request.name).await?;
        let local = || self.restore_here(in_flight, request);
        self.node
            .call_leader(RetryMode::AtMostOnce, None, local, |calls, to| {
                calls.forward_restore(to, request.clone())
            })
            .await
    }

    /// Restores a part of a partition that this node leads; a forwarded request ends here.
    pub async fn restore_here(
        &self,
        in_flight: &InFlight,
        request: &v1::TopicServiceRestoreRequest,
    ) -> Result<v1::TopicServiceRestoreResponse, BrokerError> {
        reject_internal_topic(&request.name)?;
        self.partitions.topic(&request.name, "", false).await?;
        self.node.confirm_writable(&request.name).await?;
        let (_, handle) = self.node.route(&request.name, "", request.partition)?;
        let end = offset("from", request.from)?;
        let to = offset("to", request.to)?;
        // The topic's limit does not apply: it may have been lowered since a batch was published.
        let (batches, limits) = (request.batches.clone(), batch::BatchLimits::CEILING);
        let check = move || validate_batches(batches, end, &limits);
        let (batches, batches_end) =
            handle.decompressor().check_restored(&self.tasks, &request.name, check).await?;
        if to < batches_end {
            return Err(invalid(
                "to",
                format!("the batches end at offset {batches_end}, after {to}"),
            ));
        }
        if let Some((_, gap)) = batches.iter().rfind(|(batch, _)| batch::is_loss(batch)) {
            self.node.record_copied_gap(handle.group(), gap.last_offset() + 1).await?;
        }
        let bytes = batches.iter().map(|(batch, _)| batch.len()).sum();
        let _permit = in_flight.acquire(bytes).await;
        let mut restore = PartitionRestore { handle: &handle, end, pending: Vec::new() };
        let appended = with_deferred_inputs(async { restore.append(batches, to) }).await;
        let has_begun = !restore.pending.is_empty();
        restore.wait_for_appends().await?;
        match appended {
            Err(_) if has_begun => Err(partially_restored()),
            appended => appended.map(|()| v1::TopicServiceRestoreResponse {}),
        }
    }
}

impl PartitionRestore<'_> {
    fn append(&mut self, batches: ValidatedBatches, to: u64) -> Result<(), BrokerError> {
        for (batch, header) in batches {
            self.skip_to(header.base_offset.max(0).cast_unsigned())?;
            self.push(batch, &header)?;
        }
        self.skip_to(to)
    }

    /// Appends gap batches until the log ends at `to`.
    fn skip_to(&mut self, to: u64) -> Result<(), BrokerError> {
        while self.end < to {
            let offsets = u32::try_from(to - self.end).unwrap_or(u32::MAX);
            let gap = batch::gap(offsets.min(i32::MAX.unsigned_abs()));
            let header = BatchHeader::read(&gap)?;
            self.push(gap, &header)?;
        }
        Ok(())
    }

    fn push(&mut self, batch: Bytes, header: &BatchHeader) -> Result<(), BrokerError> {
        self.pending.push(self.handle.append_at(batch, header, self.end)?);
        self.end += u64::from(header.offset_span());
        Ok(())
    }

    /// Waits for all pending appends. A partial success is reported as an unknown outcome.
    async fn wait_for_appends(self) -> Result<(), BrokerError> {
        for (number, ticket) in self.pending.into_iter().enumerate() {
            match ticket.await {
                Ok(_) => {}
                Err(error) if number == 0 => return Err(error),
                Err(_) => return Err(partially_restored()),
            }
        }
        Ok(())
    }
}

type ValidatedBatches = Vec<(Bytes, BatchHeader)>;

/// Validates the batches, and returns them with the offset after the last one.
fn validate_batches(
    batches: Vec<Bytes>,
    mut end: u64,
    limits: &BatchLimits,
) -> Result<(ValidatedBatches, u64), BrokerError> {
    let mut validated = Vec::with_capacity(batches.len());
    for batch in batches {
        let (batch, header) = batch::prepare_restore(batch, limits)?;
        let begin = u64::try_from(header.base_offset).ok().filter(|begin| *begin >= end);
        let batch_end = begin.and_then(|begin| begin.checked_add(u64::from(header.offset_span())));
        end = batch_end.filter(|end| i64::try_from(*end).is_ok()).ok_or(
            BatchError::InvalidField {
                field: "base offset",
                value: header.base_offset,
                problem: "it overlaps the preceding events or is out of range",
            },
        )?;
        validated.push((batch, header));
    }
    Ok((validated, end))
}

fn partially_restored() -> BrokerError {
    BrokerError::OutcomeUnknown { why: "only some of the batches were restored" }
}

fn offset(field: &str, value: i64) -> Result<u64, BrokerError> {
    u64::try_from(value).map_err(|_| invalid(field, format!("{value} is not a valid offset")))
}
