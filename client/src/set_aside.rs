//! The copies that a recovery has set aside, which may have events that their partitions lack.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_wire::v1;

use crate::admin::Admin;
use crate::error::AdminError;
use crate::recovery::slow_call;
use crate::stored::StoredBatch;
use crate::unary::RetryMode;

/// The result of [`Admin::set_aside_copies`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SetAsideCopies {
    /// The copies on the nodes that have listed theirs.
    pub copies: Vec<SetAsideCopy>,
    /// Why each other node did not, by its ID.
    pub node_errors: BTreeMap<u64, String>,
}

/// A copy of a partition that no longer serves.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SetAsideCopy {
    /// The node that has it.
    pub node: u64,
    /// Its directory, relative to the node's data directory.
    pub directory: String,
    /// The topic's name, unless the cluster no longer knows the partition.
    pub topic: Option<String>,
    /// The topic's ID.
    pub topic_id: String,
    /// The partition.
    pub partition: u32,
    /// The offset from which the partition may lack the copy's events, if it may lack any.
    pub lost_offset: Option<i64>,
    /// The offset after its last event, unless the copy is damaged.
    pub end_offset: Option<i64>,
    /// The gaps that a salvage has left in the partition, and in which the copy has events.
    pub gaps: Vec<Range<i64>>,
    /// Whether there may be other such gaps, which the cluster has no record of, or which the
    /// copy's damage hides.
    pub has_unknown_gaps: bool,
    /// Why the node could not read the copy, if so. Its offsets are then unknown.
    pub error: Option<String>,
}

/// The result of [`Admin::read_set_aside`].
#[derive(Debug)]
#[non_exhaustive]
pub struct SetAsidePage {
    /// The intact batches. The first may start before the requested offset.
    pub batches: Vec<StoredBatch>,
    /// The offsets that are damaged, and so have no batch.
    pub damaged: Vec<Range<i64>>,
    /// The offset at which to continue, if any.
    pub next_offset: Option<i64>,
}

impl Admin {
    /// Lists the replicas that were set aside, or that conflict with their partition. `topic` is a
    /// name or an ID, and empty for all topics.
    pub async fn set_aside_copies(&self, topic: &str) -> Result<SetAsideCopies, AdminError> {
        let mut request = v1::ListSetAsideRequest::default();
        topic.clone_into(&mut request.topic);
        let listed = self.call_with(slow_call(RetryMode::Always), request).await?.into_inner();
        let copies = listed.copies.into_iter().map(|copy| SetAsideCopy {
            node: copy.node_id,
            directory: copy.directory,
            topic: Some(copy.topic).filter(|name| !name.is_empty()),
            topic_id: copy.topic_id,
            partition: copy.partition,
            lost_offset: copy.lost_offset,
            end_offset: copy.end_offset,
            gaps: copy.gaps.iter().map(|gap| gap.start..gap.end).collect(),
            has_unknown_gaps: copy.has_unknown_gaps,
            error: Some(copy.error).filter(|error| !error.is_empty()),
        });
        Ok(SetAsideCopies { copies: copies.collect(), node_errors: listed.node_errors })
    }

    /// Deletes copies that a node has set aside, or all of them if `directories` is empty. Returns
    /// how many. Fails while a recovery may need one.
    pub async fn delete_set_aside(
        &self,
        node: u64,
        directories: Vec<String>,
    ) -> Result<u32, AdminError> {
        let mut request = v1::DeleteSetAsideRequest::default();
        (request.node_id, request.directories) = (node, directories);
        let deleted = self.call_with(slow_call(RetryMode::IfNotApplied), request).await?;
        Ok(deleted.into_inner().deleted)
    }

    /// Reads part of a copy from `offset` on, without aborted or undecided transactions.
    pub async fn read_set_aside(
        &self,
        copy: &SetAsideCopy,
        offset: i64,
    ) -> Result<SetAsidePage, AdminError> {
        let mut request = v1::ReadSetAsideRequest::default();
        (request.node_id, request.directory) = (copy.node, copy.directory.clone());
        request.offset = offset;
        let page = self.call_with(slow_call(RetryMode::Always), request).await?.into_inner();
        let batches: Result<_, String> = page.batches.into_iter().map(StoredBatch::parse).collect();
        let malformed =
            |why| AdminError::Malformed { what: format!("a batch of {}: {why}", copy.directory) };
        Ok(SetAsidePage {
            batches: batches.map_err(malformed)?,
            damaged: page.damaged.iter().map(|it| it.start..it.end).collect(),
            next_offset: page.next_offset,
        })
    }
}
