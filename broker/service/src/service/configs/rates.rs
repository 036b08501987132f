//! The replication rates, which Kafka's tools change for one broker or for all.

use highwater_wire::internal::SetReplicationRates;
use highwater_wire::typed::excerpt;

use super::{ConfigChange, ConfigService, invalid_resource};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::{Node, NodeId, RATE_KEYS, ReplicationRates};
use crate::error::{Argument, BrokerError};

/// A rate in bytes per second, at the two levels where it can be set.
pub struct RateSetting {
    pub name: &'static str,
    pub of_node: Option<u64>,
    pub of_all_nodes: Option<u64>,
}

impl ConfigService {
    /// Returns the rates that apply to the node with this ID, or the defaults if it is empty.
    pub fn describe_rates(
        &self,
        principal: &Principal,
        id: &str,
    ) -> Result<Vec<RateSetting>, BrokerError> {
        let operation = Operation::DESCRIBE_CONFIGS;
        self.authorizer.authorize_operation(principal, operation, Resource::Cluster, Right::See)?;
        let (node, rates) = (self.rates_owner(id)?, self.node.placement().replication_rates());
        let settings = RATE_KEYS.into_iter().map(|name| RateSetting {
            name,
            of_node: rates.get(node, name).filter(|_| node != ReplicationRates::DEFAULTS),
            of_all_nodes: rates.get(ReplicationRates::DEFAULTS, name),
        });
        Ok(settings.collect())
    }

    pub(super) async fn alter_rates(
        &self,
        principal: &Principal,
        node: &Node,
        id: &str,
        change: ConfigChange,
        validate_only: bool,
    ) -> Result<(), BrokerError> {
        let node_id = self.rates_owner(id)?;
        let ConfigChange { set, unset, list_changes, is_replacement } = change;
        let mut keys = set.keys().chain(list_changes.iter().map(|change| &change.key));
        if let Some(key) = keys.find(|key| !RATE_KEYS.contains(&key.as_str())) {
            return Err(invalid_resource(format!(
                "'{}' cannot be changed at run time; brokers use files and flags for all settings \
                 but the replication rates and the cluster-wide errors.deadletterqueue.* settings",
                excerpt(key)
            )));
        }
        if let Some(change) = list_changes.first() {
            return Err(invalid_rate(&change.key));
        }
        let set = set.into_iter().map(|(key, value)| match value.trim().parse::<i64>() {
            Ok(rate @ 0..) => Ok((key, rate.unsigned_abs())),
            _ => Err(invalid_rate(&key)),
        });
        // No other key can be set, so there is nothing else to remove.
        let rate_keys = RATE_KEYS.into_iter().map(str::to_owned);
        let unset = rate_keys.filter(|key| is_replacement || unset.contains(key)).collect();
        let change = SetReplicationRates { node_id, set: set.collect::<Result<_, _>>()?, unset };
        if !validate_only {
            let description = format!("set {:?}, unset {:?}", change.set, change.unset);
            node.placement().set_replication_rates(change).await?;
            self.authorizer.audit_change(
                principal,
                format!("replication rates of broker '{id}'"),
                description,
            );
        }
        Ok(())
    }

    fn rates_owner(&self, id: &str) -> Result<NodeId, BrokerError> {
        match id {
            "" => Ok(ReplicationRates::DEFAULTS),
            id => Ok(self.configured_node(id)?.id),
        }
    }
}

fn invalid_rate(key: &str) -> BrokerError {
    let why = "must be set to a number of bytes per second, 0 or more".to_owned();
    Argument::TopicConfig.error_for(key, why)
}
