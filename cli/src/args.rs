//! The command line: every verb, flag and default.
//!
//! Owns: names and help texts. Never: what a verb does.

mod access;
mod acl;
mod backup;
mod cluster;

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{Args, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;
use highwater_client::{Acks, Compression};

use crate::output::{Format, parse_duration};
use crate::position::Position;

pub(crate) use access::{Auth, Key, Quota, RightArgs, User};
pub(crate) use acl::Acl;
pub(crate) use backup::{Backup, Prune, Restore, RunChoice};
pub(crate) use cluster::Cluster;

/// Administers a Highwater cluster, produces and consumes.
///
/// Exit codes: 0 done, 1 error, 2 usage, 3 not found, 4 not allowed, 5 timed out, 6 there is something to do, 10 unhealthy.
#[derive(Debug, Parser)]
#[command(name = "broker-cli", version, propagate_version = false, max_term_width = 100)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    /// How to print data.
    #[arg(short = 'o', long = "output", value_name = "FORMAT")]
    pub(crate) output: Option<Format>,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// What every verb takes; it stands apart in the help.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Addresses of one or more brokers. Without it: --profile, then HIGHWATER_SERVERS, then the profile in use, then
    /// 127.0.0.1:7420. unix:DIR/admin.sock is a broker's own socket: who can read its data directory may do everything.
    #[arg(long, alias = "servers", global = true, value_name = "HOST:PORT,...")]
    pub(crate) server: Option<String>,
    /// A named set of addresses, see `broker-cli profile`.
    #[arg(long, global = true, value_name = "NAME", env = "HIGHWATER_PROFILE")]
    pub(crate) profile: Option<String>,
    #[command(flatten)]
    pub(crate) tls: Tls,
    #[command(flatten)]
    pub(crate) proof: Proof,
    /// How long to wait for the cluster, for example 500ms, 5s, 2m.
    #[arg(long, global = true, value_name = "TIME", default_value = "5s", value_parser = parse_duration)]
    pub(crate) timeout: Duration,
    /// Skip confirmation prompts.
    #[arg(short = 'y', long, global = true)]
    pub(crate) yes: bool,
}

/// What TLS is done with; any of them turns it on, as `https://` before the addresses does.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Tls {
    /// CA certificates to trust instead of the system's (PEM).
    #[arg(long, global = true, value_name = "FILE", env = "HIGHWATER_CA_FILE", value_parser = file())]
    pub(crate) ca_file: Option<PathBuf>,
    /// Client certificate (PEM); goes with --key-file.
    #[arg(long, global = true, value_name = "FILE", env = "HIGHWATER_CERT_FILE", value_parser = file())]
    pub(crate) cert_file: Option<PathBuf>,
    /// Its private key (PEM).
    #[arg(long, global = true, value_name = "FILE", env = "HIGHWATER_KEY_FILE", value_parser = file())]
    pub(crate) key_file: Option<PathBuf>,
}

/// What the brokers are shown where they ask who calls.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Proof {
    /// A file with an API key. Without it: HIGHWATER_API_KEY.
    #[arg(long, global = true, value_name = "FILE", value_parser = file())]
    pub(crate) api_key_file: Option<PathBuf>,
    /// Your user name; goes with --password-file.
    #[arg(long = "user", global = true, value_name = "NAME", conflicts_with = "api_key_file")]
    pub(crate) as_user: Option<String>,
    /// A file with your password. In 'user add' and 'user password' without --user: that user's.
    #[arg(long, global = true, value_name = "FILE", value_parser = file())]
    pub(crate) password_file: Option<PathBuf>,
}

/// Takes an empty path too, as variables of Compose are that nobody has set: it counts as none.
fn file() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().map(PathBuf::from)
}

