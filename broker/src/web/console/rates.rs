//! Samples this node's publish and read rates every ten seconds, and charts the last hour.

use std::collections::VecDeque;
use std::time::Duration;

use maud::{Markup, html};
use parking_lot::Mutex;

use super::Column::{Number, Text};
use super::head;
use super::text::number;
use crate::metrics::{Metrics, Totals};

const STEP: Duration = Duration::from_secs(10);
const STEP_SECONDS: u64 = 10;
/// Sampling intervals per hour.
const STEPS: usize = 360;
/// Sampling intervals per table row.
const ROW: usize = 30;
const HEIGHT: u64 = 100;

/// Cumulative event counts, one sample per interval.
#[derive(Debug, Default)]
pub(in crate::web) struct Rates {
    samples: Mutex<VecDeque<Totals>>,
}

impl Rates {
    /// Takes samples forever.
    pub(in crate::web) async fn keep(&self, metrics: &Metrics) {
        loop {
            self.sample(metrics.totals());
            tokio::time::sleep(STEP).await;
        }
    }

    fn sample(&self, totals: Totals) {
        let mut samples = self.samples.lock();
        if samples.len() > STEPS {
            samples.pop_front();
        }
        samples.push_back(totals);
    }

    /// Returns the events published and read per second, for each interval.
    fn per_second(&self) -> Vec<(u64, u64)> {
        let samples = self.samples.lock();
        let rate = |after: u64, before: u64| after.saturating_sub(before) / STEP_SECONDS;
        let steps = samples.iter().zip(samples.iter().skip(1));
        steps.map(|(a, b)| (rate(b.published, a.published), rate(b.read, a.read))).collect()
    }

    pub(super) fn show(&self) -> Markup {
        let rates = self.per_second();
        let Some(&(published, read)) = rates.last() else {
            return html! { p { "Rates of this node appear after a few seconds." } };
        };
        let most = rates.iter().map(|&(a, b)| a.max(b)).max().unwrap_or(0).max(1);
        let first = STEPS - rates.len().min(STEPS);
        let line = |of: fn(&(u64, u64)) -> u64| {
            let points = rates.iter().zip(first..);
            let points = points.map(|(it, x)| format!("{x},{}", HEIGHT - of(it) * HEIGHT / most));
            points.collect::<Vec<_>>().join(" ")
        };
        let average = |rows: &[(u64, u64)], of: fn(&(u64, u64)) -> u64| {
            rows.iter().map(of).sum::<u64>() / rows.len().max(1) as u64
        };
        html! {
            figure.rates {
                figcaption {
                    span.published { "Published: " strong { (number(published)) } " events/s" }
                    span.read { "Read: " strong { (number(read)) } " events/s" }
                }
                svg viewBox={ "0 -4 " (STEPS) " " (HEIGHT + 8) } preserveAspectRatio="none" aria-hidden="true" {
                    polyline.published points=(line(|it| it.0)) {}
                    polyline.read points=(line(|it| it.1)) {}
                }
                p.scale { span { "an hour ago" } span { "peak: " (number(most)) " events/s" } span { "now" } }
                details {
                    summary { "Show as a table" }
                    table {
                        (head(&[Text("Minutes ago"), Number("Published/s"), Number("Read/s")]))
                        tbody {
                            @for (row, minutes) in rates.rchunks(ROW).zip((0..).step_by(5)) {
                                tr {
                                    th scope="row" { (minutes) " to " (minutes + 5) }
                                    td.number { (number(average(row, |it| it.0))) }
                                    td.number { (number(average(row, |it| it.1))) }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_differences_between_samples_of_the_last_hour() {
        let rates = Rates::default();
        assert!(rates.per_second().is_empty());
        for step in 0..500 {
            rates.sample(Totals { published: step * 50, read: 7 });
        }
        assert_eq!(rates.per_second(), vec![(5, 0); STEPS]);
        let shown = rates.show().into_string();
        assert!(
            shown.contains("<strong>5</strong> events/s") && shown.contains("359,0"),
            "{shown}"
        );
    }
}
