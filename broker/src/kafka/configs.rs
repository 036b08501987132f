//! DescribeConfigs, AlterConfigs and IncrementalAlterConfigs.
//!
//! Owns: Kafka's ways to say "all of it" and "this one". Never: what a key takes; `topic_config` has that.

use std::collections::{BTreeMap, BTreeSet};

use highwater_proto::v1;

use super::wire::{Malformed, Reader, Writer};
use super::{Kafka, errors};
use crate::access::rights::Operation;
use crate::access::{Resource, Right};
use crate::maps::IntoMap;
use crate::service::topic_config::{self, Setting, ValueKind};
use crate::service::{CallError, TopicView};

/// Kinds of resources.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

/// Where a value comes from: set for the topic, or the default.
const SET: i8 = 1;
const DEFAULT: i8 = 5;

/// What tools ask a broker about, and what is so here. None of it can be changed by them.
const BROKER_CONFIG: &[(&str, &str, ValueKind)] = &[
    ("compression.type", "producer", ValueKind::Text),
    ("log.cleanup.policy", "delete", ValueKind::List),
    ("log.message.timestamp.type", "CreateTime", ValueKind::Text),
    ("message.max.bytes", "1048588", ValueKind::Int),
    ("min.insync.replicas", "1", ValueKind::Int),
    ("unclean.leader.election.enable", "false", ValueKind::Boolean),
];

/// Why something about a configuration is refused: a code, and words.
type Refusal = (i16, String);

/// What a change is about, and what is to become of each key.
#[derive(Default)]
struct Change {
    kind: i8,
    name: String,
    set: BTreeMap<String, String>,
    unset: Vec<String>,
    /// Items that lists gain (true) or lose.
    items: Vec<(String, bool, String)>,
    refusal: Option<(i16, &'static str)>,
}

fn number_of(kind: ValueKind) -> i8 {
    match kind {
        ValueKind::Boolean => 1,
        ValueKind::Text => 2,
        ValueKind::Int => 3,
        ValueKind::Long => 5,
        ValueKind::Double => 6,
        ValueKind::List => 7,
    }
}

/// Where a value comes from.
pub(super) fn source(setting: &Setting) -> i8 {
    if setting.is_set { SET } else { DEFAULT }
}

/// A list with these items, or without them.
fn changed_list(list: &str, adds: bool, items: &str) -> String {
    let split = |text: &str| -> Vec<String> {
        let items = text.split(',').map(|item| item.trim().to_owned());
        items.filter(|item| !item.is_empty()).collect()
    };
    let (mut list, items) = (split(list), split(items));
    list.retain(|item| !items.contains(item));
    if adds {
        list.extend(items);
    }
    list.join(",")
}

impl Kafka {
    pub(super) fn describe_configs(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let resources = body.list(|body| {
            let resource = (body.i8()?, body.string()?, body.nullable_list(Reader::string)?);
            body.tags().map(|()| resource)
        })?;
        let with_synonyms = body.boolean()?;
        let with_words = version >= 3 && body.boolean()?;
        out.i32(0);
        out.list(resources, |out, (kind, name, keys)| {
            let found = self.config_of(kind, &name);
            let (code, why) = match &found {
                Ok(_) => (errors::NONE, None),
                Err((code, why)) => (*code, Some(why.clone())),
            };
            let mut settings = found.unwrap_or_default();
            settings.retain(|it| keys.as_ref().is_none_or(|keys| keys.contains(&it.name)));
            out.i16(code);
            out.nullable_string(why.as_deref());
            out.i8(kind);
            out.string(&name);
            out.list(settings, |out, setting| {
                out.string(&setting.name);
                out.nullable_string(Some(&setting.value));
                out.boolean(kind == BROKER);
                out.i8(source(&setting));
                out.boolean(false);
                // Every value that it has somewhere, the one that counts first.
                let own = setting.is_set.then_some((setting.value.as_str(), SET));
                let values = own.into_iter().chain([(setting.default_value, DEFAULT)]);
                let values: Vec<_> = values.filter(|_| with_synonyms).collect();
                out.list(values, |out, (value, source)| {
                    out.string(&setting.name);
                    out.nullable_string(Some(value));
                    out.i8(source);
                    out.tags();
                });
                if version >= 3 {
                    out.i8(number_of(setting.kind));
                    let words = with_words && !setting.description.is_empty();
                    out.nullable_string(words.then_some(setting.description));
                }
                out.tags();
            });
            out.tags();
        });
        Ok(())
    }

    fn config_of(&self, kind: i8, name: &str) -> Result<Vec<Setting>, Refusal> {
        let resource = if kind == TOPIC { Resource::Topic(name) } else { Resource::Cluster };
        if let Err(error) = self.may(Operation::DESCRIBE_CONFIGS, Right::See, resource) {
            let code = self.code_unless(Operation::DESCRIBE_CONFIGS, Right::See, resource);
            return Err((code, error.to_string()));
        }
        match kind {
            TOPIC => {
                let topic = self.service.known_topic(name);
                let topic = topic.map_err(|error| (errors::of(&error), error.to_string()))?;
                Ok(topic_config::settings(&topic.config))
            }
            // What holds for all brokers that say nothing else: nothing is set there.
            BROKER if name.is_empty() => Ok(Vec::new()),
            BROKER => {
                let view = self.service.node.shared_view();
                let is_known = name.parse().is_ok_and(|node| view.nodes.contains_key(&node));
                if !is_known {
                    return Err((errors::INVALID_REQUEST, format!("there is no broker '{name}'")));
                }
                let setting = |&(name, value, kind): &(&str, &'static str, ValueKind)| Setting {
                    name: name.to_owned(),
                    value: value.to_owned(),
                    default_value: value,
                    is_set: false,
                    kind,
                    description: "",
                };
                Ok(BROKER_CONFIG.iter().map(setting).collect())
            }
            _ => Err((
                errors::INVALID_REQUEST,
                "only topics and brokers have a configuration here".into(),
            )),
        }
    }

