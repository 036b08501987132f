//! The arguments of `broker-cli produce`.

use std::time::Duration;

use clap::{Args, ValueEnum};
use highwater_client::{Acks, Compression};

use super::{ScheduleArgs, condition, parse_pair, schema, transaction};

/// The format of standard input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Input {
    /// One value per line, or a key and a value with --key-separator.
    #[default]
    Lines,
    /// Objects with "key", "value", "headers" and "timestamp_ms", or an array of them.
    #[value(alias = "ndjson", alias = "jsonl")]
    Json,
    /// A table. Each row below its header becomes a JSON object.
    #[value(alias = "tsv")]
    Csv,
    /// All of the input is one value, such as an indented document or an image.
    Whole,
}

/// The JSON type of a CSV column's cells.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ColumnType {
    String,
    Number,
    Boolean,
    Json,
}

/// The character before the fraction of a number in CSV.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum DecimalSeparator {
    #[value(alias = ".")]
    Point,
    #[value(alias = ",")]
    Comma,
}

/// The options of `--input csv`.
#[derive(Debug, Default, PartialEq, Args)]
pub(crate) struct CsvArgs {
    /// The column that holds each event's key.
    #[arg(long, value_name = "NAME")]
    pub(crate) key_column: Option<String>,
    /// The character between cells, or tab. Default: a comma, semicolon, tab or |,
    /// detected from the first rows.
    #[arg(long, alias = "delimiter", value_name = "CHARACTER", value_parser = parse_separator)]
    pub(crate) separator: Option<u8>,
    /// Publish a column as string, number, boolean or json; may be repeated. Default: its
    /// type in --value-schema, or else string.
    #[arg(long = "column-type", value_name = "NAME=TYPE", value_parser = parse_column_type)]
    pub(crate) column_types: Vec<(String, ColumnType)>,
    /// The first row is data. The columns are column1, column2 and so on.
    #[arg(long, conflicts_with = "has_header")]
    pub(crate) no_header: bool,
    /// The names of the columns. The first row is then data, unless --has-header is given.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub(crate) columns: Vec<String>,
    /// The first row is a header, even if it looks like data.
    #[arg(long)]
    pub(crate) has_header: bool,
    /// Use point for numbers like 1234.5, or comma for 1.234,5. Default: detected from the
    /// first rows.
    #[arg(long, value_name = "NAME", value_enum)]
    pub(crate) decimal_separator: Option<DecimalSeparator>,
}

#[derive(Debug, Args)]
pub(crate) struct Produce {
    /// Topic name.
    pub(crate) topic: String,
    /// Catches events passed as arguments, so that the error can point to standard input.
    #[arg(hide = true)]
    pub(crate) misplaced: Vec<String>,
    /// Key for every event.
    #[arg(short = 'k', long, conflicts_with = "key_separator")]
    pub(crate) key: Option<String>,
    /// Header to add to every event; may be repeated.
    #[arg(short = 'H', long = "header", value_name = "KEY=VALUE", value_parser = parse_pair)]
    pub(crate) headers: Vec<(String, String)>,
    /// Split each line into key and value at the first occurrence of this text. \t is a tab.
    #[arg(long, value_name = "TEXT")]
    pub(crate) key_separator: Option<String>,
    /// Input format. json accepts what `consume -o json`, the HTTP API and the console write, so
    /// topics can be copied. "value": null is a tombstone, which deletes the key from a compacted
    /// topic.
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t)]
    pub(crate) input: Input,
    /// Print the first events instead of publishing. Checks the format, key, size and partition of
    /// every event, but not permissions, conditions, times or the topic's schema validation.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Partition for every event. Default: chosen by key.
    #[arg(short = 'p', long)]
    pub(crate) partition: Option<u32>,
    /// Durability required before an event is acknowledged: quorum-fsync, quorum or leader.
    #[arg(long, default_value = "quorum-fsync")]
    pub(crate) acks: Acks,
    /// Compression codec: none, gzip, snappy, lz4 or zstd.
    #[arg(short = 'z', long, value_name = "CODEC", default_value = "none", value_parser = parse_compression)]
    pub(crate) compression: Compression,
    /// Publish all events or none, in a transaction with this name. It commits at the end of the
    /// input; an invalid line, an error or Ctrl-C aborts it.
    #[arg(long, value_name = "NAME")]
    pub(crate) transaction: Option<String>,
    /// How long the transaction may stay open, from its first event. Default: 60s.
    #[arg(long, value_name = "TIME", requires = "transaction", value_parser = transaction::parse_timeout)]
    pub(crate) transaction_timeout: Option<Duration>,
    #[command(flatten, next_help_heading = "With --input csv")]
    pub(crate) csv: CsvArgs,
    #[command(flatten, next_help_heading = "Schemas")]
    pub(crate) encoding: schema::EncodingArgs,
    #[command(flatten, next_help_heading = "Conditions")]
    pub(crate) condition: condition::ConditionArgs,
    #[command(flatten, next_help_heading = "Schedules")]
    pub(crate) schedule: ScheduleArgs,
}

fn parse_separator(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("expected tab, or one ASCII character such as ';'".to_owned()),
    }
}

fn parse_column_type(text: &str) -> Result<(String, ColumnType), String> {
    let expected = "expected NAME=string, NAME=number, NAME=boolean or NAME=json";
    let (name, column_type) = text.rsplit_once('=').ok_or(expected)?;
    Ok((name.to_owned(), ColumnType::from_str(column_type, true).map_err(|_| expected)?))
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
