//! The steps that make a cluster match a manifest, and their text form.
//!
//! This module does no I/O: `commands::apply` reads the cluster's state and executes the steps.

mod access;
mod mirrors;
mod queues;
mod schedules;
mod side_effects;
mod subjects;

use std::collections::BTreeMap;
use std::fmt;

use highwater_client::inspection::LossPreview;
use highwater_client::queue::{NewQueue, WaitingMessages};
use highwater_client::schema::SettingsChange;
use highwater_client::shell::printable;
use highwater_client::{
    Acl, Deletion, NewSchedule, NewTopic, Quota, Right, Schedule, TopicListing, escape,
};
use serde::Serialize;

pub(crate) use self::access::AccessState;
pub(crate) use self::schedules::EventChange;
pub(crate) use self::side_effects::SideEffect;
pub(crate) use self::subjects::Registration;
use crate::args::BalanceMode;
use crate::deletion::Loss;
use crate::manifest::AuthSetting;
use crate::output::{human_bytes, human_setting, or_dash};

/// The kind of a step, printed as `+`, `~` or `-`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Change {
    Add,
    Alter,
    Remove,
}

/// A password that was read while planning, so that a step needs no file.
#[derive(Clone)]
pub(crate) struct Password(pub(crate) String);

impl Password {
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Password(..)")
    }
}

/// One change to the cluster.
#[derive(Debug, Serialize)]
pub(crate) struct Step {
    pub(crate) change: Change,
    /// The affected resource, such as `topic orders`.
    pub(crate) what: String,
    /// A description of the change, such as `partitions: 3 -> 6`.
    pub(crate) how: String,
    /// Present if the step deletes a topic, lowers one of its limits, or discards messages.
    #[serde(flatten)]
    pub(crate) loss: Option<Loss>,
    /// Present if the step can cost consumers or schedules something.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) preview: Option<LossPreview>,
    /// What the broker changes besides.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) side_effects: Vec<SideEffect>,
    #[serde(skip)]
    pub(crate) action: Action,
}

/// The request that executes a step. It holds all of its data, so the plan is what runs.
#[derive(Debug)]
pub(crate) enum Action {
    CreateTopic(NewTopic),
    AlterTopic {
        name: String,
        set: BTreeMap<String, String>,
        unset: Vec<String>,
        partitions: u32,
    },
    SetReplicationFactor {
        name: String,
        factor: u32,
    },
    DeleteTopic(String),
    CreateMirror {
        name: String,
        patterns: Vec<String>,
    },
    AlterMirror {
        name: String,
        patterns: Vec<String>,
    },
    DeleteMirror(String),
    CreateQueue(NewQueue),
    AlterQueue {
        name: String,
        set: BTreeMap<String, String>,
        unset: Vec<String>,
        /// What a new filter does to the waiting messages, if the cluster offers a choice.
        waiting: Option<WaitingMessages>,
    },
    DeleteQueue(String),
    ConfigureShareGroup {
        name: String,
        set: BTreeMap<String, String>,
        unset: Vec<String>,
    },
    DeclareSchedule {
        topic: String,
        new: Box<NewSchedule>,
    },
    CancelSchedule(Box<Schedule>),
    RegisterSchema(Box<Registration>),
    /// Changes the settings of a subject or of the whole registry.
    SetSchemaSettings(Option<String>, SettingsChange),
    DeleteSubject(String),
    AddUser {
        name: String,
        password: Option<Password>,
        may: Vec<Right>,
    },
    SetPassword {
        name: String,
        password: Password,
    },
    /// Removes the user with all its rules, and adds the `kept` ones back.
    RemoveUser {
        name: String,
        kept: Vec<Acl>,
        drops_denials: bool,
    },
    Grant(String, Right),
    CreateAcls(Vec<Acl>),
    DeleteAcls(Vec<Acl>),
    SetQuota(Quota),
    SetBalancing(BalanceMode),
    SetAuth {
        from: AuthSetting,
        to: AuthSetting,
    },
}

/// The order of steps. Deny rules are added first and removed last, so an interrupted run never
/// leaves a grant without the deny rules that limit it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    AddDenials,
    AddAndAlter,
    Remove,
    RemoveDenials,
    /// Runs last, because turning authorization on locks out a caller without credentials.
    SetAuth,
}

impl Step {
    fn new(change: Change, what: String, how: String, action: Action) -> Self {
        Self { change, what, how, loss: None, preview: None, side_effects: Vec::new(), action }
    }

