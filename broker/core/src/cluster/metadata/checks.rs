//! Checks of permissions, limits and user edits that run when a command is applied (ADR 29).
//!
//! The proposing node cannot make them, because its copy of the metadata may be stale by the time
//! the command is applied.

use std::sync::Arc;

use highwater_wire::internal::{
    Authorization, EditAccess, MetadataCommand, MetadataOutcome, TopicLimits,
};

use super::{Metadata, outcome, rejected};
use crate::access::Revoked;
use crate::error::Reason;

impl Metadata {
    /// Applies a command at most once, and only if its user may still issue it.
    pub(in crate::cluster) fn apply_checked(
        &mut self,
        index: u64,
        command: &MetadataCommand,
    ) -> MetadataOutcome {
        let id = command.request_id.as_ref();
        if let Some(outcome) = id.and_then(|id| self.requests.known_outcome(id)) {
            return outcome;
        }
        let denial =
            command.authorization.as_ref().and_then(|authorization| self.denial(authorization));
        let outcome = denial.unwrap_or_else(|| self.apply(index, command));
        if let Some(id) = id {
            self.requests.record(id, outcome.clone());
        }
        outcome
    }

    fn denial(&self, authorization: &Authorization) -> Option<MetadataOutcome> {
        Some(match self.access.recheck(authorization).err()? {
            Revoked::Credential => rejected(
                Reason::NotAuthenticated,
                "the caller had no valid credentials when the change was to be applied",
            ),
            Revoked::Permission => {
                let user = &authorization.user;
                let why = format!("User:{user} lost the permission before the change was applied");
                rejected(Reason::NotAllowed, &why)
            }
        })
    }

    /// Returns a rejection if the new topics or partitions would exceed `limits`. The rejection's
    /// message is the value of the exceeded limit.
    pub(super) fn over_limit(
        &self,
        limits: Option<&TopicLimits>,
        new_topics: usize,
        new_partitions: usize,
    ) -> Option<MetadataOutcome> {
        let TopicLimits { topics_max, partitions_max } = *limits?;
        let exceeds = |count: usize, limit: u32| count as u64 > u64::from(limit);
        if new_topics > 0 && exceeds(self.topics.len() + new_topics, topics_max) {
            return Some(rejected("TOO_MANY_TOPICS", &topics_max.to_string()));
        }
        exceeds(self.topics.partition_count() + new_partitions, partitions_max)
            .then(|| rejected("TOO_MANY_PARTITIONS", &partitions_max.to_string()))
    }

    pub(super) fn edit_access(&mut self, command: &EditAccess) -> MetadataOutcome {
        let Some(edit) = &command.edit else {
            return rejected(Reason::InvalidArgument, "this version does not support the edit");
        };
        match self.access.edited(edit) {
            Ok((access, change)) => {
                self.access = Arc::new(access);
                MetadataOutcome { removed_rules: change.removed_rights, ..Default::default() }
            }
            Err(rejection) => outcome(Err(rejection.into())),
        }
    }
}

#[cfg(test)]
mod tests {

    use highwater_wire::internal::edit_access::Edit;
    use highwater_wire::internal::metadata_command::Command;
    use highwater_wire::internal::{self, AddKey, KeyImage, RequestId, RevokeKey, Rules};
    use highwater_wire::v1::{self, AuthState};
    use prost::Message;

    use super::super::tests::{apply, create, machine};
    use super::super::{MetadataMachine, REQUEST_EXPIRED};
    use super::*;
    use crate::access::rights::{self, Operation};
    use crate::access::{AuthMethod, Principal, Resource, UserGroups, authorization};
    use crate::cluster::command;
    use crate::replica::StateMachine;

    fn edit(edit: Edit) -> Command {
        Command::EditAccess(EditAccess { edit: Some(edit) })
    }

    fn admin_rules(user: &str) -> Rules {
        let (word, kind) = (v1::RightWord::Admin.into(), v1::ResourceKind::Cluster.into());
        Rules { rules: rights::to_rules(user, &v1::Right { word, kind, name: String::new() }) }
    }

    fn add_key() -> Command {
        let key = Some(KeyImage { id: "k".into(), ..Default::default() });
        edit(Edit::AddKey(AddKey { user: "ada".into(), key }))
    }

    fn revoke_key() -> Command {
        edit(Edit::RevokeKey(RevokeKey { user: "ada".into(), id: "k".into() }))
    }

    /// Builds a state machine with authorization on, and ada and bob as administrators.
    fn enforcing() -> MetadataMachine {
        let mut machine = machine();
        let admins = ["ada", "bob"].map(|user| Edit::AddRules(admin_rules(user)));
        for step in admins.into_iter().chain([Edit::SetState(AuthState::On.into())]) {
            assert_eq!(apply(&mut machine, 6, edit(step)).reason, "");
        }
        machine
    }

    fn reason(machine: &mut MetadataMachine, command: &MetadataCommand) -> String {
        MetadataOutcome::decode(machine.apply(7, &command.encode_to_vec().into())).unwrap().reason
    }