    pub(super) async fn alter_configs(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let changes = body.list(|body| {
            let (kind, name) = (body.i8()?, body.string()?);
            let pairs = body.list(|body| {
                let pair = (body.string()?, body.nullable_string()?);
                body.tags().map(|()| pair)
            })?;
            body.tags()?;
            let set: BTreeMap<String, String> =
                pairs.into_iter().filter_map(|(key, value)| Some((key, value?))).into_map();
            // What is not named goes back to its default.
            let topic = self.service.known_topic(&name).ok();
            let known = topic.iter().flat_map(|topic| topic.config.keys());
            let unset = known.filter(|key| !set.contains_key(*key)).cloned().collect();
            Ok(Change { kind, name, set, unset, ..Change::default() })
        })?;
        self.change(changes, body, out).await
    }

    pub(super) async fn incremental_alter_configs(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let changes = body.list(|body| {
            let (kind, name) = (body.i8()?, body.string()?);
            let mut change = Change { kind, name, ..Change::default() };
            let mut seen = BTreeSet::new();
            body.list(|body| {
                let (key, operation, value) = (body.string()?, body.i8()?, body.nullable_string()?);
                if !seen.insert(key.clone()) {
                    change.refusal = Some((errors::INVALID_REQUEST, "a key is named twice"));
                }
                match (operation, value) {
                    (0, Some(value)) => _ = change.set.insert(key, value),
                    (1, _) => change.unset.push(key),
                    (2 | 3, Some(items)) => change.items.push((key, operation == 2, items)),
                    _ => {
                        let why = "a key has no value, or a change is none that is known";
                        change.refusal = Some((errors::INVALID_REQUEST, why));
                    }
                }
                body.tags()
            })?;
            body.tags().map(|()| change)
        })?;
        self.change(changes, body, out).await
    }

    async fn change(
        &self,
        changes: Vec<Change>,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let is_dry = body.boolean()?;
        let mut outcomes = Vec::with_capacity(changes.len());
        for change in changes {
            let (kind, name) = (change.kind, change.name.clone());
            let (code, why) = match self.change_one(change, is_dry).await {
                Ok(()) => (errors::NONE, None),
                Err((code, why)) => (code, Some(why)),
            };
            outcomes.push((kind, name, code, why));
        }
        out.i32(0);
        out.list(outcomes, |out, (kind, name, code, why)| {
            out.i16(code);
            out.nullable_string(why.as_deref());
            out.i8(kind);
            out.string(&name);
            out.tags();
        });
        Ok(())
    }

    async fn change_one(&self, change: Change, is_dry: bool) -> Result<(), Refusal> {
        let refused = |error: &CallError| (errors::of_call(error), error.to_string());
        if let Some((code, why)) = change.refusal {
            return Err((code, why.to_owned()));
        }
        if change.kind != TOPIC {
            let why =
                "brokers are configured by their own files and flags here, topics by this call";
            return Err((errors::INVALID_REQUEST, why.to_owned()));
        }
        self.may(Operation::ALTER_CONFIGS, Right::Admin, Resource::Topic(&change.name))
            .map_err(|error| refused(&error.into()))?;
        let Change { name, mut set, unset, items, .. } = change;
        let topic = self.service.known_topic(&name);
        let topic = topic.map_err(|error| refused(&error.into()))?;
        for (key, adds, items) in items {
            let value = with_items(&topic, &key, adds, &items)?;
            set.insert(key, value);
        }
        let mut request = v1::TopicServiceUpdateRequest { name, set, unset, partitions: 0 };
        match is_dry {
            true => {
                let checked = self.service.check_update(&mut request);
                checked.map(drop).map_err(|error| refused(&error.into()))
            }
            false => {
                let updated = self.service.update_topic(&self.caller, request).await;
                updated.map(drop).map_err(|error| refused(&error))
            }
        }
    }
}

/// The value of a list once items have come or gone.
fn with_items(topic: &TopicView, key: &str, adds: bool, items: &str) -> Result<String, Refusal> {
    let settings = topic_config::settings(&topic.config);
    let known = settings.iter().find(|it| it.name == key && it.kind == ValueKind::List);
    let known = known.ok_or_else(|| {
        (errors::INVALID_CONFIG, format!("'{key}' holds no list to add to or to take from"))
    })?;
    Ok(changed_list(&known.value, adds, items))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_gain_and_lose_items() {
        assert_eq!(changed_list("compact", true, "delete"), "compact,delete");
        assert_eq!(changed_list("compact, delete", true, "delete"), "compact,delete");
        assert_eq!(changed_list("compact,delete", false, "delete,other"), "compact");
        assert_eq!(changed_list("", true, "0:1,1:2"), "0:1,1:2");
    }
}
