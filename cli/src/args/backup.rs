//! The arguments of `broker-cli backup`.

use std::path::PathBuf;

use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Backup {
    /// Save topics with their records, and the positions of groups. Into a folder that holds a backup only what is new is written.
    Create {
        /// The folder.
        folder: PathBuf,
        /// Only this topic, or those whose names begin so ('orders*'); may be repeated. Default: all.
        #[arg(long = "topics", value_name = "NAME")]
        topics: Vec<String>,
    },
    /// Read a backup and say whether it is whole.
    Verify {
        /// The folder.
        folder: PathBuf,
    },
    /// Create the topics of a backup with their records, and put the groups where they were.
    Restore {
        /// The folder.
        folder: PathBuf,
        /// Only this topic, or those whose names begin so; may be repeated. Default: all.
        #[arg(long = "topics", value_name = "NAME")]
        topics: Vec<String>,
        /// What to call each topic, for example 'restored-{topic}'.
        #[arg(long = "as", value_name = "NAME", default_value = "{topic}")]
        name: String,
    },
}
