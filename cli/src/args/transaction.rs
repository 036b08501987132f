//! The `transaction` subcommands.

use std::num::NonZeroUsize;
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use highwater_client::TransactionState;

use crate::output::parse_duration;

#[derive(Debug, Subcommand)]
pub(crate) enum Transaction {
    /// List the transaction names in use, each with its latest transaction.
    List {
        #[command(flatten)]
        filter: TransactionFilterArgs,
        /// List at most this many.
        #[arg(short = 'n', long)]
        count: Option<NonZeroUsize>,
    },
    /// Show a transaction's state, age, producer and partitions.
    Describe {
        /// Transaction name (Kafka's transactional ID).
        name: String,
    },
    /// Abort an open transaction: discard its events and offsets, and let readers continue.
    ///
    /// Its producer gets an error. Succeeds without a change if no transaction is open. A
    /// transaction that begins after the prompt is never aborted.
    Abort {
        /// Transaction name (Kafka's transactional ID).
        name: String,
        /// Show what it would do, without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
}

/// The filters of `transaction list`. A name must pass all of them.
#[derive(Debug, Args)]
pub(crate) struct TransactionFilterArgs {
    /// Only open transactions, which hold back the readers of their partitions.
    #[arg(long, conflicts_with = "states")]
    pub(crate) open: bool,
    /// Only transactions that have been open for at least this long, for example 30s.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) open_for: Option<Duration>,
    /// Only transactions in this state; may be repeated.
    #[arg(long = "state", value_name = "STATE", value_delimiter = ',', value_parser = state_parser())]
    pub(crate) states: Vec<TransactionState>,
    /// Only names that begin with this text.
    #[arg(long, value_name = "TEXT")]
    pub(crate) prefix: Option<String>,
    /// Only the name of this producer; may be repeated.
    #[arg(long = "producer-id", value_name = "ID", value_delimiter = ',')]
    pub(crate) producer_ids: Vec<i64>,
}

/// Parses `--transaction-timeout`. The brokers' own limit is usually lower.
pub(super) fn parse_timeout(text: &str) -> Result<Duration, String> {
    let timeout = parse_duration(text)?;
    match i32::try_from(timeout.as_millis()) {
        Ok(1..) => Ok(timeout),
        _ => Err("must be from 1ms to the brokers' transactions.timeout_ms_max".to_owned()),
    }
}

fn state_parser() -> impl TypedValueParser<Value = TransactionState> {
    let states = || TransactionState::VALUES.iter().copied();
    PossibleValuesParser::new(states().map(TransactionState::as_str))
        .try_map(move |name| states().find(|state| state.as_str() == name).ok_or("unknown state"))
}
