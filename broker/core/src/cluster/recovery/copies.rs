//! Finds the copies of a Raft group that a recovery can start from, on this node and on the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use highwater_storage::{Source, StorageError};
use highwater_wire::internal::{CopyHistory, GetCopiesRequest, GetCopiesResponse};
use highwater_wire::v1;
use prost::Message as _;
use tokio::sync::watch;

use super::readings::Reading;
use super::sources::{live_holders, with_sources};
use super::{LostGroup, Recovery};
use crate::cluster::local_replicas::Survey;
use crate::cluster::metadata::Metadata;
use crate::cluster::node::Node;
use crate::cluster::view::authorization_marker;
use crate::cluster::{GroupId, METADATA_GROUP, NodeId, QueueStart};
use crate::replica::{ReplicaCopy, Salvage, SalvageContext};

/// How long a node waits for its own reading, before it responds that it is still reading.
const READING_WAIT: Duration = Duration::from_secs(2);
/// Timeout for the response of a node that sends no other messages.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a listing waits for the nodes that are still reading.
const LISTING_WAIT: Duration = Duration::from_secs(15);
/// How long a survey that could not read another replica is shown before it is repeated.
const SURVEY_RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// How long a node waits for the metadata, which may never arrive without an operator.
const METADATA_TIMEOUT: Duration = Duration::from_secs(10);
const METADATA_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What one node has of a group.
pub(super) enum Holding {
    /// Its copies, each complete or damaged. There are none if the group is absent from the node.
    Copies(Box<GetCopiesResponse>),
    /// It is running, but has not described its copies yet.
    Reading,
    /// It has a copy, but not the metadata that says of which partition.
    Unidentified,
    Unreachable,
}

/// The copies on the nodes that responded.
#[derive(Default)]
pub(super) struct FoundCopies {
    /// The nodes that are still reading.
    pub(super) reading: Vec<NodeId>,
    /// The nodes that cannot describe their copies without the metadata.
    pub(super) without_metadata: Vec<NodeId>,
    /// Whether any node has had authorization on.
    pub(super) has_authorization: bool,
    pub(super) replicas: v1::RecoverResponse,
    /// Describes each node's best copy.
    pub(super) histories: BTreeMap<NodeId, CopyHistory>,
}

impl FoundCopies {
    /// Lists the copies on all nodes that respond. It asks every node, not only the group's
    /// holders, because any node may have a replica that was set aside.
    pub(super) async fn find(node: &Node, lost: &LostGroup) -> Self {
        let others = node.other_nodes().into_iter().map(|(id, address)| (id, Some(address)));
        let holdings = others.chain([(node.id(), None)]).map(|(id, address)| async move {
            (id, find_holding(node, id, address.as_deref(), lost.group).await)
        });
        Self::new(join_all(holdings).await, &lost.holders)
    }

    pub(super) fn new(holdings: Vec<(NodeId, Holding)>, holders: &BTreeSet<NodeId>) -> Self {
        let mut found = Self::default();
        for (id, holding) in holdings {
            match holding {
                Holding::Copies(response) => {
                    found.replicas.copies.extend(response.copies);
                    found.histories.extend(response.history.map(|history| (id, history)));
                    found.has_authorization |= response.has_authorization;
                }
                Holding::Reading => found.reading.push(id),
                Holding::Unidentified => {
                    found.without_metadata.push(id);
                    found.replicas.silent_node_ids.push(id);
                }
                Holding::Unreachable if holders.contains(&id) => {
                    found.replicas.silent_node_ids.push(id)
                }
                Holding::Unreachable => {}
            }
        }
        let histories = &found.histories;
        // A damaged copy reports a position only if it can be salvaged.
        found.replicas.copies.sort_by_key(|copy| {
            let rank = (copy.leader_epoch, copy.last_index, copy.damage.is_empty());
            let survey = histories.get(&copy.node_id).and_then(|it| it.salvage.as_ref());
            let gaps = survey.into_iter().flat_map(|it| it.damaged.iter().chain(&it.withheld));
            let lost: i64 = gaps.map(|gap| gap.end - gap.start).sum();
            // Every node must list them in the same order, or a dry run would predict nothing.
            (std::cmp::Reverse(rank), lost, copy.is_set_aside, copy.node_id)
        });
        found
    }

