//! Metadata: who is there, and who leads what.
//!
//! Clients connect to the addresses in here and compute partitions from the list in here. Owns: naming every partition, also one without a leader,
//! and creating topics that somebody asks for. Never: another door's address.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

use super::wire::{Malformed, Reader, Writer};
use super::{Kafka, errors, wire_id};
use crate::access::rights::Operation;
use crate::access::{Resource, Right};
use crate::error::BrokerError;
use crate::service::{NodeId, PartitionView, SharedView, TopicView, is_internal};

/// "Nobody has asked who may do what."
const OPERATIONS_UNASKED: i32 = i32::MIN;

/// How long a node that has just started is given to catch up with the cluster before its client is sent to another one.
const CATCH_UP_MAX: Duration = Duration::from_secs(10);
const CATCH_UP_PAUSE: Duration = Duration::from_millis(50);

/// A topic as it was asked for, and what there is, or the code for why there is nothing.
type Asked = (Option<String>, Uuid, Result<Arc<TopicView>, i16>);

impl Kafka {
    pub(super) async fn metadata(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let names = body.nullable_list(|body| {
            // By the one or by the other.
            let id = if version >= 10 { body.uuid()? } else { Uuid::nil() };
            let name = body.nullable_string()?;
            body.tags().map(|()| (name, id))
        })?;
        // In the first version an empty list means all of them.
        let names = names.filter(|names| version >= 1 || !names.is_empty());
        let may_create = if version >= 4 { body.boolean()? } else { true };
        let view = self.known_view().await?;
        let asked: Vec<Asked> = match names {
            None => {
                let all = view.topics.values();
                let seen =
                    all.filter(|it| self.service.may_see(&self.caller, Resource::Topic(&it.name)));
                seen.map(|it| (Some(it.name.clone()), Uuid::nil(), Ok(Arc::clone(it)))).collect()
            }
            Some(names) => {
                let mut asked = Vec::with_capacity(names.len());
                for (name, id) in names {
                    let name =
                        name.map_or_else(|| self.service.topic_name_by_id(&self.caller, id), Ok);
                    let topic = match &name {
                        Ok(name) => self.asked_for(name, may_create).await,
                        Err(error) => Err(super::names::code_of(*error)),
                    };
                    asked.push((name.ok(), id, topic));
                }
                asked
            }
        };
        // What was created just now has leaders that the view from before does not know.
        let view = self.service.node.shared_view();
        self.write_nodes(version, &view, out);
        let served = self.served_nodes(&view);
        out.list(asked, |out, (name, id, topic)| {
            out.i16(topic.as_ref().err().copied().unwrap_or(errors::NONE));
            match version {
                12.. => out.nullable_string(name.as_deref()),
                _ => out.string(name.as_deref().unwrap_or_default()),
            }
            if version >= 10 {
                let found = topic.as_ref().ok().and_then(|it| Uuid::parse_str(&it.id).ok());
                out.uuid(found.unwrap_or(id));
            }
            if version >= 1 {
                out.boolean(name.as_deref().is_some_and(is_internal));
            }
            let partitions = topic.as_ref().map_or(&[][..], |topic| &topic.partitions[..]);
            self.write_partitions(version, &view, &served, partitions, out);
            if version >= 8 {
                out.i32(OPERATIONS_UNASKED);
            }
            out.tags();
        });
        if (8..=10).contains(&version) {
            out.i32(OPERATIONS_UNASKED);
        }
        if version >= 13 {
            out.i16(errors::NONE);
        }
        Ok(())
    }

    /// The cluster, once this node knows what there was when it started: what it does not know yet would look deleted.
    async fn known_view(&self) -> Result<Arc<SharedView>, Malformed> {
        let give_up_at = self.service.clock.monotonic() + CATCH_UP_MAX;
        loop {
            match self.service.node.shared_member_view() {
                Ok(view) => return Ok(view),
                Err(_) if self.service.clock.monotonic() < give_up_at => {
                    tokio::time::sleep(CATCH_UP_PAUSE).await;
                }
                Err(_) => {
                    return Err(Malformed("this node has not caught up with the cluster yet"));
                }
            }
        }
    }

