//! The exchange of log entries between copies of a Raft group, for a repair or a salvage.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_storage::{EntryMeta, Gap, Origin, Source, StoredEntry, Supply};
use highwater_wire::internal::{FetchEntriesRequest, FetchEntriesResponse, LogEntry};
use parking_lot::Mutex;

use super::Repairs;
use crate::cluster::node::Node;
use crate::cluster::view::TopicView;
use crate::cluster::{GroupId, METADATA_GROUP, NodeId};
use crate::error::BrokerError;

/// Maximum payload of one `FetchEntries` response. A larger entry is sent alone.
const FETCH_BYTES: u64 = 2 << 20;
/// How often a salvage asks a node before it continues without it. A replica that finds damage
/// while it responds needs a moment to close.
const ATTEMPTS_MAX: u32 = 5;
const RETRY_BACKOFF: Duration = Duration::from_millis(250);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

impl Repairs<'_> {
    /// Handles `NodeService.FetchEntries`. Blocks.
    pub fn fetch_entries(
        self,
        request: &FetchEntriesRequest,
    ) -> Result<FetchEntriesResponse, BrokerError> {
        let gap = Gap { first_index: request.first_index, end_index: request.end_index };
        let handle = self.node.engine().get(request.group_id);
        let first_index = handle.as_ref().map_or(0, |handle| handle.first_index());
        let supply = match handle {
            _ if gap.first_index < first_index => Supply::NoneBefore(first_index),
            Some(handle) => {
                let (entries, origin) =
                    handle.entries(gap.first_index, gap.end_index, FETCH_BYTES)?;
                Supply::Entries(entries, origin)
            }
            None => supply_from_damaged(self.node, request.group_id, gap)?,
        };
        Ok(match supply {
            Supply::NoneBefore(first_index) => {
                FetchEntriesResponse { first_index, ..FetchEntriesResponse::default() }
            }
            Supply::Entries(entries, origin) => FetchEntriesResponse {
                entries: entries.into_iter().map(to_wire_entry).collect(),
                last_term: origin.last_term,
                end_term: origin.end_term,
                committed_index: origin.committed,
                first_index,
            },
        })
    }
}

fn supply_from_damaged(node: &Node, group: GroupId, gap: Gap) -> Result<Supply, BrokerError> {
    let (engine, metadata) = (node.engine(), node.metadata());
    let is_own = |(topic, ..): (&TopicView, _, _)| {
        matches!(engine.is_of_other_topic(&engine.group_dir(group), &topic.id), Ok(false))
            && matches!(node.fencing().has_abandoned_replica(&metadata, group), Ok(false))
    };
    let is_source = node.inner.replicas.damaged().contains(&group)
        && match group {
            METADATA_GROUP => !node.repairs().is_replaced(group),
            _ => metadata.topics.locate(group).is_some_and(is_own),
        };
    let supply = match is_source {
        true => engine.supply(group, gap, FETCH_BYTES).map_err(|error| error.to_string()),
        false => Err(format!("no replica of group {group} is in service here")),
    };
    supply.map_err(|why| BrokerError::NotReady { why })
}

/// Asks the node at `address` for the entries of `gap`.
pub(super) async fn fetch(
    node: &Node,
    address: &str,
    group_id: GroupId,
    Gap { first_index, end_index }: Gap,
) -> Result<Supply, String> {
    let request = FetchEntriesRequest { group_id, first_index, end_index };
    let response = node.inner.deps.calls.fetch_entries(address, request);
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, response).await;
    let response = response.map_err(|_| format!("{address} did not respond"))?;
    let FetchEntriesResponse { entries, last_term, end_term, committed_index, first_index: start } =
        response.map_err(|error| error.to_string())?;
    let origin = Origin { last_term, end_term, committed: committed_index };
    Ok(match start > first_index {
        true => Supply::NoneBefore(start),
        false => Supply::Entries(entries.into_iter().map(to_stored_entry).collect(), origin),
    })
}

/// Returns the other live nodes that may have a replica of `group`.
pub(super) fn live_holders(node: &Node, group: GroupId) -> Vec<NodeId> {
    let metadata = node.metadata();
    let holders = metadata.topics.partition(group).map(|it| it.holders());
    let is_holder = |id: &NodeId| holders.as_ref().is_none_or(|holders| holders.contains(id));
    node.other_nodes().into_keys().filter(|id| is_holder(id) && node.is_alive(*id)).collect()
}

/// Calls `work` with the copies on `nodes` as sources, which block while they fetch. Also returns
/// the nodes that failed to supply something.
pub(super) fn with_sources<T>(
    node: &Node,
    group: GroupId,
    nodes: &[NodeId],
    work: impl FnOnce(&[Source<'_>]) -> T,
) -> (T, Vec<NodeId>) {
    let failed = &Mutex::new(BTreeSet::new());
    let addresses = node.other_nodes().into_iter().filter(|(id, _)| nodes.contains(id));
    let fetchers = addresses.map(|(id, address)| {
        move |gap| {
            let fetched = fetch_with_retries(node.clone(), address.clone(), group, gap);
            let fetched = futures::executor::block_on(node.inner.deps.tasks.spawn(fetched));
            let supply = fetched.ok().flatten();
            failed.lock().extend(supply.is_none().then_some(id));
            supply
        }
    });
    let fetchers: Vec<_> = fetchers.collect();
    let outcome = work(&Vec::from_iter(fetchers.iter().map(|fetch| fetch as Source<'_>)));
    (outcome, failed.lock().iter().copied().collect())
}

async fn fetch_with_retries(
    node: Node,
    address: String,
    group: GroupId,
    gap: Gap,
) -> Option<Supply> {
    for _ in 0..ATTEMPTS_MAX {
        match node.inner.cancel.run_until_cancelled(fetch(&node, &address, group, gap)).await? {
            Ok(supply) => return Some(supply),
            Err(why) => tracing::debug!(group, %why, "cannot fetch entries for a salvage"),
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
    None
}

fn to_wire_entry(entry: StoredEntry) -> LogEntry {
    LogEntry {
        index: entry.meta.index,
        term: entry.meta.term,
        kind: u32::from(entry.meta.kind),
        offset_span: entry.meta.offset_span,
        base_offset: entry.base_offset,
        append_time_ms: entry.meta.append_time_ms,
        max_timestamp_ms: entry.meta.max_timestamp_ms,
        payload: entry.payload,
    }
}

fn to_stored_entry(entry: LogEntry) -> StoredEntry {
    StoredEntry {
        meta: EntryMeta {
            index: entry.index,
            term: entry.term,
            // An out-of-range kind comes from a newer version, and is treated as unknown when read.
            kind: u8::try_from(entry.kind).unwrap_or(u8::MAX),
            offset_span: entry.offset_span,
            append_time_ms: entry.append_time_ms,
            max_timestamp_ms: entry.max_timestamp_ms,
        },
        base_offset: entry.base_offset,
        payload: entry.payload,
    }
}
