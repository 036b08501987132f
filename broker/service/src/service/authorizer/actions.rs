//! What a principal may do, so that a user interface offers nothing else.
//!
//! This is advice: the method that performs an action authorizes it again.

use highwater_wire::v1::AuthState;

use super::Authorizer;
use crate::access::rights::{ANY, Operation};
use crate::access::{Principal, Resource};

/// Something that a user can see or change. Each holds the name of its resource.
#[derive(Clone, Copy, Debug)]
pub enum Action<'a> {
    SeeCluster,
    SeeUsers,
    SeeQuotas,
    SeeConfiguration,
    Consume(&'a str),
    /// Change users and their permissions, or where replicas are placed.
    AlterCluster,
    AlterQuotas,
    CreateSomeTopic,
    Publish(&'a str),
    PublishToSomeTopic,
    RegisterSchema(&'a str),
    /// Delete a subject's versions, or change its settings.
    ManageSubject(&'a str),
    ConfigureRegistry,
    ConfigureTopic(&'a str),
    AddPartitions(&'a str),
    TrimTopic(&'a str),
    DeleteTopic(&'a str),
    CommitOffsets(&'a str),
    ResetGroup(&'a str),
    DeleteGroup(&'a str),
    AbortTransaction(&'a str),
    CreateSomeQueue,
    DeleteQueue(&'a str),
    /// Change a queue's settings or messages.
    ChangeQueue(&'a str),
}

impl Action<'_> {
    /// Whether the action changes anything.
    pub fn is_change(self) -> bool {
        !matches!(
            self,
            Self::SeeCluster
                | Self::SeeUsers
                | Self::SeeQuotas
                | Self::SeeConfiguration
                | Self::Consume(_)
        )
    }
}

impl Authorizer {
    /// Whether `principal` has the permissions for `action`. Records nothing.
    pub fn permits(&self, principal: &Principal, action: Action<'_>) -> bool {
        use Operation as Op;
        use Resource::{Cluster, Group, Queue, Topic, Transaction};
        let has = |operation, resource| self.is_allowed(principal, operation, resource);
        match action {
            Action::SeeCluster => has(Op::DESCRIBE, Cluster),
            Action::SeeUsers | Action::AlterCluster => has(Op::ALTER, Cluster),
            Action::SeeQuotas | Action::SeeConfiguration => has(Op::DESCRIBE_CONFIGS, Cluster),
            Action::AlterQuotas => has(Op::ALTER_CONFIGS, Cluster),
            Action::CreateSomeTopic => {
                let access = self.access();
                access.state() != AuthState::On
                    || has(Op::CREATE, Cluster)
                    || access.acls.allows_some_topic(principal.requester(), Op::CREATE)
            }
            Action::Consume(topic) => has(Op::READ, Topic(topic)),
            Action::Publish(topic) => has(Op::WRITE, Topic(topic)),
            Action::PublishToSomeTopic => self.may_publish_to_some_topic(principal),
            Action::RegisterSchema(subject) => has(Op::WRITE, Resource::Subject(subject)),
            Action::ManageSubject(subject) => has(Op::ALTER, Resource::Subject(subject)),
            Action::ConfigureRegistry => has(Op::ALTER, Resource::Subject(ANY)),
            Action::ConfigureTopic(topic) => has(Op::ALTER_CONFIGS, Topic(topic)),
            Action::AddPartitions(topic) => has(Op::ALTER, Topic(topic)),
            Action::TrimTopic(topic) => has(Op::DELETE, Topic(topic)),
            Action::DeleteTopic(topic) => has(Op::DELETE, Topic(topic)) || has(Op::DELETE, Cluster),
            Action::CommitOffsets(group) => has(Op::READ, Group(group)),
            Action::ResetGroup(group) => has(Op::ALTER, Group(group)),
            Action::DeleteGroup(group) => has(Op::DELETE, Group(group)),
            Action::CreateSomeQueue => {
                let access = self.access();
                has(Op::CREATE, Queue("*"))
                    || access.acls.allows_some_queue(principal.requester(), Op::CREATE)
            }
            Action::DeleteQueue(queue) => has(Op::DELETE, Queue(queue)),
            Action::ChangeQueue(queue) => has(Op::ALTER, Queue(queue)),
            Action::AbortTransaction(name) => {
                has(Op::ALTER, Transaction(name)) || has(Op::WRITE, Transaction(name))
            }
        }
    }
}
