//! The arguments of `broker-cli consume`.

use clap::Args;
use highwater_filter::Filter;

use super::ConsumeQueue;
use crate::output::Format;
use crate::position::Position;

/// A value of `consume -o`, which accepts both start positions and output formats.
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
        text.parse().map(Self::Position).map_err(|cause: String| {
            format!("{cause} (the output formats are table, json and yaml)")
        })
    }
}

#[derive(Debug, Args)]
pub(crate) struct Consume {
    /// Topic names. Several topics are read in turn, or together with --follow or --group.
    #[arg(
        id = "topic",
        value_name = "TOPIC",
        required_unless_present = "queue",
        value_delimiter = ','
    )]
    pub(crate) topics: Vec<String>,
    #[command(flatten)]
    pub(crate) queue: ConsumeQueue,
    /// Join this consumer group: start at its committed offsets (or at --offset if it has none),
    /// wait for new events, and commit after printing.
    #[arg(short = 'g', long, conflicts_with = "partitions")]
    pub(crate) group: Option<String>,
    /// Only this partition; may be repeated.
    #[arg(short = 'p', long = "partition", value_delimiter = ',')]
    pub(crate) partitions: Vec<u32>,
    /// Start position: start (the default), end, an offset, -5 (the last five of each partition),
    /// or a time (2027-01-31T12:00:00Z, -15m, @SECONDS).
    #[arg(long, alias = "from", value_name = "POSITION", allow_hyphen_values = true)]
    pub(crate) offset: Option<Position>,
    /// Stop before this position in each partition, or at its current end. It has the same forms as
    /// --offset. A group accepts only end, and may also print events that arrive meanwhile.
    #[arg(long, alias = "to", value_name = "POSITION", allow_hyphen_values = true, conflicts_with_all = ["follow", "queue"])]
    pub(crate) until: Option<Position>,
    /// Print only this many of each topic's newest events, across its partitions.
    #[arg(long, value_name = "COUNT", conflicts_with_all = ["offset", "until", "from_beginning", "filter", "follow", "group", "queue"], value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) last: Option<u32>,
    /// Output format: table, json or yaml. It also accepts a position, as --offset does.
    #[arg(
        short = 'o',
        long = "output",
        alias = "position",
        value_name = "FORMAT",
        allow_hyphen_values = true
    )]
    pub(crate) position_or_format: Vec<PositionOrFormat>,
    /// Print only the events that match, as in the console's search: 'refund key=o-1
    /// json.total>=100 OR header.source=shop'. A group also commits the events that do not match.
    #[arg(long, conflicts_with = "queue", value_parser = Filter::parse)]
    pub(crate) filter: Option<Filter>,
    /// Stop after printing this many events.
    #[arg(short = 'n', long, value_name = "COUNT")]
    pub(crate) number: Option<u64>,
    /// Keep reading and wait for new events.
    #[arg(long)]
    pub(crate) follow: bool,
    /// Also print the events of open and aborted transactions.
    #[arg(long)]
    pub(crate) uncommitted: bool,
    /// Print Avro, Protobuf and JSON Schema keys and values as JSON, using the schema registry.
    #[arg(long)]
    pub(crate) decode: bool,
    /// How --decode prints an Avro union: plain (the default), or named for {"BRANCH": VALUE}.
    #[arg(long, value_name = "FORM", requires = "decode")]
    pub(crate) unions: Option<highwater_schemas::Unions>,
    /// Accepted for compatibility with kafka-console-consumer; this is already the default.
    #[arg(long, hide = true)]
    pub(crate) from_beginning: bool,
    /// Read from replicas in this rack (node.rack) where they are in sync, and from the leaders
    /// otherwise.
    #[arg(long, value_name = "RACK", default_value = "", hide_default_value = true)]
    pub(crate) rack: String,
    /// Template for each event: %t topic, %p partition, %o offset, %k key, %v value, %h headers,
    /// %T milliseconds since 1970, %% a percent sign, \n, \t. The name of an output format selects
    /// that format.
    #[arg(short = 'f', long, value_name = "TEMPLATE")]
    pub(crate) format: Option<String>,
}
