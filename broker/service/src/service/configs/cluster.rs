//! Validates and changes the cluster-wide settings of [`cluster_config`].

use highwater_wire::internal::SetClusterConfig;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::typed::excerpt;

use super::{ConfigChange, ConfigService, Setting, ValueKind, changed_list, invalid_resource};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource};
use crate::cluster::cluster_config::{self, BROKERS, ClusterConfig};
use crate::cluster::{Node, command};
use crate::error::{Argument, BrokerError};
use crate::groups::compile_pattern;

const NAME_BYTES_MAX: usize = 249;
const VALUE_BYTES_MAX: usize = 4 << 10;

const INTERVAL: &str = "interval.ms";
const MATCH: &str = "match";
const SELECTORS: [&str; 6] = [
    "client_id",
    "client_instance_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];
const NO_EFFECT: &str = "Stored without effect, because the broker collects no client metrics.";

/// A setting's name, type and default.
type Key = (&'static str, ValueKind, &'static str);

/// Returns the keys of a subscription, or of [`BROKERS`].
fn keys_of(name: &str) -> &'static [Key] {
    match name {
        BROKERS => &[
            (cluster_config::CREATE_DEAD_LETTER_TOPICS, ValueKind::Boolean, "false"),
            (cluster_config::DEAD_LETTER_PREFIX, ValueKind::Text, ""),
        ],
        _ => &[
            (INTERVAL, ValueKind::Int, "300000"),
            (MATCH, ValueKind::List, ""),
            ("metrics", ValueKind::List, ""),
        ],
    }
}

impl ConfigService {
    /// Returns all settings of a subscription, or of [`BROKERS`].
    pub(super) fn cluster_settings(&self, name: &str) -> Vec<Setting> {
        let config = self.node.cluster_config();
        let setting = |&(key, kind, default): &Key| Setting {
            name: key.to_owned(),
            value: config.get(name, key).unwrap_or(default).to_owned(),
            default: Some((key, default.to_owned())),
            is_set: config.get(name, key).is_some(),
            kind,
            description: if name == BROKERS { "" } else { NO_EFFECT },
        };
        keys_of(name).iter().map(setting).collect()
    }

    pub(super) async fn alter_subscription(
        &self,
        principal: &Principal,
        name: &str,
        change: ConfigChange,
        validate_only: bool,
    ) -> Result<(), BrokerError> {
        let operation = Operation::ALTER_CONFIGS;
        let node = self.authorizer.authorize_admin(principal, operation, Resource::Cluster).await?;
        check_subscription_name(name)?;
        if let Some(change) = plan(&node, name, change).await?.filter(|_| !validate_only) {
            self.apply_cluster_config(principal, &node, change).await?;
        }
        Ok(())
    }

    pub(super) async fn apply_cluster_config(
        &self,
        principal: &Principal,
        node: &Node,
        change: SetClusterConfig,
    ) -> Result<(), BrokerError> {
        let description = format!("set {:?}, unset {:?}", change.set, change.unset);
        let subject = match change.subscription.as_str() {
            BROKERS => "settings of all brokers".to_owned(),
            name => format!("client metrics subscription '{name}'"),
        };
        node.propose_command(command(Command::SetClusterConfig(change))).await?;
        self.authorizer.audit_change(principal, subject, description);
        Ok(())
    }
}

pub(super) fn check_subscription_name(name: &str) -> Result<(), BrokerError> {
    match name.len() {
        1..=NAME_BYTES_MAX => Ok(()),
        _ => {
            Err(invalid_resource(format!("a subscription's name has 1 to {NAME_BYTES_MAX} bytes")))
        }
    }
}

/// Validates a change, and returns its command unless it changes nothing.
pub(super) async fn plan(
    node: &Node,
    name: &str,
    change: ConfigChange,
) -> Result<Option<SetClusterConfig>, BrokerError> {
    // The change may depend on one that was just made through another node.
    node.confirm_metadata().await?;
    let current = node.cluster_config();
    let change = to_command(&current, name, change)?;
    let mut changed = current.clone();
    changed.apply(&change)?;
    Ok((changed != current).then_some(change))
}

fn to_command(
    current: &ClusterConfig,
    name: &str,
    ConfigChange { mut set, unset, list_changes, is_replacement }: ConfigChange,
) -> Result<SetClusterConfig, BrokerError> {
    let keys = keys_of(name);
    let kind_of = |key: &str| keys.iter().find(|it| it.0 == key).map(|it| it.1);
    for change in list_changes {
        if kind_of(&change.key) != Some(ValueKind::List) {
            return Err(change.not_a_list());
        }
        let list = current.get(name, &change.key).unwrap_or_default();
        set.insert(change.key, changed_list(list, change.is_append, &change.items));
    }
    for (key, value) in &mut set {
        let unknown = || invalid_resource(format!("it has no setting '{}'", excerpt(key)));
        *value = normalize(key, kind_of(key).ok_or_else(unknown)?, value.trim())?;
    }
    let all = keys.iter().map(|key| key.0.to_owned());
    let unset = all.filter(|key| is_replacement || unset.contains(key)).collect();
    Ok(SetClusterConfig { subscription: name.to_owned(), set, unset })
}

/// Returns the stored form of a valid value. The errors map to the codes that Kafka returns.
fn normalize(key: &str, kind: ValueKind, value: &str) -> Result<String, BrokerError> {
    let invalid = |expected: &str| {
        Argument::TopicConfig
            .error_for(key, format!("'{}' is not valid; expected {expected}", excerpt(value)))
    };
    if value.len() > VALUE_BYTES_MAX {
        return Err(invalid(&format!("at most {VALUE_BYTES_MAX} bytes")));
    }
    match kind {
        ValueKind::Boolean => {
            let flag = value.to_ascii_lowercase().parse::<bool>();
            flag.map(|it| it.to_string()).map_err(|_| invalid("true or false"))
        }
        ValueKind::Int => match value.parse::<i32>() {
            Ok(millis @ 100..=3_600_000) => Ok(millis.to_string()),
            Ok(_) => Err(invalid_resource(format!("{key} must be from 100 to 3600000"))),
            Err(_) => Err(invalid("a number")),
        },
        _ if key == MATCH && !value.split_terminator(',').all(is_selector) => {
            Err(invalid(&format!("NAME=REGEX items, with the names {}", SELECTORS.join(", "))))
        }
        ValueKind::List => Ok(changed_list("", true, value)),
        _ => Ok(value.to_owned()),
    }
}

fn is_selector(item: &str) -> bool {
    item.split_once('=').is_some_and(|(name, pattern)| {
        SELECTORS.contains(&name.trim()) && compile_pattern(pattern.trim()).is_ok()
    })
}
