//! The arguments of `broker-cli cluster`.

use std::fmt;
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use serde::{Deserialize, Serialize};

use crate::output::parse_duration;

/// Whether the cluster balances itself and replaces dead nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum BalanceMode {
    On,
    Off,
}

impl From<bool> for BalanceMode {
    fn from(is_on: bool) -> Self {
        if is_on { Self::On } else { Self::Off }
    }
}

impl fmt::Display for BalanceMode {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::On => "on",
            Self::Off => "off",
        })
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Cluster {
    /// Write the certificates and the configuration of a secured cluster.
    ///
    /// DIRECTORY gets a folder for each host, to copy to /etc/highwater there, and ca.pem for the
    /// clients. Keep DIRECTORY safe: it has the keys of the CAs. To add a node or to renew a node's
    /// certificates, run this again with its host. It connects to no broker.
    Init(ClusterInit),
    /// Show the cluster's ID, version and size.
    Info,
    /// Check the cluster's health. Exits with 10 if it is unhealthy.
    ///
    /// Also lists findings about groups, queues, schedules, schemas, mirrors and uploads. They do
    /// not change the exit code, but the first line states if events are at risk or a check has
    /// failed. In JSON, `findings` has everything, each with its remedies.
    Health {
        /// Wait up to --timeout until the cluster is healthy and no change is in progress. Exits
        /// early with 10 if a problem needs an operator.
        #[arg(long)]
        wait: bool,
        /// Check whether this node can be stopped safely now. If not, lists the reasons and exits
        /// with 10.
        #[arg(long, value_name = "NODE")]
        without: Option<u64>,
        /// Check whether all nodes of this rack can be stopped safely now. If not, lists the
        /// reasons and exits with 10.
        #[arg(long, value_name = "RACK", conflicts_with_all = ["without", "readyz"])]
        without_rack: Option<String>,
        /// Query only this node's HTTP readiness endpoint, for container health checks.
        #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["wait", "without"])]
        readyz: Option<String>,
    },
    /// List the nodes, with their votes, racks and free space.
    Members {
        /// Exit with 10 if a member has one of these internal addresses. Use it before you delete
        /// machines.
        #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',')]
        none_at: Vec<String>,
    },
    /// Show what is moving and why, or turn automatic balancing on or off.
    ///
    /// Lists the first 100 moves in progress. The cluster is balanced only if there are no moves
    /// and no obstacles. While balancing is off, the planned moves are those that 'on' would start.
    /// Turning it off lets the moves in progress finish.
    ///
    /// In JSON, a move's `reason` is replication_factor, removal, replacement, racks, free_space,
    /// topic_spread, disk_use, replica_count, leaders, assignment (by a user), cancellation or
    /// unspecified.
    Balance {
        /// Whether the cluster spreads replicas and leaders, and replaces dead nodes, by itself.
        mode: Option<BalanceMode>,
    },
    /// Prepare a node for maintenance: it hands over its leaderships, and is not replaced if it
    /// stops.
    ///
    /// Waits until the node leads no partition, or is down. Otherwise it lists the remaining
    /// partitions, and the node stays drained. It exits with 5 after --timeout, and with 10 if only
    /// an operator can help or nothing was handed over for 10 s. Repeating it sets a new end.
    ///
    /// In JSON, a partition's `why` is one_replica, no_available_replica (the other nodes are down
    /// or drained), no_replica_in_sync, or pending (for example, the other disks are full).
    Drain {
        /// Node ID.
        node: u64,
        /// How long the node stays drained, from now; at most 30d.
        #[arg(long = "for", value_name = "TIME", default_value = "1h", value_parser = parse_duration)]
        duration: Duration,
        /// End the drain now. Also succeeds if the node is not drained.
        #[arg(long, conflicts_with = "duration")]
        undo: bool,
    },
    /// Transfer the leadership of a partition to another replica.
    TransferLeader {
        /// Topic name.
        topic: String,
        /// Partition number.
        #[arg(short = 'p', long)]
        partition: u32,
        /// ID of the new leader. Default: the most caught-up replica.
        #[arg(long, value_name = "NODE")]
        to: Option<u64>,
    },
    /// Reassign a partition to other nodes. Its data moves in the background, and balancing then
    /// leaves it there, except to replace a dead node.
    Move {
        /// Topic name.
        topic: String,
        /// Partition number.
        #[arg(short = 'p', long)]
        partition: u32,
        /// IDs of the nodes that should hold a replica, preferred leader first.
        #[arg(long, value_name = "NODE,...", value_delimiter = ',', required = true)]
        to: Vec<u64>,
    },
    /// Replace a replica that has lost its data. Its remaining files are set aside.
    ReplaceReplica {
        /// Topic name.
        topic: String,
        /// Partition number.
        #[arg(short = 'p', long)]
        partition: u32,
        /// ID of the node that holds the replica.
        #[arg(long, value_name = "NODE")]
        node: u64,
        /// Show what it would do, without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
    /// Complete an upgrade: enable the new version's features, and rule out a downgrade.
    Finalize {
        /// Show what would change, without changing it.
        #[arg(long)]
        dry_run: bool,
    },
    /// Cancel a node's removal, or allow a node that lost its data to rejoin with an empty data
    /// directory. New nodes join automatically and do not need this command.
    AddNode {
        /// Node ID.
        node: u64,
        /// Show what it would do, without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
    /// Remove a live or dead node after moving its replicas to other nodes. Its ID cannot be
    /// reused.
    RemoveNode {
        /// Node ID.
        node: u64,
        /// Wait up to --timeout for the removal to finish.
        #[arg(long)]
        wait: bool,
        /// Show what it would do, without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
    /// Recover partitions, or the cluster's metadata, from one copy: after a majority of the
    /// replicas is permanently lost or damaged, or if replicas conflict.
    ///
    /// A damaged copy keeps every intact event. A tiered partition continues from the object store
    /// if that has more. Without --from or --all, only lists the copies and what each would lose.
    #[command(group = ArgGroup::new("lost").required(true).args(["partition", "all", "metadata", "resume_cleanup"]))]
    Recover {
        /// Topic name.
        topic: Option<String>,
        /// Partition number.
        #[arg(short = 'p', long, requires = "topic")]
        partition: Option<u32>,
        /// Recover every partition that has no leader or is in conflict, in the topic or else in
        /// the whole cluster. Each keeps the side that serves, or else its most complete copy. If
        /// all nodes are up, this includes the metadata.
        #[arg(long)]
        all: bool,
        /// Show which copies would be used and what would be lost, without changing anything.
        #[arg(long)]
        dry_run: bool,
        /// Give up uploaded events that cannot be read, or that conflict with the replica.
        #[arg(long, conflicts_with = "metadata")]
        abandon_uploads: bool,
        /// Continue from the uploaded events even if they conflict with the replica.
        #[arg(long, conflicts_with_all = ["metadata", "abandon_uploads"])]
        prefer_uploads: bool,
        /// Recover the cluster's metadata instead of a partition.
        #[arg(long, conflicts_with_all = ["topic", "partition"])]
        metadata: bool,
        /// Unset cleanup.paused in all topics. A recovery of the metadata sets it.
        #[arg(long, conflicts_with_all = ["topic", "from"])]
        resume_cleanup: bool,
        /// ID of the node to recover from. Data that only the lost replicas had is discarded.
        #[arg(long, value_name = "NODE")]
        from: Option<u64>,
    },
    /// List the replicas that were set aside, or print the events that their partition lacks.
    ///
    /// With -p, it prints one JSON object per event, which 'produce --input json' accepts. Events of
    /// transactions that were not committed are left out.
    LostEvents(LostEvents),
    /// Show the moves that would spread replicas and leaders evenly.
    ///
    /// One run starts up to 10,000 moves. After a timeout some may have started, and you can repeat
    /// the command. Turn balancing off before --cancel, or it starts the moves again.
    Rebalance {
        /// Start the moves in the background; 'cluster balance' shows their progress.
        #[arg(long)]
        execute: bool,
        /// Return the partitions that are moving to their previous nodes. Repairs, node removals
        /// and moves off a node that is down continue.
        #[arg(long, conflicts_with = "execute")]
        cancel: bool,
        /// Only show the moves, which is the default.
        #[arg(long = "dry-run", conflicts_with_all = ["execute", "cancel"])]
        _dry_run: bool,
    },
}

#[derive(Args, Debug)]
pub(crate) struct LostEvents {
    /// Topic name, or the ID of a topic that the cluster no longer knows.
    pub(crate) topic: Option<String>,
    /// Print the events of this partition.
    #[arg(short = 'p', long, requires = "topic")]
    pub(crate) partition: Option<u32>,
    /// Use only the copies on this node.
    #[arg(long, value_name = "NODE")]
    pub(crate) node: Option<u64>,
    /// Use only the copy in this directory, as listed.
    #[arg(long, value_name = "NAME")]
    pub(crate) directory: Option<String>,
    /// Print from this offset. Default: the first that the partition may lack.
    #[arg(long, requires = "partition", value_parser = clap::value_parser!(i64).range(0..))]
    pub(crate) offset: Option<i64>,
    /// Delete the selected copies of --node, unless one may have events that its partition lacks.
    #[arg(long, requires = "node", conflicts_with = "offset")]
    pub(crate) delete: bool,
    /// With --delete, also delete copies that may have such events.
    #[arg(long, requires = "delete")]
    pub(crate) discard_events: bool,
    /// With --delete, show what it would do, without changing anything.
    #[arg(long, requires = "delete")]
    pub(crate) dry_run: bool,
}

#[derive(Debug, Args)]
pub(crate) struct ClusterInit {
    /// The name or IP address of each node, by which clients and the other nodes reach it.
    #[arg(required = true, value_name = "HOST")]
    pub(crate) hosts: Vec<String>,
    /// Where to write the files.
    #[arg(long = "dir", value_name = "DIR", default_value = "highwater")]
    pub(crate) directory: std::path::PathBuf,
    /// A further name by which clients reach the nodes, such as a load balancer's; may be repeated.
    #[arg(long = "name", value_name = "HOST")]
    pub(crate) names: Vec<String>,
    /// How long the nodes' certificates are valid, in days.
    #[arg(long, default_value_t = 730, value_parser = clap::value_parser!(u32).range(1..=3_650))]
    pub(crate) days: u32,
}
