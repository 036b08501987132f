//! A queue's settings: their names, defaults and valid values.
//!
//! The metadata state machine validates with this module, so a released rule may only be relaxed
//! together with a new feature level. New spellings need none: values are proposed in canonical form.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use highwater_filter::DeliveryFilter;
use highwater_wire::quantity::Quantity;
use highwater_wire::queue::default_dead_letter_topic;
use highwater_wire::typed::{excerpt, suggestion};

use super::names::check_topic_name;
use crate::error::BrokerError;
use crate::internal_topics::is_internal;

const HOUR: Duration = Duration::from_secs(3_600);
const LOCKS: RangeInclusive<Duration> = Duration::from_millis(100)..=HOUR.saturating_mul(12);
/// The valid backoffs, and the delays that a worker may request.
pub const QUEUE_DELAYS: RangeInclusive<Duration> = Duration::ZERO..=HOUR.saturating_mul(12);
/// Kafka's protocol has 15 bits for the delivery count.
const DELIVERIES: RangeInclusive<u32> = 1..=i16::MAX as u32;
const UNACKED: RangeInclusive<u32> = 1..=10_000;

/// Which messages may be in flight at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueOrder {
    None,
    /// One message for each key.
    Key,
    /// One message in each partition.
    Partition,
}

/// What happens to a message that was rejected or has no deliveries left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnFailure {
    DeadLetter,
    /// It is stuck until an operator retries or skips it.
    Keep,
    /// It counts as acknowledged.
    Drop,
    /// A rejected message counts as acknowledged, and any other is stuck.
    DropRejected,
}

/// How a queue affects its topic's retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueRetention {
    /// Not at all: unfinished messages expire.
    Topic,
    /// Unfinished messages are kept from age and compaction, up to twice the topic's size limit.
    Hold,
    /// Unfinished messages are kept. Segments are deleted once all queues have passed them.
    Acknowledged,
}

type Choices<T> = &'static [(&'static str, T)];

const ORDERS: Choices<QueueOrder> =
    &[("none", QueueOrder::None), ("key", QueueOrder::Key), ("partition", QueueOrder::Partition)];
const FAILURE_ACTIONS: Choices<OnFailure> = &[
    ("dead-letter", OnFailure::DeadLetter),
    ("keep", OnFailure::Keep),
    ("drop", OnFailure::Drop),
    ("drop-rejected", OnFailure::DropRejected),
];
const RETENTIONS: Choices<QueueRetention> = &[
    ("topic", QueueRetention::Topic),
    ("hold", QueueRetention::Hold),
    ("acknowledged", QueueRetention::Acknowledged),
];
const ISOLATIONS: Choices<bool> = &[("committed", false), ("uncommitted", true)];
const BOOLEANS: Choices<bool> = &[("false", false), ("true", true)];

/// A queue's settings, which `highwater.v1.Queue` documents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueSettings {
    pub filter: Option<DeliveryFilter>,
    pub order: QueueOrder,
    pub lock: Duration,
    pub lock_max: Duration,
    pub max_deliveries: u32,
    pub backoff: Duration,
    pub backoff_max: Duration,
    pub unacked_max: u32,
    pub on_failure: OnFailure,
    /// Used only with [`OnFailure::DeadLetter`].
    pub dead_letter_topic: String,
    pub retention: QueueRetention,
    pub is_uncommitted: bool,
    pub is_paused: bool,
}

impl QueueSettings {
    /// The key of the filter.
    pub const FILTER: &str = "filter";

    /// The defaults of the queue with this name.
    pub fn defaults(queue: &str) -> Self {
        Self {
            filter: None,
            order: QueueOrder::None,
            lock: Duration::from_secs(30),
            lock_max: *LOCKS.end(),
            max_deliveries: 10,
            backoff: Duration::from_secs(1),
            backoff_max: Duration::from_secs(600),
            unacked_max: *UNACKED.end(),
            on_failure: OnFailure::DeadLetter,
            dead_letter_topic: default_dead_letter_topic(queue),
            retention: QueueRetention::Hold,
            is_uncommitted: false,
            is_paused: false,
        }
    }

    /// Applies `overrides` to the defaults of a queue of `topic`, and validates the result.
    pub fn parse(
        queue: &str,
        topic: &str,
        overrides: &BTreeMap<String, String>,
    ) -> Result<Self, BrokerError> {
        let mut settings = Self::defaults(queue);
        for (key, value) in overrides {
            settings.set(key, value).map_err(|why| invalid(key, why))?;
        }
        settings.check_combination(topic)?;
        Ok(settings)
    }

