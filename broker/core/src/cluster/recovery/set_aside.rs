//! Lists, reads and deletes the copies that were set aside on any node, so that an operator can
//! publish the events that a recovery has given up.

use futures::future::join_all;
use highwater_storage::StorageError;
use highwater_wire::internal::inspect_set_aside_request::Request;
use highwater_wire::internal::{InspectSetAsideRequest, InspectSetAsideResponse, ReplicaState};
use highwater_wire::v1;

use crate::cluster::metadata::Metadata;
use crate::cluster::node::Node;
use crate::cluster::peer::PeerError;
use crate::cluster::view::TopicView;
use crate::cluster::{METADATA_GROUP, NodeId};
use crate::error::{BrokerError, Reason, data_dir_advice};
use crate::replica::RetiredCopy;

/// The copies that no longer serve, as one node reaches them.
#[derive(Clone, Copy)]
pub struct SetAsideCopies<'a>(pub &'a Node);

impl SetAsideCopies<'_> {
    /// Lists the copies on all nodes that respond.
    pub async fn list(self, request: v1::ListSetAsideRequest) -> v1::ListSetAsideResponse {
        let mut nodes: Vec<NodeId> =
            self.0.other_nodes().into_keys().chain([self.0.id()]).collect();
        nodes.sort_unstable();
        let calls = nodes.iter().map(|node| self.call(*node, Request::List(request.clone())));
        let mut listed = v1::ListSetAsideResponse::default();
        // A recovery may have left such a node with events that its partition lacks.
        let metadata = self.0.metadata();
        let replaced = metadata.replaced_nodes.keys();
        listed.node_errors.extend(replaced.map(|id| (*id, metadata.non_member_message(*id))));
        for (node, response) in nodes.iter().zip(join_all(calls).await) {
            match response {
                Ok(response) => listed.copies.extend(response.copies),
                Err(BrokerError::NotReady { why } | BrokerError::Internal(why)) => {
                    listed.node_errors.insert(*node, why);
                }
                Err(error) => _ = listed.node_errors.insert(*node, error.to_string()),
            }
        }
        listed
    }

    /// Reads part of a copy on any node.
    pub async fn read(
        self,
        request: v1::ReadSetAsideRequest,
    ) -> Result<v1::ReadSetAsideResponse, BrokerError> {
        let node = request.node_id;
        let page = self.call(node, Request::Read(request)).await?.read;
        page.ok_or_else(|| BrokerError::Internal(format!("node {node} has sent no page")))
    }

    /// Deletes copies on any node, and returns how many.
    pub async fn delete(self, request: v1::DeleteSetAsideRequest) -> Result<u32, BrokerError> {
        Ok(self.call(request.node_id, Request::Delete(request)).await?.deleted)
    }

    async fn delete_here(self, directories: Vec<String>) -> Result<u32, BrokerError> {
        let (node, engine) = (self.0, self.0.engine().clone());
        let failed = |error| storage_failure(node, &error);
        let mut copies =
            node.run_blocking(move || engine.set_aside_directories()).await.map_err(failed)?;
        // The client's text never becomes a path.
        if let Some(unknown) =
            directories.iter().find(|it| copies.iter().all(|(_, own)| own != *it))
        {
            let why = format!("node {} has set aside no copy in {unknown:?}", node.id());
            return Err(invalid("directories", why));
        }
        copies.retain(|(_, directory)| directories.is_empty() || directories.contains(directory));
        let since = node.inner.deps.clock.monotonic();
        node.confirm_metadata().await?;
        for (group, directory) in &copies {
            let exists = node.metadata().topics.partition(*group).is_some();
            if exists
                && let Err(why) =
                    node.placement().check_quorum_with_retries(*group, &[], since).await
            {
                let why = format!("a recovery may need the copy in {directory}: {why}");
                return Err(invalid("directories", why));
            }
        }
        let (engine, count) = (node.engine().clone(), copies.len());
        let delete = move || copies.iter().try_for_each(|(_, it)| engine.delete_set_aside(it));
        node.run_blocking(delete).await.map_err(failed)?;
        let node = node.clone();
        self.0.run_blocking(move || node.measure_set_aside()).await;
        Ok(u32::try_from(count).unwrap_or(u32::MAX))
    }

    async fn call(
        self,
        node: NodeId,
        request: Request,
    ) -> Result<InspectSetAsideResponse, BrokerError> {
        let request = InspectSetAsideRequest { request: Some(request) };
        if node == self.0.id() {
            return self.inspect_here(request).await;
        }
        let unavailable = |why: String| BrokerError::NotReady { why: format!("node {node} {why}") };
        let Some(address) = self.0.other_nodes().remove(&node) else {
            return Err(invalid("node_id", self.0.metadata().non_member_message(node)));
        };
        if !self.0.is_alive(node) {
            return Err(unavailable("is not alive".into()));
        }
        match self.0.inner.deps.calls.inspect_set_aside(&address, request).await {
            Err(PeerError::Refused { reason: Reason::InvalidArgument, message, .. }) => {
                Err(invalid(&format!("node {node}"), message))
            }
            Ok(response) if !response.disk_error.is_empty() => {
                Err(BrokerError::Internal(response.disk_error))
            }
            response => response.map_err(|error| unavailable(format!("has failed: {error}"))),
        }
    }

    /// Handles `NodeService.InspectSetAside`.
    pub async fn inspect(
        self,
        request: InspectSetAsideRequest,
    ) -> Result<InspectSetAsideResponse, BrokerError> {
        match self.inspect_here(request).await {
            Err(BrokerError::Internal(disk_error)) => {
                Ok(InspectSetAsideResponse { disk_error, ..Default::default() })
            }
            outcome => outcome,
        }
    }

    async fn inspect_here(
        self,
        request: InspectSetAsideRequest,
    ) -> Result<InspectSetAsideResponse, BrokerError> {
        if let Some(Request::Delete(delete)) = request.request {
            let deleted = self.delete_here(delete.directories).await?;
            return Ok(InspectSetAsideResponse { deleted, ..Default::default() });
        }
        let node = self.0.clone();
        self.0.run_blocking(move || inspect(&node, request.request)).await
    }
}

