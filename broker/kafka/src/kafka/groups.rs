//! The messages of the classic group protocol: FindCoordinator, JoinGroup, SyncGroup, Heartbeat and
//! LeaveGroup. The rules are in [`classic`](crate::groups::classic).

use std::time::Duration;

use super::wire::{ProtocolError, Reader, Writer};
use super::{Kafka, errors, wire_id};
use crate::error::BrokerError;
use crate::groups::MemberName;
use crate::groups::classic::{ClassicError, JoinRequest, JoinResponse, Reply, SyncResponse};
use crate::service::JoinError;

/// FindCoordinator waits for an election, because librdkafka's `send_offsets_to_transaction` hangs
/// after three lookups have failed.
const LOOKUP_RETRIES_MAX: u32 = 30;
const LOOKUP_BACKOFF: Duration = Duration::from_millis(50);

/// The key types of FindCoordinator.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

/// One result of FindCoordinator.
struct CoordinatorResult {
    key: String,
    node_id: i32,
    host: String,
    port: i32,
    code: i16,
    message: Option<String>,
}

impl Kafka {
    pub(super) async fn find_coordinator(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let first = if version < 4 { vec![body.string()?] } else { Vec::new() };
        let kind = if version >= 1 { body.i8()? } else { GROUP };
        let keys = if version >= 4 { body.list(Reader::string)? } else { first };
        let mut results = Vec::with_capacity(keys.len());
        let mut retries = 0;
        for key in keys {
            let mut result = self.coordinator(kind, key).await;
            while result.code == errors::COORDINATOR_NOT_AVAILABLE && retries < LOOKUP_RETRIES_MAX {
                retries += 1;
                tokio::time::sleep(LOOKUP_BACKOFF).await;
                result = self.coordinator(kind, result.key).await;
            }
            results.push(result);
        }
        if version >= 1 {
            out.i32(0);
        }
        if version >= 4 {
            out.list(results, |out, it| {
                out.string(&it.key);
                out.i32(it.node_id);
                out.string(&it.host);
                out.i32(it.port);
                out.i16(it.code);
                out.nullable_string(it.message.as_deref());
                out.tags();
            });
        } else if let Some(it) = results.pop() {
            out.i16(it.code);
            if version >= 1 {
                out.nullable_string(it.message.as_deref());
            }
            out.i32(it.node_id);
            out.string(&it.host);
            out.i32(it.port);
        }
        Ok(())
    }

    async fn coordinator(&self, kind: i8, key: String) -> CoordinatorResult {
        let failed = |key, code, message: String| CoordinatorResult {
            key,
            node_id: -1,
            host: String::new(),
            port: -1,
            code,
            message: Some(message),
        };
        let found = match kind {
            GROUP => {
                let found = self.service.groups().find_coordinator(&self.caller, &key).await;
                found.map_err(|error| (errors::code_for_group(&error), error))
            }
            TRANSACTION => {
                let found = self.service.transactions().find_coordinator(&self.caller, &key).await;
                found.map_err(|error| (errors::code_for_transaction(&error, true), error))
            }
            // COORDINATOR_NOT_AVAILABLE would make the client retry forever.
            _ => {
                let message = format!("{kind} is not a supported coordinator type");
                return failed(key, errors::INVALID_REQUEST, message);
            }
        };
        let (found, node) = match found {
            Ok(found) => found,
            Err((code, error)) => {
                let final_codes = [
                    errors::INVALID_GROUP_ID,
                    errors::INVALID_REQUEST,
                    errors::GROUP_AUTHORIZATION_FAILED,
                    errors::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
                ];
                let code = if final_codes.contains(&code) {
                    code
                } else {
                    errors::COORDINATOR_NOT_AVAILABLE
                };
                return failed(key, code, error.to_string());
            }
        };
        let address = node.and_then(|node| self.address_of(&node));
        match (wire_id(found), address) {
            (Some(node_id), Some((host, port))) => {
                CoordinatorResult { key, node_id, host, port, code: errors::NONE, message: None }
            }
            _ => {
                let message = format!(
                    "node {found} is the coordinator, and has no listener for Kafka's protocol (kafka.listen)"
                );
                failed(key, errors::COORDINATOR_NOT_AVAILABLE, message)
            }
        }
    }

    pub(super) async fn join_group(
        &self,
        version: i16,
        client_id: &str,
        host: &str,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let group = body.string()?;
        let session_ms = body.i32()?;
        let rebalance_ms = if version >= 1 { body.i32()? } else { session_ms };
        let member_id = body.string()?;
        let instance_id = if version >= 5 { body.nullable_string()? } else { None };
        let protocol_type = body.string()?;
        let protocols = body.list(|body| {
            let protocol = (body.string()?, body.bytes()?);
            body.tags().map(|()| protocol)
        })?;
        let millis = |it: i32| Duration::from_millis(u64::try_from(it).unwrap_or(0));
        let unique = uuid::Uuid::new_v4();
        let request = JoinRequest {
            generated_id: match &instance_id {
                Some(instance) => format!("{instance}-{unique}"),
                None => format!("{client_id}-{unique}"),
            },
            member_id: member_id.clone(),
            instance_id,
            client_id: client_id.to_owned(),
            client_host: host.to_owned(),
            session_timeout: millis(session_ms),
            rebalance_timeout: millis(rebalance_ms),
            protocol_type,
            protocols,
            requires_known_member_id: version >= 4,
            may_skip_assignment: version >= 9,
        };
        let joined = match self.service.groups().join_classic(&self.caller, &group, request).await {
            Ok(Reply::Joined(joined)) => joined,
            Ok(Reply::Error(error)) => {
                let id =
                    if let ClassicError::MemberIdRequired(id) = &error { id } else { &member_id };
                return write_join_error(version, errors::code_for_classic(&error), id, out);
            }
            Ok(Reply::Synced(_)) => {
                return write_join_error(version, errors::UNKNOWN_SERVER_ERROR, &member_id, out);
            }
            Err(error) => {
                let code = match error {
                    JoinError::InvalidSessionTimeout => errors::INVALID_SESSION_TIMEOUT,
                    JoinError::HiddenTopic => errors::TOPIC_AUTHORIZATION_FAILED,
                    JoinError::Group(error) => errors::code_for_group(&error),
                };
                let id = if code == errors::GROUP_AUTHORIZATION_FAILED { "" } else { &member_id };
                return write_join_error(version, code, id, out);
            }
        };
        write_joined(version, errors::NONE, &joined, out);
        Ok(())
    }