    fn set(&mut self, key: &str, typed: &str) -> Result<(), String> {
        let value = typed.trim();
        match key {
            // The position in an error counts leading whitespace too.
            Self::FILTER => {
                self.filter = DeliveryFilter::parse(typed).map_err(|why| why.to_string())?
            }
            "order" => self.order = choice(ORDERS, value)?,
            "lock" => self.lock = duration(LOCKS, value)?,
            "lock_max" => self.lock_max = duration(LOCKS, value)?,
            "max_deliveries" => self.max_deliveries = count(DELIVERIES, value)?,
            "backoff" => self.backoff = duration(QUEUE_DELAYS, value)?,
            "backoff_max" => self.backoff_max = duration(QUEUE_DELAYS, value)?,
            "unacked_max" => self.unacked_max = count(UNACKED, value)?,
            "on_failure" => self.on_failure = choice(FAILURE_ACTIONS, value)?,
            "dead_letter_topic" => {
                check_topic_name(value).map_err(|error| error.to_string())?;
                value.clone_into(&mut self.dead_letter_topic);
            }
            "retention" => self.retention = choice(RETENTIONS, value)?,
            "isolation" => self.is_uncommitted = choice(ISOLATIONS, value)?,
            "paused" => self.is_paused = choice(BOOLEANS, value)?,
            "priority" | "priorities" => {
                let why = "queues have no priorities; use two queues, and let workers prefer one";
                return Err(why.to_owned());
            }
            _ => return Err(self.unknown_setting(key)),
        }
        Ok(())
    }

    fn unknown_setting(&self, key: &str) -> String {
        let keys: Vec<String> = self.to_map().into_keys().collect();
        let suggestion = suggestion(key, keys.iter().map(String::as_str));
        format!("is not a queue setting{suggestion}; the settings are {}", keys.join(", "))
    }

    /// Fails unless `key` names a setting.
    pub fn check_key(&self, key: &str) -> Result<(), BrokerError> {
        match self.to_map().contains_key(key) {
            true => Ok(()),
            false => Err(invalid(key, self.unknown_setting(key))),
        }
    }

    fn check_combination(&self, topic: &str) -> Result<(), BrokerError> {
        let pairs =
            [("lock", self.lock, self.lock_max), ("backoff", self.backoff, self.backoff_max)];
        if let Some((key, value, max)) = pairs.into_iter().find(|(_, value, max)| value > max) {
            let (value, max) = (format_duration(value), format_duration(max));
            return Err(invalid(key, format!("{value} exceeds {key}_max, which is {max}")));
        }
        let Some(target) = self.dead_letter_target() else { return Ok(()) };
        let why = if target == topic {
            "must not be the queue's own topic"
        } else if is_internal(target) {
            "must not be an internal topic"
        } else if check_topic_name(target).is_err() {
            "is required, because the queue's name is not a valid topic name"
        } else {
            return Ok(());
        };
        Err(invalid("dead_letter_topic", why.to_owned()))
    }

    /// Fails if a queue cannot change from these settings to `next`.
    pub(crate) fn check_change(&self, next: &Self) -> Result<(), BrokerError> {
        if self.order == next.order {
            return Ok(());
        }
        Err(invalid("order", "cannot be changed; create another queue instead".to_owned()))
    }

    /// The topic that receives dead letters, if the queue writes any.
    pub fn dead_letter_target(&self) -> Option<&str> {
        (self.on_failure == OnFailure::DeadLetter).then_some(&self.dead_letter_topic)
    }

    /// Returns every setting with its value in canonical form.
    pub fn to_map(&self) -> BTreeMap<String, String> {
        let pairs = [
            (Self::FILTER, self.filter.as_ref().map_or("", DeliveryFilter::as_str).to_owned()),
            ("order", name_of(ORDERS, self.order)),
            ("lock", format_duration(self.lock)),
            ("lock_max", format_duration(self.lock_max)),
            ("max_deliveries", self.max_deliveries.to_string()),
            ("backoff", format_duration(self.backoff)),
            ("backoff_max", format_duration(self.backoff_max)),
            ("unacked_max", self.unacked_max.to_string()),
            ("on_failure", name_of(FAILURE_ACTIONS, self.on_failure)),
            ("dead_letter_topic", self.dead_letter_topic.clone()),
            ("retention", name_of(RETENTIONS, self.retention)),
            ("isolation", name_of(ISOLATIONS, self.is_uncommitted)),
            ("paused", name_of(BOOLEANS, self.is_paused)),
        ];
        pairs.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
    }
}

