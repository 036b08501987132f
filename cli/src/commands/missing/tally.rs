//! Aggregates the denials in audit records.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::shell::printable;
use highwater_client::{Acl, AclCheck, AclOperation, AclResourceType};
use serde::{Deserialize, Serialize};

use crate::acl::principal_of;

/// The maximum number of distinct entries in each list.
const ENTRIES_MAX: usize = 100_000;

/// The fields of an audit record that the tally uses.
#[derive(Debug, Deserialize)]
struct Record {
    time_ms: i64,
    user: String,
    /// The groups in the user's token.
    #[serde(default)]
    groups: Vec<String>,
    /// The kind of credentials that the client presented, such as `key`, `none` or `wrong`.
    proof: String,
    /// The client's IP address.
    from: String,
    operation: String,
    /// The resource, such as `topic 'orders'`. For `OVERFLOW`, the category of the dropped events.
    on: String,
    allowed: bool,
    #[serde(default)]
    filtered: bool,
    /// The number of identical events that the record represents.
    times: u64,
}

/// The number of occurrences of an event, and the time of the last one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Occurrences {
    pub(super) count: u64,
    pub(super) last_ms: i64,
}

impl Occurrences {
    pub(super) fn merge(&mut self, other: Self) {
        self.count = self.count.saturating_add(other.count);
        self.last_ms = self.last_ms.max(other.last_ms);
    }
}

/// A client without valid credentials.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct UnauthenticatedClient {
    pub(super) address: String,
    /// `none` or `wrong`.
    pub(super) credentials: String,
    /// The user name in the rejected credentials.
    pub(super) user: Option<String>,
}

/// The denials since a point in time.
#[derive(Debug, Default)]
pub(super) struct Tally {
    since_ms: Option<i64>,
    pub(super) denied: BTreeMap<AclCheck, Occurrences>,
    /// Resources that list responses would omit.
    pub(super) filtered: BTreeMap<AclCheck, Occurrences>,
    /// Requests without valid credentials, by client and by kind: true for logins, false for denied
    /// operations.
    unauthenticated: BTreeMap<(UnauthenticatedClient, bool), Occurrences>,
    /// Events that brokers dropped, by category.
    dropped: BTreeMap<String, Occurrences>,
    unreadable: u64,
    over_limit: u64,
}

impl Tally {
    pub(super) fn new(since_ms: Option<i64>) -> Self {
        Self { since_ms, ..Self::default() }
    }

    /// Adds the value of an audit record.
    pub(super) fn add(&mut self, json: &[u8]) {
        let Ok(record) = serde_json::from_slice::<Record>(json) else {
            self.unreadable += 1;
            return;
        };
        if record.allowed || self.since_ms.is_some_and(|since_ms| record.time_ms < since_ms) {
            return;
        }
        let occurrences = Occurrences { count: record.times, last_ms: record.time_ms };
        let is_counted = match (record.operation.as_str(), record.proof.as_str()) {
            ("OVERFLOW", _) => {
                record.on == "administration" || count(&mut self.dropped, record.on, occurrences)
            }
            (_, "none" | "wrong") => {
                let user =
                    Some(record.user).filter(|name| record.proof == "wrong" && !name.is_empty());
                let client =
                    UnauthenticatedClient { address: record.from, credentials: record.proof, user };
                count(&mut self.unauthenticated, (client, record.operation == "LOGIN"), occurrences)
            }
            _ => {
                let Some(check) = record.check() else {
                    self.unreadable += 1;
                    return;
                };
                let list = if record.filtered { &mut self.filtered } else { &mut self.denied };
                count(list, check, occurrences)
            }
        };
        self.over_limit += u64::from(!is_counted);
    }

    /// Returns the checks to evaluate against the current rules.
    pub(super) fn checks(&self) -> BTreeSet<AclCheck> {
        self.denied.keys().chain(self.filtered.keys()).cloned().collect()
    }

    /// Returns the clients without valid credentials. One request can be recorded both as a login
    /// and as a denied operation, so the larger of the two counts is used.
    pub(super) fn unauthenticated(&self) -> BTreeMap<UnauthenticatedClient, Occurrences> {
        let mut clients: BTreeMap<UnauthenticatedClient, Occurrences> = BTreeMap::new();
        for ((client, _), occurrences) in &self.unauthenticated {
            let total = clients.entry(client.clone()).or_default();
            total.count = total.count.max(occurrences.count);
            total.last_ms = total.last_ms.max(occurrences.last_ms);
        }
        clients
    }

