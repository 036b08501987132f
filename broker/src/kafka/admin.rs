//! DescribeCluster, DescribeLogDirs and ElectLeaders.
//!
//! Owns: the fields. Never: elections, or directories.

use highwater_proto::v1;

use super::wire::{Malformed, Reader, Writer};
use super::{Kafka, errors, wire_id};
use crate::access::rights::Operation;
use crate::access::{Resource, Right};
use crate::error::BrokerError;
use crate::service::CallError;

/// "Nobody has asked who may do what."
const OPERATIONS_UNASKED: i32 = i32::MIN;

impl Kafka {
    pub(super) fn describe_cluster(&self, version: i16, out: &mut Writer) {
        let view = self.service.node.shared_view();
        out.i32(0);
        out.i16(errors::NONE);
        out.nullable_string(None);
        if version >= 1 {
            // These are brokers.
            out.i8(1);
        }
        out.string(&view.cluster_id);
        out.i32(wire_id(self.service.node.id()).unwrap_or(-1));
        self.write_brokers(&view, true, out);
        out.i32(OPERATIONS_UNASKED);
    }

    pub(super) fn describe_log_dirs(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let wanted = body.nullable_list(|body| {
            let topic = (body.string()?, body.list(Reader::i32)?);
            body.tags().map(|()| topic)
        })?;
        let is_wanted = |topic: &str, index: i32| {
            let named = |(name, partitions): &(String, Vec<i32>)| {
                name == topic && partitions.contains(&index)
            };
            wanted.as_ref().is_none_or(|wanted| wanted.iter().any(named))
        };
        let code = self.code_unless(Operation::DESCRIBE, Right::See, Resource::Cluster);
        let sizes = if code == errors::NONE { self.service.sizes_here() } else { Vec::new() };
        let sizes = sizes.into_iter().map(|(topic, partitions)| {
            let rows = partitions.into_iter().filter(|(index, _)| is_wanted(&topic, *index));
            let rows: Vec<(i32, i64)> = rows.collect();
            (topic, rows)
        });
        let sizes: Vec<_> = sizes.filter(|(_, rows)| !rows.is_empty()).collect();
        out.i32(0);
        if version >= 3 {
            out.i16(code);
        }
        out.list([self.service.config.node.data_dir.display().to_string()], |out, dir| {
            out.i16(errors::NONE);
            out.string(&dir);
            out.list(&sizes, |out, (topic, rows)| {
                out.string(topic);
                out.list(rows, |out, (index, size)| {
                    out.i32(*index);
                    out.i64(*size);
                    out.i64(0);
                    out.boolean(false);
                    out.tags();
                });
                out.tags();
            });
            if version >= 4 {
                // How much the disk holds is not told by this call.
                out.i64(-1);
                out.i64(-1);
            }
            out.tags();
        });
        Ok(())
    }

    pub(super) async fn elect_leaders(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let is_unclean = version >= 1 && body.i8()? == 1;
        let wanted = body.nullable_list(|body| {
            let topic = (body.string()?, body.list(Reader::i32)?);
            body.tags().map(|()| topic)
        })?;
        let _timeout = body.i32()?;
        let wanted = wanted.unwrap_or_else(|| {
            let view = self.service.node.shared_view();
            let all = view.topics.values().map(|topic| {
                let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
                (topic.name.clone(), (0..count).collect())
            });
            all.collect()
        });
        let mut rows = Vec::with_capacity(wanted.len());
        for (topic, partitions) in wanted {
            let mut outcomes = Vec::with_capacity(partitions.len());
            for index in partitions {
                outcomes.push((index, self.elect(&topic, index, is_unclean).await));
            }
            rows.push((topic, outcomes));
        }
        out.i32(0);
        if version >= 1 {
            out.i16(errors::NONE);
        }
        out.list(rows, |out, (topic, outcomes)| {
            out.string(&topic);
            out.list(outcomes, |out, (index, (code, why))| {
                out.i32(index);
                out.i16(code);
                out.nullable_string(why.as_deref());
                out.tags();
            });
            out.tags();
        });
        Ok(())
    }

    /// Hands a partition back to the first of its replicas. An unclean election is for those without a leader, and there is none here: a replica
    /// that lacks acknowledged records never leads.
    async fn elect(&self, topic: &str, index: i32, is_unclean: bool) -> (i16, Option<String>) {
        let refused = |error: &CallError| (errors::of_call(error), Some(error.to_string()));
        let partition = u32::try_from(index).unwrap_or(u32::MAX);
        let allowed = self.may(Operation::ALTER, Right::Admin, Resource::Cluster);
        let found = match allowed.and_then(|()| self.service.known_topic(topic)) {
            Ok(found) => found,
            Err(error) => return refused(&error.into()),
        };
        let place = found.partitions.get(partition as usize);
        let Some((preferred, place)) = place.and_then(|it| Some((it.replicas.first()?.1, it)))
        else {
            let partitions = u32::try_from(found.partitions.len()).unwrap_or(u32::MAX);
            let topic = topic.to_owned();
            return refused(&BrokerError::UnknownPartition { topic, partition, partitions }.into());
        };
        let view = self.service.node.shared_view();
        let leader = view.leaders.get(&place.group).map(|(leader, _)| *leader);
        if leader == Some(preferred) || (is_unclean && leader.is_some()) {
            return (errors::ELECTION_NOT_NEEDED, None);
        }
        if is_unclean {
            return (errors::ELIGIBLE_LEADERS_NOT_AVAILABLE, None);
        }
        let transfer = v1::TransferLeadershipRequest {
            topic: topic.to_owned(),
            partition,
            to_node_id: preferred,
        };
        match self.service.transfer(&transfer).await {
            Ok(_) => (errors::NONE, None),
            Err(error) => refused(&error),
        }
    }
}