    /// Returns the step that turns balancing on or off, if its mode differs.
    pub(crate) fn balancing(current: BalanceMode, desired: BalanceMode) -> Option<Self> {
        let (what, how) = ("balancing".to_owned(), format!("{current} -> {desired}"));
        (current != desired)
            .then(|| Self::new(Change::Alter, what, how, Action::SetBalancing(desired)))
    }

    /// Returns the step that creates the planned topic. A `replication_factor` of 0 follows the default.
    pub(crate) fn create_topic(planned: TopicListing, replication_factor: u32) -> Self {
        let mut how = vec![
            pluralize(planned.partitions, "partition"),
            pluralize(planned.replication_factor, "replica"),
        ];
        how.extend(
            planned
                .config
                .iter()
                .map(|(key, value)| format!("{key}: {}", human_setting(key, value))),
        );
        let new = NewTopic {
            name: planned.name,
            partitions: planned.partitions,
            replication_factor,
            config: planned.config,
        };
        Self::new(
            Change::Add,
            format!("topic {}", new.name),
            how.join(", "),
            Action::CreateTopic(new),
        )
    }

    /// Returns the step that changes a topic from `current` to `planned`, or `None` if they are
    /// equal.
    pub(crate) fn alter_topic(
        current: &TopicListing,
        planned: &TopicListing,
        deletion: Option<&Deletion>,
    ) -> Option<Self> {
        let format_value = |key: &str, listing: &TopicListing| {
            let value = listing.config.get(key);
            value.map_or_else(|| "the default".to_owned(), |value| human_setting(key, value))
        };
        let (mut set, mut unset, mut how) = (BTreeMap::new(), Vec::new(), Vec::new());
        let mut partitions = 0;
        if current.partitions != planned.partitions {
            partitions = planned.partitions;
            how.push(format!("partitions: {} -> {partitions}", current.partitions));
        }
        let keys = current.config.keys().chain(planned.config.keys());
        for key in keys.collect::<std::collections::BTreeSet<_>>() {
            match planned.config.get(key) {
                value if value == current.config.get(key) => continue,
                Some(value) => _ = set.insert(key.clone(), value.clone()),
                None => unset.push(key.clone()),
            }
            how.push(format!(
                "{key}: {} -> {}",
                format_value(key, current),
                format_value(key, planned)
            ));
        }
        let name = current.name.clone();
        let what = format!("topic {name}");
        if how.is_empty() {
            return None;
        }
        let mut how = how.join(", ");
        let loss = Loss::for_change(deletion);
        if let Some(loss) = &loss {
            how += &format!("; {}", loss.summary);
        }
        let action = Action::AlterTopic { name, set, unset, partitions };
        Some(Self { loss, ..Self::new(Change::Alter, what, how, action) })
    }

    /// Returns the step that gives a topic another replication factor.
    pub(crate) fn set_replication_factor(current: &TopicListing, factor: u32) -> Self {
        let name = current.name.clone();
        let origin = if current.follows_default_replicas { " (the default)" } else { "" };
        let how = format!("replicas: {}{origin} -> {factor}", current.replication_factor);
        Self::new(
            Change::Alter,
            format!("topic {name}"),
            how,
            Action::SetReplicationFactor { name, factor },
        )
    }

    /// Returns the step that deletes a topic, noting its record count and its readers.
    pub(crate) fn delete_topic(name: String, records: i64, preview: LossPreview) -> Self {
        let readers = preview
            .losses
            .iter()
            .filter(|it| matches!(&*it.kind, "unconsumed_events" | "unfinished_messages"));
        let readers: Vec<String> =
            readers.map(|it| format!("{} '{}'", it.resource, it.name)).collect();
        let mut how = format!("{records} events");
        if !readers.is_empty() {
            how += &format!(", read by {}", readers.join(", "));
        }
        if let Some(schedules) = preview.losses.iter().find(|it| it.kind == "pending_schedules") {
            how += &format!("; {}", schedules.text);
        }
        let loss = Some(Loss {
            records_deleted: u64::try_from(records).ok(),
            summary: format!("deletes all {records} events"),
            is_destructive: true,
        });
        Self {
            loss,
            preview: Some(preview),
            ..Self::new(Change::Remove, format!("topic {name}"), how, Action::DeleteTopic(name))
        }
    }

    /// Returns the rules that the step adds or removes through the ACL service.
    pub(crate) fn acls(&self) -> &[Acl] {
        match &self.action {
            Action::CreateAcls(acls) | Action::DeleteAcls(acls) => acls,
            _ => &[],
        }
    }

