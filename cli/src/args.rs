//! Defines the command line: subcommands, flags and defaults.
//!
//! The doc comments on the clap types are the `--help` text.

mod access;
mod acl;
mod backup;
mod cluster;
mod condition;
mod consume;
mod dead_letters;
mod help;
mod mirror;
mod produce;
mod queue;
#[cfg(test)]
mod reference;
mod remote;
mod schedule;
mod schema;
mod transaction;
mod tree;

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{Args, Parser, Subcommand};
use clap_complete::Shell;

use crate::output::parse_duration;
use crate::position::Position;

pub(crate) use access::{Auth, ClientArgs, ClientQuota, Key, Quota, RightArgs, User};
pub(crate) use acl::Acl;
pub(crate) use backup::{
    Backup, BackupLocation, CreateBackup, CredentialSource, Prune, Restore, RestoreTopic,
    RunChoice, StoreArgs,
};
pub(crate) use cluster::{BalanceMode, Cluster, ClusterInit, LostEvents};
pub(crate) use consume::{Consume, PositionOrFormat};
pub(crate) use dead_letters::{GroupLetterArgs, LetterArgs};
pub(crate) use mirror::{Mirror, MirrorDefinition, MirrorStop};
pub(crate) use produce::{ColumnType, CsvArgs, DecimalSeparator, Input, Produce};
pub(crate) use queue::{ConsumeQueue, MessageArgs, Queue};
pub(crate) use remote::{ListRemote, RebuildManifest, Remote, TakeOverRemote};
pub(crate) use schedule::{Schedule, ScheduleArgs};
pub(crate) use schema::{Schema, SchemaFile, SchemaImport};
pub(crate) use transaction::{Transaction, TransactionFilterArgs};
pub(crate) use tree::{command, only_reads, output_format};

/// Administer a Highwater cluster, and publish and read events.
#[derive(Debug, Parser)]
#[command(name = "broker-cli", version = env!("HIGHWATER_BUILD"))]
#[command(propagate_version = false, max_term_width = 100)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,

    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The variable that stands in for `--profile`.
pub(crate) const PROFILE_VARIABLE: &str = "HIGHWATER_PROFILE";

/// Options that every subcommand accepts.
#[derive(Clone, Debug, Args)]
pub(crate) struct Global {
    /// Broker addresses. Defaults to --profile, then HIGHWATER_SERVERS, then the default profile,
    /// then 127.0.0.1:7420. Use unix:DIR/admin.sock for a broker's admin socket, which gives full
    /// access to any user that can read the data directory.
    #[arg(long, alias = "servers", global = true, value_name = "HOST:PORT,...")]
    pub(crate) server: Option<String>,
    /// Profile to connect with; see `broker-cli profile`.
    #[arg(long, global = true, value_name = "NAME", env = PROFILE_VARIABLE)]
    pub(crate) profile: Option<String>,
    #[command(flatten)]
    pub(crate) tls: Tls,
    #[command(flatten)]
    pub(crate) credentials: Credentials,
    /// How long to wait for the cluster, for example 500ms, 5s, 2m.
    #[arg(long, global = true, value_name = "TIME", default_value = "5s", value_parser = parse_duration)]
    pub(crate) timeout: Duration,
    /// Skip confirmation prompts.
    #[arg(short = 'y', long, global = true)]
    pub(crate) yes: bool,
}

/// TLS files. Setting any of them enables TLS, as does an `https://` address.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Tls {
    /// CA certificates to trust instead of the system's (PEM).
    #[arg(long, global = true, value_name = "FILE", env = "HIGHWATER_CA_FILE", value_parser = path_parser())]
    pub(crate) ca_file: Option<PathBuf>,
    /// Client certificate (PEM); requires --key-file.
    #[arg(long, global = true, value_name = "FILE", env = "HIGHWATER_CERT_FILE", value_parser = path_parser())]
    pub(crate) cert_file: Option<PathBuf>,
    /// Private key of the client certificate (PEM).
    #[arg(long, global = true, value_name = "FILE", env = "HIGHWATER_KEY_FILE", value_parser = path_parser())]
    pub(crate) key_file: Option<PathBuf>,
}

