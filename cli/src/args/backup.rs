//! The arguments of `broker-cli backup` and `broker-cli topic restore`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use clap::builder::BoolishValueParser;
use clap::{ArgGroup, Args, Subcommand, ValueEnum};

use super::{parse_pair, path_parser};
use crate::output::parse_duration;

#[derive(Debug, Subcommand)]
pub(crate) enum Backup {
    /// Save topics, queues, schemas and committed offsets as a new run; only new data is written.
    Create(CreateBackup),
    /// List the runs of a backup.
    List {
        #[command(flatten)]
        location: BackupLocation,
    },
    /// Check every file of a backup and list the damaged ones.
    Verify {
        #[command(flatten)]
        location: BackupLocation,
        /// Only this run: a number from 'backup list', or 'latest'. Default: all.
        #[arg(long)]
        run: Option<RunChoice>,
    },
    /// Create topics, queues and schemas from a backup and restore committed offsets; repeat it to resume.
    Restore(Restore),
    /// Delete old runs and the files that no other run uses; each cluster's last full run stays.
    Prune(Prune),
}

#[derive(Debug, Default, Args)]
pub(crate) struct BackupLocation {
    /// Backup directory, or s3://BUCKET/PREFIX. AWS_REGION and AWS_ENDPOINT_URL select the store.
    pub(crate) location: OsString,
    #[command(flatten)]
    pub(crate) store: StoreArgs,
}

#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct StoreArgs {
    /// Credentials for S3: the keys in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or the role of
    /// this pod or instance.
    #[arg(long, value_name = "SOURCE", default_value = "keys")]
    pub(crate) remote_credentials: CredentialSource,
    /// Put the bucket in the path instead of the host name. Default: true with AWS_ENDPOINT_URL.
    #[arg(long, value_name = "BOOL")]
    pub(crate) remote_path_style: Option<bool>,
}

/// The value of `--remote-credentials`.
#[derive(Clone, Copy, Debug, Default, ValueEnum)]
pub(crate) enum CredentialSource {
    #[default]
    Keys,
    Machine,
}

#[derive(Debug, Args)]
pub(crate) struct RestoreTopic {
    /// The topic's name in tiered storage.
    pub(crate) name: String,
    /// The remote.url of the topic's cluster. AWS_REGION and AWS_ENDPOINT_URL select the store.
    #[arg(long, value_name = "URL")]
    pub(crate) from: String,
    /// The topic's ID, if several topics have had this name.
    #[arg(long)]
    pub(crate) id: Option<String>,
    /// The history to restore, if a recovery or a copy of the cluster has reused offsets. 1 is the
    /// newest; 'remote list' shows them.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) history: Option<u32>,
    /// Also restore events that retention or a trim has deleted, if their objects still exist.
    #[arg(long)]
    pub(crate) include_deleted: bool,
    /// Add the events after the end of an existing topic, such as one restored from a backup.
    #[arg(long, conflicts_with_all = ["into_empty", "replication_factor", "config"])]
    pub(crate) append: bool,
    /// The name of the restored topic.
    #[arg(long = "as", value_name = "NAME", default_value = "{topic}")]
    pub(crate) new_name: String,
    /// Number of replicas per partition. Default: the cluster's setting.
    #[arg(short = 'r', long, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) replication_factor: Option<u32>,
    /// Override a saved topic setting, for example retention.ms=-1; may be repeated.
    #[arg(short = 'c', long = "config", value_name = "KEY=VALUE", value_parser = parse_pair)]
    pub(crate) config: Vec<(String, String)>,
    /// Also restore into an existing topic that has never had an event.
    #[arg(long)]
    pub(crate) into_empty: bool,
    /// Leave out the events of missing or corrupt objects; their offsets become gaps.
    #[arg(long)]
    pub(crate) skip_damaged: bool,
    /// Read and check every object, without restoring the topic.
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) store: StoreArgs,
}

