//! The operations that administering a topic requires, in every protocol.
//!
//! They are those of Kafka's controller, so that imported ACLs keep their meaning. The `admin`
//! permission on a topic grants all of them.

use super::Authorizer;
use super::checks::decide;
use crate::access::rights::Operation;
use crate::access::{Access, Principal, Resource, Right};
use crate::cluster::Node;
use crate::error::BrokerError;
use crate::service::is_internal;

/// The `call` of a principal that uses the Kafka protocol.
pub const KAFKA_CALL: &str = "Kafka";
/// Replaces the name of a topic that the caller may not see. It is not a valid topic name.
pub const HIDDEN_TOPIC: &str = "(hidden)";

/// An authorized creation or deletion of a topic.
pub(in crate::service) struct Grant {
    pub(in crate::service) node: Node,
    /// Whether a rule on the cluster allowed the change. The audit record then does not name the
    /// topic.
    pub(in crate::service) is_cluster_wide: bool,
}

impl Authorizer {
    /// Authorizes `operations` on a topic, or else the first of them on the cluster. As in Kafka,
    /// CREATE and DELETE on the cluster apply to every topic, even one with a deny rule.
    pub(in crate::service) async fn authorize_on_topic_or_cluster(
        &self,
        principal: &Principal,
        operations: &[Operation],
        name: &str,
    ) -> Result<Grant, BrokerError> {
        let access = self.access();
        let has = |operation, resource| decide(&access, principal, operation, resource).is_ok();
        let is_cluster_wide = has(operations[0], Resource::Cluster)
            && !operations.iter().all(|operation| has(*operation, Resource::Topic(name)));
        let node = match is_cluster_wide {
            true => self.authorize_admin(principal, operations[0], Resource::Cluster).await?,
            false => self.authorize_on_topic(principal, operations, name).await?,
        };
        Ok(Grant { node, is_cluster_wide })
    }

    /// Authorizes a change that needs all of `operations` on a topic, with one audit record.
    pub(in crate::service) async fn authorize_on_topic(
        &self,
        principal: &Principal,
        operations: &[Operation],
        name: &str,
    ) -> Result<Node, BrokerError> {
        let topic = Resource::Topic(name);
        let first_missing = || {
            let access = self.access();
            operations.iter().copied().find(|it| decide(&access, principal, *it, topic).is_err())
        };
        let checked = first_missing().unwrap_or(operations[0]);
        let node = self.authorize_admin(principal, checked, topic).await?;
        // Check the other operations again, because `authorize_admin` may have brought newer rules
        // into this node's metadata.
        if let Some(missing) = first_missing().filter(|missing| *missing != checked) {
            self.authorize_operation(principal, missing, topic, Right::Admin)?;
        }
        Ok(node)
    }

    /// Authorizes a restore. It writes records, so ALTER alone is not enough. It also requires
    /// either WRITE, or the other operations of `admin` and no deny rule for WRITE.
    pub(in crate::service) async fn authorize_restore(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<Node, BrokerError> {
        use Operation as Op;
        let has_write_rule = !matches!(
            decide(&self.access(), principal, Op::WRITE, Resource::Topic(name)),
            Err(None)
        );
        let operations: &[Operation] = match has_write_rule {
            true => &[Op::ALTER, Op::WRITE],
            false => &[Op::ALTER, Op::CREATE, Op::DELETE, Op::ALTER_CONFIGS],
        };
        self.authorize_on_topic(principal, operations, name).await
    }

    /// Fails if a deny rule forbids creating the topic on first use. Otherwise, with
    /// `topics.auto_create`, `publish` is enough for a native client to create it.
    pub(in crate::service) fn authorize_auto_creation(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<(), BrokerError> {
        if !self.config.topics.auto_create || self.node.shared_view().topics.contains_key(name) {
            return Ok(());
        }
        let (access, topic) = (self.access(), Resource::Topic(name));
        let decision = |resource| decide(&access, principal, Operation::CREATE, resource);
        match (decision(topic), decision(Resource::Cluster)) {
            (Err(Some(_)), Err(_)) => {
                self.authorize_operation(principal, Operation::CREATE, topic, Right::Admin)
            }
            _ => Ok(()),
        }
    }

    /// Whether a native response may include a topic's configuration.
    ///
    /// `publish` and `consume` do not grant DESCRIBE_CONFIGS, yet their holders may read the
    /// configuration natively; a backup needs it. So only a deny rule hides the configuration.
    pub(in crate::service) fn may_see_config(&self, principal: &Principal, name: &str) -> bool {
        let (operation, topic) = (Operation::DESCRIBE_CONFIGS, Resource::Topic(name));
        self.is_allowed(principal, operation, topic)
            || matches!(decide(&self.access(), principal, operation, topic), Err(None))
    }

    /// A topic's name for a report on the whole cluster, or a placeholder if `principal` may not
    /// see the topic. The names of internal topics are not secret.
    pub(in crate::service) fn reported_name(&self, principal: &Principal, name: &str) -> String {
        let is_visible = is_internal(name) || self.may_see(principal, Resource::Topic(name));
        if is_visible { name } else { HIDDEN_TOPIC }.to_owned()
    }
}

/// Returns the operation that the audit log records for a check.
///
/// Queries over the log expect native administration of a topic to appear as ALTER. The more
/// specific operation appears only if its decision differs from that for ALTER.
pub(super) fn audited_operation(
    access: &Access,
    principal: &Principal,
    operation: Operation,
    resource: Resource<'_>,
) -> Operation {
    let is_finer =
        matches!(operation, Operation::CREATE | Operation::DELETE | Operation::ALTER_CONFIGS);
    let is_native_on_topic =
        principal.call() != KAFKA_CALL && matches!(resource, Resource::Topic(_));
    let allows = |operation| decide(access, principal, operation, resource).is_ok();
    match is_finer && is_native_on_topic && allows(operation) == allows(Operation::ALTER) {
        true => Operation::ALTER,
        false => operation,
    }
}
