//! Lets the sides take turns, and summarises their results.

use std::cell::Cell;
use std::fmt;
use std::time::Duration;

use crate::compare::wait_until_idle;
use crate::processes::Processes;

/// How often, and for how long, each side is measured.
pub(super) struct Rounds {
    pub(super) count: u32,
    pub(super) turn: Duration,
    /// Every server of the run. A turn starts when they are idle.
    pub(super) servers: Processes,
    pub(super) has_failed: Cell<bool>,
}

impl Rounds {
    /// Reports an error without stopping: one failure must not waste a long run.
    pub(super) fn report_failure(&self, what: &str, error: &anyhow::Error) {
        eprintln!("{what} FAILED: {error:#}");
        self.has_failed.set(true);
    }

    /// Calls `measure` with each side's index in each round, and returns the results by side and
    /// round. Round 0 is the warm-up, and is left out. A side that fails takes no more turns.
    pub(super) async fn take_turns<T: fmt::Debug>(
        &self,
        names: &[&str],
        mut measure: impl AsyncFnMut(usize, u32) -> anyhow::Result<T>,
    ) -> Vec<Vec<T>> {
        let mut results: Vec<Vec<T>> = names.iter().map(|_| Vec::new()).collect();
        let mut has_failed = vec![false; names.len()];
        for round in 0..=self.count {
            // Rotate the starting side each round, to spread ordering effects.
            for side in (0..names.len()).map(|turn| (turn + round as usize) % names.len()) {
                if has_failed[side] {
                    continue;
                }
                wait_until_idle(&self.servers).await;
                let label = format!("round {round}, {}", names[side]);
                match measure(side, round).await {
                    Ok(result) => {
                        eprintln!("{label}: {result:.2?}");
                        results[side].extend((round > 0).then_some(result));
                    }
                    Err(error) => {
                        self.report_failure(&label, &error);
                        has_failed[side] = true;
                    }
                }
            }
        }
        results
    }
}

impl fmt::Display for Rounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "median (range) of {} rounds", self.count)
    }
}

/// Formats each side's `metric` with `digits` decimals, and the ratio of the first side's to it.
/// Ratios are taken within a round, so that they hold when the machine's speed drifts.
pub(super) fn table<T>(
    heading: &str,
    digits: usize,
    names: &[&str],
    results: &[Vec<T>],
    metric: impl Fn(&T) -> f64,
) -> String {
    let mut text = format!("| | {heading} | first row / this row |\n| --- | ---: | ---: |\n");
    for (index, (name, own)) in names.iter().zip(results).enumerate() {
        let values = Spread::text(Spread::from_values(own.iter().map(&metric)), digits);
        let ratios = results[0].iter().zip(own).map(|(first, own)| metric(first) / metric(own));
        let ratios = Spread::text(Spread::from_values(ratios).filter(|_| index > 0), 2);
        text += &format!("| {name} | {values} | {ratios} |\n");
    }
    text
}

/// The median, minimum and maximum of some values.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Spread {
    median: f64,
    minimum: f64,
    maximum: f64,
}

impl Spread {
    fn from_values(values: impl Iterator<Item = f64>) -> Option<Self> {
        let mut values: Vec<f64> = values.collect();
        values.sort_by(f64::total_cmp);
        let (minimum, maximum) = (*values.first()?, *values.last()?);
        let half = values.len() / 2;
        let median = match values.len() % 2 {
            0 => f64::midpoint(values[half - 1], values[half]),
            _ => values[half],
        };
        Some(Self { median, minimum, maximum })
    }

    /// Formats the median and range with `digits` decimals.
    fn text(spread: Option<Self>, digits: usize) -> String {
        spread.map_or_else(String::new, |Self { median, minimum, maximum }| {
            format!("{median:.digits$} ({minimum:.digits$} to {maximum:.digits$})")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_pair_the_results_of_one_round() {
        let results = [vec![10.0, 40.0, 90.0], vec![10.0, 20.0, 10.0]];
        let text = table("events/s", 0, &["a", "b"], &results, |rate| *rate);
        let rows: Vec<&str> = text.lines().skip(2).collect();
        assert_eq!(
            rows,
            ["| a | 40 (10 to 90) |  |", "| b | 10 (10 to 20) | 2.00 (1.00 to 9.00) |"]
        );
    }

    #[test]
    fn median_of_odd_count_is_the_middle_value() {
        let spread = Spread::from_values([3.0, 1.0, 20.0].into_iter()).unwrap();
        assert_eq!(spread, Spread { median: 3.0, minimum: 1.0, maximum: 20.0 });
        assert_eq!(Spread::from_values(std::iter::empty()), None);
    }
}