    /// Returns each node's best copy that is readable or can be salvaged, best first.
    pub(super) fn candidates(&self) -> Vec<(&v1::ReplicaCopy, CopyHistory)> {
        let mut candidates: Vec<(&v1::ReplicaCopy, CopyHistory)> = Vec::new();
        for copy in &self.replicas.copies {
            let history = self.histories.get(&copy.node_id).cloned().unwrap_or_default();
            let is_first = candidates.iter().all(|(other, _)| other.node_id != copy.node_id);
            if is_first && (copy.damage.is_empty() || history.salvage.is_some()) {
                candidates.push((copy, history));
            }
        }
        candidates
    }
}

/// Asks the node at `address`, or else this one, for its copies.
async fn find_holding(
    node: &Node,
    id: NodeId,
    address: Option<&str>,
    group_id: GroupId,
) -> Holding {
    let clock = &node.inner.deps.clock;
    let deadline = clock.monotonic() + LISTING_WAIT;
    loop {
        let response = match address {
            Some(address) => {
                // An older node responds only once it has read everything.
                let timeout = if node.is_alive(id) { LISTING_WAIT } else { RESPONSE_TIMEOUT };
                let response =
                    node.inner.deps.calls.get_copies(address, GetCopiesRequest { group_id });
                tokio::time::timeout(timeout, response).await.ok().and_then(Result::ok)
            }
            None => Some(node.recovery().get_copies(group_id).await),
        };
        return match response {
            Some(response) if response.is_reading && clock.monotonic() < deadline => continue,
            Some(response) if response.is_reading => Holding::Reading,
            Some(response) if response.lacks_metadata => Holding::Unidentified,
            Some(response) if response.awaits_replacement => Holding::Unreachable,
            Some(response) => Holding::Copies(Box::new(response)),
            None if node.is_alive(id) => Holding::Reading,
            None => Holding::Unreachable,
        };
    }
}

impl Recovery<'_> {
    /// Handles `NodeService.GetCopies`.
    pub async fn get_copies(self, group: GroupId) -> GetCopiesResponse {
        let (node, readings) = (self.node, &self.node.inner.copy_readings);
        let now = node.inner.deps.clock.monotonic();
        let mut reading = {
            let mut readings = readings.lock();
            // A result for which nobody has waited may be outdated.
            readings.retain(|_, reading| {
                reading.borrow().as_ref().is_none_or(|(_, at)| now < *at + READING_WAIT)
            });
            readings.entry(group).or_insert_with(|| start_reading(node, group)).clone()
        };
        let read = async { reading.wait_for(Option::is_some).await.ok()?.clone() };
        let outcome = tokio::time::timeout(READING_WAIT, read).await;
        if outcome.is_ok() {
            readings.lock().remove(&group);
        }
        let still_reading =
            GetCopiesResponse { is_reading: true, awaits_replacement: true, ..Default::default() };
        match outcome {
            Ok(Some((response, _))) => response,
            // The node is stopping.
            Ok(None) => GetCopiesResponse { is_reading: false, ..still_reading },
            Err(_) => still_reading,
        }
    }
}

fn start_reading(node: &Node, group: GroupId) -> Reading {
    let (result, reading) = watch::channel(None);
    let own = node.clone();
    node.inner.deps.tasks.spawn(async move {
        if let Some(response) = own.inner.cancel.run_until_cancelled(read(&own, group)).await {
            result.send_replace(Some((response, own.inner.deps.clock.monotonic())));
        }
    });
    reading
}

