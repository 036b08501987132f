//! Records the file and the lines that declare each resource, for errors.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use highwater_client::{Acl, AdminError, Refusal, SendError};

use super::yaml::Node;
use super::{Manifest, SCHEMA_REGISTRY};
use crate::failure::Failure;

/// Where a resource is declared.
#[derive(Debug)]
pub(super) struct Origin {
    pub(super) path: PathBuf,
    pub(super) line: usize,
    /// The resource's name in errors: `topic 'orders'`.
    pub(super) label: String,
    /// The lines of its fields, its settings, and the items of its lists (`versions[0]`).
    key_lines: BTreeMap<String, usize>,
}

impl Origin {
    fn new(path: &Path, line: usize, label: String, entry: &Node) -> Self {
        let mut key_lines = BTreeMap::new();
        for (field, value) in entry.entries() {
            let settings = value.entries().iter();
            key_lines.extend(settings.map(|(key, _)| (key.text().to_owned(), key.line)));
            let items = value.items().iter().enumerate();
            key_lines.extend(items.map(|(at, it)| (format!("{}[{at}]", field.text()), it.line)));
            key_lines.insert(field.text().to_owned(), field.line);
        }
        Self { path: path.to_owned(), line, label, key_lines }
    }

    /// Returns the line of the last key in `field`, which may be written as in the broker's errors:
    /// `replication_factor` or `config 'retention.ms'`. The default is the resource's line.
    fn line_of(&self, field: &str) -> usize {
        let find = |key: &str| {
            self.key_lines.get(key).or_else(|| self.key_lines.get(&key.replace('_', "-")))
        };
        field.rsplit([' ', '\'']).find_map(find).copied().unwrap_or(self.line)
    }
}

/// Returns the resources that a valid document declares, each with its name in a plan.
pub(super) fn resources(path: &Path, document: &Node) -> Vec<(String, Origin)> {
    let mut all = Vec::new();
    let mut add = |what: String, label: String, key: &Node, entry: &Node| {
        all.push((what, Origin::new(path, key.line, label, entry)));
    };
    for (section, content) in document.entries().iter().filter(|(_, content)| !content.is_null()) {
        let kind = match section.text() {
            "mirrors" => "mirror",
            "topics" => "topic",
            "queues" => "queue",
            "share-groups" => "share group",
            "schedules" => "schedule",
            "subjects" => "subject",
            "users" => "user",
            "client-quotas" => "client",
            name @ ("auth" | "balancing" | "schema-registry") => {
                let what = match name {
                    "auth" => "authorization",
                    "schema-registry" => SCHEMA_REGISTRY,
                    name => name,
                };
                add(what.to_owned(), format!("'{name}'"), section, content);
                continue;
            }
            _ => continue,
        };
        for (key, entry) in content.entries() {
            let name = key.text();
            add(format!("{kind} {name}"), format!("{kind} '{name}'"), key, entry);
            for (key, quota) in entry.get("client-quotas").into_iter().flat_map(Node::entries) {
                let id = key.text();
                let label = format!("client '{id}' of user '{name}'");
                add(format!("client {id} of user {name}"), label, key, quota);
            }
        }
    }
    all
}

/// Returns the origin of each entry of a valid document's `acls`.
pub(super) fn rules(path: &Path, document: &Node) -> Vec<Origin> {
    let rules = document.get("acls").into_iter().flat_map(Node::items).enumerate();
    rules.map(|(at, rule)| Origin::new(path, rule.line, format!("acls[{at}]"), rule)).collect()
}

/// An error that may name the field that the broker rejected.
pub(crate) trait Rejection: Into<Failure> {
    fn details(&self) -> Option<&Refusal>;
}

impl Rejection for AdminError {
    fn details(&self) -> Option<&Refusal> {
        self.refusal()
    }
}

impl Rejection for SendError {
    fn details(&self) -> Option<&Refusal> {
        self.refusal()
    }
}

impl Manifest {
    /// Returns where a resource's `key` is declared: `shop.yaml: line 3: `. `what` is the
    /// resource's name in a plan.
    pub(crate) fn origin(&self, what: &str, key: &str) -> String {
        let place = |it: &Origin| format!("{}: line {}: ", it.path.display(), it.line_of(key));
        self.origins.get(what).map(place).unwrap_or_default()
    }

    /// Returns the start of an error about a resource: `shop.yaml: line 2: planning topic 'orders'`.
    pub(crate) fn context(&self, what: &str) -> String {
        self.key_context(what, "")
    }

    /// Returns the start of an error about one of a resource's keys.
    pub(crate) fn key_context(&self, what: &str, key: &str) -> String {
        let label = self.origins.get(what).map_or(what, |origin| origin.label.as_str());
        format!("{}planning {label}", self.origin(what, key))
    }

    /// Returns the start of an error about a rule, if `acls` declares it.
    pub(crate) fn rule_context(&self, rule: &Acl) -> Option<String> {
        let (_, origin) = self.acls.iter().zip(&self.rule_origins).find(|(it, _)| it.0 == *rule)?;
        Some(format!("{}: line {}: planning {}", origin.path.display(), origin.line, origin.label))
    }

    /// Converts the broker's rejection of a resource, and adds the line of the rejected key.
    pub(crate) fn rejection(&self, what: &str, error: impl Rejection) -> Failure {
        let field = error.details().and_then(|details| details.metadata.get("field"));
        let context = self.key_context(what, field.map_or("", String::as_str));
        Failure::context(error.into(), &context)
    }
}