    #[test]
    fn a_command_is_rejected_once_its_credential_or_permission_is_gone() {
        let mut machine = enforcing();
        apply(&mut machine, 6, add_key());
        let by = |method: AuthMethod, topic: &str| {
            let ada = Principal::authenticated("ada", method);
            let authorization = authorization(&ada, Operation::CREATE, Resource::Topic(topic));
            MetadataCommand { authorization, ..command(create(topic, topic, &[1])) }
        };
        let key = || AuthMethod::Key("k".into());
        assert_eq!(reason(&mut machine, &by(key(), "a")), "");
        apply(&mut machine, 7, revoke_key());
        for method in [key(), AuthMethod::Password("old".into()), AuthMethod::Anonymous] {
            assert_eq!(reason(&mut machine, &by(method, "b")), "NOT_AUTHENTICATED");
        }
        assert_eq!(reason(&mut machine, &by(AuthMethod::Certificate, "c")), "");
        apply(&mut machine, 7, edit(Edit::RemoveRules(admin_rules("ada"))));
        assert_eq!(reason(&mut machine, &by(AuthMethod::Certificate, "d")), "NOT_ALLOWED");
        assert_eq!(reason(&mut machine, &by(AuthMethod::AdminSocket, "e")), "");
        let created: Vec<_> =
            machine.state.topics.values().map(|topic| topic.name.as_str()).collect();
        assert_eq!(created, ["a", "c", "e"]);
    }

    #[test]
    fn a_command_is_checked_against_the_groups_that_it_carries() {
        let mut machine = enforcing();
        for (principal, is_denied) in [("Group:ops", false), ("Group:guests", true)] {
            let mut added = admin_rules("");
            for rule in &mut added.rules {
                (rule.principal, rule.is_denied) = (principal.to_owned(), is_denied);
            }
            apply(&mut machine, 6, edit(Edit::AddRules(added)));
        }
        for (user, groups, expected) in [
            ("eve", vec![], "NOT_ALLOWED"),
            ("Group:ops", vec![], "NOT_ALLOWED"),
            ("ada", vec!["guests", "ops"], "NOT_ALLOWED"),
            ("eve", vec!["ops"], ""),
        ] {
            let caller = Principal::authenticated(user, AuthMethod::Token(0))
                .with_groups(UserGroups::from_names(groups).ok());
            let authorization = authorization(&caller, Operation::CREATE, Resource::Topic("a"));
            let command = MetadataCommand { authorization, ..command(create("a", "a", &[1])) };
            assert_eq!(reason(&mut machine, &command), expected, "{caller:?}");
        }
    }

    #[test]
    fn a_repeated_command_does_not_undo_a_later_revocation() {
        let mut machine = enforcing();
        let with_id = |after_index, inner| {
            let request_id = Some(RequestId { after_index, nonce: 1 });
            MetadataCommand { request_id, ..command(inner) }
        };
        let (add, revoke) = (with_id(1, add_key()), with_id(2, revoke_key()));
        for command in [&add, &revoke, &add, &revoke] {
            assert_eq!(reason(&mut machine, command), "");
        }
        machine.restore(7, &machine.image()).unwrap();
        assert_eq!(reason(&mut machine, &add), "");
        for after_index in 3..40 {
            reason(&mut machine, &with_id(after_index, edit(Edit::AddRules(admin_rules("eve")))));
        }
        machine.restore(7, &machine.image()).unwrap();
        assert_eq!(reason(&mut machine, &add), REQUEST_EXPIRED);
        assert!(machine.state.access.users.key("k").is_none());
    }

    #[test]
    fn limits_are_checked_when_the_command_is_applied() {
        let mut machine = machine();
        let limited = |inner| {
            let limits = Some(TopicLimits { topics_max: 2, partitions_max: 3 });
            MetadataCommand { limits, ..command(inner) }
        };
        let grow = |name: &str| {
            let placements =
                vec![internal::PartitionPlacement { nodes: vec![1], is_pinned: false }];
            let (name, id) = (name.to_owned(), name.to_owned());
            Command::AddPartitions(internal::AddPartitions { name, id, partitions: 1, placements })
        };
        for (inner, expected) in [
            (create("a", "a", &[1]), ""),
            (create("b", "b", &[1]), ""),
            (create("b", "b", &[1]), ""),
            (create("c", "c", &[1]), "TOO_MANY_TOPICS"),
            (grow("a"), ""),
            (grow("a"), ""),
            (grow("b"), "TOO_MANY_PARTITIONS"),
        ] {
            assert_eq!(reason(&mut machine, &limited(inner)), expected);
        }
    }

    #[test]
    fn update_that_contradicts_a_concurrent_one_is_rejected() {
        let mut machine = machine();
        machine.state.feature_level = crate::cluster::metadata::replay::CHECKED_COMMANDS;
        apply(&mut machine, 6, create("a", "a", &[1]));
        let update = |key: &str, value: &str| {
            let (name, set) = ("a".to_owned(), [(key.to_owned(), value.to_owned())].into());
            Command::UpdateTopic(internal::UpdateTopic { name, set, ..Default::default() })
        };
        assert_eq!(apply(&mut machine, 7, update("min.compaction.lag.ms", "10")).reason, "");
        let outcome = apply(&mut machine, 8, update("max.compaction.lag.ms", "9"));
        assert_eq!(outcome.field, "config 'max.compaction.lag.ms'");
        assert_eq!(machine.state.topics["a"].config.len(), 1);
    }

    #[test]
    fn update_does_not_apply_to_a_recreated_topic() {
        let mut machine = machine();
        apply(&mut machine, 6, create("a", "second", &[1]));
        let update = |id: &str| {
            let (name, id) = ("a".to_owned(), id.to_owned());
            command(Command::UpdateTopic(internal::UpdateTopic { name, id, ..Default::default() }))
        };
        assert_eq!(reason(&mut machine, &update("first")), "", "older nodes ignore the id");
        machine.state.feature_level = crate::cluster::metadata::replay::CHECKED_COMMANDS;
        assert_eq!(reason(&mut machine, &update("first")), "UNKNOWN_TOPIC");
        assert_eq!(reason(&mut machine, &update("second")), "");
    }
}
