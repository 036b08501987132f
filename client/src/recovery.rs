//! The calls behind `cluster recover` and `cluster lost-events`. The broker decides everything, so
//! they return its messages.

use std::ops::Range;
use std::time::Duration;

pub use highwater_wire::epochs::may_span_recovery;
use highwater_wire::v1;
pub use v1::{
    ListRecoveryCandidatesResponse as Candidates, LostOffsets, RecoveryCandidate, RecoveryPlan,
    RecoveryServiceRecoverResponse as Copies, ReplicaCopy, SetAsideCopy, UnknownUploads,
    UploadedCopy, UploadsChoice,
};

use crate::admin::Admin;
use crate::error::AdminError;
use crate::stored::StoredBatch;
use crate::unary::{CallOptions, RetryMode, Unary};

/// The work grows with the data, so in effect it has no deadline. The call fails if the node stops
/// responding to pings.
const ATTEMPT_TIMEOUT: Duration = Duration::from_hours(24);

/// The Raft group to recover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lost<'a> {
    /// A partition of a topic.
    Partition(&'a str, u32),
    /// The cluster's metadata.
    Metadata,
}

/// The result of [`Admin::read_set_aside`].
#[derive(Debug)]
pub struct SetAsidePage {
    /// The intact batches. The first may start before the requested offset.
    pub batches: Vec<StoredBatch>,
    /// The offsets that are damaged, and so have no batch.
    pub damaged: Vec<Range<i64>>,
    /// The offset at which to continue, if any.
    pub next_offset: Option<i64>,
}

#[doc(hidden)]
impl Admin {
    /// Lists a group's surviving copies, and what a recovery from each would do.
    pub async fn copies(
        &self,
        lost: Lost<'_>,
        choice: UploadsChoice,
    ) -> Result<Copies, AdminError> {
        self.recover(lost, 0, choice).await
    }

    /// Makes the copy on a node authoritative. What only the other replicas had is lost.
    pub async fn recover(
        &self,
        lost: Lost<'_>,
        from_node_id: u64,
        choice: UploadsChoice,
    ) -> Result<Copies, AdminError> {
        let (topic, partition) = match lost {
            Lost::Partition(topic, partition) => (topic.to_owned(), partition),
            Lost::Metadata => (String::new(), 0),
        };
        let target = Some(v1::RecoverRequest { topic, partition, from_node_id });
        let request = v1::RecoveryServiceRecoverRequest { target, uploads: choice.into() };
        let retry_mode =
            if from_node_id == 0 { RetryMode::Always } else { RetryMode::IfNotApplied };
        self.call_on_copies(retry_mode, request).await
    }

    /// Lists the replicas that were set aside, or that conflict with their partition. `topic` is a
    /// name or an ID, and empty for all topics.
    pub async fn set_aside_copies(
        &self,
        topic: &str,
    ) -> Result<v1::ListSetAsideResponse, AdminError> {
        let mut request = v1::ListSetAsideRequest::default();
        topic.clone_into(&mut request.topic);
        self.call_on_copies(RetryMode::Always, request).await
    }

    /// Returns a listed copy as a comparison with its partition finds it.
    pub async fn compare_set_aside(
        &self,
        copy: &SetAsideCopy,
        reads_all: bool,
    ) -> Result<SetAsideCopy, AdminError> {
        let request = v1::CompareSetAsideRequest { copy: Some(copy.clone()), reads_all };
        let compared = self.call_on_copies(RetryMode::Always, request).await?.copy;
        compared.ok_or(AdminError::Malformed { what: "a comparison without a copy".into() })
    }

    /// Deletes copies that a node has set aside, or all of them if `directories` is empty. Returns
    /// how many. Fails while a recovery may need one.
    pub async fn delete_set_aside(
        &self,
        node: u64,
        directories: Vec<String>,
    ) -> Result<u32, AdminError> {
        let request = v1::DeleteSetAsideRequest { node_id: node, directories };
        Ok(self.call_on_copies(RetryMode::IfNotApplied, request).await?.deleted)
    }

    /// Reads part of a copy from `offset` on, without aborted or undecided transactions.
    pub async fn read_set_aside(
        &self,
        copy: &SetAsideCopy,
        offset: i64,
    ) -> Result<SetAsidePage, AdminError> {
        let request = v1::ReadSetAsideRequest {
            node_id: copy.node_id,
            directory: copy.directory.clone(),
            offset,
        };
        let page = self.call_on_copies(RetryMode::Always, request).await?;
        let batches: Result<_, String> = page.batches.into_iter().map(StoredBatch::parse).collect();
        let malformed =
            |why| AdminError::Malformed { what: format!("a batch of {}: {why}", copy.directory) };
        Ok(SetAsidePage {
            batches: batches.map_err(malformed)?,
            damaged: ranges(&page.damaged),
            next_offset: page.next_offset,
        })
    }

    /// Makes a call for which a node may read a whole replica.
    async fn call_on_copies<R: Unary>(
        &self,
        retry_mode: RetryMode,
        request: R,
    ) -> Result<R::Response, AdminError> {
        let (attempt_timeout, wait_max) = (Some(ATTEMPT_TIMEOUT), ATTEMPT_TIMEOUT);
        let options = CallOptions { retry_mode, attempt_timeout, wait_max, ..Default::default() };
        Ok(self.call_with(options, request).await?.into_inner())
    }
}

/// Converts the broker's ranges of offsets.
pub fn ranges(offsets: &[LostOffsets]) -> Vec<Range<i64>> {
    offsets.iter().map(|it| it.start..it.end).collect()
}
