//! The steps that make a cluster match a manifest, and their text form.
//!
//! This module does no I/O: `commands::apply` reads the cluster's state and executes the steps.

mod access;

use std::collections::BTreeMap;
use std::path::PathBuf;

use highwater_client::{Acl, Deletion, NewTopic, Quota, Right, TopicListing};
use serde::Serialize;

pub(crate) use self::access::AccessState;
use crate::deletion::Loss;
use crate::manifest::AuthSetting;
use crate::output::{human_bytes, human_setting, or_dash};
use crate::shell::printable;

/// The kind of a step, printed as `+`, `~` or `-`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Change {
    Add,
    Alter,
    Remove,
}

/// One change to the cluster.
#[derive(Debug, Serialize)]
pub(crate) struct Step {
    pub(crate) change: Change,
    /// The affected resource, such as `topic orders`.
    pub(crate) what: String,
    /// A description of the change, such as `partitions: 3 -> 6`.
    pub(crate) how: String,
    /// Present if the step deletes a topic or lowers one of its limits.
    #[serde(flatten)]
    pub(crate) loss: Option<Loss>,
    #[serde(skip)]
    pub(crate) act: Action,
}

/// The request that executes a step.
#[derive(Debug)]
pub(crate) enum Action {
    CreateTopic(NewTopic),
    AlterTopic {
        name: String,
        set: BTreeMap<String, String>,
        unset: Vec<String>,
        partitions: u32,
    },
    DeleteTopic(String),
    AddUser {
        name: String,
        password_file: Option<PathBuf>,
        may: Vec<Right>,
    },
    SetPassword {
        name: String,
        file: PathBuf,
    },
    /// Removes the user with all its rules, and adds the `kept` ones back.
    RemoveUser {
        name: String,
        kept: Vec<Acl>,
        drops_denials: bool,
    },
    Grant(String, Right),
    Withdraw(String, Right),
    CreateAcls(Vec<Acl>),
    DeleteAcls(Vec<Acl>),
    SetQuota(Quota),
    SetAuth {
        from: AuthSetting,
        to: AuthSetting,
    },
    /// A removal that is not safe on a broker without the ACL service.
    Unsupported,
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
    fn new(change: Change, what: String, how: String, act: Action) -> Self {
        Self { change, what, how, loss: None, act }
    }

    /// Returns the step that creates the planned topic.
    pub(crate) fn create_topic(planned: TopicListing) -> Self {
        let mut how = vec![
            counted(planned.partitions, "partition"),
            counted(planned.replication_factor, "replica"),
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
            replication_factor: planned.replication_factor,
            config: planned.config,
        };
        Self::new(
            Change::Add,
            format!("topic {}", new.name),
            how.join(", "),
            Action::CreateTopic(new),
        )
    }

    /// Returns the step that changes a topic from `now` to `planned`, or `None` if they are equal.
    pub(crate) fn alter_topic(
        now: &TopicListing,
        planned: &TopicListing,
        deletion: Option<&Deletion>,
    ) -> Option<Self> {
        let format_value = |key: &str, listing: &TopicListing| {
            let value = listing.config.get(key);
            value.map_or_else(|| "the default".to_owned(), |value| human_setting(key, value))
        };
        let (mut set, mut unset, mut how) = (BTreeMap::new(), Vec::new(), Vec::new());
        let mut partitions = 0;
        if now.partitions != planned.partitions {
            partitions = planned.partitions;
            how.push(format!("partitions: {} -> {partitions}", now.partitions));
        }
        let keys = now.config.keys().chain(planned.config.keys());
        for key in keys.collect::<std::collections::BTreeSet<_>>() {
            match planned.config.get(key) {
                value if value == now.config.get(key) => continue,
                Some(value) => _ = set.insert(key.clone(), value.clone()),
                None => unset.push(key.clone()),
            }
            how.push(format!(
                "{key}: {} -> {}",
                format_value(key, now),
                format_value(key, planned)
            ));
        }
        let name = now.name.clone();
        let what = format!("topic {name}");
        if how.is_empty() {
            return None;
        }
        let mut how = how.join(", ");
        let loss = Loss::of(deletion, set.keys().chain(&unset));
        if let Some(loss) = &loss {
            how += &format!("; {}", loss.summary);
        }
        let act = Action::AlterTopic { name, set, unset, partitions };
        Some(Self { loss, ..Self::new(Change::Alter, what, how, act) })
    }

