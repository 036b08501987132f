//! The address book: the current addresses of the other nodes.
//!
//! Streams, proposals, registration, repair and joining all use it. The local metadata may be
//! stale: a new node's snapshot can predate its peers, and after the nodes restart with new
//! addresses, every node's metadata has the old ones. So addresses reported by other nodes are used
//! too. An address changes only at startup, so the report with the higher boot counter wins.
//! `search` queries the other nodes.

use std::collections::HashMap;

use highwater_wire::internal::{FoundingMember, NodeImage};
use litemap::LiteMap;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::cluster::metadata::Metadata;
use crate::cluster::{NodeId, ReplicaId};

/// A node as reported by a peer.
#[derive(Clone, Debug)]
struct ReportedNode {
    /// Metadata index at which the node was a member; 0 if not reported.
    index: u64,
    image: NodeImage,
}

/// Addresses reported by peers, overlaid on those in the metadata.
#[derive(Default)]
pub(crate) struct AddressBook {
    reported: Mutex<HashMap<NodeId, ReportedNode>>,
    /// Notified when an address changes.
    pub(crate) changed: Notify,
}

/// Orders reports about a node, newest last. A new data directory gets a higher metadata replica
/// id, and each start a higher boot counter.
fn recency(node: &NodeImage) -> (ReplicaId, u64) {
    (node.metadata_replica_id, node.boot_counter)
}

impl AddressBook {
    /// Merges the nodes that a peer knew at metadata index `index` (0 if unknown).
    pub(crate) fn merge_reports(&self, nodes: Vec<NodeImage>, index: u64) {
        let mut has_changed = false;
        let mut reported = self.reported.lock();
        for image in nodes {
            match reported.get_mut(&image.id) {
                Some(known) => {
                    known.index = known.index.max(index);
                    if recency(&image) > recency(&known.image) {
                        has_changed |= known.image.internal_address != image.internal_address;
                        known.image = image;
                    }
                }
                None => {
                    has_changed = true;
                    reported.insert(image.id, ReportedNode { index, image });
                }
            }
        }
        drop(reported);
        if has_changed {
            self.changed.notify_one();
        }
    }

    /// Records a node's own report of its address. Returns its id and address if the address
    /// changed. Ignores unknown incarnations (data directory ids). Older versions send 0 as
    /// `boot_counter`.
    pub(crate) fn record_self_report(
        &self,
        metadata: &Metadata,
        member: &FoundingMember,
        boot_counter: u64,
    ) -> Option<(NodeId, String)> {
        let known = self.nodes(metadata).into_iter().map(|(_, node)| node);
        let mut known = known.filter(|node| node.incarnation == member.incarnation);
        let node = known.next().filter(|node| [0, node.id].contains(&member.node_id))?;
        let reported_boots = if boot_counter == 0 { node.boot_counter } else { boot_counter };
        let has_changed = node.internal_address != member.internal_address;
        if member.internal_address.is_empty() || reported_boots < node.boot_counter {
            return None;
        }
        let image = NodeImage {
            boot_counter: reported_boots,
            internal_address: member.internal_address.clone(),
            listeners: member.listeners.clone(),
            ..node
        };
        let (id, address) = (image.id, image.internal_address.clone());
        let mut reported = self.reported.lock();
        let index = reported.get(&id).map_or(metadata.applied_index, |reported| reported.index);
        reported.insert(id, ReportedNode { index, image });
        drop(reported);
        if has_changed {
            self.changed.notify_one();
        }
        has_changed.then_some((id, address))
    }

    /// Returns the nodes in `metadata`, updated with any newer reports.
    pub(crate) fn nodes(&self, metadata: &Metadata) -> LiteMap<NodeId, NodeImage> {
        let mut nodes = metadata.nodes.clone();
        for (id, ReportedNode { index, image }) in &*self.reported.lock() {
            match nodes.get_mut(id) {
                Some(known) if recency(image) < recency(known) => {}
                Some(known) if known.incarnation == image.incarnation => {
                    // The metadata is authoritative for fields that a restart does not change.
                    known.boot_counter = image.boot_counter;
                    known.internal_address.clone_from(&image.internal_address);
                    known.listeners.clone_from(&image.listeners);
                }
                Some(known) => known.clone_from(image),
                // A node that is absent from newer metadata has left.
                None if *index > 0 && *index <= metadata.applied_index => {}
                None if metadata.removed_nodes.contains(id) => {}
                // A node that returns gets a newer replica.
                None if (metadata.replaced_nodes.get(id))
                    .is_some_and(|it| it.metadata_replica_id >= image.metadata_replica_id) => {}
                None => _ = nodes.insert(*id, image.clone()),
            }
        }
        nodes
    }

    /// Drops reports of non-members, once the local metadata has caught up.
    pub(crate) fn drop_non_members(&self, metadata: &Metadata) {
        self.reported.lock().retain(|id, _| metadata.nodes.contains_key(id));
        self.changed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: NodeId, replica: ReplicaId, boot_counter: u64, address: &str) -> NodeImage {
        NodeImage {
            id,
            incarnation: format!("directory-{replica}"),
            boot_counter,
            internal_address: address.to_owned(),
            metadata_replica_id: replica,
            ..NodeImage::default()
        }
    }

