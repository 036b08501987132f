//! The configuration of consumer groups and share groups, with Kafka's keys (KIP-848, KIP-932).
//!
//! It is stored by name, because clients set it before the group exists. Keys about deliveries
//! become settings of the queues that the group creates.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::feature_level;
use highwater_wire::internal::{DeadLetterUsers, SetGroupConfig};
use highwater_wire::typed::{excerpt, suggestion};

use super::names::check_topic_name;
use super::queue_settings::{OnFailure, QueueSettings};
use crate::access::dead_letters::update_users;
use crate::cluster::topic_config::{Setting, ValueKind};
use crate::error::{Argument, BrokerError};
use crate::internal_topics::is_internal;

/// Number of a consumer's heartbeats per session timeout, unless the interval is set.
const HEARTBEATS_PER_SESSION: u32 = 5;
/// Maximum default interval, which bounds how late a consumer learns of a new assignment.
const CONSUMER_INTERVAL_MAX: Duration = Duration::from_secs(3);

const CONSUMER_INTERVAL: &str = "consumer.heartbeat.interval.ms";
const CONSUMER_TIMEOUT: &str = "consumer.session.timeout.ms";
const COPY_RECORDS: &str = "errors.deadletterqueue.copy.record.enable";
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
const OFFSET_RESET: &str = "share.auto.offset.reset";
const DELIVERY_LIMIT: &str = "share.delivery.count.limit";
const HEARTBEAT_INTERVAL: &str = "share.heartbeat.interval.ms";
const ISOLATION_LEVEL: &str = "share.isolation.level";
const RECORD_LOCKS: &str = "share.partition.max.record.locks";
const LOCK_DURATION: &str = "share.record.lock.duration.ms";
const SESSION_TIMEOUT: &str = "share.session.timeout.ms";

const READ_COMMITTED: &str = "read_committed";
const READ_UNCOMMITTED: &str = "read_uncommitted";
const VALUE_BYTES_MAX: usize = 255;

struct Key {
    name: &'static str,
    default: &'static str,
    kind: Kind,
    description: &'static str,
}

enum Kind {
    Number(RangeInclusive<u32>),
    Boolean,
    OffsetReset,
    Isolation,
    /// A topic's name, or empty.
    Topic,
}

/// Every key, sorted by name.
static KEYS: [Key; 11] = [
    Key {
        name: CONSUMER_INTERVAL,
        default: "3000",
        kind: Kind::Number(100..=60_000),
        description: "Interval between the heartbeats of a member with group.protocol=consumer.",
    },
    Key {
        name: CONSUMER_TIMEOUT,
        default: "45000",
        kind: Kind::Number(500..=1_800_000),
        description: "Time without a heartbeat after which a member with group.protocol=consumer is removed.",
    },
    Key {
        name: COPY_RECORDS,
        default: "true",
        kind: Kind::Boolean,
        description: "Whether a dead letter contains the key, value and headers of its event.",
    },
    Key {
        name: DEAD_LETTER_TOPIC,
        default: "",
        kind: Kind::Topic,
        description: "Topic for rejected events and those without deliveries left; if empty, the former are dropped, and the latter are stuck.",
    },
    Key {
        name: OFFSET_RESET,
        default: "latest",
        kind: Kind::OffsetReset,
        description: "Where the group starts in a topic that it has not read before.",
    },
    Key {
        name: DELIVERY_LIMIT,
        default: "5",
        kind: Kind::Number(1..=i16::MAX as u32),
        description: "How often an event is delivered at most.",
    },
    Key {
        name: HEARTBEAT_INTERVAL,
        default: "5000",
        kind: Kind::Number(100..=60_000),
        description: "Interval between a member's heartbeats.",
    },
    Key {
        name: ISOLATION_LEVEL,
        default: READ_COMMITTED,
        kind: Kind::Isolation,
        description: "Whether events of open and aborted transactions are delivered.",
    },
    Key {
        name: RECORD_LOCKS,
        default: "2000",
        kind: Kind::Number(1..=10_000),
        description: "Most events of a partition that are delivered and not yet acknowledged.",
    },
    Key {
        name: LOCK_DURATION,
        default: "30000",
        kind: Kind::Number(100..=3_600_000),
        description: "How long a member holds an event before it is delivered again.",
    },
    Key {
        name: SESSION_TIMEOUT,
        default: "45000",
        kind: Kind::Number(500..=1_800_000),
        description: "Time without a heartbeat after which a member is removed.",
    },
];

/// Where a share group starts in a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    Earliest,
    Latest,
    /// At the first record that is at most this old.
    ByDuration(Duration),
}

