//! The results: every measurement as JSON, and medians, ranges and ratios as Markdown tables.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Side, Workload};
use crate::latency::Percentiles;
use crate::processes::Sample;
use crate::report::{Machine, Measured};

/// The Highwater sides that all others are compared with.
const OURS: [&str; 2] = ["highwater-1 quorum-fsync", "highwater-3 quorum-fsync"];

/// One measurement.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Measurement {
    workload: String,
    side: String,
    durability: String,
    /// The round number. Round 0 is the cold round, which the medians exclude.
    round: u32,
    /// The requested duration.
    seconds: u64,
    /// The run's `--note`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    note: String,
    records_per_second: f64,
    megabytes_per_second: f64,
    ack_latency_us: Option<Percentiles>,
    end_to_end_latency_us: Option<Percentiles>,
    server_cpu_seconds_per_million_records: Option<f64>,
    /// Anonymous resident memory of all the side's processes after the measurement.
    server_memory_bytes: Option<u64>,
}

impl Measurement {
    pub(super) fn new(
        side: &dyn Side,
        workload: &Workload,
        (round, asked_seconds): (u32, u64),
        measured: &Measured,
        before: &[Sample],
        after: &[Sample],
    ) -> Self {
        let cpu = |samples: &[Sample]| samples.iter().map(|it| it.cpu_seconds).sum::<f64>();
        let seconds = measured.seconds.max(f64::MIN_POSITIVE);
        // Omit CPU time if a process was not sampled, or for a read workload, where it includes
        // publishing.
        let seen = !after.is_empty() && before.len() == after.len();
        let counted = seen && !workload.read;
        let per_million = (cpu(after) - cpu(before)) * 1e6 / measured.records.max(1) as f64;
        Self {
            workload: workload.name.to_owned(),
            side: side.name().to_owned(),
            durability: side.durability().to_owned(),
            round,
            seconds: asked_seconds,
            note: String::new(),
            records_per_second: measured.records as f64 / seconds,
            megabytes_per_second: measured.bytes as f64 / 1e6 / seconds,
            // At full speed, latency only reflects the queue length.
            ack_latency_us: workload.rate.and(measured.latency.clone()),
            end_to_end_latency_us: measured.end_to_end.clone(),
            server_cpu_seconds_per_million_records: counted.then_some(per_million),
            server_memory_bytes: seen
                .then(|| after.iter().map(|sample| sample.rss_anonymous_bytes).sum()),
        }
    }
}

impl fmt::Display for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rate = self.records_per_second;
        write!(f, "{rate:>10.0} records/s {:>7.1} MB/s", self.megabytes_per_second)?;
        if let Some(latency) = &self.ack_latency_us {
            write!(f, "  ack p50 {} p99 {} us", latency.p50, latency.p99)?;
        }
        Ok(())
    }
}

/// All measurements of a run, plus those kept from earlier runs.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Table {
    version: String,
    optimized: bool,
    machine: Machine,
    slots: Vec<Measurement>,
}

/// The median, minimum and maximum of some values.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Spread {
    pub(super) median: f64,
    pub(super) least: f64,
    pub(super) greatest: f64,
}

/// One side's result for a metric, drawn as a bar.
pub(super) struct Bar {
    pub(super) side: String,
    /// Whether this side syncs before it acknowledges.
    pub(super) synced: bool,
    pub(super) spread: Spread,
}

/// A side's latency curve, as (quantile, microseconds) points.
pub(super) struct Curve {
    pub(super) side: String,
    pub(super) synced: bool,
    pub(super) points: Vec<(f64, f64)>,
}

impl Spread {
    fn of(figures: impl Iterator<Item = f64>) -> Option<Self> {
        let mut figures: Vec<f64> = figures.collect();
        figures.sort_by(f64::total_cmp);
        let (least, greatest) = (*figures.first()?, *figures.last()?);
        let half = figures.len() / 2;
        let median = match figures.len() % 2 {
            0 => f64::midpoint(figures[half - 1], figures[half]),
            _ => figures[half],
        };
        Some(Self { median, least, greatest })
    }

