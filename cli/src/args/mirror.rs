//! The `mirror` subcommands.

use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub(crate) enum Mirror {
    /// Start to copy topics, their settings, committed offsets and schemas from a source.
    ///
    /// The copies are read-only until 'mirror promote' or 'mirror failover'.
    Create(MirrorDefinition),
    /// Replace a mirror's patterns. Topics that are already mirrored stay mirrored.
    Alter(MirrorDefinition),
    /// List the mirrors with their progress.
    List,
    /// Show a mirror's topics, lag and recovery point, and everything that is not being copied.
    ///
    /// A mirror's state is catching-up, mirroring, degraded or stopped. A topic's is mirroring,
    /// failed, stopping or stopped.
    Describe {
        /// Mirror name.
        name: String,
    },
    /// Compare the topics with the source, as a promotion or a failover does, and change nothing.
    ///
    /// Without the source, it uses what is last known of it. Exits with 1 if a finding prevents a
    /// promotion. In JSON, `result` is complete, incomplete or unknown.
    Verify {
        /// Mirror name.
        name: String,
        /// Only this topic, or topics with this prefix ('orders*'); may be repeated.
        #[arg(long, value_name = "PATTERN")]
        topics: Vec<String>,
    },
    /// Make the topics writable without loss. Stop the source's producers and consumers first.
    ///
    /// Fails and changes nothing unless the source is idle and fully copied within --timeout.
    Promote(MirrorStop),
    /// Make the topics writable as they are, without the source, and print their end offsets.
    ///
    /// Warns about everything that is or may be missing.
    Failover {
        #[command(flatten)]
        stop: MirrorStop,
        /// Show what it would do, without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
    /// Delete a mirror whose topics have all stopped. The topics stay.
    Delete {
        /// Mirror name.
        name: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct MirrorDefinition {
    /// Name of a source under mirrors.sources in the brokers' configuration.
    pub(crate) name: String,
    /// This topic, or topics with this prefix ('orders*'); may be repeated. A leading '!' excludes
    /// them ('!orders.test*').
    #[arg(long, value_name = "PATTERN", required = true)]
    pub(crate) topics: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct MirrorStop {
    /// Mirror name.
    pub(crate) name: String,
    /// Only this topic, or topics with this prefix ('orders*'); may be repeated. Default: all, and
    /// no new topics are copied.
    #[arg(long, value_name = "PATTERN")]
    pub(crate) topics: Vec<String>,
}