    /// Returns the reasons why denials may be missing.
    pub(super) fn gaps(&self) -> Vec<String> {
        let dropped = self.dropped.iter().map(|(category, Occurrences { count, .. })| {
            format!(
                "brokers dropped {count} audit events over their limit ({})",
                printable(category)
            )
        });
        let mut gaps: Vec<String> = dropped.collect();
        if self.unreadable > 0 {
            let count = self.unreadable;
            gaps.push(format!("{count} audit records have an unknown format or a truncated name"));
        }
        if self.over_limit > 0 {
            gaps.push(format!("more than {ENTRIES_MAX} distinct entries; narrow it with --since"));
        }
        gaps
    }
}

impl Record {
    fn check(&self) -> Option<AclCheck> {
        let name = |prefix: &str| self.on.strip_circumfix(prefix, '\'');
        let (resource_type, name) = match self.on.as_str() {
            "the cluster" => (AclResourceType::Cluster, Acl::CLUSTER_NAME),
            on if on.starts_with("topic") => (AclResourceType::Topic, name("topic '")?),
            on if on.starts_with("queue") => (AclResourceType::Queue, name("queue '")?),
            on if on.starts_with("subject") => (AclResourceType::Subject, name("subject '")?),
            on if on.starts_with("transaction") => {
                (AclResourceType::TransactionalId, name("transaction '")?)
            }
            _ => (AclResourceType::Group, name("group '")?),
        };
        let operation =
            self.operation.parse().ok().filter(|operation| *operation != AclOperation::All)?;
        let mut check = AclCheck::new(principal_of(&self.user), operation, resource_type, name);
        check.groups.clone_from(&self.groups);
        Some(if self.from.is_empty() { check } else { check.host(&self.from) })
    }
}

/// Adds `occurrences` to the entry for `key`. Returns false if `key` is new and the list is full.
fn count<K: Ord>(list: &mut BTreeMap<K, Occurrences>, key: K, occurrences: Occurrences) -> bool {
    let fits = list.len() < ENTRIES_MAX || list.contains_key(&key);
    if fits {
        list.entry(key).or_default().merge(occurrences);
    }
    fits
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn record(time_ms: i64, operation: &str, on: &str, times: u64) -> Vec<u8> {
        let record = json!({
            "time_ms": time_ms, "node": 1, "user": "shop", "proof": "key", "from": "::1",
            "call": "kafka", "operation": operation, "on": on, "allowed": false, "times": times,
        });
        record.to_string().into_bytes()
    }

    #[test]
    fn records_are_summed_from_the_given_time() {
        let mut tally = Tally::new(Some(10));
        for (time_ms, times) in [(9, 100), (30, 1), (20, 4)] {
            tally.add(&record(time_ms, "DESCRIBE_CONFIGS", "group 'it's'", times));
        }
        let (operation, group) = (AclOperation::DescribeConfigs, AclResourceType::Group);
        let check = AclCheck::new("User:shop", operation, group, "it's").host("::1");
        assert_eq!(tally.denied, [(check, Occurrences { count: 5, last_ms: 30 })].into());
        assert_eq!(tally.gaps(), [""; 0]);
    }

    #[test]
    fn a_transaction_is_checked_as_a_transactional_id() {
        let mut tally = Tally::new(None);
        tally.add(&record(1, "WRITE", "transaction 'billing-1'", 1));
        let (operation, id) = (AclOperation::Write, AclResourceType::TransactionalId);
        let check = AclCheck::new("User:shop", operation, id, "billing-1").host("::1");
        assert_eq!(tally.checks(), [check].into());
    }

    #[test]
    fn dropped_and_unreadable_records_are_reported() {
        let mut tally = Tally::new(None);
        tally.add(&record(1, "OVERFLOW", "denials", 7));
        tally.add(&record(1, "READ", "topic 'cut off", 1));
        tally.add(b"{");
        let gaps = tally.gaps();
        assert!(
            gaps[0].contains("dropped 7") && gaps[1].starts_with("2 audit records"),
            "{gaps:?}"
        );
    }
}
