//! The `queue` subcommands, and the options of `consume --queue`.

use std::num::NonZeroUsize;
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{ArgGroup, Args, Subcommand};
use highwater_client::queue::MessageState;

use super::{LetterArgs, parse_pair};
use crate::failure::Failure;
use crate::output::parse_duration;
use crate::position::Position;

/// The longest delay that brokers accept.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(12 * 3_600);

#[derive(Debug, Subcommand)]
pub(crate) enum Queue {
    /// Create a queue of a topic, and its dead-letter topic.
    Create {
        /// Queue name: up to 237 letters, digits, '.', '_' and '-'.
        name: String,
        /// The topic whose events the queue delivers.
        #[arg(long)]
        topic: String,
        /// The first event to deliver: start, end, an offset, or @TIME. A position outside the log
        /// means its nearer end.
        #[arg(long, value_name = "POSITION", default_value = "start", allow_hyphen_values = true)]
        from: Position,
        /// Succeed without a change if the topic already has this queue.
        #[arg(long)]
        if_not_exists: bool,
        #[command(flatten)]
        settings: SettingArgs,
    },
    /// List the queues with their event counts.
    List {
        /// Only the queues of this topic.
        #[arg(long)]
        topic: Option<String>,
        /// Only queues whose name or topic contains this text, in any case.
        #[arg(long, value_name = "TEXT")]
        search: Option<String>,
    },
    /// Show a queue's settings and workers, and why each partition is or is not delivering.
    Describe {
        /// Queue name.
        name: String,
    },
    /// Change a queue's settings, or pause it. The order cannot be changed.
    Alter {
        /// Queue name.
        name: String,
        #[command(flatten)]
        settings: SettingArgs,
        /// Reset a setting to its default; may be repeated.
        #[arg(long, value_name = "KEY")]
        unset: Vec<String>,
        /// Discard the waiting events that do not match --filter. By default they are kept, and
        /// only new events must match.
        #[arg(long)]
        discard_waiting: bool,
        /// Show what it would do, without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
    /// List or search the unfinished events with their values, without delivering them.
    Messages {
        /// Queue name.
        name: String,
        /// Only events that match, such as 'refund', 'key=a' or 'json.total>=100'.
        #[arg(long)]
        filter: Option<String>,
        /// List at most this many.
        #[arg(short = 'n', long, default_value = "100")]
        count: NonZeroUsize,
    },
    /// List the events that were delivered but are not finished, with their last errors.
    Stuck {
        /// Queue name.
        name: String,
        /// Only this partition.
        #[arg(short = 'p', long)]
        partition: Option<u32>,
        /// Only events in this state; may be repeated.
        #[arg(long = "state", value_name = "STATE", value_delimiter = ',', value_parser = state_parser())]
        states: Vec<MessageState>,
        /// List at most this many.
        #[arg(short = 'n', long)]
        count: Option<NonZeroUsize>,
    },
    /// Move a queue: earlier events count as acknowledged, and all others are delivered again.
    Seek {
        /// Queue name.
        name: String,
        /// The first event to deliver: start, end, an offset, or @TIME. An offset before the log
        /// means its start.
        #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
        to: Position,
        /// Only this partition. An offset needs it, unless the topic has one partition.
        #[arg(short = 'p', long)]
        partition: Option<u32>,
        /// Show what would be lost, without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
    /// Deliver stuck, delayed or acknowledged events again, with a full set of deliveries.
    Retry(MessageArgs),
    /// Acknowledge events that no worker has finished.
    Skip {
        #[command(flatten)]
        events: MessageArgs,
        /// Only list the events.
        #[arg(long)]
        dry_run: bool,
    },
    /// Discard the ready, delayed and stuck events.
    ///
    /// Events in flight and dead letters remain, and the topic is not changed.
    Purge {
        /// Queue name.
        name: String,
        /// Only count the events.
        #[arg(long)]
        dry_run: bool,
    },
    /// List the dead letters that are waiting.
    DeadLetters {
        /// Queue name.
        name: String,
        #[command(flatten)]
        letters: LetterArgs,
    },
    /// Return dead letters to their queue, oldest first. Other readers do not see them again.
    ///
    /// In JSON, the counts `dismissed`, `expired` and `rejected` are omitted if they are 0.
    Redrive {
        /// Queue name.
        name: String,
        #[command(flatten)]
        letters: LetterArgs,
        /// If an original was deleted, publish its dead letter to the topic, for every reader. In a
        /// compacted topic, it replaces the newer value of its key.
        #[arg(long)]
        republish: bool,
        /// Also redrive selected letters that are not waiting. Their events may have succeeded.
        #[arg(long, requires = "ranges", conflicts_with = "filter")]
        again: bool,
        /// Only count the letters.
        #[arg(long, conflicts_with = "again")]
        dry_run: bool,
    },
    /// Give up on waiting dead letters, so that no redrive returns them.
    Dismiss {
        /// Queue name.
        name: String,
        #[command(flatten)]
        letters: LetterArgs,
        /// Only count the letters.
        #[arg(long)]
        dry_run: bool,
    },
    /// Delete a queue and its state. Its topic and its dead-letter topic remain.
    Delete {
        /// Queue name.
        name: String,
        /// Show what would be lost, without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
}

/// A queue's settings. The brokers validate the values.
#[derive(Debug, Args)]
pub(crate) struct SettingArgs {
    /// Take only the events whose key, type or headers match, such as 'type=order.placed
    /// header.region=eu OR key~vip'. Default: all events.
    #[arg(long)]
    filter: Option<String>,
    /// One event in flight for each 'key' or each 'partition', or 'none' (the default).
    #[arg(long)]
    order: Option<String>,
    /// How long a delivery or an extension locks an event. Default: 30s.
    #[arg(long, value_name = "TIME")]
    lock: Option<String>,
    /// The limit of one delivery's lock, with all extensions. Default: 12h.
    #[arg(long, value_name = "TIME")]
    lock_max: Option<String>,
    /// The number of deliveries after which an event has failed. Default: 10.
    #[arg(long, value_name = "COUNT")]
    max_deliveries: Option<String>,
    /// The delay after the first failed delivery, which then doubles. Default: 1s.
    #[arg(long, value_name = "TIME")]
    backoff: Option<String>,
    /// The limit of that delay. Default: 10m.
    #[arg(long, value_name = "TIME")]
    backoff_max: Option<String>,
    /// The most delivered, unfinished events in each partition. Default: 10000.
    #[arg(long, value_name = "COUNT")]
    unacked_max: Option<String>,
    /// What happens to a rejected or failed event: dead-letter (the default), keep, drop, or
    /// drop-rejected, which keeps a failed one.
    #[arg(long, value_name = "ACTION")]
    on_failure: Option<String>,
    /// The topic for dead letters. Default: NAME.dead-letter.
    #[arg(long, value_name = "TOPIC")]
    dead_letter_topic: Option<String>,
    /// The effect on the topic's retention: hold (the default) keeps unfinished events, topic lets
    /// them expire, and acknowledged deletes finished ones.
    #[arg(long, value_name = "MODE")]
    retention: Option<String>,
    /// Which events of transactions are delivered: committed (the default) or uncommitted.
    #[arg(long, value_name = "LEVEL")]
    isolation: Option<String>,
    /// Whether deliveries are suspended. Default: false.
    #[arg(long, value_name = "true|false")]
    paused: Option<String>,
    /// Set a setting by its key, as 'queue describe' shows it; may be repeated.
    #[arg(short = 'c', long = "config", value_name = "KEY=VALUE", value_parser = parse_pair)]
    config: Vec<(String, String)>,
}

impl SettingArgs {
    /// Returns the given settings as keys and values.
    pub(crate) fn into_pairs(self) -> Result<Vec<(String, String)>, Failure> {
        let flags = [
            ("filter", self.filter),
            ("order", self.order),
            ("lock", self.lock),
            ("lock_max", self.lock_max),
            ("max_deliveries", self.max_deliveries),
            ("backoff", self.backoff),
            ("backoff_max", self.backoff_max),
            ("unacked_max", self.unacked_max),
            ("on_failure", self.on_failure),
            ("dead_letter_topic", self.dead_letter_topic),
            ("retention", self.retention),
            ("isolation", self.isolation),
            ("paused", self.paused),
        ];
        let flags = flags.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
        let mut pairs: Vec<_> = flags.chain(self.config).collect();
        pairs.sort();
        match pairs.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            Some(pair) => {
                Err(Failure::usage(format!("the setting '{}' is given twice", pair[0].0)))
            }
            None => Ok(pairs),
        }
    }
}

/// The events that `queue retry` and `queue skip` apply to.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("messages").required(true)))]
pub(crate) struct MessageArgs {
    /// Queue name.
    pub(crate) name: String,
    /// Only this partition. An offset needs it, unless the topic has one partition.
    #[arg(short = 'p', long)]
    pub(crate) partition: Option<u32>,
    /// The event with this offset; may be repeated.
    #[arg(long = "offset", value_name = "OFFSET", group = "messages", value_delimiter = ',', value_parser = clap::value_parser!(i64).range(0..))]
    pub(crate) offsets: Vec<i64>,
    /// Every event in the state 'stuck'.
    #[arg(long, group = "messages")]
    pub(crate) all: bool,
}

/// The options of `consume` for a queue.
#[derive(Debug, Args)]
pub(crate) struct ConsumeQueue {
    /// Take the events of this queue, and acknowledge each after printing it. Without --follow,
    /// stop when no event is ready.
    #[arg(id = "queue", long = "queue", value_name = "NAME", conflicts_with_all = ["topic", "group", "partitions", "uncommitted", "from_beginning", "rack"])]
    pub(crate) name: Option<String>,
    /// Reject each event instead, which dead-letters it.
    #[arg(long, requires = "queue", conflicts_with_all = ["topic", "retry_after"])]
    pub(crate) reject: bool,
    /// Count a failed delivery instead, and have each event delivered again after this time.
    #[arg(long, value_name = "TIME", requires = "queue", conflicts_with = "topic", value_parser = parse_retry_after)]
    pub(crate) retry_after: Option<Duration>,
}

fn parse_retry_after(text: &str) -> Result<Duration, String> {
    let delay = parse_duration(text)?;
    if delay > RETRY_AFTER_MAX { Err("must be at most 12h".to_owned()) } else { Ok(delay) }
}

fn state_parser() -> impl TypedValueParser<Value = MessageState> {
    let states = || MessageState::VALUES.iter().copied();
    PossibleValuesParser::new(states().map(MessageState::as_str))
        .try_map(move |name| states().find(|state| state.as_str() == name).ok_or("unknown state"))
}