    pub(super) async fn sync_group(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let (group, generation) = (body.string()?, body.i32()?);
        let member_id = body.string()?;
        let instance_id = if version >= 3 { body.nullable_string()? } else { None };
        let protocol = if version >= 5 { Some((body.string()?, body.string()?)) } else { None };
        let assignments = body.list(|body| {
            let assignment = (body.string()?, body.bytes()?);
            body.tags().map(|()| assignment)
        })?;
        let member = (member_id, instance_id);
        let groups = self.service.groups();
        let outcome = groups
            .sync_classic(&self.caller, &group, member, generation, protocol, assignments)
            .await;
        let (code, synced) = match outcome {
            Ok(Reply::Synced(synced)) => (errors::NONE, synced),
            Ok(Reply::Error(error)) => (errors::code_for_classic(&error), SyncResponse::default()),
            Ok(Reply::Joined(_)) => (errors::UNKNOWN_SERVER_ERROR, SyncResponse::default()),
            Err(error) => (errors::code_for_group(&error), SyncResponse::default()),
        };
        if version >= 1 {
            out.i32(0);
        }
        out.i16(code);
        if version >= 5 {
            out.nullable_string(
                Some(&synced.protocol_type).filter(|it| !it.is_empty()).map(|it| &**it),
            );
            out.nullable_string(Some(&synced.protocol).filter(|it| !it.is_empty()).map(|it| &**it));
        }
        out.bytes(&synced.assignment);
        Ok(())
    }

    pub(super) async fn heartbeat(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let (group, generation) = (body.string()?, body.i32()?);
        let member_id = body.string()?;
        let instance_id = if version >= 3 { body.nullable_string()? } else { None };
        let member = (member_id, instance_id);
        let outcome =
            self.service.groups().heartbeat_classic(&self.caller, &group, member, generation).await;
        if version >= 1 {
            out.i32(0);
        }
        out.i16(code(outcome));
        Ok(())
    }

    pub(super) async fn leave_group(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let group = body.string()?;
        let members: Vec<MemberName> = match version {
            ..3 => vec![(body.string()?, None)],
            _ => body.list(|body| {
                let member = (body.string()?, body.nullable_string()?);
                if version >= 5 {
                    // The reason for leaving is ignored.
                    body.nullable_string()?;
                }
                body.tags().map(|()| member)
            })?,
        };
        let outcome =
            self.service.groups().leave_classic(&self.caller, &group, members.clone()).await;
        let (group_code, member_results) = match outcome {
            Ok(member_results) => (errors::NONE, member_results),
            Err(error) => (errors::code_for_group(&error), Vec::new()),
        };
        let codes: Vec<i16> = member_results.into_iter().map(|outcome| code(Ok(outcome))).collect();
        if version >= 1 {
            out.i32(0);
        }
        match version {
            ..3 => out.i16(codes.first().copied().unwrap_or(group_code)),
            _ => {
                out.i16(group_code);
                out.list(
                    members.into_iter().zip(codes).collect::<Vec<_>>(),
                    |out, (member, code)| {
                        out.string(&member.0);
                        out.nullable_string(member.1.as_deref());
                        out.i16(code);
                        out.tags();
                    },
                );
            }
        }
        Ok(())
    }
}

fn code(outcome: Result<Result<(), ClassicError>, BrokerError>) -> i16 {
    match outcome {
        Ok(Ok(())) => errors::NONE,
        Ok(Err(error)) => errors::code_for_classic(&error),
        Err(error) => errors::code_for_group(&error),
    }
}

fn write_join_error(
    version: i16,
    code: i16,
    member_id: &str,
    out: &mut Writer,
) -> Result<(), ProtocolError> {
    let joined =
        JoinResponse { generation: -1, member_id: member_id.to_owned(), ..JoinResponse::default() };
    write_joined(version, code, &joined, out);
    Ok(())
}

fn write_joined(version: i16, code: i16, joined: &JoinResponse, out: &mut Writer) {
    if version >= 2 {
        out.i32(0);
    }
    out.i16(code);
    out.i32(joined.generation);
    if version >= 7 {
        let known = |text: &str| (code == errors::NONE).then(|| text.to_owned());
        out.nullable_string(known(&joined.protocol_type).as_deref());
        out.nullable_string(known(&joined.protocol).as_deref());
    } else {
        out.string(&joined.protocol);
    }
    out.string(&joined.leader_id);
    if version >= 9 {
        out.boolean(joined.skips_assignment);
    }
    out.string(&joined.member_id);
    out.list(&joined.members, |out, (id, instance_id, metadata)| {
        out.string(id);
        if version >= 5 {
            out.nullable_string(instance_id.as_deref());
        }
        out.bytes(metadata);
        out.tags();
    });
}
