//! DescribeGroups, ListGroups and DeleteGroups. DescribeGroups presents every group as a classic
//! one, so that older tools also show native and KIP-848 groups.

use std::collections::HashSet;

use super::metadata::OPERATIONS_OMITTED;
use super::wire::{ProtocolError, Reader, Writer};
use super::{Kafka, errors, inventory};
use crate::error::BrokerError;
use crate::groups::classic::consumer::{self, CONSUMER};
use crate::groups::classic::{ClassicDescription, ClassicMember, Phase};
use crate::groups::{DescribedGroup, GroupStatus, GroupSummary, GroupType};

/// The group type and the protocol type of a share group.
const SHARE: &str = "share";
/// A state that Kafka does not have. A mirror requests it to list the native queues (ADR 105).
pub(super) const QUEUE_STATE: &str = "HighwaterQueue";

/// Returns Kafka's name for a group state.
fn state(phase: Phase) -> &'static str {
    match phase {
        Phase::Empty => "Empty",
        Phase::Preparing => "PreparingRebalance",
        Phase::Completing => "CompletingRebalance",
        Phase::Stable => "Stable",
    }
}

/// Returns Kafka's name for the state of a KIP-848 group or a share group.
pub(super) fn consumer_state(status: GroupStatus) -> &'static str {
    match status {
        GroupStatus::Empty => "Empty",
        GroupStatus::Rebalancing => "Reconciling",
        GroupStatus::Stable => "Stable",
    }
}

/// Formats a client's IP address as Kafka does.
pub(super) fn client_host(address: &str) -> String {
    if address.is_empty() { String::new() } else { format!("/{address}") }
}

/// One group in a ListGroups response.
struct ListedGroup {
    name: String,
    protocol_type: String,
    state: &'static str,
    group_type: &'static str,
}

impl From<GroupSummary> for ListedGroup {
    fn from(summary: GroupSummary) -> Self {
        let protocol_type = if summary.group_type == GroupType::Share { SHARE } else { CONSUMER };
        let (classic_phase, protocol_type) =
            summary.classic.unwrap_or_else(|| (phase(summary.status), protocol_type.to_owned()));
        let (state, group_type) = match summary.group_type {
            GroupType::Classic => (state(classic_phase), "classic"),
            GroupType::Consumer => (consumer_state(summary.status), "consumer"),
            GroupType::Share => (consumer_state(summary.status), SHARE),
        };
        Self { name: summary.group, protocol_type, state, group_type }
    }
}

fn phase(status: GroupStatus) -> Phase {
    match status {
        GroupStatus::Empty => Phase::Empty,
        GroupStatus::Rebalancing => Phase::Preparing,
        GroupStatus::Stable => Phase::Stable,
    }
}

/// Whether no consumer group has the name.
fn is_not_found(error: &BrokerError) -> bool {
    errors::code_for_group(error) == errors::GROUP_ID_NOT_FOUND
}

/// Describes any group in the terms of the classic protocol.
fn as_classic(group: DescribedGroup) -> ClassicDescription {
    if let Some(classic) = group.classic {
        return classic;
    }
    let partitions = &group.partitions;
    let member = |member: &crate::groups::DescribedMember| {
        let owned = partitions.iter().filter(|it| it.member_id == member.member_id);
        ClassicMember {
            member_id: member.member_id.clone(),
            instance_id: Some(member.static_id.clone()).filter(|id| !id.is_empty()),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            metadata: consumer::encode_subscription(member.topics.iter()),
            assignment: consumer::encode_assignment(owned.map(|it| &it.topic_partition)),
        }
    };
    ClassicDescription {
        phase: phase(group.status),
        protocol_type: CONSUMER.to_owned(),
        protocol: if group.members.is_empty() { String::new() } else { "highwater".to_owned() },
        members: group.members.iter().map(member).collect(),
    }
}

