//! The "Ratios" section of the results. Every ratio compares figures from the same round, so that
//! a change in the machine's speed affects both of them.

use std::fmt;

use super::plan::WORKLOADS;
use super::plan::side::*;
use super::table::{Measurement, Spread, Table};

type Metric = fn(&Measurement) -> Option<f64>;

const RATE: Metric = |measurement| Some(measurement.records_per_second);
const CPU: Metric = |measurement| measurement.server_cpu_seconds_per_million_records;
const MEMORY: Metric = |measurement| Some(measurement.server_memory_bytes? as f64);
const SYNCS: Metric = |measurement| measurement.syncs_per_request;
const P50: Metric = |measurement| Some(measurement.ack_latency_us.as_ref()?.p50 as f64);
const P99: Metric = |measurement| Some(measurement.ack_latency_us.as_ref()?.p99 as f64);

const LARGE_BATCHES: &str = "publish-1k-4p";
const LATENCY: &str = "latency-2000";

/// How a workload's figure is computed from the metric of its sides.
#[derive(Clone, Copy)]
enum Formula {
    Value(&'static str),
    Ratio(&'static str, &'static str),
    RatioToLower(&'static str, [&'static str; 2]),
    RatioToSum(&'static str, [&'static str; 2]),
}

/// A value derived from the measurements of one round.
#[derive(Clone, Copy)]
struct Figure {
    description: &'static str,
    metric: Metric,
    formula: Formula,
}

const fn figure(description: &'static str, metric: Metric, formula: Formula) -> Figure {
    Figure { description, metric, formula }
}

use Formula::{Ratio, RatioToLower, RatioToSum, Value};

/// The figures of every stock-client workload.
const STOCK_FIGURES: [Figure; 4] = [
    figure("rate / Kafka's", RATE, Ratio(LISTENER, KAFKA)),
    figure("server CPU / Kafka's", CPU, Ratio(LISTENER, KAFKA)),
    figure("slow-sync rate / baseline's", RATE, Ratio(LISTENER_SLOW, BASELINE_SLOW)),
    figure("syncs per request", SYNCS, Value(LISTENER)),
];

const GRPC_RATE: Figure = figure("gRPC's rate / the Kafka listener's", RATE, Ratio(GRPC, LISTENER));

/// The other figures, with their workloads.
#[rustfmt::skip]
const FIGURES: &[(&str, Figure)] = &[
    ("publish-1k-1p", figure("syncs per request, gRPC", SYNCS, Value(GRPC))),
    ("publish-1k-1p", figure("syncs per request, Kafka listener", SYNCS, Value(LISTENER))),
    ("publish-1k-1p", GRPC_RATE),
    (LARGE_BATCHES, GRPC_RATE),
    ("publish-100b-4p", GRPC_RATE),
    (LATENCY, figure("gRPC's p50 / the Kafka listener's", P50, Ratio(GRPC, LISTENER))),
    (LATENCY, figure("gRPC's p99 / the Kafka listener's", P99, Ratio(GRPC, LISTENER))),
    (LARGE_BATCHES, figure("gRPC's rate / the lower of the disk's and bare tonic's", RATE, RatioToLower(GRPC, [DISK, TONIC]))),
    ("partitions-1000", figure("gRPC's rate / Kafka's", RATE, Ratio(GRPC, KAFKA))),
    ("partitions-1000", figure("the Kafka listener's rate / Kafka's", RATE, Ratio(LISTENER, KAFKA))),
    ("read-1k", figure("gRPC's rate / Kafka's", RATE, Ratio(GRPC, KAFKA))),
    ("read-1k", figure("the Kafka listener's rate / Kafka's", RATE, Ratio(LISTENER, KAFKA))),
    (LATENCY, figure("3 nodes, `quorum-fsync`: p50 / (a RAM disk's p50 + one bare sync)", P50, RatioToSum(CLUSTER, [RAM, SHARED_DISK]))),
    (LATENCY, figure("3 nodes, `quorum`: p99 / a RAM disk's", P99, Ratio(CLUSTER_QUORUM, RAM_QUORUM))),
    (LATENCY, figure("3 nodes, `leader`: p99 / a RAM disk's", P99, Ratio(CLUSTER_LEADER, RAM_LEADER))),
    (LARGE_BATCHES, figure("peak memory / baseline's", MEMORY, Ratio(CANDIDATE, BASELINE))),
];