/// Blocks.
fn inspect(node: &Node, request: Option<Request>) -> Result<InspectSetAsideResponse, BrokerError> {
    let (engine, metadata) = (node.engine(), node.metadata());
    // These are about to be set aside.
    let is_retired = |group| {
        engine.conflict_of(group).is_some()
            || (metadata.id_floor > 0
                && matches!(node.fencing().has_abandoned_replica(&metadata, group), Ok(true)))
    };
    let failed = |error| storage_failure(node, &error);
    let mut response = InspectSetAsideResponse::default();
    match request {
        Some(Request::List(v1::ListSetAsideRequest { topic, .. })) => {
            let mut copies = engine.retired_directories(is_retired).map_err(failed)?;
            copies.retain(|(group, _)| *group != METADATA_GROUP);
            let describe = |(group, directory)| describe(node, &metadata, group, directory, &topic);
            response.copies = copies.into_iter().filter_map(describe).collect();
        }
        Some(Request::Read(v1::ReadSetAsideRequest { directory, offset, .. })) => {
            let group = engine.retired_group(&directory, is_retired).map_err(failed)?;
            let why = format!("node {} has no such copy; it may have been moved", node.id());
            let group =
                group.filter(|it| *it != METADATA_GROUP).ok_or(invalid("directory", why))?;
            let copy = engine.retired_copy(group, &directory).map_err(failed)?;
            let from = u64::try_from(offset)
                .map_err(|_| invalid("offset", "must not be negative".into()))?;
            let read = engine.read_retired(&copy, from).map_err(failed)?;
            let page = response.read.insert(v1::ReadSetAsideResponse::default());
            (page.batches, page.next_offset) =
                (read.batches, read.next_offset.map(u64::cast_signed));
            for offsets in read.damaged {
                let damaged = page.damaged.push_mut(v1::LostOffsets::default());
                (damaged.start, damaged.end) =
                    (offsets.start.cast_signed(), offsets.end.cast_signed());
            }
        }
        Some(Request::Delete(_)) | None => return Err(invalid("request", "is required".into())),
    }
    Ok(response)
}

