//! ListConfigResources, DescribeConfigs, AlterConfigs and IncrementalAlterConfigs. Keys and values
//! are validated in `topic_config` and `group_config`.

use std::collections::BTreeSet;

use super::wire::{ProtocolError, Reader, Writer};
use super::{Kafka, errors};
use crate::error::BrokerError;
use crate::service::cluster_config::BROKER_KEYS;
use crate::service::topic_config::{Setting, ValueKind};
use crate::service::{ConfigChange, ConfigKind, ConfigResource, ListChange, RateSetting};

/// Resource types.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;
const RESOURCE_TYPES: [(i8, ConfigKind); 5] = [
    (TOPIC, ConfigKind::Topic),
    (BROKER, ConfigKind::Broker),
    (BROKER_LOGGER, ConfigKind::Logger),
    (CLIENT_METRICS, ConfigKind::ClientMetrics),
    (GROUP, ConfigKind::Group),
];

/// Config sources: highest precedence first.
const DYNAMIC_TOPIC_CONFIG: i8 = 1;
const DYNAMIC_BROKER_CONFIG: i8 = 2;
const DYNAMIC_DEFAULT_BROKER_CONFIG: i8 = 3;
const STATIC_BROKER_CONFIG: i8 = 4;
const DEFAULT: i8 = 5;
const DYNAMIC_CLIENT_METRICS_CONFIG: i8 = 7;
const DYNAMIC_GROUP_CONFIG: i8 = 8;

/// An error code and its message.
type Failure = (i16, String);

const DUPLICATE_KEY: &str = "a config key appears more than once";

/// One resource of an alter request, with its changes.
#[derive(Default)]
struct ResourceChange {
    kind: i8,
    name: String,
    config: ConfigChange,
    rejection: Option<(i16, &'static str)>,
}

/// A setting in a DescribeConfigs response.
struct ConfigEntry {
    name: String,
    value: String,
    source: i8,
    is_read_only: bool,
    /// The name, value and source at every level that has one, highest precedence first.
    synonyms: Vec<(String, String, i8)>,
    kind: ValueKind,
    description: &'static str,
}

impl ConfigEntry {
    fn of_setting(setting: Setting, resource_type: i8) -> Self {
        let is_read_only = resource_type == BROKER && !BROKER_KEYS.contains(&setting.name.as_str());
        let source = match resource_type {
            BROKER if setting.is_set && is_read_only => STATIC_BROKER_CONFIG,
            BROKER if setting.is_set => DYNAMIC_DEFAULT_BROKER_CONFIG,
            CLIENT_METRICS if setting.is_set => DYNAMIC_CLIENT_METRICS_CONFIG,
            GROUP if setting.is_set => DYNAMIC_GROUP_CONFIG,
            _ => source(&setting),
        };
        let Setting { name, value, default, is_set, kind, description } = setting;
        let set = is_set.then(|| (name.clone(), value.clone(), source));
        let default = default.map(|(name, value)| (name.to_owned(), value, DEFAULT));
        let synonyms = set.into_iter().chain(default).collect();
        Self { name, value, source, is_read_only, synonyms, kind, description }
    }

    /// Returns `None` for a rate that is not set.
    fn of_rate(RateSetting { name, of_node, of_all_nodes }: RateSetting) -> Option<Self> {
        let levels =
            [(of_node, DYNAMIC_BROKER_CONFIG), (of_all_nodes, DYNAMIC_DEFAULT_BROKER_CONFIG)];
        let synonym =
            |(rate, source): (Option<u64>, i8)| Some((name.to_owned(), rate?.to_string(), source));
        let synonyms: Vec<_> = levels.into_iter().filter_map(synonym).collect();
        let (name, value, source) = synonyms.first()?.clone();
        let (kind, description) = (ValueKind::Long, "");
        Some(Self { name, value, source, is_read_only: false, synonyms, kind, description })
    }
}

fn config_type(kind: ValueKind) -> i8 {
    match kind {
        ValueKind::Boolean => 1,
        ValueKind::Text => 2,
        ValueKind::Int => 3,
        ValueKind::Short => 4,
        ValueKind::Long => 5,
        ValueKind::Double => 6,
        ValueKind::List => 7,
    }
}

/// Returns Kafka's config source for a topic's setting.
pub(super) fn source(setting: &Setting) -> i8 {
    if setting.is_set { DYNAMIC_TOPIC_CONFIG } else { DEFAULT }
}

fn resource(kind: i8, name: &str) -> Result<ConfigResource<'_>, Failure> {
    match kind {
        TOPIC => Ok(ConfigResource::Topic(name)),
        BROKER => Ok(ConfigResource::Broker(name)),
        GROUP => Ok(ConfigResource::Group(name)),
        CLIENT_METRICS => Ok(ConfigResource::ClientMetrics(name)),
        BROKER_LOGGER => Ok(ConfigResource::Logger),
        _ => Err((errors::INVALID_REQUEST, format!("{kind} is not a known resource type"))),
    }
}

