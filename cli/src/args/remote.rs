//! The `remote` subcommands.

use clap::{Args, Subcommand};

use super::StoreArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum Remote {
    /// Check that all nodes can use the same store, and that no object is missing. Exits with 10 if not.
    Check,
    /// List the tiered topics in a store, and the commands that restore them. Needs no cluster.
    List(ListRemote),
    /// Replace a partition's lost or corrupt manifest with one that lists its objects.
    ///
    /// Downloads and verifies every object, with the AWS_* variables of this shell. Fails if two
    /// objects have different events at one offset. The retention of the events starts again.
    RebuildManifest(RebuildManifest),
    /// Show the local and remote part of each tiered partition, its uploads and its last scrub.
    ///
    /// An upload's state is ok, retrying, stalled, paused or unknown. A scrub's is ok, damaged,
    /// unchecked or unknown.
    Status {
        /// Only this topic.
        topic: Option<String>,
    },
    /// Make this cluster the owner of its objects, instead of a copy of it or its original.
    TakeOver(TakeOverRemote),
}

#[derive(Debug, Args)]
pub(crate) struct TakeOverRemote {
    /// Count the objects that would be deleted, without changing anything.
    #[arg(long)]
    pub(crate) dry_run: bool,
}

#[derive(Debug, Args)]
pub(crate) struct RebuildManifest {
    /// The manifest's key, as 'remote status' names it. If the partition's replicas are lost too,
    /// its directory: CLUSTER-ID/TOPIC-ID/PARTITION.
    pub(crate) key: String,
    /// The cluster's remote.url. With this option, the command needs no cluster.
    #[arg(long)]
    pub(crate) url: Option<String>,
    /// Give up the objects before this offset.
    #[arg(long, value_name = "OFFSET", default_value_t = 0, hide_default_value = true)]
    pub(crate) start_offset: u64,
    /// Show the result without storing it.
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) store: StoreArgs,
}

#[derive(Debug, Args)]
pub(crate) struct ListRemote {
    /// A cluster's remote.url. AWS_REGION and AWS_ENDPOINT_URL select the store.
    pub(crate) url: String,
    /// Only topics of this name.
    #[arg(long, value_name = "NAME")]
    pub(crate) topic: Option<String>,
    #[command(flatten)]
    pub(crate) store: StoreArgs,
}