impl Figure {
    /// Formats the median and range over the rounds in which all of the figure's sides ran.
    fn result(&self, table: &Table, workload: &str) -> Option<String> {
        let value = |round: u32| {
            let of = |side: &str| (self.metric)(table.measurement(workload, side, round)?);
            Some(match self.formula {
                Value(side) => of(side)?,
                Ratio(side, other) => of(side)? / of(other)?,
                RatioToLower(side, [first, second]) => of(side)? / of(first)?.min(of(second)?),
                RatioToSum(side, [first, second]) => of(side)? / (of(first)? + of(second)?),
            })
        };
        let spread = Spread::from_values((1..=table.rounds(workload)).filter_map(value))?;
        Some(Spread::text(Some(spread), 2))
    }
}

/// Writes the section, omitting the figures that were not measured.
pub(super) fn write(f: &mut fmt::Formatter<'_>, table: &Table) -> fmt::Result {
    let stock_row = |workload: &str| {
        let results = STOCK_FIGURES.map(|figure| figure.result(table, workload));
        let is_measured = results.iter().any(Option::is_some);
        let cells = results.map(Option::unwrap_or_default).join(" | ");
        is_measured.then(|| format!("| {workload} | {cells} |\n"))
    };
    let stock = WORKLOADS.iter().filter(|workload| workload.client.is_some());
    let stock_rows: String = stock.filter_map(|workload| stock_row(workload.name)).collect();
    let row = |(workload, figure): &(&str, Figure)| {
        let result = figure.result(table, workload)?;
        Some(format!("| {workload} | {} | {result} |\n", figure.description))
    };
    let rows: String = FIGURES.iter().filter_map(row).collect();
    if stock_rows.is_empty() && rows.is_empty() {
        return Ok(());
    }
    writeln!(f, "### Ratios\n\nMedian and range of the ratios within each round.\n")?;
    if !stock_rows.is_empty() {
        let columns = STOCK_FIGURES.map(|figure| figure.description);
        writeln!(f, "| stock client, one node | {} |", columns.join(" | "))?;
        writeln!(f, "| --- |{}\n{stock_rows}", " ---: |".repeat(columns.len()))?;
    }
    if !rows.is_empty() {
        writeln!(f, "| workload | figure | measured |\n| --- | --- | ---: |\n{rows}")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(workload: &str, rates: &[(&str, &[f64])]) -> String {
        let mut table = Table::new();
        for (side, rates) in rates {
            for (round, rate) in (0..).zip(*rates) {
                table.add(Measurement::example(workload, side, round, *rate), "");
            }
        }
        table.to_string()
    }

    #[test]
    fn ratios_pair_the_warm_rounds_in_which_both_sides_ran() {
        let ours: &[f64] = &[1.0, 10.0, 20.0, 90.0, 7.0];
        let text = table("java-1k-1part", &[(LISTENER, ours), (KAFKA, &[9.0, 5.0, 40.0, 30.0])]);
        assert!(text.contains("| java-1k-1part | 2.00 (0.50 to 3.00) |  |  |  |\n"), "{text}");
    }

    #[test]
    fn ratio_uses_the_lower_of_two_limits() {
        let rates: [(&str, &[f64]); 3] =
            [(GRPC, &[1.0, 8.0]), (DISK, &[1.0, 10.0]), (TONIC, &[1.0, 20.0])];
        let text = table(LARGE_BATCHES, &rates);
        assert!(text.contains("bare tonic's | 0.80 (0.80 to 0.80) |"), "{text}");
    }

    #[test]
    fn default_run_measures_every_side_of_every_figure() {
        let stock = WORKLOADS.iter().filter(|workload| workload.client.is_some());
        let stock = stock.flat_map(|workload| STOCK_FIGURES.map(|figure| (workload.name, figure)));
        for (name, figure) in stock.chain(FIGURES.iter().copied()) {
            let workload = WORKLOADS.iter().find(|workload| workload.name == name).unwrap();
            let sides = match figure.formula {
                Value(side) => vec![side],
                Ratio(side, other) => vec![side, other],
                RatioToLower(side, [a, b]) | RatioToSum(side, [a, b]) => vec![side, a, b],
            };
            for side in sides {
                assert!(workload.runs_by_default_on(side), "{name} does not run on {side}");
            }
        }
    }
}