    /// Formats the median and range with `digits` decimals.
    fn text(found: Option<Self>, digits: usize) -> String {
        found.map_or_else(String::new, |Self { median, least, greatest }| {
            format!("{median:.digits$} ({least:.digits$} to {greatest:.digits$})")
        })
    }
}

impl Table {
    pub(super) fn new() -> Self {
        Self {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            optimized: !cfg!(debug_assertions),
            machine: Machine::detect(),
            slots: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, slot: Measurement, note: &str) {
        self.slots.push(Measurement { note: note.to_owned(), ..slot });
    }

    /// Keeps the results of an earlier run, except for the workloads in `but`.
    pub(super) fn keep(&mut self, earlier: Self, but: &[&Workload]) {
        let is_remeasured =
            |slot: &Measurement| but.iter().any(|workload| workload.name == slot.workload);
        self.slots.extend(earlier.slots.into_iter().filter(|slot| !is_remeasured(slot)));
    }

    /// Describes a workload's rounds, machine, note and build.
    pub(super) fn conditions(&self, workload: &str) -> String {
        let of_it = || self.slots.iter().filter(|slot| slot.workload == workload);
        let rounds = of_it().map(|slot| slot.round).max().unwrap_or(0);
        let seconds = of_it().map(|slot| slot.seconds).max().unwrap_or(0);
        let note = of_it().map(|slot| slot.note.as_str()).find(|note| !note.is_empty());
        let note = note.map_or_else(String::new, |note| format!(" {note}."));
        let slow = if self.optimized { "" } else { " NOT an optimised build." };
        format!(
            "Medians of {rounds} rounds of {seconds} s, alternating between systems. {}.{note}{slow}",
            self.machine
        )
    }

    /// Returns the workloads in order of first appearance.
    pub(super) fn workloads(&self) -> Vec<String> {
        let mut workloads: Vec<String> = Vec::new();
        for slot in &self.slots {
            if !workloads.contains(&slot.workload) {
                workloads.push(slot.workload.clone());
            }
        }
        workloads
    }

    pub(super) fn is_latency(&self, workload: &str) -> bool {
        let timed = |slot: &Measurement| slot.workload == workload && slot.ack_latency_us.is_some();
        self.slots.iter().any(timed)
    }

    /// Returns a bar for each side that has the metric that `figure` extracts.
    fn bars(&self, workload: &str, figure: fn(&Measurement) -> Option<f64>) -> Vec<Bar> {
        let bar = |slot: &Measurement| {
            let spread = self.spread(workload, &slot.side, figure)?;
            Some(Bar { side: slot.side.clone(), synced: is_synced(slot), spread })
        };
        self.sides(workload).into_iter().filter_map(bar).collect()
    }

    pub(super) fn rates(&self, workload: &str) -> Vec<Bar> {
        self.bars(workload, |slot| Some(slot.megabytes_per_second))
    }

    pub(super) fn cpu(&self, workload: &str) -> Vec<Bar> {
        self.bars(workload, |slot| slot.server_cpu_seconds_per_million_records)
    }

    pub(super) fn ack_curves(&self, workload: &str) -> Vec<Curve> {
        self.curves(workload, |slot| slot.ack_latency_us.as_ref())
    }

    pub(super) fn read_curves(&self, workload: &str) -> Vec<Curve> {
        self.curves(workload, |slot| slot.end_to_end_latency_us.as_ref())
    }

    /// Returns each side's curve, using the median over the rounds at each percentile.
    fn curves(
        &self,
        workload: &str,
        latency: fn(&Measurement) -> Option<&Percentiles>,
    ) -> Vec<Curve> {
        let curve = |slot: &Measurement| {
            let rounds: Vec<&Percentiles> =
                self.counted(workload, &slot.side).filter_map(latency).collect();
            let places = rounds.iter().map(|round| round.curve.len()).min().unwrap_or(0);
            let point = |place: usize| {
                let of_all = rounds.iter().map(|round| round.curve[place].1 as f64);
                Some((rounds.first()?.curve[place].0, Spread::of(of_all)?.median))
            };
            let points = (0..places).filter_map(point).collect();
            Curve { side: slot.side.clone(), synced: is_synced(slot), points }
        };
        self.sides(workload).into_iter().map(curve).collect()
    }

    /// Returns a workload's sides in order of first appearance.
    fn sides(&self, workload: &str) -> Vec<&Measurement> {
        let mut sides: Vec<&Measurement> = Vec::new();
        for slot in self.slots.iter().filter(|slot| slot.workload == workload) {
            if !sides.iter().any(|seen| seen.side == slot.side) {
                sides.push(slot);
            }
        }
        sides
    }

    /// Returns a side's measurements, without the cold round.
    fn counted(&self, workload: &str, side: &str) -> impl Iterator<Item = &Measurement> {
        let counts = move |slot: &&Measurement| {
            slot.workload == workload && slot.side == side && slot.round > 0
        };
        self.slots.iter().filter(counts)
    }

    /// Summarizes one metric of a side, without the cold round.
    fn spread(
        &self,
        workload: &str,
        side: &str,
        figure: impl Fn(&Measurement) -> Option<f64>,
    ) -> Option<Spread> {
        Spread::of(self.counted(workload, side).filter_map(figure))
    }

    /// Formats the ratio of each Highwater configuration's median to this side's.
    fn ratios(
        &self,
        workload: &str,
        side: &str,
        figure: fn(&Measurement) -> Option<f64>,
    ) -> String {
        let median = |name: &str| Some(self.spread(workload, name, figure)?.median);
        let ratio = |ours: &str| {
            let ratio = median(ours)? / median(side)?;
            Some(format!("{ratio:.2} x"))
        };
        OURS.map(|ours| ratio(ours).unwrap_or_default()).join(" | ")
    }

    fn throughput(&self, f: &mut fmt::Formatter<'_>, workload: &str) -> fmt::Result {
        writeln!(
            f,
            "| system | durability at acknowledgement | records/s | MB/s | cold round, MB/s | server CPU-s per million records | server memory, MiB | speedup of Highwater, 1 node | speedup of Highwater, 3 nodes |"
        )?;
        writeln!(f, "| --- | --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: |")?;
        for Measurement { side, durability, .. } in self.sides(workload) {
            let all = |figure: fn(&Measurement) -> Option<f64>| self.spread(workload, side, figure);
            let rate = all(|slot| Some(slot.records_per_second));
            let cold = self
                .slots
                .iter()
                .find(|slot| slot.round == 0 && slot.workload == workload && slot.side == *side);
            writeln!(
                f,
                "| {side} | {durability} | {} | {} | {} | {} | {} | {} |",
                Spread::text(rate, 0),
                all(|slot| Some(slot.megabytes_per_second))
                    .map_or_else(String::new, |it| format!("{:.0}", it.median)),
                cold.map_or_else(String::new, |it| format!("{:.0}", it.megabytes_per_second)),
                Spread::text(all(|slot| slot.server_cpu_seconds_per_million_records), 2),
                all(|slot| Some(slot.server_memory_bytes? as f64 / f64::from(1 << 20)))
                    .map_or_else(String::new, |it| format!("{:.0}", it.median)),
                self.ratios(workload, side, |slot| Some(slot.records_per_second)),
            )?;
        }
        Ok(())
    }

    fn latency(&self, f: &mut fmt::Formatter<'_>, workload: &str) -> fmt::Result {
        writeln!(
            f,
            "| system | durability at acknowledgement | records/s | ack p50, us | ack p99 | ack p99.9 | end to end p50 | end to end p99 | ack p99 ratio, 1-node Highwater / this row | ack p99 ratio, 3-node Highwater / this row |"
        )?;
        writeln!(f, "| --- | --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: |")?;
        for Measurement { side, durability, .. } in self.sides(workload) {
            let text = |figure: fn(&Measurement) -> Option<f64>| {
                Spread::text(self.spread(workload, side, figure), 0)
            };
            writeln!(
                f,
                "| {side} | {durability} | {} | {} | {} | {} | {} | {} | {} |",
                text(|slot| Some(slot.records_per_second)),
                text(|slot| Some(slot.ack_latency_us.as_ref()?.p50 as f64)),
                text(|slot| Some(slot.ack_latency_us.as_ref()?.p99 as f64)),
                text(|slot| Some(slot.ack_latency_us.as_ref()?.p99_9 as f64)),
                text(|slot| Some(slot.end_to_end_latency_us.as_ref()?.p50 as f64)),
                text(|slot| Some(slot.end_to_end_latency_us.as_ref()?.p99 as f64)),
                self.ratios(workload, side, |slot| Some(slot.ack_latency_us.as_ref()?.p99 as f64)),
            )?;
        }
        Ok(())
    }
}

/// Returns whether the side syncs before it acknowledges.
fn is_synced(slot: &Measurement) -> bool {
    slot.durability.starts_with("synced")
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, workload) in self.workloads().iter().enumerate() {
            let gap = if number == 0 { "" } else { "\n" };
            writeln!(f, "{gap}### {workload}\n\n{}\n", self.conditions(workload))?;
            if self.is_latency(workload) {
                self.latency(f, workload)?;
            } else {
                self.throughput(f, workload)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::latency::Latencies;

    fn slot(side: &str, round: u32, records_per_second: f64) -> Measurement {
        Measurement {
            workload: "publish-1k-1p".to_owned(),
            side: side.to_owned(),
            durability: "synced".to_owned(),
            round,
            seconds: 1,
            note: String::new(),
            records_per_second,
            megabytes_per_second: records_per_second / 1000.0,
            ack_latency_us: None,
            end_to_end_latency_us: None,
            server_cpu_seconds_per_million_records: None,
            server_memory_bytes: None,
        }
    }

    impl Table {
        /// Returns a table with two workloads and two sides.
        pub(in super::super) fn example() -> Self {
            let mut table = Self::new();
            for (round, ours, other) in [(1, 4000.0, 2000.0), (2, 6000.0, 1000.0)] {
                for (side, rate) in [(OURS[0], ours), ("nats-r1", other)] {
                    let published = Measurement {
                        server_cpu_seconds_per_million_records: Some(rate / 1000.0),
                        ..slot(side, round, rate)
                    };
                    let mut latencies = Latencies::new();
                    (1..1000).for_each(|us| latencies.record(Duration::from_micros(us)));
                    let timed = Measurement {
                        workload: "latency-2000".to_owned(),
                        ack_latency_us: latencies.percentiles(),
                        ..slot(side, round, rate)
                    };
                    table.slots.extend([published, timed]);
                }
            }
            table
        }
    }

    #[test]
    fn partial_run_keeps_earlier_results_of_other_workloads() {
        let (mut now, mut earlier) = (Table::new(), Table::example());
        earlier.slots.retain(|slot| slot.round == 1);
        let again = [&super::super::WORKLOADS[0]];
        assert_eq!(again[0].name, "publish-1k-1p");
        now.add(slot(OURS[0], 1, 7.0), "");
        now.keep(earlier, &again);
        assert_eq!(now.workloads(), ["publish-1k-1p", "latency-2000"]);
        assert_eq!(now.slots.iter().filter(|slot| slot.workload == again[0].name).count(), 1);
    }

    #[test]
    fn note_is_printed_above_its_workload() {
        let mut table = Table::new();
        table.add(slot(OURS[0], 1, 7.0), "Busy");
        assert!(table.to_string().contains(". Busy."));
    }

    #[test]
    fn table_round_trips_through_json() {
        let text = serde_json::to_string(&Table::example()).unwrap();
        let read: Table = serde_json::from_str(&text).unwrap();
        assert_eq!(read.to_string(), Table::example().to_string());
    }

    #[test]
    fn row_shows_median_range_cold_round_and_ratio() {
        let mut table = Table::new();
        for (round, ours, other) in [(0, 9e6, 1000.0), (1, 4000.0, 2000.0), (2, 6000.0, 1000.0)] {
            table.add(slot(OURS[0], round, ours), "");
            table.add(slot("other", round, other), "");
        }
        let text = table.to_string();
        let row = "| other | synced | 1500 (1000 to 2000) | 2 | 1 |  |  | 3.33 x |  |";
        assert!(text.contains(row), "{text}");
    }

    #[test]
    fn median_of_odd_count_is_the_middle_value() {
        let spread = Spread::of([3.0, 1.0, 20.0].into_iter()).unwrap();
        assert_eq!(spread, Spread { median: 3.0, least: 1.0, greatest: 20.0 });
        assert_eq!(Spread::of(std::iter::empty()), None);
    }
}
