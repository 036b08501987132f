//! The configuration with which a node is running, for the console of any node.

use highwater_wire::internal::{GetStatisticsRequest, NodeSetting};

use super::MonitoringService;
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::NodeId;
use crate::config::{ConfigLine, Origin};
use crate::error::BrokerError;
use crate::net::url::redacted;
use crate::service::error::invalid;

impl MonitoringService {
    /// Returns a node's settings, without their secrets. Like Kafka's `DescribeConfigs`, it requires
    /// DESCRIBE_CONFIGS on the cluster.
    pub async fn node_configuration(
        &self,
        principal: &Principal,
        id: NodeId,
    ) -> Result<Vec<NodeSetting>, BrokerError> {
        let operation = Operation::DESCRIBE_CONFIGS;
        self.authorizer.authorize_operation(
            principal,
            operation,
            Resource::Cluster,
            Right::Admin,
        )?;
        let node = self.cluster.node_view(id);
        let why =
            || self.node.members().replaced_message(id).unwrap_or(format!("there is no node {id}"));
        let node = node.ok_or_else(|| invalid("node", why()))?;
        let request = GetStatisticsRequest { configuration: true, ..Default::default() };
        let why = match self.request_report(&node, request).await {
            Some((_, report)) if !report.configuration.is_empty() => {
                return Ok(report.configuration);
            }
            Some(_) => format!("node {id} runs a version that does not report its configuration"),
            None => format!("node {id} did not respond, so its configuration is unknown"),
        };
        Err(BrokerError::NotReady { why })
    }

    /// Returns what `broker config print` shows, so no secret leaves this node.
    pub(super) fn configuration_here(&self) -> Vec<NodeSetting> {
        let setting = |ConfigLine { key, value, origin, .. }| NodeSetting {
            key,
            // A URL can hold credentials even if its key is not meant for any.
            value: if value.contains("://") { redacted(&value) } else { value },
            origin: if origin == Origin::Default { String::new() } else { origin.to_string() },
        };
        self.config.lines().into_iter().map(setting).collect()
    }
}