async fn read(node: &Node, group: GroupId) -> GetCopiesResponse {
    let runs = &node.inner.runs;
    let unavailable = GetCopiesResponse { awaits_replacement: true, ..Default::default() };
    if group != METADATA_GROUP && (runs.has_gone_back() || runs.is_restored()) {
        return unavailable;
    }
    let own = node.clone();
    if group != METADATA_GROUP && !shares_metadata(node).await {
        let has_none = move || own.engine().copies(group).is_ok_and(|copies| copies.is_empty());
        let lacks_metadata = !node.run_blocking(has_none).await;
        return GetCopiesResponse { lacks_metadata, ..unavailable };
    }
    node.run_blocking(move || {
        let described = describe(&own, group).unwrap_or_else(|error| {
            // An empty list would mean that this node has no copy.
            let (node_id, damage) = (own.id(), error.to_string());
            let copy = v1::ReplicaCopy { node_id, damage, ..Default::default() };
            GetCopiesResponse { copies: vec![copy], ..GetCopiesResponse::default() }
        });
        let is_marked =
            authorization_marker::exists(&*own.inner.deps.disk, &own.inner.config.data_dir);
        let has_authorization = is_marked.unwrap_or(own.inner.confirmation.had_authorization);
        GetCopiesResponse { has_authorization, ..described }
    })
    .await
}

/// Whether the node's metadata is the cluster's, so that a group ID means the same partition.
async fn shares_metadata(node: &Node) -> bool {
    let is_shared = || {
        let replica = node.replica(METADATA_GROUP);
        replica.is_some_and(|it| it.replica_view().is_in_service) && !node.has_abandoned_metadata()
    };
    let clock = &node.inner.deps.clock;
    let deadline = clock.monotonic() + METADATA_TIMEOUT;
    while !is_shared() && clock.monotonic() < deadline {
        tokio::time::sleep(METADATA_POLL_INTERVAL).await;
    }
    is_shared()
}

/// Describes this node's copies to the node that coordinates a recovery. Blocks.
fn describe(node: &Node, group: GroupId) -> Result<GetCopiesResponse, StorageError> {
    let (replicas, clock) = (&node.inner.replicas, &node.inner.deps.clock);
    let is_due = |it: &mut Survey| it.retry_at.is_some_and(|at| at <= clock.monotonic());
    replicas.survey_of(group).lock().take_if(is_due);
    let removal = is_assigned_again(node, group).then(|| "its replica was removed".to_owned());
    let damage = removal.clone().or_else(|| replicas.lasting_failure(group));
    let mut copies = local_copies(node, group, damage, &live_holders(node, group))?;
    // A recovery salvages such a replica like a missing directory, but it is only empty.
    for copy in copies.iter_mut().filter(|it| removal.is_some() && it.set_aside.is_none()) {
        (copy.damage, copy.leader_epoch, copy.last_index) = (None, 0, 0);
    }
    // A recovery has already ended the conflict of a replica that is being replaced.
    let conflict =
        copies.iter().find_map(|copy| copy.conflict).filter(|_| !node.repairs().is_replaced(group));
    let conflict_offset = conflict.map(|conflict| conflict.offset);
    let history = copies.first().map(|best| node.engine().history_of(group, best));
    let history = history.map(|history| CopyHistory { conflict_offset, ..history });
    let is_damaged = node.inner.replicas.damaged().contains(&group);
    let reported = copies.into_iter().map(|copy| v1::ReplicaCopy {
        node_id: node.id(),
        leader_epoch: copy.leader_epoch,
        last_index: copy.last_index,
        end_offset: if group == METADATA_GROUP { 0 } else { copy.end_offset.cast_signed() },
        // A copy that is readable but cannot serve does not count towards a majority.
        is_set_aside: copy.set_aside.is_some()
            || copy.is_incomplete
            || copy.conflict.is_some()
            || is_damaged,
        damage: copy.damage.unwrap_or_default(),
    });
    Ok(GetCopiesResponse { copies: reported.collect(), history, ..Default::default() })
}

/// Whether recovered metadata assigns a replica that this node has given up. The node never creates
/// that replica again, so only a recovery can restart the partition here.
fn is_assigned_again(node: &Node, group: GroupId) -> bool {
    let assigned = node.metadata().topics.partition(group).and_then(|it| it.assigned_to(node.id()));
    assigned.is_some_and(|replica| node.inner.fences.is_retired(group, replica))
        && node.engine().lacks_directory(group)
}

