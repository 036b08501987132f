//! DescribeCluster, DescribeLogDirs and ElectLeaders.

use super::metadata::OPERATIONS_OMITTED;
use super::topic_key::read_topic_partitions;
use super::wire::{ProtocolError, Reader, Writer};
use super::{Kafka, errors, wire_id};
use crate::error::BrokerError;
use crate::service::{CallError, Election};

/// Endpoint types of DescribeCluster (KIP-919).
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

/// Election types of ElectLeaders (KIP-460).
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

impl Kafka {
    pub(super) fn describe_cluster(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let include_operations = body.boolean()?;
        let endpoint_type = if version >= 1 { body.i8()? } else { BROKERS };
        let include_fenced = version >= 2 && body.boolean()?;
        let code = match endpoint_type {
            BROKERS => errors::NONE,
            CONTROLLERS => errors::MISMATCHED_ENDPOINT_TYPE,
            _ => errors::UNSUPPORTED_ENDPOINT_TYPE,
        };
        out.i32(0);
        out.i16(code);
        out.nullable_string((code != errors::NONE).then_some("only brokers can be described"));
        if version >= 1 {
            out.i8(BROKERS);
        }
        if code != errors::NONE {
            let (cluster_id, controller_id, brokers) = ("", -1, [(); 0]);
            out.string(cluster_id);
            out.i32(controller_id);
            out.list(brokers, |_, ()| {});
            out.i32(OPERATIONS_OMITTED);
            return Ok(());
        }
        let cluster = self.service.cluster().visible_cluster(&self.caller);
        out.string(cluster.id());
        out.i32(wire_id(self.service.cluster().node_id()).unwrap_or(-1));
        out.list(self.brokers(&cluster, include_fenced), |out, broker| {
            broker.write(true, out);
            if version >= 2 {
                out.boolean(broker.is_fenced);
            }
            out.tags();
        });
        out.i32(self.cluster_operations(include_operations));
        Ok(())
    }

    pub(super) fn describe_log_dirs(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let requested = body.nullable_list(read_topic_partitions)?;
        let is_requested = |topic: &str, index: i32| {
            let named = |(name, partitions): &(String, Vec<i32>)| {
                name == topic && partitions.contains(&index)
            };
            requested.as_ref().is_none_or(|requested| requested.iter().any(named))
        };
        let dir = self.service.cluster().log_dir(&self.caller);
        out.i32(0);
        if version >= 3 {
            out.i16(dir.as_ref().err().map_or(errors::NONE, errors::code_for_cluster));
        }
        out.list(dir.ok(), |out, dir| {
            let mut sizes = dir.sizes;
            sizes.retain_mut(|(topic, rows)| {
                rows.retain(|(index, _)| is_requested(topic, *index));
                !rows.is_empty()
            });
            out.i16(errors::NONE);
            out.string(&dir.path.display().to_string());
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
                // Total and usable bytes are not reported.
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
    ) -> Result<(), ProtocolError> {
        let election_type = if version >= 1 { body.i8()? } else { PREFERRED };
        let requested = body.nullable_list(read_topic_partitions)?;
        let _timeout = body.i32()?;
        let elected = match election_type {
            PREFERRED | UNCLEAN => {
                let is_unclean = election_type == UNCLEAN;
                let cluster = self.service.cluster();
                cluster.elect_leaders(&self.caller, requested.as_deref(), is_unclean).await
            }
            unknown => Err(BrokerError::InvalidArgument {
                field: "election_type".to_owned(),
                why: format!("{unknown} is not a known election type"),
            }),
        };
        let (code, rows): (i16, Vec<(String, Vec<_>)>) = match elected {
            Ok(elections) => {
                let rows = elections.into_iter().map(|(topic, outcomes)| {
                    let outcomes = outcomes.into_iter().map(|(index, it)| (index, result_of(it)));
                    (topic, outcomes.collect())
                });
                (errors::NONE, rows.collect())
            }
            // List only the topics that the request named, so that the response reveals no others.
            Err(error) => {
                let code = errors::code_for_cluster(&error);
                let rows = requested.into_iter().flatten().map(|(topic, partitions)| {
                    let failed = |index| (index, (code, Some(error.to_string())));
                    (topic, partitions.into_iter().map(failed).collect())
                });
                (code, rows.collect())
            }
        };
        out.i32(0);
        if version >= 1 {
            out.i16(code);
        }
        out.list(rows, |out, (topic, outcomes)| {
            out.string(&topic);
            out.list(outcomes, |out, (index, (code, message))| {
                out.i32(index);
                out.i16(code);
                out.nullable_string(message.as_deref());
                out.tags();
            });
            out.tags();
        });
        Ok(())
    }
}

/// The error code and message for one partition.
fn result_of(outcome: Result<Election, CallError>) -> (i16, Option<String>) {
    match outcome {
        Ok(Election::Elected) => (errors::NONE, None),
        Ok(Election::NotNeeded) => (errors::ELECTION_NOT_NEEDED, None),
        Ok(Election::PreferredUnavailable) => {
            let message = "the preferred leader is unreachable or not in sync".to_owned();
            (errors::PREFERRED_LEADER_NOT_AVAILABLE, Some(message))
        }
        Ok(Election::NoEligibleLeader) => (errors::ELIGIBLE_LEADERS_NOT_AVAILABLE, None),
        Err(error) => (errors::code_for_call(&error), Some(error.to_string())),
    }
}
