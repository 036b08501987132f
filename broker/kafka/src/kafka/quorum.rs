//! DescribeQuorum (KIP-595, KIP-836, KIP-853): the metadata group, as Kafka's metadata partition.
//!
//! Raft numbers entries from 1 and Kafka numbers records from 0, so the index of the last entry is
//! also the offset after it.

use highwater_wire::internal::{DescribeQuorumResponse, QuorumReplica};
use uuid::Uuid;

use super::acls::Failure;
use super::wire::{ProtocolError, Reader, Writer};
use super::{Kafka, errors, wire_id};
use crate::config::split_address;
use crate::service::{CallError, wire_offset};

const METADATA_TOPIC: &str = "__cluster_metadata";
const METADATA_PARTITION: i32 = 0;
/// The listener name under which a voter's address for traffic between nodes is reported.
const INTERNAL_LISTENER: &str = "INTERNAL";
/// Kafka's value for an unknown node, epoch, offset or time.
const UNKNOWN: i8 = -1;

struct Request {
    /// Partition numbers by topic.
    topics: Vec<(String, Vec<i32>)>,
}

impl Request {
    fn read(body: &mut Reader) -> Result<Self, ProtocolError> {
        let topics = body.list(|body| {
            let name = body.string()?;
            let partitions = body.list(|body| {
                let index = body.i32()?;
                body.tags().map(|()| index)
            })?;
            body.tags().map(|()| (name, partitions))
        })?;
        Ok(Self { topics })
    }

    fn names_only_the_metadata(&self) -> bool {
        matches!(&self.topics[..], [(name, partitions)]
            if name == METADATA_TOPIC && partitions[..] == [METADATA_PARTITION])
    }
}

struct Response {
    failure: Option<Failure>,
    topics: Vec<(String, Vec<i32>)>,
    /// The state of every partition in `topics`; `None` reports them as unknown.
    quorum: Option<DescribeQuorumResponse>,
}

impl Response {
    fn write(&self, version: i16, out: &mut Writer) {
        write_error(version, self.failure.as_ref(), out);
        out.list(&self.topics, |out, (name, partitions)| {
            out.string(name);
            out.list(partitions, |out, index| self.write_partition(version, *index, out));
            out.tags();
        });
        if version >= 2 {
            self.write_voter_addresses(out);
        }
    }

    fn replicas(&self) -> impl Iterator<Item = &QuorumReplica> {
        self.quorum.iter().flat_map(|quorum| &quorum.replicas)
    }

    fn write_partition(&self, version: i16, index: i32, out: &mut Writer) {
        let quorum = self.quorum.as_ref();
        let failure = quorum.is_none().then(|| {
            let why = format!("request only {METADATA_TOPIC}, partition {METADATA_PARTITION}");
            (errors::UNKNOWN_TOPIC_OR_PARTITION, why)
        });
        let leader_id = quorum.and_then(|it| wire_id(it.leader_node_id));
        let leader_epoch = quorum.and_then(|it| i32::try_from(it.leader_epoch).ok());
        let high_watermark = quorum.map(|it| wire_offset(it.committed_index));
        let (voters, observers): (Vec<_>, Vec<_>) = self.replicas().partition(|it| it.is_voter);
        out.i32(index);
        write_error(version, failure.as_ref(), out);
        out.i32(leader_id.unwrap_or(UNKNOWN.into()));
        out.i32(leader_epoch.unwrap_or(UNKNOWN.into()));
        out.i64(high_watermark.unwrap_or(UNKNOWN.into()));
        out.list(voters, |out, replica| write_replica(version, replica, out));
        out.list(observers, |out, replica| write_replica(version, replica, out));
        out.tags();
    }

    fn write_voter_addresses(&self, out: &mut Writer) {
        let mut nodes: Vec<_> = self
            .replicas()
            .filter(|replica| replica.is_voter)
            .filter_map(|it| wire_id(it.node_id).zip(split_address(&it.internal_address).ok()))
            .collect();
        // A node has two voters while one replaces the other.
        nodes.dedup();
        out.list(nodes, |out, (node_id, address)| {
            out.i32(node_id);
            out.list([address], |out, (host, port)| {
                out.string(INTERNAL_LISTENER);
                out.string(host);
                out.i16(port.cast_signed());
                out.tags();
            });
            out.tags();
        });
    }
}

fn write_error(version: i16, failure: Option<&Failure>, out: &mut Writer) {
    out.i16(failure.map_or(errors::NONE, |(code, _)| *code));
    if version >= 2 {
        out.nullable_string(failure.map(|(_, message)| message.as_str()));
    }
}

fn write_replica(version: i16, replica: &QuorumReplica, out: &mut Writer) {
    out.i32(wire_id(replica.node_id).unwrap_or(UNKNOWN.into()));
    if version >= 2 {
        let directory_id = Uuid::parse_str(&replica.incarnation).unwrap_or_default();
        out.uuid(directory_id);
    }
    let log_end_offset = replica.last_index.map_or(UNKNOWN.into(), wire_offset);
    out.i64(log_end_offset);
    if version >= 1 {
        out.i64(replica.last_seen_ms.unwrap_or(UNKNOWN.into()));
        out.i64(replica.last_caught_up_ms.unwrap_or(UNKNOWN.into()));
    }
    out.tags();
}

fn failure(error: &CallError) -> Failure {
    let code = match error {
        CallError::Local(error) => errors::code_for_cluster(error),
        remote @ CallError::Remote { .. } => errors::code_for_call(remote),
    };
    if error.is_not_leader() {
        return (code, "the metadata group has no leader".to_owned());
    }
    (code, error.to_string())
}

impl Kafka {
    pub(super) async fn describe_quorum(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let request = Request::read(body)?;
        let response = match self.service.cluster().describe_quorum(&self.caller).await {
            Ok(quorum) => {
                let quorum = request.names_only_the_metadata().then_some(quorum);
                Response { failure: None, topics: request.topics, quorum }
            }
            Err(error) => {
                Response { failure: Some(failure(&error)), topics: Vec::new(), quorum: None }
            }
        };
        response.write(version, out);
        Ok(())
    }
}
