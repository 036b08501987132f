//! The command-line interface.

use clap::{Arg, Args, Parser, Subcommand};

use crate::ask::AskArgs;
use crate::failover::FailoverArgs;
use crate::floor::{FloorArgs, NodeArgs};
use crate::load::{Load, ReadOptions};
use crate::queue::QueueArgs;
use crate::rebalance::RebalanceArgs;
use crate::schedules::SchedulesArgs;
use crate::storage::StorageArgs;

/// Measures a running Highwater cluster.
#[derive(Debug, Parser)]
#[command(version = env!("HIGHWATER_BUILD"), max_term_width = 100)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Measure publishing, at full speed or at a fixed rate.
    #[command(mut_arg("records", require_extent))]
    Produce(Produce),
    /// Measure reading a topic from its start.
    Consume(Consume),
    /// Measure end-to-end latency, from an event's scheduled send time until it is read.
    #[command(mut_arg("records", require_extent))]
    E2e(Load),
    /// Measure the least latency and CPU time that three synced replicas need on this machine.
    Floor(FloorArgs),
    /// Run one of the three processes of `floor`.
    #[command(hide = true)]
    FloorNode(NodeArgs),
    /// Measure publishing, delivery and acknowledgement through a queue; prints JSON.
    Queue(QueueArgs),
    /// Measure the longest gap in acknowledgements while a command injects a fault.
    Failover(FailoverArgs),
    /// Measure delays of moved and unmoved partitions while group members join, leave and crash.
    Rebalance(RebalanceArgs),
    /// Measure request-response latency against an in-process echo service.
    Ask(AskArgs),
    /// Measure the memory of pending schedules, and how late due ones are published.
    Schedules(SchedulesArgs),
    /// Compare the log engine with a bare loop that does the same I/O.
    Storage(StorageArgs),
    /// Measure this or another broker with one load generator; scripts/measure/compare starts the servers.
    #[cfg(feature = "compare")]
    Compare(crate::compare::CompareArgs),
    /// Compare work queues with other brokers; scripts/measure/compare --queues starts the servers.
    #[cfg(feature = "compare")]
    CompareQueues(crate::compare::queues::QueuesArgs),
    /// Compare with other brokers; requires a build with `--features compare`.
    #[cfg(not(feature = "compare"))]
    Compare,
}

/// Unlike a read, publishing has no natural end.
fn require_extent(records: Arg) -> Arg {
    records.required_unless_present("duration").help("Number of records")
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Produce {
    #[command(flatten)]
    pub(crate) load: Load,
    /// Register a schema under the subject TOPIC-value, and begin each value with its ID.
    #[arg(long)]
    pub(crate) schema: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Consume {
    #[command(flatten)]
    pub(crate) load: Load,
    #[command(flatten)]
    pub(crate) read_options: ReadOptions,
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn command_line_definition_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn unknown_storage_case_group_is_rejected() {
        let parse = |only| Cli::try_parse_from(["bench", "storage", "--only", only]);
        assert!(parse("append,read").is_ok());
        assert!(parse("append,raed").unwrap_err().to_string().contains("'raed'"));
    }

    #[test]
    fn only_consume_runs_without_records_or_duration() {
        let parse = |command| Cli::try_parse_from(["bench", command, "--topic", "t"]);
        assert!(parse("consume").is_ok());
        assert!(parse("e2e").unwrap_err().to_string().contains("--records"));
    }

    #[test]
    fn load_requires_either_records_or_duration() {
        let parse = |more: &[&str]| {
            Cli::try_parse_from([&["bench", "produce", "--topic", "t"], more].concat())
        };
        assert!(parse(&["--records", "10"]).is_ok());
        assert!(parse(&["--duration", "10"]).is_ok());
        assert!(parse(&[]).is_err());
        assert!(parse(&["--records", "10", "--duration", "10"]).is_err());
        let error = parse(&["--records", "10", "--group", "g"]).unwrap_err();
        assert!(error.to_string().contains("--group"), "--group applies only to consume: {error}");
    }
}