/// Converts an error. The code of an authorization failure depends on the resource type.
fn failure(resource: ConfigResource<'_>, error: &BrokerError) -> Failure {
    let code = match resource {
        ConfigResource::Topic(_) => errors::code_for(error),
        ConfigResource::Group(_) => errors::code_for_group(error),
        ConfigResource::Broker(_) | ConfigResource::ClientMetrics(_) | ConfigResource::Logger => {
            errors::code_for_cluster(error)
        }
    };
    (code, error.to_string())
}

impl Kafka {
    /// `kafka-configs` needs this to find groups that have a configuration but no members yet
    /// (KIP-1142).
    pub(super) fn list_config_resources(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        // Version 0 is ListClientMetricsResources.
        let types = if version == 0 { vec![CLIENT_METRICS] } else { body.list(Reader::i8)? };
        let found = self.config_resources(&types);
        out.i32(0);
        out.i16(found.as_ref().err().copied().unwrap_or(errors::NONE));
        out.list(found.unwrap_or_default(), |out, (kind, name)| {
            out.string(&name);
            if version >= 1 {
                out.i8(kind);
            }
            out.tags();
        });
        Ok(())
    }

    /// Returns the resources of these types, or of all types if there are none.
    fn config_resources(&self, types: &[i8]) -> Result<Vec<(i8, String)>, i16> {
        if !types.iter().all(|code| RESOURCE_TYPES.iter().any(|(known, _)| known == code)) {
            return Err(errors::UNSUPPORTED_VERSION);
        }
        let mut resources = Vec::new();
        for (code, kind) in RESOURCE_TYPES {
            if types.is_empty() || types.contains(&code) {
                let names = self.service.configs().list_resources(&self.caller, kind);
                let names = names.map_err(|error| errors::code_for_cluster(&error))?;
                resources.extend(names.into_iter().map(|name| (code, name)));
            }
        }
        Ok(resources)
    }

    pub(super) fn describe_configs(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let resources = body.list(|body| {
            let resource = (body.i8()?, body.string()?, body.nullable_list(Reader::string)?);
            body.tags().map(|()| resource)
        })?;
        let with_synonyms = version >= 1 && body.boolean()?;
        let include_documentation = version >= 3 && body.boolean()?;
        out.i32(0);
        out.list(resources, |out, (kind, name, keys)| {
            let found = self.config_of(kind, &name);
            let (code, message) = match &found {
                Ok(_) => (errors::NONE, None),
                Err((code, message)) => (*code, Some(message.clone())),
            };
            let mut settings = found.unwrap_or_default();
            // An empty list selects all keys, as a null one does.
            if let Some(keys) = keys.filter(|keys| !keys.is_empty()) {
                settings.retain(|it| keys.contains(&it.name));
            }
            out.i16(code);
            out.nullable_string(message.as_deref());
            out.i8(kind);
            out.string(&name);
            out.list(settings, |out, setting| {
                let is_sensitive = false;
                out.string(&setting.name);
                out.nullable_string(Some(&setting.value));
                out.boolean(setting.is_read_only);
                if version == 0 {
                    let is_default = setting.source == DEFAULT;
                    out.boolean(is_default);
                    return out.boolean(is_sensitive);
                }
                out.i8(setting.source);
                out.boolean(is_sensitive);
                let synonyms = if with_synonyms { &setting.synonyms[..] } else { &[] };
                out.list(synonyms, |out, (name, value, source)| {
                    out.string(name);
                    out.nullable_string(Some(value));
                    out.i8(*source);
                    out.tags();
                });
                if version >= 3 {
                    out.i8(config_type(setting.kind));
                    let has_documentation =
                        include_documentation && !setting.description.is_empty();
                    out.nullable_string(has_documentation.then_some(setting.description));
                }
                out.tags();
            });
            out.tags();
        });
        Ok(())
    }

