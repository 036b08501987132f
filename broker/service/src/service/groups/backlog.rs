//! Measures a backlog for a client that knows its own offsets (ADR 46).

use highwater_wire::v1;

use super::GroupService;
use crate::access::{Principal, Resource, Right};
use crate::error::BrokerError;
use crate::service::isolation::Isolation;
use crate::service::partitions::backlog::OffsetRange;

/// The most ranges in a client's request.
const RANGES_MAX: usize = 1_000;

impl GroupService {
    /// Measures ranges of a topic. Requires `see` on the topic.
    pub async fn measure_topic(
        &self,
        principal: &Principal,
        request: &v1::BacklogServiceMeasureRequest,
        isolation: Isolation,
    ) -> Result<Vec<v1::PartitionBacklog>, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Topic(&request.topic))?;
        let invalid = |why| BrokerError::InvalidArgument { field: "ranges".to_owned(), why };
        let count = request.ranges.len();
        if count > RANGES_MAX {
            return Err(invalid(format!("{count} exceeds the maximum of {RANGES_MAX}")));
        }
        let topic = self.partitions.topic(&request.topic, "", false).await?;
        let locate = |&v1::PartitionRange { partition, start, end }| {
            if start < 0 || end < start {
                return Err(invalid(format!("{start} to {end} is not a valid range of offsets")));
            }
            // The client may know of a new partition before this node does.
            Ok(topic.partitions.get(partition as usize).map(|it| (it.group, start..end)))
        };
        let located: Vec<_> = request.ranges.iter().map(locate).collect::<Result<_, _>>()?;
        let ranges: Vec<OffsetRange> = located.iter().flatten().cloned().collect();
        let mut measured = self.partitions.measure(&ranges, isolation).await.into_iter();
        let mut backlogs: Vec<v1::PartitionBacklog> = located
            .iter()
            .map(|range| range.as_ref().and_then(|_| measured.next()?).unwrap_or_default())
            .collect();
        if request.wants_names {
            let blocking = backlogs.iter_mut().filter_map(|it| it.held_by.as_mut()).collect();
            self.transaction_service.name_transactions(principal, blocking).await;
        }
        Ok(backlogs)
    }
}