impl OffsetReset {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "earliest" => Some(Self::Earliest),
            "latest" => Some(Self::Latest),
            _ => parse_duration(text.strip_prefix("by_duration:")?).map(Self::ByDuration),
        }
    }
}

/// Parses the ISO 8601 durations that Java accepts, `PnDTnHnMn.nS`, except negative ones.
///
/// Kafka defines this grammar, and the text is stored and validated by the metadata state machine.
/// It therefore cannot follow `highwater_wire::duration`.
fn parse_duration(text: &str) -> Option<Duration> {
    let text = text.to_ascii_uppercase();
    let text = text.strip_prefix('P').filter(|rest| !rest.is_empty() && !rest.ends_with('T'))?;
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let mut total = Duration::ZERO;
    for (mut rest, units) in
        [(date, &[('D', 86_400.0)][..]), (time, &[('H', 3_600.0), ('M', 60.0), ('S', 1.0)])]
    {
        for &(unit, seconds) in units {
            let Some((number, after)) = rest.split_once(unit) else { continue };
            let is_allowed = |byte: u8| byte.is_ascii_digit() || (byte == b'.' && unit == 'S');
            let number = number.parse::<f64>().ok().filter(|_| number.bytes().all(is_allowed))?;
            total = total.checked_add(Duration::try_from_secs_f64(number * seconds).ok()?)?;
            rest = after;
        }
        if !rest.is_empty() {
            return None;
        }
    }
    Some(total)
}

impl Key {
    fn find(name: &str) -> Result<&'static Self, BrokerError> {
        KEYS.iter().find(|key| key.name == name).ok_or_else(|| {
            let names: Vec<&str> = KEYS.iter().map(|key| key.name).collect();
            let (suggestion, names) =
                (suggestion(name, GroupConfig::key_names()), names.join(", "));
            invalid(name, format!("is not a group configuration key{suggestion}; use {names}"))
        })
    }

    fn check(&self, value: &str) -> Result<(), BrokerError> {
        let (is_valid, expected) = match &self.kind {
            Kind::Number(range) => (
                value.parse().is_ok_and(|number| range.contains(&number)),
                format!("a number from {} to {}", range.start(), range.end()),
            ),
            Kind::Boolean => {
                (value.to_ascii_lowercase().parse::<bool>().is_ok(), "true or false".to_owned())
            }
            Kind::OffsetReset => (
                OffsetReset::parse(value).is_some(),
                "earliest, latest, or by_duration: with a duration such as PT1H".to_owned(),
            ),
            Kind::Isolation => (
                [READ_COMMITTED, READ_UNCOMMITTED].contains(&value),
                format!("{READ_COMMITTED} or {READ_UNCOMMITTED}"),
            ),
            Kind::Topic => (
                value.is_empty() || (check_topic_name(value).is_ok() && !is_internal(value)),
                "the name of a topic that is not internal".to_owned(),
            ),
        };
        if is_valid && value.len() <= VALUE_BYTES_MAX {
            return Ok(());
        }
        Err(invalid(self.name, format!("'{}' is not valid; expected {expected}", excerpt(value))))
    }
}

fn invalid(key: &str, why: String) -> BrokerError {
    Argument::TopicConfig.error_for(excerpt(key), why)
}

/// The keys that are set for one group, with valid values. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupConfig {
    pub(crate) values: Arc<BTreeMap<String, String>>,
    /// What the group's new queues inherit with its dead-letter topic.
    pub(crate) dead_letter_users: Arc<DeadLetterUsers>,
}