    pub(crate) fn phase(&self) -> Phase {
        match &self.action {
            Action::CreateAcls(acls) if acls.iter().any(|acl| acl.is_deny) => Phase::AddDenials,
            Action::DeleteAcls(acls) if acls.iter().any(|acl| acl.is_deny) => Phase::RemoveDenials,
            Action::RemoveUser { drops_denials: true, .. } => Phase::RemoveDenials,
            Action::SetAuth { .. } => Phase::SetAuth,
            // It must precede a step that sets READONLY mode, which would reject it.
            Action::DeleteSubject(_) => Phase::AddAndAlter,
            _ if self.change == Change::Remove => Phase::Remove,
            _ => Phase::AddAndAlter,
        }
    }

    /// Returns the step that sets a quota to `desired`, or `None` if it is unchanged.
    pub(crate) fn quota(current: Option<&Quota>, desired: Quota) -> Option<Self> {
        let limits = |quota: &Quota| {
            [
                quota.publish_bytes_per_s,
                quota.consume_bytes_per_s,
                quota.requests_per_s,
                quota.connections,
            ]
        };
        let names = [
            ("publish rate", true),
            ("consume rate", true),
            ("request rate", false),
            ("connections", false),
        ];
        let values = current.map(limits).unwrap_or_default().into_iter().zip(limits(&desired));
        let mut how = Vec::new();
        for ((name, is_size), (before, after)) in names.into_iter().zip(values) {
            let rounded = [before, after].map(|limit| or_dash(limit.map(human_bytes)));
            // Rounding must not hide a change.
            let is_rounded = is_size && rounded[0] != rounded[1];
            let [old, new] = if is_rounded { rounded } else { [before, after].map(or_dash) };
            how.extend((before != after).then(|| format!("{name}: {old} -> {new}")));
        }
        let what = quota_subject(&desired);
        (!how.is_empty())
            .then(|| Self::new(Change::Alter, what, how.join(", "), Action::SetQuota(desired)))
    }

    /// Formats the step as one line, padding the resource name to `width` characters.
    pub(crate) fn line(&self, width: usize) -> String {
        line(self.change, &self.what, &self.how, width)
    }

    /// Formats the step followed by `suffix`, and then its side effects, each on an indented line.
    pub(crate) fn lines(&self, width: usize, suffix: &str) -> String {
        let effects = self.side_effects.iter().map(|SideEffect { change, what, how }| {
            format!("  {}\n", line(*change, what, how, 0).trim_end())
        });
        format!("{}{suffix}\n{}", self.line(width), effects.collect::<String>())
    }
}

fn line(change: Change, what: &str, how: &str, width: usize) -> String {
    let sign = match change {
        Change::Add => '+',
        Change::Alter => '~',
        Change::Remove => '-',
    };
    escape::line(&format!("{sign} {what:width$}  {how}")).into_owned()
}

/// Names the user or the client ID that a quota applies to.
pub(crate) fn quota_subject(quota: &Quota) -> String {
    let user = printable(&quota.user);
    match quota.client_id.as_deref().map(printable) {
        None => format!("user {user}"),
        Some(id) if user.is_empty() => format!("client {id}"),
        Some(id) => format!("client {id} of user {user}"),
    }
}

fn pluralize(count: u32, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alter_step_contains_only_the_differences() {
        let listing = |partitions, config: &[(&str, &str)]| {
            let new = NewTopic::new("orders").partitions(partitions);
            let new = config.iter().fold(new, |new, (key, value)| new.config(*key, *value));
            TopicListing {
                name: new.name,
                id: String::new(),
                partitions,
                replication_factor: 1,
                follows_default_replicas: false,
                config: new.config,
            }
        };
        let current = listing(3, &[("retention.ms", "604800000"), ("segment.ms", "1000")]);
        let planned = listing(6, &[("retention.ms", "2592000000"), ("max.message.bytes", "9")]);
        assert!(Step::alter_topic(&current, &current, None).is_none());
        let step = Step::alter_topic(&current, &planned, Some(&Deletion::default())).unwrap();
        insta::assert_snapshot!(step.line(15), @"~ topic orders     partitions: 3 -> 6, max.message.bytes: the default -> 9 (9 B), retention.ms: 604800000 (7d) -> 2592000000 (30d), segment.ms: 1000 (1s) -> the default");
        let Action::AlterTopic { set, unset, partitions, .. } = step.action else { panic!() };
        assert_eq!((set.len(), unset, partitions), (2, vec!["segment.ms".to_owned()], 6));
    }
}
