//! The "Targets" section of the results. Every ratio compares figures from the same round, so that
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
const SYNCS_GOAL: Goal = Goal::AtMost(0.4);

/// The bound that a median must meet.
#[derive(Clone, Copy)]
enum Goal {
    AtLeast(f64),
    AtMost(f64),
}

impl fmt::Display for Goal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AtLeast(bound) => write!(f, "at least {bound}"),
            Self::AtMost(bound) => write!(f, "at most {bound}"),
        }
    }
}

/// How a workload's figure is computed from the metric of its sides.
#[derive(Clone, Copy)]
enum Formula {
    Value(&'static str),
    Ratio(&'static str, &'static str),
    RatioToLower(&'static str, [&'static str; 2]),
    RatioToSum(&'static str, [&'static str; 2]),
}

/// A figure and its goal.
#[derive(Clone, Copy)]
struct Target {
    description: &'static str,
    metric: Metric,
    formula: Formula,
    goal: Goal,
}

const fn target(description: &'static str, metric: Metric, formula: Formula, goal: Goal) -> Target {
    Target { description, metric, formula, goal }
}

use Formula::{Ratio, RatioToLower, RatioToSum, Value};
use Goal::{AtLeast, AtMost};

/// The targets of every stock-client workload.
const STOCK_TARGETS: [Target; 4] = [
    target("rate / Kafka's", RATE, Ratio(LISTENER, KAFKA), AtLeast(1.0)),
    target("server CPU / Kafka's", CPU, Ratio(LISTENER, KAFKA), AtMost(0.5)),
    target("slow-sync rate / baseline's", RATE, Ratio(LISTENER_SLOW, BASELINE_SLOW), AtLeast(3.0)),
    target("syncs per request", SYNCS, Value(LISTENER), SYNCS_GOAL),
];

const GRPC_RATE: Target =
    target("gRPC's rate / the Kafka listener's", RATE, Ratio(GRPC, LISTENER), AtLeast(0.9));

/// The other targets, with their workloads.
#[rustfmt::skip]
const TARGETS: &[(&str, Target)] = &[
    ("publish-1k-1p", target("syncs per request, gRPC", SYNCS, Value(GRPC), SYNCS_GOAL)),
    ("publish-1k-1p", target("syncs per request, Kafka listener", SYNCS, Value(LISTENER), SYNCS_GOAL)),
    ("publish-1k-1p", GRPC_RATE),
    (LARGE_BATCHES, GRPC_RATE),
    ("publish-100b-4p", GRPC_RATE),
    (LATENCY, target("gRPC's p50 / the Kafka listener's", P50, Ratio(GRPC, LISTENER), AtMost(1.1))),
    (LATENCY, target("gRPC's p99 / the Kafka listener's", P99, Ratio(GRPC, LISTENER), AtMost(1.1))),
    (LARGE_BATCHES, target("gRPC's rate / the lower of the disk's and bare tonic's", RATE, RatioToLower(GRPC, [DISK, TONIC]), AtLeast(0.85))),
    ("partitions-1000", target("gRPC's rate / Kafka's", RATE, Ratio(GRPC, KAFKA), AtLeast(1.0))),
    ("partitions-1000", target("the Kafka listener's rate / Kafka's", RATE, Ratio(LISTENER, KAFKA), AtLeast(1.0))),
    ("read-1k", target("gRPC's rate / Kafka's", RATE, Ratio(GRPC, KAFKA), AtLeast(1.3))),
    ("read-1k", target("the Kafka listener's rate / Kafka's", RATE, Ratio(LISTENER, KAFKA), AtLeast(1.3))),
    (LATENCY, target("3 nodes, `quorum-fsync`: p50 / (a RAM disk's p50 + one bare sync)", P50, RatioToSum(CLUSTER, [RAM, SHARED_DISK]), AtMost(1.3))),
    (LATENCY, target("3 nodes, `quorum`: p99 / a RAM disk's", P99, Ratio(CLUSTER_QUORUM, RAM_QUORUM), AtMost(1.5))),
    (LATENCY, target("3 nodes, `leader`: p99 / a RAM disk's", P99, Ratio(CLUSTER_LEADER, RAM_LEADER), AtMost(1.5))),
    (LARGE_BATCHES, target("peak memory / baseline's", MEMORY, Ratio(CANDIDATE, BASELINE), AtMost(1.0))),
];