    async fn asked_for(&self, name: &str, may_create: bool) -> Result<Arc<TopicView>, i16> {
        let resource = Resource::Topic(name);
        let mut found = self.service.topic_for(&self.caller, name);
        let is_missing = matches!(found, Err(BrokerError::UnknownTopic { .. }));
        let may_create = may_create && self.service.config.kafka.auto_create_topics;
        // Who may only look at it does not make it, and is not taken for somebody who tried while it is there.
        if is_missing && may_create && self.may(Operation::CREATE, Right::Admin, resource).is_ok() {
            found = self.service.topic_or_new(name).await;
        }
        found.map_err(|error| match errors::of(&error) {
            errors::NOT_LEADER_OR_FOLLOWER => errors::LEADER_NOT_AVAILABLE,
            code => code,
        })
    }

    /// Every partition, also one without a leader: clients count them.
    fn write_partitions(
        &self,
        version: i16,
        view: &SharedView,
        served: &BTreeSet<NodeId>,
        partitions: &[PartitionView],
        out: &mut Writer,
    ) {
        out.list(partitions.iter().zip(0_i32..).collect::<Vec<_>>(), |out, (place, index)| {
            let leader = view.leaders.get(&place.group).copied();
            let (leader, epoch) = match leader.filter(|(node, _)| served.contains(node)) {
                Some((node, epoch)) => (wire_id(node), i32::try_from(epoch).ok()),
                None => (None, None),
            };
            let none = errors::LEADER_NOT_AVAILABLE;
            out.i16(if leader.is_some() { errors::NONE } else { none });
            out.i32(index);
            out.i32(leader.unwrap_or(-1));
            if version >= 7 {
                out.i32(epoch.unwrap_or(-1));
            }
            let on = |is_wanted: &dyn Fn(NodeId) -> bool| -> Vec<i32> {
                let nodes = place.replicas.iter().map(|(_, node)| *node);
                nodes.filter(|node| is_wanted(*node)).filter_map(wire_id).collect()
            };
            let is_alive = |node| self.service.node.is_alive(node);
            out.list(on(&|_| true), Writer::i32);
            // Only leaders know who is in sync, and this is asked all the time.
            out.list(on(&is_alive), Writer::i32);
            if version >= 5 {
                out.list(on(&|node| !is_alive(node)), Writer::i32);
            }
            out.tags();
        });
    }

    /// The nodes that clients of this listener can reach now.
    fn served_nodes(&self, view: &SharedView) -> BTreeSet<NodeId> {
        let alive = view.nodes.values().filter(|node| self.service.node.is_alive(node.id));
        alive.filter(|node| self.address_of(node).is_some()).map(|node| node.id).collect()
    }

    /// The nodes that clients of this listener can reach, and what goes with them. Any of them takes what Kafka's controller takes.
    fn write_nodes(&self, version: i16, view: &SharedView, out: &mut Writer) {
        if version >= 3 {
            out.i32(0);
        }
        self.write_brokers(view, version >= 1, out);
        if version >= 2 {
            out.nullable_string(Some(&view.cluster_id));
        }
        if version >= 1 {
            out.i32(wire_id(self.service.node.id()).unwrap_or(-1));
        }
    }

    pub(super) fn write_brokers(&self, view: &SharedView, with_racks: bool, out: &mut Writer) {
        let alive = view.nodes.values().filter(|node| self.service.node.is_alive(node.id));
        let nodes: Vec<_> = alive
            .filter_map(|node| Some((wire_id(node.id)?, self.address_of(node)?, &node.rack)))
            .collect();
        out.list(nodes, |out, (id, (host, port), rack)| {
            out.i32(id);
            out.string(&host);
            out.i32(port);
            if with_racks {
                out.nullable_string(Some(rack.as_str()).filter(|rack| !rack.is_empty()));
            }
            out.tags();
        });
    }
}