    fn metadata(applied_index: u64, nodes: &[NodeImage]) -> Metadata {
        let nodes = nodes.iter().map(|node| (node.id, node.clone())).collect();
        Metadata { applied_index, nodes, ..Metadata::default() }
    }

    fn addresses(book: &AddressBook, metadata: &Metadata) -> Vec<(NodeId, String)> {
        book.nodes(metadata).into_iter().map(|(_, node)| (node.id, node.internal_address)).collect()
    }

    fn owned(nodes: &[(NodeId, &str)]) -> Vec<(NodeId, String)> {
        nodes.iter().map(|(id, address)| (*id, (*address).to_owned())).collect()
    }

    #[test]
    fn stale_snapshot_does_not_hide_nodes_reported_at_join() {
        let book = AddressBook::default();
        book.merge_reports(vec![node(4, 14, 1, "h4"), node(5, 15, 1, "h5")], 900);
        let old = metadata(100, &[node(1, 1, 1, "h1"), node(4, 14, 1, "h4")]);
        assert_eq!(addresses(&book, &old), owned(&[(1, "h1"), (4, "h4"), (5, "h5")]));
        // A node that is absent from newer metadata has left.
        let new = metadata(900, &[node(4, 14, 2, "h4-new")]);
        assert_eq!(addresses(&book, &new), owned(&[(4, "h4-new")]));
    }

    #[test]
    fn node_reported_by_older_version_is_kept_until_caught_up() {
        let book = AddressBook::default();
        book.merge_reports(vec![node(4, 14, 1, "h4"), node(5, 15, 1, "h5")], 0);
        let mut known = metadata(900, &[node(4, 14, 3, "h4-new")]);
        assert_eq!(addresses(&book, &known), owned(&[(4, "h4-new"), (5, "h5")]));
        known.removed_nodes.insert(5);
        assert_eq!(addresses(&book, &known), owned(&[(4, "h4-new")]));
        known.removed_nodes.clear();
        book.drop_non_members(&known);
        assert_eq!(addresses(&book, &known), owned(&[(4, "h4-new")]));
    }

    #[test]
    fn self_reported_address_needs_known_incarnation_and_current_boot_counter() {
        let book = AddressBook::default();
        let known = metadata(900, &[node(1, 1, 5, "old"), node(2, 2, 5, "h2")]);
        let member = |incarnation: &str, node_id, address: &str| FoundingMember {
            incarnation: incarnation.to_owned(),
            node_id,
            internal_address: address.to_owned(),
            ..FoundingMember::default()
        };
        for (unknown, boots) in [
            (member("another", 1, "bad"), 9),
            (member("directory-1", 2, "bad"), 9),
            (member("directory-1", 1, "bad"), 4),
            (member("directory-1", 1, ""), 9),
        ] {
            assert_eq!(book.record_self_report(&known, &unknown, boots), None);
        }
        assert_eq!(addresses(&book, &known), owned(&[(1, "old"), (2, "h2")]));
        let moved = member("directory-1", 0, "new");
        assert_eq!(book.record_self_report(&known, &moved, 6), Some((1, "new".to_owned())));
        assert_eq!(book.record_self_report(&known, &moved, 6), None, "the address is unchanged");
        assert_eq!(addresses(&book, &known), owned(&[(1, "new"), (2, "h2")]));
        // Once the node registers its next start, the metadata takes precedence again.
        let later = metadata(950, &[node(1, 1, 7, "newest")]);
        assert_eq!(addresses(&book, &later), owned(&[(1, "newest")]));
    }

    #[test]
    fn peer_reports_update_only_startup_fields() {
        let book = AddressBook::default();
        book.merge_reports(vec![node(1, 1, 6, "new")], 900);
        let mut leaving = node(1, 1, 5, "old");
        leaving.is_draining = true;
        let nodes = book.nodes(&metadata(901, &[leaving]));
        assert!(nodes[&1].is_draining);
        assert_eq!(nodes[&1].internal_address, "new");
    }

    #[test]
    fn address_from_older_version_is_used_until_next_registration() {
        let book = AddressBook::default();
        let known = metadata(900, &[node(1, 1, 5, "old")]);
        let moved = FoundingMember {
            incarnation: "directory-1".into(),
            internal_address: "new".into(),
            ..FoundingMember::default()
        };
        assert_eq!(book.record_self_report(&known, &moved, 0), Some((1, "new".to_owned())));
        book.merge_reports(vec![node(1, 1, 5, "old")], 900);
        assert_eq!(addresses(&book, &known), owned(&[(1, "new")]), "a peer's report is not newer");
        let registered = metadata(901, &[node(1, 1, 6, "newest")]);
        assert_eq!(addresses(&book, &registered), owned(&[(1, "newest")]));
    }
}
