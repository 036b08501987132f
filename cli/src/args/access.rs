//! The `auth`, `user` and `quota` subcommands.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use highwater_client::Right;

use super::parse_pair;
use crate::output::parse_duration;
use crate::position::parse_since;

#[derive(Debug, Subcommand)]
pub(crate) enum Auth {
    /// Show the authorization state and the user that you are authenticated as.
    Status,
    /// Turn authorization off: every client that can connect has full access.
    Open,
    /// Allow every request, but log those that 'auth on' would deny.
    Observe,
    /// Turn authorization on: deny requests that no rule allows.
    On,
    /// List the permissions that clients were denied and still lack, with commands to grant them.
    ///
    /// Reads the audit log, which all nodes write under 'auth observe' and 'auth on'.
    Missing {
        /// Only denials since this time: a duration such as 1h, or a time such as
        /// 2026-01-31T12:00:00Z.
        #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = parse_since)]
        since: Option<i64>,
    },
    /// Check whether a user has a permission, and show the rule that decides.
    ///
    /// ACTION may also be a single operation of 'acl add', such as describe-configs.
    Explain {
        /// The user, for example billing or User:billing, or a group as Group:NAME.
        principal: String,
        #[command(flatten)]
        right: RightArgs,
        /// The client's IP address. Without it, only rules for any host apply.
        #[arg(long, value_name = "ADDRESS")]
        host: Option<IpAddr>,
        /// A group in the user's token; may be repeated. Without it, no group's rules apply.
        #[arg(long, value_name = "GROUP")]
        member_of: Vec<String>,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum User {
    /// Add a user.
    Add {
        /// User name.
        name: String,
        /// File containing the new user's password; use it when --user and --password-file are your
        /// own credentials. A user without a password authenticates with an API key or a
        /// certificate.
        #[arg(long, value_name = "FILE")]
        new_password_file: Option<PathBuf>,
        /// Permission to grant, for example 'publish topic orders.*'; may be repeated.
        #[arg(long, value_name = "'ACTION TYPE NAME'")]
        may: Vec<Right>,
    },
    /// List the users.
    List,
    /// Show a user's API keys and permissions.
    Describe {
        /// User name.
        name: String,
    },
    /// Change a user's password.
    Password {
        /// User name.
        name: String,
        /// File containing the new password; use it when --user and --password-file are your own
        /// credentials.
        #[arg(long, value_name = "FILE")]
        new_password_file: Option<PathBuf>,
    },
    /// Remove a user with its API keys and permissions.
    Remove {
        /// User name.
        name: String,
        /// Show what it would do, without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
    /// Grant a permission to a user.
    May {
        /// User name, or Group:NAME for an identity provider's group.
        name: String,
        #[command(flatten)]
        right: RightArgs,
    },
    /// Revoke a permission from a user.
    MayNot {
        /// User name, or Group:NAME for an identity provider's group.
        name: String,
        #[command(flatten)]
        right: RightArgs,
    },
    /// Manage API keys.
    #[command(subcommand)]
    Key(Key),
}

#[derive(Debug, Subcommand)]
pub(crate) enum Key {
    /// Create an API key. The key is printed only once.
    Add {
        /// User name.
        name: String,
        /// Lifetime of the key, for example 90d. Default: valid until revoked.
        #[arg(long, value_name = "TIME", value_parser = parse_duration)]
        expires: Option<Duration>,
    },
    /// List a user's API keys.
    List {
        /// User name.
        name: String,
    },
    /// Revoke an API key.
    Revoke {
        /// User name.
        name: String,
        /// Key ID, as shown by 'user key list'.
        id: String,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Quota {
    /// Set a user's limits, which apply on each node. Limits that you omit are unchanged.
    Set {
        /// User name, or '*' for all users without their own quota.
        user: String,
        /// publish_bytes_per_s, consume_bytes_per_s, requests_per_s or connections, for example
        /// publish_bytes_per_s=10MiB; 0 means unlimited.
        #[arg(required = true, value_name = "LIMIT=NUMBER", value_parser = parse_pair)]
        limits: Vec<(String, String)>,
    },
    /// List the quotas of users.
    List,
    /// Remove a user's quota.
    Unset {
        /// User name.
        user: String,
    },
    /// Manage the quotas of client IDs.
    #[command(subcommand)]
    Client(ClientQuota),
}

#[derive(Debug, Subcommand)]
pub(crate) enum ClientQuota {
    /// Set a client ID's limits, which apply on each node. Limits that you omit are unchanged.
    Set {
        #[command(flatten)]
        client: ClientArgs,
        /// publish_bytes_per_s, consume_bytes_per_s or requests_per_s, for example
        /// publish_bytes_per_s=10MiB; 0 removes the limit.
        #[arg(required = true, value_name = "LIMIT=NUMBER", value_parser = parse_pair)]
        limits: Vec<(String, String)>,
    },
    /// List the quotas of client IDs.
    List,
    /// Remove a client ID's quota.
    Unset {
        #[command(flatten)]
        client: ClientArgs,
    },
}

/// The subject of a quota by client ID.
#[derive(Debug, Args)]
pub(crate) struct ClientArgs {
    /// Client ID, or '*' for each client ID without its own quota.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) client_id: String,
    /// Limit only this user's clients, or with '*' each user's separately. Default: all users
    /// share the quota.
    #[arg(long, value_name = "USER", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) for_user: Option<String>,
}

/// A permission as arguments: an action, a resource type and, except for the cluster, a name.
#[derive(Clone, Debug, Args)]
pub(crate) struct RightArgs {
    /// Action: see, publish, consume, ask or admin.
    #[arg(value_name = "ACTION")]
    pub(crate) action: String,
    /// Resource type: topic, group, queue, transaction, subject or cluster.
    #[arg(value_name = "TYPE")]
    pub(crate) resource_type: String,
    /// Resource name; a trailing '*' matches a prefix, as in 'orders.*'. Omit it for the cluster.
    #[arg(value_name = "NAME")]
    pub(crate) resource_name: Option<String>,
}

impl RightArgs {
    pub(crate) fn to_right(&self) -> Result<Right, String> {
        let name = self.resource_name.as_deref().unwrap_or_default();
        match Right::from_parts(&self.action, &self.resource_type, name) {
            Some(right) => Ok(right),
            None => [&self.action, &self.resource_type, name].join(" ").parse(),
        }
    }
}