    fn config_of(&self, kind: i8, name: &str) -> Result<Vec<ConfigEntry>, Failure> {
        let resource = resource(kind, name)?;
        let failed = |error| failure(resource, &error);
        let settings = self.service.configs().describe(&self.caller, resource).map_err(failed)?;
        let rates = match resource {
            ConfigResource::Broker(id) => {
                self.service.configs().describe_rates(&self.caller, id).map_err(failed)?
            }
            _ => Vec::new(),
        };
        let settings = settings.into_iter().map(|it| ConfigEntry::of_setting(it, kind));
        Ok(settings.chain(rates.into_iter().filter_map(ConfigEntry::of_rate)).collect())
    }

    pub(super) async fn alter_configs(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let changes = body.list(|body| {
            let (kind, name) = (body.i8()?, body.string()?);
            let pairs = body.list(|body| {
                let pair = (body.string()?, body.nullable_string()?);
                body.tags().map(|()| pair)
            })?;
            body.tags()?;
            let keys: BTreeSet<&String> = pairs.iter().map(|(key, _)| key).collect();
            let rejection =
                (keys.len() < pairs.len()).then_some((errors::INVALID_REQUEST, DUPLICATE_KEY));
            let set = pairs.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
            Ok(ResourceChange { kind, name, config: ConfigChange::replacing(set), rejection })
        })?;
        self.apply_config_changes(changes, body, out).await
    }

    pub(super) async fn incremental_alter_configs(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let changes = body.list(|body| {
            let (kind, name) = (body.i8()?, body.string()?);
            let mut change = ResourceChange { kind, name, ..ResourceChange::default() };
            let mut seen = BTreeSet::new();
            body.list(|body| {
                let (key, operation, value) = (body.string()?, body.i8()?, body.nullable_string()?);
                if !seen.insert(key.clone()) {
                    change.rejection = Some((errors::INVALID_REQUEST, DUPLICATE_KEY));
                }
                match (operation, value) {
                    (0, Some(value)) => _ = change.config.set.insert(key, value),
                    (1, _) => change.config.unset.push(key),
                    (2 | 3, Some(items)) => {
                        let is_append = operation == 2;
                        change.config.list_changes.push(ListChange { key, is_append, items });
                    }
                    _ => {
                        let message = "a key has no value, or the operation is unknown";
                        change.rejection = Some((errors::INVALID_REQUEST, message));
                    }
                }
                body.tags()
            })?;
            body.tags().map(|()| change)
        })?;
        self.apply_config_changes(changes, body, out).await
    }

    async fn apply_config_changes(
        &self,
        changes: Vec<ResourceChange>,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let validate_only = body.boolean()?;
        let mut outcomes = Vec::with_capacity(changes.len());
        for change in changes {
            let (kind, name) = (change.kind, change.name.clone());
            let (code, message) = match self.apply_config_change(change, validate_only).await {
                Ok(()) => (errors::NONE, None),
                Err((code, message)) => (code, Some(message)),
            };
            outcomes.push((kind, name, code, message));
        }
        out.i32(0);
        out.list(outcomes, |out, (kind, name, code, message)| {
            out.i16(code);
            out.nullable_string(message.as_deref());
            out.i8(kind);
            out.string(&name);
            out.tags();
        });
        Ok(())
    }

    async fn apply_config_change(
        &self,
        change: ResourceChange,
        validate_only: bool,
    ) -> Result<(), Failure> {
        if let Some((code, message)) = change.rejection {
            return Err((code, message.to_owned()));
        }
        let resource = resource(change.kind, &change.name)?;
        let configs = self.service.configs();
        let altered = configs.alter(&self.caller, resource, change.config, validate_only).await;
        altered.map_err(|error| failure(resource, &error))
    }
}
