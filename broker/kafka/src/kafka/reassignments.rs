//! AlterPartitionReassignments and ListPartitionReassignments (KIP-455).

use super::topic_key::{partition_number, read_topic_name};
use super::wire::{ProtocolError, Reader, Writer};
use super::{Kafka, errors, node_id, write_node_ids};
use crate::service::{MovingTopic, ReassignError, Reassignment};

struct AlterRequest {
    allow_replication_factor_change: bool,
    topics: Vec<(String, Vec<PartitionRequest>)>,
}

struct PartitionRequest {
    index: i32,
    /// `None` cancels the reassignment in progress.
    replicas: Option<Vec<i32>>,
}

impl AlterRequest {
    fn read(version: i16, body: &mut Reader) -> Result<Self, ProtocolError> {
        let _timeout_ms = body.i32()?;
        let allow_replication_factor_change = version < 1 || body.boolean()?;
        let topics = body.list(|body| {
            let name = read_topic_name(body)?;
            let partitions = body.list(|body| {
                let (index, replicas) = (body.i32()?, body.nullable_list(Reader::i32)?);
                body.tags().map(|()| PartitionRequest { index, replicas })
            })?;
            body.tags().map(|()| (name, partitions))
        })?;
        Ok(Self { allow_replication_factor_change, topics })
    }

    fn reassignments(&self) -> Vec<Reassignment<'_>> {
        let mut all = Vec::new();
        for (topic, partitions) in &self.topics {
            all.extend(partitions.iter().map(|PartitionRequest { index, replicas }| {
                Reassignment {
                    topic,
                    partition: partition_number(*index),
                    target: replicas.as_ref().map(|ids| ids.iter().copied().map(node_id).collect()),
                }
            }));
        }
        all
    }
}

/// An error code with its message.
#[derive(Clone, Default)]
struct Status {
    error_code: i16,
    error_message: Option<String>,
}

impl Status {
    fn failed(error_code: i16, error: &impl ToString) -> Self {
        Self { error_code, error_message: Some(error.to_string()) }
    }

    fn of_partition(outcome: Result<(), ReassignError>) -> Self {
        let Err(error) = outcome else { return Self::default() };
        let code = match &error {
            ReassignError::NotInProgress => errors::NO_REASSIGNMENT_IN_PROGRESS,
            ReassignError::InvalidAssignment(_) => errors::INVALID_REPLICA_ASSIGNMENT,
            ReassignError::FactorChange { .. } => errors::INVALID_REPLICATION_FACTOR,
            ReassignError::Broker(error) => errors::code_for_cluster(error),
        };
        Self::failed(code, &error)
    }

    fn write(&self, out: &mut Writer) {
        out.i16(self.error_code);
        out.nullable_string(self.error_message.as_deref());
    }
}

struct AlterResponse {
    allow_replication_factor_change: bool,
    status: Status,
    topics: Vec<(String, Vec<(i32, Status)>)>,
}

impl AlterResponse {
    fn write(self, version: i16, out: &mut Writer) {
        let throttle_time_ms = 0;
        out.i32(throttle_time_ms);
        if version >= 1 {
            out.boolean(self.allow_replication_factor_change);
        }
        self.status.write(out);
        out.list(self.topics, |out, (name, partitions)| {
            out.string(&name);
            out.list(partitions, |out, (index, status)| {
                out.i32(index);
                status.write(out);
                out.tags();
            });
            out.tags();
        });
    }
}

struct ListRequest {
    /// Partition indexes by topic. `None` requests all.
    topics: Option<Vec<(String, Vec<i32>)>>,
}

impl ListRequest {
    fn read(body: &mut Reader) -> Result<Self, ProtocolError> {
        let _timeout_ms = body.i32()?;
        let topics = body.nullable_list(|body| {
            let (name, partition_indexes) = (read_topic_name(body)?, body.list(Reader::i32)?);
            body.tags().map(|()| (name, partition_indexes))
        })?;
        Ok(Self { topics })
    }
}

struct ListResponse {
    status: Status,
    topics: Vec<MovingTopic>,
}

impl ListResponse {
    fn write(self, out: &mut Writer) {
        let throttle_time_ms = 0;
        out.i32(throttle_time_ms);
        self.status.write(out);
        out.list(self.topics, |out, MovingTopic { name, partitions }| {
            out.string(&name);
            out.list(partitions, |out, (index, set)| {
                out.i32(index);
                write_node_ids(&set.replicas, out);
                write_node_ids(&set.adding, out);
                write_node_ids(&set.removing, out);
                out.tags();
            });
            out.tags();
        });
    }
}

impl Kafka {
    pub(super) async fn alter_partition_reassignments(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let request = AlterRequest::read(version, body)?;
        let allow_replication_factor_change = request.allow_replication_factor_change;
        let altered = self.service.cluster().alter_reassignments(
            &self.caller,
            request.reassignments(),
            allow_replication_factor_change,
        );
        let (status, outcomes) = match altered.await {
            Ok(outcomes) => (Status::default(), outcomes),
            Err(error) => (Status::failed(errors::code_for_cluster(&error), &error), Vec::new()),
        };
        // If the whole request failed, every partition repeats its error.
        let mut statuses = outcomes.into_iter().map(Status::of_partition);
        let mut next = || statuses.next().unwrap_or_else(|| status.clone());
        let topics = request.topics.into_iter().map(|(name, partitions)| {
            (name, partitions.iter().map(|partition| (partition.index, next())).collect())
        });
        let topics = topics.collect();
        AlterResponse { allow_replication_factor_change, status, topics }.write(version, out);
        Ok(())
    }

    pub(super) async fn list_partition_reassignments(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let request = ListRequest::read(body)?;
        let listed =
            self.service.cluster().list_reassignments(&self.caller, request.topics.as_deref());
        let (status, topics) = match listed.await {
            Ok(topics) => (Status::default(), topics),
            Err(error) => (Status::failed(errors::code_for_cluster(&error), &error), Vec::new()),
        };
        ListResponse { status, topics }.write(out);
        Ok(())
    }
}