fn invalid(key: &str, why: String) -> BrokerError {
    BrokerError::InvalidArgument { field: format!("setting '{}'", excerpt(key)), why }
}

fn choice<T: Copy>(choices: Choices<T>, text: &str) -> Result<T, String> {
    choices.iter().find(|(name, _)| *name == text).map(|(_, value)| *value).ok_or_else(|| {
        let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
        format!("'{}' is not one of {}", excerpt(text), names.join(", "))
    })
}

fn name_of<T: Copy + PartialEq>(choices: Choices<T>, value: T) -> String {
    choices.iter().find(|(_, it)| *it == value).map_or("", |(name, _)| name).to_owned()
}

fn count(range: RangeInclusive<u32>, text: &str) -> Result<u32, String> {
    let number = Quantity::Count.read(text).and_then(|number| u32::try_from(number).ok());
    number.filter(|number| range.contains(number)).ok_or_else(|| {
        format!("'{}' is not a number from {} to {}", excerpt(text), range.start(), range.end())
    })
}

fn duration(range: RangeInclusive<Duration>, text: &str) -> Result<Duration, String> {
    let parsed = highwater_wire::duration::parse(text)?;
    range.contains(&parsed).then_some(parsed).ok_or_else(|| {
        let (min, max) = (format_duration(*range.start()), format_duration(*range.end()));
        format!("'{}' is not a duration from {min} to {max}", excerpt(text))
    })
}

/// Returns the settings of a committed change in a form that parses. Older nodes propose durations
/// as they were typed, and read `5M` as minutes.
pub(crate) fn committed_settings(set: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let mut set = set.clone();
    for key in ["lock", "lock_max", "backoff", "backoff_max"] {
        if let Some(value) = set.get_mut(key) {
            value.make_ascii_lowercase();
        }
    }
    set
}

/// Formats a duration in the largest unit that loses nothing.
fn format_duration(duration: Duration) -> String {
    let ms = duration.as_millis();
    if ms == 0 {
        return "0s".to_owned();
    }
    let mut units = [("h", 3_600_000), ("m", 60_000), ("s", 1_000)].into_iter();
    let (unit, factor) = units.find(|(_, factor)| ms.is_multiple_of(*factor)).unwrap_or(("ms", 1));
    format!("{}{unit}", ms / factor)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse(pairs: &[(&str, &str)]) -> Result<QueueSettings, BrokerError> {
        let overrides = pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
        QueueSettings::parse("charges", "orders", &overrides)
    }

    #[test]
    fn invalid_settings_are_rejected_with_their_name() {
        let cases = [
            ("order", "fifo", "is not one of none, key, partition"),
            ("lock", "30", "needs a unit"),
            ("lock", "1M", "minutes or months"),
            ("lock", "0s", "from 100ms to 12h"),
            ("lock", "99999999999999999999h", "too long"),
            ("max_deliveries", "0", "from 1 to 32767"),
            ("unacked_max", "10001", "from 1 to 10000"),
            ("backoff", "11m", "exceeds backoff_max, which is 10m"),
            ("dead_letter_topic", "orders", "own topic"),
            ("dead_letter_topic", "__audit", "internal"),
            ("dead_letter_topic", "a b", "only letters"),
            ("filter", " key=a b", "at position 8"),
            ("priority", "1", "no priorities"),
            ("locks", "1s", "the settings are backoff, "),
        ];
        for (key, value, expected) in cases {
            let error = parse(&[(key, value)]).unwrap_err().to_string();
            assert!(error.starts_with(&format!("setting '{key}': ")), "{error}");
            assert!(error.contains(expected), "{error}");
        }
    }

    proptest! {
        #[test]
        fn canonical_form_parses_to_the_same_settings(
            lock_ms in 100..=43_200_000_u64,
            backoff_s in 0..=600_u64,
            order in prop::sample::select(ORDERS),
            on_failure in prop::sample::select(FAILURE_ACTIONS),
        ) {
            let (lock, backoff) = (format!("{lock_ms}ms"), format!("{backoff_s} s"));
            let settings = parse(&[
                ("lock", &lock),
                ("backoff", &backoff),
                ("order", order.0),
                ("on_failure", on_failure.0),
            ])
            .unwrap();
            prop_assert_eq!(settings.lock, Duration::from_millis(lock_ms));
            let again = QueueSettings::parse("other", "orders", &settings.to_map()).unwrap();
            prop_assert_eq!(again, settings);
        }
    }
}