/// The credentials that the CLI presents to brokers.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Credentials {
    /// File containing an API key. Defaults to the key in HIGHWATER_API_KEY.
    #[arg(long, global = true, value_name = "FILE", value_parser = path_parser())]
    pub(crate) api_key_file: Option<PathBuf>,
    /// User to authenticate as; requires --password-file.
    #[arg(long = "user", global = true, value_name = "NAME", conflicts_with = "api_key_file")]
    pub(crate) as_user: Option<String>,
    /// File containing your password. For 'user add' and 'user password' without --user, the
    /// password to set.
    #[arg(long, global = true, value_name = "FILE", value_parser = path_parser())]
    pub(crate) password_file: Option<PathBuf>,
}

/// Parses a path that may be empty. Docker Compose passes unset variables as empty strings, and an
/// empty TLS path is treated as absent.
fn path_parser() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().map(PathBuf::from)
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create, inspect, change and delete topics.
    #[command(subcommand)]
    Topic(Topic),
    /// Publish events from standard input: lines, JSON or CSV.
    Produce(Produce),
    /// Print the events of a topic, or take them from a queue.
    Consume(Consume),
    /// Inspect consumer groups, and reset or delete their committed offsets.
    #[command(subcommand)]
    Group(Group),
    /// Create and inspect work queues, and retry, skip or redrive their events.
    #[command(subcommand)]
    Queue(Queue),
    /// Inspect transactions, and abort an open one.
    #[command(subcommand)]
    Transaction(Transaction),
    /// List and cancel the events that `produce` has scheduled.
    #[command(subcommand)]
    Schedule(Schedule),
    /// Register, check, inspect and import schemas.
    #[command(subcommand)]
    Schema(Schema),
    /// Inspect and manage the cluster.
    #[command(subcommand)]
    Cluster(Cluster),
    /// Turn authorization on or off, and check permissions.
    #[command(subcommand)]
    Auth(Auth),
    /// Manage users, their permissions and API keys.
    #[command(subcommand)]
    User(User),
    /// Manage individual allow and deny rules, as Kafka's tools do.
    #[command(subcommand)]
    Acl(Acl),
    /// Manage the rate limits of users and client IDs.
    #[command(subcommand)]
    Quota(Quota),
    /// List, watch and call registered services.
    #[command(subcommand)]
    Service(Service),
    /// Create or update what YAML or JSON files declare, such as topics, queues and users.
    ///
    /// Files can also declare mirrors, schedules, subjects, rules, quotas, and the authorization
    /// and balancing modes.
    ///
    /// In JSON, each step's `change` is add, alter or remove, and `preview` describes what it
    /// destroys. A step that removes a topic or lowers one of its limits also has
    /// `records_deleted`.
    Apply(Apply),
    /// Print the cluster's topics, queues, users and other definitions, as a file for `apply`.
    Export,
    /// Back up and restore topics, queues, schemas and committed offsets.
    #[command(subcommand)]
    Backup(Backup),
    /// Copy topics from Kafka or another Highwater cluster at the same offsets, and switch over.
    #[command(subcommand)]
    Mirror(Mirror),
    /// Check the object store of tiered storage, and show what it holds.
    #[command(subcommand)]
    Remote(Remote),
    /// Manage named connection profiles.
    #[command(subcommand)]
    Profile(Profile),
    /// Print a completion script for a shell.
    ///
    /// Only -o after the command applies, so that a shell alias with -o still gets a script.
    Completion {
        /// Shell to generate the script for.
        shell: Shell,
    },
    /// Print the version.
    Version,
}

