//! Reaches the leader of `__schemas` on any node, and serves its requests on that node.

use std::time::Duration;

use highwater_wire::batch::BatchView;
use highwater_wire::internal::call_schema_registry_request::Request;
use highwater_wire::internal::{
    CallSchemaRegistryRequest, CallSchemaRegistryResponse as Response, FollowSchemas,
};

use super::{SCHEMAS_TOPIC, Schemas};
use crate::cluster::forwarding::{ATTEMPT_TIMEOUT, Retries, RetryMode, response_lost, within};
use crate::cluster::peer::PeerError;
use crate::coordinator::{self, Location, StoredRecord};
use crate::error::{BrokerError, Reason, SchemaErrorKind};
use crate::replica::{PartitionHandle, Source};

/// The recipient's name in errors.
pub(super) const LEADER: &str = "the leader of the schema registry (topic __schemas)";
/// The size of one response to `follow`.
const FOLLOW_BYTES: u64 = 1 << 20;

impl Schemas {
    pub(super) fn retries(&self) -> Retries<'_> {
        self.node.retries(RetryMode::IdempotentWrite(LEADER), None)
    }

    /// Sends a write to the leader, and retries while the leader changes.
    pub(super) async fn write(
        &self,
        request: Request,
        retries: &mut Retries<'_>,
    ) -> Result<Response, BrokerError> {
        // The first write creates the topic.
        self.coordinators.partition_for("").await?;
        retries.run(|| self.call_leader(request.clone())).await
    }

    /// Makes one attempt.
    pub(super) async fn call_leader(&self, request: Request) -> Result<Response, BrokerError> {
        let call = CallSchemaRegistryRequest { request: Some(request) };
        let attempt = async {
            match self.coordinators.locate(0).map_err(|error| unavailable(&error))? {
                Location::Local => self.serve(call).await,
                Location::Remote(address) => {
                    self.calls.call_schema_registry(&address, call).await.map_err(from_peer)
                }
            }
        };
        within(ATTEMPT_TIMEOUT, attempt).await
    }

    /// Serves an authorized request on the leader.
    pub async fn serve(&self, call: CallSchemaRegistryRequest) -> Result<Response, BrokerError> {
        match call.request {
            None => Err(BrokerError::InvalidArgument {
                field: "request".to_owned(),
                why: "is missing, or unknown to this broker version".to_owned(),
            }),
            Some(Request::Follow(follow)) => {
                self.serve_follow(follow).await.map_err(|error| unavailable(&error))
            }
            Some(Request::Register(_) | Request::Reserve(_) | Request::Mirror(_))
                if self.node.is_disk_full() =>
            {
                Err(BrokerError::DiskFull)
            }
            Some(request) => {
                self.check_writer(&request).await?;
                let queue = self.coordinators.queue(0).map_err(|error| unavailable(&error))?;
                coordinator::call(&queue, |caller| (request, caller)).await
            }
        }
    }

    async fn serve_follow(&self, follow: FollowSchemas) -> Result<Response, BrokerError> {
        let FollowSchemas { offset, wait_ms } = follow;
        let partition = self.coordinators.leader_replica(0)?;
        if wait_ms == 0 {
            let end_offset = partition.read_index().await?.high_watermark;
            return read_records(&partition, offset, end_offset);
        }
        let readable = partition.wait_readable(offset, Source::Leader);
        let wait = Duration::from_millis(wait_ms.into());
        tokio::time::timeout(wait, readable).await.unwrap_or(Ok(()))?;
        read_records(&partition, offset, partition.high_watermark())
    }
}

/// Returns the next committed records from `offset`, of a log that ends at `end_offset` or later.
pub(super) fn read_records(
    partition: &PartitionHandle,
    offset: u64,
    end_offset: u64,
) -> Result<Response, BrokerError> {
    let mut response = Response { end_offset, next_offset: offset, ..Response::default() };
    if offset < end_offset {
        let from = offset.max(partition.log_start_offset());
        let stored = partition.read(from, FOLLOW_BYTES, Source::Leader)?;
        response.next_offset = stored.next_offset;
        for entry in stored.entries {
            for record in BatchView::parse(entry.payload)?.records()? {
                response.records.push(StoredRecord::from(record?).into());
            }
        }
    }
    Ok(response)
}

pub(super) fn unavailable(cause: &impl std::fmt::Display) -> BrokerError {
    let why = format!("the schema registry (topic {SCHEMAS_TOPIC}) is not available: {cause}");
    BrokerError::NotReady { why }
}

fn from_peer(error: PeerError) -> BrokerError {
    let PeerError::Refused { reason, message, .. } = error else {
        return response_lost();
    };
    match (SchemaErrorKind::from_reason(reason), reason) {
        (Some(kind), _) => kind.error(message),
        (None, Reason::NotCoordinator | Reason::OutcomeUnknown) => response_lost(),
        (None, Reason::DiskFull) => BrokerError::DiskFull,
        (None, Reason::NotReady) => unavailable(&"its leader is changing or not ready"),
        (None, _) => unavailable(&message),
    }
}