impl Target {
    /// Formats the median and range over the rounds in which all of the figure's sides ran.
    fn result(&self, table: &Table, workload: &str) -> Option<String> {
        let figure = |round: u32| {
            let of = |side: &str| (self.metric)(table.measurement(workload, side, round)?);
            Some(match self.formula {
                Value(side) => of(side)?,
                Ratio(side, other) => of(side)? / of(other)?,
                RatioToLower(side, [first, second]) => of(side)? / of(first)?.min(of(second)?),
                RatioToSum(side, [first, second]) => of(side)? / (of(first)? + of(second)?),
            })
        };
        let spread = Spread::from_values((1..=table.rounds(workload)).filter_map(figure))?;
        let is_met = match self.goal {
            AtLeast(bound) => spread.median >= bound,
            AtMost(bound) => spread.median <= bound,
        };
        Some(Spread::text(Some(spread), 2) + if is_met { "" } else { " **missed**" })
    }
}

/// Writes the section, omitting the targets that were not measured.
pub(super) fn write(f: &mut fmt::Formatter<'_>, table: &Table) -> fmt::Result {
    let stock_row = |workload: &str| {
        let results = STOCK_TARGETS.map(|target| target.result(table, workload));
        let is_measured = results.iter().any(Option::is_some);
        let cells = results.map(Option::unwrap_or_default).join(" | ");
        is_measured.then(|| format!("| {workload} | {cells} |\n"))
    };
    let stock = WORKLOADS.iter().filter(|workload| workload.client.is_some());
    let stock_rows: String = stock.filter_map(|workload| stock_row(workload.name)).collect();
    let row = |(workload, target): &(&str, Target)| {
        let result = target.result(table, workload)?;
        Some(format!("| {workload} | {} | {} | {result} |\n", target.description, target.goal))
    };
    let rows: String = TARGETS.iter().filter_map(row).collect();
    if stock_rows.is_empty() && rows.is_empty() {
        return Ok(());
    }
    writeln!(f, "### Targets\n\nMedian and range of the ratios within each round.\n")?;
    if !stock_rows.is_empty() {
        let columns =
            STOCK_TARGETS.map(|target| format!("{}: {}", target.description, target.goal));
        writeln!(f, "| stock client, one node | {} |", columns.join(" | "))?;
        writeln!(f, "| --- |{}\n{stock_rows}", " ---: |".repeat(columns.len()))?;
    }
    if !rows.is_empty() {
        writeln!(
            f,
            "| workload | figure | target | measured |\n| --- | --- | --- | ---: |\n{rows}"
        )?;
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
    fn missed_target_is_marked() {
        let rates: [(&str, &[f64]); 3] =
            [(GRPC, &[1.0, 8.0]), (DISK, &[1.0, 10.0]), (TONIC, &[1.0, 20.0])];
        let text = table(LARGE_BATCHES, &rates);
        assert!(text.contains("| at least 0.85 | 0.80 (0.80 to 0.80) **missed** |"), "{text}");
    }

    #[test]
    fn default_run_measures_every_side_of_every_target() {
        let stock = WORKLOADS.iter().filter(|workload| workload.client.is_some());
        let stock = stock.flat_map(|workload| STOCK_TARGETS.map(|target| (workload.name, target)));
        for (name, target) in stock.chain(TARGETS.iter().copied()) {
            let workload = WORKLOADS.iter().find(|workload| workload.name == name).unwrap();
            let sides = match target.formula {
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