#[derive(Debug, Args)]
pub(crate) struct CreateBackup {
    #[command(flatten)]
    pub(crate) location: BackupLocation,
    /// Only this topic, or topics with this prefix ('orders*'); may be repeated. Default: all.
    #[arg(long = "topics", value_name = "NAME")]
    pub(crate) topics: Vec<String>,
    /// How long to wait for an open transaction that the run cannot leave out.
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = parse_duration)]
    pub(crate) transaction_wait: Duration,
    /// Exit with 4, after saving the run, if permissions may have hidden anything from it.
    #[arg(long, env = "HIGHWATER_BACKUP_REQUIRE_FULL", value_parser = BoolishValueParser::new())]
    #[arg(value_name = "BOOL", num_args = 0..=1, require_equals = true, hide_possible_values = true)]
    #[arg(action = clap::ArgAction::Set, default_value_t = true, default_missing_value = "true")]
    pub(crate) require_full: bool,
    /// Write the outcome to this file, for the textfile collector of Prometheus' node exporter.
    #[arg(long, value_name = "FILE", value_parser = path_parser())]
    pub(crate) metrics_file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct Restore {
    #[command(flatten)]
    pub(crate) location: BackupLocation,
    /// Only this topic, or topics with this prefix ('orders*'); may be repeated. Default: all.
    #[arg(long = "topics", value_name = "NAME")]
    pub(crate) topics: Vec<String>,
    /// The name of each restored topic, for example 'restored-{topic}'.
    #[arg(long = "as", value_name = "NAME", default_value = "{topic}")]
    pub(crate) name: String,
    /// Run to restore: a number from 'backup list', or 'latest'. Default: the newest copy of every
    /// topic.
    #[arg(long)]
    pub(crate) run: Option<RunChoice>,
    /// Override a saved topic setting, for example retention.ms=-1; may be repeated.
    #[arg(short = 'c', long = "config", value_name = "KEY=VALUE", value_parser = parse_pair)]
    pub(crate) config: Vec<(String, String)>,
    /// Do not restore the offsets of this group, or of groups with this prefix ('*' for all); may
    /// be repeated.
    #[arg(long, value_name = "NAME")]
    pub(crate) skip_groups: Vec<String>,
    /// Do not restore this queue, or queues with this prefix ('*' for all); may be repeated.
    #[arg(long, value_name = "NAME")]
    pub(crate) skip_queues: Vec<String>,
    /// Do not restore the schema registry.
    #[arg(long)]
    pub(crate) skip_schemas: bool,
    /// Also restore into existing topics that have never had an event, as after applying an export.
    /// Their saved queues are created again.
    #[arg(long, conflicts_with = "only_schedules")]
    pub(crate) into_empty: bool,
    /// Restore only the schedules, into topics that already exist.
    #[arg(long, conflicts_with_all = ["config", "skip_groups", "skip_queues", "skip_schemas", "skip_damaged"])]
    pub(crate) only_schedules: bool,
    /// With --only-schedules, also publish those whose time has passed, perhaps a second time.
    #[arg(long, requires = "only_schedules")]
    pub(crate) include_overdue: bool,
    /// Restore the intact topics even if others are damaged; still exits with 1.
    #[arg(long)]
    pub(crate) skip_damaged: bool,
    /// Run every check and list the topics to restore, without restoring them.
    #[arg(long)]
    pub(crate) dry_run: bool,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("policy").required(true).multiple(true)))]
pub(crate) struct Prune {
    #[command(flatten)]
    pub(crate) location: BackupLocation,
    /// Keep the newest N complete runs of each --topics selection.
    #[arg(long, value_name = "N", group = "policy", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) keep_last: Option<u32>,
    /// Keep runs younger than this, for example 30d, and the newest complete run of each selection.
    #[arg(long, value_name = "TIME", group = "policy", value_parser = parse_duration)]
    pub(crate) keep_within: Option<Duration>,
    /// Delete this run, even if it is a cluster's last full one; may be repeated.
    #[arg(long = "run", value_name = "RUN", group = "policy", conflicts_with_all = ["keep_last", "keep_within"])]
    pub(crate) runs: Vec<u64>,
    /// List the runs to delete, without deleting them.
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// The value of `--run`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RunChoice {
    Latest,
    Number(u64),
}

impl FromStr for RunChoice {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "latest" => Ok(Self::Latest),
            _ => text.parse().map(Self::Number).map_err(|_| "expected a run number or 'latest'"),
        }
    }
}