impl Kafka {
    pub(super) async fn describe_groups(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let names = body.list(Reader::string)?;
        let wants_operations = version >= 3 && body.boolean()?;
        let mut groups = Vec::with_capacity(names.len());
        for name in names {
            let described = self.service.groups().describe_kafka_group(&self.caller, &name).await;
            groups.push((name, described.map(as_classic)));
        }
        if version >= 1 {
            out.i32(0);
        }
        out.list(groups, |out, (name, described)| {
            let (code, message, state, it) = match described {
                Ok(it) => (errors::NONE, None, state(it.phase), it),
                // Before version 6, Kafka reports an unknown group as `Dead`, not as an error.
                Err(error) if version < 6 && is_not_found(&error) => {
                    (errors::NONE, None, "Dead", ClassicDescription::default())
                }
                Err(error) => {
                    let message = Some(error.to_string());
                    let state = if is_not_found(&error) { "Dead" } else { "" };
                    (errors::code_for_group(&error), message, state, ClassicDescription::default())
                }
            };
            out.i16(code);
            if version >= 6 {
                out.nullable_string(message.as_deref());
            }
            out.string(&name);
            out.string(state);
            // Subscriptions and assignments are final only once the rebalance has completed.
            let is_stable = it.phase == Phase::Stable;
            out.string(&it.protocol_type);
            out.string(if is_stable { &it.protocol } else { "" });
            out.list(&it.members, |out, member| {
                out.string(&member.member_id);
                if version >= 4 {
                    out.nullable_string(member.instance_id.as_deref());
                }
                out.string(&member.client_id);
                out.string(&client_host(&member.client_host));
                out.bytes(if is_stable { &member.metadata } else { &[] });
                out.bytes(&member.assignment);
                out.tags();
            });
            if version >= 3 {
                out.i32(match wants_operations && code == errors::NONE {
                    true => self.service.groups().group_operations(&self.caller, &name),
                    false => OPERATIONS_OMITTED,
                });
            }
            out.tags();
        });
        Ok(())
    }

    pub(super) async fn list_groups(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let states = if version >= 4 { body.list(Reader::string)? } else { Vec::new() };
        let kinds = if version >= 5 { body.list(Reader::string)? } else { Vec::new() };
        if let Some(part) = inventory::requested_part(&states) {
            Box::pin(self.list_inventory(version, part, out)).await;
            return Ok(());
        }
        let (code, listed) = match self.service.groups().list_kafka_groups(&self.caller).await {
            Ok(listed) => (errors::NONE, listed),
            Err(error) => (errors::code_for_group(&error), Vec::new()),
        };
        let is_requested = |requested: &[String], value: &str| {
            requested.is_empty() || requested.iter().any(|it| it.eq_ignore_ascii_case(value))
        };
        let queues = match states.iter().any(|it| it == QUEUE_STATE) {
            true => self.service.share().native_queues(&self.caller),
            false => Vec::new(),
        };
        let queues = queues.into_iter().map(|name| ListedGroup {
            name,
            protocol_type: SHARE.into(),
            state: QUEUE_STATE,
            group_type: SHARE,
        });
        let rows = listed.into_iter().map(ListedGroup::from).chain(queues);
        let rows = rows
            .filter(|it| is_requested(&states, it.state) && is_requested(&kinds, it.group_type));
        if version >= 1 {
            out.i32(0);
        }
        out.i16(code);
        out.list(
            rows.collect::<Vec<_>>(),
            |out, ListedGroup { name, protocol_type, state, group_type }| {
                out.string(&name);
                out.string(&protocol_type);
                if version >= 4 {
                    out.string(state);
                }
                if version >= 5 {
                    out.string(group_type);
                }
                out.tags();
            },
        );
        Ok(())
    }

    pub(super) async fn delete_groups(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let mut names = body.list(Reader::string)?;
        let mut seen = HashSet::new();
        names.retain(|name| seen.insert(name.clone()));
        let mut outcomes = Vec::with_capacity(names.len());
        for name in names {
            let code = match self.service.groups().delete(&self.caller, &name).await {
                Ok(()) => errors::NONE,
                Err(error) => errors::code_for_group(&error),
            };
            outcomes.push((name, code));
        }
        out.i32(0);
        out.list(outcomes, |out, (name, code)| {
            out.string(&name);
            out.i16(code);
            out.tags();
        });
        Ok(())
    }
}