/// `-o` behind the verb.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Out {
    /// How to print data.
    #[arg(short = 'o', long = "output", value_name = "FORMAT")]
    pub(crate) format: Option<Format>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create, inspect, change and delete topics.
    #[command(subcommand)]
    Topic(Topic),
    /// Publish one record for each line of standard input, or copies of records (--input json).
    Produce(Produce),
    /// Print records.
    Consume(Consume),
    /// Consumer groups: members, progress, lag.
    #[command(subcommand)]
    Group(Group),
    /// Inspect and manage the cluster.
    #[command(subcommand)]
    Cluster(Cluster),
    /// Turn authorization on or off, and check permissions.
    #[command(subcommand)]
    Auth(Auth),
    /// Users, their rights and API keys.
    #[command(subcommand)]
    User(User),
    /// Manage individual allow and deny rules, as Kafka's tools do.
    #[command(subcommand)]
    Acl(Acl),
    /// Manage per-user rate limits.
    #[command(subcommand)]
    Quota(Quota),
    /// List the instances of services.
    #[command(subcommand)]
    Service(Service),
    /// Create or update the topics, users, rules and quotas that files declare.
    Apply(Apply),
    /// Print the topics, users, rules, quotas and authorization state as a file for `apply`.
    Export,
    /// Back up and restore topics and committed offsets.
    #[command(subcommand)]
    Backup(Backup),
    /// Named sets of broker addresses.
    #[command(subcommand)]
    Profile(Profile),
    /// Print a completion script for a shell.
    Completion {
        /// The shell.
        shell: Shell,
    },
    /// Print the version.
    Version {
        #[command(flatten)]
        out: Out,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Apply {
    /// Show what would change, and change nothing. Ends with exit code 6 if there is something to do.
    #[arg(long)]
    pub(crate) plan: bool,
    /// Also remove what the files do not name, among what their 'prune' covers.
    #[arg(long)]
    pub(crate) prune: bool,
    /// Files, or folders of them, in YAML or JSON; - is standard input.
    #[arg(required = true, value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) out: Out,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Service {
    /// List the instances that are announced.
    List {
        /// Of this service only.
        service: Option<String>,
        #[command(flatten)]
        out: Out,
    },
    /// Show one service's instances; fails if there are none.
    Describe {
        /// The service.
        name: String,
        #[command(flatten)]
        out: Out,
    },
    /// Ask a service and print its answer.
    Ask(Ask),
    /// Print a line for each instance of a service that is there, comes, changes or goes.
    Watch {
        /// The service.
        name: String,
        /// End after so many lines.
        #[arg(short = 'n', long)]
        count: Option<u64>,
        #[command(flatten)]
        out: Out,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Ask {
    /// The service.
    pub(crate) name: String,
    /// The question; standard input without it.
    pub(crate) question: Option<String>,
    /// Ask all instances, and print a line for each answer.
    #[arg(long)]
    pub(crate) all: bool,
    /// Ask another instance if the first one goes away: handling the question twice does no harm.
    #[arg(long)]
    pub(crate) idempotent: bool,
    #[command(flatten)]
    pub(crate) out: Out,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Topic {
    /// Create a topic and wait until its partitions have leaders.
    Create {
        /// Letters, digits, '.', '_' and '-'; at most 249.
        name: String,
        /// Number of partitions.
        #[arg(short = 'p', long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
        partitions: u32,
        /// Replicas of each partition; the cluster's default without it.
        #[arg(short = 'r', long, value_parser = clap::value_parser!(u32).range(1..))]
        replication_factor: Option<u32>,
        /// A configuration key, see `topic options`; may be repeated.
        #[arg(short = 'c', long = "config", value_name = "KEY=VALUE", value_parser = parse_pair)]
        config: Vec<(String, String)>,
        #[command(flatten)]
        out: Out,
    },
    /// List the topics.
    List {
        /// Include internal topics, whose names begin with two underscores.
        #[arg(long)]
        internal: bool,
        #[command(flatten)]
        out: Out,
    },
    /// Show a topic, its partitions and its configuration.
    Describe {
        /// The topic.
        name: String,
        #[command(flatten)]
        out: Out,
    },
    /// Change a topic's configuration, or give it more partitions.
    Alter {
        /// The topic.
        name: String,
        /// A key to set; may be repeated.
        #[arg(short = 'c', long = "config", value_name = "KEY=VALUE", value_parser = parse_pair, required_unless_present_any = ["unset", "partitions"])]
        config: Vec<(String, String)>,
        /// A key to put back to its default; may be repeated.
        #[arg(long, value_name = "KEY")]
        unset: Vec<String>,
        /// New number of partitions; it can only grow. Existing keys may then map to other partitions.
        #[arg(short = 'p', long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
        partitions: Option<u32>,
        #[command(flatten)]
        out: Out,
    },
    /// Delete a topic and its data.
    Delete {
        /// The topic.
        name: String,
    },
    /// Delete the records of a partition before an offset or a time.
    Trim {
        /// The topic.
        name: String,
        /// The partition.
        #[arg(short = 'p', long)]
        partition: u32,
        /// The first record to keep: start, end, an offset, or @TIME.
        #[arg(long, value_name = "OFFSET|@TIME")]
        to: Position,
        #[command(flatten)]
        out: Out,
    },
    /// List every configuration key with its default and bounds.
    Options {
        #[command(flatten)]
        out: Out,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Group {
    /// List the groups.
    List {
        #[command(flatten)]
        out: Out,
    },
    /// Show a group's members and partitions and, for each partition that is not being read, the reason.
    Describe {
        /// The group.
        name: String,
        #[command(flatten)]
        out: Out,
    },
    /// Show how far a group is behind, in records and in time.
    Lag {
        /// The group.
        name: String,
        #[command(flatten)]
        out: Out,
    },
    /// Show where a group's saved position would be moved; with --execute, move it. The group must have no members.
    ResetOffsets(Reset),
    /// Delete a group without members, and its saved position.
    Delete {
        /// The group.
        name: String,
        /// Wait until the group has no members, at most --timeout.
        #[arg(long)]
        wait: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Reset {
    /// The group.
    pub(crate) name: String,
    /// Where to: start, end, an offset, or @TIME.
    #[arg(long, value_name = "OFFSET|@TIME")]
    pub(crate) to: Position,
    /// Only in this topic. Default: every topic that the group has read.
    #[arg(long)]
    pub(crate) topic: Option<String>,
    /// Only in this partition; may be repeated.
    #[arg(short = 'p', long = "partition", value_delimiter = ',')]
    pub(crate) partitions: Vec<u32>,
    /// Apply the change. Without this flag it is only shown.
    #[arg(long)]
    pub(crate) execute: bool,
    /// Wait until the group has no members, at most --timeout. A member that was killed counts for as long as its session lasts.
    #[arg(long)]
    pub(crate) wait: bool,
    #[command(flatten)]
    pub(crate) out: Out,
}

/// What standard input holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Input {
    /// One value a line, or key and value with --key-separator.
    #[default]
    Lines,
    /// One JSON object a line, as `consume -o json` prints them.
    Json,
}

#[derive(Debug, Args)]
pub(crate) struct Produce {
    /// The topic.
    pub(crate) topic: String,
    /// Where people write what they mean to publish: a mistake that deserves an answer.
    #[arg(hide = true)]
    pub(crate) misplaced: Vec<String>,
    /// The key of every record.
    #[arg(short = 'k', long, conflicts_with = "key_separator")]
    pub(crate) key: Option<String>,
    /// A header of every record; may be repeated.
    #[arg(short = 'H', long = "header", value_name = "KEY=VALUE", value_parser = parse_pair)]
    pub(crate) headers: Vec<(String, String)>,
    /// Split each line into key and value at this text. \t is a tab.
    #[arg(long, value_name = "TEXT")]
    pub(crate) key_separator: Option<String>,
    /// What the lines are. With json each is {"key", "value", "headers", "timestamp_ms"}, as `consume -o json` prints them, so that topics can be
    /// copied. "value": null is a tombstone: it deletes the key from a compacted topic.
    #[arg(long, value_name = "FORM", value_enum, default_value_t, conflicts_with_all = ["key", "key_separator"])]
    pub(crate) input: Input,
    /// The partition of every record. Default: by key.
    #[arg(short = 'p', long)]
    pub(crate) partition: Option<u32>,
    /// How durable a record must be before it counts as published: quorum-fsync, quorum or leader.
    #[arg(long, default_value = "quorum-fsync")]
    pub(crate) acks: Acks,
    /// none, gzip, snappy, lz4 or zstd.
    #[arg(short = 'z', long, value_name = "CODEC", default_value = "none", value_parser = parse_compression)]
    pub(crate) compression: Compression,
    /// With json or yaml: print where each record went.
    #[command(flatten)]
    pub(crate) out: Out,
}

/// Either of the two things that `-o` may say behind `consume`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum PositionOrFormat {
    Position(Position),
    Format(Format),
}

impl std::str::FromStr for PositionOrFormat {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(format) = text.parse() {
            return Ok(Self::Format(format));
        }
        text.parse().map(Self::Position).map_err(|why: String| format!("{why}, table, json, yaml"))
    }
}

#[derive(Debug, Args)]
pub(crate) struct Consume {
    /// The topic.
    pub(crate) topic: String,
    /// Read as a member of a consumer group: continue from the group's saved position (from -o if it has none), wait for new records,
    /// and save the position after printing.
    #[arg(short = 'g', long, conflicts_with = "partitions")]
    pub(crate) group: Option<String>,
    /// Only this partition; may be repeated.
    #[arg(short = 'p', long = "partition", value_delimiter = ',')]
    pub(crate) partitions: Vec<u32>,
    /// Where to start: start (the default), end, an offset, -5 (the last five of each partition), or @TIME
    /// (@2026-01-31T12:00:00Z, @-15m, @SECONDS). As everywhere it also takes table, json or yaml; give it twice for both.
    #[arg(
        short = 'o',
        long = "output",
        visible_alias = "position",
        value_name = "POSITION|FORMAT",
        allow_negative_numbers = true
    )]
    pub(crate) position_or_format: Vec<PositionOrFormat>,
    /// Stop after this many records.
    #[arg(short = 'n', long, value_name = "COUNT")]
    pub(crate) number: Option<u64>,
    /// Keep reading and wait for new records.
    #[arg(long)]
    pub(crate) follow: bool,
    /// What kafka-console-consumer calls the default here.
    #[arg(long, hide = true)]
    pub(crate) from_beginning: bool,
    /// Read from replicas in this rack (node.rack) where they are in sync, and from the leaders otherwise.
    #[arg(long, value_name = "RACK", default_value = "", hide_default_value = true)]
    pub(crate) rack: String,
    /// One record: %t topic, %p partition, %o offset, %k key, %v value, %h headers, %T milliseconds since 1970, %% a
    /// percent sign, \n, \t.
    #[arg(short = 'f', long, value_name = "TEMPLATE")]
    pub(crate) format: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Profile {
    /// Store addresses under a name, with the files for TLS. The first profile becomes the default one.
    Create {
        /// The profile's name.
        name: String,
        /// The addresses, also as --server.
        #[arg(value_name = "HOST:PORT,...")]
        servers: String,
    },
    /// Set the default profile.
    Use {
        /// The profile's name.
        name: String,
    },
    /// List the profiles.
    List {
        #[command(flatten)]
        out: Out,
    },
    /// Delete a profile.
    Delete {
        /// The profile's name.
        name: String,
    },
}

/// Where profiles are kept: `HIGHWATER_CLI_CONFIG`, else `highwater/cli.toml` in the user's configuration folder.
pub(crate) fn config_file() -> Option<PathBuf> {
    if let Some(file) = variable("HIGHWATER_CLI_CONFIG") {
        return Some(match (file.strip_prefix("~/"), variable("HOME")) {
            (Some(inside), Some(home)) => PathBuf::from(home).join(inside),
            _ => file.into(),
        });
    }
    let folder = variable("XDG_CONFIG_HOME")
        .map(PathBuf::from)
        .or_else(|| Some(PathBuf::from(variable("HOME")?).join(".config")))?;
    Some(folder.join("highwater").join("cli.toml"))
}

/// What a variable says, if it says anything.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().and_then(said)
}

/// A value without line ends and the quotes that `docker --env-file` keeps. Set and empty is the same as not set.
pub(crate) fn said(value: String) -> Option<String> {
    let text = value.trim();
    let inside = ['"', '\''].into_iter().find_map(|quote| {
        text.strip_prefix(quote)?.strip_suffix(quote).filter(|inside| !inside.contains(quote))
    });
    Some(inside.unwrap_or(text).to_owned()).filter(|text| !text.is_empty())
}

fn parse_pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("write KEY=VALUE".to_owned()),
    }
}

fn parse_compression(text: &str) -> Result<Compression, String> {
    Ok(match text {
        "none" => Compression::None,
        "gzip" => Compression::Gzip,
        "snappy" => Compression::Snappy,
        "lz4" => Compression::Lz4,
        "zstd" => Compression::Zstd,
        _ => return Err("choose one of none, gzip, snappy, lz4, zstd".to_owned()),
    })
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn a_verbs_own_options_stand_apart_from_the_global_ones() {
        let mut cli = Cli::command();
        cli.build();
        let consume = cli.find_subcommand_mut("consume").expect("a verb");
        let help = consume.render_long_help().to_string();
        let (own, global) = help.split_once("Global options:").expect("a heading");
        assert!(own.contains("--follow") && own.contains("--rack"), "{help}");
        for option in ["--server", "--ca-file", "--timeout", "--yes"] {
            assert!(global.contains(option) && !own.contains(option), "{option}: {help}");
        }
        assert!(!global.contains("--group"), "{help}");
    }

    #[test]
    fn what_is_set_and_empty_or_in_quotes_is_understood() {
        let said = |text: &str| said(text.to_owned());
        assert_eq!(said(""), None);
        assert_eq!(said("\"\""), None);
        assert_eq!(said("\"prod\"\r").as_deref(), Some("prod"));
        let cli = Cli::parse_from(["broker-cli", "--ca-file", "", "version"]);
        assert_eq!(cli.global.tls.ca_file, Some(PathBuf::new()));
    }

    #[test]
    fn output_format_may_stand_before_and_behind_the_verb() {
        let cli = Cli::parse_from(["broker-cli", "-o", "json", "topic", "list"]);
        assert_eq!(cli.output, Some(Format::Json));
        let cli = Cli::parse_from(["broker-cli", "topic", "list", "-o", "yaml"]);
        let Command::Topic(Topic::List { out, .. }) = cli.command else { panic!("not a list") };
        assert_eq!(out.format, Some(Format::Yaml));
    }

    #[test]
    fn o_behind_consume_is_a_position_or_a_format_or_both() {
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