    /// Returns the step that deletes a topic, noting its record count and the groups that read it.
    pub(crate) fn delete_topic(name: String, records: i64, groups: &[String]) -> Self {
        let mut how = format!("{records} records");
        if !groups.is_empty() {
            how += &format!(", read by {}", groups.join(", "));
        }
        let loss = Some(Loss {
            records_deleted: u64::try_from(records).ok(),
            summary: format!("deletes all {records} records"),
            is_destructive: true,
        });
        Self {
            loss,
            ..Self::new(Change::Remove, format!("topic {name}"), how, Action::DeleteTopic(name))
        }
    }

    /// Returns the rules that the step adds or removes through the ACL service.
    pub(crate) fn acls(&self) -> &[Acl] {
        match &self.act {
            Action::CreateAcls(acls) | Action::DeleteAcls(acls) => acls,
            _ => &[],
        }
    }

    pub(crate) fn phase(&self) -> Phase {
        match &self.act {
            Action::CreateAcls(acls) if acls.iter().any(|acl| acl.is_deny) => Phase::AddDenials,
            Action::DeleteAcls(acls) if acls.iter().any(|acl| acl.is_deny) => Phase::RemoveDenials,
            Action::RemoveUser { drops_denials: true, .. } => Phase::RemoveDenials,
            Action::SetAuth { .. } => Phase::SetAuth,
            _ if self.change == Change::Remove => Phase::Remove,
            _ => Phase::AddAndAlter,
        }
    }

    /// Returns the step that sets a user's quota to `wanted`, or `None` if it is unchanged.
    pub(crate) fn quota(now: Option<&Quota>, wanted: Quota) -> Option<Self> {
        let limits = |it: &Quota| {
            let bytes = |it: Option<u64>| or_dash(it.map(human_bytes));
            let (publish, consume) = (it.publish_bytes_per_s, it.consume_bytes_per_s);
            [bytes(publish), bytes(consume), or_dash(it.requests_per_s), or_dash(it.connections)]
        };
        let none = Quota::new(wanted.user.clone());
        let (before, after) = (limits(now.unwrap_or(&none)), limits(&wanted));
        let names = ["publish rate", "consume rate", "request rate", "connections"];
        let changes =
            names.iter().zip(before.iter().zip(&after)).filter(|(_, (old, new))| old != new);
        let how: Vec<String> =
            changes.map(|(name, (old, new))| format!("{name}: {old} -> {new}")).collect();
        let what = format!("user {}", printable(&wanted.user));
        let is_same = now.unwrap_or(&none) == &wanted;
        (!is_same).then(|| Self::new(Change::Alter, what, how.join(", "), Action::SetQuota(wanted)))
    }

    /// Formats the step as one line, padding the resource name to `width` characters.
    pub(crate) fn line(&self, width: usize) -> String {
        let sign = match self.change {
            Change::Add => '+',
            Change::Alter => '~',
            Change::Remove => '-',
        };
        format!("{sign} {:width$}  {}", self.what, self.how)
    }
}

fn counted(count: u32, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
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
                config: new.config,
            }
        };
        let now = listing(3, &[("retention.ms", "604800000"), ("segment.ms", "1000")]);
        let planned = listing(6, &[("retention.ms", "2592000000"), ("max.message.bytes", "9")]);
        assert!(Step::alter_topic(&now, &now, None).is_none());
        let step = Step::alter_topic(&now, &planned, Some(&Deletion::default())).unwrap();
        insta::assert_snapshot!(step.line(15), @"~ topic orders     partitions: 3 -> 6, max.message.bytes: the default -> 9 (9 B), retention.ms: 604800000 (7d) -> 2592000000 (30d), segment.ms: 1000 (1s) -> the default");
        let Action::AlterTopic { set, unset, partitions, .. } = step.act else { panic!() };
        assert_eq!((set.len(), unset, partitions), (2, vec!["segment.ms".to_owned()], 6));
    }
}