fn storage_failure(node: &Node, error: &StorageError) -> BrokerError {
    let (id, advice) = (node.id(), data_dir_advice(error));
    BrokerError::Internal(format!("node {id} cannot access its copies: {error}{advice}"))
}

fn invalid(field: &str, why: String) -> BrokerError {
    BrokerError::InvalidArgument { field: field.into(), why }
}

/// Returns a copy's topic and partition, unless the cluster no longer knows them. Its group ID may
/// have been issued again.
fn partition_of<'a>(metadata: &'a Metadata, state: &ReplicaState) -> Option<(&'a TopicView, u32)> {
    let (topic, partition, _) = metadata.topics.locate(state.group_id)?;
    let is_same = (&topic.id, partition) == (&state.topic_id, state.partition);
    (is_same || state.topic_id.is_empty()).then_some((topic, partition))
}

/// Describes a copy, unless `topic` is the name or ID of what is known to be another topic. Blocks.
fn describe(
    node: &Node,
    metadata: &Metadata,
    group_id: u64,
    directory: String,
    topic: &str,
) -> Option<v1::SetAsideCopy> {
    let copy = node.engine().retired_copy(group_id, &directory);
    let unknown = ReplicaState { group_id, ..ReplicaState::default() };
    let state = copy.as_ref().map_or(&unknown, |copy| &copy.state);
    let mut described = v1::SetAsideCopy { node_id: node.id(), directory, ..Default::default() };
    (described.topic, described.topic_id, described.partition) = match partition_of(metadata, state)
    {
        Some((known, partition)) => (known.name.clone(), known.id.clone(), partition),
        None => {
            // Recovered metadata may have the topic, but lack a partition that was added to it.
            let known = metadata.topics.values().find(|topic| topic.id == state.topic_id);
            let name = known.map_or(&state.successor_name, |topic| &topic.name);
            (name.clone(), state.topic_id.clone(), state.partition)
        }
    };
    let is_other = described.topic != topic && described.topic_id != topic;
    if !topic.is_empty() && is_other && !described.topic_id.is_empty() {
        return None;
    }
    if let Err(error) = copy.and_then(|copy| add_offsets(node, metadata, &copy, &mut described)) {
        described.error = format!("{error}{}", data_dir_advice(&error));
    }
    Some(described)
}

/// Finds the offsets at which a copy may have events that its partition lacks. Blocks.
fn add_offsets(
    node: &Node,
    metadata: &Metadata,
    copy: &RetiredCopy,
    described: &mut v1::SetAsideCopy,
) -> Result<(), StorageError> {
    let (state, end) = (&copy.state, node.engine().end_of(copy)?);
    let lost_offset = match partition_of(metadata, state) {
        None => Some(state.log_start_offset),
        Some(_) => {
            let history = &metadata.log_history;
            // A damaged copy may predate every recovery.
            let epoch = end.map_or(0, |(epoch, _)| epoch);
            let (gaps, are_all) = history.gaps_since(state.group_id, epoch);
            described.has_unknown_gaps = !are_all;
            for gap in gaps {
                let offsets = gap.start.unsigned_abs()..gap.end.unsigned_abs();
                // One flipped bit loses a whole batch, whose other events are intact.
                let has_several = offsets.end - offsets.start > 1;
                if node.engine().has_events(copy, offsets, has_several)? {
                    described.gaps.push(gap);
                }
            }
            described.gaps.sort_unstable_by_key(|gap| gap.start);
            // Without the copy's epoch, only its events show whether a recovery concerns it.
            let mut truncated = history.truncated_since(state.group_id, epoch);
            if let (Some(offset), None) = (truncated, end)
                && !node.engine().has_events(copy, offset..u64::MAX, false)?
            {
                (truncated, described.has_unknown_gaps) = (None, true);
            }
            let changed_from = state.conflict.map(|conflict| conflict.offset).or(truncated);
            changed_from.map(|offset| node.engine().first_decided_from(copy, offset)).transpose()?
        }
    };
    let has_events = |offset: &u64| end.is_none_or(|(_, end_offset)| *offset < end_offset);
    described.lost_offset = lost_offset.filter(has_events).map(u64::cast_signed);
    described.end_offset = end.map(|(_, end_offset)| end_offset.cast_signed());
    Ok(())
}