impl GroupConfig {
    pub fn key_names() -> impl Iterator<Item = &'static str> {
        KEYS.iter().map(|key| key.name)
    }

    /// Validates a change, and returns its result.
    pub fn changed(&self, change: &SetGroupConfig) -> Result<Self, BrokerError> {
        let mut values = BTreeMap::clone(&self.values);
        for name in &change.unset {
            values.remove(Key::find(name)?.name);
        }
        for (name, value) in &change.set {
            Key::find(name)?.check(value.trim())?;
            values.insert(name.clone(), value.trim().to_owned());
        }
        let mut users = DeadLetterUsers::clone(&self.dead_letter_users);
        update_users(&mut users, change.dead_letter_users.as_ref());
        let changed = Self { values: Arc::new(values), dead_letter_users: Arc::new(users) };
        if changed.heartbeat_interval() >= changed.session_timeout() {
            let why = format!("must be greater than {HEARTBEAT_INTERVAL}");
            return Err(invalid(SESSION_TIMEOUT, why));
        }
        // The default timeout depends on the node, so the state machine cannot check against it.
        changed.check_consumer_interval(Duration::MAX)?;
        Ok(changed)
    }

    /// Rejects an interval at which the sessions of KIP-848 members would expire.
    pub fn check_consumer_interval(&self, default_timeout: Duration) -> Result<(), BrokerError> {
        let timeout = self.consumer_timeout(default_timeout);
        if self.millis_if_set(CONSUMER_INTERVAL).is_none_or(|interval| interval < timeout) {
            return Ok(());
        }
        let why = format!("must be less than {CONSUMER_TIMEOUT}, which is {}", timeout.as_millis());
        Err(invalid(CONSUMER_INTERVAL, why))
    }

    /// Returns the keys that are set.
    pub fn overrides(&self) -> BTreeMap<String, String> {
        BTreeMap::clone(&self.values)
    }

    fn value(&self, name: &str) -> &str {
        let default = || KEYS.iter().find(|key| key.name == name).map(|key| key.default);
        self.values.get(name).map(String::as_str).or_else(default).unwrap_or_default()
    }

    /// Like [`Self::value`], with the defaults of a cluster at `level`.
    fn value_at(&self, name: &str, level: u32) -> &str {
        let has_old_default = name == ISOLATION_LEVEL && level < feature_level::SAFE_QUEUES;
        if has_old_default && !self.values.contains_key(name) {
            READ_UNCOMMITTED
        } else {
            self.value(name)
        }
    }

    fn millis(&self, name: &str) -> Duration {
        Duration::from_millis(self.value(name).parse().unwrap_or_default())
    }

    fn millis_if_set(&self, name: &str) -> Option<Duration> {
        self.values.contains_key(name).then(|| self.millis(name))
    }

    /// Returns the session timeout of KIP-848 members, given the node's default.
    pub fn consumer_timeout(&self, default: Duration) -> Duration {
        self.millis_if_set(CONSUMER_TIMEOUT).unwrap_or(default)
    }

    /// Returns the heartbeat interval of a KIP-848 member with this session timeout.
    pub fn consumer_interval(&self, timeout: Duration) -> Duration {
        let default = (timeout / HEARTBEATS_PER_SESSION).min(CONSUMER_INTERVAL_MAX);
        // The node's default timeout may have been lowered since the interval was set.
        self.millis_if_set(CONSUMER_INTERVAL).filter(|it| *it < timeout).unwrap_or(default)
    }

    /// Whether dead letters contain their originals, instead of only naming them.
    pub fn copies_records(&self) -> bool {
        self.value(COPY_RECORDS).eq_ignore_ascii_case("true")
    }

    pub fn heartbeat_interval(&self) -> Duration {
        self.millis(HEARTBEAT_INTERVAL)
    }

    pub fn session_timeout(&self) -> Duration {
        self.millis(SESSION_TIMEOUT)
    }

    pub fn lock(&self) -> Duration {
        self.millis(LOCK_DURATION)
    }

    pub fn dead_letter_topic(&self) -> Option<&str> {
        Some(self.value(DEAD_LETTER_TOPIC)).filter(|topic| !topic.is_empty())
    }

    pub fn offset_reset(&self) -> OffsetReset {
        OffsetReset::parse(self.value(OFFSET_RESET)).unwrap_or(OffsetReset::Latest)
    }

    /// Returns the settings with which a group creates a queue. The metadata group adds the keys that
    /// are set at that moment, so that it misses no concurrent change.
    pub fn default_queue_settings(level: u32) -> BTreeMap<String, String> {
        let mut settings = Self::default().queue_settings_for(Self::key_names(), level);
        settings.insert("backoff".to_owned(), "0s".to_owned());
        settings
    }

    /// Returns the queue settings that follow from these keys.
    pub fn queue_settings_for(
        &self,
        keys: impl Iterator<Item = impl AsRef<str>>,
        level: u32,
    ) -> BTreeMap<String, String> {
        let mut settings = BTreeMap::new();
        let mut set = |name: &str, value: &str| settings.insert(name.to_owned(), value.to_owned());
        for key in keys {
            let value = self.value_at(key.as_ref(), level);
            match key.as_ref() {
                LOCK_DURATION => set("lock", &format!("{}ms", self.lock().as_millis())),
                DELIVERY_LIMIT => set("max_deliveries", value),
                RECORD_LOCKS => set("unacked_max", value),
                ISOLATION_LEVEL if value == READ_COMMITTED => set("isolation", "committed"),
                ISOLATION_LEVEL => set("isolation", "uncommitted"),
                DEAD_LETTER_TOPIC if value.is_empty() && level < feature_level::SAFE_QUEUES => {
                    set("on_failure", "drop")
                }
                DEAD_LETTER_TOPIC if value.is_empty() => set("on_failure", "drop-rejected"),
                DEAD_LETTER_TOPIC => {
                    set("on_failure", "dead-letter");
                    set("dead_letter_topic", value)
                }
                _ => None,
            };
        }
        settings
    }

    /// Returns the changes to a queue of this group that was created below
    /// `feature_level::SAFE_QUEUES`.
    pub(crate) fn safer_settings(&self, queue: &QueueSettings) -> BTreeMap<String, String> {
        let isolation = (!self.values.contains_key(ISOLATION_LEVEL)).then_some(ISOLATION_LEVEL);
        let drops = queue.on_failure == OnFailure::Drop && self.dead_letter_topic().is_none();
        let keys = isolation.into_iter().chain(drops.then_some(DEAD_LETTER_TOPIC));
        self.queue_settings_for(keys, feature_level::SAFE_QUEUES)
    }

    /// Returns every key with its value, as reported to Kafka clients.
    pub fn settings(&self, default_consumer_timeout: Duration, level: u32) -> Vec<Setting> {
        let timeout = self.consumer_timeout(default_consumer_timeout);
        let setting = |key: &Key| Setting {
            name: key.name.to_owned(),
            value: match key.name {
                CONSUMER_INTERVAL => self.consumer_interval(timeout).as_millis().to_string(),
                CONSUMER_TIMEOUT => timeout.as_millis().to_string(),
                COPY_RECORDS => self.copies_records().to_string(),
                name => self.value_at(name, level).to_owned(),
            },
            default: None,
            is_set: self.values.contains_key(key.name),
            kind: match key.kind {
                Kind::Number(_) => ValueKind::Int,
                Kind::Boolean => ValueKind::Boolean,
                Kind::OffsetReset | Kind::Isolation | Kind::Topic => ValueKind::Text,
            },
            description: key.description,
        };
        KEYS.iter().map(setting).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(pairs: &[(&str, &str)]) -> Result<GroupConfig, BrokerError> {
        let set = pairs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
        GroupConfig::default().changed(&SetGroupConfig { set, ..Default::default() })
    }

    #[test]
    fn keys_are_sorted_and_their_defaults_are_valid() {
        assert!(GroupConfig::key_names().is_sorted());
        KEYS.iter().for_each(|key| key.check(key.default).unwrap());
    }

    #[test]
    fn invalid_keys_and_values_are_rejected() {
        for pair in [
            ("retention.ms", "1"),
            (OFFSET_RESET, "none"),
            (OFFSET_RESET, "by_duration:"),
            (COPY_RECORDS, "yes"),
            (LOCK_DURATION, "0"),
            (LOCK_DURATION, "15s"),
            (DELIVERY_LIMIT, "-1"),
            (ISOLATION_LEVEL, "committed"),
            (DEAD_LETTER_TOPIC, "a/b"),
            (DEAD_LETTER_TOPIC, "__consumer_offsets"),
            (SESSION_TIMEOUT, "5000"),
        ] {
            let error = with(&[pair]).unwrap_err();
            assert_eq!(Argument::from_error(&error), Some(Argument::TopicConfig), "{pair:?}");
        }
        with(&[(SESSION_TIMEOUT, "5000"), (HEARTBEAT_INTERVAL, " 1000 ")]).unwrap();
    }

    #[test]
    fn consumer_interval_is_always_below_the_session_timeout() {
        let seconds = Duration::from_secs;
        with(&[(CONSUMER_INTERVAL, "9000"), (CONSUMER_TIMEOUT, "9000")]).unwrap_err();
        let config = with(&[(CONSUMER_INTERVAL, "9000")]).unwrap();
        config.check_consumer_interval(seconds(5)).unwrap_err();
        assert_eq!([45, 5].map(|it| config.consumer_interval(seconds(it))), [9, 1].map(seconds));
    }

    #[test]
    fn durations_follow_iso_8601() {
        for (text, millis) in
            [("PT1H", 3_600_000), ("p2d", 172_800_000), ("P1DT1H1M1.5S", 90_061_500), ("PT0S", 0)]
        {
            assert_eq!(parse_duration(text), Some(Duration::from_millis(millis)), "{text}");
        }
        let too_long = format!("P{}D", "9".repeat(30));
        for text in [
            "", "P", "PT", "P1DT", "1H", "P1H", "PT1D", "PT1S1M", "PT-1S", "PT1.5H", "PTS",
            &too_long,
        ] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }
}
