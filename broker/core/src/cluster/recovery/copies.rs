//! Finds the copies of a Raft group that a recovery can start from, on this node and on the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use highwater_storage::{Source, StorageError};
use highwater_wire::internal::{CopyHistory, GetCopiesRequest, GetCopiesResponse};
use highwater_wire::v1;
use prost::Message as _;

use super::LostGroup;
use super::sources::{live_holders, with_sources};
use crate::cluster::local_replicas::Survey;
use crate::cluster::metadata::Metadata;
use crate::cluster::node::Node;
use crate::cluster::{GroupId, METADATA_GROUP, NodeId, QueueStart};
use crate::replica::{ReplicaCopy, Salvage, SalvageContext};

/// Timeout for a node to list its copies.
const LIST_TIMEOUT: Duration = Duration::from_secs(4);
/// The same for a node that sends messages. It may have to read all of a damaged copy.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a survey that could not read another replica is shown before it is repeated.
const SURVEY_RETRY_INTERVAL: Duration = Duration::from_secs(60);
const METADATA_TIMEOUT: Duration = Duration::from_secs(10);
const METADATA_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The copies on the nodes that responded.
pub(super) struct FoundCopies {
    pub(super) replicas: v1::RecoverResponse,
    /// Describes each node's best copy. Older nodes, which cannot continue from the store, send none.
    pub(super) histories: BTreeMap<NodeId, CopyHistory>,
}

impl FoundCopies {
    /// Lists the copies on all nodes that respond. It asks every node, not only the group's
    /// holders, because any node may have a replica that was set aside.
    pub(super) async fn find(node: &Node, lost: &LostGroup) -> Self {
        let request = GetCopiesRequest { group_id: lost.group };
        let nodes = node.other_nodes();
        let requests = nodes.iter().map(|(id, address)| async move {
            let timeout = if node.is_alive(*id) { SURVEY_TIMEOUT } else { LIST_TIMEOUT };
            let response = node.inner.deps.calls.get_copies(address, request);
            (*id, tokio::time::timeout(timeout, response).await.ok().and_then(Result::ok))
        });
        let (own, responses) = futures::join!(node.get_copies(lost.group), join_all(requests));
        let mut found = v1::RecoverResponse::default();
        let mut histories: BTreeMap<NodeId, CopyHistory> = BTreeMap::new();
        for (id, response) in [(node.id(), Some(own))].into_iter().chain(responses) {
            match response.filter(|response| !response.awaits_replacement) {
                Some(response) => {
                    found.copies.extend(response.copies);
                    histories.extend(response.history.map(|history| (id, history)));
                }
                None if lost.holders.contains(&id) => found.silent_node_ids.push(id),
                None => {}
            }
        }
        // A damaged copy reports a position only if it can be salvaged.
        found.copies.sort_by_key(|copy| {
            let rank = (copy.leader_epoch, copy.last_index, copy.damage.is_empty());
            let survey = histories.get(&copy.node_id).and_then(|it| it.salvage.as_ref());
            let gaps = survey.into_iter().flat_map(|it| it.damaged.iter().chain(&it.withheld));
            let lost: i64 = gaps.map(|gap| gap.end - gap.start).sum();
            // Every node must list them in the same order, or a dry run would predict nothing.
            (std::cmp::Reverse(rank), lost, copy.is_set_aside, copy.node_id)
        });
        Self { replicas: found, histories }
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

/// Whether the node's metadata is the cluster's, so that a group ID means the same partition. It
/// waits for a node that is switching to recovered metadata.
pub(super) async fn shares_metadata(node: &Node) -> bool {
    let is_shared = || {
        let replica = node.replica(METADATA_GROUP);
        replica.is_some_and(|it| it.replica_view().is_in_service) && !node.has_abandoned_metadata()
    };
    let wait = async {
        while !is_shared() {
            tokio::time::sleep(METADATA_POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(METADATA_TIMEOUT, wait).await.is_ok()
}

/// Describes this node's copies to the node that coordinates a recovery. Blocks.
pub(super) fn describe(node: &Node, group: GroupId) -> Result<GetCopiesResponse, StorageError> {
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
        copies.iter().find_map(|copy| copy.conflict).filter(|_| !node.is_replaced(group));
    let conflict_offset = conflict.map(|conflict| conflict.offset);
    let history = copies.first().map(|best| node.engine().history_of(group, best));
    let history = history.map(|history| CopyHistory { conflict_offset, ..history });
    let is_damaged = node.inner.replicas.damaged().contains(&group);
    let reported = copies.into_iter().map(|copy| v1::ReplicaCopy {
        node_id: node.id(),
        leader_epoch: copy.leader_epoch,
        last_index: copy.last_index,
        end_offset: match group {
            METADATA_GROUP => 0,
            _ => i64::try_from(copy.end_offset).unwrap_or(i64::MAX),
        },
        // A copy that is readable but cannot serve does not count towards a majority.
        is_set_aside: copy.set_aside.is_some()
            || copy.is_incomplete
            || copy.conflict.is_some()
            || is_damaged,
        damage: copy.damage.unwrap_or_default(),
    });
    Ok(GetCopiesResponse { copies: reported.collect(), history, awaits_replacement: false })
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
