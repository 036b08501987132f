//! The verbs about users and rights.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use highwater_client::Right;

use super::{Out, parse_pair};
use crate::output::parse_duration;
use crate::position::parse_since;

#[derive(Debug, Subcommand)]
pub(crate) enum Auth {
    /// Say whether rights count, and who the brokers take you for.
    Status {
        #[command(flatten)]
        out: Out,
    },
    /// Let everybody who reaches a port do everything.
    Open,
    /// The same, but log what would be refused.
    Observe,
    /// Refuse what is not allowed.
    On,
    /// List the permissions that clients were denied and still lack, with commands to grant them.
    ///
    /// Reads the audit log, which all nodes write under 'auth observe' and 'auth on'.
    Missing {
        /// Only since then: a duration such as 1h, or a time such as 2026-01-31T12:00:00Z.
        #[arg(long, value_name = "TIME", value_parser = parse_since)]
        since: Option<i64>,
        #[command(flatten)]
        out: Out,
    },
    /// Check whether a user has a permission, and show the rule that decides.
    ///
    /// WORD may also be a single operation of 'acl add', such as describe-configs.
    Explain {
        /// The user, for example billing or User:billing.
        principal: String,
        #[command(flatten)]
        right: RightArgs,
        /// The client's IP address. Without it, only rules for any host apply.
        #[arg(long, value_name = "ADDRESS")]
        host: Option<IpAddr>,
        #[command(flatten)]
        out: Out,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum User {
    /// Add a user.
    Add {
        /// Its name.
        name: String,
        /// A file with its password, where --user and --password-file say who you are. Without a password it shows an API key or a
        /// certificate.
        #[arg(long, value_name = "FILE")]
        new_password_file: Option<PathBuf>,
        /// What it may do, for example 'publish topic orders.*'; may be repeated.
        #[arg(long, value_name = "'WORD KIND NAME'")]
        may: Vec<Right>,
    },
    /// List the users.
    List {
        #[command(flatten)]
        out: Out,
    },
    /// Show a user's keys and rights.
    Describe {
        /// The user.
        name: String,
        #[command(flatten)]
        out: Out,
    },
    /// Give a user another password.
    Password {
        /// The user.
        name: String,
        /// A file with the new password, where --user and --password-file say who you are.
        #[arg(long, value_name = "FILE")]
        new_password_file: Option<PathBuf>,
    },
    /// Remove a user with its keys and rights.
    Remove {
        /// The user.
        name: String,
    },
    /// Give a user a right.
    May {
        /// The user.
        name: String,
        #[command(flatten)]
        right: RightArgs,
    },
    /// Take a right away.
    MayNot {
        /// The user.
        name: String,
        #[command(flatten)]
        right: RightArgs,
    },
    /// API keys.
    #[command(subcommand)]
    Key(Key),
}

#[derive(Debug, Subcommand)]
pub(crate) enum Key {
    /// Make an API key. It is shown this once.
    Add {
        /// The user.
        name: String,
        /// How long it lasts, for example 90d. Default: until it is revoked.
        #[arg(long, value_name = "TIME", value_parser = parse_duration)]
        expires: Option<Duration>,
        #[command(flatten)]
        out: Out,
    },
    /// List a user's API keys.
    List {
        /// The user.
        name: String,
        #[command(flatten)]
        out: Out,
    },
    /// End an API key.
    Revoke {
        /// The user.
        name: String,
        /// The key's id, as 'user key list' shows it.
        id: String,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Quota {
    /// Say how much a user may move in a second, on each node. Limits that are not named stay as they are.
    Set {
        /// The user; '*' for all that have no quota of their own.
        user: String,
        /// publish_bytes_per_s, consume_bytes_per_s, requests_per_s or connections, for example publish_bytes_per_s=10MiB; 0 is no limit.
        #[arg(required = true, value_name = "LIMIT=NUMBER", value_parser = parse_pair)]
        limits: Vec<(String, String)>,
    },
    /// List the quotas.
    List {
        #[command(flatten)]
        out: Out,
    },
    /// Let a user move as much as it can.
    Unset {
        /// The user.
        user: String,
    },
}

/// A right in three words, or two.
#[derive(Clone, Debug, Args)]
pub(crate) struct RightArgs {
    /// see, publish, consume or admin.
    pub(crate) word: String,
    /// topic, group or cluster.
    pub(crate) kind: String,
    /// The topic or group; 'orders.*' is a prefix. The cluster has no name.
    #[arg(value_name = "NAME")]
    pub(crate) what: Option<String>,
}

impl RightArgs {
    pub(crate) fn read(&self) -> Result<Right, String> {
        [&self.word, &self.kind, self.what.as_deref().unwrap_or_default()].join(" ").parse()
    }
}