/// Returns this node's copies, best first. If its replica has failed with `damage`, a survey decides
/// whether that must be salvaged, with what the copies on `sources` have. Blocks.
pub(super) fn local_copies(
    node: &Node,
    group: GroupId,
    damage: Option<String>,
    sources: &[NodeId],
) -> Result<Vec<ReplicaCopy>, StorageError> {
    let engine = node.engine();
    let Some(context) = salvage_context(node, group) else { return engine.copies(group) };
    let (mut copies, mut damage) = (Vec::new(), damage);
    for copy in engine.copies(group)? {
        let dir = copy.set_aside.clone().unwrap_or_else(|| engine.group_dir(group));
        if !engine.is_of_other_topic(&dir, &context.topic_id)? {
            copies.push(copy);
        } else if copy.set_aside.is_none() {
            damage = Some(format!("{} belongs to another topic", dir.display()));
        }
    }
    let Some(why) = damage else { return Ok(copies) };
    let in_place = copies.iter().position(|copy| copy.set_aside.is_none());
    let is_readable = in_place.is_some_and(|at| copies[at].damage.is_none());
    // After a restore that is true of every replica, and reading them all would take too long.
    if is_readable && engine.journal_record(group).is_ok_and(|saved| saved.is_incomplete()) {
        return Ok(copies);
    }
    let salvage = match survey(node, &context, sources) {
        Ok(salvage) if is_readable && !salvage.needs_rewrite() => return Ok(copies),
        Ok(salvage) => salvage,
        Err(error @ StorageError::Io { .. }) => return Err(error),
        Err(error) => {
            tracing::warn!(group, %error, "a damaged replica cannot be salvaged");
            return Ok(copies);
        }
    };
    copies.retain(|copy| copy.set_aside.is_some());
    copies.insert(0, ReplicaCopy::salvageable(why, salvage));
    copies.sort_by_key(|copy| std::cmp::Reverse(copy.rank()));
    Ok(copies)
}

/// Reads all of a damaged copy, unless an earlier survey still holds. The operator lists the copies
/// more than once, a request may time out, and the rewrite must do what was shown. Blocks.
fn survey(
    node: &Node,
    context: &SalvageContext,
    nodes: &[NodeId],
) -> Result<Arc<Salvage>, StorageError> {
    let cached = node.inner.replicas.survey_of(context.group);
    let mut cached = cached.lock();
    if let Some(survey) = cached.as_ref().filter(|it| it.asked == nodes) {
        return Ok(Arc::clone(&survey.salvage));
    }
    let read = |sources: &[Source<'_>]| node.engine().survey(context, sources);
    let (salvage, unread) = with_sources(node, context.group, nodes, read);
    let retry_at =
        (!unread.is_empty()).then(|| node.inner.deps.clock.monotonic() + SURVEY_RETRY_INTERVAL);
    let salvage = Arc::new(salvage?.with_unread_nodes(unread));
    *cached = Some(Survey { salvage: Arc::clone(&salvage), asked: nodes.to_vec(), retry_at });
    Ok(salvage)
}

/// Returns `None` if this node's metadata does not have the group.
fn salvage_context(node: &Node, group: GroupId) -> Option<SalvageContext> {
    let context = SalvageContext { group, node: node.id(), ..SalvageContext::default() };
    if group == METADATA_GROUP {
        let founding = node.inner.membership.bootstrapper.promises.get();
        let founding = founding.filter(|it| it.cluster_id == node.inner.membership.cluster_id());
        let bootstrap = founding.map(|it| Metadata::bootstrapped(&it).to_image().encode_to_vec());
        let bootstrap = bootstrap.map(Into::into);
        let joined_replica = node.inner.membership.joined.metadata_replica().map(|it| it.replica);
        return Some(SalvageContext { bootstrap, joined_replica, ..context });
    }
    let metadata = node.metadata();
    let (topic, partition, view) = metadata.topics.locate(group)?;
    let queues_from_end = queues_from_end(&metadata, &topic.id, partition);
    let joined_replica = view.assigned_to(node.id()).filter(|replica| !view.is_founding(*replica));
    let topic_id = topic.id.clone();
    Some(SalvageContext { topic_id, partition, joined_replica, queues_from_end, ..context })
}

/// Returns the IDs of the queues that were created at the end of a partition's log.
pub(super) fn queues_from_end(metadata: &Metadata, topic_id: &str, partition: u32) -> Vec<u64> {
    let queues = metadata.queues.of_topic(topic_id).iter();
    queues.filter(|queue| queue.start_in(partition) == QueueStart::Latest).map(|it| it.id).collect()
}
