//! Leader epoch lookups, by which a reader detects that `cluster recover` truncated a log.

use highwater_wire::epochs::{last_before_recovery, truncated_to};
use highwater_wire::v1;
use highwater_wire::v1::find_epoch_request::Target;

use crate::admin::Admin;
use crate::error::AdminError;
use crate::unary::RetryMode;

/// The end of a leader epoch in a partition, as returned by [`Admin::epoch_end`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EpochEnd {
    /// The latest epoch in the log that is not above the requested one.
    pub leader_epoch: u64,
    /// The first offset of a later epoch, or the log end offset if there is none.
    pub end_offset: i64,
    /// The epoch of the partition's leader.
    pub current_leader_epoch: u64,
}

impl EpochEnd {
    /// Returns the offset to which a recovery truncated the log, if that is before `position`.
    /// `self` must be the result of looking up [`last_before_recovery`]`(leader_epoch)`.
    pub(crate) fn truncates(&self, position: i64, leader_epoch: u64) -> Option<i64> {
        let found = v1::FindEpochResponse {
            leader_epoch: self.leader_epoch,
            end_offset: self.end_offset,
            current_leader_epoch: self.current_leader_epoch,
        };
        truncated_to(&found, position, leader_epoch)
    }
}

impl Admin {
    /// Finds where a leader epoch ends in a partition, as Kafka's OffsetForLeaderEpoch does.
    pub async fn epoch_end(
        &self,
        topic: &str,
        partition: u32,
        leader_epoch: u64,
    ) -> Result<EpochEnd, AdminError> {
        let request = v1::FindEpochRequest {
            topic: topic.to_owned(),
            topic_id: String::new(),
            partition,
            target: Some(Target::LeaderEpoch(leader_epoch)),
        };
        let found = self.call(RetryMode::Always, request);
        let v1::FindEpochResponse { leader_epoch, end_offset, current_leader_epoch } =
            found.await?;
        Ok(EpochEnd { leader_epoch, end_offset, current_leader_epoch })
    }

    /// Returns the offset to which a recovery has truncated a partition, if that is before
    /// `position`.
    ///
    /// `leader_epoch` is an epoch in which the position was valid, such as
    /// [`Fetched::leader_epoch`](crate::Fetched::leader_epoch). Subscriptions check this
    /// automatically; the call is for programs that store their own positions.
    pub async fn truncated_to(
        &self,
        topic: &str,
        partition: u32,
        position: i64,
        leader_epoch: u64,
    ) -> Result<Option<i64>, AdminError> {
        let end = self.epoch_end(topic, partition, last_before_recovery(leader_epoch)).await?;
        Ok(end.truncates(position, leader_epoch))
    }
}
