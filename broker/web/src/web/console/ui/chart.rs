//! Line charts of recent history, rendered as SVG.
//!
//! Each chart also has its points as a table. Screen readers use that instead of the drawing, and
//! `console.js` reads the values under the pointer from it.

use std::time::Duration;

use maud::{Html, Output, ToHtml, html};

use super::text::{UNKNOWN, duration};
use crate::web::console::table;

/// The most series that the stylesheet tells apart.
pub(in crate::web) const SERIES_MAX: usize = 4;
/// The most points in a line. More samples are averaged.
const POINTS_MAX: usize = 60;
/// The smallest width, in steps between points. A shorter history leaves the left side empty.
const WIDTH_MIN: usize = 12;
/// The height of the drawing, in its own units.
const HEIGHT: f64 = 400.0;

/// A chart with its heading and legend.
pub(in crate::web) struct Chart<'a> {
    pub(in crate::web) title: &'a str,
    /// The time between two samples.
    pub(in crate::web) interval: Duration,
    pub(in crate::web) format: fn(f64) -> String,
    pub(in crate::web) series: Vec<Series<'a>>,
}

/// One line of a chart.
pub(in crate::web) struct Series<'a> {
    label: &'a str,
    samples: Vec<Option<f64>>,
}

impl<'a> Series<'a> {
    /// The last of `samples` is the current one. `None` is unknown, and leaves a gap.
    pub(in crate::web) fn new(
        label: &'a str,
        samples: impl IntoIterator<Item = impl Into<Option<f64>>>,
    ) -> Self {
        let finite = |sample: Option<f64>| sample.filter(|it| it.is_finite());
        Self { label, samples: samples.into_iter().map(|it| finite(it.into())).collect() }
    }

    /// Averages every `step` samples, from the newest to the oldest.
    fn points(&self, step: usize) -> Vec<Option<f64>> {
        let average = |samples: &[Option<f64>]| {
            let known = samples.iter().flatten().count();
            (known > 0).then(|| samples.iter().flatten().sum::<f64>() / known as f64)
        };
        self.samples.rchunks(step).map(average).collect()
    }
}

impl ToHtml for Chart<'_> {
    fn append_html_to(&self, output: &mut Output) {
        let samples = self.series.iter().map(|it| it.samples.len()).max().unwrap_or(0);
        output.push(html! {
            section.panel.chart {
                h2 { (self.title) }
                @if samples == 0 { p.none { "No measurements yet." } } @else { (self.figure(samples)) }
            }
        });
    }
}

impl Chart<'_> {
    fn figure(&self, samples: usize) -> Html {
        let step = samples.div_ceil(POINTS_MAX);
        let points = samples.div_ceil(step);
        let width = (points - 1).max(WIDTH_MIN);
        let lines: Vec<_> = self.series.iter().map(|it| it.points(step)).collect();
        let top = axis_top(lines.iter().flatten().flatten().copied().fold(0.0, f64::max));
        let rows = html! {
            table {
                thead { tr {
                    th scope="col" { "Time" }
                    @for series in &self.series { th.number scope="col" { (series.label) } }
                } }
                tbody { @for point in 0..points { tr {
                    th scope="row" { (self.age(point * step)) }
                    @for line in &lines { td.number { (self.value(line.get(point))) } }
                } } }
            }
        };
        html! {
            ul.legend {
                @for series in &self.series {
                    li { (series.label) " " strong { (self.value(series.samples.last())) } }
                }
            }
            div.plot aria-hidden="true" {
                div.axis { @for value in [top, top / 2.0, 0.0] { span { ((self.format)(value)) } } }
                div.canvas {
                    svg viewBox={ "0 0 " (width) " " (HEIGHT) } preserveAspectRatio="none" {
                        @for line in &lines { g { (draw(line, width, top)) } }
                    }
                }
                p.span { span { (self.age(width * step)) } span { "now" } }
            }
            details { summary { "Show as a table" } (table(&format!("{} over time", self.title), rows)) }
        }
    }

    fn value(&self, sample: Option<&Option<f64>>) -> String {
        sample.copied().flatten().map_or_else(|| UNKNOWN.to_owned(), self.format)
    }

    fn age(&self, samples: usize) -> String {
        match self.interval.as_millis() * samples as u128 {
            0 => "now".to_owned(),
            ms => format!("{} ago", duration(i64::try_from(ms).unwrap_or(i64::MAX))),
        }
    }
}

/// Returns a round number that is at least `peak`, and whose half is whole.
fn axis_top(peak: f64) -> f64 {
    let peak = peak.max(2.0);
    let power = 10_f64.powf(peak.log10().floor());
    let steps = [1.0, 2.0, 4.0, 6.0, 8.0].map(|step| step * power);
    steps.into_iter().find(|top| *top >= peak).unwrap_or(10.0 * power)
}

/// Draws each run of known `points` and the area below it, from the right edge to the left.
fn draw(points: &[Option<f64>], width: usize, top: f64) -> Html {
    let locate = |(index, value): (usize, &Option<f64>)| {
        value.map(|value| (width - index, HEIGHT * (1.0 - value / top)))
    };
    let located: Vec<_> = points.iter().enumerate().filter_map(locate).collect();
    html! {
        @for run in located.chunk_by(|right, left| right.0 == left.0 + 1) {
            @let line = run.iter().map(|(x, y)| format!("{x},{y:.0}")).collect::<Vec<_>>().join(" ");
            path.area d={ "M" (run[0].0) "," (HEIGHT) " " (line) "V" (HEIGHT) } {}
            // A segment of length zero makes a single point visible.
            path.line d={ "M" (line) "h0" } {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::web::console::ui::text::rounded;

    fn render(series: Vec<Series<'_>>) -> String {
        let interval = Duration::from_secs(5);
        Chart { title: "Depth", interval, format: rounded, series }.to_html().into_string()
    }

    #[test]
    fn axis_ends_at_a_round_number() {
        assert_eq!([0.0, 2.5, 100.0, 810.0].map(axis_top), [2.0, 4.0, 100.0, 1_000.0]);
    }

    #[test]
    fn unknown_sample_leaves_a_gap() {
        let chart = render(vec![Series::new("Ready", [Some(4.0), None, Some(0.0), Some(8.0)])]);
        assert!(chart.contains(r#""M12,0 11,400h0""#) && chart.contains(r#""M9,200h0""#));
        assert!(chart.contains(r#"10s ago</th><td class="number">unknown<"#), "{chart}");
    }

    #[test]
    fn long_history_is_averaged_and_a_shorter_one_also_ends_now() {
        let long = Series::new("Ready", [0.0, 4.0].repeat(360));
        let chart = render(vec![long, Series::new("Delayed", [1.0])]);
        assert_eq!(chart.matches(r#"scope="row""#).count(), POINTS_MAX);
        assert!(chart.contains(r#"now</th><td class="number">2</td><td class="number">1<"#));
        assert!(chart.contains("Ready <strong>4<"), "the legend has the latest sample");
    }

    #[test]
    fn chart_without_samples_says_so() {
        assert!(render(Vec::new()).contains("No measurements yet."));
    }
}
