//! Samples this node's publish and read rates every ten seconds, and charts the last hour.

use std::collections::VecDeque;
use std::time::Duration;

use maud::{Markup, html};
use parking_lot::Mutex;

use super::Column::{Number, Text};
use super::head;
use super::text::number;
use crate::metrics::{Metrics, Totals};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
const SAMPLE_INTERVAL_SECONDS: u64 = 10;
/// Sampling intervals per hour.
const SAMPLES_PER_HOUR: usize = 360;
/// Sampling intervals per table row.
const SAMPLES_PER_ROW: usize = 30;
const HEIGHT: u64 = 100;

/// Cumulative event counts, one sample per interval.
#[derive(Debug, Default)]
pub(in crate::web) struct Rates {
    samples: Mutex<VecDeque<Totals>>,
}

impl Rates {
    /// Takes samples forever.
    pub(in crate::web) async fn run_sampler(&self, metrics: &Metrics) {
        loop {
            self.sample(metrics.totals());
            tokio::time::sleep(SAMPLE_INTERVAL).await;
        }
    }

    fn sample(&self, totals: Totals) {
        let mut samples = self.samples.lock();
        if samples.len() > SAMPLES_PER_HOUR {
            samples.pop_front();
        }
        samples.push_back(totals);
    }

    /// Returns the events published and read per second, for each interval.
    fn per_second(&self) -> Vec<(u64, u64)> {
        let samples = self.samples.lock();
        let rate = |after: u64, before: u64| after.saturating_sub(before) / SAMPLE_INTERVAL_SECONDS;
        let steps = samples.iter().zip(samples.iter().skip(1));
        steps.map(|(a, b)| (rate(b.published, a.published), rate(b.read, a.read))).collect()
    }

    pub(super) fn show(&self) -> Markup {
        let rates = self.per_second();
        let Some(&(published, read)) = rates.last() else {
            return html! { p { "Rates of this node appear after a few seconds." } };
        };
        let peak = rates.iter().map(|&(a, b)| a.max(b)).max().unwrap_or(0).max(1);
        let first = SAMPLES_PER_HOUR - rates.len().min(SAMPLES_PER_HOUR);
        let line = |select: fn(&(u64, u64)) -> u64| {
            let points = rates.iter().zip(first..);
            let points =
                points.map(|(it, x)| format!("{x},{}", HEIGHT - select(it) * HEIGHT / peak));
            points.collect::<Vec<_>>().join(" ")
        };
        let average = |rows: &[(u64, u64)], select: fn(&(u64, u64)) -> u64| {
            rows.iter().map(select).sum::<u64>() / rows.len().max(1) as u64
        };
        html! {
            figure.rates {
                figcaption {
                    span.published { "Published: " strong { (number(published)) } " events/s" }
                    span.read { "Read: " strong { (number(read)) } " events/s" }
                }
                svg viewBox={ "0 -4 " (SAMPLES_PER_HOUR) " " (HEIGHT + 8) } preserveAspectRatio="none" aria-hidden="true" {
                    polyline.published points=(line(|it| it.0)) {}
                    polyline.read points=(line(|it| it.1)) {}
                }
                p.scale { span { "an hour ago" } span { "peak: " (number(peak)) " events/s" } span { "now" } }
                details {
                    summary { "Show as a table" }
                    table {
                        (head(&[Text("Minutes ago"), Number("Published/s"), Number("Read/s")]))
                        tbody {
                            @for (row, minutes) in rates.rchunks(SAMPLES_PER_ROW).zip((0..).step_by(5)) {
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
        assert_eq!(rates.per_second(), vec![(5, 0); SAMPLES_PER_HOUR]);
        let rendered = rates.show().into_string();
        assert!(
            rendered.contains("<strong>5</strong> events/s") && rendered.contains("359,0"),
            "{rendered}"
        );
    }
}