#[derive(Debug, Args)]
pub(crate) struct Apply {
    /// Show the changes without applying them. Exits with 6 if there are any.
    #[arg(long = "dry-run", visible_alias = "plan")]
    pub(crate) plan: bool,
    /// Also remove resources that match the files' 'prune' patterns but are not declared in them.
    #[arg(long)]
    pub(crate) prune: bool,
    /// When a queue's filter changes, discard the waiting events that it does not match.
    #[arg(long)]
    pub(crate) discard_waiting: bool,
    /// Apply only the files' recurring schedules, for example after a failover.
    #[arg(long, conflicts_with_all = ["prune", "discard_waiting"])]
    pub(crate) only_schedules: bool,
    /// YAML or JSON files, or directories containing them; - reads standard input.
    #[arg(required = true, value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Service {
    /// List the registered service instances.
    List {
        /// Only instances of this service.
        service: Option<String>,
    },
    /// Show one service's instances; fails if there are none.
    Describe {
        /// Service name.
        name: String,
    },
    /// Send a request to a service and print the response.
    Ask(Ask),
    /// Print a service's current instances, then a line whenever one is added, changed or removed.
    ///
    /// In JSON, `change` is up, changed or down.
    Watch {
        /// Service name.
        name: String,
        /// Exit after this many lines.
        #[arg(short = 'n', long)]
        count: Option<u64>,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Ask {
    /// Service name.
    pub(crate) name: String,
    /// Request body. Default: standard input.
    #[arg(value_name = "REQUEST")]
    pub(crate) request: Option<String>,
    /// Send the request to every instance, and print each response.
    #[arg(long)]
    pub(crate) all: bool,
    /// Retry on another instance if the first one disconnects. The request may be handled twice.
    #[arg(long)]
    pub(crate) idempotent: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Topic {
    /// Create a topic and wait until its partitions have leaders.
    Create(CreateTopic),
    /// List the topics with their sizes.
    ///
    /// The size counts one replica of each partition, without the object store.
    List {
        /// Include internal topics, whose names start with two underscores.
        #[arg(long)]
        internal: bool,
    },
    /// Show a topic, its partitions and its configuration.
    ///
    /// A partition's state is healthy, under-replicated, leaderless, quarantined or unknown. In
    /// JSON, a mirrored topic has the key `mirror`, and a quarantined partition has `quarantined`.
    /// `held_by` names the open transaction that readers wait for; its `transaction` is null if you
    /// may not see it or its coordinator does not respond.
    Describe {
        /// Topic name.
        name: String,
    },
    /// Change a topic's configuration or replication factor, or add partitions.
    Alter {
        /// Topic name.
        name: String,
        /// Set a configuration key; may be repeated.
        #[arg(short = 'c', long = "config", value_name = "KEY=VALUE", value_parser = parse_pair, required_unless_present_any = ["unset", "partitions", "replication_factor"])]
        config: Vec<(String, String)>,
        /// Reset a configuration key to its default; may be repeated.
        #[arg(long, value_name = "KEY")]
        unset: Vec<String>,
        /// New number of partitions; it can only grow. Existing keys may then map to other
        /// partitions.
        #[arg(short = 'p', long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
        partitions: Option<u32>,
        /// New number of replicas per partition. The data moves in the background.
        #[arg(short = 'r', long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
        replication_factor: Option<u32>,
        /// Show what it would do, without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
    /// Delete a topic and its data.
    Delete {
        /// Topic name.
        name: String,
        /// Succeed if the topic does not exist.
        #[arg(long)]
        if_exists: bool,
        /// Show what would be lost, without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
    /// Delete the events before an offset or a time.
    ///
    /// An offset needs a single partition. Events that arrive during the prompt are kept, if you
    /// may read the topic.
    Trim(Trim),
    /// Copy a deleted topic, or one of a lost cluster, out of tiered storage; repeat it to resume.
    ///
    /// In JSON, the `reason` of a range in `left_out` is other_history, deleted, damaged or
    /// unlisted.
    Restore(RestoreTopic),
    /// List every configuration key with its default and bounds.
    Options,
}

#[derive(Debug, Args)]
pub(crate) struct CreateTopic {
    /// Topic name: up to 249 letters, digits, '.', '_' and '-'.
    pub(crate) name: String,
    /// Number of partitions. Default: 1.
    #[arg(short = 'p', long, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) partitions: Option<u32>,
    /// Number of replicas per partition. Default: the cluster's setting.
    #[arg(short = 'r', long, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) replication_factor: Option<u32>,
    /// Set a configuration key (see `topic options`); may be repeated.
    #[arg(short = 'c', long = "config", value_name = "KEY=VALUE", value_parser = parse_pair)]
    pub(crate) config: Vec<(String, String)>,
    /// Succeed if the topic exists. It is not changed, and differences cause a warning.
    #[arg(long)]
    pub(crate) if_not_exists: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Trim {
    /// Topic name.
    pub(crate) name: String,
    /// Only this partition; may be repeated. Default: all partitions.
    #[arg(short = 'p', long = "partition", value_delimiter = ',')]
    pub(crate) partitions: Vec<u32>,
    /// The first event to keep: start, end, an offset, or a time such as 2027-01-31 or -7d.
    #[arg(long, value_name = "OFFSET|@TIME", allow_hyphen_values = true)]
    pub(crate) to: Position,
    /// Show what would be lost, without changing anything.
    #[arg(long)]
    pub(crate) dry_run: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Group {
    /// List the consumer groups and Kafka's share groups.
    ///
    /// A group's state is empty, rebalancing or stable, and its type is consumer or share.
    List,
    /// Show a group's members and partitions and, for each partition that is not being read, the
    /// reason.
    Describe {
        /// Group name.
        name: String,
    },
    /// Show a group's lag, in events and in time.
    ///
    /// In JSON, `held_by` names the transaction that the group waits for. If it waits for that
    /// transaction's offsets, `stable_offset` is null, and `started_at_ms` is when they were sent.
    Lag {
        /// Group name.
        name: String,
    },
    /// Preview a reset of a group's committed offsets, or apply it with --execute. The group must
    /// have no members.
    ResetOffsets(Reset),
    /// Delete a group and its committed offsets. The group must have no members.
    Delete {
        /// Group name.
        #[arg(required_unless_present = "idle")]
        name: Option<String>,
        /// Delete every group that has had no member and no commit for this long, such as 30d. Time
        /// in which the cluster was stopped does not count.
        #[arg(long, value_name = "DURATION", value_parser = parse_duration, conflicts_with_all = ["name", "wait"])]
        idle: Option<Duration>,
        /// Wait up to --timeout for the group to become empty.
        #[arg(long)]
        wait: bool,
        /// Show what would be lost, without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
    /// List the dead letters that are waiting.
    DeadLetters(GroupLetterArgs),
    /// Publish waiting dead letters to their original partitions. Queues skip them.
    Redrive {
        #[command(flatten)]
        group: GroupLetterArgs,
        /// Also publish to a topic that other groups read, or to a compacted one, where a letter
        /// replaces any newer value of its key.
        #[arg(long)]
        republish: bool,
        /// Also redrive selected letters that are not waiting. Their events may have succeeded.
        #[arg(long, requires = "ranges")]
        again: bool,
        /// Only count the letters.
        #[arg(long, conflicts_with = "again")]
        dry_run: bool,
    },
    /// Give up on waiting dead letters, so that no redrive returns them.
    Dismiss {
        #[command(flatten)]
        group: GroupLetterArgs,
        /// Only count the letters.
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Reset {
    /// Group name.
    pub(crate) name: String,
    /// New position: start, end, an offset, or @TIME.
    #[arg(long, value_name = "OFFSET|@TIME", allow_hyphen_values = true)]
    pub(crate) to: Position,
    /// Only this topic. Default: every topic in which the group has committed offsets.
    #[arg(long)]
    pub(crate) topic: Option<String>,
    /// Only this partition; may be repeated.
    #[arg(short = 'p', long = "partition", value_delimiter = ',')]
    pub(crate) partitions: Vec<u32>,
    /// Apply the reset instead of previewing it.
    #[arg(long)]
    pub(crate) execute: bool,
    /// Only preview the reset, which is the default.
    #[arg(long = "dry-run", conflicts_with = "execute")]
    _dry_run: bool,
    /// Wait up to --timeout for the group to become empty. A killed member stays in the group until
    /// its session expires.
    #[arg(long)]
    pub(crate) wait: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Profile {
    /// Save broker addresses with the given TLS and credential options. The first profile becomes
    /// the default.
    Create {
        /// Profile name.
        name: String,
        /// Broker addresses, as for --server.
        #[arg(value_name = "HOST:PORT,...")]
        servers: String,
    },
    /// Set the default profile.
    Use {
        /// Profile name.
        name: String,
    },
    /// List the profiles.
    List,
    /// Delete a profile.
    Delete {
        /// Profile name.
        name: String,
    },
}

/// Returns the path of the profile file: `HIGHWATER_CLI_CONFIG`, or else `highwater/cli.toml` in
/// the user's configuration directory.
pub(crate) fn config_file() -> Option<PathBuf> {
    if let Some(file) = env_var("HIGHWATER_CLI_CONFIG") {
        return Some(match (file.strip_prefix("~/"), env_var("HOME")) {
            (Some(inside), Some(home)) => PathBuf::from(home).join(inside),
            _ => file.into(),
        });
    }
    let dir = env_var("XDG_CONFIG_HOME")
        .map(PathBuf::from)
        .or_else(|| Some(PathBuf::from(env_var("HOME")?).join(".config")))?;
    Some(dir.join("highwater").join("cli.toml"))
}

/// Returns the value of an environment variable, or `None` if it is unset or empty.
pub(crate) fn env_var(name: &str) -> Option<String> {
    std::env::var(name).ok().and_then(clean_value)
}

/// Strips surrounding whitespace and the quotes that `docker --env-file` leaves in a value. Returns
/// `None` if the result is empty.
pub(crate) fn clean_value(value: String) -> Option<String> {
    Some(highwater_client::typed::value(&value).to_owned()).filter(|text| !text.is_empty())
}

fn parse_pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("expected KEY=VALUE".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::Format;

    #[test]
    fn command_line_definition_is_consistent() {
        command().debug_assert();
    }

    #[test]
    fn empty_and_quoted_values_are_normalized() {
        let clean = |text: &str| clean_value(text.to_owned());
        assert_eq!(clean(""), None);
        assert_eq!(clean("\"\""), None);
        assert_eq!(clean("\"prod\"\r").as_deref(), Some("prod"));
        let cli = Cli::parse_from(["broker-cli", "--ca-file", "", "version"]);
        assert_eq!(cli.global.tls.ca_file, Some(PathBuf::new()));
    }

    #[test]
    fn consume_o_accepts_a_position_and_a_format() {
        let cli = Cli::parse_from(["broker-cli", "consume", "t", "-o", "end", "-o", "json"]);
        let Command::Consume(consume) = cli.command else { panic!("not a consume") };
        let expected =
            [PositionOrFormat::Position(Position::End), PositionOrFormat::Format(Format::Json)];
        assert_eq!(consume.position_or_format, expected);
        let cli = Cli::parse_from(["broker-cli", "consume", "t", "-o", "-5"]);
        let Command::Consume(consume) = cli.command else { panic!("not a consume") };
        let last = PositionOrFormat::Position(Position::BeforeEnd(5));
        assert_eq!(consume.position_or_format, [last]);
        let wrong = Cli::try_parse_from(["broker-cli", "consume", "t", "-o", "begin"]);
        assert_eq!(wrong.expect_err("not a position").exit_code(), 2);
    }
}
